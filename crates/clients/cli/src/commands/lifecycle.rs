//! Deleted keys and users, the deletion policy, and `key transfer`.

use std::collections::BTreeSet;
use std::io::IsTerminal as _;

use cryptoki_sys::{CKO_CERTIFICATE, CKO_PRIVATE_KEY, CKO_PUBLIC_KEY};
use serde_json::{Value, json};
use strongroom_client::{Call, read_deleted_keys};
use strongroom_wire::message::{
    DeletedKeyInfo, DeletedUserInfo, ListDeletedKeys, ListDeletedUsers, PurgeKeys,
    SetDeletionPolicy, Template, TransferKey, UndeleteKeys, UndeleteUser,
};
use strongroom_wire::vendor::CKA_STRONGROOM_VERSION;

use super::whole_key::WholeKey;
use super::{PasswordPrompt, Session, asked, users};
use crate::error::{Error, Result, bail};
use crate::filter::{FilterCriterion, KeyFilter};
use crate::grammar::{
    Credentials, DeletedKeyArgs, DeletionPolicyCommand, ListDeletedArgs, TransferArgs,
    UndeleteUserArgs,
};
use crate::key::KeyAttributes;
use crate::{attributes, times};

pub(super) fn policy(session: &mut Session, command: &DeletionPolicyCommand) -> Result<Value> {
    let keep_seconds = match *command {
        DeletionPolicyCommand::Show => session.cluster_info()?.keep_deleted_seconds,
        DeletionPolicyCommand::Set { keep: keep_seconds, .. } => {
            times::repeat_period("--keep", keep_seconds);
            session.set_deletion_policy(SetDeletionPolicy { keep_seconds })?;
            keep_seconds
        }
    };
    Ok(
        json!({ "keep": if keep_seconds == 0 { "none".to_owned() } else { times::period_shown(keep_seconds) } }),
    )
}

/// Tells a person until when the deletion of this key can be undone, if at all. A script's output stays as CloudHSM's.
pub(super) fn tell_period(session: &mut Session, handle: u64) {
    if !std::io::stdout().is_terminal() {
        return;
    }
    // An older HSM does not know the request, and keeps no key.
    let kept = session.list_deleted_keys(ListDeletedKeys { handle, ..ListDeletedKeys::default() });
    match kept.as_ref().map(|reply| reply.keys.first()) {
        Ok(Some(key)) => {
            let (until, reference) =
                (times::shown(key.until_ms), KeyAttributes::reference_of(handle));
            eprintln!(
                "Until {until} you can undo this with: key undelete --filter key-reference={reference}"
            );
        }
        Ok(None) => eprintln!(
            "This deletion is final: the cluster has not kept the key. See `cluster deletion-policy show`"
        ),
        Err(_) => {}
    }
}

pub(super) fn list(session: &mut Session, args: &ListDeletedArgs) -> Result<Value> {
    let mut keys = find(session, &args.filter)?;
    keys.sort_by_key(|key| std::cmp::Reverse((key.deleted_ms, key.id)));
    let start = args.starting_token.unwrap_or(0);
    let shown = Vec::from_iter(keys.iter().skip(start).take(args.max_items).map(shown_with_times));
    Ok(super::keys::page(shown, (start, args.max_items), keys.len()))
}

pub(super) fn undelete(
    session: &mut Session,
    filter: &[FilterCriterion],
    allow_duplicates: bool,
) -> Result<Value> {
    let names_version = KeyFilter::new(filter)?
        .search
        .iter()
        .any(|it| it.kind == CKA_STRONGROOM_VERSION && !it.value.is_empty());
    let (mut keys, matched) = find_one(session, filter, !names_version)?;
    // A renewed certificate must not come back beside its successor, unless it alone is asked for.
    keys.retain(|key| !key.is_superseded || matched == [key.id]);
    let ids = keys.iter().map(|key| key.id).collect();
    if keys.is_empty() {
        bail!(
            "Later objects have the names of all that match: select one by its key-reference from `key list-deleted`"
        );
    }
    session.undelete_keys(UndeleteKeys { ids, allow_duplicates })?;
    if let Some(half) = keys.iter().rfind(|key| key.class == CKO_PUBLIC_KEY) {
        WholeKey::of(session, half.handle).warn_if_newest_lacks_half();
    }
    Ok(
        json!({ "keys": Value::from_iter(keys.iter().map(shown)), "message": "Key undeleted successfully" }),
    )
}

