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
import java.security.Key;
import java.security.KeyPair;
import java.security.KeyPairGenerator;
import java.security.KeyStore;
import java.security.UnrecoverableKeyException;
import java.security.spec.InvalidKeySpecException;
import java.util.Collections;
import java.util.List;
import javax.crypto.KeyGenerator;
import javax.crypto.SecretKey;
import javax.security.auth.Destroyable;
import org.junit.jupiter.api.Test;

/** Keys by their labels and attributes. The tools' test covers certificates, which need a file. */
class KeyStoreTest implements WithCluster {
    private static SecretKey labelled(String label) throws Exception {
        KeyGenerator generator = KeyGenerator.getInstance("AES", "CloudHSM");
        generator.init(new KeyAttributesMapBuilder().put(KeyAttribute.LABEL, label).build());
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
        KeyAttributesMap label = new KeyAttributesMapBuilder().put(KeyAttribute.LABEL, "store:noted").build();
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
}
