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

        Entry(Handle handle, ReferenceQueue<Handle> queue) {
            super(handle, queue);
            this.number = handle.number;
        }
    }

    /** The handle of a key that is made or found. */
    Handle handle(long number) {
        if (!isSessionKey(number)) {
            return new Handle(number);
        }
        destroyDropped();
        synchronized (known) {
            Entry entry = known.get(number);
            Handle handle = entry == null ? null : entry.get();
            if (handle == null) {
                handle = new Handle(number);
                known.put(number, new Entry(handle, dropped));
            }
            return handle;
        }
    }

    /** The key is no longer of this session: it was destroyed, or has become a token key. */
    void forget(long number) {
        synchronized (known) {
            known.remove(number);
        }
    }

    private void destroyDropped() {
        for (Entry entry; (entry = (Entry) dropped.poll()) != null; ) {
            boolean last;
            synchronized (known) {
                last = known.remove(entry.number, entry);
            }
            if (last) {
                try {
                    hsm.destroy(entry.number);
                } catch (RuntimeException e) {
                    // It is gone already, as after a logout; or it goes when the provider is closed.
                }
            }
        }
    }

    /** Handles of session objects have the highest bit. */
    private static boolean isSessionKey(long handle) {
        return handle < 0;
    }
}