pub(super) fn purge(session: &mut Session, args: &DeletedKeyArgs) -> Result<Value> {
    let (keys, _) = find_one(session, &args.filter, false)?;
    session.purge_keys(PurgeKeys { ids: keys.iter().map(|key| key.id).collect() })?;
    Ok(
        json!({ "keys": Value::from_iter(keys.iter().map(shown)), "message": "Key purged successfully" }),
    )
}

pub(super) fn transfer(session: &mut Session, args: &TransferArgs) -> Result<Value> {
    let (handle, owner) = (session.find_one(&args.filter)?, args.username.to_lowercase());
    let key = WholeKey::of(session, handle);
    let moved = session.transfer_key(TransferKey {
        handle,
        new_owner: owner.clone(),
        allow_duplicates: args.allow_duplicates,
    })?;
    key.warn_of_ambiguous_parts("transferred");
    let references = Value::from_iter(moved.handles.into_iter().map(KeyAttributes::reference_of));
    let mut data = json!({ "key-references": references, "owner": owner, "message": "Key transferred successfully" });
    if moved.more {
        data["more-keys"] = json!(true);
    }
    Ok(data)
}

fn find(session: &mut Session, criteria: &[FilterCriterion]) -> Result<Vec<DeletedKeyInfo>> {
    let KeyFilter { reference, search, compare } = KeyFilter::new(criteria)?;
    if let Some((row, _)) = compare.first() {
        bail!(
            "Cannot select a deleted key by {}: use its label, id, class or key-reference",
            row.name
        );
    }
    if reference == Some(0) {
        return Ok(Vec::new());
    }
    let template = Some(Template { attributes: search });
    let request = ListDeletedKeys {
        template,
        handle: reference.unwrap_or(0),
        after: 0,
        with_certificates: true,
    };
    read_deleted_keys(request, |page| session.list_deleted_keys(page))
}

/// The deleted parts of the one key that the filter names, and the ids of those that match it.
///
/// A private key brings its public halves and certificates. They don't bring it, since it may have been deleted on purpose, unless
/// it is known only by its certificate's label.
fn find_one(
    session: &mut Session,
    criteria: &[FilterCriterion],
    all_versions: bool,
) -> Result<(Vec<DeletedKeyInfo>, Vec<u64>)> {
    let (matched, mut parts) = (find(session, criteria)?, find(session, &[])?);
    // An HSM before version 0.6.0 does not know the halves of a pair. The filter must then match both.
    let knows_keys = matched.iter().all(|it| it.key != 0);
    let key_of = |part: &DeletedKeyInfo| if knows_keys { part.key } else { part.first_version };
    let keys = BTreeSet::from_iter(matched.iter().map(key_of));
    let classes = BTreeSet::from_iter(matched.iter().map(|it| it.class));
    let check_values = |class| {
        let halves = matched.iter().filter(|it| it.class == class);
        BTreeSet::from_iter(halves.map(|it| (&it.owner, it.key_type, &it.check_value)))
    };
    let is_pair =
        !knows_keys && !check_values(CKO_PUBLIC_KEY).is_disjoint(&check_values(CKO_PRIVATE_KEY));
    if matched.iter().any(|it| it.is_linking) {
        bail!(
            "The cluster is still linking its older keys to their public keys and certificates: try again in a minute"
        );
    }
    if !knows_keys && classes == [CKO_PRIVATE_KEY].into() {
        eprintln!(
            "warning: this leaves out the key's public key, because the HSM is older than version 0.6.0: see `key list-deleted`"
        );
    }
    match keys.len() - usize::from(is_pair) {
        0 => bail!(
            "No deleted key matches: see `key list-deleted`, and `key list` in case it is back already. If its period \
             has ended, `strongroom backup find` looks for it in the backups"
        ),
        1 => {}
        count => bail!(
            "{count} deleted keys match: select one by its key-reference from `key list-deleted`"
        ),
    }
    parts.retain(|part| keys.contains(&key_of(part)));
    let by_name = KeyFilter::new(criteria)?.reference.is_none();
    let is_named = |part: &&DeletedKeyInfo| {
        let is_its_name = |it: &DeletedKeyInfo| {
            by_name
                && it.class == CKO_CERTIFICATE
                && it.private_key == part.handle
                && part.label.is_empty()
        };
        matched.iter().any(|it| it.id == part.id || is_its_name(it))
    };
    let group = |part: &DeletedKeyInfo| if all_versions { part.first_version } else { part.id };
    let groups = BTreeSet::from_iter(parts.iter().filter(is_named).map(group));
    let (mut selected, others): (Vec<_>, Vec<_>) =
        parts.into_iter().partition(|it| groups.contains(&group(it)));
    let private = BTreeSet::from_iter(
        selected.iter().filter(|it| it.class == CKO_PRIVATE_KEY).map(|it| it.handle),
    );
    if private.is_empty()
        && others.iter().any(|it| selected.iter().any(|part| part.private_key == it.handle))
    {
        eprintln!(
            "warning: this selects only a public key or a certificate, and its private key is deleted too: see `key list-deleted`"
        );
    }
    selected.extend(others.into_iter().filter(|it| private.contains(&it.private_key)));
    Ok((selected, matched.iter().map(|it| it.id).collect()))
}

