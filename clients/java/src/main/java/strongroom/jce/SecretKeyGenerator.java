package strongroom.jce;

import com.amazonaws.cloudhsm.jce.provider.attributes.KeyAttributesMap;
import com.amazonaws.cloudhsm.jce.provider.attributes.ObjectClassType;
import java.security.InvalidAlgorithmParameterException;
import java.security.InvalidParameterException;
import java.security.SecureRandom;
import java.security.spec.AlgorithmParameterSpec;
import javax.crypto.KeyGeneratorSpi;
import javax.crypto.SecretKey;

/** Makes symmetric keys and generic secrets in the HSM, from its random numbers. */
final class SecretKeyGenerator extends KeyGeneratorSpi {
    private final Hsm hsm;
    private final long type;
    private int bits;
    private KeyAttributesMap said = new KeyAttributesMap();

    /** A generator for keys of the type CKK_…, of this many bits if the program doesn't say. */
    SecretKeyGenerator(Hsm hsm, long type, int bits) {
        this.hsm = hsm;
        this.type = type;
        this.bits = bits;
    }

    @Override
    protected void engineInit(SecureRandom random) {
        said = new KeyAttributesMap();
    }

    @Override
    protected void engineInit(int bits, SecureRandom random) {
        if (bits < 8 || bits % 8 != 0) {
            throw new InvalidParameterException("invalid key size " + bits + ": expected a positive multiple of 8");
        }
        this.bits = bits;
        said = new KeyAttributesMap();
    }

    @Override
    protected void engineInit(AlgorithmParameterSpec params, SecureRandom random)
            throws InvalidAlgorithmParameterException {
        if (!(params instanceof KeyAttributesMap given)) {
            throw new InvalidAlgorithmParameterException("expected a KeyAttributesMap");
        }
        said = new KeyAttributesMap();
        said.putAll(given);
    }

    @Override
    protected SecretKey engineGenerateKey() {
        Template template = new Template(said);
        long mechanism;
        if (type == Ck.CKK_DES3) {
            // They have one length.
            template.remove(Ck.CKA_VALUE_LEN);
            mechanism = Ck.CKM_DES3_KEY_GEN;
        } else {
            template.add(Ck.CKA_VALUE_LEN, bits / 8);
            mechanism = type == Ck.CKK_AES ? Ck.CKM_AES_KEY_GEN : Ck.CKM_GENERIC_SECRET_KEY_GEN;
        }
        Defaults.add(template, ObjectClassType.SECRET_KEY, type);
        return (SecretKey) Keys.created(hsm, hsm.generateKey(mechanism, template));
    }
}
