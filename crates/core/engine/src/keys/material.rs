//! Key material in templates and in wrapped form: from attributes or bytes to a key.

use cryptoki_sys::*;
use strongroom_crypto::bip32::{CKK_BIP32, TreeCurve};
use strongroom_crypto::{Curve, Key, KeyKind, RsaImport, Scheme, SecretBytes};
use strongroom_vault::attributes::Attribute;
use strongroom_vault::{ObjectMetadata, Personality};
use zeroize::Zeroizing;

use crate::error::{Error, bail};
use crate::keys::compatibility::{AES_BLOCK, key_range, secret_bytes_max};
use crate::keys::template::{require, take, ulong};
use crate::keys::{der, extended, finite_field};

/// The key that C_CreateObject's template gives, whose attributes are taken out of `given`; `None` for an object that
/// is not a key.
///
/// # Errors
/// CKR_TEMPLATE_INCOMPLETE, CKR_ATTRIBUTE_VALUE_INVALID, CKR_KEY_SIZE_RANGE, CKR_CURVE_NOT_SUPPORTED.
pub(crate) fn imported(
    personality: Personality,
    meta: &ObjectMetadata,
    given: &mut Vec<Attribute>,
) -> Result<Option<Key>, Error> {
    let key = match (meta.class, meta.key_type) {
        (CKO_SECRET_KEY, Some(key_type)) => {
            let value = require(given, CKA_VALUE, "CKA_VALUE")?;
            take(given, CKA_VALUE_LEN);
            Key::from_secret(stored_type(key_type), value)?
        }
        (CKO_PUBLIC_KEY, Some(CKK_RSA)) => {
            let modulus = require(given, CKA_MODULUS, "CKA_MODULUS")?;
            let exponent = require(given, CKA_PUBLIC_EXPONENT, "CKA_PUBLIC_EXPONENT")?;
            key_range(personality).rsa_public(&modulus, &exponent)?
        }
        (CKO_PRIVATE_KEY, Some(CKK_RSA)) => rsa_private(personality, given)?,
        (CKO_PUBLIC_KEY | CKO_PRIVATE_KEY, Some(CKK_DSA | CKK_DH)) => {
            finite_field::imported(meta.class, given)?
        }
        (CKO_PUBLIC_KEY, Some(key_type @ (CKK_EC | CKK_EC_EDWARDS | CKK_EC_MONTGOMERY))) => {
            ec_public(any_curve(personality, key_type, given)?, given)?
        }
        (CKO_PRIVATE_KEY, Some(key_type @ (CKK_EC | CKK_EC_EDWARDS | CKK_EC_MONTGOMERY))) => {
            ec_private(any_curve(personality, key_type, given)?, given)?
        }
        (class @ (CKO_PUBLIC_KEY | CKO_PRIVATE_KEY), Some(CKK_BIP32)) => {
            let curve = match extended::complete(class, given)? {
                TreeCurve::Secp256k1 => AnyCurve::Curve(Curve::Secp256k1),
                TreeCurve::Ed25519 => AnyCurve::Scheme(Scheme::Ed25519),
            };
            if class == CKO_PUBLIC_KEY {
                ec_public(curve, given)?
            } else {
                ec_private(curve, given)?
            }
        }
        (CKO_PUBLIC_KEY, Some(CKK_ML_DSA | CKK_ML_KEM | CKK_SLH_DSA)) => {
            let scheme = parameter_set(meta.key_type, given)?;
            Key::from_scheme_public(scheme, &require(given, CKA_VALUE, "CKA_VALUE")?)?
        }
        (CKO_PRIVATE_KEY, Some(CKK_SLH_DSA)) => {
            let scheme = parameter_set(meta.key_type, given)?;
            let value = Zeroizing::new(require(given, CKA_VALUE, "CKA_VALUE")?);
            Key::from_scheme_seed(scheme, &value)?
        }
        (CKO_PRIVATE_KEY, Some(CKK_ML_DSA | CKK_ML_KEM)) => pq_private(meta.key_type, given)?,
        (CKO_SECRET_KEY | CKO_PUBLIC_KEY | CKO_PRIVATE_KEY, _) => {
            bail!(CKR_ATTRIBUTE_VALUE_INVALID, "keys of this type can't be created")
        }
        _ => return Ok(None),
    };
    Ok(Some(key))
}

