package strongroom.jce;

import static org.junit.jupiter.api.Assertions.assertArrayEquals;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.amazonaws.cloudhsm.jce.provider.AesCmacKdfFixedInputData;
import com.amazonaws.cloudhsm.jce.provider.AesCmacKdfParameterSpec;
import com.amazonaws.cloudhsm.jce.provider.attributes.EcParams;
import com.amazonaws.cloudhsm.jce.provider.attributes.KeyAttribute;
import com.amazonaws.cloudhsm.jce.provider.attributes.KeyAttributesMap;
import com.amazonaws.cloudhsm.jce.provider.attributes.KeyAttributesMapBuilder;
import com.amazonaws.cloudhsm.jce.provider.attributes.KeyPairAttributesMapBuilder;
import com.amazonaws.cloudhsm.jce.provider.attributes.ObjectClassType;
import com.amazonaws.cloudhsm.jce.provider.spec.EcdhWithX963KdfParamSpec;
import java.security.InvalidKeyException;
import java.security.Key;
import java.security.KeyFactory;
import java.security.KeyPair;
import java.security.KeyPairGenerator;
import java.security.KeyStore;
import java.security.PrivateKey;
import java.security.PublicKey;
import java.security.Signature;
import java.security.interfaces.ECPrivateKey;
import java.security.interfaces.ECPublicKey;
import java.security.interfaces.RSAPrivateCrtKey;
import java.security.spec.ECPrivateKeySpec;
import java.security.spec.ECPublicKeySpec;
import java.security.spec.InvalidKeySpecException;
import java.security.spec.KeySpec;
import java.security.spec.PKCS8EncodedKeySpec;
import java.security.spec.X509EncodedKeySpec;
import java.util.List;
import javax.crypto.Cipher;
import javax.crypto.KeyAgreement;
import javax.crypto.KeyGenerator;
import javax.crypto.SecretKey;
import javax.crypto.SecretKeyFactory;
import javax.crypto.spec.IvParameterSpec;
import javax.crypto.spec.SecretKeySpec;
import org.junit.jupiter.api.Test;

/** Imported and derived keys. */
class FactoryTest implements WithCluster {
    /** Signs in the HSM and verifies outside. */
    private static void signs(String algorithm, PrivateKey inside, PublicKey outside) throws Exception {
        Signature signer = Signature.getInstance(algorithm, "CloudHSM");
        signer.initSign(inside);
        signer.update(Cluster.MESSAGE);
        byte[] signature = signer.sign();
        Signature verifier = Signature.getInstance(algorithm);
        verifier.initVerify(outside);
        verifier.update(Cluster.MESSAGE);
        assertTrue(verifier.verify(signature), algorithm);
    }

    @Test
    void encodedKeysComeIn() throws Exception {
        for (List<String> names : List.of(List.of("RSA", "SHA256withRSA"), List.of("EC", "SHA256withECDSA"),
                List.of("Ed25519", "Ed25519"))) {
            KeyPair pair = KeyPairGenerator.getInstance(names.get(0)).generateKeyPair();
            KeyFactory factory = KeyFactory.getInstance(names.get(0), "CloudHSM");
            PrivateKey inside = factory.generatePrivate(new PKCS8EncodedKeySpec(pair.getPrivate().getEncoded()));
            signs(names.get(1), inside, pair.getPublic());
            PublicKey there = factory.generatePublic(new X509EncodedKeySpec(pair.getPublic().getEncoded()));
            assertArrayEquals(pair.getPublic().getEncoded(), there.getEncoded());
        }
    }

