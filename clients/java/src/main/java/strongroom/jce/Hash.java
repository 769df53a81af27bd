package strongroom.jce;

import java.security.MessageDigest;
import java.security.NoSuchAlgorithmException;
import java.security.Provider;
import java.security.ProviderException;

/** The hashes that signatures and others are made with. They are computed in this process, by the JDK. */
enum Hash {
    SHA1("SHA-1", 20, 0x220, 1, 0x06, 0x0e, 0x1042, 0x221, 2),
    SHA224("SHA-224", 28, 0x255, 5, 0x46, 0x47, 0x1043, 0x256, 5),
    SHA256("SHA-256", 32, 0x250, 2, 0x40, 0x43, 0x1044, 0x251, 6),
    SHA384("SHA-384", 48, 0x260, 3, 0x41, 0x44, 0x1045, 0x261, 7),
    SHA512("SHA-512", 64, 0x270, 4, 0x42, 0x45, 0x1046, 0x271, 8);

    /** Java's name. */
    final String algorithm;
    /** Its length in bytes. */
    final int length;
    /** CKM_SHA…. */
    final long mechanism;
    /** CKG_MGF1_SHA…. */
    final long mgf;
    /** CKM_SHA…_RSA_PKCS. */
    final long rsaPkcs;
    /** CKM_SHA…_RSA_PKCS_PSS. */
    final long rsaPss;
    /** CKM_ECDSA_SHA…. */
    final long ecdsa;
    /** CKM_SHA…_HMAC. */
    final long hmac;
    /** CKD_SHA…_KDF: ANSI X9.63 with this hash. */
    final long x963;

    /** Looked for late: while Java loads its providers, this one among them, there is no list of them. */
    private volatile Provider provider;

    Hash(String algorithm, int length, long mechanism, long mgf, long rsaPkcs, long rsaPss, long ecdsa,
            long hmac, long x963) {
        this.algorithm = algorithm;
        this.length = length;
        this.mechanism = mechanism;
        this.mgf = mgf;
        this.rsaPkcs = rsaPkcs;
        this.rsaPss = rsaPss;
        this.ecdsa = ecdsa;
        this.hmac = hmac;
        this.x963 = x963;
    }

    /** The hash with this Java name: {@code SHA-256}, {@code SHA256}. */
    static Hash of(String name) {
        String plain = name.replace("-", "");
        for (Hash hash : values()) {
            if (hash.name().equalsIgnoreCase(plain)) {
                return hash;
            }
        }
        return null;
    }

    /** A computation of it. */
    MessageDigest begin() {
        if (provider == null) {
            provider = Jdk.provider("MessageDigest", algorithm);
        }
        try {
            return MessageDigest.getInstance(algorithm, provider);
        } catch (NoSuchAlgorithmException e) {
            throw new ProviderException(e);
        }
    }
}
