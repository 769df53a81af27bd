package strongroom.jce;

import java.util.LinkedHashSet;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;

/**
 * An AES-GCM encryption for which the program gave an IV, and has not yet read the one that the HSM chose. Programs
 * written for CloudHSM read it at once. Others have a ciphertext that nobody can decrypt, and get one warning.
 */
final class UnreadIv {
    static final String CURE = "Call getIV() after doFinal or wrap, and store that IV. If a library can't, give it an"
            + " RSA key or a KMS key instead.";

    private static final String WARNING = "AES-GCM data was encrypted that CANNOT BE DECRYPTED: the HSM ignores the"
            + " IV that the program gives, and the program has not read the one that was used. " + CURE + " With "
            + Settings.REFUSE_GIVEN_IV.option() + " such an encryption fails.";
    private static final long GRACE_NANOS = TimeUnit.SECONDS.toNanos(2);

    /** Oldest first. It guards the other static fields too. */
    private static final Set<UnreadIv> PENDING = new LinkedHashSet<>();
    private static boolean isCheckScheduled;
    private static boolean hasExitHook;
    private static boolean hasWarned;

    private final long encryptedAt = System.nanoTime();

    private UnreadIv() {}

    static UnreadIv track() {
        UnreadIv unread = new UnreadIv();
        synchronized (PENDING) {
            if (!hasWarned) {
                PENDING.add(unread);
                scheduleCheck();
            }
        }
        return unread;
    }

    void markRead() {
        synchronized (PENDING) {
            PENDING.remove(this);
        }
    }

    private static void scheduleCheck() {
        if (!isCheckScheduled) {
            isCheckScheduled = true;
            CompletableFuture.delayedExecutor(GRACE_NANOS, TimeUnit.NANOSECONDS).execute(UnreadIv::check);
        }
        if (!hasExitHook) {
            hasExitHook = true;
            try {
                Runtime.getRuntime().addShutdownHook(new Thread(UnreadIv::checkAtExit));
            } catch (IllegalStateException exiting) {
                // The scheduled check may still come in time.
            }
        }
    }

    private static void check() {
        synchronized (PENDING) {
            isCheckScheduled = false;
            if (PENDING.isEmpty()) {
                return;
            } else if (System.nanoTime() - PENDING.iterator().next().encryptedAt < GRACE_NANOS) {
                scheduleCheck();
                return;
            }
            hasWarned = true;
            PENDING.clear();
        }
        Warnings.log(WARNING);
    }

    /** Loggers are closed by exit hooks of their own. */
    private static void checkAtExit() {
        synchronized (PENDING) {
            if (!PENDING.isEmpty()) {
                System.err.println("WARNING: " + WARNING);
            }
        }
    }
}
