//! `cluster security-domain …`: the key holders who together can open the cluster's backups.

use std::path::PathBuf;

use clap::Subcommand;

use super::ApprovalArg;

/// `cluster security-domain …`
#[derive(Subcommand)]
pub(crate) enum SecurityDomainCommand {
    /// Create a security domain: a threshold of its key holders can open later backups.
    Create {
        /// PEM files of the holders' public keys: RSA of 2048 to 4096 bits.
        #[arg(long, value_name = "FILE", num_args = 2.., required = true)]
        key_holder: Vec<PathBuf>,
        /// The number of holders needed, at least 2.
        #[arg(long, value_name = "M", value_parser = clap::value_parser!(u32).range(2..=20))]
        threshold: u32,
        #[command(flatten)]
        approval: ApprovalArg,
    },
    /// Show the SHA-256 fingerprint of each key holder's key.
    Show {
        /// Write each holder's share into this directory, encrypted for that holder. Backups contain them too.
        #[arg(long, value_name = "DIR")]
        shares: Option<PathBuf>,
    },
    /// Delete the security domain. Older backups stay as they are.
    Delete {
        #[command(flatten)]
        approval: ApprovalArg,
    },
}
