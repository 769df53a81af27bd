package com.amazonaws.cloudhsm.jce.jni.exception;

import javax.security.auth.login.LoginException;

/** Somebody is logged in with this provider: log out first. */
public class AccountAlreadyLoggedInException extends LoginException {
    private static final long serialVersionUID = 1L;

    /** Creates one with this message. */
    public AccountAlreadyLoggedInException(String message) {
        super(message);
    }
}
