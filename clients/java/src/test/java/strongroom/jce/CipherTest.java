package strongroom.jce;

import static org.junit.jupiter.api.Assertions.assertArrayEquals;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import com.amazonaws.cloudhsm.jce.provider.attributes.KeyAttribute;
import com.amazonaws.cloudhsm.jce.provider.attributes.KeyAttributesMapBuilder;
import java.io.ByteArrayOutputStream;
import java.security.Key;
import java.security.KeyPair;
import java.security.spec.AlgorithmParameterSpec;
import java.security.spec.MGF1ParameterSpec;
import java.util.Arrays;
import java.util.List;
import java.util.Random;
import javax.crypto.BadPaddingException;
import javax.crypto.Cipher;
import javax.crypto.KeyGenerator;
import javax.crypto.SecretKey;
import javax.crypto.SecretKeyFactory;
import javax.crypto.spec.GCMParameterSpec;
import javax.crypto.spec.IvParameterSpec;
import javax.crypto.spec.OAEPParameterSpec;
import javax.crypto.spec.PSource;
import javax.crypto.spec.SecretKeySpec;
import org.junit.jupiter.api.Test;

/** Ciphers, compared with the JDK's under the same keys. */
class CipherTest implements WithCluster {
    private static final byte[] DATA = new byte[1000];

    static {
        new Random(1).nextBytes(DATA);
    }

    /** A key that both sides have. */
    static SecretKey[] shared(String algorithm, int length) throws Exception {
        SecretKeySpec plain = new SecretKeySpec(Arrays.copyOf(DATA, length), algorithm);
        return new SecretKey[] {
            SecretKeyFactory.getInstance(algorithm, "CloudHSM").generateSecret(plain), plain
        };
    }

    private static byte[] run(String cipher, String provider, int mode, Key key, AlgorithmParameterSpec params,
            byte[] data) throws Exception {
        Cipher instance = Cipher.getInstance(cipher, provider);
        instance.init(mode, key, params);
        ByteArrayOutputStream all = new ByteArrayOutputStream();
        // In pieces that are not whole blocks.
        for (int at = 0; at < data.length; at += 333) {
            all.writeBytes(instance.update(data, at, Math.min(333, data.length - at)));
        }
        all.writeBytes(instance.doFinal());
        return all.toByteArray();
    }

    @Test
    void blockCiphersAreTheJdksToo() throws Exception {
        byte[] whole = Arrays.copyOf(DATA, 992);
        for (String algorithm : List.of("AES", "DESede")) {
            SecretKey[] keys = shared(algorithm, algorithm.equals("AES") ? 32 : 24);
            IvParameterSpec iv = new IvParameterSpec(new byte[algorithm.equals("AES") ? 16 : 8]);
            for (String mode : List.of("ECB/NoPadding", "ECB/PKCS5Padding", "CBC/NoPadding", "CBC/PKCS5Padding",
                    "CTR/NoPadding")) {
                if (mode.startsWith("CTR") && !algorithm.equals("AES")) {
                    continue;
                }
                String cipher = algorithm + "/" + mode;
                byte[] data = mode.endsWith("CBC/NoPadding") || mode.startsWith("ECB/No") ? whole : DATA;
                IvParameterSpec params = mode.startsWith("ECB") ? null : iv;
                byte[] ciphertext = run(cipher, "CloudHSM", Cipher.ENCRYPT_MODE, keys[0], params, data);
                assertArrayEquals(data, run(cipher, "SunJCE", Cipher.DECRYPT_MODE, keys[1], params, ciphertext));
                assertArrayEquals(data, run(cipher, "CloudHSM", Cipher.DECRYPT_MODE, keys[0], params, ciphertext));
            }
        }
    }

    @Test
    void dataIsLongerThanOneRequest() throws Exception {
        SecretKey[] keys = shared("AES", 16);
        IvParameterSpec iv = new IvParameterSpec(new byte[16]);
        byte[] data = new byte[(1 << 20) + 5];
        Cipher cipher = Cipher.getInstance("AES/CBC/PKCS5Padding", "CloudHSM");
        cipher.init(Cipher.ENCRYPT_MODE, keys[0], iv);
        byte[] ciphertext = cipher.doFinal(data);
        assertArrayEquals(data, run("AES/CBC/PKCS5Padding", "SunJCE", Cipher.DECRYPT_MODE, keys[1], iv, ciphertext));
    }

    @Test
    void aWrongPaddingIsTold() throws Exception {
        SecretKey[] keys = shared("AES", 16);
        Cipher cipher = Cipher.getInstance("AES/CBC/PKCS5Padding", "CloudHSM");
        cipher.init(Cipher.DECRYPT_MODE, keys[0], new IvParameterSpec(new byte[16]));
        assertThrows(BadPaddingException.class, () -> cipher.doFinal(Arrays.copyOf(DATA, 32)));
    }

