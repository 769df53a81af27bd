package strongroom.jce;

import static org.junit.jupiter.api.Assertions.assertArrayEquals;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.amazonaws.cloudhsm.jce.provider.CloudHsmProvider;
import com.amazonaws.cloudhsm.jce.provider.attributes.KeyAttribute;
import com.amazonaws.cloudhsm.jce.provider.attributes.KeyPairAttributesMapBuilder;
import java.io.ByteArrayInputStream;
import java.io.ByteArrayOutputStream;
import java.io.IOException;
import java.security.KeyPairGenerator;
import java.security.KeyStore;
import java.security.KeyStoreException;
import java.security.PrivateKey;
import java.security.UnrecoverableEntryException;
import java.security.cert.Certificate;
import java.util.Collections;
import java.util.List;
import java.util.stream.Stream;
import javax.crypto.KeyGenerator;
import javax.crypto.SecretKey;
import org.junit.jupiter.api.Test;

/** What setting and saving entries does to labels and certificates. */
class KeyStoreEntryTest implements WithCluster {
    private static final char[] PASSWORD = "changeit".toCharArray();

    private static KeyStore store() throws Exception {
        KeyStore store = KeyStore.getInstance("CloudHSM");
        store.load(null, null);
        return store;
    }

    /** A token key as a later program finds it. */
    private static HsmPrivateKey existing(String label) throws Exception {
        KeyPairGenerator generator = KeyPairGenerator.getInstance("EC", "CloudHSM");
        generator.initialize(new KeyPairAttributesMapBuilder()
                .withPrivate(KeyAttribute.LABEL, label).withPrivate(KeyAttribute.TOKEN, true).build());
        generator.generateKeyPair();
        return (HsmPrivateKey) store().getKey(label, null);
    }

    private static Certificate[] chain(HsmPrivateKey key, String... names) {
        return Stream.of(names).map(name -> PlaceholderCertificate.of(name, key)).toArray(Certificate[]::new);
    }

    @Test
    void onlyStoreRenamesAnExistingKey() throws Exception {
        HsmPrivateKey key = existing("entry:old");
        KeyStore scratch = store();
        try (LoggedWarnings warnings = new LoggedWarnings()) {
            scratch.setKeyEntry("entry:first", key, null, chain(key, "a"));
            scratch.setKeyEntry("entry:new", key, null, chain(key, "a"));
            assertEquals(key, scratch.getKey("entry:new", null));
            assertTrue(Collections.list(scratch.aliases()).contains("entry:new"));
            assertEquals("entry:old", key.label());
            scratch.store(null, null);
            assertEquals("entry:new", key.label());
            assertEquals(1, warnings.messages.stream().filter(it -> it.contains("\"entry:old\" in the HSM was renamed")).count());
        }
        key.destroy();
    }

    @Test
    void newKeyTakesTheAliasOfARenamedOneAndKeepsItInAScratchStore() throws Exception {
        HsmPrivateKey old = existing("entry:current");
        HsmPrivateKey next = (HsmPrivateKey) Cluster.ec("secp256r1").getPrivate();
        KeyStore store = store();
        store.setEntry("entry:previous", new KeyStore.PrivateKeyEntry(old, chain(old, "a")), null);
        store.setKeyEntry("entry:current", next, null, chain(next, "a"));
        assertEquals(List.of("entry:current", ""), List.of(old.label(), next.label()));
        store.store(null, null);
        store().setKeyEntry("entry:scratch", next, null, chain(next, "a"));
        assertEquals(List.of("entry:previous", "entry:current"), List.of(old.label(), next.label()));
        old.destroy();
        next.destroy();
    }

    @Test
    void failedRenameLeavesTheLabelToOneKey() throws Exception {
        HsmPrivateKey old = existing("entry:held");
        HsmPrivateKey next = (HsmPrivateKey) Cluster.ec("secp256r1").getPrivate();
        KeyStore store = store();
        store.setKeyEntry("entry:aside", old, null, chain(old, "a"));
        store.setKeyEntry("entry:held", next, null, chain(next, "a"));
        HsmPrivateKey other = existing("entry:aside");
        assertThrows(IOException.class, () -> store.store(null, null));
        assertEquals(List.of("entry:held", ""), List.of(old.label(), next.label()));
        other.destroy();
        store.setKeyEntry("entry:aside", old, null, chain(old, "a"));
        store.store(null, null);
        assertEquals(List.of("entry:aside", "entry:held"), List.of(old.label(), next.label()));
        old.destroy();
        next.destroy();
    }

