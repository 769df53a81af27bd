package strongroom.jce;

import java.io.NotSerializableException;
import java.io.ObjectOutputStream;
import java.nio.charset.StandardCharsets;
import java.security.InvalidKeyException;
import java.security.Key;
import java.security.PrivateKey;
import java.security.PublicKey;
import java.security.spec.AlgorithmParameterSpec;
import java.security.spec.NamedParameterSpec;
import java.util.Arrays;
import javax.security.auth.Destroyable;

/** A key in an HSM. The object is a reference to it: without the cluster and a login it is worth nothing. */
public abstract class HsmKey implements Key, Destroyable {
    private static final long serialVersionUID = 1L;

    private final transient Hsm hsm;
    private final transient SessionKeys.Handle handle;
    private transient volatile KeyFacts facts;

    HsmKey(Hsm hsm, SessionKeys.Handle handle, KeyFacts facts) {
        this.hsm = hsm;
        this.handle = handle;
        this.facts = facts;
    }

    /** The key's number, which {@code cloudhsm-cli key list} shows as {@code key-reference}. */
    public final long getKeyReference() {
        return handle.number;
    }

    final long handle() {
        if (handle.destroyed) {
            throw new IllegalStateException("the key was destroyed");
        }
        return handle.number;
    }

    /** For another object of the same key. */
    final SessionKeys.Handle sharedHandle() {
        return handle;
    }

    final Hsm hsm() {
        return hsm;
    }

    final KeyFacts facts() {
        return facts;
    }

    /** Refuses a key that lacks this usage (CKA_SIGN, …), if checking is on. */
    final void mustPermit(long usage) throws InvalidKeyException {
        if (hsm.looksAtKeys() && !facts.permits(usage)) {
            // Somebody may have changed it since.
            facts = KeyFacts.read(hsm, handle());
            if (!facts.permits(usage)) {
                throw new InvalidKeyException("the key may not " + KeyFacts.verb(usage)
                        + ": set that attribute when you create it, or with cloudhsm-cli key set-attribute");
            }
        }
    }

    /** Whether it is the private half of this public key. */
    boolean isOf(PublicKey publicKey) {
        return Arrays.equals(facts.value(Ck.CKA_PUBLIC_KEY_INFO), publicKey.getEncoded());
    }

    /** Whether this is a later version than the key's first. */
    final boolean isRotated() {
        byte[] version = hsm.read(handle(), Ck.CKA_STRONGROOM_VERSION)[0];
        return version != null && !Arrays.equals(version, new byte[] {1, 0, 0, 0, 0, 0, 0, 0});
    }

    /** Unlike {@link #equals}, this matches a saved key's session number with its permanent one. */
    final boolean isSameKey(Key other) {
        if (equals(other)) {
            return true;
        }
        // Older HSMs have no unique ids.
        byte[] id = other instanceof HsmKey key && key.hsm == hsm ? key.uniqueId() : null;
        return id != null && Arrays.equals(id, uniqueId());
    }

    private byte[] uniqueId() {
        return hsm.read(handle(), Ck.CKA_UNIQUE_ID)[0];
    }

    /** The label as it is now. */
    final String label() {
        byte[] label = hsm.read(handle(), Ck.CKA_LABEL)[0];
        return label == null ? "" : new String(label, StandardCharsets.UTF_8);
    }

    /** Whether this program has made the key, and no key store has saved it since. */
    final boolean isNew() {
        return !handle.wasSaved && (handle.wasMadeHere || handle.number < 0);
    }

    final boolean isTokenKey() {
        return handle.wasSaved || handle.number >= 0;
    }

    /** The parameter set of an ML-KEM or ML-DSA key. Java 22 and later ask every private and public key for it. */
    final AlgorithmParameterSpec parameterSet() {
        boolean hasOne = facts.type() == Ck.CKK_ML_DSA || facts.type() == Ck.CKK_ML_KEM;
        return hasOne ? new NamedParameterSpec(ParameterSet.of(this).algorithm) : null;
    }

    /** A session key becomes one that outlives the program; its number stays as it is for this program. */
    final void persist() {
        if (handle.number < 0) {
            hsm.makeTokenKey(handle());
        }
        handle.wasSaved = true;
    }

    /** Deletes the key in the HSM. */
    @Override
    public final void destroy() {
        hsm.destroy(handle());
        handle.destroyed = true;
        hsm.sessionKeys.forget(handle.number);
    }

    @Override
    public final boolean isDestroyed() {
        return handle.destroyed;
    }

    @Override
    public String getAlgorithm() {
        return facts.algorithm();
    }

    /** {@code PKCS#8} or {@code RAW} if {@link #getEncoded} gives something, else null. */
    @Override
    public String getFormat() {
        if (!hsm.takesKeysOut() || !facts.mayLeave()) {
            return null;
        }
        return this instanceof PrivateKey ? "PKCS#8" : "RAW";
    }

    /**
     * Null: the key does not leave the HSM. An extractable key does if the configuration has {@code
     * enable_clear_key_extraction_in_software}.
     */
    @Override
    public byte[] getEncoded() {
        return getFormat() == null ? null : hsm.takeOut(this);
    }

    @Override
    public boolean equals(Object other) {
        return other instanceof HsmKey key && key.hsm == hsm && key.handle.number == handle.number;
    }

    @Override
    public int hashCode() {
        return Long.hashCode(handle.number);
    }

    @Override
    public String toString() {
        return getAlgorithm() + " key 0x" + Long.toHexString(handle.number) + " in the HSM";
    }

    private void writeObject(ObjectOutputStream out) throws NotSerializableException {
        throw new NotSerializableException("cannot serialize a key in the HSM: look it up by its label instead");
    }
}
