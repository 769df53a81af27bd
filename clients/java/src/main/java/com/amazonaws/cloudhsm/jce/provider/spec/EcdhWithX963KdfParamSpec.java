package com.amazonaws.cloudhsm.jce.provider.spec;

import com.amazonaws.cloudhsm.jce.provider.attributes.KeyAttributesMap;
import java.security.spec.AlgorithmParameterSpec;
import java.util.Objects;

/** The parameters of a key agreement: the derived key's attributes, and the shared info. */
public final class EcdhWithX963KdfParamSpec implements AlgorithmParameterSpec {
    private final byte[] sharedInfo;
    private final KeyAttributesMap derivedKey;

    /** Takes the shared info, or null, and the derived key's attributes. */
    public EcdhWithX963KdfParamSpec(byte[] sharedInfo, KeyAttributesMap derivedKey) {
        this.sharedInfo = sharedInfo == null ? new byte[0] : sharedInfo.clone();
        this.derivedKey = Objects.requireNonNull(derivedKey, "derivedKey");
    }

    /** The shared info. */
    public byte[] getSharedInfo() {
        return sharedInfo.clone();
    }

    /** The derived key's attributes. */
    public KeyAttributesMap getDerivedKeyAttributes() {
        return derivedKey;
    }
}
