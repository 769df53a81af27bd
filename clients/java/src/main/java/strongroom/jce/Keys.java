package strongroom.jce;

import java.security.InvalidKeyException;
import java.security.Key;
import java.security.PublicKey;

/** Makes key objects from handles and from programs' keys. */
final class Keys {
    private static final long CKO_PUBLIC_KEY = 2;
    private static final long CKO_PRIVATE_KEY = 3;

    private Keys() {}

    /** The object of a key that this provider has just created. */
    static HsmKey created(Hsm hsm, long number) {
        return read(hsm, hsm.sessionKeys.register(number));
    }

    /** The object of an existing key. Null for a certificate, a data object, or a key that was deleted meanwhile. */
    static HsmKey lookUp(Hsm hsm, long number) {
        SessionKeys.Handle handle = hsm.sessionKeys.lookUp(number);
        try {
            return handle == null ? null : read(hsm, handle);
        } catch (HsmException e) {
            if (e.status() == Ck.CKR_OBJECT_HANDLE_INVALID) {
                return null;
            }
            throw e;
        }
    }

    private static HsmKey read(Hsm hsm, SessionKeys.Handle handle) {
        KeyFacts facts = KeyFacts.read(hsm, handle.number);
        if (facts == null) {
            return null;
        } else if (facts.objectClass() == CKO_PUBLIC_KEY) {
            return HsmPublicKey.of(hsm, handle, facts);
        } else if (facts.objectClass() == CKO_PRIVATE_KEY) {
            return HsmPrivateKey.of(hsm, handle, facts);
        }
        return new HsmSecretKey(hsm, handle, facts);
    }

    /**
     * The key that an operation begins with. A public key from elsewhere is copied into the HSM; other keys a
     * program imports itself.
     *
     * @param usage CKA_SIGN, …
     * @throws InvalidKeyException if it is no key of this HSM, or not for this
     */
    static HsmKey require(Hsm hsm, Key key, long usage) throws InvalidKeyException {
        HsmKey ours;
        if (key instanceof HsmKey given && given.hsm() == hsm) {
            ours = given;
        } else if (key instanceof PublicKey foreign && !(key instanceof HsmPrivateKey)) {
            ours = copy(hsm, foreign);
        } else if (key instanceof HsmKey) {
            throw new InvalidKeyException("the key belongs to another cluster: use that cluster's provider");
        } else if (key == null) {
            throw new InvalidKeyException("the key is null");
        } else {
            throw new InvalidKeyException("the key is not in the HSM: import it with a KeyFactory or "
                    + "SecretKeyFactory of this provider");
        }
        ours.mustPermit(usage);
        return ours;
    }

    private static HsmKey copy(Hsm hsm, PublicKey foreign) throws InvalidKeyException {
        try {
            return hsm.publicKeys.get(foreign);
        } catch (IllegalArgumentException e) {
            throw new InvalidKeyException(e.getMessage(), e);
        }
    }
}
