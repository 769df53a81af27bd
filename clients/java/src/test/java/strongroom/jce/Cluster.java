package strongroom.jce;

import com.amazonaws.cloudhsm.jce.provider.CloudHsmProvider;
import com.amazonaws.cloudhsm.jce.provider.attributes.KeyAttribute;
import com.amazonaws.cloudhsm.jce.provider.attributes.KeyPairAttributesMap;
import com.amazonaws.cloudhsm.jce.provider.attributes.KeyPairAttributesMapBuilder;
import java.nio.charset.StandardCharsets;
import java.security.KeyPair;
import java.security.KeyPairGenerator;
import java.security.Security;
import java.security.spec.ECGenParameterSpec;

/** The cluster that the environment names, as the last provider in the list. */
final class Cluster {
    static final byte[] MESSAGE = "a message".getBytes(StandardCharsets.UTF_8);
    static final CloudHsmProvider PROVIDER = open();

    private Cluster() {}

    private static CloudHsmProvider open() {
        try {
            CloudHsmProvider provider = new CloudHsmProvider();
            Security.addProvider(provider);
            return provider;
        } catch (Exception e) {
            throw new AssertionError(e);
        }
    }

    static KeyPair rsa() throws Exception {
        KeyPairGenerator generator = KeyPairGenerator.getInstance("RSA", PROVIDER);
        generator.initialize(2048);
        return generator.generateKeyPair();
    }

    static KeyPair ec(String curve) throws Exception {
        KeyPairGenerator generator = KeyPairGenerator.getInstance("EC", PROVIDER);
        generator.initialize(new ECGenParameterSpec(curve));
        return generator.generateKeyPair();
    }

    static KeyPair pair(String algorithm) throws Exception {
        return KeyPairGenerator.getInstance(algorithm, PROVIDER).generateKeyPair();
    }

    /** Labels of both keys, and the curve P-256. */
    static KeyPairAttributesMap labelled(String label, byte[] curve) throws Exception {
        return new KeyPairAttributesMapBuilder()
                .withPublic(KeyAttribute.LABEL, label + ":Public")
                .withPublic(KeyAttribute.EC_PARAMS, curve)
                .withPrivate(KeyAttribute.LABEL, label + ":Private")
                .build();
    }
}
