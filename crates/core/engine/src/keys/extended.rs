//! Keys of type CKK_BIP32: an EC or Ed25519 key whose position in its tree is in the sealed attributes.

use cryptoki_sys::*;
use strongroom_crypto::Key;
use strongroom_crypto::bip32::{self, NodeInfo, TreeCurve, VersionBytes};
use strongroom_vault::attributes::Attribute;
use strongroom_vault::attributes::bip32::*;
use strongroom_wire::vendor;

use crate::error::{Error, bail};
use crate::keys::{der, template};
use crate::masking::content::ObjectContent;

const _: () = assert!(
    CKK_BIP32 == bip32::CKK_BIP32
        && CKA_STRONGROOM_XPUB == vendor::CKA_STRONGROOM_XPUB
        && CKA_BIP32_VERSION_BYTES == vendor::CKA_BIP32_VERSION_BYTES
        && CKA_BIP32_CHILD_INDEX == vendor::CKA_BIP32_CHILD_INDEX
        && CKA_BIP32_CHILD_DEPTH == vendor::CKA_BIP32_CHILD_DEPTH
);

/// The attributes that keep a key's position and version.
pub(crate) fn attributes(info: &NodeInfo, version: [u8; 4]) -> [Attribute; 5] {
    [
        Attribute::new(CKA_BIP32_CHAIN_CODE, info.chain_code),
        Attribute::new(CKA_BIP32_VERSION_BYTES, version),
        Attribute::new(CKA_BIP32_CHILD_INDEX, u64::from(info.index).to_le_bytes()),
        Attribute::new(CKA_BIP32_CHILD_DEPTH, u64::from(info.depth).to_le_bytes()),
        Attribute::new(CKA_BIP32_PARENT_FINGERPRINT, info.parent_fingerprint),
    ]
}

/// The position in these attributes. Only the chain code is required.
pub(crate) fn node_info(given: &[Attribute]) -> Result<NodeInfo, Error> {
    let number =
        |kind| given.iter().find(|it| it.kind == kind).and_then(Attribute::as_number).unwrap_or(0);
    let Some(chain_code) = array(given, CKA_BIP32_CHAIN_CODE, "CKA_BIP32_CHAIN_CODE")? else {
        bail!(CKR_TEMPLATE_INCOMPLETE, "give CKA_BIP32_CHAIN_CODE");
    };
    let (Ok(depth), Ok(index)) =
        (number(CKA_BIP32_CHILD_DEPTH).try_into(), number(CKA_BIP32_CHILD_INDEX).try_into())
    else {
        bail!(
            CKR_ATTRIBUTE_VALUE_INVALID,
            "CKA_BIP32_CHILD_DEPTH must fit 8 bits, and CKA_BIP32_CHILD_INDEX 32"
        );
    };
    let parent = array(given, CKA_BIP32_PARENT_FINGERPRINT, "CKA_BIP32_PARENT_FINGERPRINT")?;
    let info =
        NodeInfo { chain_code, depth, index, parent_fingerprint: parent.unwrap_or_default() };
    if !info.is_consistent() {
        bail!(
            CKR_TEMPLATE_INCONSISTENT,
            "a key of depth 0 has neither a parent nor an index: give CKA_BIP32_CHILD_DEPTH"
        );
    }
    Ok(info)
}

pub(crate) fn version(given: &[Attribute]) -> Result<Option<[u8; 4]>, Error> {
    array(given, CKA_BIP32_VERSION_BYTES, "CKA_BIP32_VERSION_BYTES")
}

fn array<const N: usize>(
    given: &[Attribute],
    kind: u64,
    name: &str,
) -> Result<Option<[u8; N]>, Error> {
    let value = given.iter().find(|it| it.kind == kind).map(|it| it.value[..].try_into());
    value.transpose().map_err(|_| {
        Error::caller(CKR_ATTRIBUTE_VALUE_INVALID, format!("{name} must have {N} bytes"))
    })
}

/// Replaces CKA_STRONGROOM_XPUB in C_CreateObject's template by the parts that it holds.
pub(crate) fn expand_xpub(given: &mut Vec<Attribute>) -> Result<(), Error> {
    let Some(text) = template::take(given, CKA_STRONGROOM_XPUB) else { return Ok(()) };
    let (key, info, version) = bip32::decode_public(&text).map_err(|why| {
        Error::caller(CKR_ATTRIBUTE_VALUE_INVALID, format!("invalid extended public key: {why}"))
    })?;
    let point = key.ec_point().ok_or(Error::Bug("the extended key has no point"))?;
    given.extend(attributes(&info, version));
    given.extend([
        Attribute::new(CKA_CLASS, CKO_PUBLIC_KEY.to_le_bytes()),
        Attribute::new(CKA_KEY_TYPE, CKK_BIP32.to_le_bytes()),
        Attribute::new(CKA_EC_PARAMS, TreeCurve::Secp256k1.params()),
        Attribute::new(CKA_EC_POINT, der::octet_string(&point)),
    ]);
    Ok(())
}

/// Checks and completes the attributes of a key that C_CreateObject brings, and returns its curve.
pub(crate) fn complete(class: u64, given: &mut Vec<Attribute>) -> Result<TreeCurve, Error> {
    let curve = curve(&template::require(given, CKA_EC_PARAMS, "CKA_EC_PARAMS")?)?;
    let (info, VersionBytes { public, private }) = (node_info(given)?, VersionBytes::MAIN);
    let version = version(given)?.unwrap_or(if class == CKO_PUBLIC_KEY { public } else { private });
    let complete = attributes(&info, version);
    given.retain(|given| complete.iter().all(|it| it.kind != given.kind));
    given.extend(complete);
    Ok(curve)
}

pub(crate) fn curve(params: &[u8]) -> Result<TreeCurve, Error> {
    TreeCurve::from_params(params).ok_or_else(|| {
        Error::caller(
            CKR_CURVE_NOT_SUPPORTED,
            "the curve of a CKK_BIP32 key must be secp256k1 or Ed25519",
        )
    })
}

/// An attribute that follows from the key and its position.
pub(crate) fn computed(content: &ObjectContent, key: &Key, kind: u64) -> Option<Vec<u8>> {
    match kind {
        CKA_BIP32_ID => bip32::identifier(key).map(Vec::from),
        CKA_BIP32_FINGERPRINT => bip32::identifier(key).map(|id| id[..4].to_vec()),
        CKA_STRONGROOM_XPUB => {
            let (info, version) =
                (node_info(&content.attributes).ok()?, version(&content.attributes).ok()??);
            bip32::encode_public(key, &info, version).map(String::into_bytes)
        }
        _ => None,
    }
}
