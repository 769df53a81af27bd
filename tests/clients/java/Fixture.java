package strongroom.jce;

import com.amazonaws.cloudhsm.jce.provider.CloudHsmProvider;
import com.amazonaws.cloudhsm.jce.provider.attributes.KeyAttribute;
import com.amazonaws.cloudhsm.jce.provider.attributes.KeyPairAttributesMapBuilder;
import java.math.BigInteger;
import java.nio.charset.StandardCharsets;
import java.security.KeyPair;
import java.security.KeyPairGenerator;
import java.security.KeyStore;
import java.security.PrivateKey;
import java.security.Provider;
import java.security.PublicKey;
import java.security.Security;
import java.security.cert.Certificate;
import java.security.cert.X509Certificate;
import java.util.Date;
import java.util.HashMap;
import java.util.Locale;
import java.util.Map;
import java.util.UUID;
import javax.crypto.KeyGenerator;
import javax.crypto.SecretKey;
import javax.net.ssl.SSLContext;
import javax.net.ssl.TrustManagerFactory;
import org.bouncycastle.asn1.x500.X500Name;
import org.bouncycastle.cert.jcajce.JcaX509CertificateConverter;
import org.bouncycastle.cert.jcajce.JcaX509v3CertificateBuilder;
import org.bouncycastle.operator.jcajce.JcaContentSignerBuilder;

/** A token key as an application finds it: by its label, with a certificate. */
record Fixture(String alias, KeyStore store, PrivateKey key, X509Certificate certificate) {
    static final char[] PASSWORD = "changeit".toCharArray();
    static final byte[] MESSAGE = "a message of some length".getBytes(StandardCharsets.UTF_8);
    static final Provider PROVIDER = open();

    private static final Map<String, Fixture> MADE = new HashMap<>();

    interface Body {
        void run() throws Exception;
    }

    private static Provider open() {
        try {
            Provider provider = new CloudHsmProvider();
            Security.insertProviderAt(provider, Boolean.getBoolean("providerFirst") ? 1 : 0);
            return provider;
        } catch (Exception e) {
            throw new AssertionError(e);
        }
    }

    /** The key is looked up anew, so it follows the settings. */
    static Fixture of(String algorithm) throws Exception {
        if (!MADE.containsKey(algorithm)) {
            MADE.put(algorithm, make(algorithm));
        }
        Fixture made = MADE.get(algorithm);
        return new Fixture(made.alias, made.store, (PrivateKey) made.store.getKey(made.alias, PASSWORD), made.certificate);
    }

    private static Fixture make(String algorithm) throws Exception {
        String alias = algorithm.toLowerCase(Locale.ROOT) + "-" + UUID.randomUUID();
        KeyPairGenerator generator = KeyPairGenerator.getInstance(algorithm, PROVIDER);
        generator.initialize(new KeyPairAttributesMapBuilder().withPrivate(KeyAttribute.EXTRACTABLE, false)
                .withPrivate(KeyAttribute.DERIVE, algorithm.equals("EC")).build());
        KeyPair pair = generator.generateKeyPair();
        X500Name name = new X500Name("CN=localhost");
        Date now = new Date();
        String signature = Map.of("RSA", "SHA256withRSA", "EC", "SHA256withECDSA").getOrDefault(algorithm, algorithm);
        X509Certificate certificate = new JcaX509CertificateConverter().getCertificate(new JcaX509v3CertificateBuilder(
                name, BigInteger.ONE, new Date(now.getTime() - 60_000), new Date(now.getTime() + 86_400_000), name, pair.getPublic())
                .build(new JcaContentSignerBuilder(signature).setProvider(PROVIDER).build(pair.getPrivate())));
        KeyStore store = KeyStore.getInstance("CloudHSM");
        store.load(null, null);
        store.setKeyEntry(alias, pair.getPrivate(), PASSWORD, new Certificate[] {certificate});
        store.store(null, null);
        return new Fixture(alias, store, pair.getPrivate(), certificate);
    }

    static SecretKey secretKey(String algorithm) throws Exception {
        return KeyGenerator.getInstance(algorithm, PROVIDER).generateKey();
    }

    static void with(String setting, Body body) throws Exception {
        System.setProperty("strongroom.jce." + setting, "true");
        try {
            body.run();
        } finally {
            System.clearProperty("strongroom.jce." + setting);
        }
    }

    PublicKey publicKey() {
        return certificate.getPublicKey();
    }

    /** Trusts the certificate, and has no key. */
    SSLContext clientContext() throws Exception {
        KeyStore trusted = KeyStore.getInstance("PKCS12");
        trusted.load(null, null);
        trusted.setCertificateEntry("server", certificate);
        TrustManagerFactory trust = TrustManagerFactory.getInstance("PKIX");
        trust.init(trusted);
        SSLContext context = SSLContext.getInstance("TLS");
        context.init(null, trust.getTrustManagers(), null);
        return context;
    }
}
