package strongroom.jce;

import com.amazonaws.cloudhsm.jce.provider.attributes.KeyAttributesMap;
import com.amazonaws.cloudhsm.jce.provider.attributes.KeyReferenceSpec;
import com.amazonaws.cloudhsm.jce.provider.attributes.ObjectClassType;
import java.io.IOException;
import java.io.InputStream;
import java.io.OutputStream;
import java.security.InvalidKeyException;
import java.security.Key;
import java.security.KeyStore;
import java.security.KeyStoreException;
import java.security.KeyStoreSpi;
import java.security.NoSuchAlgorithmException;
import java.security.PrivateKey;
import java.security.UnrecoverableEntryException;
import java.security.UnrecoverableKeyException;
import java.security.cert.Certificate;
import java.security.cert.CertificateException;
import java.security.spec.InvalidKeySpecException;
import java.security.spec.KeySpec;
import java.util.ArrayList;
import java.util.Collections;
import java.util.Date;
import java.util.Enumeration;
import java.util.HashSet;
import java.util.LinkedHashMap;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.TreeSet;
import javax.crypto.SecretKey;

/**
 * The key store of type {@code CloudHSM}: keys are those in the HSM, by their labels; certificates are in a PKCS#12
 * file. A key that is set becomes one that outlives the program when the store is saved.
 */
public final class HsmKeyStore extends KeyStoreSpi {
    private final Hsm hsm;
    private final KeySearch search;
    private final CertificateFile certificates = new CertificateFile();
    /** Set, and not saved yet, in the order of the calls. Changed under {@code this}, read without waiting for it. */
    private final Map<String, UnsavedEntry> unsaved = Collections.synchronizedMap(new LinkedHashMap<>());

    /** If {@code needsRename}, the key has the alias in this object alone. */
    private record UnsavedEntry(HsmKey key, boolean needsRename) {}

    HsmKeyStore(Hsm hsm) {
        this.hsm = hsm;
        this.search = new KeySearch(hsm);
    }

    /** The private and secret keys of an alias. */
    private List<HsmKey> find(String alias) {
        UnsavedEntry entry = unsaved.get(alias);
        return entry != null && entry.needsRename && !entry.key.isDestroyed()
                ? List.of(entry.key) : search.entries(alias);
    }

    /** If the alias has a certificate, this is the version of the key that the certificate is for. */
    @Override
    public Key engineGetKey(String alias, char[] password) throws UnrecoverableKeyException {
        List<HsmKey> found = find(alias);
        if (found.isEmpty()) {
            found = search.find(alias, ObjectClassType.PUBLIC_KEY);
        }
        Certificate certificate = certificates.get(alias);
        if (found.size() == 1 && (certificate == null || found.get(0).isOf(certificate.getPublicKey()))) {
            return found.get(0);
        }
        if (found.isEmpty()) {
            return null;
        }
        List<HsmKey> matching = found.size() > 1 ? new ArrayList<>(found) : new ArrayList<>();
        matching.removeIf(key -> certificate == null || !key.isOf(certificate.getPublicKey()));
        if (matching.isEmpty() && certificate != null) {
            matching = search.privateVersions(alias);
            matching.removeIf(key -> !key.isOf(certificate.getPublicKey()));
        }
        if (matching.size() == 1) {
            return matching.get(0);
        } else if (found.size() > 1) {
            throw new UnrecoverableKeyException("several keys have the label " + alias
                    + ": narrow the search, with KeyStoreWithAttributes.getKey");
        } else if (found.get(0) instanceof PrivateKey && found.get(0).isRotated()) {
            throw new UnrecoverableKeyException("the key " + alias + " was rotated, and no version that you can use"
                    + " matches its certificate: store a certificate for the newest version");
        }
        return found.get(0);
    }

    /**
     * The key that a specification names; null if there is none.
     *
     * @throws InvalidKeySpecException if several match
     */
    public Key getKey(KeySpec spec) throws InvalidKeySpecException {
        if (spec instanceof KeyReferenceSpec reference) {
            return Keys.lookUp(hsm, reference.getKeyReference());
        } else if (!(spec instanceof KeyAttributesMap said)) {
            throw new InvalidKeySpecException("expected a KeyAttributesMap or a KeyReferenceSpec");
        } else {
            List<HsmKey> found = search.find(said);
            if (found.stream().anyMatch(key -> key.facts().permits(Ck.CKA_PRIVATE))) {
                // On a token, both halves of a pair often have one label.
                found.removeIf(key -> !key.facts().permits(Ck.CKA_PRIVATE));
            }
            if (found.size() > 1) {
                throw new InvalidKeySpecException(found.size() + " keys match: narrow the search");
            }
            return found.isEmpty() ? null : found.get(0);
        }
    }

    /** All keys that match the attributes. */
    public List<Key> getKeys(KeyAttributesMap said) {
        return new ArrayList<>(search.find(said));
    }

    /**
     * Aliases of certificates, and labels of private and secret keys. A label that several keys have, and no
     * certificate, is left out: nobody can say which key is meant.
     */
    @Override
    public Enumeration<String> engineAliases() {
        return Collections.enumeration(aliases());
    }

