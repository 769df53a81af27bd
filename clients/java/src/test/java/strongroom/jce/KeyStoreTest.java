package strongroom.jce;

import static org.junit.jupiter.api.Assertions.assertArrayEquals;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNotNull;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.amazonaws.cloudhsm.jce.provider.CloudHsmProvider;
import com.amazonaws.cloudhsm.jce.provider.KeyStoreWithAttributes;
import com.amazonaws.cloudhsm.jce.provider.attributes.EcParams;
import com.amazonaws.cloudhsm.jce.provider.attributes.KeyAttribute;
import com.amazonaws.cloudhsm.jce.provider.attributes.KeyAttributesMap;
import com.amazonaws.cloudhsm.jce.provider.attributes.KeyAttributesMapBuilder;
import com.amazonaws.cloudhsm.jce.provider.attributes.KeyReferenceSpec;
import com.amazonaws.cloudhsm.jce.provider.attributes.KeyType;
import com.amazonaws.cloudhsm.jce.provider.attributes.ObjectClassType;
import java.lang.ref.Reference;
import java.lang.ref.ReferenceQueue;
import java.lang.ref.WeakReference;
import java.security.Key;
import java.security.KeyPair;
import java.security.KeyPairGenerator;
import java.security.KeyStore;
import java.security.KeyStoreException;
import java.security.UnrecoverableKeyException;
import java.security.spec.InvalidKeySpecException;
import java.util.ArrayList;
import java.util.Collections;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.FutureTask;
import javax.crypto.Cipher;
import javax.crypto.KeyGenerator;
import javax.crypto.SecretKey;
import javax.security.auth.Destroyable;
import org.junit.jupiter.api.Test;

/** Keys by their labels and attributes. The tools' test covers certificates, which need a file. */
class KeyStoreTest implements WithCluster {
    private static KeyAttributesMap withLabel(String label) throws Exception {
        return new KeyAttributesMapBuilder().put(KeyAttribute.LABEL, label).build();
    }

    private static SecretKey labelled(String label) throws Exception {
        KeyGenerator generator = KeyGenerator.getInstance("AES", "CloudHSM");
        generator.init(withLabel(label));
        return generator.generateKey();
    }

    private static KeyStoreWithAttributes store() throws Exception {
        KeyStoreWithAttributes store = KeyStoreWithAttributes.getInstance(CloudHsmProvider.CLOUDHSM_KEYSTORE_TYPE);
        store.load(null, null);
        return store;
    }

    @Test
    void aKeyIsFoundByItsLabel() throws Exception {
        KeyStore store = KeyStore.getInstance("CloudHSM");
        store.load(null, null);
        assertNull(store.getKey("store:none", null));
        SecretKey key = labelled("store:one");
        assertEquals(key, store.getKey("store:one", null));
        assertTrue(store.isKeyEntry("store:one"));
        assertTrue(Collections.list(store.aliases()).contains("store:one"));
        SecretKey other = labelled("store:one");
        assertThrows(UnrecoverableKeyException.class, () -> store.getKey("store:one", null));
        ((Destroyable) other).destroy();
        assertEquals(key, store.getKey("store:one", null));
    }

    @Test
    void aDataObjectWithItsLabelDoesNotHideAKey() throws Exception {
        SecretKey key = labelled("store:noted");
        KeyAttributesMap label = withLabel("store:noted");
        long ckoData = 0;
        ((HsmKey) key).hsm().create(new Template(label).add(Ck.CKA_CLASS, ckoData).allow(Ck.CKA_PRIVATE));
        assertEquals(key, store().getKey("store:noted", null));
        assertEquals(List.of(key), store().getKeys(label));
    }

    @Test
    void keysAreFoundByAttributesAndByReference() throws Exception {
        KeyPairGenerator generator = KeyPairGenerator.getInstance("EC", "CloudHSM");
        generator.initialize(Cluster.labelled("store:pair", EcParams.EC_CURVE_SECP256));
        KeyPair pair = generator.generateKeyPair();
        KeyStoreWithAttributes store = store();
        KeyAttributesMap search = new KeyAttributesMapBuilder()
                .put(KeyAttribute.KEY_TYPE, KeyType.EC)
                .put(KeyAttribute.OBJECT_CLASS, ObjectClassType.PRIVATE_KEY)
                .put(KeyAttribute.LABEL, "store:pair:Private")
                .build();
        assertEquals(List.of(pair.getPrivate()), store.getKeys(search));
        assertEquals(pair.getPrivate(), store.getKey(search));
        long reference = ((HsmKey) pair.getPrivate()).getKeyReference();
        assertEquals(pair.getPrivate(), store.getKey(KeyReferenceSpec.getInstance(reference)));
        assertNull(store.getKey(KeyReferenceSpec.getInstance(0x7fff_ffffL)));
        assertThrows(InvalidKeySpecException.class, () -> store.getKey(new KeyAttributesMap()));
    }

