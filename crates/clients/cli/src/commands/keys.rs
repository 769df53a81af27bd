//! `key list`, `key delete`, `key generate-file`, and the search behind every key filter.

use std::collections::BTreeMap;
use std::path::Path;

use cryptoki_sys::*;
use serde_json::{Value, json};
use strongroom_client::{Call as _, Search, named_keys};
use strongroom_files::pem;
use strongroom_wire::message::{
    Attribute, DeleteKey, DestroyObject, FindObjects, KeyInfo, KeyPart, SetApprovers,
    SetAttributes, ShareKey, Template,
};

use super::whole_key::{WholeKey, report_left_out};
use super::{Session, attest, generate, import, last_use, lifecycle, rules, wallets, wrapping};
use crate::attributes::{self, ulong};
use crate::error::{Error, Result, bail, unless_deleted, usage};
use crate::filter::{FilterCriterion, KeyFilter};
use crate::grammar::{
    DeriveCommand, KeyCommand, KeyFileEncoding, Role, ShareArgs, named_approvers,
};
use crate::key::KeyAttributes;
use crate::key_file::{self, PublicKeyParts};

pub(super) fn run(session: &mut Session, command: &KeyCommand) -> Result<Value> {
    match command {
        KeyCommand::List { filter, max_items, starting_token, verbose } => {
            list(session, filter, starting_token.unwrap_or(0), *max_items, *verbose)
        }
        KeyCommand::Delete { filter, all_versions, .. } => delete(session, filter, *all_versions),
        KeyCommand::GenerateFile {
            encoding: KeyFileEncoding::KspKeyReference,
            path,
            filter,
            all,
        } => name_keys(session, path, filter, *all),
        KeyCommand::GenerateFile { all: true, .. } => {
            Err(usage!("--all requires --encoding ksp-key-reference"))
        }
        KeyCommand::GenerateFile { encoding, path, filter, .. } => {
            let handle = session.find_one(filter)?;
            let (text, mode) = match encoding {
                KeyFileEncoding::Pem => (session.public_pem(handle)?, 0o644),
                // It is no secret, but some programs require this mode.
                _ => (session.reference_pem(handle)?, 0o600),
            };
            key_file::write(path, &text, mode)?;
            Ok(json!({ "message": "Successfully generated key file" }))
        }
        KeyCommand::SetAttribute { filter, name, value, .. } => {
            set_attribute(session, filter, attributes::change(name, value)?)
        }
        KeyCommand::ListDeleted(args) => lifecycle::list(session, args),
        KeyCommand::Undelete(args) => {
            lifecycle::undelete(session, &args.key.filter, args.allow_duplicates)
        }
        KeyCommand::Purge(args) => lifecycle::purge(session, args),
        KeyCommand::Transfer(args) => lifecycle::transfer(session, args),
        KeyCommand::Share { args, all_versions } => share(session, args, *all_versions),
        KeyCommand::Unshare(args) => unshare(session, args),
        KeyCommand::SetApprovers(args) => {
            let handle = session.find_one(&args.filter)?;
            session.set_approvers(SetApprovers {
                handle,
                approvers: named_approvers(&args.approvers),
                renewed: args.renew_keys.clone(),
            })?;
            Ok(json!({ "key": session.show(handle)? }))
        }
        KeyCommand::Attest(args) => attest::run(session, args),
        KeyCommand::SetPolicy(args) => rules::set_policy(session, args),
        KeyCommand::Tag(args) => rules::tag(session, args),
        KeyCommand::Untag(args) => rules::untag(session, args),
        KeyCommand::Rotate(args) => rules::rotate(session, &args.filter),
        KeyCommand::SetRotation(args) => rules::set_rotation(session, args),
        KeyCommand::Replicate { .. } => {
            Err(usage!("replicate requires --source-cluster-id and --destination-cluster-id"))
        }
        KeyCommand::GenerateSymmetric(command) => generate::symmetric(session, command),
        KeyCommand::GenerateAsymmetricPair(command) => generate::pair(session, command),
        KeyCommand::Derive(DeriveCommand::Bip32(args)) => wallets::derive(session, args),
        KeyCommand::Import(command) => import::run(session, command),
        KeyCommand::Wrap(command) => wrapping::wrap(session, command),
        KeyCommand::Unwrap(command) => wrapping::unwrap(session, command),
    }
}

fn delete(session: &mut Session, filter: &[FilterCriterion], all_versions: bool) -> Result<Value> {
    let handle = session.find_one(filter)?;
    let (key, warning) =
        (WholeKey::of(session, handle), last_use::recent_use_warning(session, handle));
    let mut data = json!({ "message": "Key deleted successfully" });
    if all_versions {
        session.delete_key(DeleteKey { handle })?;
        key.warn_of_ambiguous_parts("deleted");
    } else {
        session.destroy_object(DestroyObject { handle })?;
        let consequence =
            "to delete a whole key, add --all-versions, and select its newest version";
        data = report_left_out(data, &key.other_versions(), consequence);
        key.tell_other_classes();
    }
    warning.inspect(|warning| eprintln!("{warning}"));
    lifecycle::tell_period(session, handle);
    Ok(data)
}

