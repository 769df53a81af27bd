package com.amazonaws.cloudhsm.jce.provider.attributes;

import java.security.spec.KeySpec;

/** A key by its number, which {@code cloudhsm-cli key list} shows as {@code key-reference}. */
public final class KeyReferenceSpec implements KeySpec {
    private final long keyReference;

    private KeyReferenceSpec(long keyReference) {
        this.keyReference = keyReference;
    }

    /** The specification of the key with this reference. */
    public static KeyReferenceSpec getInstance(long keyReference) {
        return new KeyReferenceSpec(keyReference);
    }

    /** The number. */
    public long getKeyReference() {
        return keyReference;
    }
}
