//! `key replicate` and `user replicate`: from one cluster to a clone of it. The data is masked: only HSMs open it.

use serde_json::{Value, json};
use strongroom_client::Call as _;
use strongroom_wire::message::{ExtractMasked, InsertMasked, MaskingKeysReply};

use super::{Session, users};
use crate::error::{Result, bail};
use crate::grammar::{Command, KeyCommand, UserCommand};

/// Runs a command between two clusters. It needs a login on both.
pub(crate) fn run(
    command: &Command,
    source: &mut Session,
    destination: &mut Session,
) -> Result<Value> {
    for session in [&*source, &*destination] {
        if session.user().is_none() {
            let cluster = session.cluster_id();
            bail!(
                "Not logged in to {cluster}. Log in with --cluster-id {cluster}; a single command takes \
                 CLOUDHSM_ROLE and CLOUDHSM_PIN for the source, DESTINATION_CLOUDHSM_ROLE and \
                 DESTINATION_CLOUDHSM_PIN for the destination"
            );
        }
    }
    let what = match command {
        Command::Key(KeyCommand::Replicate { filter, .. }) => {
            ExtractMasked { handle: source.find_one(filter)?, ..ExtractMasked::default() }
        }
        Command::User(UserCommand::Replicate { user, .. }) => ExtractMasked {
            user: user.username.clone(),
            role: user.role.wire().into(),
            ..ExtractMasked::default()
        },
        _ => bail!("Internal error: expected a replicate command. Please report it"),
    };
    let name = what.user.clone();
    let keys = destination.masking_keys()?;
    let MaskingKeysReply { fingerprints, cluster_id } = keys;
    let extract = ExtractMasked { cluster_id, fingerprints, ..what };
    let masked = source.extract_masked(extract)?;
    let insert = InsertMasked { masked: masked.masked };
    match destination.insert_masked(insert)? {
        Some(handle) => Ok(json!({
            "key": destination.show(handle)?, "message": "Successfully replicated key"
        })),
        None => Ok(json!({
            "user": users::find(destination, &name)?, "message": "Successfully replicated user"
        })),
    }
}
