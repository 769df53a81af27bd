//! Keys for tests, whose material comes in plaintext: from a seed file, or from LocalStack's tag. Only an emulator has
//! them.

use cryptoki_sys::*;
use strongroom_aws::document::Document;
use strongroom_aws::input::tag_error;
use strongroom_crypto::{Hash, Params, SecretBytes, mechanism};
use strongroom_files::pem;
use strongroom_wire::message::{CreateObject, Operation, PutRecord, UnwrapKey};
use zeroize::Zeroizing;

use super::{import, rotation};
use crate::cluster::held;
use crate::error::{INCORRECT_MATERIAL, Result, bail, internal};
use crate::key::{ImportedMaterial, Key, PUBLIC};
use crate::request_context::RequestContext;
use crate::spec::{KeySpec, plain};

/// The tag with a new key's material in Base64.
const MATERIAL_TAG: &str = "_custom_key_material_";
const ROTATION_DAYS: u64 = 365;

/// The parts of a new key that are not left to chance.
#[derive(Default)]
pub(crate) struct KeyFixture {
    pub(crate) id: Option<String>,
    /// Secret keys from the oldest on, or one private key as PKCS#8.
    pub(crate) materials: Vec<SecretBytes>,
    /// Turns on automatic rotation, with the first one at this time.
    pub(crate) rotate_at_ms: Option<u64>,
}

/// Takes the tag with key material out of a request, so that no record, event or error can have it.
pub(crate) fn take_material_tag(input: &mut Document) -> Option<Zeroizing<String>> {
    let Document::Map(members) = input else { return None };
    let (_, Document::List(tags)) = members.iter_mut().find(|(name, _)| name == "Tags")? else {
        return None;
    };
    let key = Document::text(MATERIAL_TAG);
    let tag = tags.extract_if(.., |tag| tag.member("TagKey") == Some(&key)).last()?;
    Some(Zeroizing::new(match tag.member("TagValue") {
        Some(Document::Text(value)) => value.clone(),
        _ => String::new(),
    }))
}

/// Refuses the tag with key material wherever it would have no effect.
pub(super) fn check_material_tag(ctx: &RequestContext<'_>) -> Result<()> {
    let cure = match ctx.event.material_tag {
        Some(_) if !ctx.account.is_emulator => {
            "a KMS emulator (strongroom up --kms-emulator). Use ImportKeyMaterial"
        }
        Some(_) if ctx.event.name != "CreateKey" => "CreateKey",
        _ => return Ok(()),
    };
    Err(tag_error(&format!("The tag {MATERIAL_TAG} works only in {cure}.")))
}

impl KeyFixture {
    /// The fixture of a CreateKey request.
    pub(super) fn of_request(ctx: &RequestContext<'_>) -> Result<Self> {
        let Some(tag) = &ctx.event.material_tag else { return Ok(Self::default()) };
        let invalid = |form| tag_error(&format!("{MATERIAL_TAG} must be {form} in Base64."));
        let bytes = pem::base64(tag).filter(|bytes| !bytes.is_empty());
        let mut bytes = bytes.ok_or_else(|| invalid("key material"))?;
        let spec = ctx.input.text("KeySpec")?.or(ctx.input.text("CustomerMasterKeySpec")?);
        // LocalStack takes secrets of any length.
        match spec.and_then(KeySpec::named).unwrap_or(KeySpec::Aes) {
            KeySpec::Aes if bytes.len() == 32 => {}
            KeySpec::Aes => bytes = Zeroizing::new(Hash::Sha256.digest(&bytes).to_vec()),
            // HMAC itself pads its key with zeros, so the MACs stay the same.
            KeySpec::Hmac(least) => {
                let length = bytes.len().max(least as usize);
                bytes.resize(length, 0);
            }
            _ => {
                bytes = strongroom_files::key::private(&bytes)
                    .map_err(|_| invalid("a private key's DER"))?;
            }
        }
        Ok(Self { materials: vec![SecretBytes::copied(&bytes)], ..Self::default() })
    }

    /// The write that stores the new `key` with these materials.
    pub(super) fn put(&self, ctx: &RequestContext<'_>, key: &Key) -> Result<PutRecord> {
        let rotates = key.spec == KeySpec::Aes && !key.value().external;
        if !rotates && (self.materials.len() > 1 || self.rotate_at_ms.is_some()) {
            bail!(
                "Only a symmetric encryption key of origin AWS_KMS can rotate or have several materials."
            );
        }
        let (mut add, mut mark) = (Vec::new(), Vec::new());
        for (number, material) in (1..).zip(&self.materials) {
            let handle = send(ctx, key, material)?;
            let public;
            (mark, public) = import::examine(ctx, key, handle)?;
            add.push(held(number, handle));
            add.extend(public.map(|public| held(PUBLIC, public)));
        }
        let put = key.record.changed(|value, content| {
            if value.external {
                let id = key.fingerprint(&mark);
                value.imported.push(ImportedMaterial { id, ..ImportedMaterial::default() });
            }
            if key.spec.secret_bytes().is_none() {
                value.public_key = mark;
            }
            if let Some(at_ms) = self.rotate_at_ms {
                value.rotation_days = ROTATION_DAYS;
                content.rotate_every_ms = rotation::period_ms(value);
                content.rotate_at_ms = at_ms.max(ctx.now_ms());
            }
        });
        Ok(PutRecord { add, ..put })
    }
}

/// Makes a session key of `material`. An HSM reads PKCS#8 only when it unwraps, so the material goes in wrapped.
fn send(ctx: &RequestContext<'_>, key: &Key, material: &SecretBytes) -> Result<u64> {
    let is_fit = match key.spec {
        KeySpec::Aes => material.len() == 32,
        KeySpec::Hmac(least) => (least..=128).contains(&(material.len() as u64)),
        spec => strongroom_crypto::Key::from_pkcs8(material.as_bytes())
            .is_ok_and(|key| key.public_key().as_ref().and_then(KeySpec::of) == Some(spec)),
    };
    if !is_fit {
        bail!(INCORRECT_MATERIAL, "The key material is not of KeySpec {}.", key.value().spec);
    }
    let secret = crate::random::<32>()?;
    let template = KeySpec::Aes.attributes(&key.label(), &[CKA_UNWRAP]).bytes(CKA_VALUE, secret);
    let create = CreateObject { template: template.template() };
    let (wrapping_handle, _) = ctx.attempt.make(Operation::CreateObject(create))?;
    let wrapping =
        strongroom_crypto::Key::from_secret(CKK_AES, secret.to_vec()).map_err(internal)?;
    let kwp =
        mechanism::find(CKM_AES_KEY_WRAP_KWP).ok_or_else(|| internal("AES-KWP is missing"))?;
    let wrapped = strongroom_crypto::wrap(&wrapping, kwp, &Params::None, material.as_bytes());
    let unwrap = UnwrapKey {
        wrapping_handle,
        mechanism: Some(plain(CKM_AES_KEY_WRAP_KWP)),
        wrapped: wrapped.map_err(internal)?,
        template: key.spec.attributes(&key.label(), key.usage.uses()).template(),
    };
    Ok(ctx.attempt.make(Operation::UnwrapKey(unwrap))?.0)
}
