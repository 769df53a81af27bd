//! Sign, Signature Verify, MAC and MAC Verify.

use cryptoki_sys::*;
use strongroom_client::Call as _;
use strongroom_crypto::mechanism::MECHANISMS;
use strongroom_crypto::{Hash, MechanismKind};
use strongroom_gateway::ClusterError;
use strongroom_pki::{ecdsa_from_der, ecdsa_to_der};
use strongroom_wire::message::{Mechanism, Parameter, PssParameter, Verify};

use super::parameters::CryptographicParameters;
use super::{OperationContext, lifecycle, response};
use crate::error::{Error, Result, bail};
use crate::objects::attributes::LENGTH;
use crate::objects::material::plain;
use crate::objects::{FIRST_KEY, ManagedObject};
use crate::protocol::enums::{CryptographicAlgorithm, HASHES, PaddingMethod, usage};
use crate::protocol::{Item, tag};

const VALID: u32 = 1;
const INVALID: u32 = 2;

/// A request to sign or verify, in the HSM's terms.
struct SignatureRequest {
    kind: MechanismKind,
    hash: Hash,
    mechanism: Mechanism,
    digest: Vec<u8>,
    /// The length of what the client has sent.
    data_bytes: usize,
}

impl SignatureRequest {
    fn of(
        context: &OperationContext<'_>,
        key: &ManagedObject,
        parameters: &CryptographicParameters<'_>,
    ) -> Result<Self> {
        let (kind, hash) = scheme(key, parameters)?;
        let hash = tag::HASHING_ALGORITHM.require(hash)?;
        let mut mechanism = mechanism_with(kind, hash)?;
        if kind == MechanismKind::RsaPss {
            let salt_length = parameters.0.count(tag::SALT_LENGTH)?.unwrap_or(hash.len()) as u64;
            mechanism.parameter = Some(Parameter::Pss(PssParameter {
                hash: hash.mechanism(),
                mgf: parameters.mask_generator(hash)?,
                salt_length,
            }));
        }
        let (digest, data_bytes) = match context.payload.bytes(tag::DIGESTED_DATA)? {
            Some(digest) => (digest.to_vec(), digest.len()),
            None => (hash.digest(context.data()?), context.data()?.len()),
        };
        Ok(Self { kind, hash, mechanism, digest, data_bytes })
    }
}

/// From Digital Signature Algorithm, or else from the padding and the hash.
fn scheme(
    key: &ManagedObject,
    parameters: &CryptographicParameters<'_>,
) -> Result<(MechanismKind, Option<Hash>)> {
    let (hash, padding) = (parameters.hash(tag::HASHING_ALGORITHM)?, parameters.padding()?);
    let rsa = if padding == Some(PaddingMethod::Pss) {
        MechanismKind::RsaPss
    } else {
        MechanismKind::RsaPkcs
    };
    Ok(match (parameters.0.enumeration(tag::DIGITAL_SIGNATURE_ALGORITHM)?, key.algorithm()?) {
        (Some(number @ 3..=7), _) => (rsa, Some(HASHES[number as usize - 3].1)),
        (Some(8), _) => (MechanismKind::RsaPss, hash),
        (Some(number @ 0x0C..=0x10), _) => {
            (MechanismKind::Ecdsa, Some(HASHES[number as usize - 0x0C].1))
        }
        (None, CryptographicAlgorithm::Rsa)
            if matches!(padding, Some(PaddingMethod::Pss | PaddingMethod::Pkcs1V15)) =>
        {
            (rsa, hash)
        }
        (None, CryptographicAlgorithm::Ec | CryptographicAlgorithm::Ecdsa) => {
            (MechanismKind::Ecdsa, hash)
        }
        _ => bail!(
            InvalidField,
            "name a Digital Signature Algorithm of RSA or ECDSA, or a Hashing Algorithm and for RSA the Padding Method PSS or PKCS1 v1.5"
        ),
    })
}

pub(super) fn mechanism_with(kind: MechanismKind, hash: Hash) -> Result<Mechanism> {
    match MECHANISMS.iter().find(|mechanism| mechanism.kind == kind && mechanism.hash == Some(hash))
    {
        Some(mechanism) => Ok(plain(mechanism.number)),
        None => bail!(InvalidField, "{kind:?} with {hash:?} is not supported"),
    }
}

pub(super) fn sign(context: &OperationContext<'_>) -> Result<Vec<Item>> {
    let key = context.object()?;
    key.check_use(usage::SIGN)?;
    let request = SignatureRequest::of(
        context,
        &key,
        &CryptographicParameters::of(context.payload, Some(&key))?,
    )?;
    let mut signature = context.store.attempt.sign(
        key.handle(FIRST_KEY)?,
        request.mechanism,
        request.digest,
        true,
    )?;
    if request.kind == MechanismKind::Ecdsa {
        signature = ecdsa_to_der(&signature).map_err(Error::internal)?;
    }
    lifecycle::charge(context, &key, request.data_bytes)?;
    Ok(response(&key, [tag::SIGNATURE_DATA.bytes(signature)]))
}

