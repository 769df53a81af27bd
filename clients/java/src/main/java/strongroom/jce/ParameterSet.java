package strongroom.jce;

import java.security.InvalidKeyException;
import java.security.Key;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;

/**
 * The parameter sets of ML-KEM (FIPS 203) and ML-DSA (FIPS 204), and the encodings of their keys (RFC 9935, RFC 9881),
 * which Java reads only from 24 on.
 */
enum ParameterSet {
    ML_KEM_512(Ck.CKK_ML_KEM, 1, 800, 768),
    ML_KEM_768(Ck.CKK_ML_KEM, 2, 1184, 1088),
    ML_KEM_1024(Ck.CKK_ML_KEM, 3, 1568, 1568),
    ML_DSA_44(Ck.CKK_ML_DSA, 1, 1312, 0),
    ML_DSA_65(Ck.CKK_ML_DSA, 2, 1952, 0),
    ML_DSA_87(Ck.CKK_ML_DSA, 3, 2592, 0);

    private static final int SEED_TAG = 0x80;
    private static final byte[] ZERO = {0};

    /** Java's name. */
    final String algorithm = name().replace('_', '-');
    /** CKK_…. */
    final long type;
    /** CKP_ML_KEM_… or CKP_ML_DSA_…. */
    final int number;
    final int ciphertextLength;
    private final int publicLength;

    ParameterSet(long type, int number, int publicLength, int ciphertextLength) {
        this.type = type;
        this.number = number;
        this.publicLength = publicLength;
        this.ciphertextLength = ciphertextLength;
    }

    /** The set of an ML-KEM or ML-DSA key in the HSM. */
    static ParameterSet of(HsmKey key) {
        int number = (int) Template.number(key.facts().value(Ck.CKA_PARAMETER_SET));
        return allowedBy(key.getAlgorithm()).get(number - 1);
    }

    /** The sets that an algorithm's name allows: one, three for {@code ML-KEM} and {@code ML-DSA}, or none. */
    static List<ParameterSet> allowedBy(String algorithm) {
        List<ParameterSet> sets = new ArrayList<>();
        for (ParameterSet set : values()) {
            if (set.algorithm.equalsIgnoreCase(algorithm) || set.family().equalsIgnoreCase(algorithm)) {
                sets.add(set);
            }
        }
        return sets;
    }

    /** The algorithm of a key, as {@link #allowedBy} takes it; null for other kinds. JDK 17 gives an identifier. */
    static String algorithmOf(Key key) {
        for (ParameterSet set : values()) {
            if (key.getAlgorithm().equals(set.objectIdentifier())) {
                return set.algorithm;
            }
        }
        return allowedBy(key.getAlgorithm()).isEmpty() ? null : key.getAlgorithm();
    }

    /** Refuses this set unless the algorithm's name allows it. */
    void require(String name) throws InvalidKeyException {
        if (!allowedBy(name).contains(this)) {
            throw new InvalidKeyException("expected an " + name + " key, but got " + algorithm);
        }
    }

    /** The attributes of a SubjectPublicKeyInfo. Each set has one encoding, so this compares instead of parsing. */
    static Template publicKey(String algorithm, byte[] encoded) throws InvalidKeyException {
        for (ParameterSet set : allowedBy(algorithm)) {
            byte[] value = tail(encoded, set.publicLength);
            byte[] bits = Der.value(Der.BIT_STRING, ZERO, value);
            if (Arrays.equals(encoded, Der.value(Der.SEQUENCE, set.identifier(), bits))) {
                return new Template().add(Ck.CKA_PARAMETER_SET, set.number).add(Ck.CKA_VALUE, value);
            }
        }
        throw new InvalidKeyException("expected the X.509 encoding of an " + algorithm + " public key");
    }

    /** Adds the attributes of a PKCS#8 key that holds a seed to {@code template}. */
    static Template privateKey(String algorithm, byte[] encoded, Template template) throws InvalidKeyException {
        for (ParameterSet set : allowedBy(algorithm)) {
            int seedLength = set.type == Ck.CKK_ML_KEM ? 64 : 32;
            byte[] blank = Der.value(Der.SEQUENCE, Der.value(Der.INTEGER, ZERO), set.identifier(),
                    Der.value(Der.OCTET_STRING, Der.value(SEED_TAG, new byte[seedLength])));
            int header = blank.length - seedLength;
            if (encoded != null && encoded.length == blank.length
                    && Arrays.equals(encoded, 0, header, blank, 0, header)) {
                return template.add(Ck.CKA_PARAMETER_SET, set.number).add(Ck.CKA_SEED, tail(encoded, seedLength));
            }
        }
        throw new InvalidKeyException("expected an " + algorithm + " private key in PKCS#8's seed-only form: convert "
                + "the key, or generate one in the HSM if it has no seed (keytool: -providerName CloudHSM)");
    }

    private String family() {
        return type == Ck.CKK_ML_KEM ? "ML-KEM" : "ML-DSA";
    }

    /** The object identifier's last two arcs, below 2.16.840.1.101.3.4. */
    private byte[] arcs() {
        return type == Ck.CKK_ML_KEM ? new byte[] {4, (byte) number} : new byte[] {3, (byte) (16 + number)};
    }

    private String objectIdentifier() {
        return "2.16.840.1.101.3.4." + arcs()[0] + "." + arcs()[1];
    }

    /** The AlgorithmIdentifier, which has no parameters. */
    private byte[] identifier() {
        return Der.value(Der.SEQUENCE, new byte[] {6, 9, 0x60, (byte) 0x86, 0x48, 1, 0x65, 3, 4}, arcs());
    }

    /** The last bytes, or zeros if there are too few. */
    private static byte[] tail(byte[] bytes, int length) {
        return bytes == null || bytes.length < length
                ? new byte[length]
                : Arrays.copyOfRange(bytes, bytes.length - length, bytes.length);
    }
}
