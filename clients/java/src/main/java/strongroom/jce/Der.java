package strongroom.jce;

import java.io.ByteArrayOutputStream;
import java.math.BigInteger;
import java.security.SignatureException;

/** The little of DER that signatures and keys need here. */
final class Der {
    static final int OCTET_STRING = 0x04;
    static final int INTEGER = 0x02;
    static final int BIT_STRING = 0x03;
    static final int SEQUENCE = 0x30;
    static final int SET = 0x31;

    private Der() {}

    /** One value with its tag and length. */
    static byte[] value(int tag, byte[]... parts) {
        ByteArrayOutputStream content = new ByteArrayOutputStream();
        for (byte[] part : parts) {
            content.writeBytes(part);
        }
        ByteArrayOutputStream whole = new ByteArrayOutputStream();
        whole.write(tag);
        int length = content.size();
        if (length >= 0x100) {
            whole.write(0x82);
            whole.write(length >> 8);
        } else if (length >= 0x80) {
            whole.write(0x81);
        }
        whole.write(length);
        whole.writeBytes(content.toByteArray());
        return whole.toByteArray();
    }

    /** A positive number, right-aligned in {@code length} bytes. */
    static void place(BigInteger number, byte[] bytes, int at, int length) {
        byte[] digits = number.toByteArray();
        int sign = digits.length > length && digits[0] == 0 ? 1 : 0;
        int count = digits.length - sign;
        System.arraycopy(digits, sign, bytes, at + length - count, count);
    }

    /** An ECDSA signature as X.509 has it (RFC 3279, 2.2.3), of r and s one after the other. */
    static byte[] ecdsa(byte[] plain) {
        int half = plain.length / 2;
        byte[] r = new BigInteger(1, plain, 0, half).toByteArray();
        byte[] s = new BigInteger(1, plain, half, half).toByteArray();
        return value(SEQUENCE, value(INTEGER, r), value(INTEGER, s));
    }

    /**
     * The way back: r and s, each as long as the curve's order.
     *
     * @throws SignatureException if it is no such signature
     */
    static byte[] plainEcdsa(byte[] der, int half) throws SignatureException {
        Reader outer = new Reader(der, 0, der.length);
        Reader pair = outer.enter(SEQUENCE);
        outer.end();
        byte[] plain = new byte[2 * half];
        for (int at = 0; at < 2; at++) {
            Reader number = pair.enter(INTEGER);
            BigInteger value = number.number();
            if (value.signum() < 0 || value.bitLength() > 8 * half) {
                throw new SignatureException("invalid ECDSA signature: r or s is out of range");
            }
            place(value, plain, at * half, half);
        }
        pair.end();
        return plain;
    }

    /** Reads values out of a part of an array. */
    private static final class Reader {
        private final byte[] bytes;
        private int at;
        private final int end;

        Reader(byte[] bytes, int at, int end) {
            this.bytes = bytes;
            this.at = at;
            this.end = end;
        }

        Reader enter(int tag) throws SignatureException {
            if (next() != tag) {
                throw malformed();
            }
            int length = next();
            if (length == 0x81) {
                length = next();
                if (length < 0x80) {
                    throw malformed();
                }
            } else if (length > 0x81) {
                throw malformed();
            }
            if (length > end - at) {
                throw malformed();
            }
            Reader inner = new Reader(bytes, at, at + length);
            at += length;
            return inner;
        }

        BigInteger number() throws SignatureException {
            boolean padded = end - at > 1 && bytes[at] == 0 && bytes[at + 1] >= 0;
            if (at == end || padded) {
                throw malformed();
            }
            return new BigInteger(bytes, at, end - at);
        }

        void end() throws SignatureException {
            if (at != end) {
                throw malformed();
            }
        }

        private int next() throws SignatureException {
            if (at == end) {
                throw malformed();
            }
            return bytes[at++] & 0xff;
        }

        private static SignatureException malformed() {
            return new SignatureException("invalid DER encoding of an ECDSA signature");
        }
    }
}
