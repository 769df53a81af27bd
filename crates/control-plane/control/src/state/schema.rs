//! The schema, as it has grown: each version has added a step.

use super::backups;

/// The steps, in their order. A released step never changes.
pub(super) const STEPS: [&str; 3] = [SCHEMA, backups::SCHEMA, TYPES_AND_NETWORKS];

/// Tables that an older version can ignore. They are no step, so that you can go back to that version.
pub(super) const OPTIONAL_TABLES: &str = "
CREATE TABLE IF NOT EXISTS former_addresses (
    -- shared by a cluster and its clones
    certified_id TEXT NOT NULL,
    address TEXT NOT NULL,
    -- the last of them that had the address. The row outlives it, as its clients' files do
    cluster_id TEXT NOT NULL,
    PRIMARY KEY (certified_id, address)
) STRICT;
";

const SCHEMA: &str = "
CREATE TABLE region (
    name TEXT NOT NULL,
    token_key BLOB NOT NULL
) STRICT;
CREATE TABLE clusters (
    cluster_id TEXT PRIMARY KEY,
    account TEXT NOT NULL,
    state TEXT NOT NULL,
    message TEXT,
    hsm_type TEXT NOT NULL,
    mode TEXT NOT NULL,
    retention_days INTEGER NOT NULL,
    vpc_id TEXT NOT NULL,
    security_group TEXT NOT NULL,
    created_ms INTEGER NOT NULL,
    -- 0: `strongroom up` has made it and keeps it running
    keeps INTEGER NOT NULL,
    csr TEXT,
    hsm_certificate TEXT,
    cluster_certificate TEXT,
    trust_anchor TEXT,
    -- the HSM that is kept, stopped, of a cluster that has none
    parked_hsm TEXT
) STRICT;
CREATE TABLE subnets (
    cluster_id TEXT NOT NULL REFERENCES clusters ON DELETE CASCADE,
    zone TEXT NOT NULL,
    subnet_id TEXT NOT NULL,
    PRIMARY KEY (cluster_id, zone)
) STRICT;
CREATE TABLE hsms (
    hsm_id TEXT PRIMARY KEY,
    cluster_id TEXT NOT NULL REFERENCES clusters,
    zone TEXT NOT NULL,
    subnet_id TEXT NOT NULL,
    eni_id TEXT NOT NULL,
    address TEXT NOT NULL,
    state TEXT NOT NULL,
    message TEXT,
    created_ms INTEGER NOT NULL
) STRICT;
CREATE TABLE tags (
    resource_id TEXT NOT NULL,
    key TEXT NOT NULL,
    value TEXT NOT NULL,
    PRIMARY KEY (resource_id, key)
) STRICT;
CREATE TABLE journal (
    task INTEGER PRIMARY KEY AUTOINCREMENT,
    cluster_id TEXT NOT NULL REFERENCES clusters,
    kind TEXT NOT NULL,
    hsm_id TEXT,
    successor TEXT,
    attempts INTEGER NOT NULL DEFAULT 0,
    due_ms INTEGER NOT NULL
) STRICT;
CREATE TABLE replies (
    access_key TEXT NOT NULL,
    invocation TEXT NOT NULL,
    request BLOB NOT NULL,
    reply BLOB NOT NULL,
    at_ms INTEGER NOT NULL,
    PRIMARY KEY (access_key, invocation)
) STRICT;
";

const TYPES_AND_NETWORKS: &str = "
ALTER TABLE clusters ADD COLUMN next_type TEXT;
ALTER TABLE clusters ADD COLUMN previous_type TEXT;
ALTER TABLE clusters ADD COLUMN rollback_until_ms INTEGER;
ALTER TABLE clusters ADD COLUMN dual_stack INTEGER NOT NULL DEFAULT 0;
ALTER TABLE hsms ADD COLUMN address_v6 TEXT;
";
