//! Mechanisms at work with one key: sign, verify, encrypt, decrypt; and random bytes.
//!
//! The order of checks decides which PKCS#11 code the caller gets: the mechanism and its function
//! (CKR_MECHANISM_INVALID), the handle (CKR_KEY_HANDLE_INVALID), the key's type (CKR_KEY_TYPE_INCONSISTENT), its
//! permission (CKR_KEY_FUNCTION_NOT_PERMITTED), the parameter (CKR_MECHANISM_PARAM_INVALID), the data. Each use is
//! recorded, those refused to a login too.

use std::sync::Arc;

use cryptoki_sys::*;
use strongroom_crypto::{Key, KeyKind, Mechanism, MechanismKind, Params, mechanism};
use strongroom_vault::quorum::Service;
use strongroom_vault::{Action, AttributeFlags, Handle, ObjectMetadata, Personality, attributes};
use strongroom_wire::limits;
use strongroom_wire::message::{
    self, Data, Decrypt, Encrypt, EncryptedReply, MacPart, Outcome, Random, Sign, Verify,
};

use crate::audit::uses::KeyOperation;
use crate::connection::Connection;
use crate::error::{Error, bail};
use crate::keys::objects::see_for_use;
use crate::keys::rules::{EffectivePolicy, policies_of};
use crate::masking::cache::CachedAuthorization;
use crate::masking::content::{CALLER_IV, ObjectContent};
use crate::mechanisms::parameters;

/// A function of a mechanism: as CKF_, and as the key's permission.
#[derive(Clone, Copy)]
pub(crate) struct KeyFunction {
    pub(crate) function: u64,
    pub(crate) permission: AttributeFlags,
    /// The code for an invalid handle.
    pub(crate) handle_invalid: CK_RV,
    /// The code for a wrong key type.
    pub(crate) type_inconsistent: CK_RV,
}

pub(crate) const fn purpose(function: u64, permission: AttributeFlags) -> KeyFunction {
    KeyFunction {
        function,
        permission,
        handle_invalid: CKR_KEY_HANDLE_INVALID,
        type_inconsistent: CKR_KEY_TYPE_INCONSISTENT,
    }
}

const SIGN: KeyFunction = purpose(CKF_SIGN, AttributeFlags::SIGN);
const VERIFY: KeyFunction = purpose(CKF_VERIFY, AttributeFlags::VERIFY);
pub(crate) const ENCRYPT: KeyFunction = purpose(CKF_ENCRYPT, AttributeFlags::ENCRYPT);
pub(crate) const DECRYPT: KeyFunction = purpose(CKF_DECRYPT, AttributeFlags::DECRYPT);

pub(crate) fn mechanism_invalid() -> Error {
    Error::caller(
        CKR_MECHANISM_INVALID,
        "the HSM does not support this mechanism for this function",
    )
}

impl Connection {
    /// The functions that a mechanism has here.
    pub(crate) fn offered(&self, mechanism: &Mechanism) -> u64 {
        match mechanism {
            any if self.allows_weak_keys() => any.flags,
            weak if weak.weak => 0,
            other if self.engine.identity.fips_mode => {
                other.flags & !other.weak_flags & !other.not_fips
            }
            other => other.flags & !other.weak_flags,
        }
    }

