package strongroom.jce;

import com.amazonaws.cloudhsm.jce.provider.CloudHsmProvider;
import java.security.Provider;
import java.security.ProviderException;
import java.security.Security;

/** Finds the JDK's own implementations, wherever this provider is in the list. */
final class Jdk {
    private Jdk() {}

    /** The provider of a service: {@code MessageDigest}, {@code SHA-256}. It is SUN, or else the first other one. */
    static Provider provider(String type, String algorithm) {
        // A search loads all of the JDK's providers, which takes longer than a login.
        Provider sun = Security.getProvider("SUN");
        if (sun != null && sun.getService(type, algorithm) != null) {
            return sun;
        }
        Provider[] providers = Security.getProviders(type + "." + algorithm);
        for (Provider provider : providers == null ? new Provider[0] : providers) {
            if (!(provider instanceof CloudHsmProvider)) {
                return provider;
            }
        }
        throw new ProviderException("this JVM has no " + type + " for " + algorithm);
    }
}