fn set_attribute(
    session: &mut Session,
    filter: &[FilterCriterion],
    attribute: Attribute,
) -> Result<Value> {
    let (handle, kind, value) =
        (session.find_one(filter)?, attribute.kind, attribute.value.clone());
    session.set_attributes(SetAttributes {
        handle,
        template: Some(Template { attributes: vec![attribute] }),
    })?;
    let data = json!({ "message": "Attribute set successfully" });
    // Only the newest version is found by name, and trust is given to one version.
    if matches!(kind, CKA_LABEL | CKA_ID | CKA_TRUSTED) {
        return Ok(data);
    }
    let key = WholeKey::of(session, handle);
    key.warn_of_deleted_newest("it keeps its attributes");
    let left_out = key.versions_where(|version| {
        Ok(session.read(version, vec![kind])?.value(kind) != Some(&value))
    })?;
    Ok(report_left_out(
        data,
        &left_out,
        "it has another value there. Select a version by its key-reference to change it",
    ))
}

fn share(session: &mut Session, args: &ShareArgs, all_versions: bool) -> Result<Value> {
    let handle = session.find_one(&args.filter)?;
    if all_versions {
        WholeKey::required(session, handle)?;
    }
    let left_out = change_share(
        session,
        args,
        ShareKey { handle, share: true, all_versions, ..ShareKey::default() },
    )?;
    let consequence =
        format!("{} can't use it, nor open its data. Add --all-versions", args.user.username);
    Ok(report_left_out(json!({ "message": "Key shared successfully" }), &left_out, &consequence))
}

fn unshare(session: &mut Session, args: &ShareArgs) -> Result<Value> {
    let handle = session.find_one(&args.filter)?;
    let left_out = change_share(session, args, ShareKey { handle, ..ShareKey::default() })?;
    let consequence = format!(
        "{} can still use it. Select it by its key-reference to unshare it",
        args.user.username
    );
    Ok(report_left_out(json!({ "message": "Key unshared successfully" }), &left_out, &consequence))
}

/// Returns the versions that are not shared as requested afterwards.
fn change_share(
    session: &mut Session,
    args: &ShareArgs,
    request: ShareKey,
) -> Result<Vec<KeyPart>> {
    let (ShareKey { handle, share, .. }, user) = (&request, &args.user.username);
    let (handle, share) = (*handle, *share);
    session.share_key(ShareKey {
        user: user.clone(),
        role: args.user.role.wire().into(),
        ..request
    })?;
    let key = WholeKey::of(session, handle);
    if !share {
        key.warn_of_deleted_newest("it keeps its shares");
    }
    key.versions_where(|handle| {
        let access = session.backend.key_info(KeyInfo { handle })?.access.unwrap_or_default();
        Ok(access.shared_users.iter().any(|it| it.eq_ignore_ascii_case(user)) != share)
    })
}

fn list(
    session: &mut Session,
    criteria: &[FilterCriterion],
    start: usize,
    max_items: usize,
    verbose: bool,
) -> Result<Value> {
    let handles = session.find(criteria)?;
    // The guide: "This flag when used by Admins has no effect".
    let verbose = verbose && session.role != Some(Role::Admin);
    let (mut matched, mut total) = (Vec::new(), handles.len());
    for handle in handles.into_iter().skip(start).take(max_items) {
        let shown = match verbose {
            true => session.show(handle),
            false => session.read(handle, vec![CKA_LABEL]).map(|key| key.brief()),
        };
        match unless_deleted(shown)? {
            Some(key) => matched.push((handle, crate::output::packed(&key))),
            None => total -= 1,
        }
    }
    let (handles, matched): (Vec<_>, _) = matched.into_iter().unzip();
    let mut data = page(matched, (start, max_items), total);
    if verbose
        && !handles.is_empty()
        && let Some(last_uses) = last_use::of_keys(session, &handles)
    {
        data["last_uses"] = last_uses;
    }
    Ok(data)
}

/// The keys of a list from `start` on.
pub(super) fn page(matched: Vec<Value>, (start, max_items): (usize, usize), total: usize) -> Value {
    let count = matched.len();
    let mut data =
        json!({ "matched_keys": [], "total_key_count": total, "returned_key_count": count });
    data["matched_keys"] = Value::Array(matched);
    let next = start.saturating_add(count);
    if max_items > 0 && next < total {
        data["next_token"] = json!(next.to_string());
    }
    data
}

