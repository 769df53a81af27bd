package strongroom.jce;

import com.amazonaws.cloudhsm.jce.provider.attributes.KeyAttributesMap;
import com.amazonaws.cloudhsm.jce.provider.attributes.ObjectClassType;
import java.math.BigInteger;
import java.security.InvalidKeyException;
import java.security.Key;
import java.security.PrivateKey;
import java.security.PublicKey;
import java.security.interfaces.ECPrivateKey;
import java.security.interfaces.ECPublicKey;
import java.security.interfaces.RSAPrivateCrtKey;
import java.security.interfaces.RSAPublicKey;
import java.util.Locale;
import javax.crypto.SecretKey;

/** Keys that were made elsewhere, brought into the HSM: as session keys, unless a template says otherwise. */
final class Import {
    private static final long CKA_PUBLIC_EXPONENT = 0x122;
    private static final long CKA_PRIVATE_EXPONENT = 0x123;

    private Import() {}

    /** Imports a key from attributes alone, including its value. */
    static HsmKey said(Hsm hsm, ObjectClassType objectClass, long type, KeyAttributesMap said)
            throws InvalidKeyException {
        Template template = new Template(said);
        if (type == Ck.CKK_EC_EDWARDS) {
            if (objectClass == ObjectClassType.PUBLIC_KEY) {
                template.add(Ck.CKA_EC_POINT, Ed25519Encoding.point(template.remove(Ck.CKA_EC_POINT)));
            } else {
                template.add(Ck.CKA_VALUE, Ed25519Encoding.seed(template.remove(Ck.CKA_VALUE)));
            }
            template.add(Ck.CKA_EC_PARAMS, KeyFacts.ED25519);
        }
        return create(hsm, objectClass, type, template);
    }

    static HsmPublicKey publicKey(Hsm hsm, PublicKey key) throws InvalidKeyException {
        Template template = new Template();
        long type;
        if (key instanceof RSAPublicKey rsa) {
            type = Ck.CKK_RSA;
            template.add(Ck.CKA_MODULUS, rsa.getModulus().toByteArray());
            template.add(CKA_PUBLIC_EXPONENT, rsa.getPublicExponent().toByteArray());
        } else if (key instanceof ECPublicKey ec) {
            type = Ck.CKK_EC;
            template.add(Ck.CKA_EC_PARAMS, Curves.encode(ec.getParams()));
            template.add(Ck.CKA_EC_POINT, Curves.encode(ec.getW(), ec.getParams()));
        } else if (isEdwards(key) && key.getEncoded() != null) {
            type = Ck.CKK_EC_EDWARDS;
            template.add(Ck.CKA_EC_PARAMS, KeyFacts.ED25519);
            template.add(Ck.CKA_EC_POINT, Ed25519Encoding.point(key.getEncoded()));
        } else if (ParameterSet.algorithmOf(key) != null) {
            return encodedPublicKey(hsm, ParameterSet.algorithmOf(key), key.getEncoded());
        } else {
            throw new InvalidKeyException("the HSM imports only RSA, EC, Ed25519, ML-DSA and ML-KEM public keys, not "
                    + key.getAlgorithm());
        }
        return (HsmPublicKey) create(hsm, ObjectClassType.PUBLIC_KEY, type, template);
    }

    /** Imports a private key with the attributes in {@code template}. */
    static HsmPrivateKey privateKey(Hsm hsm, PrivateKey key, Template template) throws InvalidKeyException {
        long type;
        if (key instanceof RSAPrivateCrtKey rsa) {
            type = Ck.CKK_RSA;
            BigInteger[] numbers = {
                rsa.getPrivateExponent(), rsa.getPrimeP(), rsa.getPrimeQ(), rsa.getPrimeExponentP(),
                rsa.getPrimeExponentQ(), rsa.getCrtCoefficient()
            };
            template.add(Ck.CKA_MODULUS, rsa.getModulus().toByteArray());
            template.add(CKA_PUBLIC_EXPONENT, rsa.getPublicExponent().toByteArray());
            for (int at = 0; at < numbers.length; at++) {
                template.add(CKA_PRIVATE_EXPONENT + at, numbers[at].toByteArray());
            }
        } else if (key instanceof ECPrivateKey ec && !(key instanceof HsmKey)) {
            type = Ck.CKK_EC;
            template.add(Ck.CKA_EC_PARAMS, Curves.encode(ec.getParams()));
            template.add(Ck.CKA_VALUE, ec.getS().toByteArray());
        } else if (isEdwards(key) && key.getEncoded() != null) {
            type = Ck.CKK_EC_EDWARDS;
            template.add(Ck.CKA_EC_PARAMS, KeyFacts.ED25519);
            template.add(Ck.CKA_VALUE, Ed25519Encoding.seed(key.getEncoded()));
        } else if (ParameterSet.algorithmOf(key) != null) {
            return encodedPrivateKey(hsm, ParameterSet.algorithmOf(key), key.getEncoded(), template);
        } else {
            throw new InvalidKeyException("the HSM imports only RSA, EC, Ed25519, ML-DSA and ML-KEM private keys "
                    + "that expose their key material");
        }
        return (HsmPrivateKey) create(hsm, ObjectClassType.PRIVATE_KEY, type, template);
    }

