package com.amazonaws.cloudhsm.jce.provider;

/** The fixed input of a key derivation by AES-CMAC (SP 800-108, counter mode). */
public final class AesCmacKdfFixedInputData {
    private static final byte[] NOTHING = {};

    private final int counterWidth;
    private final byte[] prefix;
    private final byte[] suffix;

    /**
     * Puts the counter between two byte strings.
     *
     * @param counterWidth the counter's width in bits: 8, 16, 24 or 32
     * @param prefix the bytes before the counter, or null
     * @param suffix the bytes after it, or null
     */
    public AesCmacKdfFixedInputData(int counterWidth, byte[] prefix, byte[] suffix) {
        this.counterWidth = counterWidth;
        this.prefix = prefix == null ? NOTHING : prefix.clone();
        this.suffix = suffix == null ? NOTHING : suffix.clone();
    }

    /** The counter's width in bits. */
    public int getCounterWidth() {
        return counterWidth;
    }

    /** The bytes before the counter. */
    public byte[] getPrefix() {
        return prefix.clone();
    }

    /** The bytes after the counter. */
    public byte[] getSuffix() {
        return suffix.clone();
    }
}
