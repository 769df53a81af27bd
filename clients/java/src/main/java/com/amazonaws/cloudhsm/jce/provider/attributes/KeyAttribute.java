package com.amazonaws.cloudhsm.jce.provider.attributes;

import com.amazonaws.cloudhsm.jce.jni.MldsaAlgorithm;
import java.security.spec.ECParameterSpec;
import java.security.spec.ECPoint;

/** A key attribute that you can set at creation or import, search for, and read. */
public enum KeyAttribute {
    /** Its algorithm: a {@link KeyType}. */
    KEY_TYPE(0x100, KeyType.class),
    /** The key's class: an {@link ObjectClassType}. */
    OBJECT_CLASS(0x000, ObjectClassType.class),
    /** Its name, a text. */
    LABEL(0x003, String.class),
    /** Its identifier, bytes. */
    ID(0x102, byte[].class),
    /** Whether it outlives the program. False by default. */
    TOKEN(0x001, Boolean.class),
    /** Whether only a logged-in user sees it. Always true. */
    PRIVATE(0x002, Boolean.class),
    /** Whether it may leave the HSM, wrapped by another key. */
    EXTRACTABLE(0x162, Boolean.class),
    /** Whether it leaves only under a key that an admin trusts. */
    WRAP_WITH_TRUSTED(0x210, Boolean.class),
    /** Whether the HSM made it. Read only. */
    LOCAL(0x163, Boolean.class),
    /** Whether it encrypts. */
    ENCRYPT(0x104, Boolean.class),
    /** Whether it decrypts. */
    DECRYPT(0x105, Boolean.class),
    /** Whether it signs. */
    SIGN(0x108, Boolean.class),
    /** Whether it verifies. */
    VERIFY(0x10a, Boolean.class),
    /** Whether it wraps other keys. */
    WRAP(0x106, Boolean.class),
    /** Whether it unwraps other keys. */
    UNWRAP(0x107, Boolean.class),
    /** Whether keys may be derived from it. */
    DERIVE(0x10c, Boolean.class),
    /** The length of a symmetric key or a secret, in bits. */
    SIZE(0x161, Integer.class),
    /** The value of an imported key: bytes. */
    VALUE(0x011, byte[].class),
    /** The length of an RSA modulus, in bits. */
    MODULUS_BITS(0x121, Integer.class),
    /** RSA's modulus, as BigInteger.toByteArray gives it; and so the numbers that follow. */
    MODULUS(0x120, byte[].class),
    /** RSA's public exponent. */
    PUBLIC_EXPONENT(0x122, byte[].class),
    /** RSA's private exponent. */
    PRIVATE_EXPONENT(0x123, byte[].class),
    /** RSA's first prime. */
    PRIME_P(0x124, byte[].class),
    /** RSA's second prime. */
    PRIME_Q(0x125, byte[].class),
    /** RSA's exponent for the first prime. */
    PRIME_EXPONENT_P(0x126, byte[].class),
    /** RSA's exponent for the second prime. */
    PRIME_EXPONENT_Q(0x127, byte[].class),
    /** RSA's coefficient. */
    CRT_COEFFICIENT(0x128, byte[].class),
    /** The curve: one of {@link EcParams}, or a specification. */
    EC_PARAMS(0x180, byte[].class, ECParameterSpec.class),
    /** The point of a public key; for Ed25519, the key as it encodes itself. */
    EC_POINT(0x181, ECPoint.class, byte[].class),
    /** The parameter set of an ML-DSA key. */
    MLDSA_ALGORITHM(0x61d, MldsaAlgorithm.class);

    private final long number;
    private final Class<?>[] types;

    KeyAttribute(long number, Class<?>... types) {
        this.number = number;
        this.types = types;
    }

    /** PKCS#11's number, CKA_…. */
    public long number() {
        return number;
    }

    /** The class of its values; if there are several, the one that is read. */
    public Class<?> type() {
        return types[0];
    }

    /** Whether a value is of the right class. */
    boolean takes(Object value) {
        for (Class<?> type : types) {
            if (type.isInstance(value)) {
                return true;
            }
        }
        return false;
    }
}
