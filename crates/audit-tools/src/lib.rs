//! Exports, archives, verifies and reports on HSMs' audit logs.

#![forbid(unsafe_code)]
