package strongroom.jce;

import java.math.BigInteger;
import java.util.Arrays;
import java.util.Map;

/**
 * A key's attributes: as much as its object and a first look at its permissions need, read at once.
 *
 * @param objectClass CKO_…
 * @param type CKK_…
 * @param values of {@link #KINDS}; null if the key has none
 */
record KeyFacts(long objectClass, long type, byte[][] values) {
    private static final Map<Long, String> VERBS = Map.of(
            Ck.CKA_ENCRYPT, "encrypt", Ck.CKA_DECRYPT, "decrypt", Ck.CKA_SIGN, "sign", Ck.CKA_VERIFY, "verify",
            Ck.CKA_WRAP, "wrap", Ck.CKA_UNWRAP, "unwrap", Ck.CKA_DERIVE, "derive",
            Ck.CKA_ENCAPSULATE, "encapsulate", Ck.CKA_DECAPSULATE, "decapsulate");
    private static final long[] KINDS = {
        Ck.CKA_CLASS, Ck.CKA_KEY_TYPE, Ck.CKA_ENCRYPT, Ck.CKA_DECRYPT, Ck.CKA_SIGN, Ck.CKA_VERIFY,
        Ck.CKA_WRAP, Ck.CKA_UNWRAP, Ck.CKA_DERIVE, Ck.CKA_MODULUS, Ck.CKA_EC_PARAMS, Ck.CKA_PUBLIC_KEY_INFO,
        Ck.CKA_EXTRACTABLE, Ck.CKA_WRAP_WITH_TRUSTED, Ck.CKA_ENCAPSULATE, Ck.CKA_DECAPSULATE, Ck.CKA_PARAMETER_SET,
        Ck.CKA_PRIVATE
    };
    static final byte[] ED25519 = {0x06, 0x03, 0x2b, 0x65, 0x70};

    /** Null if the object is no key. */
    static KeyFacts read(Hsm hsm, long handle) {
        byte[][] values = hsm.read(handle, KINDS);
        if (values[1] == null) {
            return null;
        }
        // A wallet's key signs as any key on its curve does.
        long type = Template.number(values[1]);
        return new KeyFacts(Template.number(values[0]), type == Ck.CKK_BIP32 ? Ck.CKK_EC : type, values);
    }

    /** The value of an attribute, or null. */
    byte[] value(long kind) {
        for (int at = 0; at < KINDS.length; at++) {
            if (KINDS[at] == kind) {
                return values[at];
            }
        }
        throw new IllegalArgumentException("internal error: this key attribute was not read from the HSM");
    }

    /** Whether an attribute is true: a usage mostly. */
    boolean permits(long kind) {
        byte[] value = value(kind);
        return value != null && value.length == 1 && value[0] != 0;
    }

    /** Whether its owner may take the key out of the HSM, and so its value. */
    boolean mayLeave() {
        return permits(Ck.CKA_EXTRACTABLE) && !permits(Ck.CKA_WRAP_WITH_TRUSTED);
    }

    static String verb(long usage) {
        return VERBS.get(usage);
    }

    boolean isEdwards() {
        return type == Ck.CKK_EC_EDWARDS
                || type == Ck.CKK_EC && Arrays.equals(value(Ck.CKA_EC_PARAMS), ED25519);
    }

    BigInteger modulus() {
        return new BigInteger(1, value(Ck.CKA_MODULUS));
    }

    /** Java's name for such keys. */
    String algorithm() {
        if (isEdwards()) {
            return "EdDSA";
        } else if (type == Ck.CKK_RSA) {
            return "RSA";
        } else if (type == Ck.CKK_EC) {
            return "EC";
        } else if (type == Ck.CKK_ML_DSA) {
            return "ML-DSA";
        } else if (type == Ck.CKK_ML_KEM) {
            return "ML-KEM";
        } else if (type == Ck.CKK_AES) {
            return "AES";
        } else if (type == Ck.CKK_DES3) {
            return "DESede";
        }
        return "GenericSecret";
    }
}
