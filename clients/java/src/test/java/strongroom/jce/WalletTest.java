package strongroom.jce;

import static org.junit.jupiter.api.Assertions.assertArrayEquals;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.amazonaws.cloudhsm.jce.provider.attributes.EcParams;
import com.amazonaws.cloudhsm.jce.provider.attributes.KeyAttribute;
import com.amazonaws.cloudhsm.jce.provider.attributes.KeyAttributesMapBuilder;
import com.amazonaws.cloudhsm.jce.provider.attributes.KeyPairAttributesMap;
import com.amazonaws.cloudhsm.jce.provider.attributes.KeyPairAttributesMapBuilder;
import java.security.Key;
import java.security.KeyPair;
import java.security.KeyPairGenerator;
import java.security.Signature;
import java.util.HexFormat;
import javax.crypto.KeyAgreement;
import javax.crypto.SecretKey;
import javax.crypto.SecretKeyFactory;
import org.junit.jupiter.api.Test;

/** Wallets' keys, with the first test vectors of BIP-32 and SLIP-10; and ECDH on a Brainpool curve. */
class WalletTest {
    private static SecretKey seed() throws Exception {
        return SecretKeyFactory.getInstance("GenericSecret", Cluster.PROVIDER).generateSecret(
                new KeyAttributesMapBuilder().put(KeyAttribute.DERIVE, true)
                        .put(KeyAttribute.VALUE, HexFormat.of().parseHex("000102030405060708090a0b0c0d0e0f")).build());
    }

    private static KeyPair derive(Key parent, String path, KeyPairAttributesMap attributes) throws Exception {
        KeyPairGenerator wallet = KeyPairGenerator.getInstance("BIP32", Cluster.PROVIDER);
        wallet.initialize(new Bip32ParameterSpec(parent, path, attributes));
        return wallet.generateKeyPair();
    }

    private static KeyPairAttributesMapBuilder deriving() throws Exception {
        return new KeyPairAttributesMapBuilder().withPublic(KeyAttribute.DERIVE, true).withPrivate(KeyAttribute.DERIVE, true);
    }

    private static byte[] sign(Signature signer, KeyPair pair) throws Exception {
        signer.initSign(pair.getPrivate());
        signer.update(Cluster.MESSAGE);
        return signer.sign();
    }

    private static boolean verifies(Signature verifier, KeyPair pair, byte[] signature) throws Exception {
        verifier.initVerify(pair.getPublic());
        verifier.update(Cluster.MESSAGE);
        return verifier.verify(signature);
    }

    @Test
    void seedsPrivateKeysAndPublicKeysGiveTheSameChild() throws Exception {
        String expected = "xpub6ASuArnXKPbfEwhqN6e3mwBcDTgzisQN1wXN9BJcM47sSikHjJf3UFHKkNAWbWMiGj7Wf5uMash7SyYq527Hqck2AxYysAA7xmALppuCkwQ";
        KeyPair parent = derive(seed(), "m/0'", deriving().build());
        KeyPair watched = derive(parent.getPublic(), "1", null);
        for (KeyPair child : new KeyPair[] {derive(seed(), "m/0'/1", null), derive(parent.getPrivate(), "1", null), watched}) {
            assertEquals(expected, ((HsmPublicKey) child.getPublic()).getExtendedPublicKey());
        }
        assertNull(watched.getPrivate());
        String message = assertThrows(RuntimeException.class, () -> derive(parent.getPrivate(), "m/1", null)).getMessage();
        assertTrue(message.contains("depth 1"), message);
    }

    @Test
    void aChildSignsWithEcdsaAndSchnorr() throws Exception {
        KeyPair pair = derive(seed(), "m/86'/0'/0'/0/0", null);
        Signature plain = Signature.getInstance("BIP340", Cluster.PROVIDER);
        Signature taproot = Signature.getInstance("BIP340", Cluster.PROVIDER);
        taproot.setParameter(new TaprootParameterSpec());
        for (Signature scheme : new Signature[] {plain, taproot, Signature.getInstance("SHA256withECDSA", Cluster.PROVIDER)}) {
            assertTrue(verifies(scheme, pair, sign(scheme, pair)));
        }
        assertFalse(verifies(plain, pair, sign(taproot, pair)));
    }

    @Test
    void theJdkVerifiesAChildOnEd25519() throws Exception {
        KeyPair pair = derive(seed(), "m/0'", deriving().withPublic(KeyAttribute.EC_PARAMS, EcParams.EC_CURVE_ED25519).build());
        assertTrue(HexFormat.of().formatHex(pair.getPublic().getEncoded())
                .endsWith("8c8a13df77a28f3445213a0f432fde644acaa215fc72dcdf300d5efaa85d350c"));
        byte[] signature = sign(Signature.getInstance("Ed25519", Cluster.PROVIDER), pair);
        assertTrue(verifies(Signature.getInstance("Ed25519", "SunEC"), pair, signature));
    }

    @Test
    void brainpoolKeysAgree() throws Exception {
        KeyPairGenerator generator = KeyPairGenerator.getInstance("EC", Cluster.PROVIDER);
        generator.initialize(deriving().withPublic(KeyAttribute.EC_PARAMS, EcParams.EC_CURVE_BRAINPOOL384).build());
        KeyPair[] pairs = {generator.generateKeyPair(), generator.generateKeyPair()};
        byte[][] secrets = new byte[2][];
        for (int side = 0; side < 2; side++) {
            KeyAgreement agreement = KeyAgreement.getInstance("ECDH", Cluster.PROVIDER);
            agreement.init(pairs[side].getPrivate());
            agreement.doPhase(pairs[1 - side].getPublic(), true);
            secrets[side] = agreement.generateSecret();
        }
        assertEquals(48, secrets[0].length);
        assertArrayEquals(secrets[0], secrets[1]);
    }
}
