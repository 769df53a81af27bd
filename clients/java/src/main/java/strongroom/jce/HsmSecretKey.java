package strongroom.jce;

import javax.crypto.SecretKey;

/** A symmetric key or a generic secret in an HSM. */
public final class HsmSecretKey extends HsmKey implements SecretKey {
    private static final long serialVersionUID = 1L;

    HsmSecretKey(Hsm hsm, SessionKeys.Handle handle, KeyFacts facts) {
        super(hsm, handle, facts);
    }
}