    /// The mechanism that a request names, if this HSM offers it for `function`.
    pub(crate) fn mechanism_for(
        &self,
        function: u64,
        given: Option<&message::Mechanism>,
    ) -> Result<&'static Mechanism, Error> {
        let given = given.ok_or_else(|| Error::arguments("the request has no mechanism"))?;
        let found = match self.personality() {
            Personality::SoftHsm2 => mechanism::find_for_softhsm2(given.kind),
            Personality::CloudHsm | Personality::Token => mechanism::find(given.kind),
        };
        let found = found.filter(|found| self.offered(found) & function != 0);
        found.ok_or_else(mechanism_invalid)
    }

    /// C_Sign.
    pub(crate) fn sign(&mut self, request: &Sign) -> Result<Outcome, Error> {
        let result = self.sign_unrecorded(request);
        self.record(KeyOperation::Sign, request.handle, kind(request.mechanism.as_ref()), result)
    }

    fn sign_unrecorded(&mut self, request: &Sign) -> Result<Outcome, Error> {
        let (mechanism, content) =
            self.key_for(SIGN, request.handle, request.mechanism.as_ref())?;
        self.refuse_weak_hash(mechanism, content.key()?)?;
        let params = parameters::read(mechanism, parameter(request.mechanism.as_ref()))?;
        check_input(mechanism, &params, &request.data, request.prehashed)?;
        let key = content.key()?;
        let data = self.yielding_if(mechanism.key_type == Some(CKK_SLH_DSA), || {
            strongroom_crypto::sign(key, mechanism, &params, &request.data, request.prehashed)
        })?;
        Ok(Outcome::Signature(Data { data }))
    }

    /// FIPS mode "refuses ECDSA with a digest weaker than the key": of less than half as many bits of
    /// security as the curve has in its field.
    fn refuse_weak_hash(&self, mechanism: &Mechanism, key: &Key) -> Result<(), Error> {
        let (Some(hash), MechanismKind::Ecdsa) = (mechanism.hash, mechanism.kind) else {
            return Ok(());
        };
        // P-521's 260 bits count as 256.
        let wanted = key.size_bits().min(512) as usize;
        if self.engine.identity.fips_mode && 8 * hash.len() < wanted {
            bail!(
                CKR_MECHANISM_INVALID,
                "FIPS mode: the digest's security strength is weaker than the key's"
            );
        }
        Ok(())
    }

    /// C_Verify.
    pub(crate) fn verify(&mut self, request: &Verify) -> Result<(), Error> {
        let mechanism = kind(request.mechanism.as_ref());
        let first = self.verify_unrecorded(request, request.handle);
        let (handle, result) =
            self.or_by_another_version(request.handle, mechanism, first, |connection, handle| {
                connection.verify_unrecorded(request, handle)
            });
        self.record(KeyOperation::Verify, handle, mechanism, result)
    }

    fn verify_unrecorded(&mut self, request: &Verify, handle: u64) -> Result<(), Error> {
        let (mechanism, content) = self.key_for(VERIFY, handle, request.mechanism.as_ref())?;
        let params = parameters::read(mechanism, parameter(request.mechanism.as_ref()))?;
        check_input(mechanism, &params, &request.data, request.prehashed)?;
        let Verify { data, prehashed, signature, .. } = request;
        let key = content.key()?;
        Ok(strongroom_crypto::verify(key, mechanism, &params, data, *prehashed, signature)?)
    }

    /// A part of C_Sign or C_Verify by a MAC.
    pub(crate) fn mac_part(&mut self, request: &MacPart) -> Result<Option<Outcome>, Error> {
        let mechanism = kind(request.mechanism.as_ref());
        let mut result = self.mac_part_unrecorded(request, request.handle);
        let mut handle = request.handle;
        // Only the version that began a MAC can finish it.
        if request.state.is_empty() {
            (handle, result) =
                self.or_by_another_version(handle, mechanism, result, |connection, handle| {
                    connection.mac_part_unrecorded(request, handle)
                });
        }
        let function = if request.verify { KeyOperation::Verify } else { KeyOperation::Sign };
        self.record(function, handle, mechanism, result)
    }

    fn mac_part_unrecorded(
        &mut self,
        request: &MacPart,
        handle: u64,
    ) -> Result<Option<Outcome>, Error> {
        let MacPart { mechanism, state, data, signature, .. } = request;
        let purpose = if request.verify { VERIFY } else { SIGN };
        let (found, content) = self.key_for(purpose, handle, mechanism.as_ref())?;
        let params = parameters::read(found, parameter(mechanism.as_ref()))?;
        check_length(data, CKR_DATA_LEN_RANGE)?;
        let key = content.key()?;
        let data = match (request.last, request.verify) {
            (false, _) => strongroom_crypto::mac_update(key, found, state, data)?,
            (true, false) => strongroom_crypto::mac_finish(key, found, &params, state, data)?,
            (true, true) => {
                strongroom_crypto::mac_check(key, found, &params, state, data, signature)?;
                return Ok(None);
            }
        };
        Ok(Some(Outcome::Data(Data { data })))
    }

    /// C_Encrypt.
    pub(crate) fn encrypt(&mut self, request: &Encrypt) -> Result<Outcome, Error> {
        let result = self.encrypt_unrecorded(request);
        self.record(KeyOperation::Encrypt, request.handle, kind(request.mechanism.as_ref()), result)
    }

    fn encrypt_unrecorded(&mut self, request: &Encrypt) -> Result<Outcome, Error> {
        let (mechanism, content) =
            self.key_for(ENCRYPT, request.handle, request.mechanism.as_ref())?;
        let params = parameters::read(mechanism, parameter(request.mechanism.as_ref()))?;
        // KMIP's keys follow a token's rule.
        let takes_caller_iv = content.given(CALLER_IV).is_some() && !self.engine.identity.fips_mode;
        let rule = if takes_caller_iv { Personality::Token } else { self.personality() };
        let fresh = parameters::fresh_gcm_iv(rule, mechanism, &params)?;
        check_length(&request.data, CKR_DATA_LEN_RANGE)?;
        let params = parameters::with_iv(params, fresh.as_ref());
        let data = strongroom_crypto::encrypt(
            content.key()?,
            &self.adapted(mechanism),
            &params,
            &request.data,
        )?;
        let iv = fresh.map(Vec::from).unwrap_or_default();
        Ok(Outcome::Encrypted(EncryptedReply { data, iv }))
    }

    /// C_Decrypt.
    pub(crate) fn decrypt(&mut self, request: &Decrypt) -> Result<Outcome, Error> {
        let mechanism = kind(request.mechanism.as_ref());
        let first = self.decrypt_unrecorded(request, request.handle);
        let (handle, result) =
            self.or_by_another_version(request.handle, mechanism, first, |connection, handle| {
                connection.decrypt_unrecorded(request, handle)
            });
        self.record(KeyOperation::Decrypt, handle, mechanism, result)
    }

    fn decrypt_unrecorded(&mut self, request: &Decrypt, handle: u64) -> Result<Outcome, Error> {
        let (mechanism, content) = self.key_for(DECRYPT, handle, request.mechanism.as_ref())?;
        let params = parameters::read(mechanism, parameter(request.mechanism.as_ref()))?;
        if request.data.len() > limits::CIPHERTEXT_BYTES_MAX {
            bail!(
                CKR_ENCRYPTED_DATA_LEN_RANGE,
                "the ciphertext has more data than the limit of 1 MiB"
            );
        }
        let plain = strongroom_crypto::decrypt(
            content.key()?,
            &self.adapted(mechanism),
            &params,
            &request.data,
        )?;
        // The reply wipes it when it is sent.
        Ok(Outcome::Data(Data { data: plain.into_plain() }))
    }

    /// C_GenerateRandom.
    pub(crate) fn random(&mut self, request: &Random) -> Result<Outcome, Error> {
        let bytes = request.bytes as usize;
        if bytes > limits::RANDOM_BYTES_MAX {
            bail!("cannot generate more than {} random bytes at once", limits::RANDOM_BYTES_MAX);
        }
        self.engine.self_tested()?;
        let mut data = vec![0; bytes];
        strongroom_crypto::random(&mut data)?;
        Ok(Outcome::Data(Data { data }))
    }

    /// The mechanism and the key of one operation, after all checks but those of parameter and data.
    ///
    /// The hot path: if this connection was allowed this function of this key at the state's present index, and has not
    /// logged out, nothing is locked.
    pub(crate) fn key_for(
        &mut self,
        purpose: KeyFunction,
        handle: u64,
        mechanism: Option<&message::Mechanism>,
    ) -> Result<(&'static Mechanism, Arc<ObjectContent>), Error> {
        let mechanism = self.mechanism_for(purpose.function, mechanism)?;
        let handle = Handle(handle);
        let actor = self.actor();
        if actor != self.hot_actor {
            self.authorizations.clear();
            self.hot_actor = actor;
        }
        let session_changes = self.client()?.objects.changes();
        let index = self.durable();
        if let Some((content, authorizations)) =
            self.authorizations.get(handle, purpose.permission, index, session_changes)
        {
            check_key(purpose, &self.adapted(mechanism), &authorizations.meta)?;
            self.request.header.short =
                is_short(mechanism, &content, authorizations.terms.as_deref());
            if !self.request.header.short {
                self.leave_batch()?;
            }
            if let Some(terms) = &authorizations.terms {
                terms.check(&self.engine, mechanism.number, purpose.permission)?;
                terms.count(&self.engine)?;
            }
            return Ok((mechanism, content));
        }
        let (content, authorizations) = self
            .authorise(purpose, &self.adapted(mechanism), handle)
            .map_err(|error| error.renamed(CKR_OBJECT_HANDLE_INVALID, CKR_KEY_HANDLE_INVALID))
            .map_err(|error| error.renamed(CKR_KEY_HANDLE_INVALID, purpose.handle_invalid))?;
        if let Some(authorizations) = authorizations {
            self.authorizations.put(handle, authorizations);
        }
        Ok((mechanism, content))
    }

    /// Asks the vault for a use of a key, and takes the key from the cache or unmasks it. If the key has a quorum, each
    /// use takes an approval of its own: nothing is remembered as allowed.
    fn authorise(
        &mut self,
        purpose: KeyFunction,
        mechanism: &Mechanism,
        handle: Handle,
    ) -> Result<(Arc<ObjectContent>, Option<CachedAuthorization>), Error> {
        let flag = purpose.permission;
        // Read this first, so that a later change voids the authorisation.
        let session_changes = self.client()?.objects.changes();
        let service = service_of(flag);
        let (object, (index, quorum_key, policies)) =
            self.look_up(handle, |state, who, object| {
                see_for_use(state, who, object, flag)?;
                check_key(purpose, mechanism, &object.meta)?;
                state.authorise(who, &Action::Use { object, flag })?;
                Ok((state.applied(), state.quorum_key(service, object), policies_of(state, object)))
            })?;
        let (quorum, terms) = (quorum_key.is_some(), self.terms(policies));
        if let Some(terms) = &terms {
            terms.check(&self.engine, mechanism.number, flag)?;
        }
        let content = object.content(self)?;
        self.request.header.short = !quorum && is_short(mechanism, &content, terms.as_deref());
        if !self.request.header.short {
            self.leave_batch()?;
        }
        if let Some(key) = quorum_key {
            // The first run of a retried request has spent the approval.
            if creates_object(purpose) && self.already_done()? {
                self.request.header.retry_only = true;
            } else {
                self.use_approval(service, key)?;
            }
        }
        if let Some(terms) = &terms {
            terms.count(&self.engine)?;
        }
        if quorum {
            return Ok((content, None));
        }
        let meta = Arc::new(object.meta().clone());
        let authorizations = CachedAuthorization::new(&content, meta, flag, index, session_changes);
        Ok((content, Some(authorizations.under(terms))))
    }
}