/// Takes out CKA_PUBLIC_KEY_INFO, which a template may give beside the key: "If there is a mismatch, the command SHALL
/// return CKR_ATTRIBUTE_VALUE_INVALID" (PKCS#11 v3.1, 4.9).
///
/// # Errors
/// CKR_ATTRIBUTE_VALUE_INVALID on a mismatch.
pub(crate) fn check_public_key_info(given: &mut Vec<Attribute>, key: &Key) -> Result<(), Error> {
    match take(given, CKA_PUBLIC_KEY_INFO) {
        Some(info) if !info.is_empty() && key.to_spki().as_ref() != Some(&info) => {
            bail!(CKR_ATTRIBUTE_VALUE_INVALID, "CKA_PUBLIC_KEY_INFO does not match this key")
        }
        _ => Ok(()),
    }
}

fn rsa_private(personality: Personality, given: &mut Vec<Attribute>) -> Result<Key, Error> {
    let modulus = require(given, CKA_MODULUS, "CKA_MODULUS")?;
    let public_exponent = require(given, CKA_PUBLIC_EXPONENT, "CKA_PUBLIC_EXPONENT")?;
    let private_exponent =
        Zeroizing::new(require(given, CKA_PRIVATE_EXPONENT, "CKA_PRIVATE_EXPONENT")?);
    let kinds = [CKA_PRIME_1, CKA_PRIME_2, CKA_EXPONENT_1, CKA_EXPONENT_2, CKA_COEFFICIENT];
    let parts = kinds.map(|kind| take(given, kind).map(Zeroizing::new));
    let [prime_1, prime_2, exponent_1, exponent_2, coefficient] =
        parts.each_ref().map(|part| part.as_ref().map(|value| value.as_slice()));
    Ok(key_range(personality).rsa_private(&RsaImport {
        modulus: &modulus,
        public_exponent: &public_exponent,
        private_exponent: &private_exponent,
        prime_1,
        prime_2,
        exponent_1,
        exponent_2,
        coefficient,
    })?)
}

/// A curve: one of FIPS 186 and SEC 2, or another scheme's.
enum AnyCurve {
    Curve(Curve),
    Scheme(Scheme),
}

/// The curve of a key of this type. Ed25519 keys may be CKK_EC, as CloudHSM's are.
fn any_curve(
    personality: Personality,
    key_type: u64,
    given: &mut Vec<Attribute>,
) -> Result<AnyCurve, Error> {
    let params = require(given, CKA_EC_PARAMS, "CKA_EC_PARAMS")?;
    match key_range(personality).scheme(&params) {
        Some(scheme) if fits(personality, scheme, key_type) => Ok(AnyCurve::Scheme(scheme)),
        _ if key_type == CKK_EC => curve(personality, &params).map(AnyCurve::Curve),
        _ => Err(curve_unknown()),
    }
}

fn ec_public(curve: AnyCurve, given: &mut Vec<Attribute>) -> Result<Key, Error> {
    let point = require(given, CKA_EC_POINT, "CKA_EC_POINT")?;
    Ok(match curve {
        AnyCurve::Curve(curve) => Key::from_ec_public(curve, bare_point(&point, curve)?)?,
        AnyCurve::Scheme(scheme) => {
            let point = der::bare(&point, &[scheme.public_bytes()]).ok_or_else(point_invalid)?;
            Key::from_scheme_public(scheme, point)?
        }
    })
}

fn ec_private(curve: AnyCurve, given: &mut Vec<Attribute>) -> Result<Key, Error> {
    let value = Zeroizing::new(require(given, CKA_VALUE, "CKA_VALUE")?);
    Ok(match curve {
        AnyCurve::Curve(curve) => Key::from_ec_private(curve, &value)?,
        AnyCurve::Scheme(scheme) => Key::from_scheme_seed(scheme, &value)?,
    })
}

/// A private key of ML-DSA or ML-KEM by its seed; the expanded key, if it is given, must be the
/// seed's.
fn pq_private(key_type: Option<u64>, given: &mut Vec<Attribute>) -> Result<Key, Error> {
    let scheme = parameter_set(key_type, given)?;
    let seed = Zeroizing::new(require(given, CKA_SEED, "CKA_SEED")?);
    let key = Key::from_scheme_seed(scheme, &seed)?;
    if let Some(value) = take(given, CKA_VALUE).map(Zeroizing::new)
        && !value.is_empty()
        && key.scheme_expanded().is_none_or(|expanded| !expanded.ct_eq(&value))
    {
        return Err(inconsistent("CKA_VALUE does not match CKA_SEED"));
    }
    Ok(key)
}

