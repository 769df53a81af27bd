//! Files of Debian's packages, whether they are installed or `cargo xtask test` has unpacked them into `target`.

use std::path::{Path, PathBuf};

/// The file that a package installs at this absolute path.
#[must_use]
pub fn debian_file(path: &str) -> PathBuf {
    std::env::var_os("STRONGROOM_UNPACKED")
        .map(|root| Path::new(&root).join(path.trim_start_matches('/')))
        .filter(|unpacked| unpacked.exists())
        .unwrap_or_else(|| PathBuf::from(path))
}

/// libp11's engine for OpenSSL.
#[must_use]
pub fn pkcs11_engine() -> PathBuf {
    debian_file(&format!("/usr/lib/{}-linux-gnu/engines-3/pkcs11.so", std::env::consts::ARCH))
}
