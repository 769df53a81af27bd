import com.amazonaws.cloudhsm.jce.provider.CloudHsmProvider;
import com.amazonaws.cloudhsm.jce.provider.attributes.KeyAttribute;
import com.amazonaws.cloudhsm.jce.provider.attributes.KeyAttributesMapBuilder;
import com.amazonaws.cloudhsm.jce.provider.attributes.KeyPairAttributesMapBuilder;
import java.security.*;
import java.security.spec.*;
import java.util.Arrays;
import java.util.HexFormat;
import java.util.List;
import java.util.concurrent.Callable;
import javax.crypto.*;
import javax.crypto.spec.SecretKeySpec;

/**
 * ML-KEM between the HSM and the provider that the argument names. It is not among the JUnit tests, because those
 * compile without the KEM API.
 */
public class MlKemCheck {
    private static final String HSM = "CloudHSM";
    private static String peer;

    public static void main(String[] args) throws Exception {
        Security.addProvider(new CloudHsmProvider());
        peer = args[0];
        for (String set : List.of("ML-KEM-512", "ML-KEM-768", "ML-KEM-1024")) {
            secretsAgree(set, HSM, peer);
            secretsAgree(set, peer, HSM);
        }
        KeyPair pair = KeyPairGenerator.getInstance("ML-KEM", HSM).generateKeyPair();
        aesKeyStaysInTheHsm(pair);
        badInputIsRefused(pair);
        keysAreFoundByLabel();
        if (!peer.equals(HSM)) {
            importedSeedGivesThePeersKey();
        }
        System.out.println("ML-KEM: done");
    }

    static void secretsAgree(String set, String sender, String receiver) throws Exception {
        KeyPairGenerator generator = KeyPairGenerator.getInstance("ML-KEM", receiver);
        generator.initialize(new NamedParameterSpec(set));
        KeyPair pair = generator.generateKeyPair();
        KeySpec encoded = new X509EncodedKeySpec(pair.getPublic().getEncoded());
        // Java chooses the provider by the key.
        KEM.Decapsulator decapsulator = KEM.getInstance("ML-KEM").newDecapsulator(pair.getPrivate());
        check(decapsulator.providerName().equals(receiver));
        for (PublicKey key : List.of(pair.getPublic(), KeyFactory.getInstance(set, sender).generatePublic(encoded))) {
            KEM.Encapsulated sent = KEM.getInstance(set, sender).newEncapsulator(key).encapsulate();
            byte[] secret = sent.key().getEncoded();
            byte[] ciphertext = sent.encapsulation();
            check(secret.length == decapsulator.secretSize());
            check(Arrays.equals(secret, decapsulator.decapsulate(ciphertext).getEncoded()));
            byte[] part = decapsulator.decapsulate(ciphertext, 5, 9, "Generic").getEncoded();
            check(Arrays.equals(Arrays.copyOfRange(secret, 5, 9), part));
            ciphertext[0] ^= 1;
            check(!Arrays.equals(secret, decapsulator.decapsulate(ciphertext).getEncoded()));
        }
    }

    static void aesKeyStaysInTheHsm(KeyPair pair) throws Exception {
        KEM kem = KEM.getInstance("ML-KEM-768", HSM);
        KEM.Decapsulator decapsulator = kem.newDecapsulator(pair.getPrivate());
        for (int length : new int[] {16, 32}) {
            KEM.Encapsulated sent = kem.newEncapsulator(pair.getPublic()).encapsulate(0, length, "AES");
            byte[] secret = decapsulator.decapsulate(sent.encapsulation()).getEncoded();
            for (Key key : List.of(sent.key(), decapsulator.decapsulate(sent.encapsulation(), 0, length, "AES"))) {
                check(key.getEncoded() == null);
                check(Arrays.equals(encrypt(key), encrypt(new SecretKeySpec(secret, 0, length, "AES"))));
            }
        }
    }

