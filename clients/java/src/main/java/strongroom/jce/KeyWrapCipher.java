package strongroom.jce;

import java.security.InvalidAlgorithmParameterException;
import java.security.spec.AlgorithmParameterSpec;

/** AES key wrap, which works on keys alone: RFC 3394 and RFC 5649. */
final class KeyWrapCipher extends HsmCipher {
    private final Mechanism how;

    KeyWrapCipher(Hsm hsm, long mechanism) {
        super(hsm);
        this.how = Mechanism.plain(mechanism);
    }

    @Override
    boolean takes(KeyFacts facts) {
        return facts.type() == Ck.CKK_AES;
    }

    @Override
    Class<? extends AlgorithmParameterSpec> parameterClass() {
        return AlgorithmParameterSpec.class;
    }

    @Override
    void begin(AlgorithmParameterSpec params) throws InvalidAlgorithmParameterException {
        requireKeyMode();
        if (params != null) {
            throw new InvalidAlgorithmParameterException("AES key wrap takes no parameters");
        }
    }

    @Override
    byte[] whole(byte[] data) {
        throw new IllegalStateException("AES key wrap cannot process data");
    }

    @Override
    Mechanism wrapping() {
        return how;
    }

    @Override
    protected int engineGetBlockSize() {
        return 8;
    }

    /** A block in front, and a padded one. */
    @Override
    protected int engineGetOutputSize(int length) {
        return length + 16;
    }

    @Override
    protected byte[] engineGetIV() {
        return null;
    }
}
