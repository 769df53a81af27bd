package strongroom.jce;

import java.security.InvalidAlgorithmParameterException;
import java.security.InvalidKeyException;
import java.security.Key;
import java.security.spec.AlgorithmParameterSpec;
import javax.crypto.MacSpi;

/** HMAC and CMAC, which need the key and so all the data in the HSM: at most 1 MiB. */
final class HsmMac extends MacSpi {
    private final Hsm hsm;
    private final Mechanism how;
    private final int length;
    private HsmKey key;
    private final Gathered message = new Gathered();

    /** HMAC with a hash, or CMAC if that is null. */
    HsmMac(Hsm hsm, Hash hash) {
        this.hsm = hsm;
        this.how = Mechanism.plain(hash == null ? Ck.CKM_AES_CMAC : hash.hmac);
        this.length = hash == null ? 16 : hash.length;
    }

    @Override
    protected void engineInit(Key key, AlgorithmParameterSpec params)
            throws InvalidKeyException, InvalidAlgorithmParameterException {
        if (params != null) {
            throw new InvalidAlgorithmParameterException("this algorithm takes no parameters");
        }
        HsmKey ours = Keys.require(hsm, key, Ck.CKA_SIGN);
        if (!(ours instanceof HsmSecretKey)) {
            throw new InvalidKeyException("a MAC needs a secret key");
        }
        this.key = ours;
        engineReset();
    }

    @Override
    protected int engineGetMacLength() {
        return length;
    }

    @Override
    protected void engineUpdate(byte b) {
        engineUpdate(new byte[] {b}, 0, 1);
    }

    @Override
    protected void engineUpdate(byte[] bytes, int from, int length) {
        message.add(bytes, from, length, Gathered.REQUEST_BYTES_MAX, "authenticate a digest of it");
    }

    @Override
    protected byte[] engineDoFinal() {
        try {
            message.requireComplete();
            return hsm.sign(key, how, message.toByteArray(), false);
        } finally {
            engineReset();
        }
    }

    @Override
    protected void engineReset() {
        message.reset();
    }
}