fn shown(key: &DeletedKeyInfo) -> Value {
    let name = |table: &[(&'static str, u64)], number| {
        table.iter().find(|row| Some(row.1) == number).map(|row| row.0)
    };
    let mut shown = json!({
        "key-reference": KeyAttributes::reference_of(key.handle),
        "attributes": { "label": String::from_utf8_lossy(&key.label) },
        "owner": key.owner,
    });
    let id = (!key.cka_id.is_empty()).then(|| attributes::to_hex(&key.cka_id));
    let is_certificate = key.class == CKO_CERTIFICATE;
    let more = [
        ("id", id.as_deref()),
        (
            "class",
            name(attributes::CLASSES, Some(key.class)).or(is_certificate.then_some("certificate")),
        ),
        ("key-type", name(attributes::KEY_TYPES, key.key_type).filter(|_| !is_certificate)),
    ];
    for (attribute, value) in more.into_iter().filter(|(_, value)| value.is_some()) {
        shown["attributes"][attribute] = json!(value);
    }
    if key.version != 0 {
        shown["version"] = json!({ "number": key.version });
    }
    shown
}

fn shown_with_times(key: &DeletedKeyInfo) -> Value {
    with_times(shown(key), key.deleted_ms, key.until_ms)
}

fn with_times(mut shown: Value, deleted_ms: u64, until_ms: u64) -> Value {
    shown["deleted"] = json!(times::shown(deleted_ms));
    shown["kept-until"] = json!(times::shown(until_ms));
    shown
}

pub(super) fn list_users(session: &mut Session) -> Result<Value> {
    let shown = |user: &DeletedUserInfo| {
        let named = json!({ "username": user.user, "role": users::role_name(user.role()) });
        with_times(named, user.deleted_ms, user.until_ms)
    };
    let reply = session.list_deleted_users(ListDeletedUsers::default())?;
    let mut data = json!({ "users": Value::from_iter(reply.users.iter().map(shown)) });
    if reply.left_out > 0 {
        data["earlier-users"] = json!(reply.left_out);
    }
    Ok(data)
}

pub(super) fn undelete_user(
    session: &mut Session,
    args: &UndeleteUserArgs,
    prompt: &mut dyn PasswordPrompt,
) -> Result<Value> {
    let Credentials { user, password } = &args.credentials;
    let (name, role) = (user.username.clone(), user.role.wire().into());
    let mut found = session.list_deleted_users(ListDeletedUsers { user: name.clone(), role })?;
    let deleted = found.users.pop().ok_or_else(|| {
        Error::usage(format!(
            "There is no deleted user {name} with this role: see `user list-deleted`"
        ))
    })?;
    let new_name = args.new_username.as_ref().unwrap_or(&name).to_lowercase();
    let password = asked(password, prompt, true)?.as_bytes().to_vec();
    session.undelete_user(UndeleteUser {
        user: name,
        role,
        new_name: new_name.clone(),
        password,
    })?;
    let signer = Some(deleted.signer).filter(|it| !it.is_empty());
    let mut data = json!({
        "username": new_name,
        "role": users::role_name(user.role.wire()),
        "not-restored": { "bindings": deleted.bindings, "approval-key": signer },
    });
    if !deleted.approved_keys.is_empty() {
        data["earlier-key-votes-again-for"] =
            deleted.approved_keys.into_iter().map(KeyAttributes::reference_of).collect();
    }
    Ok(data)
}
