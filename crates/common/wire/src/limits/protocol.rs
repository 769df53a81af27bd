//! Bounds and time-outs of the messages between programs.

use super::{CONNECTIONS_MAX, DATA_BYTES_MAX};

/// A frame's payload on an attached connection, in bytes.
pub const FRAME_BYTES_MAX: usize = DATA_BYTES_MAX + 64 * 1024;
/// A frame that brings back what an earlier one has made: a ciphertext with its tag, or a key from a backup.
pub const RETURN_FRAME_BYTES_MAX: usize = FRAME_BYTES_MAX + 192 * 1024;
/// A ciphertext: data with its IV, tag and padding.
pub const CIPHERTEXT_BYTES_MAX: usize = DATA_BYTES_MAX + 64;
/// A frame's payload before the connection has attached, in bytes.
pub const FRAME_BYTES_BEFORE_ATTACH_MAX: usize = 64 * 1024;
/// Audit records, or a backup's bytes, in one reply. It leaves room for the status that port 2224 adds to each reply.
pub const PAGE_BYTES_MAX: usize = 512 * 1024;
/// An audit record's body that a client accepts in parts, in bytes. Up to version 0.3.0, one record could hold 64 KiB of
/// key uses from each connection.
pub const AUDIT_BODY_BYTES_READ_MAX: usize = CONNECTIONS_MAX * 64 * 1024;
/// Password in personality `cloudhsm`, in characters.
pub const PASSWORD_CHARS_MIN: usize = 8;
/// PIN in personality `token`, in bytes.
pub const PIN_BYTES_MIN: usize = 4;
/// Masked session objects in one reply, in bytes: with the reply's other parts they fit a frame.
pub const SESSION_OBJECT_BLOBS_BYTES_MAX: usize = DATA_BYTES_MAX + 32 * 1024;
/// Handles in one reply to a search.
pub const FIND_HANDLES_MAX: usize = 4096;
/// The length of an attestation's nonce, in bytes.
pub const ATTESTATION_NONCE_BYTES: std::ops::RangeInclusive<usize> = 8..=64;
/// Attributes that a search brings of each object.
pub const FOUND_KINDS_MAX: usize = 64;
/// One value that a search brings, in bytes; a longer one is asked for by itself.
pub const FOUND_VALUE_BYTES_MAX: usize = 1024;
/// A page of a search that brings this many bytes of attributes ends.
pub const FOUND_BYTES_ENOUGH: usize = 512 * 1024;
/// How long attributes from a search may be cached, in milliseconds from the request. It is the most that a
/// connected HSM may lag.
pub const FOUND_MS_MAX: u64 = CUT_OFF_MS;
/// Attributes read by one request.
pub const ATTRIBUTE_TYPES_MAX: usize = 256;
/// Their values together, in bytes: an object's at its longest, and its metadata. They fit a frame.
pub const ATTRIBUTES_READ_BYTES_MAX: usize = DATA_BYTES_MAX + 32 * 1024;
/// Recent replies remembered for one client.
pub const REMEMBERED_REPLIES_MAX: usize = 64;
/// AES key lengths, in bytes.
pub const AES_KEY_BYTES: [usize; 3] = [16, 24, 32];
/// PEM certificate given to the administration port, in bytes (AWS: 20,000 characters).
pub const CERTIFICATE_BYTES_MAX: usize = 20_000;
/// HSMs in one topology (AWS: 28 in a cluster), with room.
pub const TOPOLOGY_HSMS_MAX: usize = 64;
/// TLS handshake and the first request must end in this time, in milliseconds.
pub const HANDSHAKE_MS_MAX: u64 = 10_000;
/// The idle limit of a connection without a login, in milliseconds. It exceeds the 30 s after which a client checks an
/// idle connection.
pub const IDLE_BEFORE_LOGIN_MS_MAX: u64 = 60_000;
/// Entries that the log keeps after they are applied, for HSMs that are behind.
pub const LOG_ENTRIES_KEPT: u64 = 10_000;
/// The log is cut only when it is longer than that by this many entries.
pub const LOG_ENTRIES_CUT_MIN: u64 = 1_000;
/// Entries applied and committed in one transaction.
pub const BATCH_ENTRIES_MAX: usize = 1024;
/// Key-use records wait for a transaction of their own at most this long, in milliseconds. They are durable within a
/// second.
pub const AUDIT_DELAY_MS_MAX: u64 = 500;
/// Key-use records that wait, in bytes. At a sixteenth of it they are written at once; beyond it, a key's use waits for
/// the disk.
pub const AUDIT_QUEUE_BYTES_MAX: usize = 16 * 1024 * 1024;
/// HSMs and witnesses of a cluster.
pub const MEMBERS_MAX: usize = 32;
/// A frame's payload between HSMs, in bytes: one entry of the log at its longest, and some.
pub const PEER_FRAME_BYTES_MAX: usize = 10 * 1024 * 1024;
/// A frame's payload between HSMs that carries neither entries nor a snapshot, in bytes.
pub const PEER_SMALL_FRAME_BYTES_MAX: usize = 1024 * 1024;
/// A greeting between HSMs. The receiver reads it before it admits the caller.
pub const PEER_GREETING_BYTES_MAX: usize = 8 * 1024;
/// Entries, or proposals, in one message between HSMs.
pub const PEER_ENTRIES_MAX: usize = 4096;
/// An identifier, an address or a reason in a message between HSMs, in bytes.
pub const PEER_TEXT_BYTES_MAX: usize = 1024;
/// One member's copy of the cluster's secrets, sealed, in bytes.
pub const SEALED_SECRETS_BYTES_MAX: usize = 16 * 1024;
/// A leaver's receipt, in bytes.
pub const RECEIPT_BYTES_MAX: usize = 1024;
/// A recovery's statement, in bytes: all members with long names.
pub const RECOVERY_STATEMENT_BYTES_MAX: usize = 64 * 1024;
/// Signatures under a recovery's statement.
pub const RECOVERY_SIGNATURES_MAX: usize = 20;
/// One such signature, in bytes (RSA-8192).
pub const RECOVERY_SIGNATURE_BYTES_MAX: usize = 1024;
/// One Raft entry's payload, in bytes: a batch of sealed entries.
pub const LOG_PAYLOAD_BYTES_MAX: usize = 9 * 1024 * 1024;
/// A batch takes no further entry once it has this many bytes; replication sends this many at a time.
pub const BATCH_BYTES_ENOUGH: usize = 1024 * 1024;
/// A snapshot's sealed chunk, in bytes.
pub const SNAPSHOT_CHUNK_BYTES_MAX: usize = 4 * 1024 * 1024;
/// A change waits for a majority at most this long, in milliseconds.
pub const PROPOSAL_MS_MAX: u64 = 3_000;
/// A read waits for the leader's confirmation at most this long, in milliseconds.
pub const READ_BARRIER_MS_MAX: u64 = 1_000;
/// An HSM that has heard no leader for this long is cut off, in milliseconds; a leader, no majority.
pub const CUT_OFF_MS: u64 = 1_000;
/// After this long without the majority an HSM sends waiting clients to the others, which have elected a leader by then.
pub const IN_DOUBT_MS: u64 = 500;
/// A leader whose clock is further than this from the members' median stamps nothing, in milliseconds.
pub const CLOCK_APART_MS_MAX: u64 = 10_000;
/// Approvals of one request. A transfer needs one for each key with a quorum.
pub const APPROVALS_MAX: usize = 32;
/// Signatures under one approval.
pub const APPROVAL_SIGNATURES_MAX: usize = 8;
/// A quorum request's usual lifetime, in seconds.
pub const REQUEST_SECONDS_DEFAULT: u32 = 86_400;
/// A certificate, CRL or CSR that a quorum request carries, in bytes.
pub const REQUEST_CONTENT_BYTES_MAX: usize = 64 * 1024;
/// Each text of a gateway's caller. The HSM cuts a longer one.
pub const CALLER_TEXT_BYTES_MAX: usize = 512;
/// One such anchor with its chain, PEM, in bytes (AWS: 6,980).
pub const TRUST_ANCHOR_BYTES_MAX: usize = 6_980;
/// Session objects that one request may name as destroyed.
pub const DEFERRED_DESTRUCTIONS_MAX: usize = 64;
/// A token for a login, in bytes.
pub const LOGIN_TOKEN_BYTES_MAX: usize = 16 * 1024;
/// A file with an issuer's keys, in bytes.
pub const ISSUER_KEYS_BYTES_MAX: usize = 256 * 1024;
/// An HSM closes a program's connection that was idle for this long, unless it is the program's last.
pub const SPARE_CONNECTION_MS_MAX: u64 = 60_000;
/// The copies of its session objects that a client keeps. An object that does not fit is lost with its HSM.
pub const SESSION_OBJECT_COPIES_BYTES_MAX: usize = 64 * 1024 * 1024;
