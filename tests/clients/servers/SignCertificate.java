import com.amazonaws.cloudhsm.jce.provider.CloudHsmProvider;
import java.nio.file.Files;
import java.nio.file.Path;
import java.security.KeyStore;
import java.security.PrivateKey;
import java.security.Security;
import java.security.Signature;
import java.security.cert.CertificateFactory;
import java.security.cert.X509Certificate;
import java.util.HexFormat;

/** Signs the TBSCertificate of a certificate's file with the key "root", in two parts, and prints the signature. */
public final class SignCertificate {
    public static void main(String[] args) throws Exception {
        Security.addProvider(new CloudHsmProvider());
        KeyStore store = KeyStore.getInstance("CloudHSM");
        store.load(null, null);
        X509Certificate certificate = (X509Certificate)
                CertificateFactory.getInstance("X.509").generateCertificate(Files.newInputStream(Path.of(args[0])));
        byte[] message = certificate.getTBSCertificate();
        Signature signer = Signature.getInstance("SHA256withECDSA", "CloudHSM");
        signer.initSign((PrivateKey) store.getKey("root", null));
        signer.update(message[0]);
        signer.update(message, 1, message.length - 1);
        System.out.println(HexFormat.of().formatHex(signer.sign()));
    }
}
