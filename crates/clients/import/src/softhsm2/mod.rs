//! Reads SoftHSM2's token store from its files, so keys that are not extractable come too.
//!
//! A token is a folder with `token.object` and a file for each object. `token.object` has the master key twice, under
//! the user's PIN and under the SO's. The master key encrypts the objects whose CKA_PRIVATE is true, and no others.

pub(crate) mod object_file;
mod single_key;

use std::path::{Path, PathBuf};
use std::time::SystemTime;

use cryptoki_sys::*;
use strongroom_crypto::memory::LockedBytes;
use strongroom_crypto::{Hash, Hasher, Key, KeyRange, Params, RsaImport, SecretBytes};
use strongroom_files::softhsm2::{DATABASE_FILE, SQLITE_BACKEND_FILE, TOKEN_OBJECT_FILE};
use strongroom_vault::attributes::table::ObjectKind;

use self::object_file::AttributeRecord;
pub use self::single_key::SingleKey;
use crate::key_files::certificate;
use crate::object::{Object, UNSUPPORTED};
use crate::{Error, Inventory, Passwords, Result, entries, has_extension, read_file};

const TOKEN_LABEL: u64 = 0x8000_5349;
const UNDER_SO_PIN: u64 = 0x8000_534c;
const UNDER_USER_PIN: u64 = 0x8000_534d;
/// A PIN is hashed this often, plus the salt's last byte.
const ROUNDS_MIN: usize = 1500;
const MASTER_KEY_MAGIC: &[u8] = b"RJR";
const DAMAGED: &str = "the file is damaged: restore it from a backup";

/// Reads the tokens with these labels, or all. `store` is `directories.tokendir`, or one token's folder.
///
/// # Errors
/// The folder has no such token, or a program changed a token meanwhile.
pub fn read(store: &Path, labels: &[String], passwords: &mut Passwords) -> Result<Inventory> {
    let mut inventory = Inventory::new()?;
    let mut seen = Vec::new();
    for folder in token_folders(store)? {
        let token = match Token::read(&folder) {
            Ok(token) => token,
            Err(error) => {
                inventory.refuse(folder.display(), error);
                continue;
            }
        };
        if labels.is_empty() || labels.contains(&token.label) {
            let twins = seen.iter().filter(|label| **label == token.label).count();
            let number = if twins == 0 { String::new() } else { format!(" ({})", twins + 1) };
            let source = format!("token {}{number}", token.label);
            match passwords.unlock(&source, |pin| token.master_key(pin)) {
                Ok(master_key) => read_objects(&mut inventory, &folder, &source, &master_key)?,
                Err(error) => inventory.refuse(source, error),
            }
        }
        seen.push(token.label);
    }
    match labels.iter().find(|label| !seen.contains(label)) {
        Some(label) => Err(Error::at(store)(format!(
            "it has no token {label:?}; the readable ones are {seen:?}"
        ))),
        None => Ok(inventory),
    }
}

fn token_folders(store: &Path) -> Result<Vec<PathBuf>> {
    // A folder that we may not enter counts, so that the report names it.
    let is_token = |folder: &Path| {
        let has = |file| folder.join(file).try_exists().unwrap_or(true);
        let is_ours = folder.join(DATABASE_FILE).exists();
        folder.is_dir() && !is_ours && (has(TOKEN_OBJECT_FILE) || has(SQLITE_BACKEND_FILE))
    };
    let mut folders = entries(store)?;
    folders.push(store.to_owned());
    folders.retain(|folder| is_token(folder));
    if folders.is_empty() {
        return Err(Error::at(store)(
            "it has no SoftHSM2 token: give the directory that softhsm2.conf names as directories.tokendir",
        ));
    }
    Ok(folders)
}

struct Token {
    label: String,
    /// For each PIN: a salt, and the encrypted master key.
    blobs: Vec<Vec<u8>>,
}

impl Token {
    fn read(folder: &Path) -> Result<Self> {
        if folder.join(SQLITE_BACKEND_FILE).exists() {
            return Err("this token uses SoftHSM2's SQLite backend, and only the file backend can be imported".into());
        }
        let records = records(&folder.join(TOKEN_OBJECT_FILE))?;
        let value = |kind| {
            let record = records.iter().find(|record| record.attribute.kind == kind)?;
            Some(record.attribute.value.clone())
        };
        let label = value(TOKEN_LABEL).ok_or(DAMAGED)?;
        let label = strongroom_files::text::before_nul(&label);
        Ok(Self {
            label: String::from_utf8_lossy(label).trim_end_matches(' ').to_owned(),
            blobs: [UNDER_USER_PIN, UNDER_SO_PIN].into_iter().filter_map(value).collect(),
        })
    }

    fn master_key(&self, pin: &[u8]) -> Result<Option<LockedBytes>> {
        let open = |blob: &Vec<u8>| {
            let (salt, encrypted) = blob.split_first_chunk::<8>()?;
            let mut first = Hasher::new(Hash::Sha256);
            first.update(salt);
            first.update(pin);
            let mut key = SecretBytes::new(first.finish());
            for _ in 1..ROUNDS_MIN + usize::from(salt[7]) {
                key = Hash::Sha256.digest(key.as_bytes()).into();
            }
            let plain = decrypt(key.as_bytes(), encrypted)?;
            plain.as_bytes().strip_prefix(MASTER_KEY_MAGIC).map(LockedBytes::copied)
        };
        Ok(self.blobs.iter().find_map(open).transpose()?)
    }
}

