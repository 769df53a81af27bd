package strongroom.jce;

import com.amazonaws.cloudhsm.jce.provider.CloudHsmProvider;
import java.security.Key;
import java.security.NoSuchAlgorithmException;
import java.security.Provider;
import java.util.ArrayList;
import java.util.List;
import java.util.function.Function;
import strongroom.jce.HsmSignature.Family;

/**
 * The one table of what the provider offers: service, name, other names, and its factory. Rows share their lambdas,
 * because the JVM generates a class for each lambda at each start.
 */
public final class Services {
    private static final List<String> ML_DSA = List.of("ML-DSA", "ML-DSA-44", "ML-DSA-65", "ML-DSA-87");
    /** The arc of AES's modes. */
    private static final String AES = "2.16.840.1.101.3.4.1.";

    private final CloudHsmProvider provider;
    private final Hsm hsm;
    private final List<Provider.Service> services = new ArrayList<>();

    private Services(CloudHsmProvider provider, Hsm hsm) {
        this.provider = provider;
        this.hsm = hsm;
    }

    /** All services of a provider with this HSM behind it. */
    public static List<Provider.Service> of(CloudHsmProvider provider, Hsm hsm) {
        Services all = new Services(provider, hsm);
        all.keys();
        all.signatures();
        all.ciphers();
        all.mlKem();
        all.parameters();
        all.others();
        return all.services;
    }

    private void add(String type, String algorithm, Function<Hsm, Object> make, String... aliases) {
        services.add(new Service(provider, type, algorithm, List.of(aliases), hsm, make));
    }

    private void secretKeys(String algorithm, long type, int bits, String... aliases) {
        add("KeyGenerator", algorithm, h -> new SecretKeyGenerator(h, type, bits), aliases);
        add("SecretKeyFactory", algorithm, h -> new SecretFactory(h, type), aliases);
    }

    private void keyPairs(String algorithm, long type, String... aliases) {
        add("KeyPairGenerator", algorithm, h -> new PairGenerator(h, type, algorithm), aliases);
        add("KeyFactory", algorithm, h -> new PairFactory(h, type, algorithm), aliases);
    }

    private void keys() {
        secretKeys("AES", Ck.CKK_AES, 256);
        secretKeys("DESede", Ck.CKK_DES3, 192, "TripleDES");
        secretKeys("GenericSecret", Ck.CKK_GENERIC_SECRET, 256);
        for (Hash hash : Hash.values()) {
            secretKeys("Hmac" + hash, Ck.CKK_GENERIC_SECRET, 8 * hash.length);
        }
        keyPairs("RSA", Ck.CKK_RSA);
        keyPairs("EC", Ck.CKK_EC);
        keyPairs("EdDSA", Ck.CKK_EC_EDWARDS, "Ed25519");
        for (String algorithm : ML_DSA) {
            keyPairs(algorithm, Ck.CKK_ML_DSA);
        }
        add("KeyPairGenerator", "BIP32", Bip32Generator::new);
    }

    private void signature(String algorithm, Family family, Hash hash, String... aliases) {
        add("Signature", algorithm, h -> new HsmSignature(h, algorithm, family, hash), aliases);
    }

    private void signatures() {
        signature("NONEwithRSA", Family.RSA_PKCS, null);
        signature("RSASSA-PSS", Family.RSA_PSS, null);
        signature("NONEwithECDSA", Family.ECDSA, null);
        signature("NONEwithECDSAinP1363Format", Family.ECDSA_PLAIN, null);
        for (Hash hash : Hash.values()) {
            signature(hash + "withRSA", Family.RSA_PKCS, hash);
            signature(hash + "withRSA/PSS", Family.RSA_PSS, hash, hash + "withRSAandMGF1");
            signature(hash + "withECDSA", Family.ECDSA, hash);
            signature(hash + "withECDSAinP1363Format", Family.ECDSA_PLAIN, hash);
        }
        signature("BIP340", Family.SCHNORR, null);
        signature("EdDSA", Family.ED25519, null);
        signature("Ed25519", Family.ED25519, null);
        signature("Ed25519ph", Family.ED25519PH, Hash.SHA512);
        for (String algorithm : ML_DSA) {
            signature(algorithm, Family.ML_DSA, null);
        }
        signature("ML-DSA-EXTERNAL-MU", Family.ML_DSA_MU, null);
    }

    private void cipher(String algorithm, Function<Hsm, Object> make, String... aliases) {
        add("Cipher", algorithm, make, aliases);
    }

    private void block(String algorithm, BlockCipher.Kind kind) {
        cipher(algorithm + "/NoPadding", h -> new BlockCipher(h, kind, false));
        if (kind != BlockCipher.Kind.AES_CTR) {
            cipher(algorithm + "/PKCS5Padding", h -> new BlockCipher(h, kind, true));
        }
    }