    private Set<String> aliases() {
        Set<String> aliases = new TreeSet<>(certificates.aliases());
        aliases.addAll(search.uniqueLabels());
        unsaved.forEach((alias, entry) -> {
            if (entry.needsRename && !entry.key.isDestroyed()) {
                aliases.add(alias);
            }
        });
        return aliases;
    }

    @Override
    public int engineSize() {
        return aliases().size();
    }

    @Override
    public boolean engineContainsAlias(String alias) {
        return certificates.get(alias) != null || hsm.find(KeySearch.labelled(alias)).length > 0
                || engineIsKeyEntry(alias);
    }

    @Override
    public boolean engineIsKeyEntry(String alias) {
        return !find(alias).isEmpty();
    }

    @Override
    public boolean engineIsCertificateEntry(String alias) {
        return certificates.get(alias) != null && !engineIsKeyEntry(alias);
    }

    /** A private key counts with or without a certificate. */
    @Override
    public boolean engineEntryInstanceOf(String alias, Class<? extends KeyStore.Entry> type) {
        List<HsmKey> keys = find(alias);
        if (keys.isEmpty()) {
            return type == KeyStore.TrustedCertificateEntry.class && certificates.get(alias) != null;
        }
        return type == (keys.get(0) instanceof PrivateKey
                ? KeyStore.PrivateKeyEntry.class : KeyStore.SecretKeyEntry.class);
    }

    @Override
    public Certificate engineGetCertificate(String alias) {
        Certificate certificate = certificates.get(alias);
        if (certificate == null && PlaceholderCertificate.isWanted()) {
            List<HsmKey> keys = find(alias);
            if (keys.size() == 1 && keys.get(0) instanceof HsmPrivateKey key) {
                return PlaceholderCertificate.of(alias, key);
            }
        }
        return certificate;
    }

    /** The login protects the keys, so an entry needs no password. */
    @Override
    public KeyStore.Entry engineGetEntry(String alias, KeyStore.ProtectionParameter protection)
            throws UnrecoverableEntryException {
        Key key = engineIsKeyEntry(alias) ? engineGetKey(alias, null) : null;
        Certificate[] chain = certificates.chain(alias);
        if (key instanceof SecretKey secretKey) {
            return new KeyStore.SecretKeyEntry(secretKey);
        } else if (!(key instanceof PrivateKey privateKey)) {
            return chain == null ? null : new KeyStore.TrustedCertificateEntry(chain[0]);
        } else if (chain == null) {
            throw new UnrecoverableEntryException("the key " + alias + " has no certificate, which a PrivateKeyEntry"
                    + " needs: call getKey, or give it one with keytool -selfcert or -importcert");
        } else {
            return new KeyStore.PrivateKeyEntry(privateKey, chain);
        }
    }

    @Override
    public void engineSetEntry(String alias, KeyStore.Entry entry, KeyStore.ProtectionParameter protection)
            throws KeyStoreException {
        super.engineSetEntry(alias, entry, entry instanceof KeyStore.TrustedCertificateEntry
                ? protection : new KeyStore.PasswordProtection(new char[0]));
    }

    @Override
    public Certificate[] engineGetCertificateChain(String alias) {
        return certificates.chain(alias);
    }

    @Override
    public String engineGetCertificateAlias(Certificate certificate) {
        return certificates.alias(certificate);
    }

    /** The certificate's date. A key's is unknown. */
    @Override
    public Date engineGetCreationDate(String alias) {
        return engineContainsAlias(alias) ? certificates.date(alias) : null;
    }

    /**
     * A private key comes with its certificates. One from elsewhere is imported. One that is in the HSM gets the alias
     * for its label; but a key that others may know by its label keeps that until {@link #engineStore}, because
     * libraries put keys into scratch stores.
     */
    @Override
    public synchronized void engineSetKeyEntry(String alias, Key key, char[] password, Certificate[] chain)
            throws KeyStoreException {
        if (key instanceof PrivateKey && (chain == null || chain.length == 0)) {
            throw new KeyStoreException("cannot store a private key without its certificate chain");
        }
        UnsavedEntry entry;
        try {
            boolean needsLabel = needsLabel(alias, key, unsaved);
            // Another key keeps the label until the store renames it.
            boolean mustWait = needsLabel && !search.entries(alias).isEmpty();
            if (!(key instanceof HsmKey ours)) {
                Template template = mustWait ? new Template() : KeySearch.labelled(alias);
                entry = new UnsavedEntry(Import.any(hsm, key, template), mustWait);
            } else if (needsLabel && !mustWait && (ours.isNew() || ours.label().isEmpty())) {
                rename(ours, alias);
                entry = new UnsavedEntry(ours, false);
            } else {
                entry = new UnsavedEntry(ours, needsLabel);
            }
        } catch (InvalidKeyException | HsmException | IllegalArgumentException | IllegalStateException e) {
            throw new KeyStoreException(e.getMessage(), e);
        }
        unsaved.remove(alias);
        unsaved.put(alias, entry);
        if (chain != null) {
            certificates.set(alias, chain);
        } else {
            certificates.remove(alias);
        }
    }

