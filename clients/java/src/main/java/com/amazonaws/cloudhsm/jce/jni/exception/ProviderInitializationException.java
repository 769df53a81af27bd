package com.amazonaws.cloudhsm.jce.jni.exception;

/** The provider has no cluster to work with: its configuration is wrong, or no HSM answers. */
public class ProviderInitializationException extends Exception {
    private static final long serialVersionUID = 1L;

    /** Creates one with this message and reason. */
    public ProviderInitializationException(String message, Throwable cause) {
        super(message, cause);
    }
}
