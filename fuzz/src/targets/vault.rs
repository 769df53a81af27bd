//! The vault's decoders: log entries, results, metadata, records of the state, sets of objects, templates.
//!
//! A decoded value must survive a round trip.

use std::collections::BTreeSet;
use std::sync::LazyLock;

use cryptoki_sys::*;
use prost::Message as _;
use strongroom_vault::attributes::{self, Attribute, AttributeValue, CreationMethod, bip32, table};
use strongroom_vault::codec::{
    decode_entry, decode_meta, decode_object_set, decode_result, encode_entry, encode_meta,
    encode_object_set, encode_result, is_session_record,
};
use strongroom_vault::lifecycle::LifecycleCommand;
use strongroom_vault::limits::{
    LABEL_BYTES_MAX, LEASES_MAX, META_VALUE_BYTES_MAX, REMEMBERED_REPLIES_MAX,
    TEMPLATE_ATTRIBUTES_MAX,
};
use strongroom_vault::rescue::RescueStatus;
use strongroom_vault::rules::{UseLease, UseLedger};
use strongroom_vault::{
    AttributeFlags, Command, Entry, Handle, LogIndex, LoginId, NodeId, ObjectMetadata, Outcome,
    Personality, Refusal, State, UserId,
};
use strongroom_wire::message::Template;

use super::history::{self, History};
use crate::input::{Fields, short};

/// One entry of the log.
pub(super) fn entry(data: &[u8]) -> bool {
    let Ok(entry) = decode_entry(data) else { return false };
    assert_eq!(decode_entry(&encode_entry(&entry)), Ok(entry));
    true
}

pub(super) fn entry_seeds() -> Vec<Vec<u8>> {
    distinct(history::all().iter().flat_map(|history| &history.entries).map(encode_entry))
}

/// The histories begin alike.
fn distinct(seeds: impl Iterator<Item = Vec<u8>>) -> Vec<Vec<u8>> {
    BTreeSet::from_iter(seeds).into_iter().collect()
}

/// A remembered result.
pub(super) fn result(data: &[u8]) -> bool {
    let Ok(result) = decode_result(data) else { return false };
    assert_eq!(decode_result(&encode_result(&result)), Ok(result));
    true
}

pub(super) fn result_seeds() -> Vec<Vec<u8>> {
    let users = history::all()
        .into_iter()
        .flat_map(|history| history.state.users().cloned().collect::<Vec<_>>());
    let charged = users.map(|user| Ok(Outcome::LoginCharged { user: Some(user) }));
    let others = [
        Ok(Outcome::Done),
        Ok(Outcome::Created(vec![Handle::FIRST, Handle(u64::MAX)])),
        Ok(Outcome::LoginCharged { user: None }),
        Ok(Outcome::LoginOpened(LoginId(7))),
        Ok(Outcome::UserCreated(UserId(3))),
        Ok(Outcome::RequestFiled(7)),
        Ok(Outcome::TokenGenerated(vec![1; 80])),
        Ok(Outcome::TrustAnchorRegistered(1)),
        Ok(Outcome::Leased { uses: 5, until_ms: 9 }),
        Ok(Outcome::MemberAdded(NodeId(2))),
        Err(Refusal { ckr: CKR_USER_NOT_LOGGED_IN, message: "log in first".into() }),
    ];
    distinct(charged.chain(others).map(|result| encode_result(&result)))
}

/// An object's metadata, and reading every attribute of it.
pub(super) fn meta(data: &[u8]) -> bool {
    let Ok(meta) = decode_meta(data) else { return false };
    assert_eq!(decode_meta(&encode_meta(&meta)).as_ref(), Ok(&meta));
    read_all(&meta);
    true
}