/// Whether a use takes about as long as a round trip, or less.
fn is_short(
    mechanism: &Mechanism,
    content: &ObjectContent,
    terms: Option<&EffectivePolicy>,
) -> bool {
    let quick = |key: &Key| match mechanism.kind {
        MechanismKind::Ecdsa | MechanismKind::Eddsa | MechanismKind::Schnorr => {
            let is_brainpool = matches!(key.kind(), KeyKind::EcPrivate(curve) | KeyKind::EcPublic(curve) if curve.is_brainpool());
            key.size_bits() == 256 && !is_brainpool
        }
        _ => matches!(key, Key::Secret(_)) && mechanism.key_type != Some(CKK_DES3),
    };
    content.key().is_ok_and(quick) && !terms.is_some_and(EffectivePolicy::is_limited)
}

/// The quorum service of a key use.
fn service_of(flag: AttributeFlags) -> Service {
    if flag == AttributeFlags::WRAP || flag == AttributeFlags::UNWRAP {
        Service::KeyManagement
    } else {
        Service::KeyUsage
    }
}

/// Whether the function calls [`Connection::made_before`] before it uses the key.
fn creates_object(purpose: KeyFunction) -> bool {
    matches!(purpose.function, CKF_DERIVE | CKF_UNWRAP | CKF_ENCAPSULATE | CKF_DECAPSULATE)
}