    @Test
    void rsaEncryptsAndDecrypts() throws Exception {
        KeyPair pair = Cluster.rsa();
        for (String padding : List.of("PKCS1Padding", "OAEPPadding", "OAEPWithSHA-256ANDMGF1Padding")) {
            Cipher cipher = Cipher.getInstance("RSA/ECB/" + padding, "CloudHSM");
            cipher.init(Cipher.ENCRYPT_MODE, pair.getPublic());
            byte[] ciphertext = cipher.doFinal(Cluster.MESSAGE);
            assertEquals(256, ciphertext.length);
            cipher.init(Cipher.DECRYPT_MODE, pair.getPrivate());
            assertArrayEquals(Cluster.MESSAGE, cipher.doFinal(ciphertext));
        }
        OAEPParameterSpec oaep =
                new OAEPParameterSpec("SHA-256", "MGF1", MGF1ParameterSpec.SHA256, PSource.PSpecified.DEFAULT);
        Cipher outside = Cipher.getInstance("RSA/ECB/OAEPPadding", "SunJCE");
        outside.init(Cipher.ENCRYPT_MODE, pair.getPublic(), oaep);
        // If no provider is named, Java picks the one that has the key.
        Cipher inside = Cipher.getInstance("RSA/ECB/OAEPPadding");
        inside.init(Cipher.DECRYPT_MODE, pair.getPrivate(), oaep);
        assertArrayEquals(Cluster.MESSAGE, inside.doFinal(outside.doFinal(Cluster.MESSAGE)));
    }

    /** A key that is wrapped and unwrapped encrypts as before. */
    private static void wraps(String cipher, Key wrapping, Key unwrapping, AlgorithmParameterSpec params)
            throws Exception {
        SecretKey[] keys = shared("AES", 32);
        Cipher wrap = Cipher.getInstance(cipher, "CloudHSM");
        wrap.init(Cipher.WRAP_MODE, wrapping, params);
        byte[] wrapped = wrap.wrap(keys[0]);
        AlgorithmParameterSpec after = params instanceof GCMParameterSpec
                ? new GCMParameterSpec(128, wrap.getIV()) : params;
        wrap.init(Cipher.UNWRAP_MODE, unwrapping, after);
        Key unwrapped = wrap.unwrap(wrapped, "AES", Cipher.SECRET_KEY);
        IvParameterSpec iv = new IvParameterSpec(new byte[16]);
        byte[] ciphertext = run("AES/CTR/NoPadding", "CloudHSM", Cipher.ENCRYPT_MODE, unwrapped, iv, DATA);
        assertArrayEquals(DATA, run("AES/CTR/NoPadding", "SunJCE", Cipher.DECRYPT_MODE, keys[1], iv, ciphertext));
    }

    @Test
    void keysAreWrappedInEveryVariant() throws Exception {
        SecretKey aes = KeyGenerator.getInstance("AES", "CloudHSM").generateKey();
        for (String padding : List.of("NoPadding", "PKCS5Padding", "ZeroPadding")) {
            wraps("AESWrap/ECB/" + padding, aes, aes, null);
        }
        wraps("AES/CBC/PKCS5Padding", aes, aes, new IvParameterSpec(new byte[16]));
        wraps("AES/GCM/NoPadding", aes, aes, new GCMParameterSpec(128, new byte[0]));
        KeyPair rsa = Cluster.rsa();
        for (String cipher : List.of("RSA/ECB/PKCS1Padding", "RSA/ECB/OAEPWithSHA-512ANDMGF1Padding",
                "RSAAESWrap/ECB/OAEPPadding", "RSAAESWrap/ECB/OAEPWithSHA-256ANDMGF1Padding")) {
            wraps(cipher, rsa.getPublic(), rsa.getPrivate(), null);
        }
    }

    @Test
    void aPrivateKeyTravelsWrapped() throws Exception {
        SecretKey aes = KeyGenerator.getInstance("AES", "CloudHSM").generateKey();
        KeyPair pair = Cluster.ec("secp256r1");
        Cipher wrap = Cipher.getInstance("AESWrap/ECB/ZeroPadding", "CloudHSM");
        wrap.init(Cipher.WRAP_MODE, aes);
        byte[] wrapped = wrap.wrap(pair.getPrivate());
        wrap.init(Cipher.UNWRAP_MODE, aes);
        Key back = wrap.unwrap(wrapped, "EC", Cipher.PRIVATE_KEY);
        assertEquals("EC", back.getAlgorithm());
    }

    @Test
    void aKeyThatMayNotLeaveIsNotWrapped() throws Exception {
        KeyGenerator generator = KeyGenerator.getInstance("AES", "CloudHSM");
        Key wrapping = generator.generateKey();
        generator.init(new KeyAttributesMapBuilder().put(KeyAttribute.EXTRACTABLE, false).build());
        Key stays = generator.generateKey();
        Cipher wrap = Cipher.getInstance("AESWrap/ECB/NoPadding", "CloudHSM");
        wrap.init(Cipher.WRAP_MODE, wrapping);
        assertThrows(java.security.InvalidKeyException.class, () -> wrap.wrap(stays));
    }
}
