package com.amazonaws.cloudhsm.jce.provider;

import java.util.Objects;

/** A provider's configuration, by the program's own code instead of a file. */
public final class CloudHsmProviderConfig {
    private final CloudHsmCluster cluster;
    private final CloudHsmLoggingConfig logging;

    private CloudHsmProviderConfig(CloudHsmCluster cluster, CloudHsmLoggingConfig logging) {
        this.cluster = Objects.requireNonNull(cluster, "withCluster");
        this.logging = logging;
    }

    /** A new configuration. */
    public static CloudHsmProviderConfigBuilder builder() {
        return new CloudHsmProviderConfigBuilder();
    }

    /** The cluster. */
    public CloudHsmCluster getCluster() {
        return cluster;
    }

    /** The log settings, or null. */
    public CloudHsmLoggingConfig getCloudHsmLogging() {
        return logging;
    }

    /** Makes a configuration. */
    public static final class CloudHsmProviderConfigBuilder {
        private CloudHsmCluster cluster;
        private CloudHsmLoggingConfig logging;

        private CloudHsmProviderConfigBuilder() {}

        /** The provider's cluster. */
        public CloudHsmProviderConfigBuilder withCluster(CloudHsmCluster cluster) {
            this.cluster = cluster;
            return this;
        }

        /** The log; without it, only errors are written, to standard error. */
        public CloudHsmProviderConfigBuilder withCloudHsmLogging(CloudHsmLoggingConfig logging) {
            this.logging = logging;
            return this;
        }

        /** The configuration. */
        public CloudHsmProviderConfig build() {
            return new CloudHsmProviderConfig(cluster, logging);
        }
    }
}
