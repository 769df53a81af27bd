import com.amazonaws.cloudhsm.jce.provider.CloudHsmProvider;
import com.amazonaws.cloudhsm.jce.provider.attributes.KeyAttribute;
import com.amazonaws.cloudhsm.jce.provider.attributes.KeyAttributesMap;
import java.security.Key;
import java.security.KeyPair;
import java.security.KeyPairGenerator;
import java.security.Security;
import javax.crypto.Cipher;
import javax.crypto.KeyGenerator;
import javax.crypto.SecretKey;
import javax.crypto.spec.GCMParameterSpec;

/** Takes a key out of the HSM, wrapped in each way that there is, and brings it back. */
public final class WrappedKeys {
    public static void main(String[] arguments) throws Exception {
        Security.addProvider(new CloudHsmProvider());
        KeyGenerator generator = KeyGenerator.getInstance("AES", "CloudHSM");
        KeyAttributesMap attributes = new KeyAttributesMap();
        attributes.put(KeyAttribute.LABEL, "example:wrapping");
        attributes.put(KeyAttribute.SIZE, 256);
        generator.init(attributes, null);
        SecretKey wrapping = generator.generateKey();
        attributes.put(KeyAttribute.LABEL, "example:travels");
        attributes.put(KeyAttribute.EXTRACTABLE, true);
        generator.init(attributes, null);
        SecretKey travels = generator.generateKey();

        for (String padding : new String[] {"NoPadding", "PKCS5Padding", "ZeroPadding"}) {
            wrap("AESWrap/ECB/" + padding, wrapping, wrapping, travels);
        }
        KeyPairGenerator pairs = KeyPairGenerator.getInstance("RSA", "CloudHSM");
        pairs.initialize(2048);
        KeyPair pair = pairs.generateKeyPair();
        wrap("RSA/ECB/OAEPWithSHA-256ANDMGF1Padding", pair.getPublic(), pair.getPrivate(), travels);
        wrap("RSAAESWrap/ECB/OAEPWithSHA-256ANDMGF1Padding", pair.getPublic(), pair.getPrivate(), travels);

        // With GCM the HSM makes the IV, which unwrapping needs.
        Cipher gcm = Cipher.getInstance("AES/GCM/NoPadding", "CloudHSM");
        gcm.init(Cipher.WRAP_MODE, wrapping, new GCMParameterSpec(128, new byte[0]));
        byte[] wrapped = gcm.wrap(travels);
        gcm.init(Cipher.UNWRAP_MODE, wrapping, new GCMParameterSpec(128, gcm.getIV()));
        report("AES/GCM/NoPadding", wrapped, gcm.unwrap(wrapped, "AES", Cipher.SECRET_KEY));
    }

    private static void wrap(String how, Key wrapping, Key unwrapping, SecretKey key) throws Exception {
        Cipher cipher = Cipher.getInstance(how, "CloudHSM");
        cipher.init(Cipher.WRAP_MODE, wrapping);
        byte[] wrapped = cipher.wrap(key);
        cipher.init(Cipher.UNWRAP_MODE, unwrapping);
        report(how, wrapped, cipher.unwrap(wrapped, "AES", Cipher.SECRET_KEY));
    }

    private static void report(String how, byte[] wrapped, Key back) {
        System.out.println(how + ": " + wrapped.length + " bytes, back as " + back.getAlgorithm());
    }
}
