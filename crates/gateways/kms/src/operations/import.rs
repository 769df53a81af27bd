//! Imported key material. It comes wrapped under a key that an HSM made, so the gateway never sees it.

use cryptoki_sys::*;
use prost::Message;
use strongroom_aws::document::{Document, DocumentBuilder};
use strongroom_aws::input::missing;
use strongroom_crypto::Curve;
use strongroom_files::hex;
use strongroom_wire::message::{
    HeldKey, Mechanism, Operation, Parameter, PutRecord, RecordContent, RsaAesParameter, UnwrapKey,
};

use super::{multi_region, time};
use crate::DAY_MS;
use crate::cluster::{RecordValue, held};
use crate::error::{
    ApiError, EXPIRED_IMPORT_TOKEN, INCORRECT_MATERIAL, INVALID_IMPORT_TOKEN, INVALID_STATE,
    Result, UNSUPPORTED, bail, refuse,
};
use crate::key::{ImportedMaterial, Key, KeyState, PUBLIC};
use crate::policy::WRAPPING_ALGORITHM;
use crate::request_context::RequestContext;
use crate::spec::{KeySpec, SHA_1, SHA_256, plain};

pub(crate) const WRAPPING_ALGORITHMS: [&str; 4] = [
    "RSAES_OAEP_SHA_1",
    "RSAES_OAEP_SHA_256",
    "RSA_AES_KEY_WRAP_SHA_1",
    "RSA_AES_KEY_WRAP_SHA_256",
];
const EXPIRES: &str = "KEY_MATERIAL_EXPIRES";
const DOES_NOT_EXPIRE: &str = "KEY_MATERIAL_DOES_NOT_EXPIRE";

/// The record `import/TOKEN`. It holds the unwrapping key, and ends after a day.
#[derive(Clone, PartialEq, Message)]
struct ImportParameters {
    #[prost(string, tag = "1")]
    algorithm: String,
}

impl RecordValue for ImportParameters {
    type Derived = ();
}

pub(super) fn parameters(ctx: &RequestContext<'_>) -> Result<DocumentBuilder> {
    let algorithm = ctx.input.one_of("WrappingAlgorithm", &WRAPPING_ALGORITHMS)?;
    let algorithm = algorithm.ok_or_else(|| missing("WrappingAlgorithm"))?;
    let wrapping = ctx.input.one_of("WrappingKeySpec", &["RSA_2048", "RSA_3072", "RSA_4096"])?;
    let wrapping = wrapping.and_then(KeySpec::named).ok_or_else(|| missing("WrappingKeySpec"))?;
    let key = external(&ctx.with_parameter(WRAPPING_ALGORITHM, algorithm))?;
    key.check_not_pending_deletion()?;
    if is_oaep(algorithm)
        && matches!(
            (key.spec, wrapping),
            (KeySpec::Rsa(_), _) | (KeySpec::Ec(Curve::P521), KeySpec::Rsa(2048))
        )
    {
        bail!("This key spec is too long for RSAES_OAEP: use RSA_AES_KEY_WRAP_SHA_256.");
    }
    let (private, _) =
        ctx.attempt.make(wrapping.generate(&format!("{}:import", key.label()), &[CKA_UNWRAP]))?;
    let public_key = ctx.attempt.attribute(private, CKA_PUBLIC_KEY_INFO)?;
    let ends_ms = ctx.latest_now_ms() + DAY_MS;
    // With its key and end, so that an expired token is known as one when its record is gone.
    let token = [&key.id.bytes[..], &ends_ms.to_be_bytes(), &crate::random::<8>()?].concat();
    let content = RecordContent { ends_ms, ..key.record.child() };
    let put =
        ImportParameters { algorithm: algorithm.to_owned() }.put(record_name(&token), content);
    ctx.attempt.put(PutRecord { add: vec![held(1, private)], ..put })?;
    Ok(key
        .output()
        .blob("ImportToken", &token)
        .blob("PublicKey", &public_key)
        .with("ParametersValidTo", Document::Time(ends_ms)))
}

