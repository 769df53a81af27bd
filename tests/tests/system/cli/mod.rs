//! `cloudhsm-cli` and `configure-cli` as built, against a region over TLS and against a local HSM.
//!
//! - `calling`: running a command as a user, and reading its answer; other tests do so too.
//! - `commands`: every command on keys and signatures, in both modes, checked with `openssl` outside.
//! - `users`: users, passwords, lock-out, and visibility.
//! - `prompts`: passwords that are typed, and what another process could see of them.
//! - `configure`: from an address to a configuration that works, and what is refused.

pub(crate) mod calling;
mod commands;
mod configure;
mod prompts;
mod users;
