//! Bounds of the replicated state and its log. Every HSM enforces them in the same way.

use super::*;

/// All values of one object that are kept in its metadata, in bytes.
pub const META_MORE_BYTES_MAX: usize = 16 * 1024;
/// A password's verifier (PHC string), in bytes.
pub const VERIFIER_BYTES_MAX: usize = 1024;
/// Logins that one entry says to be in use.
pub const SEEN_LOGINS_MAX: usize = 1024;
/// An issuer's name, in characters.
pub const ISSUER_NAME_CHARS_MAX: usize = 32;
/// One issuer's keys.
pub const ISSUER_KEYS_MAX: usize = 32;
/// An issuer's record, with its keys and CA, in bytes.
pub const ISSUER_BYTES_MAX: usize = 64 * 1024;
/// An issuer, audience or subject, in bytes: OpenID Connect's limit for a subject.
pub const CLAIM_BYTES_MAX: usize = 255;
/// A bound key's SubjectPublicKeyInfo, in bytes.
pub const LOGIN_KEY_BYTES_MAX: usize = 2048;
/// A KMS role's name, in characters, as in IAM.
pub const KMS_ROLE_CHARS_MAX: usize = 64;
/// A binding's maximum age, if it has one.
pub const LOGIN_MAX_AGE_SECONDS: std::ops::RangeInclusive<u64> = 2..=366 * 24 * 3600;
/// Token objects made by one entry (a key pair is two).
pub const OBJECTS_PER_ENTRY_MAX: usize = 4;
/// A sealed blob, in bytes: an operation's data (1 MiB) and what sealing adds.
pub const BLOB_BYTES_MAX: usize = 1024 * 1024 + 64 * 1024;
/// Runs of sequences of one client that are known to have run though their replies are forgotten.
pub const FORGOTTEN_RANGES_MAX: usize = 256;
/// How long a client is remembered after its last change, in milliseconds of applied time. No client retries
/// longer.
pub const CLIENT_MEMORY_MS_MIN: u64 = 60_000;
/// How long the login of `strongroom login` lasts.
pub const REMEMBERED_LOGIN_SECONDS: u64 = 8 * 3600;
/// The owner's settings: credentials, the kit's holders, and the servers' certificates.
pub const OWNERSHIP_BYTES_MAX: usize = 64 * 1024;
/// A cluster's identifier, in characters.
pub const CLUSTER_ID_CHARS_MAX: usize = 64;
/// A token's label (PKCS#11 v3.1, section 3.2, CK_TOKEN_INFO), in bytes, blank-padded.
pub const TOKEN_LABEL_BYTES: usize = 32;
/// An encoded entry of the log, in bytes.
pub const ENTRY_BYTES_MAX: usize = 8 * 1024 * 1024;
/// An encoded record of the state, in bytes.
pub const RECORD_BYTES_MAX: usize = 128 * 1024;
/// A gateway's caller, encoded.
pub const CALLER_BYTES_MAX: usize = 4096;
/// The periods of unknown key uses that the state keeps apart.
pub const COVERAGE_GAPS_MAX: usize = 16;
/// The name of a user's record.
pub const USER_RECORD_NAME_BYTES_MAX: usize = 320;
/// The room beyond [`super::USER_RECORD_VALUE_BYTES_MAX`] for a change of state, from level 5 on.
pub const USER_RECORD_SPARE_BYTES: usize = 1024;
/// What disabling a key, or scheduling its deletion, may add to its record.
pub const STATE_CHANGE_BYTES_MAX: usize = 32;
/// Records that one transaction changes, and conditions of one request.
pub const TRANSACTION_RECORDS_MAX: usize = 16;
/// The shortest time between two keys that a record's schedule adds.
pub const ROTATION_MS_MIN: u64 = 3_600_000;
/// Recoveries of which the state remembers where they branched off.
pub const FENCE_ENDS_MAX: usize = 64;
/// Witnesses of a cluster: one makes two HSMs' votes odd.
pub const WITNESSES_MAX: usize = 1;
/// An HSM's identifier, in characters.
pub const HSM_ID_CHARS_MAX: usize = 64;
/// An IP address, in characters.
pub const ADDRESS_CHARS_MAX: usize = 45;
/// An availability zone's name, in characters.
pub const ZONE_CHARS_MAX: usize = 64;
/// The name of a member's machine, in characters (RFC 1035).
pub const MEMBER_NAME_CHARS_MAX: usize = 253;
/// The largest offset that fits port 2225.
pub const PORT_OFFSET_MAX: u16 = u16::MAX - 2225;
/// A device key's SubjectPublicKeyInfo, in bytes.
pub const DEVICE_KEY_BYTES_MAX: usize = 1024;
/// A public key that secrets are sealed to, in bytes (X25519 and ML-KEM-768: 1,216).
pub const SEALING_KEY_BYTES_MAX: usize = 4096;
/// HSMs that wait for the admins' approval to join.
pub const JOIN_REQUESTS_MAX: usize = 16;
/// Admins that a join policy may ask for.
pub const JOIN_APPROVALS_MAX: u32 = 20;
/// Keys that may sign a recovery.
pub const RECOVERY_KEYS_MAX: usize = 20;
/// One such key's SubjectPublicKeyInfo, in bytes.
pub const RECOVERY_KEY_BYTES_MAX: usize = 1024;
/// Epochs whose sealed secrets are kept for members that come late.
pub const ROTATIONS_MAX: u64 = 64;
/// Objects re-masked by one entry.
pub const REMASK_OBJECTS_MAX: usize = 1024;
/// Their new blobs together, in bytes.
pub const REMASK_BYTES_MAX: usize = 4 * 1024 * 1024;
/// How long an HSM that is cut off from the majority uses keys by default, in seconds.
pub const CUT_OFF_SECONDS_DEFAULT: u64 = 3600;
/// A signed checkpoint of an audit chain, in bytes.
pub const AUDIT_CHECKPOINT_BYTES_MAX: usize = 1024;
/// Heads of audit chains that are kept, of HSMs that are gone too.
pub const AUDIT_HEADS_MAX: usize = 128;
/// A key that approves, in bits: RSA (CloudHSM: 2,048 and nothing else).
pub const SIGNER_KEY_BITS: usize = 2048;
/// Its SubjectPublicKeyInfo, in bytes (294 with the usual exponent).
pub const SIGNER_KEY_BYTES_MAX: usize = 512;
/// Key holders of a security domain.
pub const DOMAIN_HOLDERS_MAX: usize = 20;
/// One such holder's SubjectPublicKeyInfo, in bytes (RSA-4096: 550).
pub const HOLDER_KEY_BYTES_MAX: usize = 1024;
/// A holder's share of the domain's key, sealed, in bytes (RSA-4096: 512).
pub const DOMAIN_SHARE_BYTES_MAX: usize = 512;
/// Quorums that one request needs.
pub const REQUEST_SCOPES_MAX: usize = 32;
/// Signatures of one request.
pub const REQUEST_APPROVALS_MAX: usize = 48;
/// A request's statement, in bytes.
pub const STATEMENT_BYTES_MAX: usize = 96 * 1024;
/// Crypto users that one key is shared with.
pub const SHARED_USERS_MAX: usize = 1024;
/// Certificates of one trust anchor: itself and its chain.
pub const TRUST_ANCHOR_CHAIN_MAX: usize = 8;
/// The period in which uses of a key are counted, in seconds.
pub const PERIOD_SECONDS_MAX: u64 = 366 * 24 * 3600;
/// The shortest rotation period, in seconds.
pub const ROTATION_SECONDS_MIN: u64 = 1;
/// The longest rotation period, in seconds.
pub const ROTATION_SECONDS_MAX: u64 = 100 * 366 * 24 * 3600;
/// A version's number from level 5 on, which the external key store writes in 3 bytes.
pub const VERSION_NUMBER_MAX: u32 = (1 << 24) - 1;
/// Public halves that one rotation replaces.
pub const ROTATED_HALVES_MAX: usize = 16;
/// Objects that one entry links.
pub const LINKS_PER_ENTRY_MAX: usize = 512;
/// An owner's copies of one private key. With more, every further public key or certificate is ambiguous.
pub const KEY_COPIES_MAX: usize = 64;
/// Public keys and certificates that a private key's arrival or deletion links, the newest first.
pub const RELINKED_PARTS_MAX: usize = 64;
/// Blocks of one key's uses that may still be given back.
pub const LEASES_MAX: usize = 64;
/// How long a new cluster of servers keeps them: 7 days.
pub const KEEP_DELETED_SECONDS_DEFAULT: u64 = 7 * 24 * 3600;
/// Under dual control, only a deleted key that has lived for less than this can be displaced.
pub const TEMPORARY_KEY_MS_MAX: u64 = 3_600_000;
/// Under the join policy `quorum`, the time between two unlockings of an admin by the kit. Each allows five more guesses.
pub const KIT_UNLOCK_MS_MIN: u64 = 3_600_000;
/// Deleted keys that one entry destroys or brings back.
pub const EXPIRED_PER_ENTRY_MAX: usize = 4096;
/// Bindings that a deleted user's record lists.
pub const LISTED_BINDINGS_MAX: usize = 100;

