package strongroom.jce;

import com.amazonaws.cloudhsm.jce.jni.exception.AddAttributeException;
import com.amazonaws.cloudhsm.jce.provider.CloudHsmProvider;
import com.amazonaws.cloudhsm.jce.provider.attributes.KeyAttribute;
import com.amazonaws.cloudhsm.jce.provider.attributes.KeyAttributesMapBuilder;
import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.security.GeneralSecurityException;
import java.security.Key;
import java.security.KeyFactory;
import java.security.PrivateKey;
import java.security.PublicKey;
import java.security.Security;
import java.security.Signature;
import java.security.spec.AlgorithmParameterSpec;
import java.security.spec.MGF1ParameterSpec;
import java.security.spec.PKCS8EncodedKeySpec;
import java.security.spec.PSSParameterSpec;
import java.security.spec.X509EncodedKeySpec;
import java.util.HexFormat;
import javax.crypto.Cipher;
import javax.crypto.KeyAgreement;
import javax.crypto.Mac;
import javax.crypto.SecretKeyFactory;
import javax.crypto.spec.GCMParameterSpec;
import javax.crypto.spec.IvParameterSpec;
import javax.crypto.spec.OAEPParameterSpec;
import javax.crypto.spec.PSource;
import javax.crypto.spec.SecretKeySpec;

/**
 * Answers questions about test vectors through the provider: a question is a line of words, an answer a line with the
 * result in hexadecimal, {@code no} if the provider refuses, {@code key} if it does not take the key.
 */
public final class Vectors {
    private static final HexFormat HEX = HexFormat.of();

    private final String[] words;
    private int at;
    /** The last key: mostly the next question's too. */
    private static String lastText;
    private static Key lastKey;

    private Vectors(String line) {
        words = line.split(" ");
    }

    public static void main(String[] arguments) throws Exception {
        Security.addProvider(new CloudHsmProvider());
        BufferedReader lines = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.US_ASCII));
        StringBuilder answers = new StringBuilder();
        for (String line; (line = lines.readLine()) != null; ) {
            answers.append(new Vectors(line).answer()).append('\n');
        }
        System.out.print(answers);
    }

    private String answer() {
        String verb = word();
        String algorithm = word();
        Key key;
        try {
            key = key(word(), word());
        } catch (GeneralSecurityException e) {
            return "key";
        }
        try {
            return switch (verb) {
                case "verify" -> String.valueOf(verify(algorithm, (PublicKey) key));
                case "mac" -> HEX.formatHex(mac(algorithm, key));
                case "agree" -> HEX.formatHex(agree(algorithm, (PrivateKey) key));
                case "unwrap" -> HEX.formatHex(unwrap(algorithm, key));
                default -> HEX.formatHex(crypt(algorithm, key, verb.equals("encrypt")));
            };
        } catch (GeneralSecurityException e) {
            return "no";
        }
    }

    private String word() {
        return words[at++];
    }

    /** An empty string of bytes is a dash. */
    private byte[] bytes() {
        String word = word();
        return word.equals("-") ? new byte[0] : HEX.parseHex(word);
    }

    private int number() {
        return Integer.parseInt(word());
    }

    /** A key in the HSM: {@code AES}, {@code EC:public}, {@code RSA:private}, or {@code EC:} with its curve. */
    private static Key key(String kind, String text) throws GeneralSecurityException {
        if (!text.equals(lastText)) {
            byte[] value = text.equals("-") ? new byte[0] : HEX.parseHex(text);
            lastKey = made(kind, value);
            lastText = text;
        }
        return lastKey;
    }

    private static Key made(String kind, byte[] value) throws GeneralSecurityException {
        String algorithm = kind.split(":")[0];
        if (value.length == 0) {
            throw new GeneralSecurityException("Java has no empty keys");
        } else if (kind.endsWith(":public")) {
            return KeyFactory.getInstance(algorithm, "CloudHSM").generatePublic(new X509EncodedKeySpec(value));
        } else if (kind.endsWith(":private")) {
            return KeyFactory.getInstance(algorithm, "CloudHSM").generatePrivate(new PKCS8EncodedKeySpec(value));
        }
        if (algorithm.equals("EC")) {
            return scalar(HEX.parseHex(kind.substring(3)), value);
        }
        return SecretKeyFactory.getInstance(algorithm, "CloudHSM").generateSecret(new SecretKeySpec(value, algorithm));
    }

    /** A private key for key agreement. */
    private static Key scalar(byte[] curve, byte[] value) throws GeneralSecurityException {
        try {
            return KeyFactory.getInstance("EC", "CloudHSM").generatePrivate(new KeyAttributesMapBuilder()
                    .put(KeyAttribute.EC_PARAMS, curve)
                    .put(KeyAttribute.VALUE, value)
                    .put(KeyAttribute.DERIVE, true)
                    .build());
        } catch (AddAttributeException e) {
            throw new AssertionError(e);
        }
    }

    private boolean verify(String algorithm, PublicKey key) throws GeneralSecurityException {
        byte[] message = bytes();
        byte[] signature = bytes();
        Signature verifier = Signature.getInstance(algorithm, "CloudHSM");
        if (algorithm.equals("RSASSA-PSS")) {
            String hash = word();
            verifier.setParameter(new PSSParameterSpec(hash, "MGF1", new MGF1ParameterSpec(word()), number(), 1));
        }
        verifier.initVerify(key);
        verifier.update(message);
        return verifier.verify(signature);
    }

    private byte[] mac(String algorithm, Key key) throws GeneralSecurityException {
        Mac mac = Mac.getInstance(algorithm, "CloudHSM");
        mac.init(key);
        return mac.doFinal(bytes());
    }

    /** Returns the secret, or exports the key derived from it. */
    private byte[] agree(String algorithm, PrivateKey key) throws GeneralSecurityException {
        KeyAgreement agreement = KeyAgreement.getInstance(algorithm, "CloudHSM");
        agreement.init(key);
        agreement.doPhase(KeyFactory.getInstance("EC").generatePublic(new X509EncodedKeySpec(bytes())), true);
        return algorithm.equals("ECDH")
                ? agreement.generateSecret() : agreement.generateSecret("AES").getEncoded();
    }

    private byte[] unwrap(String transformation, Key key) throws GeneralSecurityException {
        Cipher cipher = Cipher.getInstance(transformation, "CloudHSM");
        cipher.init(Cipher.UNWRAP_MODE, key);
        return cipher.unwrap(bytes(), "GenericSecret", Cipher.SECRET_KEY).getEncoded();
    }

    private byte[] crypt(String transformation, Key key, boolean encrypts) throws GeneralSecurityException {
        byte[] data = bytes();
        byte[] more = new byte[0];
        AlgorithmParameterSpec parameter = null;
        if (transformation.startsWith("AES/GCM")) {
            parameter = new GCMParameterSpec(number(), bytes());
            more = bytes();
        } else if (transformation.startsWith("AES")) {
            parameter = new IvParameterSpec(bytes());
        } else if (transformation.contains("OAEP")) {
            String hash = word();
            parameter = new OAEPParameterSpec(
                    hash, "MGF1", new MGF1ParameterSpec(word()), new PSource.PSpecified(bytes()));
        }
        Cipher cipher = Cipher.getInstance(transformation, "CloudHSM");
        cipher.init(encrypts ? Cipher.ENCRYPT_MODE : Cipher.DECRYPT_MODE, key, parameter);
        if (more.length > 0) {
            cipher.updateAAD(more);
        }
        return cipher.doFinal(data);
    }
}
