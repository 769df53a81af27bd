package strongroom.jce;

import com.amazonaws.cloudhsm.jce.provider.attributes.KeyAttribute;
import com.amazonaws.cloudhsm.jce.provider.attributes.KeyAttributesMap;
import com.amazonaws.cloudhsm.jce.provider.attributes.KeyReferenceSpec;
import com.amazonaws.cloudhsm.jce.provider.attributes.KeyType;
import com.amazonaws.cloudhsm.jce.provider.attributes.ObjectClassType;
import java.io.IOException;
import java.io.InputStream;
import java.io.OutputStream;
import java.nio.charset.StandardCharsets;
import java.security.InvalidKeyException;
import java.security.Key;
import java.security.KeyStore;
import java.security.KeyStoreException;
import java.security.KeyStoreSpi;
import java.security.NoSuchAlgorithmException;
import java.security.PrivateKey;
import java.security.UnrecoverableKeyException;
import java.security.cert.Certificate;
import java.security.cert.CertificateException;
import java.security.spec.InvalidKeySpecException;
import java.security.spec.KeySpec;
import java.util.ArrayList;
import java.util.Collections;
import java.util.Date;
import java.util.Enumeration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.TreeMap;
import java.util.TreeSet;

/**
 * The key store of type {@code CloudHSM}: keys are those in the HSM, by their labels; certificates are in a PKCS#12
 * file. A key that is set becomes one that outlives the program when the store is saved.
 */
public final class HsmKeyStore extends KeyStoreSpi {
    private final Hsm hsm;
    private final CertificateFile certificates = new CertificateFile();
    /** Set, and not saved yet. Guarded by {@code this}. */
    private final Map<String, HsmKey> unsaved = new HashMap<>();

    HsmKeyStore(Hsm hsm) {
        this.hsm = hsm;
    }

    private static Template labelled(String label) {
        return new Template().add(Ck.CKA_LABEL, label.getBytes(StandardCharsets.UTF_8));
    }

    /** Private and secret keys of a label, or with {@code publicToo} public ones if there are no others. */
    private List<HsmKey> find(String label, boolean publicToo) {
        List<HsmKey> found = find(label, ObjectClassType.PRIVATE_KEY, ObjectClassType.SECRET_KEY);
        return found.isEmpty() && publicToo ? find(label, ObjectClassType.PUBLIC_KEY) : found;
    }

    private List<HsmKey> find(String label, ObjectClassType... types) {
        List<HsmKey> found = new ArrayList<>();
        for (ObjectClassType type : types) {
            found.addAll(find(labelled(label).add(Ck.CKA_CLASS, type.number())));
        }
        return found;
    }

    /** Passes over certificates and data objects, which may have a key's label or id. */
    private List<HsmKey> find(Template search) {
        List<HsmKey> found = new ArrayList<>();
        for (long handle : hsm.find(search.add(Ck.CKA_PRIVATE, new byte[] {1}))) {
            HsmKey key = Keys.lookUp(hsm, handle);
            if (key != null) {
                found.add(key);
            }
        }
        return found;
    }

    /** The private keys of a label, with the versions that a rotation has replaced. */
    private List<HsmKey> privateVersions(String label) {
        return find(labelled(label).add(Ck.CKA_CLASS, ObjectClassType.PRIVATE_KEY.number())
                .add(Ck.CKA_STRONGROOM_VERSION, new byte[0]));
    }

