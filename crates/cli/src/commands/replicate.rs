//! `key replicate` and `user replicate`: from one cluster to a clone of it. The data is masked: only HSMs open it.

use serde_json::{Value, json};
use strongroom_wire::message::{
    ExtractMasked, InsertMasked, MaskingKeys, MaskingKeysReply, Operation, Outcome,
};

use super::{Session, users};
use crate::error::Error;
use crate::grammar::{Command, KeyCommand, UserCommand};

/// Runs a command between two clusters. It needs a login on both.
pub(crate) fn run(
    command: &Command,
    source: &mut Session,
    destination: &mut Session,
) -> Result<Value, Error> {
    for session in [&*source, &*destination] {
        if !session.is_logged_in() {
            let cluster = session.cluster_id();
            return Err(Error::usage(format!(
                "Not logged in to {cluster}. Log in with --cluster-id {cluster}; a single command takes \
                 CLOUDHSM_ROLE and CLOUDHSM_PIN for the source, DESTINATION_CLOUDHSM_ROLE and \
                 DESTINATION_CLOUDHSM_PIN for the destination"
            )));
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
        _ => {
            return Err(Error::usage(
                "Internal error: expected a replicate command. Please report it",
            ));
        }
    };
    let name = what.user.clone();
    let Some(Outcome::MaskingKeys(keys)) =
        destination.call(Operation::MaskingKeys(MaskingKeys {}))?
    else {
        return Err(Error::UnexpectedReply("MaskingKeys"));
    };
    let MaskingKeysReply { fingerprints, cluster_id } = keys;
    let extract = ExtractMasked { cluster_id, fingerprints, ..what };
    let Some(Outcome::Masked(masked)) = source.call(Operation::ExtractMasked(extract))? else {
        return Err(Error::UnexpectedReply("ExtractMasked"));
    };
    let insert = InsertMasked { masked: masked.masked };
    match destination.call(Operation::InsertMasked(insert))? {
        Some(Outcome::Object(made)) => Ok(json!({
            "key": destination.show(made.handle)?, "message": "Successfully replicated key"
        })),
        None => Ok(json!({
            "user": users::find(destination, &name)?, "message": "Successfully replicated user"
        })),
        _ => Err(Error::UnexpectedReply("InsertMasked")),
    }
}