fn read_objects(
    inventory: &mut Inventory,
    folder: &Path,
    source: &str,
    master_key: &LockedBytes,
) -> Result<()> {
    let files = object_files(folder)?;
    for (path, _) in &files {
        match open_object(path, source, master_key) {
            Ok(object) => inventory.add(object, complete),
            Err(error) => inventory.refuse(path.display(), error),
        }
    }
    if object_files(folder)? != files {
        return Err(
            format!("{source} changed while it was read: stop the programs that use it").into()
        );
    }
    Ok(())
}

/// Each with the time of its last change.
fn object_files(folder: &Path) -> Result<Vec<(PathBuf, Option<SystemTime>)>> {
    let is_object =
        |path: &PathBuf| has_extension(path, "object") && !path.ends_with(TOKEN_OBJECT_FILE);
    let modified = |path: &Path| path.metadata().and_then(|file| file.modified()).ok();
    let files = entries(folder)?.into_iter().filter(is_object);
    Ok(files.map(|path| (path.clone(), modified(&path))).collect())
}

fn records(path: &Path) -> Result<Vec<AttributeRecord>> {
    Ok(object_file::parse(read_file(path)?.as_bytes()).ok_or(DAMAGED)?)
}

fn open_object(path: &Path, source: &str, master_key: &LockedBytes) -> Result<Object> {
    let records = records(path)?;
    let mut object = Object::new(source);
    for AttributeRecord { attribute, .. } in &records {
        object.set(attribute.kind, attribute.value.as_slice());
    }
    // A file that is cut between two records still parses. Records rise by type, so a late one must be there.
    let last = match object.number(CKA_CLASS).ok_or(DAMAGED)? {
        CKO_PRIVATE_KEY | CKO_SECRET_KEY => CKA_WRAP_WITH_TRUSTED,
        _ => CKA_MODIFIABLE,
    };
    if object.bytes(last).is_empty() {
        return Err(DAMAGED.into());
    }
    if object.flag(CKA_PRIVATE) {
        // SoftHSM2 leaves empty values and dates in the clear. They are shorter than an IV.
        for AttributeRecord { attribute, .. } in
            records.iter().filter(|record| record.is_bytes && record.attribute.value.len() > 16)
        {
            let plain = decrypt(master_key.as_bytes(), &attribute.value).ok_or(DAMAGED)?;
            object.set(attribute.kind, plain.into_plain());
        }
    }
    Ok(object)
}

fn decrypt(key: &[u8], encrypted: &[u8]) -> Option<SecretBytes> {
    let (iv, data) = encrypted.split_at_checked(16)?;
    crate::decrypt(CKK_AES, key, CKM_AES_CBC_PAD, &Params::Iv(iv), data)
}

fn complete(inventory: &Inventory, object: &mut Object) -> Result<()> {
    let key = match object.number(CKA_CLASS) {
        Some(CKO_PRIVATE_KEY) => private_key(object),
        Some(CKO_SECRET_KEY) => secret_key(object),
        Some(CKO_PUBLIC_KEY) => return object.set_public(object.parse_public()?),
        Some(CKO_CERTIFICATE) => {
            object.public = certificate::public_key(object.bytes(CKA_VALUE));
            return Ok(());
        }
        _ => return Ok(()),
    };
    // `pkcs11-tool --keygen` makes such keys unless it gets `--private`.
    if !object.flag(CKA_PRIVATE) {
        let key = if object.flag(CKA_SENSITIVE) { "\"sensitive\" key" } else { "key" };
        object.notes.push(format!("EXPOSED: SoftHSM2 stored this {key} unencrypted, because CKA_PRIVATE is false. Plan to replace it"));
    }
    let (key, stored) = (key?, object.bytes(CKA_CHECK_VALUE));
    if key.kind().key_type() == CKK_AES
        && !stored.is_empty()
        && key.check_value().is_some_and(|own| own != stored)
    {
        object.notes.push(
            "it does not match the check value that SoftHSM2 stored: its file may be damaged"
                .into(),
        );
    }
    inventory.wrap(object, &key)
}

fn secret_key(object: &Object) -> Result<Key> {
    let key_type = object.number(CKA_KEY_TYPE).ok_or(DAMAGED)?;
    let stored_type = match ObjectKind::of(CKO_SECRET_KEY, Some(key_type)).ok_or(UNSUPPORTED)? {
        ObjectKind::Generic => CKK_GENERIC_SECRET,
        _ => key_type,
    };
    Ok(Key::from_secret(stored_type, object.bytes(CKA_VALUE).to_vec())?)
}

fn private_key(object: &Object) -> Result<Key> {
    if object.number(CKA_KEY_TYPE) == Some(CKK_RSA) {
        let part = |kind| Some(object.bytes(kind)).filter(|value| !value.is_empty());
        return Ok(KeyRange::SoftHsm2.rsa_private(&RsaImport {
            modulus: object.bytes(CKA_MODULUS),
            public_exponent: object.bytes(CKA_PUBLIC_EXPONENT),
            private_exponent: object.bytes(CKA_PRIVATE_EXPONENT),
            prime_1: part(CKA_PRIME_1),
            prime_2: part(CKA_PRIME_2),
            exponent_1: part(CKA_EXPONENT_1),
            exponent_2: part(CKA_EXPONENT_2),
            coefficient: part(CKA_COEFFICIENT),
        })?);
    }
    if let Some(domain) = object.domain()? {
        return Ok(domain.private_key(object.bytes(CKA_VALUE))?);
    }
    let (params, value) = (object.bytes(CKA_EC_PARAMS), object.bytes(CKA_VALUE));
    Ok(match KeyRange::SoftHsm2.curve(params) {
        Some(curve) => Key::from_ec_private(curve, value)?,
        None => {
            Key::from_scheme_seed(KeyRange::SoftHsm2.scheme(params).ok_or(UNSUPPORTED)?, value)?
        }
    })
}
