//! Strongroom's wire protocol: messages, framing, versions, limits, and nothing else.
//!
//! In: bytes from a peer. Out: typed messages, or an error that says what was wrong with them.
//! It must never trust a length before it has checked it against [`limits`], never panic on any
//! input, and never keep a password or a value in memory longer than the message lives.
//!
//! - [`frame`], [`read_buffer`], [`write_buffer`]: how messages travel in a byte stream.
//! - [`spin`]: when both ends wait for a message without sleeping.
//! - [`message`]: requests and replies of port 2223 (clients).
//! - [`admin`]: requests and replies of port 2224 (administration).
//! - [`backup`]: those of port 2224 about backups.
//! - [`supervision`]: those of port 2224 that only a server's HSM answers.
//! - [`appliance`]: the owner's rules about appliances.
//! - [`peer`]: requests and replies of port 2225 (HSM to HSM).
//! - [`greeting`]: the first message on port 2225.
//! - [`joining`], [`leaving`]: the welcome and the removal of an HSM on port 2225.
//! - [`health`], [`position`]: reported problems, and how far an HSM's disk has come.
//! - [`refusal`]: the codes of refusals on ports 2224 and 2226.
//! - [`recent_handles`]: the session objects that were destroyed last.
//! - [`limits`], [`usage`]: the one table of limits, and how users share them.
//! - [`wipe`]: wiping a message's content.
//! - [`vendor`]: AWS CloudHSM's own PKCS#11 constants.

#![forbid(unsafe_code)]

pub mod admin;
pub mod appliance;
pub mod backup;
pub mod cure;
pub mod frame;
mod frame_message;
pub mod greeting;
pub mod health;
pub mod joining;
pub mod leaving;
pub mod limits;
pub mod message;
mod overrides;
pub mod ownership;
pub mod peer;
pub mod position;
pub mod read_buffer;
pub mod recent_handles;
pub mod refusal;
mod release;
pub mod spin;
mod status;
mod status_problems;
pub mod supervision;
pub mod usage;
pub mod vendor;
pub mod wipe;
pub mod write_buffer;

/// The newest message set that this build speaks.
pub const API_LEVEL_MAX: u32 = 1;
/// The oldest message set that this build speaks.
pub const API_LEVEL_MIN: u32 = 1;

/// The level that both sides speak: the lower of the two maxima, if neither is too old.
///
/// `None` when no level is common; the caller then tells the peer which levels it speaks.
#[must_use]
pub fn negotiate(peer_min: u32, peer_max: u32) -> Option<u32> {
    let level = peer_max.min(API_LEVEL_MAX);
    (level >= peer_min && level >= API_LEVEL_MIN).then_some(level)
}

/// TCP port of clients.
pub const PORT_CLIENTS: u16 = 2223;
/// TCP port of administration.
pub const PORT_ADMINISTRATION: u16 = 2224;
/// TCP port between HSMs.
pub const PORT_PEERS: u16 = 2225;
/// The port of a server's supervisor.
pub const PORT_SUPERVISOR: u16 = 2226;

/// The TLS exporter label (RFC 8446, section 7.5) whose 32 bytes bind a login to its connection.
pub const CHANNEL_BINDING_LABEL: &[u8] = b"EXPORTER-strongroom-attach-1";
/// To attach, a client signs this, then the channel binding, then the client id.
pub const ATTACH_CONTEXT: &[u8] = b"strongroom attach 1\0";

/// Handles of session objects have this bit, those of token objects don't: so a client knows which
/// requests need objects that only one HSM may have.
pub const SESSION_HANDLE_BIT: u64 = 1 << 63;

/// The bytes that prove possession of a ticket's key on one connection.
#[must_use]
pub fn attach_statement(channel_binding: &[u8; 32], client_id: &[u8; 16]) -> Vec<u8> {
    [ATTACH_CONTEXT, channel_binding, client_id].concat()
}

/// The bytes that a login's key signs to let a child process, with a key of its own, act under that login.
#[must_use]
pub fn child_statement(client_id: &[u8; 16], child_public_key: &[u8]) -> Vec<u8> {
    [b"strongroom child 1\0".as_slice(), client_id, child_public_key].concat()
}

/// The bytes that a bound key signs to log in. They are good for one connection, and for one login's key.
#[must_use]
pub fn key_login_statement(channel_binding: &[u8; 32], client_public_key: &[u8]) -> Vec<u8> {
    [b"strongroom key login 1\0".as_slice(), channel_binding, client_public_key].concat()
}