/// The scheme that CKA_PARAMETER_SET names for a key type.
///
/// # Errors
/// CKR_TEMPLATE_INCOMPLETE, CKR_PARAMETER_SET_NOT_SUPPORTED.
pub(crate) fn parameter_set(
    key_type: Option<u64>,
    given: &mut Vec<Attribute>,
) -> Result<Scheme, Error> {
    let set = require(given, CKA_PARAMETER_SET, "CKA_PARAMETER_SET")?;
    let set = ulong(&set, "CKA_PARAMETER_SET")?;
    key_type.and_then(|key_type| Scheme::from_parameter_set(key_type, set)).ok_or_else(|| {
        Error::caller(
            CKR_PARAMETER_SET_NOT_SUPPORTED,
            format!("CKA_PARAMETER_SET {set} is not supported"),
        )
    })
}

/// The scheme that CKA_EC_PARAMS names for a key type.
///
/// # Errors
/// CKR_CURVE_NOT_SUPPORTED.
pub(crate) fn scheme_of_curve(
    personality: Personality,
    key_type: Option<u64>,
    params: &[u8],
) -> Result<Scheme, Error> {
    key_range(personality)
        .scheme(params)
        .filter(|scheme| key_type.is_some_and(|key_type| fits(personality, *scheme, key_type)))
        .ok_or_else(curve_unknown)
}

/// Whether a key of this scheme may be an object of `key_type`: its own type, or what CloudHSM or SoftHSM2 makes of it.
fn fits(personality: Personality, scheme: Scheme, key_type: u64) -> bool {
    match (scheme, key_type) {
        (Scheme::Ed25519, CKK_EC) => true,
        (Scheme::X25519 | Scheme::X448, CKK_EC_EDWARDS) => personality.is_generic_token(),
        _ => scheme.key_type() == key_type,
    }
}

/// The key inside unwrapped bytes: a secret key's value, or a private key's PKCS#8 ("BER-encoded …
/// PrivateKeyInfo", PKCS#11 2.40, mechanisms, 2.1.22), which must be what the template says.
///
/// # Errors
/// CKR_WRAPPED_KEY_INVALID, CKR_WRAPPED_KEY_LEN_RANGE, CKR_TEMPLATE_INCONSISTENT.
pub(crate) fn unwrapped(
    personality: Personality,
    meta: &ObjectMetadata,
    given: &mut Vec<Attribute>,
    bytes: SecretBytes,
) -> Result<Key, Error> {
    let invalid = || {
        Error::caller(CKR_WRAPPED_KEY_INVALID, "the wrapped key's type differs from the template's")
    };
    match (meta.class, meta.key_type) {
        (CKO_SECRET_KEY, Some(key_type)) => {
            if let Some(length) = take(given, CKA_VALUE_LEN)
                && ulong(&length, "CKA_VALUE_LEN")? != bytes.len() as u64
            {
                return Err(inconsistent("CKA_VALUE_LEN does not match the wrapped key's length"));
            }
            let key = if bytes.len() > secret_bytes_max(personality) {
                Err(strongroom_crypto::Error::KeySize)
            } else {
                Key::from_secret(stored_type(key_type), bytes.into_plain())
            };
            key.map_err(|error| match error {
                strongroom_crypto::Error::KeySize => Error::caller(
                    CKR_WRAPPED_KEY_LEN_RANGE,
                    "the wrapped key's length is invalid for its key type",
                ),
                _ => invalid(),
            })
        }
        (CKO_PRIVATE_KEY, Some(key_type)) => {
            let key =
                key_range(personality).parse_pkcs8(bytes.as_bytes()).map_err(|_| invalid())?;
            let has_type = match key.kind() {
                KeyKind::SchemePrivate(scheme) => fits(personality, scheme, key_type),
                kind => kind.key_type() == key_type,
            };
            if !has_type {
                return Err(invalid());
            }
            Ok(key)
        }
        _ => Err(inconsistent("only secret and private keys can be unwrapped")),
    }
}