    static void keysAreFoundByLabel() throws Exception {
        KeyPairGenerator generator = KeyPairGenerator.getInstance("ML-KEM-1024", HSM);
        generator.initialize(new KeyPairAttributesMapBuilder().withPrivate(KeyAttribute.LABEL, "kem")
                .withPrivate(KeyAttribute.TOKEN, true).withPrivate(KeyAttribute.EXTRACTABLE, false).build());
        PublicKey publicKey = generator.generateKeyPair().getPublic();
        KEM.Encapsulated sent = KEM.getInstance("ML-KEM-1024", peer).newEncapsulator(publicKey).encapsulate();
        KeyStore store = KeyStore.getInstance(HSM);
        store.load(null, null);
        PrivateKey key = (PrivateKey) store.getKey("kem", null);
        KEM kem = KEM.getInstance("ML-KEM");
        check(kem.newDecapsulator(key).decapsulate(sent.encapsulation()).equals(sent.key()));
        var attributes = new KeyAttributesMapBuilder().put(KeyAttribute.LABEL, "shared").build();
        SecretKey shared = kem.newDecapsulator(key, attributes).decapsulate(sent.encapsulation());
        check(shared.getEncoded() == null && shared.equals(store.getKey("shared", null)));
        key.destroy();
    }

    static void importedSeedGivesThePeersKey() throws Exception {
        KeyPairGenerator generator = KeyPairGenerator.getInstance("ML-KEM", peer);
        generator.initialize(new NamedParameterSpec("ML-KEM-768"), new SecureRandom() {
            @Override
            public void nextBytes(byte[] seed) {
                Arrays.fill(seed, (byte) 7);
            }
        });
        KEM kem = KEM.getInstance("ML-KEM");
        KEM.Encapsulated sent = kem.newEncapsulator(generator.generateKeyPair().getPublic()).encapsulate();
        byte[] pkcs8 = HexFormat.of().parseHex("3054020100300b060960864801650304040204428040" + "07".repeat(64));
        PrivateKey key = KeyFactory.getInstance("ML-KEM", HSM).generatePrivate(new PKCS8EncodedKeySpec(pkcs8));
        check(kem.newDecapsulator(key).decapsulate(sent.encapsulation()).equals(sent.key()));
    }

    static void badInputIsRefused(KeyPair pair) throws Exception {
        KEM kem = KEM.getInstance("ML-KEM-512", HSM);
        refused(InvalidKeyException.class, "but got ML-KEM-768", () -> kem.newDecapsulator(pair.getPrivate()));
        PublicKey ec = KeyPairGenerator.getInstance("EC", HSM).generateKeyPair().getPublic();
        refused(InvalidKeyException.class, "but got EC", () -> kem.newEncapsulator(ec));
        KEM.Decapsulator decapsulator = KEM.getInstance("ML-KEM").newDecapsulator(pair.getPrivate());
        refused(DecapsulateException.class, "expected 1088 bytes", () -> decapsulator.decapsulate(new byte[1087]));
        refused(UnsupportedOperationException.class, "start at 0",
                () -> decapsulator.decapsulate(new byte[1088], 16, 32, "AES"));
        KeyFactory factory = KeyFactory.getInstance("ML-KEM", HSM);
        byte[] encoded = pair.getPublic().getEncoded();
        for (int length = 0; length < encoded.length; length++) {
            byte[] part = Arrays.copyOf(encoded, length);
            refused(InvalidKeySpecException.class, "X.509", () -> factory.generatePublic(new X509EncodedKeySpec(part)));
            refused(InvalidKeySpecException.class, "seed", () -> factory.generatePrivate(new PKCS8EncodedKeySpec(part)));
        }
        // Coefficients above the modulus (FIPS 203, section 7.2).
        Arrays.fill(encoded, 100, 110, (byte) 0xff);
        refused(InvalidKeySpecException.class, "key", () -> factory.generatePublic(new X509EncodedKeySpec(encoded)));
    }

    private static byte[] encrypt(Key key) throws Exception {
        Cipher cipher = Cipher.getInstance("AES/ECB/NoPadding");
        cipher.init(Cipher.ENCRYPT_MODE, key);
        return cipher.doFinal(new byte[16]);
    }

    private static void refused(Class<?> type, String cause, Callable<?> call) throws Exception {
        try {
            call.call();
        } catch (Exception e) {
            if (type.isInstance(e) && e.getMessage().contains(cause)) {
                return;
            }
            throw e;
        }
        throw new AssertionError("expected " + type.getName());
    }

    private static void check(boolean condition) {
        if (!condition) {
            throw new AssertionError();
        }
    }
}
