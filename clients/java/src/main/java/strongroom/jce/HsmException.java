package strongroom.jce;

import com.amazonaws.cloudhsm.jce.jni.exception.InternalException;

/** The HSM refused a request, or could not be reached. */
public final class HsmException extends InternalException {
    private static final long serialVersionUID = 1L;

    private final long status;

    /** Takes the PKCS#11 code (CKR_…) and a message that says what to do. The native half calls this. */
    public HsmException(long status, String message) {
        super(message);
        this.status = status;
    }

    /** PKCS#11's code for it, CKR_…. */
    public long status() {
        return status;
    }
}
