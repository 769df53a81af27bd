package strongroom.jce;

import java.io.ByteArrayOutputStream;
import java.util.Arrays;

/** Data that a cipher holds until there is enough of it. It may be plaintext, so consumed data is wiped. */
final class Gathered extends ByteArrayOutputStream {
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
}
