//! `key set-policy`, `key tag`, `key untag`, `key rotate` and `key set-rotation`; and how a key shows what
//! they set.

use std::collections::BTreeMap;

use cryptoki_sys::{CKA_KEY_TYPE, CKK_ML_KEM};
use serde_json::{Map, Value, json};
use strongroom_client::{Call as _, NewKey};
use strongroom_crypto::mechanism;
use strongroom_wire::message::{
    KeyRules, MechanismList, NetworkList, RotateKey, SetKeyRules, UseRate,
};

use super::Session;
use super::whole_key::{WholeKey, report_left_out};
use crate::error::{Result, unless_deleted, usage};
use crate::filter::FilterCriterion;
use crate::grammar::{PolicyArgs, RotationArgs, TagArgs, UntagArgs};
use crate::times;

pub(super) fn set_policy(session: &mut Session, args: &PolicyArgs) -> Result<Value> {
    let named = |list: &[String]| (!list.is_empty()).then(|| unless_any(list));
    let mechanisms = named(&args.mechanisms)
        .map(|names| names.iter().map(|name| mechanism_of(name)).collect::<Result<_, _>>())
        .transpose()?;
    let change = SetKeyRules {
        mechanisms: mechanisms.map(|kinds| MechanismList { kinds }),
        not_before_ms: args.not_before,
        not_after_ms: args.not_after,
        expires_ms: args.expires,
        networks: named(&args.client_networks).map(|networks| NetworkList { networks }),
        uses_max: args.max_uses,
        rate: args.max_rate.map(|(uses, seconds)| UseRate { uses, seconds }),
        ..SetKeyRules::default()
    };
    let is_of_version = change.uses_max.or(change.expires_ms).is_some() || change.rate.is_some();
    let handle = set(session, &args.filter, change)?;
    let (key, data) =
        (WholeKey::of(session, handle), json!({ "message": "Key policy set successfully" }));
    key.warn_of_deleted_newest("its policy still binds all versions");
    let consequence = match (key.binds_all_versions(), is_of_version) {
        (true, false) => return Ok(data),
        (true, true) => "--max-uses, --max-rate and --expires apply to one version",
        (false, _) => {
            "only a policy for the newest version binds all, from cluster level 5 on, and no older one can lift it"
        }
    };
    Ok(report_left_out(data, &key.other_versions(), consequence))
}

/// The list, or an empty one for `any`.
pub(super) fn unless_any(list: &[String]) -> Vec<String> {
    if list == ["any"] { Vec::new() } else { list.to_vec() }
}

pub(super) fn tag(session: &mut Session, args: &TagArgs) -> Result<Value> {
    let tags: BTreeMap<String, String> = args.tags.iter().cloned().collect();
    set(session, &args.filter, SetKeyRules { tags, ..SetKeyRules::default() })?;
    Ok(json!({ "message": "Key tagged successfully" }))
}

pub(super) fn untag(session: &mut Session, args: &UntagArgs) -> Result<Value> {
    let untag = args.tag_names.clone();
    set(session, &args.filter, SetKeyRules { untag, ..SetKeyRules::default() })?;
    Ok(json!({ "message": "Key untagged successfully" }))
}

pub(super) fn set_rotation(session: &mut Session, args: &RotationArgs) -> Result<Value> {
    times::repeat_period("--every", args.every);
    let rotate_every_s = Some(args.every);
    let handle =
        set(session, &args.filter, SetKeyRules { rotate_every_s, ..SetKeyRules::default() })?;
    if args.every != 0 {
        warn_of_silent_mismatch(session, handle)?;
    }
    Ok(json!({ "message": "Key rotation set successfully" }))
}

pub(super) fn rotate(session: &mut Session, filter: &[FilterCriterion]) -> Result<Value> {
    let handle = session.find_one(filter)?;
    let message = "Successfully rotated key";
    match session.rotate_key(RotateKey { handle })? {
        NewKey::Single(new) => {
            let data = json!({ "key": session.show(new)?, "message": message });
            warn_after_rotation(session, handle, data)
        }
        NewKey::Pair(pair) => {
            let data = json!({
                "public_key": session.show(pair.public_handle)?,
                "private_key": session.show(pair.private_handle)?,
                "message": message
            });
            warn_after_rotation(session, handle, data)
        }
    }
}

