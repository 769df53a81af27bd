package com.amazonaws.cloudhsm.jce.provider.attributes;

import java.security.spec.AlgorithmParameterSpec;

/** Attributes of both keys of a pair. */
public class KeyPairAttributesMap implements AlgorithmParameterSpec {
    private final KeyAttributesMap publicKey = new KeyAttributesMap();
    private final KeyAttributesMap privateKey = new KeyAttributesMap();

    /** Takes the public key's attributes and the private key's. */
    public KeyPairAttributesMap(KeyAttributesMap publicKey, KeyAttributesMap privateKey) {
        this.publicKey.putAll(publicKey);
        this.privateKey.putAll(privateKey);
    }

    /** The public key's attributes. */
    public KeyAttributesMap getPublic() {
        return publicKey;
    }

    /** The private key's attributes. */
    public KeyAttributesMap getPrivate() {
        return privateKey;
    }

    /** Copies all attributes of another pair. */
    public void putAll(KeyPairAttributesMap other) {
        publicKey.putAll(other.publicKey);
        privateKey.putAll(other.privateKey);
    }
}
