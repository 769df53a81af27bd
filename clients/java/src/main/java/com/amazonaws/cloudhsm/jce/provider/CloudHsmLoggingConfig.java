package com.amazonaws.cloudhsm.jce.provider;

/** The provider's log settings. A process has one log, so the last settings apply to all its providers. */
public final class CloudHsmLoggingConfig {
    private final String file;
    private final String type;
    private final String level;
    private final String interval;

    private CloudHsmLoggingConfig(Builder builder) {
        file = builder.file;
        type = builder.type;
        level = builder.level;
        interval = builder.interval;
    }

    /** A new description. */
    public static Builder builder() {
        return new Builder();
    }

    /** The file, or null. */
    public String getLogFile() {
        return file;
    }

    /** {@code file} or {@code term}. */
    public String getLogType() {
        return type;
    }

    /** The lowest level that is logged. */
    public String getLogLevel() {
        return level;
    }

    /** When a new file is begun. */
    public String getLogInterval() {
        return interval;
    }

    /** Describes the log. */
    public static final class Builder {
        private String file;
        private String type = "file";
        private String level = "info";
        private String interval = "daily";

        private Builder() {}

        /** The file. */
        public Builder withLogFile(String file) {
            this.file = file;
            return this;
        }

        /** {@code file}, or {@code term} for standard error. */
        public Builder withLogType(String type) {
            this.type = type;
            return this;
        }

        /** {@code off}, {@code error}, {@code warn}, {@code info}, {@code debug} or {@code trace}. */
        public Builder withLogLevel(String level) {
            this.level = level;
            return this;
        }

        /** {@code never}, {@code hourly}, {@code daily} or {@code weekly}. */
        public Builder withLogInterval(String interval) {
            this.interval = interval;
            return this;
        }

        /** The description. */
        public CloudHsmLoggingConfig build() {
            return new CloudHsmLoggingConfig(this);
        }
    }
}
