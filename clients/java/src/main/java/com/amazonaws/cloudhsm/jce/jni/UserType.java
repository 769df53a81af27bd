package com.amazonaws.cloudhsm.jce.jni;

/** The type of user that logs in. */
public enum UserType {
    /** A crypto user, who owns and uses keys. */
    CRYPTO_USER
}
