package strongroom.jce;

import com.amazonaws.cloudhsm.jce.provider.attributes.ObjectClassType;
import java.security.AlgorithmParameters;
import java.security.InvalidAlgorithmParameterException;
import java.security.InvalidKeyException;
import java.security.Key;
import java.security.NoSuchAlgorithmException;
import java.security.SecureRandom;
import java.security.spec.AlgorithmParameterSpec;
import java.security.spec.InvalidParameterSpecException;
import java.util.Arrays;
import javax.crypto.AEADBadTagException;
import javax.crypto.BadPaddingException;
import javax.crypto.Cipher;
import javax.crypto.CipherSpi;
import javax.crypto.IllegalBlockSizeException;
import javax.crypto.NoSuchPaddingException;
import javax.crypto.ShortBufferException;
import javax.crypto.spec.SecretKeySpec;

/**
 * The base of all ciphers. One that is not cut into parts gathers its data, and asks at the end.
 *
 * <p>A program whose buffer is too small gets a {@link ShortBufferException}, and makes the same call again with a
 * larger one. So nothing of the cipher's state changes before the result has its place.
 */
abstract class HsmCipher extends CipherSpi {
    final Hsm hsm;
    HsmKey key;
    int mode;
    private boolean readsUnwrappedKeys;
    private final Gathered gathered = new Gathered();

    HsmCipher(Hsm hsm) {
        this.hsm = hsm;
    }

    /** Begins with a parameter, which is null if the program gives none. */
    abstract void begin(AlgorithmParameterSpec params) throws InvalidAlgorithmParameterException;

    /** Whether a key is for this cipher. */
    abstract boolean takes(KeyFacts facts);

    /**
     * The result for all the data. If its length is not known before ({@link #leastLength}), the program may ask for it
     * again, so the state stays as it is.
     */
    abstract byte[] whole(byte[] data) throws IllegalBlockSizeException, BadPaddingException;

    /** Goes back to the beginning, after the last of the data. */
    void restart() {}

    /** The minimum final output with this many more bytes. A smaller buffer is refused without a request. */
    int leastLength(int length) {
        return engineGetOutputSize(length);
    }

    /** The result of {@link Cipher#getParameters}: a name and a specification, or null. */
    AlgorithmParameters parameters() {
        return null;
    }

    final boolean encrypts() {
        return mode == Cipher.ENCRYPT_MODE || mode == Cipher.WRAP_MODE;
    }

    @Override
    protected final void engineInit(int mode, Key key, SecureRandom random) throws InvalidKeyException {
        try {
            engineInit(mode, key, (AlgorithmParameterSpec) null, random);
        } catch (InvalidAlgorithmParameterException e) {
            throw new InvalidKeyException(e.getMessage(), e);
        }
    }

    @Override
    protected final void engineInit(int mode, Key key, AlgorithmParameters params, SecureRandom random)
            throws InvalidKeyException, InvalidAlgorithmParameterException {
        try {
            engineInit(mode, key, params == null ? null : params.getParameterSpec(parameterClass()), random);
        } catch (InvalidParameterSpecException e) {
            throw new InvalidAlgorithmParameterException(e);
        }
    }

    /** The class of this cipher's parameter. */
    abstract Class<? extends AlgorithmParameterSpec> parameterClass();

    @Override
    protected final void engineInit(int mode, Key key, AlgorithmParameterSpec params, SecureRandom random)
            throws InvalidKeyException, InvalidAlgorithmParameterException {
        long usage = switch (mode) {
            case Cipher.ENCRYPT_MODE -> Ck.CKA_ENCRYPT;
            case Cipher.DECRYPT_MODE -> Ck.CKA_DECRYPT;
            case Cipher.WRAP_MODE -> Ck.CKA_WRAP;
            default -> Ck.CKA_UNWRAP;
        };
        readsUnwrappedKeys = mode == Cipher.UNWRAP_MODE && readsUnwrappedKeys(key);
        HsmKey ours = Keys.require(hsm, key, readsUnwrappedKeys ? Ck.CKA_DECRYPT : usage);
        if (!takes(ours.facts())) {
            throw new InvalidKeyException("wrong key type for this cipher: " + ours.getAlgorithm());
        }
        this.mode = mode;
        this.key = ours;
        gathered.reset();
        begin(params);
    }

