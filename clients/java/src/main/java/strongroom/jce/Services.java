package strongroom.jce;

import com.amazonaws.cloudhsm.jce.provider.CloudHsmProvider;
import java.security.Key;
import java.security.Provider;
import java.util.ArrayList;
import java.util.List;
import java.util.function.Function;
import strongroom.jce.HsmSignature.Family;

/** The one table of what the provider offers: service, name, other names, and its factory. */
public final class Services {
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
        all.generators();
        all.signatures();
        all.ciphers();
        all.factories();
        all.others();
        return all.services;
    }

    private void add(String type, String algorithm, Function<Hsm, Object> make, String... aliases) {
        services.add(new Service(provider, type, algorithm, List.of(aliases), hsm, make));
    }

    private void generators() {
        String generator = "KeyGenerator";
        add(generator, "AES", h -> new SecretKeyGenerator(h, Ck.CKK_AES, 256));
        add(generator, "DESede", h -> new SecretKeyGenerator(h, Ck.CKK_DES3, 192), "TripleDES");
        add(generator, "GenericSecret", h -> new SecretKeyGenerator(h, Ck.CKK_GENERIC_SECRET, 256));
        for (Hash hash : Hash.values()) {
            add(generator, "Hmac" + hash, h -> new SecretKeyGenerator(h, Ck.CKK_GENERIC_SECRET, 8 * hash.length));
        }
        String pairs = "KeyPairGenerator";
        add(pairs, "RSA", h -> new PairGenerator(h, Ck.CKK_RSA));
        add(pairs, "EC", h -> new PairGenerator(h, Ck.CKK_EC));
        add(pairs, "EdDSA", h -> new PairGenerator(h, Ck.CKK_EC_EDWARDS), "Ed25519");
        add(pairs, "ML-DSA", h -> new PairGenerator(h, Ck.CKK_ML_DSA));
    }

    private void signature(String algorithm, Family family, Hash hash, String... aliases) {
        add("Signature", algorithm, h -> new HsmSignature(h, family, hash), aliases);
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
        signature("EdDSA", Family.ED25519, null);
        signature("Ed25519", Family.ED25519, null);
        signature("Ed25519ph", Family.ED25519PH, Hash.SHA512);
        signature("ML-DSA", Family.ML_DSA, null, "ML-DSA-44", "ML-DSA-65", "ML-DSA-87");
        signature("ML-DSA-EXTERNAL-MU", Family.ML_DSA_MU, null);
    }

    private void cipher(String algorithm, Function<Hsm, Object> make) {
        add("Cipher", algorithm, make);
    }

    private void block(String algorithm, BlockCipher.Kind kind) {
        cipher(algorithm + "/NoPadding", h -> new BlockCipher(h, kind, false));
        if (kind != BlockCipher.Kind.AES_CTR) {
            cipher(algorithm + "/PKCS5Padding", h -> new BlockCipher(h, kind, true));
        }
    }

    private void ciphers() {
        cipher("AES/GCM/NoPadding", GcmCipher::new);
        block("AES/ECB", BlockCipher.Kind.AES_ECB);
        block("AES/CBC", BlockCipher.Kind.AES_CBC);
        block("AES/CTR", BlockCipher.Kind.AES_CTR);
        block("DESede/ECB", BlockCipher.Kind.DES3_ECB);
        block("DESede/CBC", BlockCipher.Kind.DES3_CBC);
        cipher("RSA/ECB/NoPadding", h -> new RsaCipher(h, Ck.CKM_RSA_X_509, null));
        cipher("RSA/ECB/PKCS1Padding", h -> new RsaCipher(h, Ck.CKM_RSA_PKCS, null));
        oaep("RSA/ECB", Ck.CKM_RSA_PKCS_OAEP);
        oaep("RSAAESWrap/ECB", Ck.CKM_RSA_AES_KEY_WRAP);
        cipher("AESWrap/ECB/NoPadding", h -> new KeyWrapCipher(h, Ck.CKM_CLOUDHSM_AES_KEY_WRAP_NO_PAD));
        cipher("AESWrap/ECB/PKCS5Padding", h -> new KeyWrapCipher(h, Ck.CKM_CLOUDHSM_AES_KEY_WRAP_PKCS5_PAD));
        cipher("AESWrap/ECB/ZeroPadding", h -> new KeyWrapCipher(h, Ck.CKM_CLOUDHSM_AES_KEY_WRAP_ZERO_PAD));
    }

    private void oaep(String algorithm, long mechanism) {
        cipher(algorithm + "/OAEPPadding", h -> new RsaCipher(h, mechanism, Hash.SHA1));
        for (Hash hash : Hash.values()) {
            cipher(algorithm + "/OAEPWith" + hash.algorithm + "ANDMGF1Padding", h -> new RsaCipher(h, mechanism, hash));
        }
    }

    private void factories() {
        add("KeyFactory", "RSA", h -> new PairFactory(h, Ck.CKK_RSA, "RSA"));
        add("KeyFactory", "EC", h -> new PairFactory(h, Ck.CKK_EC, "EC"));
        add("KeyFactory", "EdDSA", h -> new PairFactory(h, Ck.CKK_EC_EDWARDS, "EdDSA"), "Ed25519");
        add("KeyFactory", "ML-DSA", h -> new PairFactory(h, Ck.CKK_ML_DSA, "ML-DSA"));
        add("SecretKeyFactory", "AES", h -> new SecretFactory(h, Ck.CKK_AES));
        add("SecretKeyFactory", "DESede", h -> new SecretFactory(h, Ck.CKK_DES3), "TripleDES");
        add("SecretKeyFactory", "GenericSecret", h -> new SecretFactory(h, Ck.CKK_GENERIC_SECRET));
        for (Hash hash : Hash.values()) {
            add("SecretKeyFactory", "Hmac" + hash, h -> new SecretFactory(h, Ck.CKK_GENERIC_SECRET));
            add("KeyAgreement", "ECDHwithX963" + hash + "KDF", h -> new EcdhKeyAgreement(h, hash));
        }
        add("KeyAgreement", "ECDH", h -> new EcdhKeyAgreement(h, null));
    }

    private void others() {
        add("Mac", "AESCMAC", h -> new HsmMac(h, null));
        for (Hash hash : Hash.values()) {
            add("Mac", "Hmac" + hash, h -> new HsmMac(h, hash));
            add("MessageDigest", hash.algorithm, h -> new LocalDigest(hash));
        }
        add("KeyStore", "CloudHSM", HsmKeyStore::new);
        add("SecureRandom", "AES-CTR-DRBG", HsmRandom::new);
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
        public Object newInstance(Object parameter) {
            return make.apply(hsm);
        }

        @Override
        public boolean supportsParameter(Object parameter) {
            return parameter instanceof Key && parameter instanceof HsmKey key && key.hsm() == hsm;
        }
    }
}
