package strongroom.jce;

import com.amazonaws.cloudhsm.jce.jni.exception.AccountAlreadyLoggedInException;
import com.amazonaws.cloudhsm.jce.jni.exception.AccountLockedException;
import com.amazonaws.cloudhsm.jce.jni.exception.AuthenticationException;
import com.amazonaws.cloudhsm.jce.jni.exception.AuthenticationExceptionCause;
import com.amazonaws.cloudhsm.jce.jni.exception.FailedLoginException;
import com.amazonaws.cloudhsm.jce.provider.CloudHsmProviderConfig;
import java.lang.ref.Reference;
import java.nio.charset.StandardCharsets;
import java.security.MessageDigest;
import java.util.concurrent.atomic.AtomicLong;
import java.util.function.LongFunction;
import java.util.function.Supplier;
import javax.security.auth.login.LoginException;

/** A provider's cluster: its login and requests. The native half chooses the HSM and fails over. */
public final class Hsm {
    private final long number;
    private final boolean looksAtKeys;
    private final boolean takesKeysOut;
    private final boolean waitsForApprovals;
    private final boolean hasWorkloadCredential;
    final SessionKeys sessionKeys = new SessionKeys(this);
    final PublicKeyCache publicKeys = new PublicKeyCache(this);
    /** A search may find a key twice, or miss it, while it becomes a token key. These tell if that can have been. */
    private final AtomicLong savesStarted = new AtomicLong();
    private final AtomicLong savesEnded = new AtomicLong();

    /** Rises with each login. */
    private volatile int login;
    /** The implicit credentials that were last rejected, or null. Guarded by {@code this}. */
    private RejectedLogin rejected;

    private record RejectedLogin(byte[] digest, String reason) {}

    private Hsm(long number) {
        this.number = number;
        looksAtKeys = Native.looksAtKeys(number);
        takesKeysOut = Native.takesKeysOut(number);
        waitsForApprovals = Native.waitsForApprovals(number);
        hasWorkloadCredential = Native.hasWorkloadCredential(number);
    }

    /** The cluster that a program describes; with null, that of this process's configuration. */
    public static Hsm open(CloudHsmProviderConfig config) {
        return new Hsm(Native.open(config == null ? null : ClientJson.of(config), Library.jarDir()));
    }

    /** Whether a key's permissions are checked when an operation begins. */
    boolean looksAtKeys() {
        return looksAtKeys;
    }

    /** Whether programs get the values of extractable keys. */
    boolean takesKeysOut() {
        return takesKeysOut;
    }

    /** Whether {@code approval_wait} is set. */
    boolean waitsForApprovals() {
        return waitsForApprovals;
    }

    /** Ends the login and all connections; session keys go. */
    public void close() {
        Native.close(number);
    }

    /** Whether a token or key is configured. It then replaces user and password. */
    public boolean hasWorkloadCredential() {
        return hasWorkloadCredential;
    }

    /** Logs a crypto user in; with null, by the configured token or key. */
    public synchronized void login(Credentials credentials) throws LoginException {
        try (credentials) {
            logIn(credentials);
        } catch (HsmException e) {
            LoginException told = loginException(e);
            told.initCause(e);
            throw told;
        }
    }

    private static LoginException loginException(HsmException e) {
        String message = e.getMessage();
        if (e.status() == Ck.CKR_USER_ALREADY_LOGGED_IN
                || e.status() == Ck.CKR_USER_ANOTHER_ALREADY_LOGGED_IN) {
            return new AccountAlreadyLoggedInException(message);
        } else if (e.status() == Ck.CKR_PIN_LOCKED) {
            return new AccountLockedException(message);
        } else if (e.status() == Ck.CKR_PIN_INCORRECT) {
            return new FailedLoginException(message);
        }
        return new LoginException(message);
    }

    /** Ends the login. */
    public synchronized void logout() throws LoginException {
        try {
            Native.logout(number);
        } catch (HsmException e) {
            throw loginException(e);
        }
    }

    private void logIn(Credentials credentials) {
        if (credentials == null) {
            Native.loginWorkload(number);
        } else {
            Native.login(number, credentials.user(), credentials.password());
        }
        login++;
        if (wasRejected(credentials)) {
            rejected = null;
        }
    }

    private boolean wasRejected(Credentials credentials) {
        return rejected != null && MessageDigest.isEqual(rejected.digest(), credentials.digest());
    }

