//! Derive Key (KMIP 1.4, section 4.6). The HSM derives. Where the standard is vague, the results are those of PyKMIP's server.

use cryptoki_sys::*;
use strongroom_crypto::MechanismKind;
use strongroom_wire::message::{
    CounterKdfParameter, HkdfParameter, Mechanism, NumberField, Parameter, Pbkdf2Parameter,
};

use super::creation::{generated, object_type, template};
use super::parameters::CryptographicParameters;
use super::signing::mechanism_with;
use super::{OperationContext, response};
use crate::error::{Result, bail};
use crate::objects::attributes::*;
use crate::objects::{FIRST_KEY, ManagedObject};
use crate::protocol::enums::{DerivationMethod, ObjectState, ObjectType, link, usage};
use crate::protocol::{Item, Value, tag};

const SECRET_TYPE_SEED: u32 = 2;

pub(super) fn derive_key(context: &OperationContext<'_>) -> Result<Vec<Item>> {
    if context.payload.all(tag::UNIQUE_IDENTIFIER).count() > 1 {
        bail!(
            FeatureNotSupported,
            "Derive Key takes one base object: give other input as Derivation Data"
        );
    }
    let (kind, base) = (object_type(context)?, context.object()?);
    for kind in [kind, base.kind()?] {
        if !matches!(kind, ObjectType::SymmetricKey | ObjectType::SecretData) {
            bail!(
                InvalidField,
                "Derive Key takes and makes symmetric keys and secret data, not the type {kind:?}"
            );
        }
    }
    check_base(&base)?;
    let mut attributes = template(context, tag::TEMPLATE_ATTRIBUTE)?;
    // Anyone in the group can repeat a derivation, so one readable result would reveal all the others.
    for (name, value) in [(EXTRACTABLE, false), (SENSITIVE, true)] {
        if base.attributes.is(name, value) {
            attributes.agree(name, Value::Boolean(value))?;
        }
    }
    let mut derived = generated(context, kind, attributes)?;
    derived.link(link::DERIVATION_BASE, &base.id)?;
    if kind == ObjectType::SecretData {
        derived.secret_type = SECRET_TYPE_SEED;
    }
    let mechanism = mechanism(context, &base)?;
    let handle = (mechanism.kind != CKM_PKCS5_PBKD2).then_some(base.handle(FIRST_KEY)?);
    context.store.derive(&mut derived, handle, mechanism)?;
    let answer = response(&derived, []);
    context.store.save([derived]).map(|()| answer)
}

fn check_base(base: &ManagedObject) -> Result<()> {
    let (id, state) = (&base.id, base.state());
    if base.usage_mask() & (usage::DERIVE_KEY | usage::WRAP_KEY) != usage::DERIVE_KEY {
        bail!(
            PermissionDenied,
            "the {USAGE_MASK} of object {id} must have Derive Key, and not Wrap Key"
        );
    }
    // PyKMIP's users don't activate the base. If they may fetch it, a refusal would protect nothing.
    let is_usable = state == ObjectState::Active
        || (state == ObjectState::PreActive && base.attributes.is(EXTRACTABLE, true));
    if !is_usable {
        bail!(PermissionDenied, "object {id} is {state:?}: derive from an Active one");
    }
    if base.has_passed(PROTECT_STOP_DATE) {
        bail!(PermissionDenied, "the {PROTECT_STOP_DATE} of object {id} has passed");
    }
    if base.attributes.get(USAGE_LIMITS).is_some()
        || (base.kind()? == ObjectType::SecretData && base.keys.len() > 1)
    {
        bail!(
            FeatureNotSupported,
            "a base object must have no {USAGE_LIMITS}, and at most 800 bytes"
        );
    }
    Ok(())
}

fn mechanism(context: &OperationContext<'_>, base: &ManagedObject) -> Result<Mechanism> {
    let method = DerivationMethod::of(
        tag::DERIVATION_METHOD.require(context.payload.enumeration(tag::DERIVATION_METHOD)?)?,
    )?;
    let given = tag::DERIVATION_PARAMETERS
        .require(context.payload.structure(tag::DERIVATION_PARAMETERS)?)?;
    let allow = |fields: &[tag::Tag]| {
        given.allow_only(&[&[tag::CRYPTOGRAPHIC_PARAMETERS], fields].concat())
    };
    let hash = CryptographicParameters::of(given, Some(base))?.hash(tag::HASHING_ALGORITHM)?;
    let hash = tag::HASHING_ALGORITHM.require(hash)?;
    let data = given.bytes(tag::DERIVATION_DATA)?.unwrap_or_default().to_vec();
    let salt = given.bytes(tag::SALT)?.map(<[u8]>::to_vec);
    let (kind, parameter) = match method {
        DerivationMethod::Hash => {
            return allow(&[]).and(mechanism_with(MechanismKind::HashDerive, hash));
        }
        DerivationMethod::Hmac => {
            allow(&[tag::DERIVATION_DATA, tag::SALT])?;
            if base.kind()? == ObjectType::SymmetricKey && base.algorithm()?.hmac_hash().is_none() {
                bail!(
                    InvalidField,
                    "the method HMAC needs secret data or an HMAC key: for an AES key, use NIST800-108-C"
                );
            }
            let (hash, salt) = (hash.mechanism(), salt.unwrap_or_default());
            (
                CKM_HKDF_DERIVE,
                Parameter::Hkdf(HkdfParameter {
                    extract: true,
                    expand: true,
                    hash,
                    salt,
                    info: data,
                }),
            )
        }
        DerivationMethod::Nist800_108Counter => {
            allow(&[tag::DERIVATION_DATA])?;
            let parameter = CounterKdfParameter {
                prf: mechanism_with(MechanismKind::Hmac, hash)?.kind,
                fixed: data,
                counter: Some(NumberField { at: 0, bits: 32, little_endian: false }),
                ..CounterKdfParameter::default()
            };
            (CKM_SP800_108_COUNTER_KDF, Parameter::CounterKdf(parameter))
        }
        DerivationMethod::Pbkdf2 => {
            allow(&[tag::SALT, tag::ITERATION_COUNT])?;
            let parameter = Pbkdf2Parameter {
                hash: hash.mechanism(),
                salt: tag::SALT.require(salt)?,
                iterations: tag::ITERATION_COUNT.require(given.count(tag::ITERATION_COUNT)?)?
                    as u32,
                // PKCS#11's PBKDF2 takes no key, so this is a fetch.
                password: context.store.attempt.value(base.handle(FIRST_KEY)?)?.to_vec(),
            };
            (CKM_PKCS5_PBKD2, Parameter::Pbkdf2(parameter))
        }
    };
    Ok(Mechanism { kind, parameter: Some(parameter) })
}
