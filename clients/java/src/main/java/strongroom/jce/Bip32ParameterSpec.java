package strongroom.jce;

import com.amazonaws.cloudhsm.jce.provider.attributes.KeyPairAttributesMap;
import java.security.Key;
import java.security.spec.AlgorithmParameterSpec;
import java.util.Objects;

/**
 * What the KeyPairGenerator {@code BIP32} derives.
 *
 * @param parent a seed, or a key that this generator has made. A public key gives a pair without a private key
 * @param path such as {@code m/44'/60'/0'/0/0} from a seed or a master key, or {@code 0/5} from any parent
 * @param attributes of both keys, or null. {@code EC_PARAMS} selects Ed25519 (SLIP-10) for a seed
 */
public record Bip32ParameterSpec(Key parent, String path, KeyPairAttributesMap attributes)
        implements AlgorithmParameterSpec {
    /** Checks that there are a parent and a path. */
    public Bip32ParameterSpec {
        Objects.requireNonNull(parent, "parent");
        Objects.requireNonNull(path, "path");
    }

    /** For session keys that sign and verify. */
    public Bip32ParameterSpec(Key parent, String path) {
        this(parent, path, null);
    }
}
