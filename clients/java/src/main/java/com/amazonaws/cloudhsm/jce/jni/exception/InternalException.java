package com.amazonaws.cloudhsm.jce.jni.exception;

import java.security.ProviderException;

/** The HSM or the connection failed. The message says why and what to do. */
public class InternalException extends ProviderException {
    private static final long serialVersionUID = 1L;

    /** Creates one with this message. */
    public InternalException(String message) {
        super(message);
    }
}
