//! The seed file of local-kms: keys with fixed ids and material, and their aliases.
//!
//! It has had three layouts. `Keys` is a tree of key types, or a list of AES keys, or in `Version: 2` a list of keys
//! with their `KeySpec` and `Material`. One reader takes them all.

use strongroom_aws::document::{Document, DocumentBuilder};
use strongroom_aws::error::shown;
use strongroom_crypto::SecretBytes;
use strongroom_files::from_hex;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

use super::yaml;
use crate::account::{Account, AccountOwner};
use crate::ciphertext::KeyId;
use crate::cluster::{RecordSource, RecordValue as _};
use crate::error::{ALREADY_EXISTS, ApiError, Error};
use crate::events::RequestEvent;
use crate::key::{ALIASES, Alias};
use crate::operations::{self, KeyFixture};
use crate::request_context::{Caller, RequestContext};
use crate::spec::{KeySpec, KeyUsage, SPECS, SYMMETRIC_DEFAULT};

type Parsed<T> = Result<T, String>;

/// The members of `Metadata` that CreateKey takes under the same names.
const METADATA: [&str; 4] = ["Description", "KeySpec", "KeyUsage", "Origin"];
/// The rest of DescribeKey's output, which people paste into seeds. It has no effect in local-kms either.
const IGNORED_METADATA: [&str; 11] = [
    "AWSAccountId",
    "Arn",
    "CreationDate",
    "CustomerMasterKeySpec",
    "Enabled",
    "EncryptionAlgorithms",
    "ExpirationModel",
    "KeyManager",
    "KeyState",
    "MultiRegion",
    "SigningAlgorithms",
];
const MATERIAL: [&str; 2] = ["BackingKeys", "PrivateKeyPem"];

/// The content of a seed file.
pub struct Seed {
    keys: Vec<SeedKey>,
    /// Each name with its key.
    aliases: Vec<(String, String)>,
}

struct SeedKey {
    id: String,
    /// A CreateKey request.
    request: Document,
    fixture: KeyFixture,
}

impl Seed {
    /// Reads a seed file's text. An error names the line or the member, and quotes no key material.
    pub fn parse(text: &str) -> Result<Self, Error> {
        Self::of(&yaml::decode(text).map_err(Error)?).map_err(Error)
    }

    fn of(root: &Document) -> Parsed<Self> {
        check_members(root, "the file", &["Version", "Keys", "Aliases"])?;
        let mut keys = Vec::new();
        for (path, list, default_spec) in key_lists(root)? {
            for (index, key) in items(list, &path)?.iter().enumerate() {
                let key = SeedKey::of(key, default_spec);
                keys.push(key.map_err(|e| format!("key {} of {path}: {e}", index + 1))?);
            }
        }
        let aliases = items(root.member("Aliases"), "Aliases")?.iter().enumerate();
        let aliases =
            aliases.map(|(index, it)| alias(it).map_err(|e| format!("alias {}: {e}", index + 1)));
        Ok(Self { keys, aliases: aliases.collect::<Parsed<_>>()? })
    }

    /// Adds the keys and aliases that an emulator lacks, in its own region. Returns how many of each it has added.
    pub fn apply(&self, AccountOwner(cluster): &AccountOwner) -> Result<[usize; 2], Error> {
        let account = cluster.run(RecordSource::Fresh, Account::read)?;
        if !account.is_emulator {
            return Err(Error("only a KMS emulator takes a seed file".to_owned()));
        }
        let (caller, mut added) = (Caller::root(&account), [0, 0]);
        for SeedKey { id, request, fixture } in &self.keys {
            let event =
                RequestEvent { name: "CreateKey", input: request.clone(), ..RequestEvent::begin() };
            let result = cluster.run(RecordSource::Fresh, |attempt| {
                let ctx = RequestContext::new(attempt, &account, &caller, &event);
                attempt.put(operations::new_key(&ctx, fixture)?.1)
            });
            match result {
                Ok(()) => added[0] += 1,
                Err(e) if e.code == ALREADY_EXISTS => {}
                Err(e) => return Err(Error(format!("key {id}: {}", e.message))),
            }
        }
        let event = RequestEvent { name: "CreateAlias", ..RequestEvent::begin() };
        for (name, target) in &self.aliases {
            let record_name = account.record_name(name);
            let is_new = cluster.run(RecordSource::Fresh, |attempt| {
                if attempt.get::<Alias>(&record_name)?.is_some() {
                    return Ok(false);
                }
                let key = RequestContext::new(attempt, &account, &caller, &event).find(target)?;
                let alias = Alias::new(&account, event.time_ms);
                attempt.put(alias.put(&record_name, key.record.child())).map(|()| true)
            });
            let named = |e: ApiError| Error(format!("{name}: {}", e.message));
            added[1] += usize::from(is_new.map_err(named)?);
        }
        Ok(added)
    }
}

