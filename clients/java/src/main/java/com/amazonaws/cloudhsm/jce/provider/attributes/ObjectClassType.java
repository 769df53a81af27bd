package com.amazonaws.cloudhsm.jce.provider.attributes;

/** A key's class. */
public enum ObjectClassType {
    /** The public half of a pair. */
    PUBLIC_KEY(2),
    /** The private half of a pair. */
    PRIVATE_KEY(3),
    /** A symmetric key or a generic secret. */
    SECRET_KEY(4);

    private final long number;

    ObjectClassType(long number) {
        this.number = number;
    }

    /** PKCS#11's number, CKO_…. */
    public long number() {
        return number;
    }
}
