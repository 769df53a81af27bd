package strongroom.jce;

import static org.junit.jupiter.api.Assertions.assertArrayEquals;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;

import com.amazonaws.cloudhsm.jce.provider.attributes.KeyAttribute;
import com.amazonaws.cloudhsm.jce.provider.attributes.KeyAttributesMapBuilder;
import com.amazonaws.cloudhsm.jce.provider.attributes.KeyPairAttributesMapBuilder;
import java.math.BigInteger;
import java.security.InvalidKeyException;
import java.security.KeyFactory;
import java.security.KeyPair;
import java.security.KeyPairGenerator;
import java.security.PublicKey;
import java.security.interfaces.ECPublicKey;
import java.security.spec.ECGenParameterSpec;
import java.security.spec.ECPoint;
import java.security.spec.ECPublicKeySpec;
import java.util.Arrays;
import java.util.List;
import javax.crypto.Cipher;
import javax.crypto.KeyAgreement;
import javax.crypto.SecretKey;
import javax.crypto.ShortBufferException;
import javax.crypto.spec.IvParameterSpec;
import javax.crypto.spec.SecretKeySpec;
import org.junit.jupiter.api.Test;

/** ECDH without a key derivation, compared with the JDK's, which has the other half. */
class AgreementTest implements WithCluster {
    /** A pair that agrees, and whose private key never leaves the HSM in any form. */
    private static KeyPair inside(String curve) throws Exception {
        KeyPairGenerator generator = KeyPairGenerator.getInstance("EC", "CloudHSM");
        generator.initialize(new KeyPairAttributesMapBuilder()
                .withPublic(KeyAttribute.EC_PARAMS, Curves.named(curve))
                .withPrivate(KeyAttribute.DERIVE, true)
                .withPrivate(KeyAttribute.EXTRACTABLE, false)
                .build());
        return generator.generateKeyPair();
    }

    private static KeyPair outside(String curve) throws Exception {
        KeyPairGenerator generator = KeyPairGenerator.getInstance("EC", "SunEC");
        generator.initialize(new ECGenParameterSpec(curve));
        return generator.generateKeyPair();
    }

    private static KeyAgreement agreed(String provider, KeyPair own, PublicKey other) throws Exception {
        KeyAgreement agreement = KeyAgreement.getInstance("ECDH", provider);
        agreement.init(own.getPrivate());
        assertNull(agreement.doPhase(other, true));
        return agreement;
    }

    @Test
    void theSecretIsTheJdksToo() throws Exception {
        for (String curve : List.of("secp256r1", "secp384r1", "secp521r1")) {
            KeyPair ours = inside(curve);
            KeyPair theirs = outside(curve);
            byte[] wanted = agreed("SunEC", theirs, ours.getPublic()).generateSecret();
            assertArrayEquals(wanted, agreed("CloudHSM", ours, theirs.getPublic()).generateSecret());
            SecretKey forTls = agreed("CloudHSM", ours, theirs.getPublic()).generateSecret("TlsPremasterSecret");
            assertArrayEquals(wanted, forTls.getEncoded());

            KeyAgreement agreement = agreed("CloudHSM", ours, theirs.getPublic());
            byte[] output = new byte[wanted.length + 3];
            assertThrows(ShortBufferException.class, () -> agreement.generateSecret(output, 4));
            assertEquals(wanted.length, agreement.generateSecret(output, 3));
            assertArrayEquals(wanted, Arrays.copyOfRange(output, 3, output.length));

            // If no provider is named, Java picks the one that has the key.
            KeyAgreement any = KeyAgreement.getInstance("ECDH");
            any.init(ours.getPrivate());
            any.doPhase(theirs.getPublic(), true);
            assertArrayEquals(wanted, any.generateSecret());
        }
    }

    /** As Ethereum's nodes greet one another; the JDK has no such curve any more. */
    @Test
    void secp256k1AgreesToo() throws Exception {
        KeyPair one = inside("secp256k1");
        KeyPair other = inside("secp256k1");
        byte[] secret = agreed("CloudHSM", one, other.getPublic()).generateSecret();
        assertEquals(32, secret.length);
        assertArrayEquals(secret, agreed("CloudHSM", other, one.getPublic()).generateSecret());
    }

    private static byte[] encrypted(String provider, SecretKey key) throws Exception {
        Cipher cipher = Cipher.getInstance("AES/CBC/PKCS5Padding", provider);
        cipher.init(Cipher.ENCRYPT_MODE, key, new IvParameterSpec(new byte[16]));
        return cipher.doFinal(Cluster.MESSAGE);
    }

    @Test
    void theSecretIsAKeyInTheHsm() throws Exception {
        KeyPair ours = inside("secp256r1");
        KeyPair theirs = outside("secp256r1");
        byte[] secret = agreed("SunEC", theirs, ours.getPublic()).generateSecret();
        SecretKey key = agreed("CloudHSM", ours, theirs.getPublic()).generateSecret("AES");
        assertNull(key.getEncoded());
        assertArrayEquals(encrypted("SunJCE", new SecretKeySpec(secret, "AES")), encrypted("CloudHSM", key));

        KeyPair longer = inside("secp384r1");
        KeyPair otherLonger = outside("secp384r1");
        KeyAgreement agreement = agreed("CloudHSM", longer, otherLonger.getPublic());
        String said = assertThrows(InvalidKeyException.class, () -> agreement.generateSecret("AES")).getMessage();
        assertEquals("the secret has 48 bytes, which is not a valid AES key: derive one by ECDHwithX963SHA256KDF, or set its "
                + "SIZE to get the last bytes", said);
        agreement.init(longer.getPrivate(), new KeyAttributesMapBuilder().put(KeyAttribute.SIZE, 128).build());
        agreement.doPhase(otherLonger.getPublic(), true);
        byte[] whole = agreed("SunEC", otherLonger, longer.getPublic()).generateSecret();
        SecretKeySpec last = new SecretKeySpec(whole, 32, 16, "AES");
        assertArrayEquals(encrypted("SunJCE", last), encrypted("CloudHSM", agreement.generateSecret("AES")));
    }

    @Test
    void whatCannotAgreeIsRefusedAsTheJdkDoes() throws Exception {
        KeyPair ours = inside("secp256r1");
        KeyPair theirs = outside("secp256r1");
        ECPublicKey real = (ECPublicKey) theirs.getPublic();
        ECPoint beside = new ECPoint(real.getW().getAffineX(), real.getW().getAffineY().add(BigInteger.ONE));
        PublicKey wrong = KeyFactory.getInstance("EC").generatePublic(new ECPublicKeySpec(beside, real.getParams()));
        for (KeyPair own : List.of(ours, theirs)) {
            KeyAgreement agreement = KeyAgreement.getInstance("ECDH", own == ours ? "CloudHSM" : "SunEC");
            for (PublicKey other : List.of(wrong, outside("secp384r1").getPublic())) {
                agreement.init(own.getPrivate());
                assertThrows(InvalidKeyException.class, () -> agreement.doPhase(other, true));
            }
            agreement.init(own.getPrivate());
            assertThrows(IllegalStateException.class, agreement::generateSecret);
        }
        // A key for signatures alone.
        KeyAgreement agreement = KeyAgreement.getInstance("ECDH", "CloudHSM");
        KeyPair signs = Cluster.ec("secp256r1");
        assertThrows(InvalidKeyException.class, () -> agreement.init(signs.getPrivate()));
    }
}
