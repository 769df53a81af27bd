package com.amazonaws.cloudhsm.jce.provider;

import com.amazonaws.cloudhsm.jce.provider.attributes.KeyAttributesMap;
import java.security.Key;
import java.security.KeyStore;
import java.security.KeyStoreException;
import java.security.NoSuchAlgorithmException;
import java.security.NoSuchProviderException;
import java.security.Provider;
import java.security.Security;
import java.security.spec.InvalidKeySpecException;
import java.security.spec.KeySpec;
import java.util.List;
import strongroom.jce.HsmKeyStore;

/** A key store that finds keys by more than their labels. */
public final class KeyStoreWithAttributes extends KeyStore {
    private final HsmKeyStore store;

    private KeyStoreWithAttributes(HsmKeyStore store, Provider provider) {
        super(store, provider, CloudHsmProvider.CLOUDHSM_KEYSTORE_TYPE);
        this.store = store;
    }

    /** The key store of the first provider that has this type: {@code CloudHSM}. */
    public static KeyStoreWithAttributes getInstance(String type) throws KeyStoreException {
        Provider[] providers = Security.getProviders("KeyStore." + type);
        for (Provider provider : providers == null ? new Provider[0] : providers) {
            if (provider instanceof CloudHsmProvider) {
                return getInstance(type, provider);
            }
        }
        throw new KeyStoreException("no provider has a key store with attributes of type " + type
                + ": call Security.addProvider(new CloudHsmProvider())");
    }

    /** The key store of a provider that was added under this name. */
    public static KeyStoreWithAttributes getInstance(String type, String provider)
            throws KeyStoreException, NoSuchProviderException {
        Provider named = Security.getProvider(provider);
        if (named == null) {
            throw new NoSuchProviderException("no such provider: " + provider);
        }
        return getInstance(type, named);
    }

    /** The key store of a provider. */
    public static KeyStoreWithAttributes getInstance(String type, Provider provider) throws KeyStoreException {
        Provider.Service service = provider.getService("KeyStore", type);
        try {
            if (service != null && service.newInstance(null) instanceof HsmKeyStore store) {
                return new KeyStoreWithAttributes(store, provider);
            }
        } catch (NoSuchAlgorithmException e) {
            throw new KeyStoreException(e);
        }
        throw new KeyStoreException(provider.getName() + " has no key store with attributes of type " + type);
    }

    /**
     * The key that attributes or a {@code KeyReferenceSpec} name; null if there is none.
     *
     * @throws InvalidKeySpecException if several match
     */
    public Key getKey(KeySpec spec) throws InvalidKeySpecException {
        return store.getKey(spec);
    }

    /** All keys that match the attributes. */
    public List<Key> getKeys(KeyAttributesMap attributes) throws InvalidKeySpecException {
        return store.getKeys(attributes);
    }
}