impl SeedKey {
    fn of(key: &Document, default_spec: &str) -> Parsed<Self> {
        let own = ["KeyId", "Metadata", "Material", "NextKeyRotation"];
        check_members(key, "the key", &[&own[..], &MATERIAL].concat())?;
        let metadata = key.member("Metadata").unwrap_or(&Document::Null);
        check_members(
            metadata,
            "Metadata",
            &[&["KeyId"][..], &METADATA, &IGNORED_METADATA].concat(),
        )?;
        let material = key.member("Material");
        material.map_or(Ok(()), |material| check_members(material, "Material", &MATERIAL))?;

        let id = text(key, "KeyId")?.or(text(metadata, "KeyId")?).ok_or("KeyId is missing")?;
        if KeyId::parse_free_form(id).is_none_or(|id| id.is_multi_region) {
            return Err(
                "KeyId must be 1 to 64 letters, digits and _-, and not a multi-Region key's"
                    .to_owned(),
            );
        }
        let (materials, spec_of_pem) = materials(material.unwrap_or(key))?;
        let origin = text(metadata, "Origin")?;
        if materials.is_empty() && origin != Some("EXTERNAL") {
            return Err("it needs BackingKeys or PrivateKeyPem, or Origin: EXTERNAL".to_owned());
        }
        let spec = text(metadata, "KeySpec")?.or(spec_of_pem).unwrap_or(default_spec);
        let default_usage = match KeySpec::named(spec) {
            Some(KeySpec::Aes) => KeyUsage::Encrypt,
            Some(KeySpec::Hmac(_)) => KeyUsage::Mac,
            _ => KeyUsage::Sign,
        };
        let request = DocumentBuilder::default()
            .text("KeySpec", spec)
            .text("KeyUsage", text(metadata, "KeyUsage")?.unwrap_or(default_usage.name()))
            .text_if("Description", text(metadata, "Description")?)
            .text_if("Origin", origin);
        let rotate_at_ms = text(key, "NextKeyRotation")?.map(|date| {
            let date = OffsetDateTime::parse(date, &Rfc3339);
            let date = date.or(Err("NextKeyRotation must be a time like 2030-01-31T12:00:00Z"))?;
            Parsed::Ok(date.unix_timestamp().max(1).unsigned_abs() * 1000)
        });
        let fixture = KeyFixture {
            id: Some(id.to_owned()),
            materials,
            rotate_at_ms: rotate_at_ms.transpose()?,
        };
        Ok(Self { id: id.to_owned(), request: request.done(), fixture })
    }
}

/// Each list of keys: its path, its value, and the spec of a key in it that has none.
fn key_lists(root: &Document) -> Parsed<Vec<(String, Option<&Document>, &'static str)>> {
    let groups = [
        ("Symmetric", [("Aes", SYMMETRIC_DEFAULT), ("Hmac", "HMAC_256")]),
        ("Asymmetric", [("Rsa", "RSA_2048"), ("Ecc", "ECC_NIST_P256")]),
    ];
    let Some(tree @ Document::Map(_)) = root.member("Keys") else {
        return Ok(vec![("Keys".to_owned(), root.member("Keys"), SYMMETRIC_DEFAULT)]);
    };
    check_members(tree, "Keys", &groups.map(|(name, _)| name))?;
    let mut lists = Vec::new();
    for (name, kinds) in groups {
        let group = tree.member(name).unwrap_or(&Document::Null);
        check_members(group, name, &kinds.map(|(kind, _)| kind))?;
        lists.extend(kinds.map(|(kind, spec)| (kind.to_owned(), group.member(kind), spec)));
    }
    Ok(lists)
}

/// The materials from the oldest on, and the spec that a private key shows.
fn materials(holder: &Document) -> Parsed<(Vec<SecretBytes>, Option<&'static str>)> {
    let secrets = items(holder.member("BackingKeys"), "BackingKeys")?;
    let Some(pem) = text(holder, "PrivateKeyPem")? else {
        let secret = |item: &Document| match item {
            Document::Text(digits) => from_hex(digits).map(SecretBytes::new),
            _ => None,
        };
        let secrets: Option<_> = secrets.iter().map(secret).collect();
        return Ok((secrets.ok_or("BackingKeys must be pairs of hexadecimal digits")?, None));
    };
    if !secrets.is_empty() {
        return Err("it has both BackingKeys and PrivateKeyPem".to_owned());
    }
    let der = strongroom_files::key::private(pem.as_bytes());
    let der = der.map_err(|e| format!("PrivateKeyPem: {e}"))?;
    let public = strongroom_crypto::Key::from_pkcs8(&der).ok().and_then(|key| key.public_key());
    let spec = public.as_ref().and_then(KeySpec::of);
    let (name, _) = SPECS
        .into_iter()
        .find(|(_, known)| Some(*known) == spec)
        .ok_or("PrivateKeyPem is damaged, or of a type or size that KMS does not have")?;
    Ok((vec![SecretBytes::copied(&der)], Some(name)))
}