    /** Whether secret keys that this key unwraps are decrypted into the program's memory. */
    boolean readsUnwrappedKeys(Key key) {
        return false;
    }

    /** The most data that the operation takes. */
    int inputLimit() {
        return Integer.MAX_VALUE;
    }

    /** The output length of an update with this many bytes. */
    int partLength(int length) {
        return 0;
    }

    @Override
    protected byte[] engineUpdate(byte[] input, int from, int length) {
        gathered.add(input, from, length, inputLimit(), "encrypt it with a data key, and wrap that key");
        return new byte[0];
    }

    @Override
    protected final int engineUpdate(byte[] input, int from, int length, byte[] output, int at)
            throws ShortBufferException {
        mustHold(output.length - at, partLength(length));
        byte[] result = engineUpdate(input, from, length);
        System.arraycopy(result, 0, output, at, result.length);
        return result.length;
    }

    @Override
    protected final byte[] engineDoFinal(byte[] input, int from, int length)
            throws IllegalBlockSizeException, BadPaddingException {
        byte[] result = last(input, from, length);
        end();
        return result;
    }

    @Override
    protected final int engineDoFinal(byte[] input, int from, int length, byte[] output, int at)
            throws ShortBufferException, IllegalBlockSizeException, BadPaddingException {
        int room = output.length - at;
        mustHold(room, leastLength(length));
        int before = gathered.size();
        byte[] result = last(input, from, length);
        if (room < result.length) {
            gathered.cut(before);
            Arrays.fill(result, (byte) 0);
        }
        mustHold(room, result.length);
        end();
        System.arraycopy(result, 0, output, at, result.length);
        return result.length;
    }

    private static void mustHold(int room, int length) throws ShortBufferException {
        if (room < length) {
            throw new ShortBufferException("the output buffer has " + room + " bytes, but needs " + length);
        }
    }

    /**
     * The result for all data including this last part. An error ends the operation; after success the caller ends it.
     */
    private byte[] last(byte[] input, int from, int length) throws IllegalBlockSizeException, BadPaddingException {
        if (input != null) {
            gathered.write(input, from, length);
        }
        byte[] data = gathered.toByteArray();
        byte[] result = null;
        try {
            gathered.requireComplete();
            if (data.length > inputLimit()) {
                throw new IllegalBlockSizeException("the data is longer than the limit of " + inputLimit() + " bytes");
            }
            result = whole(data);
            return result;
        } catch (HsmException e) {
            if (encrypts() && input == null) {
                // CipherOutputStream.close calls this, and would swallow a checked exception.
                throw e;
            }
            throw refusal(e);
        } finally {
            Arrays.fill(data, (byte) 0);
            if (result == null) {
                end();
            }
        }
    }

    private void end() {
        gathered.reset();
        restart();
    }

    /** JCE's exception for data that the HSM refuses. Other errors pass through. */
    final BadPaddingException refusal(HsmException e) throws IllegalBlockSizeException {
        if (e.status() == Ck.CKR_DATA_LEN_RANGE || e.status() == Ck.CKR_ENCRYPTED_DATA_LEN_RANGE) {
            throw (IllegalBlockSizeException) new IllegalBlockSizeException(e.getMessage()).initCause(e);
        } else if (e.status() == Ck.CKR_ENCRYPTED_DATA_INVALID) {
            BadPaddingException told = this instanceof GcmCipher
                    ? new AEADBadTagException(e.getMessage()) : new BadPaddingException(e.getMessage());
            told.initCause(e);
            return told;
        }
        throw e;
    }

