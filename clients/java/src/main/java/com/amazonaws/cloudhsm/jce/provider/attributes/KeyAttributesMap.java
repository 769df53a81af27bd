package com.amazonaws.cloudhsm.jce.provider.attributes;

import com.amazonaws.cloudhsm.jce.jni.exception.AddAttributeException;
import java.security.spec.AlgorithmParameterSpec;
import java.security.spec.KeySpec;
import java.util.Collections;
import java.util.EnumMap;
import java.util.Map;

/** Attributes of one key: for key generators, key factories and searches. */
public class KeyAttributesMap implements KeySpec, AlgorithmParameterSpec {
    private final Map<KeyAttribute, Object> values = new EnumMap<>(KeyAttribute.class);

    /** An empty one. */
    public KeyAttributesMap() {}

    /**
     * Sets an attribute.
     *
     * @return its previous value, or null
     * @throws AddAttributeException if the value is of the wrong class
     */
    public Object put(KeyAttribute attribute, Object value) throws AddAttributeException {
        if (attribute == null || value == null) {
            throw new AddAttributeException("neither the attribute nor its value may be null");
        }
        if (!attribute.takes(value)) {
            throw new AddAttributeException(
                    attribute + " must be a " + attribute.type().getSimpleName() + ", not a "
                            + value.getClass().getSimpleName());
        }
        return values.put(attribute, value);
    }

    /** Copies all attributes of another map. */
    public void putAll(KeyAttributesMap other) {
        values.putAll(other.values);
    }

    /** An attribute's value, or null. */
    public Object get(KeyAttribute attribute) {
        return values.get(attribute);
    }

    /** Removes an attribute. */
    public Object remove(KeyAttribute attribute) {
        return values.remove(attribute);
    }

    /** Whether an attribute is set. */
    public boolean containsKey(KeyAttribute attribute) {
        return values.containsKey(attribute);
    }

    /** Whether the map is empty. */
    public boolean isEmpty() {
        return values.isEmpty();
    }

    /** A read-only view of all attributes. */
    public Map<KeyAttribute, Object> asMap() {
        return Collections.unmodifiableMap(values);
    }

    /** The names alone: a value may be a key. */
    @Override
    public String toString() {
        return "KeyAttributesMap" + values.keySet();
    }
}
