package com.amazonaws.cloudhsm.jce.provider.attributes;

import com.amazonaws.cloudhsm.jce.jni.exception.AddAttributeException;

/** Makes a {@link KeyAttributesMap} in one expression. */
public class KeyAttributesMapBuilder {
    private final KeyAttributesMap map = new KeyAttributesMap();

    /** An empty one. */
    public KeyAttributesMapBuilder() {}

    /** Sets an attribute. */
    public KeyAttributesMapBuilder put(KeyAttribute attribute, Object value)
            throws AddAttributeException {
        map.put(attribute, value);
        return this;
    }

    /** The map; the builder may go on. */
    public KeyAttributesMap build() {
        KeyAttributesMap built = new KeyAttributesMap();
        built.putAll(map);
        return built;
    }
}
