package strongroom.jce;

import static org.junit.jupiter.api.Assertions.assertArrayEquals;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.amazonaws.cloudhsm.jce.provider.attributes.KeyAttribute;
import com.amazonaws.cloudhsm.jce.provider.attributes.KeyAttributesMapBuilder;
import java.io.ByteArrayOutputStream;
import java.security.InvalidAlgorithmParameterException;
import java.security.InvalidKeyException;
import java.security.Key;
import java.security.KeyFactory;
import java.security.KeyPair;
import java.security.KeyPairGenerator;
import java.security.ProviderException;
import java.security.Signature;
import java.security.SignatureException;
import java.security.spec.InvalidKeySpecException;
import java.security.spec.KeySpec;
import java.security.spec.MGF1ParameterSpec;
import java.security.spec.PSSParameterSpec;
import java.security.spec.X509EncodedKeySpec;
import java.util.List;
import java.util.Map;
import javax.crypto.Cipher;
import javax.crypto.CipherOutputStream;
import javax.crypto.KeyGenerator;
import javax.crypto.Mac;
import javax.crypto.SecretKey;
import javax.crypto.spec.GCMParameterSpec;
import org.junit.jupiter.api.Test;

/** What can't work throws, in a way that no class of the JDK swallows. */
class DataLossTest implements WithCluster {
    private static final int LIMIT = 1 << 20;

    private static SecretKey aes() throws Exception {
        return KeyGenerator.getInstance("AES", "CloudHSM").generateKey();
    }

    private static Cipher cipher(String name, Key key) throws Exception {
        Cipher cipher = Cipher.getInstance(name, "CloudHSM");
        cipher.init(Cipher.ENCRYPT_MODE, key);
        return cipher;
    }

    @Test
    void streamFailsInWriteAndInCloseBeyondTheLimit() throws Exception {
        Map<Cipher, Integer> limits = Map.of(cipher("AES/GCM/NoPadding", aes()), LIMIT,
                cipher("RSA/ECB/OAEPPadding", Cluster.rsa().getPublic()), 256 - 42);
        for (Map.Entry<Cipher, Integer> limit : limits.entrySet()) {
            ByteArrayOutputStream file = new ByteArrayOutputStream();
            CipherOutputStream tooLong = new CipherOutputStream(file, limit.getKey());
            tooLong.write(new byte[limit.getValue()]);
            assertThrows(ProviderException.class, () -> tooLong.write(0));
            assertThrows(ProviderException.class, tooLong::close);
            assertEquals(0, file.size());
            try (CipherOutputStream longest = new CipherOutputStream(file, limit.getKey())) {
                longest.write(new byte[limit.getValue()]);
            }
            assertTrue(file.size() > limit.getValue());
        }
    }

    @Test
    void streamFailsWithTooMuchAssociatedData() throws Exception {
        Cipher cipher = cipher("AES/GCM/NoPadding", aes());
        cipher.updateAAD(new byte[LIMIT]);
        CipherOutputStream stream = new CipherOutputStream(new ByteArrayOutputStream(), cipher);
        stream.write(new byte[LIMIT]);
        assertThrows(ProviderException.class, stream::close);
    }

    @Test
    void ignoredOverflowGivesNoMacOrSignatureOfAPart() throws Exception {
        Mac mac = Mac.getInstance("AESCMAC", "CloudHSM");
        mac.init(aes());
        assertThrows(ProviderException.class, () -> mac.update(new byte[LIMIT + 1]));
        assertThrows(ProviderException.class, mac::doFinal);
        Signature signature = Signature.getInstance("Ed25519", "CloudHSM");
        signature.initSign(Cluster.pair("Ed25519").getPrivate());
        assertThrows(SignatureException.class, () -> signature.update(new byte[LIMIT + 1]));
        assertThrows(SignatureException.class, signature::sign);
    }

    @Test
    void pssRefusesParametersAfterData() throws Exception {
        PSSParameterSpec pss = new PSSParameterSpec("SHA-256", "MGF1", MGF1ParameterSpec.SHA256, 32, 1);
        Signature signature = Signature.getInstance("RSASSA-PSS", "CloudHSM");
        signature.initSign(Cluster.rsa().getPrivate());
        assertThrows(SignatureException.class, () -> signature.update(Cluster.MESSAGE));
        signature.setParameter(pss);
        signature.update(Cluster.MESSAGE);
        assertThrows(ProviderException.class, () -> signature.setParameter(pss));
    }

    @Test
    void ed448KeysAreRefused() throws Exception {
        KeyPair pair = KeyPairGenerator.getInstance("Ed448", "SunEC").generateKeyPair();
        KeyFactory factory = KeyFactory.getInstance("EdDSA", "CloudHSM");
        byte[] encoded = pair.getPublic().getEncoded();
        for (KeySpec spec : List.of(new X509EncodedKeySpec(encoded),
                new KeyAttributesMapBuilder().put(KeyAttribute.EC_POINT, encoded).build())) {
            assertThrows(InvalidKeySpecException.class, () -> factory.generatePublic(spec));
        }
        assertThrows(InvalidKeySpecException.class, () -> factory.generatePrivate(
                new KeyAttributesMapBuilder().put(KeyAttribute.VALUE, pair.getPrivate().getEncoded()).build()));
        assertThrows(InvalidKeyException.class, () -> Signature.getInstance("EdDSA", "CloudHSM").initVerify(pair.getPublic()));
    }

    @Test
    void givenIvIsRefusedOnRequest() throws Exception {
        Cipher cipher = Cipher.getInstance("AES/GCM/NoPadding", "CloudHSM");
        System.setProperty("strongroom.jce.refuseGivenIv", "true");
        try {
            assertThrows(InvalidAlgorithmParameterException.class,
                    () -> cipher.init(Cipher.ENCRYPT_MODE, aes(), new GCMParameterSpec(128, new byte[12])));
            cipher.init(Cipher.ENCRYPT_MODE, aes(), new GCMParameterSpec(128, new byte[0]));
        } finally {
            System.clearProperty("strongroom.jce.refuseGivenIv");
        }
    }

    @Test
    void oaepWithoutAProviderDecryptsItsOwnOutput() throws Exception {
        KeyPair pair = Cluster.rsa();
        String name = "RSA/ECB/OAEPWithSHA-256AndMGF1Padding";
        Cipher unnamed = Cipher.getInstance(name);
        unnamed.init(Cipher.ENCRYPT_MODE, pair.getPublic());
        for (Cipher encryption : List.of(unnamed, cipher(name, pair.getPublic()))) {
            Cipher decryption = Cipher.getInstance(name);
            decryption.init(Cipher.DECRYPT_MODE, pair.getPrivate());
            assertArrayEquals(new byte[16], decryption.doFinal(encryption.doFinal(new byte[16])));
            decryption.init(Cipher.UNWRAP_MODE, pair.getPrivate());
            assertEquals("AES", decryption.unwrap(encryption.doFinal(new byte[16]), "AES", Cipher.SECRET_KEY).getAlgorithm());
        }
    }
}
