package strongroom.jce;

import java.io.ByteArrayOutputStream;
import java.security.ProviderException;
import java.util.Arrays;

/** Data that an operation holds until there is enough of it. It may be plaintext, so consumed data is wiped. */
final class Gathered extends ByteArrayOutputStream {
    /** The most data that one request to the HSM carries. */
    static final int REQUEST_BYTES_MAX = 1 << 20;

    /** Why some of the data was refused, or null. */
    private String overflow;

    /**
     * Adds data for an operation that takes at most {@code limit} bytes.
     *
     * @throws ProviderException beyond that. The JDK's streams swallow the checked exceptions.
     */
    void add(byte[] bytes, int from, int length, int limit, String cure) {
        if (overflow == null && length > limit - count) {
            overflow = "the data is longer than this operation's limit of " + limit + " bytes: " + cure;
        }
        requireComplete();
        write(bytes, from, length);
    }

    /** Fails after an overflow, so that a program which ignores it gets no result for a part of its data. */
    void requireComplete() {
        if (overflow != null) {
            throw new ProviderException(overflow);
        }
    }

    /** The first bytes; the others stay. */
    byte[] take(int length) {
        byte[] taken = Arrays.copyOf(buf, length);
        System.arraycopy(buf, length, buf, 0, count - length);
        cut(count - length);
        return taken;
    }

    /** Keeps only the first bytes. */
    void cut(int length) {
        Arrays.fill(buf, length, count, (byte) 0);
        count = length;
    }

    @Override
    public void reset() {
        cut(0);
        overflow = null;
    }
}
