//! What a request binds of an operation, and which parts of it approvers don't get.

use cryptoki_sys::{CKM_EDDSA, CKM_ML_DSA, CKM_SLH_DSA};
use strongroom_crypto::{Hash, Hasher, MechanismKind, mechanism};
use strongroom_wire::frame::FrameMessage as _;
use strongroom_wire::message::table::QuorumRule;
use strongroom_wire::message::{
    DeriveKey, KeyAccess, Mechanism, Operation, Parameter, QuorumService, Request, Sign,
};
use strongroom_wire::wipe::Wiped;

use crate::error::Error;
use crate::keys::objects::VisibleObject;

/// A mechanism's parameter that is longer is bound, but not shown.
const SHOWN_PARAMETER_BYTES_MAX: usize = 4096;

/// An operation's arguments, as a request needs them.
pub(super) struct BoundArguments {
    /// The operation's name in the audit log.
    pub(super) action: &'static str,
    /// The user that it is about, if any.
    pub(super) user: String,
    /// The keys that it names.
    pub(super) handles: Vec<u64>,
    /// The password that it sets; empty for none.
    pub(super) password: Wiped,
    pub(super) input: Option<(Wiped, InputKind)>,
    /// The operation without password, input and long parameters.
    pub(super) shown: Request,
    pub(super) hides_parameter: bool,
    /// The operation without its password.
    encoded: Wiped,
}

/// How much of an operation's data approvers may learn.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum InputKind {
    /// Only a salted hash.
    Secret,
    /// Its hash: it is encrypted, or public.
    Public,
    /// All of it: a signature over it would reveal it too.
    Digest,
    /// All of it if it is a certificate, CRL or CSR, and else a salted hash.
    SignedMessage,
}

/// The parts of an operation that a request treats specially.
#[derive(Default)]
struct OperationParts<'a> {
    /// The keys that it uses.
    handles: Vec<u64>,
    mechanism: Option<&'a mut Mechanism>,
    input: Option<(&'a mut Vec<u8>, InputKind)>,
    password: Option<&'a mut Vec<u8>>,
}

impl BoundArguments {
    pub(super) fn of(operation: &Operation, access: Option<KeyAccess>) -> Result<Self, Error> {
        const UNKNOWN: Error = Error::Bug("the operation can't be requested");
        let (action, (handle, user), copy) =
            (operation.audit_name(), operation.target(), operation.to_request_payload());
        let mut shown = Request { access, ..Request::from_payload(&copy).map_err(|_| UNKNOWN)? };
        let operation = shown.operation.as_mut().ok_or(UNKNOWN)?;
        remove_proofs(operation);
        let password = Wiped::from(
            parts(operation).ok_or(UNKNOWN)?.password.map(std::mem::take).unwrap_or_default(),
        );
        let encoded = Wiped::from(shown.to_payload());
        let OperationParts { mut handles, mechanism, input, password: _ } =
            shown.operation.as_mut().and_then(parts).ok_or(UNKNOWN)?;
        handles.extend(handle);
        if mechanism.as_ref().is_some_and(|it| matches!(it.parameter, Some(Parameter::Pbkdf2(_)))) {
            return Err(Error::parameter("this operation takes no PBKDF2 parameter"));
        }
        let is_long = |it: &mut Parameter| it.encoded_len() > SHOWN_PARAMETER_BYTES_MAX;
        let hides_parameter = mechanism.and_then(|it| it.parameter.take_if(is_long)).is_some();
        let input = input.map(|(data, kind)| (Wiped::from(std::mem::take(data)), kind));
        let user = user.to_ascii_lowercase();
        Ok(Self { action, user, handles, password, input, shown, hides_parameter, encoded })
    }

    /// Binds this content in place of the operation's input, which is different in each run.
    pub(super) fn bind_content(&mut self, content: Vec<u8>) {
        (self.encoded, self.input) =
            (Wiped::from([self.shown.to_payload(), content].concat()), None);
    }

    /// A password does not count: a fast hash of it would allow guesses.
    pub(super) fn hash(&self, salt: &[u8; 16], keys: &[VisibleObject]) -> [u8; 32] {
        let mut hasher = Hasher::new(Hash::Sha256);
        hasher.update(salt);
        hasher.update(&[u8::from(self.password.is_empty())]);
        hasher.update(&(self.encoded.len() as u64).to_be_bytes());
        hasher.update(&self.encoded);
        keys.iter().for_each(|key| hasher.update(&key.record().id.0));
        let mut hash = [0; 32];
        hash.copy_from_slice(&hasher.finish());
        hash
    }
}

/// Removes what proves something, and so is made anew or checked for each run.
fn remove_proofs(operation: &mut Operation) {
    let key = match operation {
        Operation::CreateUser(it) => it.key.as_mut(),
        Operation::ChangeMfa(it) => it.key.as_mut(),
        Operation::RegisterQuorumKey(it) => it.key.as_mut(),
        Operation::ChangePassword(it) => return drop(it.old_password.take().map(Wiped::from)),
        _ => None,
    };
    if let Some(key) = key {
        key.approval_data.clear();
        key.signature.clear();
        key.endorsement.clear();
    }
}

