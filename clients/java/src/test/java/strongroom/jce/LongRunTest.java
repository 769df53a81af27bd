package strongroom.jce;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNotNull;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.amazonaws.cloudhsm.jce.provider.CloudHsmProvider;
import com.amazonaws.cloudhsm.jce.provider.KeyStoreWithAttributes;
import com.amazonaws.cloudhsm.jce.provider.attributes.KeyAttribute;
import com.amazonaws.cloudhsm.jce.provider.attributes.KeyAttributesMapBuilder;
import com.amazonaws.cloudhsm.jce.provider.attributes.ObjectClassType;
import java.security.InvalidKeyException;
import java.security.Key;
import java.security.KeyPair;
import java.security.KeyPairGenerator;
import java.security.PublicKey;
import java.security.Signature;
import java.util.ArrayList;
import java.util.List;
import javax.crypto.Cipher;
import javax.crypto.KeyGenerator;
import javax.crypto.SecretKey;
import org.junit.jupiter.api.Test;

/** Dropped keys and certificates' keys leave room in the HSM. The property {@code rounds} makes the run longer. */
class LongRunTest implements WithCluster {
    /** More than an HSM keeps for one program. */
    private static final int ROUNDS = Integer.getInteger("rounds", 17_000);

    private static int publicKeysIn(CloudHsmProvider provider) throws Exception {
        KeyStoreWithAttributes store = KeyStoreWithAttributes.getInstance("CloudHSM", provider);
        return store.getKeys(new KeyAttributesMapBuilder().put(KeyAttribute.TOKEN, false)
                .put(KeyAttribute.OBJECT_CLASS, ObjectClassType.PUBLIC_KEY).build()).size();
    }

    @Test
    void droppedKeysMakeRoomWhenTheHsmIsFull() throws Exception {
        try (CloudHsmProvider provider = new CloudHsmProvider()) {
            SecretKey key = KeyGenerator.getInstance("AES", provider).generateKey();
            Cipher cipher = Cipher.getInstance("AESWrap/ECB/NoPadding", provider);
            cipher.init(Cipher.WRAP_MODE, key);
            byte[] wrapped = cipher.wrap(KeyGenerator.getInstance("AES", provider).generateKey());
            cipher.init(Cipher.UNWRAP_MODE, key);
            List<Key> kept = new ArrayList<>();
            InvalidKeyException full = assertThrows(InvalidKeyException.class, () -> {
                while (kept.size() < 20_000) {
                    kept.add(cipher.unwrap(wrapped, "AES", Cipher.SECRET_KEY));
                }
            });
            assertTrue(full.getMessage().contains("session objects"), full.getMessage());
            kept.clear();
            for (int round = 0; round < ROUNDS; round++) {
                assertNotNull(cipher.unwrap(wrapped, "AES", Cipher.SECRET_KEY));
            }
        }
    }

    @Test
    void foreignPublicKeysTakeBoundedRoomAndSurviveEvictionAndLogout() throws Exception {
        try (CloudHsmProvider provider = new CloudHsmProvider()) {
            List<PublicKey> keys = new ArrayList<>();
            List<byte[]> signatures = new ArrayList<>();
            while (keys.size() < 3 * PublicKeyCache.CAPACITY) {
                KeyPair pair = KeyPairGenerator.getInstance("EC", "SunEC").generateKeyPair();
                Signature signer = Signature.getInstance("SHA256withECDSA", "SunEC");
                signer.initSign(pair.getPrivate());
                keys.add(pair.getPublic());
                signatures.add(signer.sign());
            }
            Signature evicted = Signature.getInstance("SHA256withECDSA", provider);
            evicted.initVerify(keys.get(0));
            Signature verifier = Signature.getInstance("SHA256withECDSA", provider);
            int rounds = Integer.getInteger("rounds", 1000);
            for (int round = 0; round < rounds; round++) {
                int which = round / 10 % keys.size();
                verifier.initVerify(keys.get(which));
                assertTrue(verifier.verify(signatures.get(which)));
            }
            assertEquals(PublicKeyCache.CAPACITY, publicKeysIn(provider));
            assertTrue(evicted.verify(signatures.get(0)));
            verifier.initVerify(keys.get(1));
            provider.logout();
            assertTrue(verifier.verify(signatures.get(1)));
            assertFalse(verifier.verify(signatures.get(2)));
            assertEquals(0, publicKeysIn(provider));
        }
    }
}
