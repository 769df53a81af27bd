package strongroom.jce;

import static org.junit.jupiter.api.Assertions.assertArrayEquals;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.amazonaws.cloudhsm.jce.jni.exception.ProviderInitializationException;
import com.amazonaws.cloudhsm.jce.provider.CloudHsmCluster;
import com.amazonaws.cloudhsm.jce.provider.CloudHsmLoggingConfig;
import com.amazonaws.cloudhsm.jce.provider.CloudHsmProvider;
import com.amazonaws.cloudhsm.jce.provider.CloudHsmProviderConfig;
import com.amazonaws.cloudhsm.jce.provider.CloudHsmServer;
import com.amazonaws.cloudhsm.jce.provider.OptionalParameters;
import com.amazonaws.cloudhsm.jce.provider.attributes.KeyAttribute;
import com.amazonaws.cloudhsm.jce.provider.attributes.KeyAttributesMapBuilder;
import java.nio.file.Files;
import java.nio.file.Path;
import java.security.KeyFactory;
import java.security.KeyPair;
import java.security.KeyPairGenerator;
import java.security.PrivateKey;
import java.security.Signature;
import java.security.spec.PKCS8EncodedKeySpec;
import javax.crypto.Cipher;
import javax.crypto.KeyGenerator;
import javax.crypto.SecretKey;
import javax.crypto.spec.IvParameterSpec;
import javax.crypto.spec.SecretKeySpec;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

/** Providers whose cluster, options and log the program describes: {@code HSM_ADDRESS} says where it is. */
class ConfigurationTest {
    /** The first address does not answer. */
    private static CloudHsmCluster.Builder cluster() {
        return CloudHsmCluster.builder()
                .withClusterUniqueIdentifier("described")
                .withHsmCAFilePath(System.getenv("HSM_CA_FILE"))
                .withServer(CloudHsmServer.builder().withHostIP("127.0.0.1").withPort(1).build())
                .withServer(CloudHsmServer.builder().withHostIP(System.getenv("HSM_ADDRESS")).build());
    }

    private static SecretKey aes(CloudHsmProvider provider, KeyAttribute attribute, boolean on) throws Exception {
        KeyGenerator generator = KeyGenerator.getInstance("AES", provider);
        generator.init(new KeyAttributesMapBuilder().put(KeyAttribute.SIZE, 256).put(attribute, on).build());
        return generator.generateKey();
    }

    @Test
    void anExtractableKeyComesOutWhereTheProgramSaysSo() throws Exception {
        CloudHsmCluster cluster =
                cluster().withOptions(OptionalParameters.CLEAR_KEY_EXTRACTION_IN_SOFTWARE, true).build();
        try (CloudHsmProvider provider =
                new CloudHsmProvider(CloudHsmProviderConfig.builder().withCluster(cluster).build())) {
            SecretKey key = aes(provider, KeyAttribute.EXTRACTABLE, true);
            assertEquals("RAW", key.getFormat());
            IvParameterSpec iv = new IvParameterSpec(new byte[16]);
            Cipher here = Cipher.getInstance("AES/CBC/PKCS5Padding", "SunJCE");
            here.init(Cipher.ENCRYPT_MODE, new SecretKeySpec(key.getEncoded(), "AES"), iv);
            Cipher there = Cipher.getInstance("AES/CBC/PKCS5Padding", provider);
            there.init(Cipher.DECRYPT_MODE, key, iv);
            assertArrayEquals(Cluster.MESSAGE, there.doFinal(here.doFinal(Cluster.MESSAGE)));

            KeyPair pair = KeyPairGenerator.getInstance("EC", provider).generateKeyPair();
            assertEquals("PKCS#8", pair.getPrivate().getFormat());
            PrivateKey plain = KeyFactory.getInstance("EC", "SunEC")
                    .generatePrivate(new PKCS8EncodedKeySpec(pair.getPrivate().getEncoded()));
            Signature signer = Signature.getInstance("SHA256withECDSA", "SunEC");
            signer.initSign(plain);
            signer.update(Cluster.MESSAGE);
            byte[] signature = signer.sign();
            signer.initVerify(pair.getPublic());
            signer.update(Cluster.MESSAGE);
            assertTrue(signer.verify(signature));

            assertNull(aes(provider, KeyAttribute.EXTRACTABLE, false).getEncoded());
            assertNull(aes(provider, KeyAttribute.WRAP_WITH_TRUSTED, true).getEncoded());
        }
    }

    @Test
    void theLogIsWhereTheProgramSays(@TempDir Path folder) throws Exception {
        Path file = folder.resolve("a \"log\"");
        CloudHsmLoggingConfig.Builder log = CloudHsmLoggingConfig.builder()
                .withLogType("file").withLogFile(file.toString()).withLogInterval("daily");
        CloudHsmProviderConfig.CloudHsmProviderConfigBuilder config =
                CloudHsmProviderConfig.builder().withCluster(cluster().build());
        CloudHsmProvider provider =
                new CloudHsmProvider(config.withCloudHsmLogging(log.withLogLevel("info").build()).build());
        String said = "";
        // The client hears of the other HSMs a moment later.
        for (int look = 0; look < 1000 && !said.contains("info: "); look++) {
            Thread.sleep(10);
            said = Files.exists(file) ? Files.readString(file) : "";
        }
        provider.close();
        assertTrue(said.contains("strongroom-jce") && said.contains("info: "), said);

        CloudHsmProviderConfig wrong = config.withCloudHsmLogging(log.withLogLevel("loud").build()).build();
        String refused = assertThrows(ProviderInitializationException.class, () -> new CloudHsmProvider(wrong))
                .getMessage();
        assertTrue(refused.contains("log_level"), refused);
    }
}
