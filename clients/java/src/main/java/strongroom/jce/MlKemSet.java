package strongroom.jce;

import java.security.InvalidKeyException;
import java.util.Arrays;

/** ML-KEM's parameter sets (FIPS 203), and the encodings of their keys (RFC 9935), which Java reads only from 24 on. */
enum MlKemSet {
    ML_KEM_512(1, 800, 768),
    ML_KEM_768(2, 1184, 1088),
    ML_KEM_1024(3, 1568, 1568);

    private static final int SEED_LENGTH = 64;
    private static final int SEED_TAG = 0x80;
    private static final byte[] ZERO = {0};

    /** Java's name. */
    final String algorithm = name().replace('_', '-');
    /** CKP_ML_KEM_…, which is also the last arc of the object identifier. */
    final int number;
    final int ciphertextLength;
    private final int publicLength;

    MlKemSet(int number, int publicLength, int ciphertextLength) {
        this.number = number;
        this.publicLength = publicLength;
        this.ciphertextLength = ciphertextLength;
    }

    /** The set of an ML-KEM key in the HSM. */
    static MlKemSet of(HsmKey key) {
        return values()[(int) Template.number(key.facts().value(Ck.CKA_PARAMETER_SET)) - 1];
    }

    /** The sets that an algorithm's name allows: one, or all for {@code ML-KEM}. */
    static MlKemSet[] allowedBy(String algorithm) {
        for (MlKemSet set : values()) {
            if (set.algorithm.equalsIgnoreCase(algorithm)) {
                return new MlKemSet[] {set};
            }
        }
        return values();
    }

    /** The attributes of a SubjectPublicKeyInfo. Each set has one encoding, so this compares instead of parsing. */
    static Template publicKey(String algorithm, byte[] encoded) throws InvalidKeyException {
        for (MlKemSet set : allowedBy(algorithm)) {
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
        for (MlKemSet set : allowedBy(algorithm)) {
            byte[] blank = Der.value(Der.SEQUENCE, Der.value(Der.INTEGER, ZERO), set.identifier(),
                    Der.value(Der.OCTET_STRING, Der.value(SEED_TAG, new byte[SEED_LENGTH])));
            int header = blank.length - SEED_LENGTH;
            if (encoded != null && encoded.length == blank.length
                    && Arrays.equals(encoded, 0, header, blank, 0, header)) {
                return template.add(Ck.CKA_PARAMETER_SET, set.number).add(Ck.CKA_SEED, tail(encoded, SEED_LENGTH));
            }
        }
        throw new InvalidKeyException("expected an " + algorithm + " private key in PKCS#8's seed-only form: "
                + "convert the key, or generate one in the HSM if it has no seed");
    }

    /** The AlgorithmIdentifier: 2.16.840.1.101.3.4.4.n without parameters. */
    private byte[] identifier() {
        return Der.value(Der.SEQUENCE, new byte[] {6, 9, 0x60, (byte) 0x86, 0x48, 1, 0x65, 3, 4, 4, (byte) number});
    }

    /** The last bytes, or zeros if there are too few. */
    private static byte[] tail(byte[] bytes, int length) {
        return bytes == null || bytes.length < length
                ? new byte[length]
                : Arrays.copyOfRange(bytes, bytes.length - length, bytes.length);
    }
}