fn warn_after_rotation(session: &mut Session, old: u64, mut data: Value) -> Result<Value> {
    let key = WholeKey::of(session, old);
    key.warn_of_outdated_parts(&mut data);
    key.warn_of_ambiguous_parts("rotated");
    unless_deleted(warn_of_silent_mismatch(session, old))?;
    Ok(data)
}

/// ML-KEM rejects a wrong ciphertext implicitly, and FIPS 203 forbids telling when it has. So the HSM can't try other versions.
fn warn_of_silent_mismatch(session: &mut Session, handle: u64) -> Result<()> {
    if session.read(handle, vec![CKA_KEY_TYPE])?.key_type() == Some(CKK_ML_KEM) {
        eprintln!(
            "warning: ML-KEM gives a wrong secret, and no error, for another version's ciphertext. Store the version with each \
             ciphertext, and decapsulate with that version"
        );
    }
    Ok(())
}

/// Returns the key's handle.
fn set(session: &mut Session, filter: &[FilterCriterion], change: SetKeyRules) -> Result<u64> {
    let handle = session.find_one(filter)?;
    session.set_key_rules(SetKeyRules { handle, ..change })?;
    Ok(handle)
}

/// A mechanism by its name, or as `0x…`.
fn mechanism_of(name: &str) -> Result<u64> {
    let by_name = mechanism::MECHANISMS.iter().find(|row| row.name.eq_ignore_ascii_case(name));
    let by_number =
        || name.strip_prefix("0x").and_then(|digits| u64::from_str_radix(digits, 16).ok());
    by_name
        .map(|row| row.number)
        .or_else(by_number)
        .ok_or_else(|| usage!("'{name}' is not a mechanism: expected a name such as CKM_AES_GCM"))
}

/// A key's rules for its long form; empty if it has none.
pub(crate) fn shown(rules: &KeyRules) -> Map<String, Value> {
    let mut all = Map::new();
    let policy = policy(rules);
    if !policy.is_empty() {
        all.insert("policy".to_owned(), policy.into());
    }
    if !rules.tags.is_empty() {
        all.insert("tags".to_owned(), json!(rules.tags));
    }
    if rules.version != 0 {
        let version = json!({ "number": rules.version, "newest": !rules.replaced });
        all.insert("version".to_owned(), version);
    }
    if rules.rotate_every_s != 0 {
        let every = times::period_shown(rules.rotate_every_s);
        let next = times::shown(rules.rotate_at_ms);
        all.insert("rotation".to_owned(), json!({ "every": every, "next": next }));
    }
    if rules.transferred_ms != 0 {
        all.insert(
            "transferred".to_owned(),
            json!({ "from": rules.transferred_from, "time": times::shown(rules.transferred_ms) }),
        );
    }
    all
}

fn policy(rules: &KeyRules) -> Map<String, Value> {
    let mut policy = Map::new();
    let mut put = |name: &str, set: bool, value: Value| {
        if set {
            policy.insert(name.to_owned(), value);
        }
    };
    let named = |kind: &u64| match mechanism::find(*kind) {
        Some(row) => row.name.to_owned(),
        None => format!("0x{kind:x}"),
    };
    let mechanisms: Vec<String> = rules.mechanisms.iter().map(named).collect();
    put("mechanisms", !mechanisms.is_empty(), json!(mechanisms));
    for (name, time_ms) in [
        ("not-before", rules.not_before_ms),
        ("not-after", rules.not_after_ms),
        ("expires", rules.expires_ms),
    ] {
        put(name, time_ms != 0, json!(times::shown(time_ms)));
    }
    put("client-networks", !rules.networks.is_empty(), json!(rules.networks));
    put("max-uses", rules.uses_max != 0, json!(rules.uses_max));
    put("uses-taken", rules.uses_max != 0, json!(rules.uses_taken));
    if let Some(UseRate { uses, seconds }) = rules.rate {
        put("max-rate", uses != 0, json!(format!("{uses}/{}", times::period_shown(seconds))));
    }
    policy
}
