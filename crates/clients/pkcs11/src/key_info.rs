//! Caches facts about keys, so that a steady-state Init call costs no request.
//!
//! The HSM enforces everything again at the use itself; the cache only makes errors come at the
//! call where PKCS#11 has them, and tells how long a signature will be. A refusal is never given
//! from a cached entry: another program may have changed the key, so it is read again first.

use std::collections::HashMap;
use std::sync::{Arc, RwLock};

use cryptoki_sys::*;
use strongroom_client::Call;
use strongroom_crypto::mechanism::{Mechanism, MechanismKind};
use strongroom_crypto::{Curve, KeyRange, Scheme};
use strongroom_wire::message::{AttributeReply, RecordRefusal, Role};

use crate::error::{Ckr, Result};
use crate::hsm::key_handle;
use crate::lock::{read, write};
use crate::module::{narrow, wide};
use crate::session::Session;

/// Keys remembered at most; beyond that the cache starts again.
const KEYS_MAX: usize = 65_536;

/// The facts that an Init call needs about a key.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct KeyInfo {
    /// CKA_CLASS.
    class: u64,
    /// CKA_KEY_TYPE.
    key_type: u64,
    /// CKF_ENCRYPT, … for CKA_ENCRYPT, …
    usages: CK_FLAGS,
    /// CKA_ALWAYS_AUTHENTICATE.
    pub(crate) always_authenticate: bool,
    /// The key's scheme; `None` for RSA and the curves of FIPS 186 and SEC 2.
    pub(crate) scheme: Option<Scheme>,
    /// The curve of the others.
    curve: Option<Curve>,
    /// Bytes of an RSA modulus, of DSA's subprime, or of an elliptic curve's field; 0 for other keys.
    pub(crate) bytes: usize,
    /// CKA_ALLOWED_MECHANISMS. It is read only in personality `softhsm2`; elsewhere the use itself fails, not its Init call.
    allowed_mechanisms: Vec<u64>,
}

/// CKA_ and CKF_ of each use of a key, and its function's number in the audit log.
const USAGES: [(CK_ATTRIBUTE_TYPE, CK_FLAGS, u32); 11] = [
    (CKA_ENCRYPT, CKF_ENCRYPT, 3),
    (CKA_DECRYPT, CKF_DECRYPT, 4),
    (CKA_SIGN, CKF_SIGN, 1),
    (CKA_VERIFY, CKF_VERIFY, 2),
    (CKA_SIGN_RECOVER, CKF_SIGN_RECOVER, 1),
    (CKA_VERIFY_RECOVER, CKF_VERIFY_RECOVER, 2),
    (CKA_WRAP, CKF_WRAP, 5),
    (CKA_UNWRAP, CKF_UNWRAP, 6),
    (CKA_DERIVE, CKF_DERIVE, 8),
    (CKA_ENCAPSULATE, CKF_ENCAPSULATE, 9),
    (CKA_DECAPSULATE, CKF_DECAPSULATE, 10),
];

impl KeyInfo {
    /// The attributes that an entry is made of.
    fn kinds() -> Vec<u64> {
        let others = [
            CKA_CLASS,
            CKA_KEY_TYPE,
            CKA_ALWAYS_AUTHENTICATE,
            CKA_MODULUS,
            CKA_EC_PARAMS,
            CKA_PARAMETER_SET,
        ];
        let usages = USAGES.iter().map(|(attribute, ..)| *attribute);
        others.into_iter().chain(usages).map(wide).collect()
    }

