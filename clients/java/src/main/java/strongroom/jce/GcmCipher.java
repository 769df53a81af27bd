package strongroom.jce;

import java.nio.ByteBuffer;
import java.security.AlgorithmParameters;
import java.security.GeneralSecurityException;
import java.security.InvalidAlgorithmParameterException;
import java.security.ProviderException;
import java.security.spec.AlgorithmParameterSpec;
import java.util.Arrays;
import javax.crypto.spec.GCMParameterSpec;

/**
 * AES-GCM. The HSM makes the IV of each encryption, whatever the program gives: {@code getIV} returns it afterwards.
 * Nothing comes before the end, and no plaintext before its tag is checked.
 */
final class GcmCipher extends HsmCipher {
    private static final int IV_LENGTH = 12;
    private static final int TAG_BITS = 128;

    private int tagBits;
    private byte[] iv;
    private final Gathered aad = new Gathered();

    GcmCipher(Hsm hsm) {
        super(hsm);
    }

    @Override
    boolean takes(KeyFacts facts) {
        return facts.type() == Ck.CKK_AES;
    }

    @Override
    Class<? extends AlgorithmParameterSpec> parameterClass() {
        return GCMParameterSpec.class;
    }

    @Override
    void begin(AlgorithmParameterSpec params) throws InvalidAlgorithmParameterException {
        tagBits = TAG_BITS;
        iv = null;
        restart();
        if (params instanceof GCMParameterSpec gcm) {
            tagBits = gcm.getTLen();
            iv = encrypts() ? null : gcm.getIV();
        }
        boolean known = params == null || params instanceof GCMParameterSpec;
        if (!known || !encrypts() && (iv == null || iv.length == 0)) {
            throw new InvalidAlgorithmParameterException(
                    "expected a GCMParameterSpec with the IV that getIV returned after the encryption");
        }
    }

    @Override
    protected void engineUpdateAAD(byte[] bytes, int from, int length) {
        if (gathered() > 0) {
            throw new IllegalStateException("call updateAAD before you pass the data");
        }
        aad.write(bytes, from, length);
    }

    @Override
    protected void engineUpdateAAD(ByteBuffer source) {
        byte[] bytes = new byte[source.remaining()];
        source.get(bytes);
        engineUpdateAAD(bytes, 0, bytes.length);
    }

    @Override
    void restart() {
        aad.cut(0);
    }

    @Override
    byte[] whole(byte[] data) {
        return encrypts() ? wrapped(hsm.encrypt(key, wrapping(), data)) : hsm.decrypt(key, wrapping(), data);
    }

    @Override
    Mechanism wrapping() {
        return encrypts()
                ? Mechanism.gcm(Ck.CKM_CLOUDHSM_AES_GCM, tagBits, new byte[0], aad.toByteArray())
                : Mechanism.gcm(Ck.CKM_AES_GCM, tagBits, iv, aad.toByteArray());
    }

    /** The HSM's output begins with the IV. */
    @Override
    byte[] wrapped(byte[] answer) {
        iv = Arrays.copyOf(answer, IV_LENGTH);
        return Arrays.copyOfRange(answer, IV_LENGTH, answer.length);
    }

    @Override
    protected int engineGetBlockSize() {
        return 16;
    }

    @Override
    protected int engineGetOutputSize(int length) {
        int all = gathered() + length;
        return encrypts() ? all + tagBits / 8 : Math.max(0, all - tagBits / 8);
    }

    @Override
    protected byte[] engineGetIV() {
        return iv == null ? null : iv.clone();
    }

    @Override
    AlgorithmParameters parameters() {
        if (iv == null) {
            return null;
        }
        try {
            AlgorithmParameters parameters = AlgorithmParameters.getInstance("GCM");
            parameters.init(new GCMParameterSpec(tagBits, iv));
            return parameters;
        } catch (GeneralSecurityException e) {
            throw new ProviderException(e);
        }
    }
}
