package javax.crypto;

/** For the compiler only: see {@link KEMSpi}. */
public final class KEM {
    private KEM() {}

    public static final class Encapsulated {
        public Encapsulated(SecretKey key, byte[] encapsulation, byte[] params) {}
    }
}
