package strongroom.jce;

import java.nio.ByteBuffer;
import java.security.InvalidKeyException;
import java.security.ProviderException;
import java.security.PublicKey;
import java.util.LinkedHashMap;
import java.util.Map;
import java.util.function.Function;

/**
 * Copies in the HSM of the last few public keys that a program brought from elsewhere, such as certificates. An
 * operation whose copy was evicted, or went with a logout, imports the key again.
 */
final class PublicKeyCache {
    static final int CAPACITY = 16;

    private final Hsm hsm;
    /** By encoding, least recently used first. */
    private final Map<ByteBuffer, HsmPublicKey> copies = new LinkedHashMap<>(2 * CAPACITY, 0.75f, true);

    PublicKeyCache(Hsm hsm) {
        this.hsm = hsm;
    }

    HsmPublicKey get(PublicKey key) throws InvalidKeyException {
        byte[] encoded = key.getEncoded();
        if (encoded == null) {
            return Import.publicKey(hsm, key);
        }
        ByteBuffer id = ByteBuffer.wrap(encoded);
        synchronized (copies) {
            HsmPublicKey cached = copies.get(id);
            if (cached != null) {
                return cached;
            }
        }
        HsmPublicKey copy = Import.publicKey(hsm, key);
        copy.sharedHandle().isCached = true;
        HsmPublicKey evicted;
        synchronized (copies) {
            evicted = copies.put(id, copy);
            if (copies.size() > CAPACITY) {
                evicted = copies.remove(copies.keySet().iterator().next());
            }
        }
        if (evicted != null) {
            hsm.sessionKeys.discard(evicted.getKeyReference());
        }
        return copy;
    }

    /** Sends a request with a copy of its own, in place of one that is gone. */
    <T> T useOnce(HsmPublicKey gone, Function<HsmKey, T> request) {
        synchronized (copies) {
            copies.values().removeIf(cached -> cached == gone);
        }
        HsmPublicKey copy;
        try {
            copy = Import.publicKey(hsm, gone);
        } catch (InvalidKeyException e) {
            throw new ProviderException(e);
        }
        try {
            return request.apply(copy);
        } finally {
            hsm.sessionKeys.discard(copy.getKeyReference());
        }
    }
}
