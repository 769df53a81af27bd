package com.amazonaws.cloudhsm.jce.provider.attributes;

/** A key's algorithm. */
public enum KeyType {
    /** RSA. */
    RSA(0x00),
    /** Elliptic curves, Ed25519 too. */
    EC(0x03),
    /** Generic secrets, for HMAC and derivations. */
    GENERIC_SECRET(0x10),
    /** Triple-DES. */
    DESEDE(0x15),
    /** AES. */
    AES(0x1f),
    /** ML-DSA. */
    MLDSA(0x4a),
    /** ML-KEM. */
    MLKEM(0x49);

    private final long number;

    KeyType(long number) {
        this.number = number;
    }

    /** PKCS#11's number, CKK_…. */
    public long number() {
        return number;
    }
}
