package strongroom.jce;

/**
 * The native half, {@code crates/clients/jce}: one method for each sort of request. A cluster is a number that
 * {@code open} gave; a key is its handle; a mechanism is its number, then the numbers and the byte strings of
 * its parameter (null for none); attributes are their numbers and their values. Each throws
 * {@link HsmException}.
 */
final class Native {
    static {
        Library.load();
    }

    private Native() {}

    /** Opens the cluster that {@code described} gives in client.json's format, or this process's if it is null. */
    static native long open(String described, String jarDir);

    static native boolean looksAtKeys(long hsm);

    static native boolean takesKeysOut(long hsm);

    static native boolean waitsForApprovals(long hsm);

    static native void close(long hsm);

    static native void login(long hsm, byte[] user, byte[] password);

    static native boolean hasWorkloadCredential(long hsm);

    static native void loginWorkload(long hsm);

    static native boolean resumeRememberedLogin(long hsm);

    static native void logout(long hsm);

    static native boolean isLoggedIn(long hsm);

    static native long generateKey(long hsm, long kind, long[] kinds, byte[][] values);

    /** The public key's handle, then the private key's. */
    static native long[] generateKeyPair(long hsm, long kind, long[] publicKinds, byte[][] publicValues,
            long[] privateKinds, byte[][] privateValues);

    static native long create(long hsm, long[] kinds, byte[][] values);

    static native void destroy(long hsm, long handle);

    /** Null for each attribute that is not there or not to be read. */
    static native byte[][] read(long hsm, long handle, long[] kinds);

    /** The value of an extractable key. */
    static native byte[] takeOut(long hsm, long handle);

    static native void change(long hsm, long handle, long[] kinds, byte[][] values);

    static native long[] find(long hsm, long[] kinds, byte[][] values);

    /** One attribute of each match that has it. */
    static native byte[][] values(long hsm, long[] kinds, byte[][] values, long kind);

    static native byte[] sign(long hsm, long key, long kind, long[] numbers, byte[][] parts, byte[] message,
            boolean prehashed);

    static native void verify(long hsm, long key, long kind, long[] numbers, byte[][] parts, byte[] message,
            boolean prehashed, byte[] signature);

    static native byte[] encrypt(long hsm, long key, long kind, long[] numbers, byte[][] parts, byte[] plaintext);

    static native byte[] decrypt(long hsm, long key, long kind, long[] numbers, byte[][] parts, byte[] ciphertext);

    /** Updates {@code chain} for the next part. */
    static native byte[] part(long hsm, long key, long kind, byte[] chain, byte[] data, boolean encrypts);

    static native byte[] wrap(long hsm, long wrappingKey, long kind, long[] numbers, byte[][] parts, long key);

    static native long unwrap(long hsm, long unwrappingKey, long kind, long[] numbers, byte[][] parts,
            byte[] wrapped, long[] kinds, byte[][] values);

    static native long derive(long hsm, long baseKey, long kind, long[] numbers, byte[][] parts, long[] kinds,
            byte[][] values);

    /** The public key's handle, then the private key's or 0. The path is UTF-8. */
    static native long[] deriveKeyPair(long hsm, long baseKey, long kind, byte[] path, long[] publicKinds,
            byte[][] publicValues, long[] privateKinds, byte[][] privateValues);

    /** The new key's handle in wire form, then the ciphertext. */
    static native byte[][] encapsulate(long hsm, long publicKey, long kind, long[] kinds, byte[][] values);

    static native long decapsulate(long hsm, long privateKey, long kind, byte[] ciphertext, long[] kinds,
            byte[][] values);

    static native byte[] random(long hsm, int length);
}
