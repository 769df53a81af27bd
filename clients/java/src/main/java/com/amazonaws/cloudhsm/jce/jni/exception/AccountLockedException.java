package com.amazonaws.cloudhsm.jce.jni.exception;

import javax.security.auth.login.LoginException;

/** Too many wrong passwords: an admin has to unlock the user. */
public class AccountLockedException extends LoginException {
    private static final long serialVersionUID = 1L;

    /** Creates one with this message. */
    public AccountLockedException(String message) {
        super(message);
    }
}
