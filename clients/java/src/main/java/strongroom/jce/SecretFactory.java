package strongroom.jce;

import com.amazonaws.cloudhsm.jce.provider.AesCmacKdfFixedInputData;
import com.amazonaws.cloudhsm.jce.provider.AesCmacKdfParameterSpec;
import com.amazonaws.cloudhsm.jce.provider.attributes.KeyAttributesMap;
import com.amazonaws.cloudhsm.jce.provider.attributes.ObjectClassType;
import java.security.InvalidKeyException;
import java.security.spec.InvalidKeySpecException;
import java.security.spec.KeySpec;
import javax.crypto.SecretKey;
import javax.crypto.SecretKeyFactorySpi;
import javax.crypto.spec.DESedeKeySpec;
import javax.crypto.spec.SecretKeySpec;

/** Brings symmetric keys into the HSM, and derives them from others by AES-CMAC. */
final class SecretFactory extends SecretKeyFactorySpi {
    private final Hsm hsm;
    private final long type;

    /** For keys of the type CKK_…. */
    SecretFactory(Hsm hsm, long type) {
        this.hsm = hsm;
        this.type = type;
    }

    @Override
    protected SecretKey engineGenerateSecret(KeySpec spec) throws InvalidKeySpecException {
        try {
            if (spec instanceof KeyAttributesMap said) {
                return (SecretKey) Import.said(hsm, ObjectClassType.SECRET_KEY, type, said);
            } else if (spec instanceof SecretKeySpec key) {
                return Import.secretKey(hsm, key, type, new Template());
            } else if (spec instanceof DESedeKeySpec key && type == Ck.CKK_DES3) {
                return Import.secretKey(hsm, new SecretKeySpec(key.getKey(), "DESede"), type, new Template());
            } else if (spec instanceof AesCmacKdfParameterSpec derivation) {
                return derive(derivation);
            }
        } catch (InvalidKeyException | HsmException e) {
            throw new InvalidKeySpecException(e.getMessage(), e);
        }
        throw new InvalidKeySpecException(
                "expected a KeyAttributesMap with a VALUE, a SecretKeySpec or an AesCmacKdfParameterSpec");
    }

    private SecretKey derive(AesCmacKdfParameterSpec derivation) throws InvalidKeyException {
        AesCmacKdfFixedInputData input = derivation.getFixedInputData();
        byte[] prefix = input.getPrefix();
        byte[] suffix = input.getSuffix();
        byte[] fixed = new byte[prefix.length + suffix.length];
        System.arraycopy(prefix, 0, fixed, 0, prefix.length);
        System.arraycopy(suffix, 0, fixed, prefix.length, suffix.length);
        Mechanism how = new Mechanism(Ck.CKM_SP800_108_COUNTER_KDF,
                new long[] {Ck.CKM_AES_CMAC, prefix.length, input.getCounterWidth()}, new byte[][] {fixed});
        HsmKey baseKey = Keys.require(hsm, derivation.getBaseKey(), Ck.CKA_DERIVE);
        return Derivation.derive(hsm, baseKey, how, type, Derivation.LENGTH, derivation.getDerivedKeyAttributes());
    }

    @Override
    protected KeySpec engineGetKeySpec(SecretKey key, Class<?> spec) throws InvalidKeySpecException {
        throw new InvalidKeySpecException("cannot return a KeySpec: the key stays in the HSM");
    }

    @Override
    protected SecretKey engineTranslateKey(SecretKey key) throws InvalidKeyException {
        if (key instanceof HsmSecretKey ours && ours.hsm() == hsm) {
            return ours;
        }
        return Import.secretKey(hsm, key, type, new Template());
    }
}
