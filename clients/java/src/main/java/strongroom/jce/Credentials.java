package strongroom.jce;

import java.nio.ByteBuffer;
import java.nio.CharBuffer;
import java.nio.charset.StandardCharsets;
import java.security.MessageDigest;
import java.security.NoSuchAlgorithmException;
import java.security.ProviderException;
import java.util.Arrays;

/**
 * A name and a password, wiped when closed.
 *
 * @param user UTF-8
 * @param password UTF-8
 */
public record Credentials(byte[] user, byte[] password) implements AutoCloseable {
    /** A name and a password. The caller must wipe the password. */
    public static Credentials of(String user, char[] password) {
        return new Credentials(user.getBytes(StandardCharsets.UTF_8), bytes(password, 0));
    }

    /**
     * {@code user:password}; the first colon separates them. Without a colon it is the password of a token's
     * one user.
     */
    public static Credentials of(char[] pin) {
        int colon = 0;
        while (colon < pin.length && pin[colon] != ':') {
            colon++;
        }
        if (colon == pin.length) {
            return new Credentials(new byte[0], bytes(pin, 0));
        }
        String user = new String(pin, 0, colon);
        return new Credentials(user.getBytes(StandardCharsets.UTF_8), bytes(pin, colon + 1));
    }

    /** The credentials from system properties, else the environment; null if neither has any. */
    static Credentials implicit() {
        Credentials properties = pair(System.getProperty("HSM_USER"), System.getProperty("HSM_PASSWORD"));
        if (properties != null) {
            return properties;
        }
        Credentials environment = pair(System.getenv("HSM_USER"), System.getenv("HSM_PASSWORD"));
        if (environment != null) {
            return environment;
        }
        // The other client libraries use this variable.
        String pin = System.getenv("CLOUDHSM_PIN");
        return pin == null ? null : of(pin.toCharArray());
    }

    /** Identifies these credentials after they are wiped. */
    byte[] digest() {
        try {
            MessageDigest digest = MessageDigest.getInstance("SHA-256", Jdk.provider("MessageDigest", "SHA-256"));
            digest.update(user);
            digest.update((byte) ':');
            return digest.digest(password);
        } catch (NoSuchAlgorithmException e) {
            throw new ProviderException(e);
        }
    }

    private static Credentials pair(String user, String password) {
        return user == null || password == null ? null : of(user, password.toCharArray());
    }

    private static byte[] bytes(char[] text, int from) {
        ByteBuffer encoded = StandardCharsets.UTF_8.encode(CharBuffer.wrap(text, from, text.length - from));
        byte[] bytes = new byte[encoded.remaining()];
        encoded.get(bytes);
        Arrays.fill(encoded.array(), (byte) 0);
        return bytes;
    }

    @Override
    public void close() {
        Arrays.fill(password, (byte) 0);
    }

    /** Without the password. */
    @Override
    public String toString() {
        return "Credentials";
    }
}
