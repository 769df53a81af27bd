package com.amazonaws.cloudhsm.jce.provider;

import com.amazonaws.cloudhsm.jce.provider.attributes.KeyAttributesMap;
import java.security.spec.KeySpec;
import java.util.Objects;
import javax.crypto.SecretKey;

/** A key that is derived from an AES key by AES-CMAC: for a SecretKeyFactory. */
public final class AesCmacKdfParameterSpec implements KeySpec {
    private final KeyAttributesMap derivedKey;
    private final AesCmacKdfFixedInputData input;
    private final SecretKey baseKey;

    /** Takes the derived key's attributes, the input, and the AES key, whose DERIVE is true. */
    public AesCmacKdfParameterSpec(
            KeyAttributesMap derivedKey, AesCmacKdfFixedInputData input, SecretKey baseKey) {
        this.derivedKey = Objects.requireNonNull(derivedKey, "derivedKey");
        this.input = Objects.requireNonNull(input, "input");
        this.baseKey = Objects.requireNonNull(baseKey, "baseKey");
    }

    /** The derived key's attributes. */
    public KeyAttributesMap getDerivedKeyAttributes() {
        return derivedKey;
    }

    /** The input beside the key. */
    public AesCmacKdfFixedInputData getFixedInputData() {
        return input;
    }

    /** The key that it is derived from. */
    public SecretKey getBaseKey() {
        return baseKey;
    }
}
