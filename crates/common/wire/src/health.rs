//! The one form in which HSMs, gateways and the control plane report what is wrong. `status`, `doctor`, the console and
//! a gateway's `/ping` all judge by it.

use prost::{Enumeration, Message};

/// How an HSM's warning begins while the cluster's new key waits for the owner's signature. Released HSMs send the
/// same words.
pub const UNSIGNED_KEY_WARNING: &str = "the cluster's certificate must be renewed";

/// Something that an operator should know.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Problem {
    /// How bad it is.
    #[prost(enumeration = "Severity", tag = "1")]
    pub severity: i32,
    /// What is wrong, and what to do.
    #[prost(string, tag = "2")]
    pub message: String,
}

/// How bad a problem is, from least to worst.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Enumeration)]
#[repr(i32)]
pub enum Severity {
    /// A weakness of the set-up, which may be intended.
    Notice = 0,
    /// Keys work, but someone has to act.
    Warning = 1,
    /// This HSM or gateway uses no key.
    Outage = 2,
}

impl Problem {
    /// A problem of this severity.
    #[must_use]
    pub fn new(severity: Severity, message: impl Into<String>) -> Self {
        Self { severity: severity.into(), message: message.into() }
    }

    /// Whether it stops the use of keys.
    #[must_use]
    pub fn is_outage(&self) -> bool {
        self.severity() == Severity::Outage
    }
}