/// A readable attribute matches itself, and an unreadable one matches nothing.
fn read_all(meta: &ObjectMetadata) {
    for row in table::TABLE {
        let kind = row.kind;
        match attributes::read(meta, kind) {
            AttributeValue::Value(value) => {
                let same = Attribute::new(kind, value);
                assert_eq!(attributes::matches(meta, &same), Some(true), "{}", row.name);
            }
            AttributeValue::Body => assert_eq!(matches(meta, kind), None, "{}", row.name),
            AttributeValue::Sensitive | AttributeValue::Invalid => {
                assert_eq!(matches(meta, kind), Some(false), "{}", row.name);
            }
        }
    }
}

fn matches(meta: &ObjectMetadata, kind: u64) -> Option<bool> {
    attributes::matches(meta, &Attribute::new(kind, [1]))
}

pub(super) fn meta_seeds() -> Vec<Vec<u8>> {
    let mut rich = ObjectMetadata {
        class: CKO_PRIVATE_KEY,
        key_type: Some(CKK_RSA),
        flags: AttributeFlags::ALL,
        label: b"label".to_vec(),
        cka_id: vec![1, 2, 3],
        size_bits: 2048,
        check_value: Some([1, 2, 3]),
        generated_by: Some(CKM_RSA_PKCS_KEY_PAIR_GEN),
        ..ObjectMetadata::default()
    };
    rich.more.insert(CKA_SUBJECT, b"CN=x".to_vec());
    rich.more.insert(CKA_ALLOWED_MECHANISMS, CKM_RSA_PKCS.to_le_bytes().to_vec());
    rich.more.insert(CKA_START_DATE, b"20261124".to_vec());
    let metas = [ObjectMetadata::default(), history::aes(Personality::CloudHsm), rich];
    metas.iter().map(encode_meta).collect()
}

/// A record of the state: its key behind a byte of length, then its value. A record that loads is
/// written again under its key, and the new one loads to an equal state.
pub(super) fn record(data: &[u8]) -> bool {
    let mut fields = Fields(data);
    let (key, value) = (fields.short(), fields.rest());
    let mut state = State::new();
    if state.load(key, value).is_err() {
        return false;
    }
    // One record alone is seldom consistent; the indexes are built anyway.
    let _ = state.finish_load();
    let written = state.records().find(|(other, _)| other == key);
    let (_, written) = written.expect("the state has the record that it loaded");
    let mut again = State::new();
    again.load(key, &written).expect("the state's own record loads");
    let _ = again.finish_load();
    assert_eq!(again.digest(), state.digest());
    let is_lasting = state.lasting_digest() != State::new().lasting_digest();
    assert!(!(is_session_record(key) && is_lasting), "a restore keeps no session record");
    true
}

pub(super) fn record_seeds() -> Vec<Vec<u8>> {
    let records = history::all().into_iter().flat_map(|history| history.disk.records);
    let records = records.chain(records_with_forgotten_replies());
    distinct(records.map(|(key, value)| [short(&key), value].concat()))
}

/// A client that skips sequence numbers and acknowledges no reply, until the state forgets the oldest ones.
fn records_with_forgotten_replies() -> Vec<(Vec<u8>, Vec<u8>)> {
    let mut state = State::new();
    for index in 1..=REMEMBERED_REPLIES_MAX as u64 + 2 {
        let entry = Entry { sequence: 2 * index, ..Entry::of_system(Command::ConfirmClock) };
        // A refusal is remembered too.
        let _ = state.apply(LogIndex(index), entry);
    }
    state.records().collect()
}

/// Keys and records that `backup rescue` takes from a backup. Whether the cluster accepts or refuses them, its disk
/// matches its memory afterwards.
pub(super) fn object_set(data: &[u8]) -> bool {
    static BACKUP: LazyLock<State> = LazyLock::new(|| history::with_keys().state);
    let Ok(set) = decode_object_set(data) else { return false };
    assert_eq!(decode_object_set(&encode_object_set(&set)).as_ref(), Ok(&set));
    let (mut cluster, admin, _) = History::at_newest_level();
    let plan = cluster.state.plan_rescue(&BACKUP, vec![set]).pop();
    let Some(RescueStatus::Missing(set)) = plan.map(|item| item.status) else { return false };
    let blobs = vec![vec![1]; set.objects.len()];
    let result =
        cluster.apply(admin, LifecycleCommand::Rescue { set, blobs, settings: Vec::new() }.into());
    cluster.disk.check(&cluster.state);
    result.is_ok()
}