/// As in local-kms, `AliasArn` has no effect.
fn alias(alias: &Document) -> Parsed<(String, String)> {
    check_members(alias, "the alias", &["AliasArn", "AliasName", "TargetKeyId"])?;
    let name = text(alias, "AliasName")?.ok_or("AliasName is missing")?;
    let name = name.strip_prefix(ALIASES).unwrap_or(name);
    if !Alias::is_name(name, true) {
        return Err(
            "AliasName must be alias/ and 1 to 250 letters, digits and :/_-.+=,@".to_owned()
        );
    }
    let target = text(alias, "TargetKeyId")?.ok_or("TargetKeyId is missing")?;
    Ok(([ALIASES, name].concat(), target.to_owned()))
}

/// Checks that a value is empty, or a map with only `known` members.
fn check_members(value: &Document, what: &str, known: &[&str]) -> Parsed<()> {
    let expected = || known.join(", ");
    match value {
        Document::Null => Ok(()),
        Document::Map(members) => {
            match members.iter().find(|(name, _)| !known.contains(&&**name)) {
                Some((name, _)) => Err(format!(
                    "{what} has the unknown member {}: expected {}",
                    shown(name),
                    expected()
                )),
                None => Ok(()),
            }
        }
        _ => Err(format!("{what} must be a map with the members {}", expected())),
    }
}

fn items<'a>(list: Option<&'a Document>, name: &str) -> Parsed<&'a [Document]> {
    match list {
        None => Ok(&[]),
        Some(Document::List(items)) => Ok(items),
        Some(_) => Err(format!("{name} must be a list")),
    }
}

fn text<'a>(map: &'a Document, name: &str) -> Parsed<Option<&'a str>> {
    match map.member(name) {
        None => Ok(None),
        Some(Document::Text(text)) => Ok(Some(text)),
        Some(_) => Err(format!("{name} must be a string")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ID: &str = "KeyId: 00000000-0000-4000-8000-000000000001";

    #[test]
    fn all_three_seed_layouts_give_the_same_key() {
        // As a number, this would lose its zeros.
        let digits = "01".repeat(32);
        for text in [
            format!(
                "Keys: {{Symmetric: {{Aes: [{{Metadata: {{{ID}}}, BackingKeys: [{digits}]}}]}}}}"
            ),
            format!("Keys:\n- Metadata:\n    {ID}\n  BackingKeys:\n  - {digits}\nAliases:\n"),
            format!("---\nVersion: 2\nKeys: [{{{ID}, Material: {{BackingKeys: [{digits}]}}}}]"),
        ] {
            let seed = Seed::parse(&text).unwrap();
            let [key] = &seed.keys[..] else { panic!("{text}") };
            assert_eq!(key.request.member("KeySpec"), Some(&Document::text(SYMMETRIC_DEFAULT)));
            assert_eq!(key.fixture.materials[0].as_bytes(), [1; 32]);
        }
    }

    /// YAML forbids it, but 0.5.0 read it.
    #[test]
    fn quoted_item_may_continue_at_the_column_of_its_dash() {
        let half = "01".repeat(16);
        let text = format!("Keys:\n- {ID}\n  BackingKeys:\n    - \"{half}\\\n    {half}\"\n");
        let seed = Seed::parse(&text).unwrap();
        assert_eq!(seed.keys[0].fixture.materials[0].as_bytes(), [1; 32]);
    }

    #[test]
    fn a_faulty_seed_is_refused_with_its_place_and_without_its_material() {
        for (text, expected) in [
            ("Keys:\n  Symmetric:\n    AES: []".to_owned(), "Symmetric has the unknown member AES"),
            ("Keys: [{KeyId: a/b}]".to_owned(), "key 1 of Keys: KeyId must be 1 to 64"),
            (format!("Keys: [{{{ID}}}]"), "needs BackingKeys"),
            (format!("Keys: [{{{ID}, BackingKeys: [c0ffeex]}}]"), "hexadecimal"),
            (format!("Keys: [{{{ID}, BackingKeys: c0ffee}}]"), "must be a list"),
            (format!("Keys: [{{{ID}, PrivateKeyPem: c0ffee}}]"), "PrivateKeyPem"),
            ("Aliases: [{AliasName: a b}]".to_owned(), "alias 1: AliasName must be"),
            ("Keys: []\nKeys: []".to_owned(), "line 2: a member's name is repeated"),
            ("Keys: &a [*a]".to_owned(), "line 1: a reference is inside"),
            (
                format!("- &a [{}]\n- [{}]", "x,".repeat(2000), "*a,".repeat(2000)),
                "line 2: its references",
            ),
            (
                (1..100)
                    .fold("- &a0 x".to_owned(), |all, n| format!("{all}\n- &a{n} [*a{}]", n - 1)),
                "its references",
            ),
            ("Keys: []\n---\nKeys: []".to_owned(), "only one document"),
            ("Keys:\n  - \"c0ffee".to_owned(), "invalid YAML"),
            ("- ".repeat(100), "nested too deeply"),
            ("c0ffee".to_owned(), "must be a map"),
        ] {
            let error = Seed::parse(&text).err().expect(&text).to_string();
            assert!(error.contains(expected) && !error.contains("c0ffee"), "{text}: {error}");
        }
    }
}
