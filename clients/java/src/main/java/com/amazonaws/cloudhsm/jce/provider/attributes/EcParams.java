package com.amazonaws.cloudhsm.jce.provider.attributes;

import java.util.HexFormat;

/** Curves, as {@link KeyAttribute#EC_PARAMS} takes them: object identifiers in DER. */
public final class EcParams {
    /** NIST P-224. */
    public static final byte[] EC_CURVE_PRIME224 = oid("06052b81040021");
    /** NIST P-256. */
    public static final byte[] EC_CURVE_PRIME256 = oid("06082a8648ce3d030107");
    /** NIST P-384. */
    public static final byte[] EC_CURVE_PRIME384 = oid("06052b81040022");
    /** NIST P-521. */
    public static final byte[] EC_CURVE_PRIME521 = oid("06052b81040023");
    /** secp256k1, the curve of blockchains. */
    public static final byte[] EC_CURVE_SECP256 = oid("06052b8104000a");
    /** brainpoolP256r1. CloudHSM lacks it. */
    public static final byte[] EC_CURVE_BRAINPOOL256 = oid("06092b2403030208010107");
    /** brainpoolP384r1. CloudHSM lacks it. */
    public static final byte[] EC_CURVE_BRAINPOOL384 = oid("06092b240303020801010b");
    /** brainpoolP512r1. CloudHSM lacks it. */
    public static final byte[] EC_CURVE_BRAINPOOL512 = oid("06092b240303020801010d");
    /** Ed25519. */
    public static final byte[] EC_CURVE_ED25519 = oid("06032b6570");

    private EcParams() {}

    private static byte[] oid(String der) {
        return HexFormat.of().parseHex(der);
    }
}