pub(super) fn import(ctx: &RequestContext<'_>) -> Result<DocumentBuilder> {
    let (ends_ms, description) =
        (requested_end(ctx)?, ctx.input.sized("KeyMaterialDescription", 0..=256)?);
    let key = external(ctx)?;
    key.check_not_pending_deletion()?;
    let material = unwrap(ctx, &key)?;
    let (mark, public) = examine(ctx, &key, material)?;
    let id = key.fingerprint(&mark);
    let number = number_for(ctx, &key, &id)?;
    multi_region::check_import(ctx, &key, &id, number)?;
    let mut put = key.record.changed(|value, _| {
        if key.imported(number).is_none() {
            value.imported.push(ImportedMaterial {
                id: id.clone(),
                pending: number > 1,
                ..ImportedMaterial::default()
            });
        }
        if let (Some(text), Some(imported)) =
            (description, value.imported.iter_mut().find(|it| it.id == id))
        {
            imported.description = text.to_owned();
        }
        if public.is_some() {
            value.public_key = mark;
        }
        value.disabled &= key.state() != KeyState::PendingImport;
    });
    let new = [held(number, material)].into_iter().chain(public.map(|public| held(PUBLIC, public)));
    (put.add, put.destroy) =
        (new.map(|key| HeldKey { ends_ms, ..key }).collect(), objects_of(&key, number));
    ctx.attempt.put(put)?;
    Ok(key.output().text_if("KeyMaterialId", (key.spec == KeySpec::Aes).then_some(id)))
}

pub(super) fn delete(ctx: &RequestContext<'_>) -> Result<DocumentBuilder> {
    let key = external(ctx)?;
    let number = match ctx.input.text("KeyMaterialId")? {
        Some(id) => known_number(&key, id)
            .ok_or_else(|| ApiError::not_found("The key has no material with this id."))?,
        None => key.current(),
    };
    // Material that was never current has encrypted nothing, so the key forgets it.
    let put = key
        .record
        .changed(|value, _| value.imported.retain(|it| !it.pending || number <= key.current()));
    ctx.attempt.put(PutRecord { destroy: objects_of(&key, number), ..put })?;
    Ok(key.output().text_if("KeyMaterialId", key.material_id(number)))
}

/// Adds an imported material's `ExpirationModel` and `ValidTo`.
pub(super) fn with_expiry(members: DocumentBuilder, material: Option<&HeldKey>) -> DocumentBuilder {
    let Some(material) = material else { return members };
    let model = if material.ends_ms == 0 { DOES_NOT_EXPIRE } else { EXPIRES };
    members.text("ExpirationModel", model).with_if("ValidTo", time(material.ends_ms))
}

fn external(ctx: &RequestContext<'_>) -> Result<Key> {
    let key = ctx.managed()?;
    if !key.value().external {
        bail!(UNSUPPORTED, "{} origin is AWS_KMS which is not valid for this operation.", key.arn);
    }
    Ok(key)
}

/// When the material expires; 0 for never.
fn requested_end(ctx: &RequestContext<'_>) -> Result<u64> {
    let model =
        ctx.input.one_of("ExpirationModel", &[EXPIRES, DOES_NOT_EXPIRE])?.unwrap_or(EXPIRES);
    match (model, ctx.input.time("ValidTo")?) {
        (DOES_NOT_EXPIRE, None) => Ok(0),
        (EXPIRES, Some(end)) if end > ctx.latest_now_ms() && end <= ctx.now_ms() + 365 * DAY_MS => {
            Ok(end)
        }
        _ => Err(ApiError::invalid(format!(
            "Specify either a ValidTo within the next 365 days, or {DOES_NOT_EXPIRE}."
        ))),
    }
}

/// Unwraps the request's material into a session key.
fn unwrap(ctx: &RequestContext<'_>, key: &Key) -> Result<u64> {
    let token = ctx.input.must_blob("ImportToken", 1..=6144)?;
    let wrapped = ctx.input.must_blob("EncryptedKeyMaterial", 1..=6144)?;
    let invalid = || {
        ApiError::new(
            INVALID_IMPORT_TOKEN,
            "The import token is not valid for this key: call GetParametersForImport.",
        )
    };
    let end = token
        .strip_prefix(&key.id.bytes)
        .and_then(|rest| rest.first_chunk())
        .ok_or_else(invalid)?;
    if u64::from_be_bytes(*end) <= ctx.now_ms() {
        bail!(
            EXPIRED_IMPORT_TOKEN,
            "The import token has expired: call GetParametersForImport again."
        );
    }
    let parameters =
        ctx.attempt.get::<ImportParameters>(&record_name(&token))?.ok_or_else(invalid)?;
    let algorithm = &parameters.value.algorithm;
    let oaep = if algorithm.ends_with("SHA_1") { SHA_1 } else { SHA_256 }.oaep();
    let (kind, parameter) = match is_oaep(algorithm) {
        true => (CKM_RSA_PKCS_OAEP, Parameter::Oaep(oaep)),
        false => (
            CKM_RSA_AES_KEY_WRAP,
            Parameter::RsaAes(RsaAesParameter { aes_bits: 256, oaep: Some(oaep) }),
        ),
    };
    let unwrap = UnwrapKey {
        wrapping_handle: parameters.key(1).ok_or_else(invalid)?.handle,
        mechanism: Some(Mechanism { kind, parameter: Some(parameter) }),
        wrapped,
        template: key.spec.attributes(&key.label(), key.usage.uses()).template(),
    };
    Ok(ctx.attempt.make(Operation::UnwrapKey(unwrap))?.0)
}

