//! Reads what `cloudhsm-cli` exports from AWS CloudHSM: the output of `key list --verbose` in `*.json`, and that of
//! `key wrap rsa-aes` in `KEY-REFERENCE.wrapped`. Only the cluster can unwrap these keys.

use std::collections::BTreeMap;
use std::path::Path;

use cryptoki_sys::*;
use serde_json::Value;
use strongroom_crypto::{Curve, Scheme};
use strongroom_files::{from_hex, json, pem};
use strongroom_vault::attributes::table::{self, AttributeStorage};

use crate::object::{Object, UNSUPPORTED};
use crate::{Error, Inventory, Result, entries, has_extension};

const NOT_A_LIST: &str = "it is not the output of `cloudhsm-cli key list --verbose`";

/// Reads an export whose keys are wrapped for the cluster's RSA key with the label `unwrap_with`.
///
/// # Errors
/// The folder has no complete list of keys.
pub fn read(folder: &Path, unwrap_with: &str) -> Result<Inventory> {
    let mut inventory = Inventory::new()?;
    inventory.unwrap_with = Some(unwrap_with.to_owned());
    for (reference, key) in listed(folder)? {
        inventory.add(Object::new(folder.display()), |_, object| {
            describe(object, &key["attributes"])?;
            note_access(object, &key["key-info"]);
            if object.is(CKO_PUBLIC_KEY) {
                // Ed25519 keys are CKK_EC at AWS, and programs search for that.
                let key_type = object.bytes(CKA_KEY_TYPE).to_vec();
                object.set_public(object.parse_public()?)?;
                object.set(CKA_KEY_TYPE, key_type);
                return Ok(());
            }
            if object.is(CKO_PRIVATE_KEY) {
                object.public = Some(object.parse_public()?);
            }
            if !object.flag(CKA_EXTRACTABLE) {
                return Err(
                    "it is not extractable, so it can't leave AWS: generate a new key instead"
                        .into(),
                );
            }
            let path = folder.join(format!("{reference}.wrapped"));
            let wrapped = strongroom_files::read(&path, pem::binary).map_err(|error| {
                format!("{}: {error}. `key wrap rsa-aes --path` writes it", path.display())
            })?;
            object.wrapped = Some(wrapped.to_vec());
            Ok(())
        });
    }
    Ok(inventory)
}

/// The keys of all pages of the list, by reference.
fn listed(folder: &Path) -> Result<BTreeMap<String, Value>> {
    let (mut keys, mut total) = (BTreeMap::new(), None);
    for path in entries(folder)?.iter().filter(|path| has_extension(path, "json")) {
        let page = strongroom_files::read(path, json::value).map_err(Error::at(path))?;
        let wrong = || Error::at(path)(NOT_A_LIST);
        total = total.max(Some(page["data"]["total_key_count"].as_u64().unwrap_or_default()));
        for key in page["data"]["matched_keys"].as_array().ok_or_else(wrong)? {
            // It becomes part of a path.
            let reference = key["key-reference"]
                .as_str()
                .filter(|text| text.bytes().all(|byte| byte.is_ascii_alphanumeric()));
            key["attributes"].get("class").ok_or_else(wrong)?;
            keys.insert(reference.ok_or_else(wrong)?.to_owned(), key.clone());
        }
    }
    match total {
        None => Err(Error::at(folder)(
            "it has no .json file: save the output of `cloudhsm-cli key list --verbose` there",
        )),
        Some(total) if total > keys.len() as u64 => Err(Error::at(folder)(format!(
            "it lists only {} of {total} keys: list them again with --max-items {total}",
            keys.len()
        ))),
        Some(_) => Ok(keys),
    }
}

fn describe(object: &mut Object, attributes: &Value) -> Result<()> {
    object.set(CKA_LABEL, attributes["label"].as_str().ok_or(NOT_A_LIST)?);
    for row in table::TABLE {
        let Some(value) = attributes.get(row.cli_name) else { continue };
        let wrong = || {
            format!(
                "the key list has an invalid {:?} for this key: save the list again, unedited",
                row.cli_name
            )
        };
        let text = || value.as_str().ok_or_else(wrong);
        match row.kind {
            CKA_CLASS => object.set_number(row.kind, class(text()?).ok_or_else(wrong)?),
            CKA_KEY_TYPE => object.set_number(
                row.kind,
                key_type(text()?)
                    .ok_or("only RSA, EC, AES, 3DES and generic keys can be imported from AWS")?,
            ),
            CKA_EC_PARAMS => object.set(row.kind, curve(text()?).ok_or(UNSUPPORTED)?),
            CKA_VALUE_LEN => object.set_number(row.kind, value.as_u64().ok_or_else(wrong)?),
            CKA_ID | CKA_CHECK_VALUE | CKA_MODULUS | CKA_PUBLIC_EXPONENT | CKA_EC_POINT => {
                let digits = text()?.trim_start_matches("0x");
                object.set(row.kind, from_hex::<Vec<u8>>(digits).ok_or_else(wrong)?);
            }
            _ if matches!(row.storage, AttributeStorage::Flag(_)) => {
                object.set(row.kind, [u8::from(value.as_bool().ok_or_else(wrong)?)])
            }
            _ => {}
        }
    }
    if object.is(CKO_PUBLIC_KEY) {
        // The list shows it, though PKCS#11's public keys do not have it.
        object.attributes.remove(&CKA_EXTRACTABLE);
    } else if object.number(CKA_KEY_TYPE) == Some(CKK_GENERIC_SECRET) {
        object.attributes.remove(&CKA_CHECK_VALUE);
    }
    Ok(())
}

fn note_access(object: &mut Object, info: &Value) {
    if info["shared-users"].as_array().is_some_and(|users| !users.is_empty()) {
        object
            .notes
            .push("it was shared at AWS: share it again with `cloudhsm-cli key share`".into());
    }
    let quorums = info["key-quorum-values"].as_object();
    if quorums.is_some_and(|quorums| quorums.values().any(|quorum| quorum.as_u64() > Some(1))) {
        object
            .notes
            .push("the key's quorum at AWS is not imported: here it needs no approvals".into());
    }
}

fn class(name: &str) -> Option<u64> {
    match name {
        "private-key" => Some(CKO_PRIVATE_KEY),
        "public-key" => Some(CKO_PUBLIC_KEY),
        "secret-key" => Some(CKO_SECRET_KEY),
        _ => None,
    }
}

fn key_type(name: &str) -> Option<u64> {
    match name {
        "rsa" => Some(CKK_RSA),
        "ec" => Some(CKK_EC),
        "aes" => Some(CKK_AES),
        "des3" => Some(CKK_DES3),
        "generic-secret" => Some(CKK_GENERIC_SECRET),
        _ => None,
    }
}

fn curve(name: &str) -> Option<&'static [u8]> {
    Curve::from_name(name).map(Curve::params).or_else(|| Scheme::from_name(name)?.params())
}