/// Strips the filler from a key that CKM_AES_CBC wrapped. PKCS#11 v3.1, 6.13: it "truncates the result according to the
/// CKA_KEY_TYPE attribute of the template and, if it has one, and the key type supports it, the CKA_VALUE_LEN
/// attribute".
///
/// # Errors
/// CKR_ATTRIBUTE_VALUE_INVALID if CKA_VALUE_LEN is not a number.
pub(crate) fn cut_to_length(
    meta: &ObjectMetadata,
    given: &[Attribute],
    bytes: &mut SecretBytes,
) -> Result<(), Error> {
    let declared = given.iter().find(|attribute| attribute.kind == CKA_VALUE_LEN);
    let length = match declared {
        Some(declared) => usize::try_from(ulong(&declared.value, "CKA_VALUE_LEN")?).ok(),
        None => meta.key_type.and_then(strongroom_crypto::fixed_length),
    };
    if let Some(length) = length
        && bytes.len().checked_sub(length).is_some_and(|filling| filling < AES_BLOCK)
    {
        bytes.truncate(length);
    }
    Ok(())
}

/// The type that a secret key has as key material: CKK_SHA256_HMAC and similar types are generic secrets with a stated
/// purpose.
pub(crate) fn stored_type(key_type: u64) -> u64 {
    match key_type {
        CKK_AES | CKK_DES | CKK_DES2 | CKK_DES3 | CKK_CHACHA20 | CKK_AES_XTS => key_type,
        _ => CKK_GENERIC_SECRET,
    }
}

/// Adds PKCS#11's default for a derived key to a template: "a generic secret key" (v3.1, 6.3.18 and others).
pub(crate) fn generic_secret_unless_said(given: &mut Vec<Attribute>) {
    for (kind, value) in [(CKA_CLASS, CKO_SECRET_KEY), (CKA_KEY_TYPE, CKK_GENERIC_SECRET)] {
        if !given.iter().any(|attribute| attribute.kind == kind) {
            given.push(Attribute::new(kind, value.to_le_bytes()));
        }
    }
}

/// The length in bytes that a template asks for: CKA_VALUE_LEN, which key types of one length need not
/// have.
///
/// # Errors
/// CKR_TEMPLATE_INCOMPLETE, CKR_TEMPLATE_INCONSISTENT if the key type has another length.
pub(crate) fn value_length(key_type: u64, given: &mut Vec<Attribute>) -> Result<usize, Error> {
    let fixed = strongroom_crypto::fixed_length(key_type);
    let Some(length) = take_length(given)?.or(fixed) else {
        bail!(CKR_TEMPLATE_INCOMPLETE, "give CKA_VALUE_LEN");
    };
    match fixed {
        Some(fixed) if fixed != length => Err(inconsistent(format!(
            "CKA_VALUE_LEN must be {fixed} for this key type, not {length}"
        ))),
        _ => Ok(length),
    }
}

/// Takes `CKA_VALUE_LEN` out of a template.
pub(crate) fn take_length(given: &mut Vec<Attribute>) -> Result<Option<usize>, Error> {
    let Some(length) = take(given, CKA_VALUE_LEN) else { return Ok(None) };
    Ok(Some(usize::try_from(ulong(&length, "CKA_VALUE_LEN")?).unwrap_or(usize::MAX)))
}

/// The curve of CKA_EC_PARAMS.
///
/// # Errors
/// CKR_CURVE_NOT_SUPPORTED.
pub(crate) fn curve(personality: Personality, params: &[u8]) -> Result<Curve, Error> {
    key_range(personality).curve(params).ok_or_else(curve_unknown)
}

fn curve_unknown() -> Error {
    Error::caller(CKR_CURVE_NOT_SUPPORTED, "CKA_EC_PARAMS does not name a supported curve")
}

fn bare_point(value: &[u8], curve: Curve) -> Result<&[u8], Error> {
    der::ec_point(value, curve.field_bytes()).ok_or_else(point_invalid)
}

fn point_invalid() -> Error {
    Error::caller(CKR_ATTRIBUTE_VALUE_INVALID, "CKA_EC_POINT is not a point on this curve")
}

fn inconsistent(message: impl Into<String>) -> Error {
    Error::caller(CKR_TEMPLATE_INCONSISTENT, message)
}