/// Checks that material has the key's spec. Returns bytes that only this material gives, and for a private key a new
/// object of its public key. The bytes are then that public key.
pub(super) fn examine(
    ctx: &RequestContext<'_>,
    key: &Key,
    material: u64,
) -> Result<(Vec<u8>, Option<u64>)> {
    let attempt = ctx.attempt;
    let unfit = || {
        ApiError::new(
            INCORRECT_MATERIAL,
            format!("The key material is not of KeySpec {}.", key.value().spec),
        )
    };
    let Some(least) = key.spec.secret_bytes() else {
        let info = attempt.attribute(material, CKA_PUBLIC_KEY_INFO)?;
        let public = strongroom_crypto::Key::from_spki(&info).map_err(|_| unfit())?;
        let create =
            key.spec.create_public(&public, &key.label(), key.usage.uses()).ok_or_else(unfit)?;
        return Ok((info, Some(attempt.make(create)?.0)));
    };
    let length =
        attempt.attribute(material, CKA_VALUE_LEN)?.try_into().map_or(0, u64::from_le_bytes);
    let algorithm = key.spec.algorithms(key.usage).next();
    let algorithm = algorithm.filter(|_| (least..=128).contains(&length)).ok_or_else(unfit)?;
    let mark = match key.spec {
        KeySpec::Aes => attempt.encrypt(material, plain(CKM_AES_ECB), &key.id.bytes)?,
        _ => attempt.sign(material, algorithm.mechanism(), key.id.bytes.into(), false)?,
    };
    Ok((mark, None))
}

/// The number that material with this id gets, if the request may import it.
fn number_for(ctx: &RequestContext<'_>, key: &Key, id: &str) -> Result<u32> {
    let before = &key.value().imported;
    let kind = ctx.input.one_of("ImportType", &["NEW_KEY_MATERIAL", "EXISTING_KEY_MATERIAL"])?;
    let is_new = kind.map_or(before.is_empty(), |kind| kind == "NEW_KEY_MATERIAL");
    let is_named = ctx.input.text("KeyMaterialId")?.is_none_or(|named| named == id);
    match (is_new, known_number(key, id)) {
        (false, Some(number)) if is_named => Ok(number),
        (false, _) => {
            refuse(INCORRECT_MATERIAL, "The key material is not the one that was imported before.")
        }
        (true, Some(_)) => refuse(
            INCORRECT_MATERIAL,
            "This key material was imported before: use EXISTING_KEY_MATERIAL.",
        ),
        (true, None) if key.spec != KeySpec::Aes && !before.is_empty() => refuse(
            UNSUPPORTED,
            "Only a symmetric encryption key can have more than one key material.",
        ),
        (true, None) if before.iter().any(|material| material.pending) => refuse(
            INVALID_STATE,
            "Other key material is pending rotation: rotate the key, or delete that material.",
        ),
        (true, None) => Ok(before.len() as u32 + 1),
    }
}

fn known_number(key: &Key, id: &str) -> Option<u32> {
    let index = key.value().imported.iter().position(|material| material.id == id)?;
    Some(index as u32 + 1)
}

/// The numbers under which the record holds a material and its public key.
fn objects_of(key: &Key, number: u32) -> Vec<u32> {
    [PUBLIC, number].into_iter().filter(|number| key.record.key(*number).is_some()).collect()
}

fn record_name(token: &[u8]) -> String {
    format!("import/{}", hex(token))
}

fn is_oaep(algorithm: &str) -> bool {
    algorithm.starts_with("RSAES")
}