    @Test
    void aSecretKeyOutlivesTheProgramOnceTheStoreIsSaved() throws Exception {
        KeyStore store = store();
        byte[] value = new byte[16];
        store.setKeyEntry("store:kept", new javax.crypto.spec.SecretKeySpec(value, "AES"), null, null);
        store.store(null, null);
        try (CloudHsmProvider another = new CloudHsmProvider()) {
            KeyStore there = KeyStore.getInstance("CloudHSM", another);
            there.load(null, null);
            Key key = there.getKey("store:kept", null);
            assertNotNull(key);
            ((Destroyable) key).destroy();
            assertNull(there.getKey("store:kept", null));
        }
        assertArrayEquals(new byte[16], value);
    }

    @Test
    void savedKeySurvivesALookupByItsSessionReference() throws Exception {
        KeyStoreWithAttributes store = store();
        HsmKey key = (HsmKey) labelled("store:saved");
        store.setKeyEntry("store:saved", key, null, null);
        store.store(null, null);
        assertEquals(key, store.getKey(KeyReferenceSpec.getInstance(key.getKeyReference())));
        assertTrue(store.isKeyEntry("store:saved"));
        collectGarbage();
        labelled("store:next");
        assertTrue(store.isKeyEntry("store:saved"));
        key.destroy();
    }

    @Test
    void searchKeepsDroppedSessionKeysAlive() throws Exception {
        List<HsmKey> keys = several("store:dropped", 3);
        keys.clear();
        collectGarbage();
        List<Key> found = store().getKeys(withLabel("store:dropped"));
        assertEquals(3, found.size());
        collectGarbage();
        labelled("store:next");
        for (Key key : found) {
            Cipher cipher = Cipher.getInstance("AES/ECB/NoPadding", "CloudHSM");
            cipher.init(Cipher.ENCRYPT_MODE, key);
            assertEquals(16, cipher.doFinal(new byte[16]).length);
        }
    }

    @Test
    void searchSkipsKeysThatAreDeletedMeanwhile() throws Exception {
        KeyStoreWithAttributes store = store();
        List<HsmKey> keys = several("store:deleted", 100);
        HsmKey kept = keys.remove(0);
        // A search reads the newest key last.
        Collections.reverse(keys);
        CompletableFuture<Void> deletion = CompletableFuture.runAsync(() -> keys.forEach(HsmKey::destroy));
        while (!deletion.isDone()) {
            assertTrue(store.getKeys(withLabel("store:deleted")).contains(kept));
        }
        deletion.join();
        assertEquals(List.of(kept), store.getKeys(withLabel("store:deleted")));
    }

    @Test
    void keysSurviveConcurrentSavesAndLookups() throws Exception {
        KeyStore store = store();
        List<HsmKey> keys = several("store:unsaved", 20);
        for (HsmKey key : keys) {
            store.setKeyEntry(key.toString(), key, null, null);
            FutureTask<Void> save = new FutureTask<>(() -> {
                store.store(null, null);
                return null;
            });
            new Thread(save).start();
            do {
                assertNotNull(store.getKey(key.toString(), null));
            } while (!save.isDone());
            save.get();
        }
        collectGarbage();
        labelled("store:next");
        for (HsmKey key : keys) {
            assertTrue(store.isKeyEntry(key.toString()));
            key.destroy();
        }
    }

    @Test
    void savedKeyCanBeSetAgain() throws Exception {
        KeyStore store = store();
        SecretKey key = labelled("store:again");
        for (int round = 0; round < 2; round++) {
            store.setKeyEntry("store:again", key, null, null);
            store.store(null, null);
        }
        assertThrows(KeyStoreException.class, () -> store.setKeyEntry("store:again", labelled("other"), null, null));
        key.destroy();
    }

    @Test
    void logoutDoesNotHideKeys() throws Exception {
        try (CloudHsmProvider provider = new CloudHsmProvider()) {
            KeyStoreWithAttributes store = KeyStoreWithAttributes.getInstance("CloudHSM", provider);
            store.load(null, null);
            store.setKeyEntry("store:logout", KeyGenerator.getInstance("AES", provider).generateKey(), null, null);
            store.store(null, null);
            provider.logout();
            HsmKey key = (HsmKey) store.getKey("store:logout", null);
            assertNotNull(key);
            provider.logout();
            assertEquals(key, store.getKey(KeyReferenceSpec.getInstance(key.getKeyReference())));
            provider.logout();
            assertTrue(Collections.list(store.aliases()).contains("store:logout"));
            key.destroy();
        }
    }

    private static List<HsmKey> several(String label, int count) throws Exception {
        List<HsmKey> keys = new ArrayList<>();
        while (keys.size() < count) {
            keys.add((HsmKey) labelled(label));
        }
        return keys;
    }

    /** The JVM queues one collection's references before the next one's, so two rounds include the provider's. */
    private static void collectGarbage() throws InterruptedException {
        for (int round = 0; round < 2; round++) {
            ReferenceQueue<Object> queue = new ReferenceQueue<>();
            Reference<Object> marker = new WeakReference<>(new Object(), queue);
            System.gc();
            assertEquals(marker, queue.remove(60_000));
        }
    }
}