    fn from_attributes(attributes: &[AttributeReply]) -> Result<Self> {
        let value = |kind: CK_ATTRIBUTE_TYPE| {
            attributes
                .iter()
                .find(|reply| reply.kind == wide(kind) && reply.status == wide(CKR_OK))
                .map(|reply| reply.value.as_slice())
        };
        let number = |kind| {
            value(kind).and_then(|bytes| <[u8; 8]>::try_from(bytes).ok()).map(u64::from_le_bytes)
        };
        let is_set = |kind| value(kind).and_then(<[u8]>::first).is_some_and(|&on| on != 0);
        let class = number(CKA_CLASS).ok_or(Ckr(CKR_KEY_HANDLE_INVALID))?;
        let is_key = [CKO_PUBLIC_KEY, CKO_PRIVATE_KEY, CKO_SECRET_KEY].map(wide).contains(&class);
        if !is_key {
            return Err(Ckr(CKR_KEY_HANDLE_INVALID));
        }
        let modulus = value(CKA_MODULUS).or(value(CKA_SUBPRIME)).map(|modulus| {
            let zeroes = modulus.iter().take_while(|&&byte| byte == 0).count();
            modulus.len() - zeroes
        });
        let curve = value(CKA_EC_PARAMS).and_then(|params| KeyRange::SoftHsm2.curve(params));
        let key_type = number(CKA_KEY_TYPE).unwrap_or(u64::MAX);
        let of_set =
            number(CKA_PARAMETER_SET).and_then(|set| Scheme::from_parameter_set(key_type, set));
        let (allowed, _) = value(CKA_ALLOWED_MECHANISMS).unwrap_or_default().as_chunks();
        Ok(Self {
            class,
            key_type,
            scheme: of_set.or_else(|| {
                value(CKA_EC_PARAMS).and_then(|params| KeyRange::SoftHsm2.scheme(params))
            }),
            usages: USAGES
                .iter()
                .filter(|(attribute, ..)| is_set(*attribute))
                .fold(0, |flags, (_, flag, _)| flags | flag),
            always_authenticate: is_set(CKA_ALWAYS_AUTHENTICATE),
            curve,
            bytes: modulus.or(curve.map(Curve::field_bytes)).unwrap_or(0),
            allowed_mechanisms: allowed.iter().copied().map(u64::from_le_bytes).collect(),
        })
    }

    /// Whether the key can serve `mechanism` for `usage` (one CKF_ flag).
    fn check(&self, mechanism: &Mechanism, usage: CK_FLAGS) -> Result<()> {
        let secret = self.class == wide(CKO_SECRET_KEY);
        if mechanism.key_type.is_some() && !mechanism.takes(self.key_type) {
            return Err(Ckr(CKR_KEY_TYPE_INCONSISTENT));
        }
        // CloudHSM's Ed25519 keys are of the type CKK_EC, too.
        let is_edwards = matches!(self.scheme, Some(Scheme::Ed25519 | Scheme::Ed448));
        let of_other_curve = match mechanism.kind {
            MechanismKind::Eddsa => !is_edwards,
            MechanismKind::Ecdsa | MechanismKind::Ecdh => is_edwards,
            MechanismKind::Schnorr => self.curve != Some(Curve::Secp256k1),
            _ => false,
        };
        if of_other_curve {
            return Err(Ckr(CKR_KEY_TYPE_INCONSISTENT));
        }
        let of_private =
            CKF_SIGN | CKF_SIGN_RECOVER | CKF_DECRYPT | CKF_UNWRAP | CKF_DERIVE | CKF_DECAPSULATE;
        let private = usage & of_private != 0;
        if !secret && private != (self.class == wide(CKO_PRIVATE_KEY)) {
            return Err(Ckr(CKR_KEY_TYPE_INCONSISTENT));
        }
        if self.usages & usage == 0 {
            return Err(Ckr(CKR_KEY_FUNCTION_NOT_PERMITTED));
        }
        if !self.allowed_mechanisms.is_empty()
            && !self.allowed_mechanisms.contains(&mechanism.number)
        {
            return Err(Ckr(CKR_MECHANISM_INVALID));
        }
        // A placeholder key of no size: a length query would announce an empty result, and succeed.
        if mechanism.is_lenient
            && self.bytes == 0
            && !is_edwards
            && [CKK_RSA, CKK_DSA, CKK_EC].map(wide).contains(&self.key_type)
            && usage & (CKF_SIGN | CKF_SIGN_RECOVER | CKF_ENCRYPT | CKF_DECRYPT) != 0
        {
            return Err(Ckr(CKR_FUNCTION_FAILED));
        }
        Ok(())
    }
}

