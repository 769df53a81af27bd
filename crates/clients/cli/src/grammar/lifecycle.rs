//! The options of the commands for deleted keys and users, and for transfers.

use std::path::PathBuf;

use clap::{Args, Subcommand};

use super::{ApprovalArg, Credentials};
use crate::filter::FilterCriterion;

/// `key list-deleted`
#[derive(Args)]
pub(crate) struct ListDeletedArgs {
    /// Which keys: key-reference=0x…, attr.label=…, attr.id=…, attr.class=…, attr.key-type=…, attr.check-value=…,
    /// tag.NAME=VALUE or version=N. All filters must match.
    #[arg(long, num_args = 0..)]
    pub(crate) filter: Vec<FilterCriterion>,
    /// The maximum number of keys to print, the last deleted first. If there are more, the output has a next_token.
    #[arg(long, default_value_t = 10)]
    pub(crate) max_items: usize,
    /// The next_token of the previous output.
    #[arg(long)]
    pub(crate) starting_token: Option<usize>,
}

/// `key purge`, and a part of `key undelete`
#[derive(Args)]
pub(crate) struct DeletedKeyArgs {
    /// Which deleted key, as for list-deleted. A private key's public half counts too. `undelete` takes all deleted
    /// versions unless you give version=N, and `purge` those that match.
    #[arg(long, num_args = 1.., required = true)]
    pub(crate) filter: Vec<FilterCriterion>,
    #[command(flatten)]
    pub(crate) approval: ApprovalArg,
}

/// `key undelete`
#[derive(Args)]
pub(crate) struct UndeleteArgs {
    #[command(flatten)]
    pub(crate) key: DeletedKeyArgs,
    /// Bring it back even if another key has its label or id now.
    #[arg(long)]
    pub(crate) allow_duplicates: bool,
}

/// `key transfer`
#[derive(Args)]
pub(crate) struct TransferArgs {
    /// Which key: key-reference=0x… or attr.KEY_ATTRIBUTE_NAME=KEY_ATTRIBUTE_VALUE. For a key pair, select the private key.
    #[arg(long, num_args = 1.., required = true)]
    pub(crate) filter: Vec<FilterCriterion>,
    /// The crypto user who becomes its owner.
    #[arg(long)]
    pub(crate) username: String,
    /// Transfer it even if that user has another key with its label or id.
    #[arg(long)]
    pub(crate) allow_duplicates: bool,
    #[command(flatten)]
    pub(crate) approvals: ApprovalsArg,
}

/// `--approval`, for a command that may need several.
#[derive(Args)]
pub(crate) struct ApprovalsArg {
    /// File with a signed quorum token, if this operation needs approval. Repeat it for each key that is transferred and
    /// has a key-management quorum.
    #[arg(long, value_name = "FILE", conflicts_with = "request")]
    pub(crate) approval: Vec<PathBuf>,
    #[command(flatten)]
    pub(crate) request: super::RequestArgs,
}

/// `user undelete`
#[derive(Args)]
pub(crate) struct UndeleteUserArgs {
    #[command(flatten)]
    pub(crate) credentials: Credentials,
    /// Its name from now on, if another user has the old one.
    #[arg(long, value_name = "USERNAME")]
    pub(crate) new_username: Option<String>,
    #[command(flatten)]
    pub(crate) approval: ApprovalArg,
}

/// `cluster deletion-policy …`
#[derive(Subcommand)]
pub(crate) enum DeletionPolicyCommand {
    /// Show the policy.
    Show,
    /// Set the policy. Keys that are deleted already keep their period.
    Set {
        /// How long, such as 12h or 7d (at most 90d), or `none`.
        #[arg(long, value_name = "DURATION", value_parser = period)]
        keep: u64,
        #[command(flatten)]
        approval: ApprovalArg,
    },
}

fn period(text: &str) -> Result<u64, String> {
    let is_zero = text.trim_end_matches(['s', 'm', 'h', 'd']) == "0";
    if is_zero { Ok(0) } else { crate::times::period(text) }
}
