package strongroom.jce;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.amazonaws.cloudhsm.jce.provider.attributes.KeyAttribute;
import com.amazonaws.cloudhsm.jce.provider.attributes.KeyPairAttributesMapBuilder;
import java.security.InvalidKeyException;
import java.security.KeyPair;
import java.security.KeyPairGenerator;
import java.security.PrivateKey;
import java.security.PublicKey;
import java.security.Signature;
import java.security.spec.MGF1ParameterSpec;
import java.security.spec.PSSParameterSpec;
import java.util.List;
import org.junit.jupiter.api.Test;

/** Signatures of the HSM, checked against the JDK's own providers. */
class SignatureTest {
    private static final PSSParameterSpec PSS =
            new PSSParameterSpec("SHA-256", "MGF1", MGF1ParameterSpec.SHA256, 32, 1);

    /** Signs by a provider's implementation, or by whichever takes the key if {@code provider} is null. */
    private static byte[] sign(String algorithm, String provider, PrivateKey key, PSSParameterSpec pss)
            throws Exception {
        Signature signer = provider == null
                ? Signature.getInstance(algorithm) : Signature.getInstance(algorithm, provider);
        // The key comes first, because Java chooses the provider by it.
        signer.initSign(key);
        if (pss != null) {
            signer.setParameter(pss);
        }
        signer.update(Cluster.MESSAGE);
        byte[] signature = signer.sign();
        assertEquals("CloudHSM", signer.getProvider().getName());
        return signature;
    }

    private static boolean verify(String algorithm, String provider, PublicKey key, byte[] signature,
            PSSParameterSpec pss) throws Exception {
        Signature verifier = Signature.getInstance(algorithm, provider);
        if (pss != null) {
            verifier.setParameter(pss);
        }
        verifier.initVerify(key);
        verifier.update(Cluster.MESSAGE);
        return verifier.verify(signature);
    }

    /** Each side verifies, and neither takes a signature of something else. */
    private static void check(String algorithm, String jdk, KeyPair pair, PSSParameterSpec pss) throws Exception {
        byte[] signature = sign(algorithm, "CloudHSM", pair.getPrivate(), pss);
        assertTrue(verify(algorithm, "CloudHSM", pair.getPublic(), signature, pss), algorithm);
        signature[signature.length - 1] ^= 1;
        assertFalse(verify(algorithm, "CloudHSM", pair.getPublic(), signature, pss), algorithm);
        signature[signature.length - 1] ^= 1;
        if (jdk != null) {
            assertTrue(verify(algorithm, jdk, pair.getPublic(), signature, pss), algorithm);
        }
    }

    @Test
    void rsaSignaturesAreTheJdksToo() throws Exception {
        KeyPair pair = Cluster.rsa();
        for (String hash : List.of("SHA1", "SHA224", "SHA256", "SHA384", "SHA512")) {
            check(hash + "withRSA", "SunRsaSign", pair, null);
            check(hash + "withRSA/PSS", null, pair, null);
        }
        check("NONEwithRSA", null, pair, null);
        check("RSASSA-PSS", "SunRsaSign", pair, PSS);
    }

    @Test
    void ecdsaSignaturesAreTheJdksToo() throws Exception {
        for (String curve : List.of("secp256r1", "secp384r1", "secp521r1")) {
            KeyPair pair = Cluster.ec(curve);
            check("SHA256withECDSA", "SunEC", pair, null);
            check("SHA512withECDSA", "SunEC", pair, null);
            check("SHA256withECDSAinP1363Format", "SunEC", pair, null);
        }
        // Curves that the JDK does not compute with.
        check("SHA256withECDSA", null, Cluster.ec("secp256k1"), null);
        check("SHA224withECDSA", null, Cluster.ec("secp224r1"), null);
        for (String curve : List.of("brainpoolP256r1", "brainpoolP384r1", "brainpoolP512r1")) {
            check("SHA384withECDSA", null, Cluster.ec(curve), null);
        }
    }

    @Test
    void ed25519SignaturesAreTheJdksToo() throws Exception {
        KeyPair pair = Cluster.pair("EdDSA");
        check("Ed25519", "SunEC", pair, null);
        check("Ed25519ph", null, pair, null);
    }

    @Test
    void mlDsaSigns() throws Exception {
        KeyPair pair = Cluster.pair("ML-DSA");
        check("ML-DSA", null, pair, null);
        assertEquals("X.509", pair.getPublic().getFormat());
    }

    /** The JDK's providers stand first in the list. They must leave the key alone, or fail at the end. */
    @Test
    void aProgramThatNamesNoProviderGetsTheOneThatHasTheKey() throws Exception {
        PrivateKey rsa = Cluster.rsa().getPrivate();
        PrivateKey ec = Cluster.ec("secp256r1").getPrivate();
        sign("SHA256withRSA", null, rsa, null);
        sign("RSASSA-PSS", null, rsa, PSS);
        sign("SHA256withECDSA", null, ec, null);
        sign("Ed25519", null, Cluster.pair("EdDSA").getPrivate(), null);
    }

    @Test
    void aSoftwareKeyIsLeftToTheJdk() throws Exception {
        KeyPair pair = KeyPairGenerator.getInstance("EC", "SunEC").generateKeyPair();
        Signature signer = Signature.getInstance("SHA256withECDSA");
        signer.initSign(pair.getPrivate());
        assertEquals("SunEC", signer.getProvider().getName());
        Signature ours = Signature.getInstance("SHA256withECDSA", "CloudHSM");
        assertThrows(InvalidKeyException.class, () -> ours.initSign(pair.getPrivate()));
        // A public key is no secret: the HSM gets it if the provider is named.
        signer.update(Cluster.MESSAGE);
        assertTrue(verify("SHA256withECDSA", "CloudHSM", pair.getPublic(), signer.sign(), null));
    }

    @Test
    void aKeyThatMayNotSignIsRefusedAtTheBeginning() throws Exception {
        KeyPairGenerator generator = KeyPairGenerator.getInstance("RSA", "CloudHSM");
        generator.initialize(new KeyPairAttributesMapBuilder()
                .withPublic(KeyAttribute.MODULUS_BITS, 2048)
                .withPrivate(KeyAttribute.SIGN, false)
                .build());
        PrivateKey key = generator.generateKeyPair().getPrivate();
        Signature signer = Signature.getInstance("SHA256withRSA", "CloudHSM");
        InvalidKeyException refused = assertThrows(InvalidKeyException.class, () -> signer.initSign(key));
        assertTrue(refused.getMessage().contains("may not sign"), refused.getMessage());
    }
}