    /** Otherwise each request would send a wrong password again, and five would lock the user out. */
    private void logInUnlessRejected(Credentials credentials) {
        if (wasRejected(credentials)) {
            throw new HsmException(Ck.CKR_PIN_INCORRECT, rejected.reason()
                    + ". They were not tried again: correct them, call the provider's login, or restart the program");
        }
        rejected = null;
        try {
            logIn(credentials);
        } catch (HsmException e) {
            if (credentials != null && e.status() == Ck.CKR_PIN_INCORRECT) {
                rejected = new RejectedLogin(credentials.digest(), e.getMessage());
            }
            throw e;
        }
    }

    /** Logs in without a call of the program, if nobody has logged in since login {@code seen}. */
    private synchronized void logInAgain(int seen) {
        if (login != seen) {
            return;
        }
        Credentials credentials = hasWorkloadCredential ? null : Credentials.implicit();
        if (credentials == null && !hasWorkloadCredential) {
            if (Native.resumeRememberedLogin(number)) {
                login++;
                return;
            }
            throw new AuthenticationException(
                    "nobody is logged in: call the provider's login, or set HSM_USER and HSM_PASSWORD",
                    AuthenticationExceptionCause.UNAUTHENTICATED, null);
        }
        try (credentials) {
            if (Native.isLoggedIn(number)) {
                // The HSM has ended this login, and the client does not know it yet.
                Native.logout(number);
            }
            logInUnlessRejected(credentials);
        } catch (HsmException e) {
            String context = hasWorkloadCredential ? "" : "cannot log in with HSM_USER and HSM_PASSWORD: ";
            throw new AuthenticationException(
                    context + e.getMessage(),
                    AuthenticationExceptionCause.INVALID_CREDENTIALS, e);
        }
    }

    /** Sends a request as the logged-in user, or else as the one that the environment names. */
    private <T> T ask(Supplier<T> request) {
        int seen = login;
        if (seen == 0) {
            logInAgain(seen);
            seen = login;
        }
        try {
            return request.get();
        } catch (HsmException e) {
            if (e.status() != Ck.CKR_USER_NOT_LOGGED_IN) {
                throw e;
            }
            checkRenewal(seen, e);
            logInAgain(seen);
            return request.get();
        }
    }

    /** Reports a refused token or key without a logout, which would destroy session keys. The next request retries. */
    private synchronized void checkRenewal(int seen, HsmException e) {
        if (hasWorkloadCredential && login == seen && Native.isLoggedIn(number)) {
            throw new AuthenticationException(e.getMessage(), AuthenticationExceptionCause.INVALID_CREDENTIALS, e);
        }
    }

    /** Without a login the HSM hides keys and reports no error, so a miss counts only if login {@code seen} lasted. */
    private synchronized void requireLogin(int seen) {
        if (login != seen || !Native.isLoggedIn(number)) {
            throw new HsmException(Ck.CKR_USER_NOT_LOGGED_IN, "the login ended during the request: log in again");
        }
    }

    private <T> T search(Supplier<T> request) {
        return ask(() -> {
            int seen = login;
            T found = request.get();
            requireLogin(seen);
            return found;
        });
    }

    /** Sends a request that creates keys. */
    private <T> T make(Supplier<T> request) {
        return sessionKeys.create(() -> ask(request));
    }

    private void tell(Runnable request) {
        ask(() -> {
            request.run();
            return null;
        });
    }

    long generateKey(long kind, Template template) {
        return make(() -> Native.generateKey(number, kind, template.kinds(), template.bytes()));
    }

    long[] generateKeyPair(long kind, Template publicKey, Template privateKey) {
        return make(() -> Native.generateKeyPair(number, kind, publicKey.kinds(), publicKey.bytes(),
                privateKey.kinds(), privateKey.bytes()));
    }

    long create(Template template) {
        return make(() -> Native.create(number, template.kinds(), template.bytes()));
    }

    void destroy(long handle) {
        tell(() -> Native.destroy(number, handle));
    }

    byte[][] read(long handle, long... kinds) {
        return ask(() -> {
            int seen = login;
            try {
                return Native.read(number, handle, kinds);
            } catch (HsmException e) {
                if (e.status() == Ck.CKR_OBJECT_HANDLE_INVALID) {
                    requireLogin(seen);
                }
                throw e;
            }
        });
    }

    void change(long handle, Template template) {
        tell(() -> Native.change(number, handle, template.kinds(), template.bytes()));
    }

    void makeTokenKey(long handle) {
        // First, because a request that fails may still have taken effect.
        sessionKeys.forget(handle);
        savesStarted.incrementAndGet();
        try {
            change(handle, new Template().allow(Ck.CKA_TOKEN));
        } finally {
            savesEnded.incrementAndGet();
        }
    }

    /** For {@link #savedSince}, taken before a search. */
    long saveMark() {
        return savesEnded.get();
    }