/// `None` for an operation that can't be requested.
fn parts(operation: &mut Operation) -> Option<OperationParts<'_>> {
    use InputKind::{Public, Secret};
    let plain = OperationParts::default;
    let with_password = |password| OperationParts { password: Some(password), ..plain() };
    let key_use = |handle, mechanism, input| OperationParts {
        handles: vec![handle],
        mechanism,
        input,
        password: None,
    };
    Some(match operation {
        Operation::Sign(it) => {
            let kind = signed_input(it);
            key_use(it.handle, it.mechanism.as_mut(), Some((&mut it.data, kind)))
        }
        Operation::Verify(it) => {
            key_use(it.handle, it.mechanism.as_mut(), Some((&mut it.data, Secret)))
        }
        Operation::MacPart(it) => {
            key_use(it.handle, it.mechanism.as_mut(), Some((&mut it.data, Secret)))
        }
        Operation::Encrypt(it) => {
            key_use(it.handle, it.mechanism.as_mut(), Some((&mut it.data, Secret)))
        }
        Operation::Decrypt(it) => {
            key_use(it.handle, it.mechanism.as_mut(), Some((&mut it.data, Public)))
        }
        Operation::SaltedEncrypt(it) => key_use(it.handle, None, Some((&mut it.data, Secret))),
        Operation::SaltedDecrypt(it) => {
            key_use(it.handle, None, Some((&mut it.ciphertext, Public)))
        }
        Operation::WrapKey(it) => OperationParts {
            handles: vec![it.handle, it.wrapping_handle],
            mechanism: it.mechanism.as_mut(),
            ..plain()
        },
        Operation::UnwrapKey(it) => {
            key_use(it.wrapping_handle, it.mechanism.as_mut(), Some((&mut it.wrapped, Public)))
        }
        Operation::DeriveKey(DeriveKey { handle, mechanism, .. }) => match mechanism {
            Some(Mechanism { parameter: Some(Parameter::EncryptData(it)), .. }) => {
                key_use(*handle, None, Some((&mut it.data, Secret)))
            }
            mechanism => key_use(*handle, mechanism.as_mut(), None),
        },
        Operation::DeriveKeyPair(it) => key_use(it.handle, None, None),
        Operation::DecapsulateKey(it) => {
            key_use(it.handle, it.mechanism.as_mut(), Some((&mut it.ciphertext, Public)))
        }
        Operation::InsertMasked(it) => {
            OperationParts { input: Some((&mut it.masked, Public)), ..plain() }
        }
        Operation::SetIssuer(it) => OperationParts {
            input: Some((&mut it.keys, Public)).filter(|(keys, _)| !keys.is_empty()),
            ..plain()
        },
        Operation::CreateUser(it) => with_password(&mut it.password),
        Operation::ChangePassword(it) => with_password(&mut it.password),
        Operation::RotatePassword(it) => with_password(&mut it.password),
        Operation::ChangeMfa(it) => with_password(&mut it.password),
        Operation::UndeleteUser(it) => with_password(&mut it.password),
        // Each is named, so that a new operation can't show a secret to approvers.
        Operation::SetAttributes(_)
        | Operation::DestroyObject(_)
        | Operation::DeleteKey(_)
        | Operation::ShareKey(_)
        | Operation::SetKeyRules(_)
        | Operation::RotateKey(_)
        | Operation::TransferKey(_)
        | Operation::SetApprovers(_)
        | Operation::ExtractMasked(_)
        | Operation::UndeleteKeys(_)
        | Operation::DeleteUser(_)
        | Operation::TransferAndDeleteUser(_)
        | Operation::RegisterQuorumKey(_)
        | Operation::DisablePassword(_)
        | Operation::SetUserCap(_)
        | Operation::AddBinding(_)
        | Operation::RemoveBinding(_)
        | Operation::RemoveIssuer(_) => plain(),
        // The cluster's settings are no secret.
        other
            if matches!(
                other.spec().quorum,
                QuorumRule::Admins(QuorumService::Cluster | QuorumService::Quorum)
            ) =>
        {
            plain()
        }
        _ => return None,
    })
}

/// Data counts as a message only if the key signs all of it. Plain ECDSA signs just the first bytes, so a harmless
/// CRL could begin with the digest of something else.
fn signed_input(sign: &Sign) -> InputKind {
    let Some(found) = sign.mechanism.as_ref().and_then(|it| mechanism::find(it.kind)) else {
        return InputKind::Secret;
    };
    match found.kind {
        _ if sign.prehashed => InputKind::Digest,
        MechanismKind::Ecdsa | MechanismKind::RsaPkcs | MechanismKind::RsaPss
            if found.hash.is_none() =>
        {
            InputKind::Digest
        }
        MechanismKind::Schnorr if sign.data.len() == 32 => InputKind::Digest,
        MechanismKind::Ecdsa | MechanismKind::RsaPkcs | MechanismKind::RsaPss => {
            InputKind::SignedMessage
        }
        _ if [CKM_EDDSA, CKM_ML_DSA, CKM_SLH_DSA].contains(&found.number) => {
            InputKind::SignedMessage
        }
        _ => InputKind::Secret,
    }
}
