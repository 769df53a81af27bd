package com.amazonaws.cloudhsm.jce.provider;

import java.util.ArrayList;
import java.util.EnumMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;

/** One cluster: its CA and at least one HSM's address. The client discovers the others. */
public final class CloudHsmCluster {
    private final String identifier;
    private final String hsmCaFile;
    private final List<CloudHsmServer> servers;
    private final Map<OptionalParameters, Object> options;

    private CloudHsmCluster(Builder builder) {
        identifier = builder.identifier;
        hsmCaFile = Objects.requireNonNull(builder.hsmCaFile, "withHsmCAFilePath");
        servers = List.copyOf(builder.servers);
        options = Map.copyOf(builder.options);
        if (servers.isEmpty()) {
            throw new IllegalArgumentException("the cluster has no HSM: add one with withServer");
        }
    }

    /** A new description. */
    public static Builder builder() {
        return new Builder();
    }

    /** The name that the provider will have, or null. */
    public String getClusterUniqueIdentifier() {
        return identifier;
    }

    /** The file of the customer's CA. */
    public String getHsmCAFilePath() {
        return hsmCaFile;
    }

    /** Its HSMs. */
    public List<CloudHsmServer> getServers() {
        return servers;
    }

    /** An option, or null. */
    public Object getOption(OptionalParameters option) {
        return options.get(option);
    }

    /** Describes a cluster. */
    public static final class Builder {
        private String identifier;
        private String hsmCaFile;
        private final List<CloudHsmServer> servers = new ArrayList<>();
        private final Map<OptionalParameters, Object> options =
                new EnumMap<>(OptionalParameters.class);

        private Builder() {}

        /** The name of the provider for this cluster; a random one by default. */
        public Builder withClusterUniqueIdentifier(String identifier) {
            this.identifier = identifier;
            return this;
        }

        /** The customer's CA, which signed the cluster's certificate: customerCA.crt. */
        public Builder withHsmCAFilePath(String hsmCaFile) {
            this.hsmCaFile = hsmCaFile;
            return this;
        }

        /** Adds one of its HSMs. */
        public Builder withServer(CloudHsmServer server) {
            servers.add(server);
            return this;
        }

        /** An option. */
        public Builder withOptions(OptionalParameters option, Object value) {
            options.put(option, value);
            return this;
        }

        /** The description. */
        public CloudHsmCluster build() {
            return new CloudHsmCluster(this);
        }
    }
}