    /** Whether a key was becoming a token key at any time since the mark. */
    boolean savedSince(long mark) {
        return savesStarted.get() != mark;
    }

    long[] find(Template template) {
        return search(() -> Native.find(number, template.kinds(), template.bytes()));
    }

    /** One attribute of all objects that match, if they have it. */
    byte[][] values(Template template, long kind) {
        return search(() -> Native.values(number, template.kinds(), template.bytes(), kind));
    }

    /** Uses a key, and keeps its object from being collected meanwhile. */
    private <T> T use(HsmKey key, LongFunction<T> request) {
        try {
            long handle = key.handle();
            return ask(() -> request.apply(handle));
        } catch (HsmException e) {
            if (key.sharedHandle().isCached && Ck.isInvalidHandle(e.status())) {
                return publicKeys.useOnce((HsmPublicKey) key, copy -> use(copy, request));
            }
            throw e;
        } finally {
            Reference.reachabilityFence(key);
        }
    }

    /** Uses a key to create others. */
    private <T> T make(HsmKey key, LongFunction<T> request) {
        return sessionKeys.create(() -> use(key, request));
    }

    /** A secret key's bytes, or a private key's PKCS#8. */
    byte[] takeOut(HsmKey key) {
        return make(key, handle -> Native.takeOut(number, handle));
    }

    byte[] sign(HsmKey key, Mechanism how, byte[] message, boolean prehashed) {
        return use(key, handle -> Native.sign(
                number, handle, how.kind(), how.numbers(), how.parts(), message, prehashed));
    }

    void verify(HsmKey key, Mechanism how, byte[] message, boolean prehashed, byte[] signature) {
        use(key, handle -> {
            Native.verify(number, handle, how.kind(), how.numbers(), how.parts(), message, prehashed, signature);
            return null;
        });
    }

    byte[] encrypt(HsmKey key, Mechanism how, byte[] plaintext) {
        return use(key, handle -> Native.encrypt(
                number, handle, how.kind(), how.numbers(), how.parts(), plaintext));
    }

    byte[] decrypt(HsmKey key, Mechanism how, byte[] ciphertext) {
        return use(key, handle -> Native.decrypt(
                number, handle, how.kind(), how.numbers(), how.parts(), ciphertext));
    }

    /**
     * A part of a longer encryption or decryption, in whole blocks but for the last one.
     *
     * @param chain the IV or the counter; afterwards, the value for the next part
     */
    byte[] part(HsmKey key, long kind, byte[] chain, byte[] data, boolean encrypts) {
        return use(key, handle -> Native.part(number, handle, kind, chain, data, encrypts));
    }

    byte[] wrap(HsmKey wrappingKey, Mechanism how, HsmKey wrapped) {
        return use(wrappingKey, handle -> use(wrapped, other -> Native.wrap(
                number, handle, how.kind(), how.numbers(), how.parts(), other)));
    }

    long unwrap(HsmKey unwrappingKey, Mechanism how, byte[] wrapped, Template template) {
        return make(unwrappingKey, handle -> Native.unwrap(number, handle, how.kind(), how.numbers(), how.parts(),
                wrapped, template.kinds(), template.bytes()));
    }

    long derive(HsmKey baseKey, Mechanism how, Template template) {
        return make(baseKey, handle -> Native.derive(
                number, handle, how.kind(), how.numbers(), how.parts(), template.kinds(), template.bytes()));
    }

    long[] deriveKeyPair(HsmKey baseKey, long kind, String path, Template publicKey, Template privateKey) {
        return make(baseKey, handle -> Native.deriveKeyPair(number, handle, kind, path.getBytes(StandardCharsets.UTF_8),
                publicKey.kinds(), publicKey.bytes(), privateKey.kinds(), privateKey.bytes()));
    }

    /** The new key's handle in wire form, then the ciphertext. */
    byte[][] encapsulate(HsmKey publicKey, long kind, Template template) {
        return make(publicKey, handle -> Native.encapsulate(number, handle, kind, template.kinds(), template.bytes()));
    }

    long decapsulate(HsmKey privateKey, long kind, byte[] ciphertext, Template template) {
        return make(privateKey, handle -> Native.decapsulate(
                number, handle, kind, ciphertext, template.kinds(), template.bytes()));
    }

    /** Returns the value of an extractable key that was just derived, and destroys the key. */
    byte[] takeOutAndDestroy(long derived) {
        try {
            return make(() -> Native.takeOut(number, derived));
        } finally {
            destroy(derived);
        }
    }

    byte[] random(int length) {
        return ask(() -> Native.random(number, length));
    }
}
