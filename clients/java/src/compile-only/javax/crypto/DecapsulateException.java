package javax.crypto;

import java.security.GeneralSecurityException;

/** For the compiler only: see {@link KEMSpi}. */
public class DecapsulateException extends GeneralSecurityException {
    private static final long serialVersionUID = 1L;

    public DecapsulateException(String message) {}

    public DecapsulateException(String message, Throwable cause) {}
}
