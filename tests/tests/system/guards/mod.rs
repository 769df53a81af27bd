//! Guards must hold, and must not turn on their owner. KMS's are in `tests/clients/kms`, the audit log's in `audit`.

mod limits;
mod secrets;
mod session_keys;
mod wrong_clocks;
