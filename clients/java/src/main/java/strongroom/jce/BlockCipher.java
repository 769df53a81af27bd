package strongroom.jce;

import java.security.AlgorithmParameters;
import java.security.InvalidAlgorithmParameterException;
import java.security.spec.AlgorithmParameterSpec;
import java.util.Arrays;
import javax.crypto.BadPaddingException;
import javax.crypto.IllegalBlockSizeException;
import javax.crypto.spec.IvParameterSpec;

/**
 * ECB, CBC and CTR, of data of any length. Whole blocks go to the HSM as they come; the chaining state stays here, so
 * that another HSM can go on. CTR gives each byte at once.
 */
final class BlockCipher extends HsmCipher {
    /** Mode, padding and key type. */
    enum Kind {
        AES_ECB(Ck.CKM_AES_ECB, Ck.CKK_AES, 16, false),
        AES_CBC(Ck.CKM_AES_CBC, Ck.CKK_AES, 16, true),
        AES_CTR(Ck.CKM_AES_CTR, Ck.CKK_AES, 16, true),
        DES3_ECB(Ck.CKM_DES3_ECB, Ck.CKK_DES3, 8, false),
        DES3_CBC(Ck.CKM_DES3_CBC, Ck.CKK_DES3, 8, true);

        final long mechanism;
        final long keyType;
        final int block;
        final boolean hasIv;

        Kind(long mechanism, long keyType, int block, boolean hasIv) {
            this.mechanism = mechanism;
            this.keyType = keyType;
            this.block = block;
            this.hasIv = hasIv;
        }
    }

    private static final byte[] NOTHING = {};

    private final Kind kind;
    private final boolean padded;
    private byte[] iv;
    /** The chaining state for the next block. */
    private byte[] chain;
    /** CTR's key stream for the rest of a block that the data ended in. */
    private byte[] stream = NOTHING;

    BlockCipher(Hsm hsm, Kind kind, boolean padded) {
        super(hsm);
        this.kind = kind;
        this.padded = padded;
    }

    @Override
    boolean takes(KeyFacts facts) {
        return facts.type() == kind.keyType;
    }

    @Override
    Class<? extends AlgorithmParameterSpec> parameterClass() {
        return IvParameterSpec.class;
    }

    @Override
    void begin(AlgorithmParameterSpec params) throws InvalidAlgorithmParameterException {
        if (!kind.hasIv) {
            if (params != null) {
                throw new InvalidAlgorithmParameterException("ECB mode takes no IV: pass no parameters");
            }
            iv = new byte[0];
        } else if (params instanceof IvParameterSpec given && given.getIV().length == kind.block) {
            iv = given.getIV();
        } else if (params == null && encrypts()) {
            iv = hsm.random(kind.block);
        } else {
            throw new InvalidAlgorithmParameterException("expected an IvParameterSpec of " + kind.block + " bytes");
        }
        restart();
    }

    @Override
    void restart() {
        chain = iv.clone();
        Arrays.fill(stream, (byte) 0);
        stream = NOTHING;
    }

    /** How many of these bytes to process before the end is known. It matches the JDK's ciphers. */
    private int ready(int all) {
        int kept = padded && !encrypts() ? kind.block : 0;
        return Math.max(0, all - kept) / kind.block * kind.block;
    }

    @Override
    int partLength(int length) {
        return kind == Kind.AES_CTR ? length : ready(gathered() + length);
    }

    @Override
    protected byte[] engineUpdate(byte[] input, int from, int length) {
        if (kind == Kind.AES_CTR) {
            return streamed(Arrays.copyOfRange(input, from, from + length));
        }
        super.engineUpdate(input, from, length);
        return process(take(ready(gathered())), chain);
    }

    /** Whole blocks, on a chain that goes on with them. */
    private byte[] process(byte[] data, byte[] chain) {
        return data.length == 0 ? NOTHING : hsm.part(key, kind.mechanism, chain, data, encrypts());
    }

    /** CTR. The last block is filled with zeros, whose ciphertext is the key stream that the next bytes take. */
    private byte[] streamed(byte[] data) {
        int known = Math.min(data.length, stream.length);
        int others = data.length - known;
        int blocks = (others + kind.block - 1) / kind.block;
        byte[] later = process(Arrays.copyOfRange(data, known, known + blocks * kind.block), chain);
        byte[] result = new byte[data.length];
        for (int at = 0; at < known; at++) {
            result[at] = (byte) (data[at] ^ stream[at]);
        }
        System.arraycopy(later, 0, result, known, others);
        stream = others == 0
                ? Arrays.copyOfRange(stream, known, stream.length)
                : Arrays.copyOfRange(later, others, later.length);
        return result;
    }

    /** The padding's length is known only after decryption. */
    @Override
    int leastLength(int length) {
        int all = engineGetOutputSize(length);
        return padded && !encrypts() ? Math.max(0, all - kind.block) : all;
    }

    @Override
    byte[] whole(byte[] data) throws IllegalBlockSizeException, BadPaddingException {
        if (kind == Kind.AES_CTR) {
            return streamed(data);
        }
        byte[] blocks = data;
        if (padded && encrypts()) {
            int padding = kind.block - data.length % kind.block;
            blocks = Arrays.copyOf(data, data.length + padding);
            Arrays.fill(blocks, data.length, blocks.length, (byte) padding);
        }
        if (blocks.length % kind.block != 0) {
            throw new IllegalBlockSizeException("the input length is not a multiple of " + kind.block + " bytes");
        }
        byte[] result = process(blocks, chain.clone());
        return padded && !encrypts() ? unpadded(result) : result;
    }

    private byte[] unpadded(byte[] data) throws BadPaddingException {
        int padding = data.length == 0 ? 0 : data[data.length - 1];
        boolean wrong = padding < 1 || padding > kind.block;
        for (int at = data.length - 1; !wrong && at >= data.length - padding; at--) {
            wrong = data[at] != padding;
        }
        if (wrong) {
            throw new BadPaddingException("invalid PKCS#5 padding: the key is wrong or the data was altered");
        }
        return Arrays.copyOf(data, data.length - padding);
    }

    /** Altering a key that is wrapped without padding yields another key, so the HSM only unwraps in this mode. */
    @Override
    Mechanism wrapping() {
        if (kind != Kind.AES_CBC || encrypts() && !padded) {
            return null;
        }
        return Mechanism.iv(padded ? Ck.CKM_AES_CBC_PAD : Ck.CKM_AES_CBC, iv);
    }

    @Override
    protected int engineGetBlockSize() {
        return kind.block;
    }

    @Override
    protected int engineGetOutputSize(int length) {
        int all = gathered() + length;
        return padded && encrypts() ? all / kind.block * kind.block + kind.block : all;
    }

    @Override
    protected byte[] engineGetIV() {
        return kind.hasIv ? iv.clone() : null;
    }

    @Override
    AlgorithmParameters parameters() {
        return kind.hasIv ? LocalParameters.of(kind.block == 8 ? "DESede" : "AES", new IvParameterSpec(iv)) : null;
    }
}
