package strongroom.jce;

import static org.junit.jupiter.api.Assertions.assertArrayEquals;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.ByteArrayOutputStream;
import java.nio.ByteBuffer;
import java.security.Key;
import java.security.KeyFactory;
import java.security.KeyPair;
import java.security.KeyPairGenerator;
import java.security.spec.AlgorithmParameterSpec;
import java.security.spec.PKCS8EncodedKeySpec;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.Random;
import javax.crypto.Cipher;
import javax.crypto.SecretKey;
import javax.crypto.ShortBufferException;
import javax.crypto.spec.GCMParameterSpec;
import javax.crypto.spec.IvParameterSpec;
import org.junit.jupiter.api.Test;

/** Compares output sizes and buffer handling with the JDK's ciphers under the same keys. */
class BufferTest implements WithCluster {
    private static final byte[] DATA = new byte[480];
    /** The size of each update. The rest goes with the final call. */
    private static final int[] PIECES = {1, 14, 1, 16, 17, 0, 100};

    static {
        new Random(2).nextBytes(DATA);
    }

    private static Cipher begun(String name, String provider, int mode, Key key, AlgorithmParameterSpec params)
            throws Exception {
        Cipher cipher = Cipher.getInstance(name, provider);
        cipher.init(mode, key, params);
        return cipher;
    }

    private interface Call {
        int into(byte[] output) throws Exception;
    }

    /** Data that goes through a cipher piece by piece, each call made again until its buffer is large enough. */
    private static final class Patient {
        private final ByteArrayOutputStream result = new ByteArrayOutputStream();
        /** The buffer sizes that were enough, and the output. */
        private final List<Integer> rooms = new ArrayList<>();
        private final List<Integer> lengths = new ArrayList<>();

        Patient(Cipher cipher, byte[] data) throws Exception {
            int at = 0;
            for (int piece : PIECES) {
                int from = at;
                int length = Math.min(piece, data.length - at);
                call(output -> cipher.update(data, from, length, output, 0));
                at += length;
            }
            int from = at;
            call(output -> cipher.doFinal(data, from, data.length - from, output, 0));
        }

        private void call(Call call) throws Exception {
            for (int room = 0; ; room = 2 * room + 1) {
                byte[] output = new byte[room];
                try {
                    int length = call.into(output);
                    result.write(output, 0, length);
                    rooms.add(room);
                    lengths.add(length);
                    return;
                } catch (ShortBufferException e) {
                    assertTrue(room < DATA.length + 256, "no room is enough");
                }
            }
        }
    }

    /** Both ciphers give the same output at each step, and ours accepts the JDK's buffer sizes. */
    private static void agree(String name, int mode, SecretKey[] keys, AlgorithmParameterSpec params, byte[] data)
            throws Exception {
        Patient theirs = new Patient(begun(name, "SunJCE", mode, keys[1], params), data);
        Cipher cipher = begun(name, "CloudHSM", mode, keys[0], params);
        // A second time, since the first leaves nothing behind.
        for (int time = 0; time < 2; time++) {
            Patient ours = new Patient(cipher, data);
            assertArrayEquals(theirs.result.toByteArray(), ours.result.toByteArray(), name);
            assertEquals(theirs.lengths, ours.lengths, name);
            for (int at = 0; at < ours.rooms.size(); at++) {
                assertTrue(ours.rooms.get(at) <= theirs.rooms.get(at), name + ": " + ours.rooms + theirs.rooms);
            }
        }
    }

    /** The same both ways. */
    private static void agree(String name, SecretKey[] keys, AlgorithmParameterSpec params, int length)
            throws Exception {
        byte[] data = Arrays.copyOf(DATA, length);
        agree(name, Cipher.ENCRYPT_MODE, keys, params, data);
        byte[] ciphertext = begun(name, "SunJCE", Cipher.ENCRYPT_MODE, keys[1], params).doFinal(data);
        agree(name, Cipher.DECRYPT_MODE, keys, params, ciphertext);
    }

    @Test
    void aBufferThatIsTooSmallLosesNothing() throws Exception {
        for (String algorithm : List.of("AES", "DESede")) {
            int block = algorithm.equals("AES") ? 16 : 8;
            SecretKey[] keys = CipherTest.shared(algorithm, algorithm.equals("AES") ? 32 : 24);
            IvParameterSpec iv = new IvParameterSpec(Arrays.copyOf(DATA, block));
            agree(algorithm + "/ECB/NoPadding", keys, null, 480);
            agree(algorithm + "/CBC/NoPadding", keys, iv, 480);
            // The longest padding and the shortest.
            for (int length : new int[] {464, 479}) {
                agree(algorithm + "/ECB/PKCS5Padding", keys, null, length);
                agree(algorithm + "/CBC/PKCS5Padding", keys, iv, length);
            }
        }
    }

