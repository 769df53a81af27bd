package strongroom.jce;

import com.amazonaws.cloudhsm.jce.provider.attributes.KeyPairAttributesMap;
import com.amazonaws.cloudhsm.jce.provider.attributes.ObjectClassType;
import java.math.BigInteger;
import java.security.InvalidAlgorithmParameterException;
import java.security.InvalidParameterException;
import java.security.KeyPair;
import java.security.KeyPairGeneratorSpi;
import java.security.PrivateKey;
import java.security.PublicKey;
import java.security.SecureRandom;
import java.security.spec.AlgorithmParameterSpec;
import java.security.spec.ECGenParameterSpec;
import java.security.spec.ECParameterSpec;
import java.security.spec.NamedParameterSpec;
import java.security.spec.RSAKeyGenParameterSpec;
import java.util.List;

/** Makes key pairs in the HSM. */
final class PairGenerator extends KeyPairGeneratorSpi {
    private static final long CKA_MODULUS_BITS = 0x121;
    private static final long CKA_PUBLIC_EXPONENT = 0x122;

    private final Hsm hsm;
    private final long type;
    private final String algorithm;
    private Template publicKey = new Template();
    private Template privateKey = new Template();

    /** A generator for keys of the type CKK_…, with this Java name. */
    PairGenerator(Hsm hsm, long type, String algorithm) {
        this.hsm = hsm;
        this.type = type;
        this.algorithm = algorithm;
    }

    private void begin(long kind, byte[] value) {
        privateKey = new Template();
        publicKey = new Template().add(kind, value);
    }

    @Override
    public void initialize(int size, SecureRandom random) {
        if (type == Ck.CKK_RSA) {
            begin(CKA_MODULUS_BITS, Template.number(size));
        } else if (type == Ck.CKK_EC && size != 255) {
            String curve = switch (size) {
                case 224, 256, 384, 521 -> "secp" + size + "r1";
                default -> throw new InvalidParameterException("unsupported EC key size " + size
                        + ": expected 224, 256, 384 or 521");
            };
            begin(Ck.CKA_EC_PARAMS, Curves.named(curve));
        } else if (type != Ck.CKK_EC_EDWARDS || size != 255) {
            throw new InvalidParameterException("invalid key size for this algorithm: " + size);
        }
    }

    @Override
    public void initialize(AlgorithmParameterSpec params, SecureRandom random)
            throws InvalidAlgorithmParameterException {
        if (params instanceof KeyPairAttributesMap said) {
            publicKey = new Template(said.getPublic());
            privateKey = new Template(said.getPrivate());
        } else if (params instanceof RSAKeyGenParameterSpec rsa && type == Ck.CKK_RSA) {
            begin(CKA_MODULUS_BITS, Template.number(rsa.getKeysize()));
            publicKey.add(CKA_PUBLIC_EXPONENT, rsa.getPublicExponent().toByteArray());
        } else if ((params instanceof ECGenParameterSpec || params instanceof ECParameterSpec)
                && type == Ck.CKK_EC) {
            begin(Ck.CKA_EC_PARAMS, curve(params));
        } else if (params instanceof NamedParameterSpec named && (type == Ck.CKK_ML_DSA || type == Ck.CKK_ML_KEM)) {
            begin(Ck.CKA_PARAMETER_SET, parameterSet(named.getName()));
        } else if (!(params instanceof NamedParameterSpec named && type == Ck.CKK_EC_EDWARDS
                && named.getName().equalsIgnoreCase("Ed25519"))) {
            throw new InvalidAlgorithmParameterException("expected a KeyPairAttributesMap, but got " + params);
        }
    }

    private static byte[] curve(AlgorithmParameterSpec params) throws InvalidAlgorithmParameterException {
        try {
            return Curves.encode(params);
        } catch (IllegalArgumentException e) {
            throw new InvalidAlgorithmParameterException(e.getMessage(), e);
        }
    }

    private byte[] parameterSet(String name) throws InvalidAlgorithmParameterException {
        for (ParameterSet set : ParameterSet.allowedBy(algorithm)) {
            if (set.algorithm.replace("-", "").equalsIgnoreCase(name.replace("-", ""))) {
                return Template.number(set.number);
            }
        }
        throw new InvalidAlgorithmParameterException(name + " is not a parameter set of " + algorithm);
    }

    @Override
    public KeyPair generateKeyPair() {
        long mechanism;
        if (type == Ck.CKK_RSA) {
            mechanism = Ck.CKM_RSA_PKCS_KEY_PAIR_GEN;
            publicKey.add(CKA_MODULUS_BITS, 2048);
            publicKey.add(CKA_PUBLIC_EXPONENT, BigInteger.valueOf(65537).toByteArray());
        } else if (type == Ck.CKK_ML_DSA || type == Ck.CKK_ML_KEM) {
            mechanism = type == Ck.CKK_ML_DSA ? Ck.CKM_ML_DSA_KEY_PAIR_GEN : Ck.CKM_ML_KEM_KEY_PAIR_GEN;
            // It applies to the pair, whichever key it was set on. The default is the middle one, as in the JDK.
            byte[] given = privateKey.remove(Ck.CKA_PARAMETER_SET);
            List<ParameterSet> sets = ParameterSet.allowedBy(algorithm);
            publicKey.add(Ck.CKA_PARAMETER_SET, given == null ? Template.number(sets.get(sets.size() / 2).number) : given);
        } else {
            mechanism = type == Ck.CKK_EC ? Ck.CKM_EC_KEY_PAIR_GEN : Ck.CKM_EC_EDWARDS_KEY_PAIR_GEN;
            publicKey.add(Ck.CKA_EC_PARAMS, type == Ck.CKK_EC ? Curves.named("secp256r1") : KeyFacts.ED25519);
        }
        Defaults.add(publicKey, ObjectClassType.PUBLIC_KEY, type);
        Defaults.add(privateKey, ObjectClassType.PRIVATE_KEY, type);
        long[] handles = hsm.generateKeyPair(mechanism, publicKey, privateKey);
        return new KeyPair((PublicKey) Keys.created(hsm, handles[0]), (PrivateKey) Keys.created(hsm, handles[1]));
    }
}
