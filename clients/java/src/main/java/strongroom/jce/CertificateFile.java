package strongroom.jce;

import java.io.IOException;
import java.io.InputStream;
import java.io.OutputStream;
import java.nio.charset.StandardCharsets;
import java.security.KeyStore;
import java.security.KeyStoreException;
import java.security.NoSuchAlgorithmException;
import java.security.ProviderException;
import java.security.cert.Certificate;
import java.security.cert.CertificateException;
import java.util.ArrayList;
import java.util.Collections;
import java.util.Date;
import java.util.HexFormat;
import java.util.List;
import java.util.Locale;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/**
 * The certificates of a key store: an ordinary PKCS#12 file, whose aliases are hexadecimal, as that format does
 * not tell upper case from lower. The issuers of a chain follow with a number: {@code 6b6579}, {@code 6b6579.1}.
 * Entries that other programs made are read under their plain aliases. The file holds no key, and its password
 * protects the certificates against changes.
 */
final class CertificateFile {
    private static final Pattern ENCODED_NAME = Pattern.compile("((?:[0-9a-f]{2})*+)(?:\\.[0-9]+)?");

    private final KeyStore file;

    CertificateFile() {
        try {
            file = KeyStore.getInstance("PKCS12", Jdk.provider("KeyStore", "PKCS12"));
            file.load(null, null);
        } catch (KeyStoreException | IOException | NoSuchAlgorithmException | CertificateException e) {
            throw new ProviderException(e);
        }
    }

    private interface Look<T> {
        T at(KeyStore file) throws KeyStoreException;
    }

    /** The store is always loaded, which is all that reading it requires. */
    private <T> T look(Look<T> look) {
        try {
            return look.at(file);
        } catch (KeyStoreException e) {
            throw new ProviderException(e);
        }
    }

    private static String name(String alias, int place) {
        String name = HexFormat.of().formatHex(alias.getBytes(StandardCharsets.UTF_8));
        return place == 0 ? name : name + "." + place;
    }

    List<String> aliases() {
        List<String> aliases = new ArrayList<>();
        for (String name : Collections.list(look(KeyStore::aliases))) {
            String alias = decode(name);
            if (alias == null ? get(name) != null : !name.contains(".")) {
                aliases.add(alias == null ? name : alias);
            }
        }
        return aliases;
    }

    /** The alias in a name that {@link #name} made; null for any other name, such as {@code 1} or {@code cafe}. */
    private static String decode(String name) {
        Matcher encoded = ENCODED_NAME.matcher(name);
        if (!encoded.matches()) {
            return null;
        }
        String alias = new String(HexFormat.of().parseHex(encoded.group(1)), StandardCharsets.UTF_8);
        // A year, such as 2027, would begin with a space.
        boolean isText = !alias.startsWith(" ")
                && alias.chars().allMatch(c -> !Character.isISOControl(c) || c == '\t' || c == '\n');
        return isText && name(alias, 0).equals(encoded.group(1)) ? alias : null;
    }

    /** The name of the alias's first certificate in the file. */
    private String storedName(String alias) {
        String name = name(alias, 0);
        return decode(alias.toLowerCase(Locale.ROOT)) != null || look(file -> file.containsAlias(name)) ? name : alias;
    }

    Certificate get(String alias) {
        return look(file -> file.getCertificate(storedName(alias)));
    }

    /** Null if there is no certificate. */
    Certificate[] chain(String alias) {
        List<Certificate> chain = new ArrayList<>();
        for (Certificate next; (next = at(alias, chain.size())) != null; ) {
            chain.add(next);
        }
        if (!chain.isEmpty() || get(alias) == null) {
            return chain.isEmpty() ? null : chain.toArray(new Certificate[0]);
        }
        Certificate[] ofKeyEntry = look(file -> file.getCertificateChain(alias));
        return ofKeyEntry == null ? new Certificate[] {get(alias)} : ofKeyEntry;
    }

    private Certificate at(String alias, int place) {
        return look(file -> file.getCertificate(name(alias, place)));
    }

    String alias(Certificate certificate) {
        String name = look(file -> file.getCertificateAlias(certificate));
        return name == null || decode(name) == null ? name : decode(name);
    }

    Date date(String alias) {
        Date date = look(file -> file.getCreationDate(storedName(alias)));
        return date == null ? new Date() : date;
    }

    void set(String alias, Certificate[] chain) throws KeyStoreException {
        remove(alias);
        for (int place = 0; place < chain.length; place++) {
            file.setCertificateEntry(name(alias, place), chain[place]);
        }
    }

    /** A private key that another program put into the file stays: it may be the only copy. */
    void remove(String alias) throws KeyStoreException {
        for (int place = 0; at(alias, place) != null; place++) {
            file.deleteEntry(name(alias, place));
        }
        if (file.isCertificateEntry(storedName(alias))) {
            file.deleteEntry(storedName(alias));
        }
    }

    /** Removes the alias, unless it is such a key's. */
    void delete(String alias) throws KeyStoreException {
        if (file.isKeyEntry(storedName(alias))) {
            throw new KeyStoreException("the file has a private key under the alias " + alias
                    + ", which is not in the HSM: change that entry with the store type PKCS12");
        }
        remove(alias);
    }

    /** Nothing is written if there is no file: {@code keytool -keystore NONE}. */
    void store(OutputStream out, char[] password)
            throws IOException, NoSuchAlgorithmException, CertificateException {
        if (out == null) {
            return;
        }
        try {
            file.store(out, password);
        } catch (KeyStoreException e) {
            throw new IOException(e);
        }
    }

    void load(InputStream in, char[] password) throws IOException, NoSuchAlgorithmException, CertificateException {
        file.load(in, password);
    }
}
