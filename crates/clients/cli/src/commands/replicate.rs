//! `key replicate` and `user replicate`: from one cluster to a clone of it. The data is masked: only HSMs open it.

use std::path::PathBuf;

use serde_json::{Value, json};
use strongroom_client::Call as _;
use strongroom_client::CallOptions;
use strongroom_wire::message::{ExtractMasked, InsertMasked, MaskingKeysReply};

use super::{Session, requests, tokens, users};
use crate::error::{Result, bail};
use crate::grammar::{Command, KeyCommand, UserCommand};

/// Runs a command between two clusters. It needs a login on both.
pub(crate) fn run(
    command: &Command,
    source: &mut Session,
    destination: &mut Session,
) -> Result<Value> {
    for session in [&mut *source, &mut *destination] {
        session.login_implicitly()?;
        if session.user().is_none() {
            let cluster = session.cluster_id();
            bail!(
                "Not logged in to {cluster}. Log in with --cluster-id {cluster}; a single command takes \
                 CLOUDHSM_ROLE and CLOUDHSM_PIN for the source, DESTINATION_CLOUDHSM_ROLE and \
                 DESTINATION_CLOUDHSM_PIN for the destination"
            );
        }
    }
    let (clusters, what) = match command {
        Command::Key(KeyCommand::Replicate { filter, all_versions, clusters }) => (
            clusters,
            ExtractMasked {
                handle: source.find_one(filter)?,
                all_versions: *all_versions,
                ..ExtractMasked::default()
            },
        ),
        Command::User(UserCommand::Replicate { user, clusters }) => (
            clusters,
            ExtractMasked {
                user: user.username.clone(),
                role: user.role.wire().into(),
                ..ExtractMasked::default()
            },
        ),
        _ => bail!("Internal error: expected a replicate command. Please report it"),
    };
    // Read both files before a token is spent.
    let options = |tokens: &[PathBuf]| -> Result<CallOptions> {
        let approvals =
            tokens.iter().map(|path| tokens::read_approval(path)).collect::<Result<_>>()?;
        Ok(CallOptions { approvals, ..clusters.request.options() })
    };
    let source_options = options(&clusters.approval)?;
    // Each run makes other masked data, so the destination's request can't be left for the next.
    let destination_options = CallOptions {
        wait: Some(requests::print_waiting),
        ..options(clusters.destination_approval.as_slice())?
    };
    let (name, all_versions) = (what.user.clone(), what.all_versions);
    let keys = destination.masking_keys()?;
    let MaskingKeysReply { fingerprints, cluster_id } = keys;
    let extract = ExtractMasked { cluster_id, fingerprints, ..what };
    let masked = source.with_options(source_options, |it| it.extract_masked(extract))?;
    if all_versions && !masked.has_all_versions {
        bail!("--all-versions needs version 0.5.0 in the source cluster: upgrade it first");
    }
    let insert = InsertMasked { masked: masked.masked };
    match destination.with_options(destination_options, |it| it.insert_masked(insert))? {
        Some(handle) => {
            let mut data = json!({ "key": destination.show(handle)?, "message": "Successfully replicated key" });
            if !masked.versions_left_out.is_empty() {
                eprintln!(
                    "warning: the key has other versions, whose data this one can't open: add --all-versions"
                );
                data["versions-left-out"] = json!(masked.versions_left_out);
            }
            Ok(data)
        }
        None => Ok(json!({
            "user": users::find(destination, &name)?, "message": "Successfully replicated user"
        })),
    }
}