    @Test
    void keysComeInAsAttributes() throws Exception {
        KeyPair ec = KeyPairGenerator.getInstance("EC").generateKeyPair();
        ECPrivateKey secret = (ECPrivateKey) ec.getPrivate();
        ECPublicKey point = (ECPublicKey) ec.getPublic();
        KeyFactory factory = KeyFactory.getInstance("EC", "CloudHSM");
        signs("SHA256withECDSA", factory.generatePrivate(new KeyAttributesMapBuilder()
                .put(KeyAttribute.EC_PARAMS, secret.getParams())
                .put(KeyAttribute.VALUE, secret.getS().toByteArray())
                .build()), point);
        PublicKey there = factory.generatePublic(new KeyAttributesMapBuilder()
                .put(KeyAttribute.EC_PARAMS, point.getParams())
                .put(KeyAttribute.EC_POINT, point.getW())
                .build());
        assertArrayEquals(point.getEncoded(), there.getEncoded());
        // Programs written for CloudHSM cast the keys to these interfaces.
        ECPrivateKey cast = (ECPrivateKey) factory.generatePrivate(
                new ECPrivateKeySpec(secret.getS(), secret.getParams()));
        signs("SHA256withECDSA", cast, point);
        assertTrue(factory.generatePublic(new ECPublicKeySpec(point.getW(), point.getParams()))
                instanceof ECPublicKey);

        KeyPair rsa = KeyPairGenerator.getInstance("RSA").generateKeyPair();
        RSAPrivateCrtKey numbers = (RSAPrivateCrtKey) rsa.getPrivate();
        signs("SHA256withRSA", KeyFactory.getInstance("RSA", "CloudHSM").generatePrivate(new KeyAttributesMapBuilder()
                .put(KeyAttribute.MODULUS, numbers.getModulus().toByteArray())
                .put(KeyAttribute.PUBLIC_EXPONENT, numbers.getPublicExponent().toByteArray())
                .put(KeyAttribute.PRIVATE_EXPONENT, numbers.getPrivateExponent().toByteArray())
                .put(KeyAttribute.PRIME_P, numbers.getPrimeP().toByteArray())
                .put(KeyAttribute.PRIME_Q, numbers.getPrimeQ().toByteArray())
                .put(KeyAttribute.PRIME_EXPONENT_P, numbers.getPrimeExponentP().toByteArray())
                .put(KeyAttribute.PRIME_EXPONENT_Q, numbers.getPrimeExponentQ().toByteArray())
                .put(KeyAttribute.CRT_COEFFICIENT, numbers.getCrtCoefficient().toByteArray())
                .build()), rsa.getPublic());

        KeyPair edwards = KeyPairGenerator.getInstance("Ed25519").generateKeyPair();
        signs("Ed25519", KeyFactory.getInstance("Ed25519", "CloudHSM").generatePrivate(new KeyAttributesMapBuilder()
                .put(KeyAttribute.VALUE, edwards.getPrivate().getEncoded())
                .build()), edwards.getPublic());
    }

    private static byte[] encrypted(SecretKey key) throws Exception {
        Cipher cipher = Cipher.getInstance("AES/CTR/NoPadding");
        cipher.init(Cipher.ENCRYPT_MODE, key, new IvParameterSpec(new byte[16]));
        return cipher.doFinal(Cluster.MESSAGE);
    }

    @Test
    void twoSidesAgreeOnAKeyWithinTheHsm() throws Exception {
        KeyPairGenerator generator = KeyPairGenerator.getInstance("EC", "CloudHSM");
        generator.initialize(new KeyPairAttributesMapBuilder()
                .withPublic(KeyAttribute.EC_PARAMS, EcParams.EC_CURVE_PRIME384)
                .withPrivate(KeyAttribute.DERIVE, true)
                .build());
        KeyPair one = generator.generateKeyPair();
        KeyPair other = generator.generateKeyPair();
        KeyAttributesMap derived = new KeyAttributesMapBuilder().put(KeyAttribute.SIZE, 256).build();
        EcdhWithX963KdfParamSpec spec = new EcdhWithX963KdfParamSpec(new byte[] {1, 2}, derived);
        assertArrayEquals(encrypted(agree(one, other, spec)), encrypted(agree(other, one, spec)));
    }

    private static SecretKey agree(KeyPair own, KeyPair other, EcdhWithX963KdfParamSpec spec) throws Exception {
        KeyAgreement agreement = KeyAgreement.getInstance("ECDHwithX963SHA256KDF", "CloudHSM");
        agreement.init(own.getPrivate(), spec);
        agreement.doPhase(other.getPublic(), true);
        return agreement.generateSecret("AES");
    }

    /** SP 800-108 with one block of output: CMAC(key, counter || input), which the JDK can't but the HSM can. */
    @Test
    void aKeyIsDerivedByCmac() throws Exception {
        KeyGenerator generator = KeyGenerator.getInstance("AES", "CloudHSM");
        generator.init(new KeyAttributesMapBuilder().put(KeyAttribute.DERIVE, true).build());
        SecretKey base = generator.generateKey();
        byte[] suffix = {5, 6, 7};
        KeyAttributesMap derived = new KeyAttributesMapBuilder().put(KeyAttribute.SIZE, 128).build();
        SecretKey key = SecretKeyFactory.getInstance("AES", "CloudHSM").generateSecret(new AesCmacKdfParameterSpec(
                derived, new AesCmacKdfFixedInputData(8, null, suffix), base));
        javax.crypto.Mac cmac = javax.crypto.Mac.getInstance("AESCMAC", "CloudHSM");
        cmac.init(base);
        byte[] value = cmac.doFinal(new byte[] {1, 5, 6, 7});
        assertArrayEquals(encrypted(new SecretKeySpec(value, "AES")), encrypted(key));
    }