    /** An ML-KEM or ML-DSA key. */
    static HsmPublicKey encodedPublicKey(Hsm hsm, String algorithm, byte[] encoded) throws InvalidKeyException {
        Template template = ParameterSet.publicKey(algorithm, encoded);
        try {
            long type = ParameterSet.allowedBy(algorithm).get(0).type;
            return (HsmPublicKey) create(hsm, ObjectClassType.PUBLIC_KEY, type, template);
        } catch (HsmException e) {
            if (e.status() == Ck.CKR_ATTRIBUTE_VALUE_INVALID) {
                throw new InvalidKeyException(e.getMessage(), e);
            }
            throw e;
        }
    }

    /** An ML-KEM or ML-DSA key. */
    static HsmPrivateKey encodedPrivateKey(Hsm hsm, String algorithm, byte[] encoded, Template template)
            throws InvalidKeyException {
        return (HsmPrivateKey) create(hsm, ObjectClassType.PRIVATE_KEY, ParameterSet.allowedBy(algorithm).get(0).type,
                ParameterSet.privateKey(algorithm, encoded, template));
    }

    /** A symmetric key. */
    static HsmSecretKey secretKey(Hsm hsm, SecretKey key, long type, Template template)
            throws InvalidKeyException {
        byte[] value = key.getEncoded();
        if (value == null) {
            throw new InvalidKeyException("cannot import the key: its getEncoded returns null");
        }
        template.add(Ck.CKA_VALUE, value);
        return (HsmSecretKey) create(hsm, ObjectClassType.SECRET_KEY, type, template);
    }

    /** Imports any key from another provider's key store. */
    static HsmKey any(Hsm hsm, Key key, Template template) throws InvalidKeyException {
        if (key instanceof PrivateKey privateKey) {
            return privateKey(hsm, privateKey, template);
        } else if (key instanceof SecretKey secretKey) {
            return secretKey(hsm, secretKey, type(key.getAlgorithm(), ObjectClassType.SECRET_KEY), template);
        }
        throw new InvalidKeyException("expected a PrivateKey or a SecretKey");
    }

    /** CKK_… of Java's name for a key's algorithm. */
    static long type(String algorithm, ObjectClassType objectClass) throws InvalidKeyException {
        if (objectClass == ObjectClassType.SECRET_KEY) {
            return secretType(algorithm);
        }
        return switch (algorithm) {
            case "RSA" -> Ck.CKK_RSA;
            case "EC" -> Ck.CKK_EC;
            case "EdDSA", "Ed25519" -> Ck.CKK_EC_EDWARDS;
            case "ML-DSA" -> Ck.CKK_ML_DSA;
            case "ML-KEM" -> Ck.CKK_ML_KEM;
            default -> throw new InvalidKeyException("unsupported key algorithm: " + algorithm);
        };
    }

    /** CKK_… of Java's name for a secret key's algorithm. */
    static long secretType(String algorithm) {
        // Libraries also give a transformation, or the object identifier of an AES mode.
        String name = algorithm.toUpperCase(Locale.ROOT).replaceFirst("/.*", "");
        if (name.equals("AES") || name.startsWith("2.16.840.1.101.3.4.1.")) {
            return Ck.CKK_AES;
        }
        return name.equals("DESEDE") || name.equals("TRIPLEDES") ? Ck.CKK_DES3 : Ck.CKK_GENERIC_SECRET;
    }

    private static HsmKey create(Hsm hsm, ObjectClassType objectClass, long type, Template template) {
        template.add(Ck.CKA_CLASS, objectClass.number());
        template.add(Ck.CKA_KEY_TYPE, type);
        Defaults.add(template, objectClass, type);
        return Keys.created(hsm, hsm.create(template));
    }

    private static boolean isEdwards(Key key) {
        return switch (key.getAlgorithm()) {
            case "EdDSA", "Ed25519" -> true;
            default -> false;
        };
    }
}