    /** If the alias has a certificate, this is the version of the key that the certificate is for. */
    @Override
    public Key engineGetKey(String alias, char[] password) throws UnrecoverableKeyException {
        List<HsmKey> found = find(alias, true);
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
            matching = privateVersions(alias);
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
            List<Key> found = getKeys(said);
            if (found.size() > 1) {
                throw new InvalidKeySpecException(found.size() + " keys match: narrow the search");
            }
            return found.isEmpty() ? null : found.get(0);
        }
    }

    /** All keys that match the attributes. */
    public List<Key> getKeys(KeyAttributesMap said) {
        List<Key> found = new ArrayList<>(find(new Template(said)));
        if (said.get(KeyAttribute.KEY_TYPE) == KeyType.EC) {
            // Ed25519 has a type of its own in PKCS#11.
            Template edwards = new Template(said);
            edwards.remove(Ck.CKA_KEY_TYPE);
            found.addAll(find(edwards.add(Ck.CKA_KEY_TYPE, Ck.CKK_EC_EDWARDS)));
        }
        return found;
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
        Map<String, Integer> counts = new TreeMap<>();
        for (ObjectClassType type : List.of(ObjectClassType.PRIVATE_KEY, ObjectClassType.SECRET_KEY)) {
            for (byte[] label : hsm.values(new Template().add(Ck.CKA_CLASS, type.number()), Ck.CKA_LABEL)) {
                counts.merge(new String(label, StandardCharsets.UTF_8), 1, Integer::sum);
            }
        }
        Set<String> aliases = new TreeSet<>(certificates.aliases());
        counts.forEach((label, count) -> {
            if (count == 1 && !label.isEmpty()) {
                aliases.add(label);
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
        return certificates.get(alias) != null || hsm.find(labelled(alias)).length > 0;
    }

    @Override
    public boolean engineIsKeyEntry(String alias) {
        return !find(alias, false).isEmpty();
    }

    @Override
    public boolean engineIsCertificateEntry(String alias) {
        return certificates.get(alias) != null && !engineIsKeyEntry(alias);
    }

    /** A private key counts with or without a certificate. */
    @Override
    public boolean engineEntryInstanceOf(String alias, Class<? extends KeyStore.Entry> type) {
        List<HsmKey> keys = find(alias, false);
        if (keys.isEmpty()) {
            return type == KeyStore.TrustedCertificateEntry.class && certificates.get(alias) != null;
        }
        return type == (keys.get(0) instanceof PrivateKey
                ? KeyStore.PrivateKeyEntry.class : KeyStore.SecretKeyEntry.class);
    }

    @Override
    public Certificate engineGetCertificate(String alias) {
        return certificates.get(alias);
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
        return certificates.date(alias);
    }

    /**
     * A private key comes with its certificates. One from elsewhere is brought into the HSM; a key that is already
     * there gets the alias for its label.
     */
    @Override
    public synchronized void engineSetKeyEntry(String alias, Key key, char[] password, Certificate[] chain)
            throws KeyStoreException {
        if (key instanceof PrivateKey && (chain == null || chain.length == 0)) {
            throw new KeyStoreException("cannot store a private key without its certificate chain");
        }
        List<HsmKey> there = find(alias, false);
        try {
            if (!there.isEmpty() && there.stream().noneMatch(found -> found.isSameKey(key))
                    && privateVersions(alias).stream().noneMatch(found -> found.isSameKey(key))) {
                throw new KeyStoreException("another key already has the label " + alias);
            }
            if (key instanceof HsmKey ours) {
                if (there.isEmpty()) {
                    // Another provider's handle would name an unrelated key here.
                    ours.hsm().change(ours.handle(), labelled(alias));
                }
                unsaved.put(alias, ours);
            } else {
                unsaved.put(alias, Import.any(hsm, key, labelled(alias)));
            }
        } catch (InvalidKeyException | HsmException e) {
            throw new KeyStoreException(e.getMessage(), e);
        }
        if (chain != null) {
            certificates.set(alias, chain);
        }
    }

    @Override
    public void engineSetKeyEntry(String alias, byte[] key, Certificate[] chain) throws KeyStoreException {
        throw new KeyStoreException("cannot store an encoded key: pass a Key object");
    }

    @Override
    public synchronized void engineSetCertificateEntry(String alias, Certificate certificate) throws KeyStoreException {
        certificates.set(alias, new Certificate[] {certificate});
    }

    /** Takes the certificates away. The key stays: {@code Destroyable.destroy} deletes it. */
    @Override
    public synchronized void engineDeleteEntry(String alias) throws KeyStoreException {
        certificates.remove(alias);
        unsaved.remove(alias);
    }

    @Override
    public synchronized void engineStore(OutputStream out, char[] password)
            throws IOException, NoSuchAlgorithmException, CertificateException {
        for (HsmKey key : unsaved.values()) {
            key.persist();
        }
        unsaved.clear();
        certificates.store(out, password);
    }

    @Override
    public synchronized void engineLoad(InputStream in, char[] password)
            throws IOException, NoSuchAlgorithmException, CertificateException {
        unsaved.clear();
        certificates.load(in, password);
    }
}
