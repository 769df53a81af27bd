//! Keys made of other keys: C_DeriveKey.
//!
//! A derived key is no safer than its base: it has always been sensitive, or never extractable, only if both have
//! (PKCS#11 v3.1, 6.3.18 and others in the same words).

use cryptoki_sys::*;
use strongroom_crypto::{AgreementKdf, Key, KeyKind, Mechanism, MechanismKind, Params, bip32};
use strongroom_vault::attributes::{self, Attribute, AttributeValue, CreationMethod};
use strongroom_vault::guard::{AttackGuard, is_enforced};
use strongroom_vault::{AttributeFlags, Handle, ObjectMetadata, Personality};
use strongroom_wire::message::{DeriveKey, Outcome};

use crate::audit::uses::KeyOperation;
use crate::connection::Connection;
use crate::error::{Error, bail};
use crate::keys::compatibility::secret_bytes_max;
use crate::keys::create::{self, PendingObject};
use crate::keys::{der, material, template};
use crate::mechanisms::operations::{self, KeyFunction, kind, parameter};
use crate::mechanisms::parameters;

pub(crate) const DERIVE: KeyFunction = operations::purpose(CKF_DERIVE, AttributeFlags::DERIVE);

impl Connection {
    /// C_DeriveKey.
    pub(crate) fn derive_key(&mut self, request: DeriveKey) -> Result<Outcome, Error> {
        let (handle, mechanism) = (request.handle, kind(request.mechanism.as_ref()));
        let result = self.derive_unrecorded(request);
        self.record(KeyOperation::Derive, handle, mechanism, result)
    }

    fn derive_unrecorded(&mut self, mut request: DeriveKey) -> Result<Outcome, Error> {
        let (mechanism, base) = self.key_for(DERIVE, request.handle, request.mechanism.as_ref())?;
        let params = parameters::read(mechanism, parameter(request.mechanism.as_ref()))?;
        let params = with_bare_point(params, base.key()?)?;
        if self.engine.identity.fips_mode && matches!(base.key()?, Key::SchemePrivate(_)) {
            return Err(operations::mechanism_invalid());
        }
        let base_meta = self.object(Handle(request.handle))?.meta().clone();
        refuse_master_key(&params, &base_meta)?;
        let given = template::attributes(request.template.take())?;
        let mut given = attributes::merge(&given, &attributes::derive_template(&base_meta)?)?;
        if mechanism.derives_data() {
            return self.derive_data(mechanism, &params, base.key()?, &base_meta, given);
        }
        if self.personality().is_generic_token() {
            material::generic_secret_unless_said(&mut given);
        }
        self.drop_zero_length(mechanism, &mut given);
        let given =
            attributes::merge(&given, &attributes::inherited(CreationMethod::Derive, &base_meta))?;
        let mut draft = self.draft(CreationMethod::Derive, Some(CKO_SECRET_KEY), &given)?;
        drop(given);
        inherit(&mut draft.meta.flags, base_meta.flags);
        if let Some(made) = self.made_before(&[&draft.meta])? {
            return create::object_reply(&made);
        }
        self.may_create(&draft.meta)?;
        let key_type = draft.meta.key_type.ok_or(Error::Bug("the new key has no key type"))?;
        let fixed = strongroom_crypto::fixed_length(key_type);
        let length = derived_length(mechanism, &params, &mut draft.given, fixed)?
            .or(self.agreed_key_length(mechanism, key_type, base.key()?));
        if length.is_some_and(|length| length > secret_bytes_max(self.personality())) {
            return Err(strongroom_crypto::Error::KeySize.into());
        }
        let secret =
            strongroom_crypto::derive(base.key()?, &self.adapted(mechanism), &params, length)?;
        let key = Key::from_secret(material::stored_type(key_type), secret.into_plain())?;
        self.make_key(draft, key)
    }

    /// CKM_HKDF_DATA. Derived bytes reveal as much as a derived key that can be read or wrapped. If the template could
    /// allow neither, this is refused too.
    fn derive_data(
        &mut self,
        mechanism: &Mechanism,
        params: &Params<'_>,
        base: &Key,
        base_meta: &ObjectMetadata,
        mut given: Vec<Attribute>,
    ) -> Result<Outcome, Error> {
        let secret = base_meta.flags.contains(AttributeFlags::WRAP_WITH_TRUSTED)
            || self.personality() == Personality::CloudHsm
                && !base_meta.flags.contains(AttributeFlags::EXTRACTABLE);
        if secret {
            bail!(
                CKR_KEY_FUNCTION_NOT_PERMITTED,
                "you can't derive readable data from a key that is unextractable or needs a trusted \
                 wrapping key: derive a key with CKM_HKDF_DERIVE"
            );
        }
        if !given.iter().any(|attribute| attribute.kind == CKA_PRIVATE) {
            let private = base_meta.flags.contains(AttributeFlags::PRIVATE);
            given.push(Attribute::new(CKA_PRIVATE, [u8::from(private)]));
        }
        let length = derived_length(mechanism, params, &mut given, None)?;
        let draft = self.draft(CreationMethod::Create, Some(CKO_DATA), &given)?;
        if draft.given(CKA_VALUE).is_some() {
            bail!(
                CKR_TEMPLATE_INCONSISTENT,
                "the mechanism derives CKA_VALUE: remove it from the template"
            );
        }
        if let Some(made) = self.made_before(&[&draft.meta])? {
            return create::object_reply(&made);
        }
        self.may_create(&draft.meta)?;
        let attributes::ObjectDraft { meta, given: mut attributes } = draft;
        let data = strongroom_crypto::derive(base, mechanism, params, length)?;
        attributes.push(Attribute::new(CKA_VALUE, data.into_plain()));
        let made = self.make(vec![PendingObject { meta, key: None, attributes }])?;
        create::object_reply(&made)
    }
}