    /** As a key of the JDK's, which another wrapped by CBC. */
    @Test
    void keysThatOthersWrappedByCbcComeIn() throws Exception {
        SecretKey[] wrapping = CipherTest.shared("AES", 32);
        IvParameterSpec iv = new IvParameterSpec(new byte[16]);
        for (int length : new int[] {16, 32}) {
            SecretKeySpec key = new SecretKeySpec(wrapping[1].getEncoded(), 0, length, "AES");
            for (String name : List.of("AES/CBC/NoPadding", "AES/CBC/PKCS5Padding")) {
                Cipher outside = Cipher.getInstance(name, "SunJCE");
                outside.init(Cipher.WRAP_MODE, wrapping[1], iv);
                Cipher inside = Cipher.getInstance(name, "CloudHSM");
                inside.init(Cipher.UNWRAP_MODE, wrapping[0], iv);
                Key unwrapped = inside.unwrap(outside.wrap(key), "AES", Cipher.SECRET_KEY);
                assertArrayEquals(encrypted(key), encrypted((SecretKey) unwrapped));
            }
        }
        Cipher cipher = Cipher.getInstance("AES/CBC/NoPadding", "CloudHSM");
        cipher.init(Cipher.WRAP_MODE, wrapping[0], iv);
        String said = assertThrows(InvalidKeyException.class, () -> cipher.wrap(wrapping[0])).getMessage();
        assertEquals("the HSM does not wrap keys with this cipher: use AESWrap/ECB/ZeroPadding or AES/GCM/NoPadding",
                said);
    }

    @Test
    void whatIsNoKeyIsRefused() throws Exception {
        KeyFactory factory = KeyFactory.getInstance("RSA", "CloudHSM");
        KeySpec wrong = new PKCS8EncodedKeySpec(new byte[] {1, 2, 3});
        assertThrows(InvalidKeySpecException.class, () -> factory.generatePrivate(wrong));
        SecretKeyFactory aes = SecretKeyFactory.getInstance("AES", "CloudHSM");
        assertThrows(InvalidKeySpecException.class, () -> aes.generateSecret(new SecretKeySpec(new byte[5], "AES")));
    }

    @Test
    void objectThatIsNotPrivateIsFound() throws Exception {
        HsmKey any = (HsmKey) Cluster.ec("secp256r1").getPublic();
        Template template = KeySearch.labelled("factory:open").add(Ck.CKA_PRIVATE, new byte[] {0})
                .add(Ck.CKA_CLASS, ObjectClassType.PUBLIC_KEY.number()).add(Ck.CKA_KEY_TYPE, Ck.CKK_EC);
        for (long kind : new long[] {Ck.CKA_EC_PARAMS, Ck.CKA_EC_POINT}) {
            template.add(kind, any.hsm().read(any.handle(), kind)[0]);
        }
        if (System.getenv("HSM_USER") == null) {
            // A cluster's objects are all private.
            template.remove(Ck.CKA_PRIVATE);
        }
        any.hsm().create(template);
        KeyStore store = KeyStore.getInstance("CloudHSM");
        store.load(null, null);
        assertEquals(any, store.getKey("factory:open", null));
    }

    @Test
    void mlDsaPublicKeyIsImportedByItsSetAlone() throws Exception {
        KeyPair pair = Cluster.pair("ML-DSA-44");
        X509EncodedKeySpec encoded = new X509EncodedKeySpec(pair.getPublic().getEncoded());
        Signature signature = Signature.getInstance("ML-DSA-44", "CloudHSM");
        signature.initSign(pair.getPrivate());
        byte[] signed = signature.sign();
        signature.initVerify(KeyFactory.getInstance("ML-DSA", "CloudHSM").generatePublic(encoded));
        assertTrue(signature.verify(signed));
        assertThrows(InvalidKeySpecException.class, () -> KeyFactory.getInstance("ML-DSA-65", "CloudHSM").generatePublic(encoded));
        assertThrows(InvalidKeyException.class, () -> Signature.getInstance("ML-DSA-65", "CloudHSM").initSign(pair.getPrivate()));
    }
}