    @Test
    void counterModeGivesEachByteAtOnce() throws Exception {
        SecretKey[] keys = CipherTest.shared("AES", 16);
        IvParameterSpec iv = new IvParameterSpec(Arrays.copyOf(DATA, 16));
        agree("AES/CTR/NoPadding", keys, iv, 477);
        Cipher cipher = begun("AES/CTR/NoPadding", "CloudHSM", Cipher.ENCRYPT_MODE, keys[0], iv);
        byte[] wanted = begun("AES/CTR/NoPadding", "SunJCE", Cipher.ENCRYPT_MODE, keys[1], iv).doFinal(DATA);
        for (int at = 0; at < 40; at++) {
            assertArrayEquals(new byte[] {wanted[at]}, cipher.update(DATA, at, 1));
        }
    }

    @Test
    void anAuthenticatedPlaintextWaitsForItsRoom() throws Exception {
        SecretKey[] keys = CipherTest.shared("AES", 32);
        String name = "AES/GCM/NoPadding";
        GCMParameterSpec iv = new GCMParameterSpec(128, Arrays.copyOf(DATA, 12));
        byte[] sealed = begun(name, "SunJCE", Cipher.ENCRYPT_MODE, keys[1], iv).doFinal(DATA);
        agree(name, Cipher.DECRYPT_MODE, keys, iv, sealed);
        // The HSM makes each encryption's IV, so a refused buffer must not cost one.
        Cipher cipher = Cipher.getInstance(name, "CloudHSM");
        cipher.init(Cipher.ENCRYPT_MODE, keys[0]);
        assertThrows(ShortBufferException.class, () -> cipher.doFinal(DATA, 0, 480, new byte[495], 0));
        byte[] output = new byte[496];
        assertEquals(496, cipher.doFinal(DATA, 0, 480, output, 0));
        GCMParameterSpec made = new GCMParameterSpec(128, cipher.getIV());
        assertArrayEquals(DATA, begun(name, "SunJCE", Cipher.DECRYPT_MODE, keys[1], made).doFinal(output));
    }

    @Test
    void whatIsAuthenticatedComesOfAnyBuffer() throws Exception {
        SecretKey[] keys = CipherTest.shared("AES", 32);
        Cipher cipher = Cipher.getInstance("AES/GCM/NoPadding", "CloudHSM");
        cipher.init(Cipher.ENCRYPT_MODE, keys[0]);
        ByteBuffer direct = ByteBuffer.allocateDirect(100).put(DATA, 0, 100).flip();
        cipher.updateAAD(direct);
        assertEquals(0, direct.remaining());
        cipher.updateAAD(ByteBuffer.wrap(DATA, 100, 50).asReadOnlyBuffer());
        cipher.updateAAD(DATA, 150, 10);
        ByteBuffer sealed = ByteBuffer.allocateDirect(496);
        cipher.doFinal(ByteBuffer.wrap(DATA), sealed);

        GCMParameterSpec made = new GCMParameterSpec(128, cipher.getIV());
        Cipher theirs = begun("AES/GCM/NoPadding", "SunJCE", Cipher.DECRYPT_MODE, keys[1], made);
        theirs.updateAAD(ByteBuffer.wrap(DATA, 0, 160));
        ByteBuffer plaintext = ByteBuffer.allocate(480);
        theirs.doFinal(sealed.flip(), plaintext);
        assertArrayEquals(DATA, plaintext.array());
    }

    @Test
    void rsaGivesThePlaintextWhenThereIsRoom() throws Exception {
        KeyPairGenerator generator = KeyPairGenerator.getInstance("RSA");
        generator.initialize(2048);
        KeyPair pair = generator.generateKeyPair();
        Key inside = KeyFactory.getInstance("RSA", "CloudHSM")
                .generatePrivate(new PKCS8EncodedKeySpec(pair.getPrivate().getEncoded()));
        for (String padding : List.of("PKCS1Padding", "OAEPWithSHA-256ANDMGF1Padding")) {
            Cipher encrypts = Cipher.getInstance("RSA/ECB/" + padding, "CloudHSM");
            encrypts.init(Cipher.ENCRYPT_MODE, pair.getPublic());
            byte[] ciphertext = new Patient(encrypts, Arrays.copyOf(DATA, 149)).result.toByteArray();
            assertEquals(256, ciphertext.length);
            Cipher decrypts = Cipher.getInstance("RSA/ECB/" + padding, "CloudHSM");
            decrypts.init(Cipher.DECRYPT_MODE, inside);
            Patient plaintext = new Patient(decrypts, ciphertext);
            assertArrayEquals(Arrays.copyOf(DATA, 149), plaintext.result.toByteArray());
        }
    }
}