// Every accepted entry must decode, or it would stop every HSM.
const _: () =
    assert!(OBJECTS_PER_ENTRY_MAX * (BLOB_BYTES_MAX + RECORD_BYTES_MAX) < ENTRY_BYTES_MAX);
const _: () = assert!(OBJECT_VALUE_BYTES_MAX + META_MORE_BYTES_MAX < BLOB_BYTES_MAX);
const _: () = assert!(REMASK_BYTES_MAX + 64 * REMASK_OBJECTS_MAX < ENTRY_BYTES_MAX);
const _: () = assert!(HSMS_MAX * (SEALED_SECRETS_BYTES_MAX + 64) < ENTRY_BYTES_MAX);
// A record of them can be decoded.
const _: () = assert!(
    STATEMENT_BYTES_MAX + REQUEST_APPROVALS_MAX * (SIGNER_KEY_BYTES_MAX + 4) + 7168
        < RECORD_BYTES_MAX
);
const _: () = assert!(RECOVERY_KEYS_MAX * (RECOVERY_KEY_BYTES_MAX + 16) < RECORD_BYTES_MAX / 2);
const _: () = assert!(SEALED_SECRETS_BYTES_MAX < RECORD_BYTES_MAX / 2);
const _: () =
    assert!(TAGS_MAX * (TAG_KEY_BYTES_MAX + TAG_VALUE_BYTES_MAX + 16) < RECORD_BYTES_MAX / 2);
const _: () = assert!((POLICY_MECHANISMS_MAX + POLICY_NETWORKS_MAX) * 32 < RECORD_BYTES_MAX / 4);
const _: () = assert!(
    DOMAIN_HOLDERS_MAX * (HOLDER_KEY_BYTES_MAX + DOMAIN_SHARE_BYTES_MAX + 16)
        < RECORD_BYTES_MAX - SEALING_KEY_BYTES_MAX - 64
);