/// Writes a file into a folder for each key, which gives it its label as its name.
fn name_keys(
    session: &mut Session,
    folder: &Path,
    criteria: &[FilterCriterion],
    all: bool,
) -> Result<Value> {
    let private = ulong(CKO_PRIVATE_KEY);
    let handles = match all {
        true => session.find(&[FilterCriterion::Attribute(attributes::find("class")?, private)])?,
        false => vec![session.find_one(criteria)?],
    };
    let mut named = BTreeMap::new();
    for handle in handles {
        let Some(key) = unless_deleted(session.read(handle, vec![CKA_CLASS, CKA_LABEL]))? else {
            continue;
        };
        let label = key.label();
        if key.class() != Some(CKO_PRIVATE_KEY) || label.is_empty() {
            bail!(
                "Key {} is not a private key with a label, which ksp-key-reference requires",
                key.reference()
            );
        }
        if named.insert(label.clone(), handle).is_some() {
            bail!("Several keys have the label {label}: choose one with --filter");
        }
    }
    std::fs::create_dir_all(folder).map_err(Error::file(folder))?;
    for (label, handle) in named {
        let text = named_keys::content(handle);
        key_file::write(&named_keys::file(folder, &label), &text, 0o644)?;
    }
    Ok(json!({ "message": "Successfully generated key file" }))
}

impl Session {
    /// A key in its long form.
    pub(super) fn show(&mut self, handle: u64) -> Result<Value> {
        let key = self.read_all(handle)?;
        Ok(key.full(&self.key_info(KeyInfo { handle })?))
    }

    /// The one key that the filter names.
    pub(super) fn find_one(&mut self, criteria: &[FilterCriterion]) -> Result<u64> {
        match self.find(criteria)?.as_slice() {
            [handle] => Ok(*handle),
            many => Err(Error::Selection { matched: many.len() }),
        }
    }

    /// The file of a key's public half.
    pub(super) fn public_pem(&mut self, handle: u64) -> Result<String> {
        let key = self.read_all(handle)?;
        let spki = public_part(&key)?.spki().ok_or(Error::UnexpectedReply("GetAttributes"))?;
        Ok(pem::encode("PUBLIC KEY", &spki))
    }

    /// A private key's file that names it instead of holding it.
    pub(crate) fn reference_pem(&mut self, handle: u64) -> Result<String> {
        let key = self.read_all(handle)?;
        if key.class() != Some(CKO_PRIVATE_KEY) {
            bail!("Key {} is not a private key, which reference-pem requires", key.reference());
        }
        let reference = public_part(&key)?.reference(handle).ok_or_else(|| {
            usage!("reference-pem supports only RSA, EC, Ed25519 and ML-DSA keys")
        })?;
        Ok(pem::encode("PRIVATE KEY", &reference))
    }

    /// All keys that the filter names, by rising handle.
    pub(crate) fn find(&mut self, criteria: &[FilterCriterion]) -> Result<Vec<u64>> {
        let filter = KeyFilter::new(criteria)?;
        let mut handles = Vec::new();
        // A search without a class would find certificates and data objects too.
        match filter.search.iter().any(|attribute| attribute.kind == CKA_CLASS) {
            true => self.collect_matches(&filter, None, &mut handles)?,
            false => {
                for (_, class) in attributes::CLASSES {
                    self.collect_matches(&filter, Some(*class), &mut handles)?;
                }
            }
        }
        handles.sort_unstable();
        if let Some(reference) = filter.reference {
            handles.retain(|handle| *handle == reference);
        }
        if filter.compare.is_empty() {
            return Ok(handles);
        }
        let mut admitted = Vec::new();
        for handle in handles {
            if unless_deleted(self.read_all(handle))?
                .is_some_and(|key| filter.admits(&key.attributes()))
            {
                admitted.push(handle);
            }
        }
        Ok(admitted)
    }

    fn collect_matches(
        &mut self,
        filter: &KeyFilter,
        class: Option<u64>,
        handles: &mut Vec<u64>,
    ) -> Result<()> {
        let mut attributes = filter.search.clone();
        attributes.extend(class.map(|class| attributes::attribute(CKA_CLASS, ulong(class))));
        let template = Template { attributes };
        if let Some(reference) = filter.reference {
            // Start just below the reference: one result is enough.
            let (template, after) = (Some(template), reference.saturating_sub(1));
            let request = FindObjects { template, after, max: 1, kinds: Vec::new() };
            handles.extend(self.find_objects(request)?.handles);
            return Ok(());
        }
        let mut search = Search::new(template);
        while let Some(page) = search.next_page(&mut *self)? {
            handles.extend(page.handles);
        }
        Ok(())
    }
}

/// The public key of either half of a pair.
fn public_part(key: &KeyAttributes) -> Result<PublicKeyParts> {
    key.public_part().ok_or_else(|| {
        usage!(
            "Cannot read a public key for key {}: select the public key of a key pair",
            key.reference()
        )
    })
}