    final int gathered() {
        return gathered.size();
    }

    /** The first of the gathered bytes; the others stay. */
    final byte[] take(int count) {
        return gathered.take(count);
    }

    /** How keys are wrapped or unwrapped; null if the HSM does not support that. */
    abstract Mechanism wrapping();

    private void mustWrap() throws InvalidKeyException {
        if (wrapping() == null) {
            throw new InvalidKeyException("the HSM does not " + KeyFacts.verb(encrypts() ? Ck.CKA_WRAP : Ck.CKA_UNWRAP)
                    + " keys with this cipher: use AESWrap/ECB/ZeroPadding or AES/GCM/NoPadding");
        }
    }

    /** For ciphers that process keys alone. */
    final void requireKeyMode() {
        if (mode != Cipher.WRAP_MODE && mode != Cipher.UNWRAP_MODE) {
            throw new IllegalStateException("this cipher cannot process data: call init with WRAP_MODE or UNWRAP_MODE");
        }
    }

    /** A wrapped key in the form that the program gets. */
    byte[] wrapped(byte[] answer) {
        return answer;
    }

    @Override
    protected final byte[] engineWrap(Key target) throws InvalidKeyException {
        if (!(target instanceof HsmKey ours) || ours.hsm() != hsm) {
            throw new InvalidKeyException("cannot wrap a key that is not in this HSM: import it first");
        }
        mustWrap();
        try {
            return wrapped(hsm.wrap(key, wrapping(), ours));
        } catch (HsmException e) {
            throw new InvalidKeyException(e.getMessage(), e);
        }
    }

    @Override
    protected final Key engineUnwrap(byte[] wrapped, String algorithm, int type) throws InvalidKeyException {
        ObjectClassType objectClass = switch (type) {
            case Cipher.SECRET_KEY -> ObjectClassType.SECRET_KEY;
            case Cipher.PRIVATE_KEY -> ObjectClassType.PRIVATE_KEY;
            default -> throw new InvalidKeyException("cannot unwrap a public key: use SECRET_KEY or PRIVATE_KEY");
        };
        mustWrap();
        long keyType = Import.type(algorithm, objectClass);
        Template template = new Template().add(Ck.CKA_CLASS, objectClass.number()).add(Ck.CKA_KEY_TYPE, keyType);
        Defaults.add(template, objectClass, keyType);
        try {
            return readsUnwrappedKeys && type == Cipher.SECRET_KEY
                    ? decryptKey(wrapped, algorithm) : Keys.created(hsm, unwrap(wrapped, template));
        } catch (HsmException | IllegalBlockSizeException | BadPaddingException | IllegalArgumentException e) {
            throw new InvalidKeyException(e.getMessage(), e);
        }
    }

    long unwrap(byte[] wrapped, Template template) {
        return hsm.unwrap(key, wrapping(), wrapped, template);
    }

    private Key decryptKey(byte[] wrapped, String algorithm) throws IllegalBlockSizeException, BadPaddingException {
        if (wrapped.length > inputLimit()) {
            throw new IllegalBlockSizeException("the wrapped key is longer than the modulus");
        }
        byte[] value = whole(wrapped);
        try {
            return new SecretKeySpec(value, algorithm);
        } finally {
            Arrays.fill(value, (byte) 0);
        }
    }

    @Override
    protected final AlgorithmParameters engineGetParameters() {
        return parameters();
    }

    /** Mode and padding are in the name that the provider knows. */
    @Override
    protected final void engineSetMode(String mode) throws NoSuchAlgorithmException {
        throw new NoSuchAlgorithmException("specify the full transformation, such as AES/GCM/NoPadding");
    }

    /** Mode and padding are in the name that the provider knows. */
    @Override
    protected final void engineSetPadding(String padding) throws NoSuchPaddingException {
        throw new NoSuchPaddingException("specify the full transformation, such as AES/GCM/NoPadding");
    }
}