pub(super) fn object_set_seeds() -> Vec<Vec<u8>> {
    let mut sets = history::with_keys().object_sets();
    // Mutations seldom make a list longer than its limit.
    let mut over_limit = sets[0].clone();
    let leases =
        (0..=LEASES_MAX as u64).map(|index| (LogIndex(index), UseLease { uses: 1, period_ms: 0 }));
    over_limit.objects[0].ledger =
        Some(UseLedger { leases: leases.collect(), ..UseLedger::default() });
    sets.push(over_limit);
    sets.iter().map(encode_object_set).collect()
}

const ORIGINS: [CreationMethod; 6] = [
    CreationMethod::Generate,
    CreationMethod::GeneratePublic,
    CreationMethod::GeneratePrivate,
    CreationMethod::Create,
    CreationMethod::Unwrap,
    CreationMethod::Derive,
];

/// The attributes that a mechanism implies: class, key type, and its own number.
type Implied = (Option<u64>, Option<u64>, Option<u64>);

const IMPLIED: [Implied; 5] = [
    (None, None, None),
    (Some(CKO_SECRET_KEY), Some(CKK_AES), Some(CKM_AES_KEY_GEN)),
    (Some(CKO_SECRET_KEY), None, None),
    (Some(CKO_PUBLIC_KEY), Some(CKK_EC), Some(CKM_EC_KEY_PAIR_GEN)),
    (Some(CKO_PRIVATE_KEY), Some(CKK_RSA), Some(CKM_RSA_PKCS_KEY_PAIR_GEN)),
];

/// A template: one byte each for origin, personality and implied attributes, then the template in wire format. The
/// resulting object can be kept and read.
pub(super) fn template(data: &[u8]) -> bool {
    let mut fields = Fields(data);
    let origin = ORIGINS[usize::from(fields.byte()) % ORIGINS.len()];
    let personality = personality(fields.byte());
    let (class, key_type, mechanism) = IMPLIED[usize::from(fields.byte()) % IMPLIED.len()];
    let Ok(template) = Template::decode(fields.rest()) else { return false };
    let template: Vec<Attribute> = template
        .attributes
        .iter()
        .map(|attribute| Attribute::new(attribute.kind, attribute.value.clone()))
        .collect();
    let draft = attributes::draft(origin, personality, class, key_type, mechanism, &template);
    let Ok(draft) = draft else { return false };
    assert_eq!(decode_meta(&encode_meta(&draft.meta)).as_ref(), Ok(&draft.meta));
    read_all(&draft.meta);
    true
}

fn personality(byte: u8) -> Personality {
    match byte {
        2 => Personality::SoftHsm2,
        _ if byte & 1 == 0 => Personality::CloudHsm,
        _ => Personality::Token,
    }
}