/// Any generic secret may be a wallet's seed. HKDF would give its master key as an object that inherits nothing.
fn refuse_master_key(params: &Params<'_>, base: &ObjectMetadata) -> Result<(), Error> {
    if bip32::is_master_derivation(params)
        && attributes::read(base, CKA_VALUE) == AttributeValue::Sensitive
        && is_enforced(AttackGuard::SeedSecrecy)
    {
        return Err(Error::parameter(
            "HKDF-Extract with SHA-512 and this salt would reveal a wallet's master key: use CKM_BIP32_MASTER_DERIVE",
        ));
    }
    Ok(())
}

/// How many bytes to derive: the template's length, else the key type's `fixed` one. `None` leaves it to the mechanism.
fn derived_length(
    mechanism: &Mechanism,
    params: &Params<'_>,
    given: &mut Vec<Attribute>,
    fixed: Option<usize>,
) -> Result<Option<usize>, Error> {
    let length = material::take_length(given)?.or(fixed);
    if length.is_none() && !has_a_length(mechanism, params) {
        bail!(CKR_TEMPLATE_INCOMPLETE, "give CKA_VALUE_LEN");
    }
    Ok(length)
}

/// Sets the flags that the new key inherits.
pub(crate) fn inherit(flags: &mut AttributeFlags, base: AttributeFlags) {
    let sensitive = flags.contains(AttributeFlags::SENSITIVE)
        && base.contains(AttributeFlags::ALWAYS_SENSITIVE);
    let kept = !flags.contains(AttributeFlags::EXTRACTABLE)
        && base.contains(AttributeFlags::NEVER_EXTRACTABLE);
    flags.set(AttributeFlags::ALWAYS_SENSITIVE, sensitive);
    flags.set(AttributeFlags::NEVER_EXTRACTABLE, kept);
}

/// Whether the mechanism's output has a natural length.
fn has_a_length(mechanism: &Mechanism, params: &Params<'_>) -> bool {
    match params {
        Params::Agreement { kdf, .. } => *kdf == AgreementKdf::None,
        Params::Hkdf(hkdf) => !hkdf.expand,
        Params::EncryptData { .. } => true,
        _ => mechanism.kind == MechanismKind::HashDerive,
    }
}

/// The parameters with the peer's point out of its OCTET STRING: "the token MUST be able to accept
/// this value encoded as a raw octet string … A token MAY, in addition, support … as a DER-encoded
/// ECPoint" (PKCS#11 v3.1, 6.3.16).
fn with_bare_point<'a>(params: Params<'a>, key: &Key) -> Result<Params<'a>, Error> {
    match (params, key.kind()) {
        (Params::Agreement { kdf, shared_info, peer }, KeyKind::SchemePrivate(scheme)) => {
            let peer = der::bare(peer, &[scheme.public_bytes()])
                .ok_or_else(|| Error::parameter("pPublicData is not a public key on this curve"))?;
            Ok(Params::Agreement { kdf, shared_info, peer })
        }
        (Params::Agreement { kdf, shared_info, peer }, KeyKind::EcPrivate(curve)) => {
            let peer = der::ec_point(peer, curve.field_bytes())
                .ok_or_else(|| Error::parameter("pPublicData is not a point on this curve"))?;
            Ok(Params::Agreement { kdf, shared_info, peer })
        }
        (params, _) => Ok(params),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_derived_key_is_no_safer_than_its_base() {
        let always = AttributeFlags::ALWAYS_SENSITIVE | AttributeFlags::NEVER_EXTRACTABLE;
        for (own, base, expected) in [
            (AttributeFlags::SENSITIVE, always, always),
            (AttributeFlags::SENSITIVE, AttributeFlags(0), AttributeFlags(0)),
            (AttributeFlags::EXTRACTABLE, always, AttributeFlags(0)),
            (
                AttributeFlags::SENSITIVE | AttributeFlags::EXTRACTABLE,
                always,
                AttributeFlags::ALWAYS_SENSITIVE,
            ),
        ] {
            let mut flags = own;
            inherit(&mut flags, base);
            assert_eq!(flags.0 & always.0, expected.0);
        }
    }
}