/// Checks that the key suits the mechanism.
fn check_key(
    purpose: KeyFunction,
    mechanism: &Mechanism,
    meta: &ObjectMetadata,
) -> Result<(), Error> {
    let is_key = matches!(meta.class, CKO_SECRET_KEY | CKO_PUBLIC_KEY | CKO_PRIVATE_KEY);
    if !is_key {
        bail!(purpose.handle_invalid, "this object is not a key");
    }
    if !meta.key_type.is_some_and(|key_type| mechanism.takes(key_type)) {
        bail!(purpose.type_inconsistent, "the key has the wrong type for {}", mechanism.name);
    }
    if !attributes::allows_mechanism(meta, mechanism.number) {
        bail!(
            CKR_MECHANISM_INVALID,
            "the key's CKA_ALLOWED_MECHANISMS does not include {}",
            mechanism.name
        );
    }
    Ok(())
}

fn check_input(
    mechanism: &Mechanism,
    params: &Params<'_>,
    data: &[u8],
    prehashed: bool,
) -> Result<(), Error> {
    check_length(data, CKR_DATA_LEN_RANGE)?;
    // Ed25519ph's digest has a fixed length, which the mechanism checks.
    if !prehashed || matches!(params, Params::Eddsa { prehash: true, .. }) {
        return Ok(());
    }
    match mechanism.hash {
        Some(hash) if mechanism.takes_digest() && hash.len() == data.len() => Ok(()),
        Some(_) if mechanism.takes_digest() => {
            Err(Error::caller(CKR_DATA_LEN_RANGE, "the digest has the wrong length for this hash"))
        }
        _ => Err(Error::arguments("this mechanism needs the data, not its digest")),
    }
}

/// An operation's data is bounded.
pub(crate) fn check_length(data: &[u8], too_long: CK_RV) -> Result<(), Error> {
    if data.len() > limits::DATA_BYTES_MAX {
        bail!(too_long, "the data is longer than the limit of 1 MiB");
    }
    Ok(())
}

pub(crate) fn kind(mechanism: Option<&message::Mechanism>) -> u64 {
    mechanism.map_or(0, |mechanism| mechanism.kind)
}

pub(crate) fn parameter(mechanism: Option<&message::Mechanism>) -> Option<&message::Parameter> {
    mechanism.and_then(|mechanism| mechanism.parameter.as_ref())
}
