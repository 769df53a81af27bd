package com.amazonaws.cloudhsm.jce.jni.exception;

import javax.security.auth.login.LoginException;

/** The HSM refused this name and password. */
public class FailedLoginException extends LoginException {
    private static final long serialVersionUID = 1L;

    /** Creates one with this message. */
    public FailedLoginException(String message) {
        super(message);
    }
}
