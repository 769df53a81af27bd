package strongroom.jce;

import java.lang.management.ManagementFactory;
import java.lang.ref.ReferenceQueue;
import java.lang.ref.WeakReference;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.atomic.AtomicLong;
import java.util.function.Supplier;
import javax.management.JMException;
import javax.management.ObjectName;

/**
 * Destroys session keys whose Java objects are unreachable. The thread that makes the next key does this, since the
 * provider has no thread. Key objects are small, so the HSM may be full before the collector has a reason to run.
 */
final class SessionKeys {
    private final Hsm hsm;
    private final Map<Long, Entry> known = new HashMap<>();
    private final ReferenceQueue<Handle> dropped = new ReferenceQueue<>();
    private final AtomicLong destroyedCount = new AtomicLong();

    SessionKeys(Hsm hsm) {
        this.hsm = hsm;
    }

    /** All key objects of one session key share this. */
    static final class Handle {
        final long number;
        volatile boolean destroyed;
        volatile boolean wasMadeHere;
        volatile boolean wasSaved;
        /** Whether {@link PublicKeyCache} made it, and may destroy it at any time. */
        volatile boolean isCached;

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
        Handle handle = isSessionKey(number) ? track(number) : new Handle(number);
        handle.wasMadeHere = true;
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

    /** Sends a request that creates a key. If the HSM is full, this frees dropped keys and sends it again. */
    <T> T create(Supplier<T> request) {
        while (true) {
            long destroyedBefore = destroyedCount.get();
            try {
                return request.get();
            } catch (HsmException e) {
                if (e.status() != Ck.CKR_DEVICE_MEMORY || !makeRoom(destroyedBefore)) {
                    throw e;
                }
            }
        }
    }

    /** Whether any thread has freed a key since the count was {@code destroyedBefore}. */
    private synchronized boolean makeRoom(long destroyedBefore) {
        if (destroyedCount.get() == destroyedBefore && !entries().isEmpty()) {
            collectGarbage();
            // The collector fills the queue later, on a thread of its own.
            for (Entry entry : entries()) {
                if (entry.refersTo(null)) {
                    destroy(entry);
                }
            }
        }
        return destroyedCount.get() != destroyedBefore;
    }

    private List<Entry> entries() {
        synchronized (known) {
            return new ArrayList<>(known.values());
        }
    }

    private static void collectGarbage() {
        WeakReference<Object> marker = new WeakReference<>(new Object());
        System.gc();
        if (!marker.refersTo(null)) {
            try {
                DiagnosticCommands.collectGarbage();
            } catch (LinkageError noManagementModule) {
                // The caller gets the HSM's refusal.
            }
        }
    }

    /** A class of its own, because a JVM may lack the module java.management. */
    private static final class DiagnosticCommands {
        /** As {@code jcmd GC.run}, which -XX:+DisableExplicitGC does not turn off. */
        static void collectGarbage() {
            try {
                ManagementFactory.getPlatformMBeanServer()
                        .invoke(new ObjectName("com.sun.management:type=DiagnosticCommand"), "gcRun", null, null);
            } catch (JMException notHotSpot) {
                // The caller gets the HSM's refusal.
            }
        }
    }

    /** Destroys a key whose objects may still be reachable, unless it has become a token key. */
    void discard(long number) {
        Entry entry;
        synchronized (known) {
            entry = known.get(number);
        }
        if (entry != null) {
            destroy(entry);
        }
    }

    private void destroyDropped() {
        for (Entry entry; (entry = (Entry) dropped.poll()) != null; ) {
            destroy(entry);
        }
    }

    private void destroy(Entry entry) {
        synchronized (known) {
            if (known.get(entry.number) != entry || entry.isBeingDestroyed) {
                return;
            }
            entry.isBeingDestroyed = true;
        }
        try {
            hsm.destroy(entry.number);
        } catch (RuntimeException e) {
            // It is gone already, as after a logout; or it goes when the provider is closed.
        }
        forget(entry.number);
        destroyedCount.incrementAndGet();
    }

    /** Handles of session objects have the highest bit. */
    private static boolean isSessionKey(long handle) {
        return handle < 0;
    }
}
