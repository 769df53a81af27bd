package com.amazonaws.cloudhsm.jce.provider;

/** Options of a cluster, for {@link CloudHsmCluster.Builder#withOptions}. */
public enum OptionalParameters {
    /**
     * Whether a key's permissions are checked when an operation begins. Otherwise the HSM refuses at its end. A
     * Boolean, true by default.
     */
    VALIDATE_KEY_AT_INIT,
    /**
     * Whether a key must be on two HSMs before it is used. A Boolean that changes nothing: a key is on a
     * majority of the HSMs before its creation ends.
     */
    KEY_AVAILABILITY_CHECK,
    /**
     * Whether {@code getEncoded} gives the value of an extractable key. A Boolean, false by default. AWS has this
     * option only in the configuration file.
     */
    CLEAR_KEY_EXTRACTION_IN_SOFTWARE
}
