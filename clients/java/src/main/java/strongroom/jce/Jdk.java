package strongroom.jce;

import com.amazonaws.cloudhsm.jce.provider.CloudHsmProvider;
import java.security.Provider;
import java.security.ProviderException;
import java.security.Security;

/** Finds the JDK's own implementations, wherever this provider is in the list. */
final class Jdk {
    private Jdk() {}

    /** The first other provider of a service: {@code MessageDigest}, {@code SHA-256}. */
    static Provider provider(String type, String algorithm) {
        Provider[] providers = Security.getProviders(type + "." + algorithm);
        for (Provider provider : providers == null ? new Provider[0] : providers) {
            if (!(provider instanceof CloudHsmProvider)) {
                return provider;
            }
        }
        throw new ProviderException("this Java machine has no " + type + " for " + algorithm);
    }
}