pub(super) fn verify_signature(context: &OperationContext<'_>) -> Result<Vec<Item>> {
    let key = context.object()?;
    key.check_use(usage::VERIFY)?;
    let parameters = CryptographicParameters::of(context.payload, Some(&key))?;
    let SignatureRequest { kind, hash, mut mechanism, digest, .. } =
        SignatureRequest::of(context, &key, &parameters)?;
    let key_bytes = (key.attributes.number(LENGTH).unwrap_or(0) as usize).div_ceil(8);
    let mut signature =
        tag::SIGNATURE_DATA.require(context.payload.bytes(tag::SIGNATURE_DATA)?)?.to_vec();
    if kind == MechanismKind::Ecdsa {
        signature = ecdsa_from_der(&signature, key_bytes).unwrap_or_default();
    }
    let handle = key.handle(FIRST_KEY)?;
    let verifies = |mechanism: &Mechanism| {
        is_valid(
            context,
            Verify {
                handle,
                mechanism: Some(mechanism.clone()),
                data: digest.clone(),
                prehashed: true,
                signature: signature.clone(),
            },
        )
    };
    let mut is_valid = verifies(&mechanism)?;
    // Without a Salt Length, signers choose the hash's length or the longest.
    if let Some(Parameter::Pss(pss)) = &mut mechanism.parameter
        && !is_valid
        && parameters.0.field(tag::SALT_LENGTH)?.is_none()
    {
        pss.salt_length = key_bytes.saturating_sub(hash.len() + 2) as u64;
        is_valid = verifies(&mechanism)?;
    }
    Ok(validity(&key, is_valid))
}

pub(super) fn mac(context: &OperationContext<'_>) -> Result<Vec<Item>> {
    let (key, data) = (context.object()?, context.data()?);
    key.check_use(usage::MAC_GENERATE)?;
    let (handle, mechanism) = mac_mechanism(context, &key)?;
    let mac = context.store.attempt.sign(handle, mechanism, data.to_vec(), false)?;
    lifecycle::charge(context, &key, data.len())?;
    Ok(response(&key, [tag::MAC_DATA.bytes(mac)]))
}

pub(super) fn verify_mac(context: &OperationContext<'_>) -> Result<Vec<Item>> {
    let (key, data) = (context.object()?, context.data()?.to_vec());
    key.check_use(usage::MAC_VERIFY)?;
    let (handle, mechanism) = mac_mechanism(context, &key)?;
    let signature = tag::MAC_DATA.require(context.payload.bytes(tag::MAC_DATA)?)?.to_vec();
    Ok(validity(
        &key,
        is_valid(
            context,
            Verify { handle, mechanism: Some(mechanism), data, prehashed: false, signature },
        )?,
    ))
}

/// HMAC, or CMAC for a block cipher, with the key that computes it.
fn mac_mechanism(context: &OperationContext<'_>, key: &ManagedObject) -> Result<(u64, Mechanism)> {
    let own = key.algorithm()?;
    let named =
        CryptographicParameters::of(context.payload, Some(key))?.algorithm()?.unwrap_or(own);
    match (named.hmac_hash(), own) {
        (Some(hash), _) if own.hmac_hash().is_some() || key.keys.len() > 1 => {
            Ok((key.handle(key.keys.len() as u32)?, mechanism_with(MechanismKind::Hmac, hash)?))
        }
        (None, CryptographicAlgorithm::Aes) if named == own => {
            Ok((key.handle(FIRST_KEY)?, plain(CKM_AES_CMAC)))
        }
        _ => bail!(
            InvalidField,
            "this key computes no {named:?}. A generated AES key has only CMAC: for an HMAC, create a key of that algorithm"
        ),
    }
}

fn is_valid(context: &OperationContext<'_>, request: Verify) -> Result<bool> {
    match context.store.attempt.hsm().verify(request) {
        Ok(()) => Ok(true),
        Err(ClusterError::Hsm(e))
            if matches!(e.ckr(), CKR_SIGNATURE_INVALID | CKR_SIGNATURE_LEN_RANGE) =>
        {
            Ok(false)
        }
        Err(other) => Err(other.into()),
    }
}

fn validity(key: &ManagedObject, is_valid: bool) -> Vec<Item> {
    response(key, [tag::VALIDITY_INDICATOR.enumeration(if is_valid { VALID } else { INVALID })])
}