pub(super) fn template_seeds() -> Vec<Vec<u8>> {
    let number = |kind, value| Attribute::number(kind, value);
    let flag = |kind, value| Attribute::boolean(kind, value);
    let nested = attributes::encode_template(&[flag(CKA_EXTRACTABLE, false)]);
    let secret = vec![
        number(CKA_CLASS, CKO_SECRET_KEY),
        number(CKA_KEY_TYPE, CKK_AES),
        number(CKA_VALUE_LEN, 32),
        flag(CKA_TOKEN, true),
        flag(CKA_SENSITIVE, true),
        flag(CKA_ENCRYPT, true),
        Attribute::new(CKA_LABEL, *b"label"),
        Attribute::new(CKA_ID, [1, 2]),
        Attribute::new(CKA_START_DATE, *b"20261124"),
        Attribute::new(CKA_ALLOWED_MECHANISMS, CKM_AES_GCM.to_le_bytes()),
        Attribute::new(CKA_WRAP_TEMPLATE, nested.clone()),
        Attribute::new(CKA_UNWRAP_TEMPLATE, nested),
    ];
    let value = vec![
        number(CKA_CLASS, CKO_SECRET_KEY),
        number(CKA_KEY_TYPE, CKK_GENERIC_SECRET),
        Attribute::new(CKA_VALUE, [7; 40]),
    ];
    let public = vec![
        Attribute::new(CKA_EC_PARAMS, strongroom_crypto::Curve::P256.params()),
        flag(CKA_VERIFY, true),
    ];
    let private = vec![
        flag(CKA_SIGN, true),
        flag(CKA_ALWAYS_AUTHENTICATE, true),
        Attribute::new(CKA_SUBJECT, *b"CN=x"),
    ];
    let certificate = vec![
        number(CKA_CLASS, CKO_CERTIFICATE),
        number(CKA_CERTIFICATE_TYPE, CKC_X_509),
        Attribute::new(CKA_SUBJECT, *b"CN=x"),
        Attribute::new(CKA_VALUE, [0x30, 0]),
    ];
    let data = vec![
        number(CKA_CLASS, CKO_DATA),
        Attribute::new(CKA_APPLICATION, *b"app"),
        Attribute::new(CKA_VALUE, *b"data"),
    ];
    let rsa_public = vec![
        number(CKA_CLASS, CKO_PUBLIC_KEY),
        number(CKA_KEY_TYPE, CKK_RSA),
        number(CKA_MODULUS_BITS, 2048),
    ];
    let with = |template: &[Attribute], attribute| [template, &[attribute]].concat();
    let cases = [
        ([0, 0, 1], &secret),
        ([0, 1, 1], &secret),
        ([4, 0, 0], &secret),
        ([3, 0, 0], &value),
        ([3, 1, 0], &value),
        ([1, 1, 3], &public),
        ([2, 0, 4], &private),
        ([3, 1, 0], &certificate),
        ([3, 0, 0], &data),
        ([5, 1, 2], &secret),
        ([0, 2, 1], &secret),
        ([3, 2, 0], &value),
        ([2, 2, 4], &private),
        ([1, 1, 0], &rsa_public),
        ([3, 1, 0], &with(&data, flag(CKA_SIGN, false))),
        ([3, 1, 0], &with(&value, number(CKA_VALUE_LEN, 39))),
        ([3, 1, 0], &with(&value, Attribute::new(bip32::CKA_BIP32_CHAIN_CODE, [1; 32]))),
        // Mutations seldom grow a template beyond a limit.
        ([3, 1, 0], &with(&data, Attribute::new(CKA_LABEL, vec![1; LABEL_BYTES_MAX + 1]))),
        ([3, 1, 0], &with(&data, Attribute::new(CKA_OBJECT_ID, vec![1; META_VALUE_BYTES_MAX + 1]))),
        ([3, 1, 0], &vec![flag(CKA_TOKEN, true); TEMPLATE_ATTRIBUTES_MAX + 1]),
    ];
    let seeds =
        cases.map(|(head, template)| [&head[..], &attributes::encode_template(template)].concat());
    seeds.to_vec()
}

/// A template that is itself an attribute's value.
pub(super) fn nested(data: &[u8]) -> bool {
    let Ok(template) = attributes::decode_template(data) else { return false };
    let again = attributes::decode_template(&attributes::encode_template(&template));
    assert_eq!(again, Ok(template.clone()));
    assert_eq!(attributes::merge(&template, &template), Ok(template));
    true
}

pub(super) fn nested_seeds() -> Vec<Vec<u8>> {
    let template = [
        Attribute::boolean(CKA_EXTRACTABLE, true),
        Attribute::number(CKA_KEY_TYPE, CKK_AES),
        Attribute::new(CKA_LABEL, *b"label"),
        Attribute::new(CKA_END_DATE, *b"20270101"),
        Attribute::new(CKA_ALLOWED_MECHANISMS, CKM_AES_GCM.to_le_bytes()),
    ];
    vec![attributes::encode_template(&template), attributes::encode_template(&template[..1])]
}
