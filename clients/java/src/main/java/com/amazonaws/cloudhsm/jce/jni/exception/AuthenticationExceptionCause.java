package com.amazonaws.cloudhsm.jce.jni.exception;

/** Why a program is not authenticated. */
public enum AuthenticationExceptionCause {
    /** Nobody has logged in, and neither system properties nor environment name a user. */
    UNAUTHENTICATED,
    /** The HSM refused the user's name and password. */
    INVALID_CREDENTIALS
}
