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

/**
 * The certificates of a key store: an ordinary PKCS#12 file, whose aliases are hexadecimal, as that format does
 * not tell upper case from lower. The issuers of a chain follow with a number: {@code 6b6579}, {@code 6b6579.1}.
 */
final class CertificateFile {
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
            if (!name.contains(".")) {
                aliases.add(plain(name));
            }
        }
        return aliases;
    }

    /** A file that another program made may have other aliases. */
    private static String plain(String name) {
        try {
            return new String(HexFormat.of().parseHex(name), StandardCharsets.UTF_8);
        } catch (IllegalArgumentException e) {
            return name;
        }
    }

    Certificate get(String alias) {
        return look(file -> file.getCertificate(name(alias, 0)));
    }

    /** Null if there is no certificate. */
    Certificate[] chain(String alias) {
        List<Certificate> chain = new ArrayList<>();
        for (Certificate next; (next = at(alias, chain.size())) != null; ) {
            chain.add(next);
        }
        return chain.isEmpty() ? null : chain.toArray(new Certificate[0]);
    }

    private Certificate at(String alias, int place) {
        return look(file -> file.getCertificate(name(alias, place)));
    }

    String alias(Certificate certificate) {
        String name = look(file -> file.getCertificateAlias(certificate));
        return name == null ? null : plain(name.replaceFirst("\\..*", ""));
    }

    Date date(String alias) {
        Date date = look(file -> file.getCreationDate(name(alias, 0)));
        return date == null ? new Date() : date;
    }

    void set(String alias, Certificate[] chain) throws KeyStoreException {
        remove(alias);
        for (int place = 0; place < chain.length; place++) {
            file.setCertificateEntry(name(alias, place), chain[place]);
        }
    }

    void remove(String alias) throws KeyStoreException {
        for (int place = 0; at(alias, place) != null; place++) {
            file.deleteEntry(name(alias, place));
        }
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
