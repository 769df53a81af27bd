package strongroom.jce;

import java.lang.ref.ReferenceQueue;
import java.lang.ref.WeakReference;
import java.util.HashMap;
import java.util.Map;

/**
 * Destroys session keys whose Java objects are unreachable. The thread that makes the next key does this, since the
 * provider has no thread.
 */
final class SessionKeys {
    private final Hsm hsm;
    private final Map<Long, Entry> known = new HashMap<>();
    private final ReferenceQueue<Handle> dropped = new ReferenceQueue<>();

    SessionKeys(Hsm hsm) {
        this.hsm = hsm;
    }

    /** All key objects of one session key share this. */
    static final class Handle {
        final long number;
        volatile boolean destroyed;

        Handle(long number) {
            this.number = number;
        }
    }

    private static final class Entry extends WeakReference<Handle> {
        private final long number;
        /** Guarded by {@code known}. */
        private boolean isBeingDestroyed;

        Entry(Handle handle, ReferenceQueue<Handle> queue) {
            super(handle, queue);
            this.number = handle.number;
        }
    }

    /** The handle of a key that was just created. Only such a key is ever destroyed here. */
    Handle register(long number) {
        if (!isSessionKey(number)) {
            return new Handle(number);
        }
        Handle handle = track(number);
        destroyDropped();
        return handle;
    }

    /** The handle of an existing key, which keeps a session key alive. Null if that is already being destroyed. */
    Handle lookUp(long number) {
        synchronized (known) {
            Entry entry = known.get(number);
            if (entry == null) {
                // Never track it: a session key that became a token key keeps its number.
                return new Handle(number);
            } else if (entry.isBeingDestroyed) {
                return null;
            }
            Handle handle = entry.get();
            return handle == null ? track(number) : handle;
        }
    }

    /** The key is no longer of this session: it was destroyed, or has become a token key. */
    void forget(long number) {
        synchronized (known) {
            known.remove(number);
        }
    }

    private Handle track(long number) {
        Handle handle = new Handle(number);
        synchronized (known) {
            known.put(number, new Entry(handle, dropped));
        }
        return handle;
    }

    private void destroyDropped() {
        for (Entry entry; (entry = (Entry) dropped.poll()) != null; ) {
            synchronized (known) {
                if (known.get(entry.number) != entry) {
                    continue;
                }
                entry.isBeingDestroyed = true;
            }
            try {
                hsm.destroy(entry.number);
            } catch (RuntimeException e) {
                // It is gone already, as after a logout; or it goes when the provider is closed.
            }
            forget(entry.number);
        }
    }

    /** Handles of session objects have the highest bit. */
    private static boolean isSessionKey(long handle) {
        return handle < 0;
    }
}
