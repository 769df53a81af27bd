package strongroom.jce;

import java.nio.ByteBuffer;
import java.security.AlgorithmParameters;
import java.security.InvalidAlgorithmParameterException;
import java.security.spec.AlgorithmParameterSpec;
import java.util.Arrays;
import javax.crypto.AEADBadTagException;
import javax.crypto.spec.GCMParameterSpec;

/**
 * AES-GCM. The HSM makes the IV of each encryption, whatever the program gives: {@code getIV} returns it afterwards.
 * Nothing comes before the end, and no plaintext before its tag is checked.
 */
final class GcmCipher extends HsmCipher {
    private static final int IV_LENGTH = 12;
    private static final int TAG_BITS = 128;
    private static final int TAG_BITS_MIN = 96;

    private int tagBits;
    private byte[] iv;
    /** Whether the program gave an IV for encryption, which is ignored. */
    private boolean wasGivenIv;
    private UnreadIv unreadIv;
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
        wasGivenIv = false;
        unreadIv = null;
        restart();
        if (params instanceof GCMParameterSpec gcm) {
            tagBits = gcm.getTLen();
            iv = encrypts() ? null : gcm.getIV();
            wasGivenIv = encrypts() && gcm.getIV().length > 0;
        }
        boolean known = params == null || params instanceof GCMParameterSpec;
        if (!known || !encrypts() && (iv == null || iv.length == 0)) {
            throw new InvalidAlgorithmParameterException(
                    "expected a GCMParameterSpec with the IV that getIV returned after the encryption");
        } else if (tagBits < TAG_BITS_MIN || tagBits > TAG_BITS || tagBits % 8 != 0) {
            throw new InvalidAlgorithmParameterException(
                    "unsupported tag length " + tagBits + ": expected 96, 104, 112, 120 or 128 bits");
        } else if (wasGivenIv && Settings.REFUSE_GIVEN_IV.isOn()) {
            throw new InvalidAlgorithmParameterException(
                    "the HSM chooses the IV of AES-GCM: pass none, or an empty one. " + UnreadIv.CURE);
        }
    }

    @Override
    int inputLimit() {
        return Gathered.REQUEST_BYTES_MAX + (encrypts() ? 0 : tagBits / 8);
    }

    @Override
    protected void engineUpdateAAD(byte[] bytes, int from, int length) {
        if (gathered() > 0) {
            throw new IllegalStateException("call updateAAD before you pass the data");
        }
        aad.add(bytes, from, length, Gathered.REQUEST_BYTES_MAX, "authenticate a digest of it");
    }

    @Override
    protected void engineUpdateAAD(ByteBuffer source) {
        byte[] bytes = new byte[source.remaining()];
        source.get(bytes);
        engineUpdateAAD(bytes, 0, bytes.length);
    }

    @Override
    void restart() {
        aad.reset();
    }

    @Override
    byte[] whole(byte[] data) throws AEADBadTagException {
        if (!encrypts() && data.length < tagBits / 8) {
            throw new AEADBadTagException("the ciphertext is shorter than its tag");
        }
        return encrypts() ? wrapped(hsm.encrypt(key, wrapping(), data)) : hsm.decrypt(key, wrapping(), data);
    }

    @Override
    Mechanism wrapping() {
        aad.requireComplete();
        return encrypts()
                ? Mechanism.gcm(Ck.CKM_CLOUDHSM_AES_GCM, tagBits, new byte[0], aad.toByteArray())
                : Mechanism.gcm(Ck.CKM_AES_GCM, tagBits, iv, aad.toByteArray());
    }

    /** The HSM's output begins with the IV. */
    @Override
    byte[] wrapped(byte[] answer) {
        iv = Arrays.copyOf(answer, IV_LENGTH);
        unreadIv = wasGivenIv ? UnreadIv.track() : null;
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
        if (unreadIv != null) {
            unreadIv.markRead();
        }
        return iv == null ? null : iv.clone();
    }

    @Override
    AlgorithmParameters parameters() {
        return iv == null ? null : LocalParameters.of("GCM", new GCMParameterSpec(tagBits, engineGetIV()));
    }
}
