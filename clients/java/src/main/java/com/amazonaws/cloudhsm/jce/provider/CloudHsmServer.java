package com.amazonaws.cloudhsm.jce.provider;

import java.util.Objects;

/** One HSM's address. */
public final class CloudHsmServer {
    private final String host;
    private final int port;

    private CloudHsmServer(String host, int port) {
        this.host = host;
        this.port = port;
    }

    /** A new description. */
    public static Builder builder() {
        return new Builder();
    }

    /** IP address. */
    public String getHostIP() {
        return host;
    }

    /** TCP port. */
    public int getPort() {
        return port;
    }

    /** Describes an HSM. */
    public static final class Builder {
        private String host;
        private int port = 2223;

        private Builder() {}

        /** Its IP address. */
        public Builder withHostIP(String host) {
            this.host = host;
            return this;
        }

        /** Its port, if that is not 2223. */
        public Builder withPort(Integer port) {
            this.port = port;
            return this;
        }

        /** The description. */
        public CloudHsmServer build() {
            return new CloudHsmServer(Objects.requireNonNull(host, "withHostIP"), port);
        }
    }
}
