package strongroom.jce;

import java.security.AlgorithmParameters;
import java.security.GeneralSecurityException;
import java.security.InvalidAlgorithmParameterException;
import java.security.ProviderException;
import java.security.spec.AlgorithmParameterSpec;
import java.security.spec.MGF1ParameterSpec;
import javax.crypto.spec.OAEPParameterSpec;
import javax.crypto.spec.PSource;

/** RSA: data and keys of less than a modulus, and with {@code RSAAESWrap} keys of any length. */
final class RsaCipher extends HsmCipher {
    /** Bits of the AES key that RSAAESWrap makes for each key. */
    private static final int AES_BITS = 256;

    private final long mechanism;
    /** OAEP's hash; null for other paddings. */
    private final Hash fixedHash;
    private OAEPParameterSpec oaep;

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

    /** The mask function has the padding's hash: CloudHSM's HSMs know no other way. */
    @Override
    void begin(AlgorithmParameterSpec params) throws InvalidAlgorithmParameterException {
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

    private Mechanism mechanism() {
        if (oaep == null) {
            return Mechanism.plain(mechanism);
        }
        Hash hash = Hash.of(oaep.getDigestAlgorithm());
        Hash mask = Hash.of(((MGF1ParameterSpec) oaep.getMGFParameters()).getDigestAlgorithm());
        byte[] label = ((PSource.PSpecified) oaep.getPSource()).getValue();
        return mechanism == Ck.CKM_RSA_AES_KEY_WRAP
                ? new Mechanism(mechanism, new long[] {AES_BITS, hash.mechanism, mask.mgf}, new byte[][] {label})
                : new Mechanism(mechanism, new long[] {hash.mechanism, mask.mgf}, new byte[][] {label});
    }

    @Override
    byte[] whole(byte[] data) {
        return encrypts() ? hsm.encrypt(key, mechanism(), data) : hsm.decrypt(key, mechanism(), data);
    }

    @Override
    Mechanism wrapping() {
        return mechanism();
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
        if (oaep == null) {
            return null;
        }
        try {
            AlgorithmParameters parameters = AlgorithmParameters.getInstance("OAEP");
            parameters.init(oaep);
            return parameters;
        } catch (GeneralSecurityException e) {
            throw new ProviderException(e);
        }
    }
}