    /** Whether the key lacks this label. Another key must not have it, unless a pending entry will rename that one. */
    private boolean needsLabel(String alias, Key key, Map<String, UnsavedEntry> pending) throws KeyStoreException {
        List<HsmKey> labelled = search.entries(alias);
        if (labelled.isEmpty()) {
            return true;
        } else if (labelled.stream().anyMatch(found -> found.isSameKey(key))
                || search.privateVersions(alias).stream().anyMatch(found -> found.isSameKey(key))) {
            return false;
        }
        pending.forEach((other, entry) -> {
            if (entry.needsRename && !other.equals(alias)) {
                labelled.remove(entry.key);
            }
        });
        if (!labelled.isEmpty()) {
            throw new KeyStoreException("another key already has the label " + alias);
        }
        return true;
    }

    /** Renames the key with its other versions. */
    private static void rename(HsmKey key, String label) {
        // Another provider's handle would name an unrelated key here.
        KeySearch search = new KeySearch(key.hsm());
        String old = key.label();
        boolean wasKnown = !old.isEmpty() && key.isTokenKey();
        Set<HsmKey> versions = new LinkedHashSet<>(List.of(key));
        if (wasKnown && key instanceof PrivateKey && search.entries(old).size() == 1) {
            versions.addAll(search.privateVersions(old));
        }
        for (HsmKey version : versions) {
            key.hsm().change(version.handle(), KeySearch.labelled(label));
        }
        if (wasKnown) {
            Warnings.log("the key " + Warnings.quote(old) + " in the HSM was renamed to " + Warnings.quote(label)
                    + ", because a key has one alias. Programs that use the old label no longer find it.");
        }
    }

    @Override
    public void engineSetKeyEntry(String alias, byte[] key, Certificate[] chain) throws KeyStoreException {
        throw new KeyStoreException("cannot store an encoded key: pass a Key object");
    }

    /** A key's alias takes only the key's first certificate this way. */
    @Override
    public synchronized void engineSetCertificateEntry(String alias, Certificate certificate) throws KeyStoreException {
        List<HsmKey> keys = find(alias);
        if (!keys.isEmpty() && certificate.equals(certificates.get(alias))) {
            return;
        } else if (!keys.isEmpty() && (certificates.get(alias) != null
                || keys.stream().noneMatch(key -> key.isOf(certificate.getPublicKey())))) {
            throw new KeyStoreException("the alias " + alias + " is a key's: call setKeyEntry to replace its chain");
        }
        certificates.set(alias, new Certificate[] {certificate});
    }

    /** Takes the certificates away. The key stays: {@code Destroyable.destroy} deletes it. */
    @Override
    public synchronized void engineDeleteEntry(String alias) throws KeyStoreException {
        certificates.delete(alias);
        unsaved.remove(alias);
    }

    @Override
    public synchronized void engineStore(OutputStream out, char[] password)
            throws IOException, NoSuchAlgorithmException, CertificateException {
        // A key has one label, so its last alias counts.
        List<String> aliases = new ArrayList<>(unsaved.keySet());
        Collections.reverse(aliases);
        for (String alias : aliases) {
            saveInOrder(alias, aliases, new HashSet<>());
        }
        certificates.store(out, password);
    }

    /** Saves the entry, after that of any key that still has its label. */
    private void saveInOrder(String alias, List<String> aliases, Set<String> waiting) throws IOException {
        UnsavedEntry entry = unsaved.get(alias);
        if (entry == null || !waiting.add(alias)) {
            return;
        }
        List<HsmKey> holders = entry.needsRename ? search.entries(alias) : List.of();
        for (String other : holders.isEmpty() ? List.<String>of() : aliases) {
            UnsavedEntry first = unsaved.get(other);
            if (first != null && !first.key.equals(entry.key) && holders.contains(first.key)) {
                saveInOrder(other, aliases, waiting);
            }
        }
        save(alias, entry);
        unsaved.values().removeIf(other -> other.key.equals(entry.key));
    }

    private void save(String alias, UnsavedEntry entry) throws IOException {
        try {
            if (entry.key.isDestroyed()) {
                certificates.remove(alias);
                return;
            }
            if (entry.needsRename && needsLabel(alias, entry.key, Map.of())) {
                rename(entry.key, alias);
            }
            entry.key.persist();
        } catch (KeyStoreException e) {
            throw new IOException(e.getMessage() + ": call deleteEntry, and choose another alias", e);
        } catch (HsmException e) {
            if (!Ck.isInvalidHandle(e.status())) {
                throw e;
            }
            unsaved.remove(alias);
            throw new IOException("the key " + alias + " was deleted, or went with a logout, before it was saved:"
                    + " set it again, or call store again to save the rest", e);
        }
    }

    @Override
    public synchronized void engineLoad(InputStream in, char[] password)
            throws IOException, NoSuchAlgorithmException, CertificateException {
        unsaved.clear();
        certificates.load(in, password);
    }
}
