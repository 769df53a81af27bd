import com.amazonaws.cloudhsm.jce.provider.CloudHsmProvider;
import java.security.KeyStore;
import java.security.PrivateKey;
import java.security.Signature;

/** A function on the JCE provider: it logs in once, and answers each byte of its input with that byte's signature. */
public final class Function {
    public static void main(String[] arguments) throws Exception {
        CloudHsmProvider provider = new CloudHsmProvider();
        KeyStore store = KeyStore.getInstance("CloudHSM", provider);
        store.load(null, null);
        Signature signer = Signature.getInstance("SHA256withRSA", provider);
        signer.initSign((PrivateKey) store.getKey("signer", null));
        for (int event; (event = System.in.read()) >= 0; ) {
            signer.update((byte) event);
            System.out.write(signer.sign());
            System.out.flush();
        }
    }
}