    private void rsa(String algorithm, long mechanism, Hash hash) {
        cipher(algorithm, h -> new RsaCipher(h, mechanism, hash));
    }

    private void keyWrap(String algorithm, long mechanism) {
        cipher(algorithm, h -> new KeyWrapCipher(h, mechanism));
    }

    private void ciphers() {
        cipher("AES/GCM/NoPadding", h -> new GcmCipher(h), AES + 6, AES + 26, AES + 46);
        block("AES/ECB", BlockCipher.Kind.AES_ECB);
        block("AES/CBC", BlockCipher.Kind.AES_CBC);
        block("AES/CTR", BlockCipher.Kind.AES_CTR);
        block("DESede/ECB", BlockCipher.Kind.DES3_ECB);
        block("DESede/CBC", BlockCipher.Kind.DES3_CBC);
        rsa("RSA/ECB/NoPadding", Ck.CKM_RSA_X_509, null);
        rsa("RSA/ECB/PKCS1Padding", Ck.CKM_RSA_PKCS, null);
        oaep("RSA/ECB", Ck.CKM_RSA_PKCS_OAEP);
        oaep("RSAAESWrap/ECB", Ck.CKM_RSA_AES_KEY_WRAP);
        keyWrap("AESWrap/ECB/NoPadding", Ck.CKM_CLOUDHSM_AES_KEY_WRAP_NO_PAD);
        keyWrap("AESWrap/ECB/PKCS5Padding", Ck.CKM_CLOUDHSM_AES_KEY_WRAP_PKCS5_PAD);
        keyWrap("AESWrap/ECB/ZeroPadding", Ck.CKM_CLOUDHSM_AES_KEY_WRAP_ZERO_PAD);
    }

    private void oaep(String algorithm, long mechanism) {
        rsa(algorithm + "/OAEPPadding", mechanism, Hash.SHA1);
        for (Hash hash : Hash.values()) {
            rsa(algorithm + "/OAEPWith" + hash.algorithm + "ANDMGF1Padding", mechanism, hash);
        }
    }

    private void mlKem() {
        // Java 21 has the API, and so do later updates of 17.
        boolean hasKemApi = Class.forName(Object.class.getModule(), "javax.crypto.KEMSpi") != null;
        for (String algorithm : List.of("ML-KEM", "ML-KEM-512", "ML-KEM-768", "ML-KEM-1024")) {
            keyPairs(algorithm, Ck.CKK_ML_KEM);
            if (hasKemApi) {
                add("KEM", algorithm, h -> new MlKem(h, algorithm));
            }
        }
    }

    private void parameters(String algorithm, String... aliases) {
        add("AlgorithmParameters", algorithm, h -> new LocalParameters(algorithm), aliases);
    }

    /** CMS libraries ask by object identifier, and go on without parameters if there are none. */
    private void parameters() {
        parameters("OAEP", "1.2.840.113549.1.1.7");
        parameters("RSASSA-PSS", "1.2.840.113549.1.1.10", "PSS");
        parameters("AES", AES + 2, AES + 22, AES + 42);
        parameters("GCM", AES + 6, AES + 26, AES + 46);
        parameters("DESede", "1.2.840.113549.3.7");
    }

    private void others() {
        add("Mac", "AESCMAC", h -> new HsmMac(h, null));
        add("KeyAgreement", "ECDH", h -> new EcdhKeyAgreement(h, null));
        for (Hash hash : Hash.values()) {
            add("Mac", "Hmac" + hash, h -> new HsmMac(h, hash));
            add("KeyAgreement", "ECDHwithX963" + hash + "KDF", h -> new EcdhKeyAgreement(h, hash));
            add("MessageDigest", hash.algorithm, h -> new LocalDigest(hash));
        }
        add("KeyStore", "CloudHSM", HsmKeyStore::new);
        add("SecureRandom", "AES-CTR-DRBG", h -> new HsmRandom(h));
    }

    /** One service. It takes keys of its own HSM, so that programs which name no provider get the right one. */
    private static final class Service extends Provider.Service {
        private final Hsm hsm;
        private final Function<Hsm, Object> make;

        Service(Provider provider, String type, String algorithm, List<String> aliases, Hsm hsm,
                Function<Hsm, Object> make) {
            super(provider, type, algorithm, make.getClass().getName(), aliases, null);
            this.hsm = hsm;
            this.make = make;
        }

        @Override
        public Object newInstance(Object parameter) throws NoSuchAlgorithmException {
            if (Callers.isForJdkKeys(getType())) {
                throw new NoSuchAlgorithmException("the JDK's own keys stay with the JDK's providers");
            }
            return make.apply(hsm);
        }

        @Override
        public boolean supportsParameter(Object parameter) {
            return parameter instanceof Key && parameter instanceof HsmKey key && key.hsm() == hsm;
        }
    }
}
