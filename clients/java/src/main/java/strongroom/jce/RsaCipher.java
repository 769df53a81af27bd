package strongroom.jce;

import java.security.AlgorithmParameters;
import java.security.InvalidAlgorithmParameterException;
import java.security.Key;
import java.security.spec.AlgorithmParameterSpec;
import java.security.spec.MGF1ParameterSpec;
import java.util.function.Function;
import javax.crypto.spec.OAEPParameterSpec;
import javax.crypto.spec.PSource;

/** RSA: data and keys of less than a modulus, and with {@code RSAAESWrap} keys of any length. */
final class RsaCipher extends HsmCipher {
    /** Bits of the AES key that RSAAESWrap makes for each key. */
    private static final int AES_BITS = 256;
    private static final int PKCS1_PADDING_MIN = 11;

    private final long mechanism;
    /** OAEP's hash; null for other paddings. */
    private final Hash fixedHash;
    private OAEPParameterSpec oaep;
    /** Whether the name alone gave the padding, which the JDK's provider reads with SHA-1 in the mask function. */
    private boolean isMaskAmbiguous;

    RsaCipher(Hsm hsm, long mechanism, Hash hash) {
        super(hsm);
        this.mechanism = mechanism;
        this.fixedHash = hash;
    }

    @Override
    boolean takes(KeyFacts facts) {
        return facts.type() == Ck.CKK_RSA;
    }

    @Override
    Class<? extends AlgorithmParameterSpec> parameterClass() {
        return OAEPParameterSpec.class;
    }

    /** Without parameters the mask function has the padding's hash, as in CloudHSM's provider. */
    @Override
    void begin(AlgorithmParameterSpec params) throws InvalidAlgorithmParameterException {
        isMaskAmbiguous = params == null && fixedHash != null && fixedHash != Hash.SHA1;
        if (mechanism == Ck.CKM_RSA_AES_KEY_WRAP) {
            isMaskAmbiguous = false;
            requireKeyMode();
        }
        if (fixedHash == null) {
            if (params != null) {
                throw new InvalidAlgorithmParameterException("this RSA padding takes no parameters");
            }
        } else if (params == null) {
            oaep = new OAEPParameterSpec(fixedHash.algorithm, "MGF1", new MGF1ParameterSpec(fixedHash.algorithm),
                    PSource.PSpecified.DEFAULT);
        } else if (params instanceof OAEPParameterSpec given && Hash.of(given.getDigestAlgorithm()) != null
                && given.getMGFParameters() instanceof MGF1ParameterSpec mask
                && Hash.of(mask.getDigestAlgorithm()) != null) {
            oaep = given;
        } else {
            throw new InvalidAlgorithmParameterException("unsupported OAEP parameters: " + params);
        }
    }

    private Mechanism mechanism(Hash mask) {
        Hash hash = Hash.of(oaep.getDigestAlgorithm());
        byte[] label = ((PSource.PSpecified) oaep.getPSource()).getValue();
        return mechanism == Ck.CKM_RSA_AES_KEY_WRAP
                ? new Mechanism(mechanism, new long[] {AES_BITS, hash.mechanism, mask.mgf}, new byte[][] {label})
                : new Mechanism(mechanism, new long[] {hash.mechanism, mask.mgf}, new byte[][] {label});
    }

    /** A program that names no provider encrypts with the JDK's, and decrypts here. */
    private <T> T withEitherMask(Function<Mechanism, T> decryption) {
        try {
            return decryption.apply(wrapping());
        } catch (HsmException e) {
            boolean isInvalid = e.status() == Ck.CKR_ENCRYPTED_DATA_INVALID || e.status() == Ck.CKR_WRAPPED_KEY_INVALID;
            if (!isMaskAmbiguous || !isInvalid) {
                throw e;
            }
            return decryption.apply(mechanism(Hash.SHA1));
        }
    }

    @Override
    byte[] whole(byte[] data) {
        if (encrypts()) {
            return hsm.encrypt(key, wrapping(), data);
        }
        // The JDK takes a ciphertext without its leading zeros, as OpenPGP stores it.
        byte[] number = new byte[inputLimit()];
        System.arraycopy(data, 0, number, number.length - data.length, data.length);
        return withEitherMask(how -> hsm.decrypt(key, how, number));
    }

    @Override
    long unwrap(byte[] wrapped, Template template) {
        return withEitherMask(how -> hsm.unwrap(key, how, wrapped, template));
    }

    /** This needs the permission to decrypt, with which the program could read the key anyway. */
    @Override
    boolean readsUnwrappedKeys(Key key) {
        return Settings.READABLE_UNWRAPPED_KEYS.isOn() && mechanism != Ck.CKM_RSA_AES_KEY_WRAP
                && key instanceof HsmKey ours && ours.facts().permits(Ck.CKA_DECRYPT);
    }

    @Override
    Mechanism wrapping() {
        return oaep == null
                ? Mechanism.plain(mechanism)
                : mechanism(Hash.of(((MGF1ParameterSpec) oaep.getMGFParameters()).getDigestAlgorithm()));
    }

    @Override
    int inputLimit() {
        int padding = 0;
        if (encrypts() && mechanism != Ck.CKM_RSA_X_509) {
            padding = oaep == null ? PKCS1_PADDING_MIN : 2 * Hash.of(oaep.getDigestAlgorithm()).length + 2;
        }
        return engineGetOutputSize(0) - padding;
    }

    /** RSA has none. */
    @Override
    protected int engineGetBlockSize() {
        return 0;
    }

    @Override
    protected int engineGetOutputSize(int length) {
        return (key.facts().modulus().bitLength() + 7) / 8;
    }

    /** The padding's length is known only after decryption. */
    @Override
    int leastLength(int length) {
        return encrypts() ? engineGetOutputSize(length) : 0;
    }

    @Override
    protected byte[] engineGetIV() {
        return null;
    }

    @Override
    AlgorithmParameters parameters() {
        return oaep == null ? null : LocalParameters.of("OAEP", oaep);
    }
}
