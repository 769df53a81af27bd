package strongroom.jce;

import static org.junit.jupiter.api.Assertions.assertArrayEquals;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.amazonaws.cloudhsm.jce.jni.exception.AddAttributeException;
import com.amazonaws.cloudhsm.jce.provider.attributes.KeyAttribute;
import com.amazonaws.cloudhsm.jce.provider.attributes.KeyAttributesMapBuilder;
import java.security.SecureRandom;
import javax.crypto.AEADBadTagException;
import javax.crypto.Cipher;
import javax.crypto.KeyGenerator;
import javax.crypto.Mac;
import javax.crypto.SecretKey;
import javax.crypto.spec.GCMParameterSpec;
import javax.security.auth.Destroyable;
import org.junit.jupiter.api.Test;

/** Symmetric keys, and the lifetime of key objects. */
class KeyTest {
    private static SecretKey aes() throws Exception {
        KeyGenerator generator = KeyGenerator.getInstance("AES", Cluster.PROVIDER);
        generator.init(256);
        return generator.generateKey();
    }

    @Test
    void theHsmMakesTheIvOfGcmAndChecksTheTag() throws Exception {
        SecretKey key = aes();
        byte[] aad = {1, 2, 3};
        Cipher cipher = Cipher.getInstance("AES/GCM/NoPadding", "CloudHSM");
        cipher.init(Cipher.ENCRYPT_MODE, key, new GCMParameterSpec(128, new byte[12]));
        cipher.updateAAD(aad);
        byte[] ciphertext = cipher.doFinal(Cluster.MESSAGE);
        byte[] iv = cipher.getIV();
        assertEquals(Cluster.MESSAGE.length + 16, ciphertext.length);
        cipher.doFinal(Cluster.MESSAGE);
        assertFalse(java.util.Arrays.equals(iv, cipher.getIV()));

        cipher.init(Cipher.DECRYPT_MODE, key, new GCMParameterSpec(128, iv));
        cipher.updateAAD(aad);
        assertArrayEquals(Cluster.MESSAGE, cipher.doFinal(ciphertext));
        cipher.updateAAD(aad);
        ciphertext[0] ^= 1;
        assertThrows(AEADBadTagException.class, () -> cipher.doFinal(ciphertext));
    }

    @Test
    void aSecretKeyDoesNotLeaveTheHsm() throws Exception {
        SecretKey key = aes();
        assertNull(key.getEncoded());
        assertNull(key.getFormat());
        assertEquals("AES", key.getAlgorithm());
    }

    @Test
    void aDestroyedKeyIsGone() throws Exception {
        SecretKey key = aes();
        ((Destroyable) key).destroy();
        assertTrue(((Destroyable) key).isDestroyed());
        Cipher cipher = Cipher.getInstance("AES/GCM/NoPadding", "CloudHSM");
        assertThrows(IllegalStateException.class, () -> {
            cipher.init(Cipher.ENCRYPT_MODE, key);
            cipher.doFinal(Cluster.MESSAGE);
        });
    }

    /** Unreferenced session keys must leave the HSM, or a long-lived program would fill it. */
    @Test
    void aDroppedSessionKeyGoesWhenAnotherIsMade() throws Exception {
        Hsm hsm = ((HsmKey) aes()).hsm();
        long dropped = ((HsmKey) aes()).getKeyReference();
        for (int round = 0; has(hsm, dropped); round++) {
            assertTrue(round < 100, "the key stays");
            System.gc();
            aes();
        }
    }

    private static boolean has(Hsm hsm, long handle) {
        return java.util.Arrays.stream(hsm.find(new Template())).anyMatch(found -> found == handle);
    }

    @Test
    void aMacIsTheJdksToo() throws Exception {
        KeyGenerator generator = KeyGenerator.getInstance("HmacSHA256", "CloudHSM");
        Mac mac = Mac.getInstance("HmacSHA256");
        mac.init(generator.generateKey());
        assertEquals("CloudHSM", mac.getProvider().getName());
        byte[] whole = mac.doFinal(Cluster.MESSAGE);
        assertEquals(32, whole.length);
        mac.update(Cluster.MESSAGE, 0, 4);
        mac.update(Cluster.MESSAGE, 4, Cluster.MESSAGE.length - 4);
        assertArrayEquals(whole, mac.doFinal());
    }

    @Test
    void randomNumbersAreTheHsms() throws Exception {
        SecureRandom random = SecureRandom.getInstance("AES-CTR-DRBG", "CloudHSM");
        byte[] first = new byte[32];
        byte[] second = new byte[32];
        random.nextBytes(first);
        random.nextBytes(second);
        assertFalse(java.util.Arrays.equals(first, second));
    }

    @Test
    void anAttributeTakesItsOwnClassAlone() throws Exception {
        KeyAttributesMapBuilder builder = new KeyAttributesMapBuilder();
        assertThrows(AddAttributeException.class, () -> builder.put(KeyAttribute.LABEL, 1));
        assertThrows(AddAttributeException.class, () -> builder.put(KeyAttribute.TOKEN, "true"));
        assertEquals("key", builder.put(KeyAttribute.LABEL, "key").build().get(KeyAttribute.LABEL));
    }
}