/// The keys that were used.
#[derive(Default)]
pub(crate) struct KeyCache(RwLock<HashMap<u64, Arc<KeyInfo>>>);

impl KeyCache {
    /// Forgets one key: it was changed or destroyed, or the HSM does not know it any more.
    pub(crate) fn remove(&self, handle: u64) {
        write(&self.0).remove(&handle);
    }

    /// Forgets all: another user may see other keys.
    pub(crate) fn clear(&self) {
        write(&self.0).clear();
    }

    fn get(&self, handle: u64) -> Option<Arc<KeyInfo>> {
        read(&self.0).get(&handle).cloned()
    }

    fn insert(&self, handle: u64, info: Arc<KeyInfo>) {
        let mut keys = write(&self.0);
        if keys.len() >= KEYS_MAX {
            keys.clear();
        }
        keys.insert(handle, info);
    }
}

/// The key of `handle`, if it can serve `mechanism` for `usage` (one CKF_ flag).
///
/// # Errors
/// CKR_MECHANISM_INVALID if the HSM does not offer the mechanism for that use, CKR_KEY_HANDLE_INVALID,
/// CKR_KEY_TYPE_INCONSISTENT, CKR_KEY_FUNCTION_NOT_PERMITTED.
pub(crate) fn usable(
    session: &Session<'_>,
    handle: u64,
    mechanism: &Mechanism,
    usage: CK_FLAGS,
) -> Result<Arc<KeyInfo>> {
    checked(session, handle, mechanism, usage)
        .map_err(|error| log_refusal(session, handle, mechanism.number, usage, error))
}

/// Has the HSM log a use that this library refuses. Returns `error`.
pub(crate) fn log_refusal(
    session: &Session<'_>,
    handle: u64,
    mechanism: u64,
    usage: CK_FLAGS,
    error: Ckr,
) -> Ckr {
    let is_refusal = matches!(
        error.0,
        CKR_KEY_FUNCTION_NOT_PERMITTED
            | CKR_KEY_HANDLE_INVALID
            | CKR_KEY_TYPE_INCONSISTENT
            | CKR_MECHANISM_INVALID
    );
    let function = USAGES.iter().find(|(_, flag, _)| *flag == usage).map(|(.., number)| *number);
    let is_logged_in = session.module.hsm.role() == Some(Role::CryptoUser);
    if let Some(function) = function.filter(|_| is_refusal && is_logged_in) {
        let status = wide(error.0) as u32;
        let refusal = RecordRefusal { handle, function, mechanism, status, ..Default::default() };
        // The refusal stands either way, and an HSM before version 0.6.0 does not know the operation.
        let _ = session.hsm().record_refusal(refusal);
    }
    error
}

fn checked(
    session: &Session<'_>,
    handle: u64,
    mechanism: &Mechanism,
    usage: CK_FLAGS,
) -> Result<Arc<KeyInfo>> {
    session.module.check_offered(narrow(mechanism.number), usage)?;
    let mechanism = &Mechanism { is_lenient: session.module.is_softhsm2(), ..*mechanism };
    if let Some(known) = session.module.keys.get(handle)
        && known.check(mechanism, usage).is_ok()
    {
        return Ok(known);
    }
    let mut kinds = KeyInfo::kinds();
    if session.module.is_softhsm2() {
        kinds.extend([CKA_ALLOWED_MECHANISMS, CKA_SUBPRIME].map(wide));
    }
    let attributes = session.hsm().get_attributes(handle, kinds).map_err(key_handle)?;
    let fresh = Arc::new(KeyInfo::from_attributes(&attributes)?);
    session.module.keys.insert(handle, Arc::clone(&fresh));
    fresh.check(mechanism, usage)?;
    Ok(fresh)
}

/// Passes on the answer to a key use, and evicts the key if it is gone.
pub(crate) fn used<T>(session: &Session<'_>, handle: u64, answer: Result<T>) -> Result<T> {
    answer.map_err(|error| {
        session.module.keys.remove(handle);
        key_handle(error)
    })
}
