package com.amazonaws.cloudhsm.jce.provider.attributes;

import com.amazonaws.cloudhsm.jce.jni.exception.AddAttributeException;

/** Makes a {@link KeyPairAttributesMap} in one expression. */
public class KeyPairAttributesMapBuilder {
    private final KeyAttributesMap publicKey = new KeyAttributesMap();
    private final KeyAttributesMap privateKey = new KeyAttributesMap();

    /** An empty one. */
    public KeyPairAttributesMapBuilder() {}

    /** Sets attributes of the public key. */
    public KeyPairAttributesMapBuilder withPublic(KeyAttributesMap attributes) {
        publicKey.putAll(attributes);
        return this;
    }

    /** Sets an attribute of the public key. */
    public KeyPairAttributesMapBuilder withPublic(KeyAttribute attribute, Object value)
            throws AddAttributeException {
        publicKey.put(attribute, value);
        return this;
    }

    /** Sets attributes of the private key. */
    public KeyPairAttributesMapBuilder withPrivate(KeyAttributesMap attributes) {
        privateKey.putAll(attributes);
        return this;
    }

    /** Sets an attribute of the private key. */
    public KeyPairAttributesMapBuilder withPrivate(KeyAttribute attribute, Object value)
            throws AddAttributeException {
        privateKey.put(attribute, value);
        return this;
    }

    /** The map. */
    public KeyPairAttributesMap build() {
        return new KeyPairAttributesMap(publicKey, privateKey);
    }
}
