package com.amazonaws.cloudhsm.jce.jni.exception;

/** A value that an attribute can't have. */
public class AddAttributeException extends Exception {
    private static final long serialVersionUID = 1L;

    /** Creates one with this message. */
    public AddAttributeException(String message) {
        super(message);
    }
}