    @Test
    void storeRefusesALabelThatWasTakenMeanwhile() throws Exception {
        HsmPrivateKey key = existing("entry:mine");
        KeyStore store = store();
        store.setKeyEntry("entry:wanted", key, null, chain(key, "a"));
        HsmPrivateKey other = existing("entry:wanted");
        assertThrows(IOException.class, () -> store.store(null, null));
        assertEquals("entry:mine", key.label());
        key.destroy();
        other.destroy();
    }

    @Test
    void destroyedEntryIsDroppedAndALostOneFailsOneStore() throws Exception {
        try (CloudHsmProvider provider = new CloudHsmProvider()) {
            KeyStore store = KeyStore.getInstance("CloudHSM", provider);
            store.load(null, null);
            SecretKey destroyed = KeyGenerator.getInstance("AES", provider).generateKey();
            store.setKeyEntry("entry:destroyed", destroyed, null, null);
            destroyed.destroy();
            store.store(null, null);
            store.setKeyEntry("entry:lost", KeyGenerator.getInstance("AES", provider).generateKey(), null, null);
            provider.logout();
            assertThrows(IOException.class, () -> store.store(null, null));
            store.store(null, null);
            assertFalse(store.containsAlias("entry:lost"));
        }
    }

    @Test
    void certificateEntryReplacesNoChain() throws Exception {
        HsmPrivateKey key = existing("entry:chain");
        KeyStore store = store();
        assertThrows(UnrecoverableEntryException.class, () -> store.getEntry("entry:chain", null));
        store.setCertificateEntry("entry:chain", chain(key, "first")[0]);
        Certificate[] chain = chain(key, "leaf", "issuer");
        store.setKeyEntry("entry:chain", key, null, chain);
        assertThrows(KeyStoreException.class, () -> store.setCertificateEntry("entry:chain", chain(key, "other")[0]));
        assertArrayEquals(chain, ((KeyStore.PrivateKeyEntry) store.getEntry("entry:chain", null)).getCertificateChain());
        key.destroy();
    }

    @Test
    void ordinaryFileShowsItsCertificatesAndKeepsItsKeys() throws Exception {
        HsmPrivateKey key = existing("entry.example");
        Certificate[] chain = chain(key, "leaf");
        KeyStore ordinary = KeyStore.getInstance("PKCS12");
        ordinary.load(null, null);
        for (String alias : List.of("entry.example", "cafe", "1", "1234", "2027")) {
            ordinary.setCertificateEntry(alias, chain[0]);
        }
        PrivateKey software = KeyPairGenerator.getInstance("EC", "SunEC").generateKeyPair().getPrivate();
        ordinary.setKeyEntry("software", software, PASSWORD, chain);
        KeyStore store = copy(ordinary, KeyStore.getInstance("CloudHSM"));
        for (String alias : Collections.list(ordinary.aliases())) {
            assertTrue(Collections.list(store.aliases()).contains(alias), alias);
            assertArrayEquals(chain, store.getCertificateChain(alias), alias);
        }
        assertEquals(key, ((KeyStore.PrivateKeyEntry) store.getEntry("entry.example", null)).getPrivateKey());
        store.deleteEntry("cafe");
        assertThrows(KeyStoreException.class, () -> store.deleteEntry("software"));
        KeyStore saved = copy(store, KeyStore.getInstance("PKCS12"));
        assertFalse(saved.containsAlias("cafe"));
        assertEquals(software, saved.getKey("software", PASSWORD));
        key.destroy();
    }

    private static KeyStore copy(KeyStore from, KeyStore to) throws Exception {
        ByteArrayOutputStream file = new ByteArrayOutputStream();
        from.store(file, PASSWORD);
        to.load(new ByteArrayInputStream(file.toByteArray()), PASSWORD);
        return to;
    }
}
