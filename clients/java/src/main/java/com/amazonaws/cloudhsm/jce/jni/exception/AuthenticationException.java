package com.amazonaws.cloudhsm.jce.jni.exception;

import java.security.ProviderException;

/** Nobody is logged in, or the HSM refused the credentials. */
public class AuthenticationException extends ProviderException {
    private static final long serialVersionUID = 1L;

    private final AuthenticationExceptionCause reason;

    /** Creates one with this message and reason. */
    public AuthenticationException(String message, AuthenticationExceptionCause reason, Throwable cause) {
        super(message, cause);
        this.reason = reason;
    }

    /** The reason. */
    public AuthenticationExceptionCause getCloudHsmExceptionCause() {
        return reason;
    }
}
