//! What a request binds of an operation, and which parts of it approvers don't get.

use cryptoki_sys::{CKM_EDDSA, CKM_ML_DSA, CKM_SLH_DSA};
use strongroom_crypto::{Hash, Hasher, MechanismKind, mechanism};
use strongroom_wire::frame::FrameMessage as _;
use strongroom_wire::message::{
    DeriveKey, KeyAccess, Mechanism, Operation, Parameter, Request, Sign,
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
    action: &'static str,
    user: &'a str,
    handles: Vec<u64>,
    mechanism: Option<&'a mut Mechanism>,
    input: Option<(&'a mut Vec<u8>, InputKind)>,
    password: Option<&'a mut Vec<u8>>,
}

impl BoundArguments {
    pub(super) fn of(operation: &Operation, access: Option<KeyAccess>) -> Result<Self, Error> {
        const UNKNOWN: Error = Error::Bug("the operation can't be requested");
        let copy = operation.to_request_payload();
        let mut shown = Request { access, ..Request::from_payload(&copy).map_err(|_| UNKNOWN)? };
        let operation = shown.operation.as_mut().ok_or(UNKNOWN)?;
        remove_proofs(operation);
        let password = Wiped::from(
            parts(operation).ok_or(UNKNOWN)?.password.map(std::mem::take).unwrap_or_default(),
        );
        let encoded = Wiped::from(shown.to_payload());
        let OperationParts { action, user, handles, mechanism, input, password: _ } =
            shown.operation.as_mut().and_then(parts).ok_or(UNKNOWN)?;
        if mechanism.as_ref().is_some_and(|it| matches!(it.parameter, Some(Parameter::Pbkdf2(_)))) {
            return Err(Error::parameter("this operation takes no PBKDF2 parameter"));
        }
        let is_long = |it: &mut Parameter| it.encoded_len() > SHOWN_PARAMETER_BYTES_MAX;
        let hides_parameter = mechanism.and_then(|it| it.parameter.take_if(is_long)).is_some();
        let input = input.map(|(data, kind)| (Wiped::from(std::mem::take(data)), kind));
        let user = user.to_ascii_lowercase();
        Ok(Self { action, user, handles, password, input, shown, hides_parameter, encoded })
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

/// Whether a quorum may guard this operation.
pub(super) fn can_be_requested(operation: &mut Operation) -> bool {
    parts(operation).is_some()
}

/// Removes what proves something, and so is made anew or checked for each run.
fn remove_proofs(operation: &mut Operation) {
    let key = match operation {
        Operation::CreateUser(it) => it.key.as_mut(),
        Operation::ChangeMfa(it) => it.key.as_mut(),
        Operation::ChangePassword(it) => return drop(it.old_password.take().map(Wiped::from)),
        _ => None,
    };
    if let Some(key) = key {
        key.approval_data.clear();
        key.signature.clear();
    }
}

/// Only the operations that are listed here can be requested, so that a new one can't show a secret to approvers.
fn parts(operation: &mut Operation) -> Option<OperationParts<'_>> {
    use InputKind::{Public, Secret};
    let plain = |action| OperationParts { action, ..OperationParts::default() };
    let on_key = |action, handle| OperationParts { handles: vec![handle], ..plain(action) };
    let on_user = |action, user| OperationParts { user, ..plain(action) };
    let with_password = |action, user, password| OperationParts {
        password: Some(password),
        ..on_user(action, user)
    };
    let key_use = |action, handle, mechanism, input| OperationParts {
        mechanism,
        input,
        ..on_key(action, handle)
    };
    Some(match operation {
        Operation::Sign(it) => {
            let kind = signed_input(it);
            key_use("sign", it.handle, it.mechanism.as_mut(), Some((&mut it.data, kind)))
        }
        Operation::Verify(it) => {
            key_use("verify", it.handle, it.mechanism.as_mut(), Some((&mut it.data, Secret)))
        }
        Operation::MacPart(it) => {
            key_use("mac", it.handle, it.mechanism.as_mut(), Some((&mut it.data, Secret)))
        }
        Operation::Encrypt(it) => {
            key_use("encrypt", it.handle, it.mechanism.as_mut(), Some((&mut it.data, Secret)))
        }
        Operation::Decrypt(it) => {
            key_use("decrypt", it.handle, it.mechanism.as_mut(), Some((&mut it.data, Public)))
        }
        Operation::SaltedEncrypt(it) => {
            key_use("encrypt", it.handle, None, Some((&mut it.data, Secret)))
        }
        Operation::SaltedDecrypt(it) => {
            key_use("decrypt", it.handle, None, Some((&mut it.ciphertext, Public)))
        }
        Operation::WrapKey(it) => OperationParts {
            handles: vec![it.handle, it.wrapping_handle],
            mechanism: it.mechanism.as_mut(),
            ..plain("wrap-key")
        },
        Operation::UnwrapKey(it) => key_use(
            "unwrap-key",
            it.wrapping_handle,
            it.mechanism.as_mut(),
            Some((&mut it.wrapped, Public)),
        ),
        Operation::DeriveKey(DeriveKey { handle, mechanism, .. }) => match mechanism {
            Some(Mechanism { parameter: Some(Parameter::EncryptData(it)), .. }) => {
                key_use("derive-key", *handle, None, Some((&mut it.data, Secret)))
            }
            mechanism => key_use("derive-key", *handle, mechanism.as_mut(), None),
        },
        Operation::DeriveKeyPair(it) => on_key("derive-key", it.handle),
        Operation::DecapsulateKey(it) => key_use(
            "decapsulate-key",
            it.handle,
            it.mechanism.as_mut(),
            Some((&mut it.ciphertext, Public)),
        ),
        Operation::SetAttributes(it) => on_key("set-meta", it.handle),
        Operation::DestroyObject(it) => on_key("destroy-object", it.handle),
        Operation::DeleteKey(it) => on_key("destroy-object", it.handle),
        Operation::ShareKey(it) => OperationParts {
            user: &it.user,
            ..on_key(if it.share { "share-object" } else { "unshare-object" }, it.handle)
        },
        Operation::SetKeyRules(it) => on_key("set-key-rules", it.handle),
        Operation::RotateKey(it) => on_key("rotate-keys", it.handle),
        Operation::TransferKey(it) => {
            OperationParts { user: &it.new_owner, ..on_key("transfer-keys", it.handle) }
        }
        Operation::SetApprovers(it) => on_key("set-approvers", it.handle),
        Operation::ExtractMasked(it) if it.handle != 0 => on_key("extract-masked", it.handle),
        Operation::ExtractMasked(it) => on_user("extract-masked", &it.user),
        Operation::InsertMasked(it) => {
            OperationParts { input: Some((&mut it.masked, Public)), ..plain("insert-masked") }
        }
        Operation::UndeleteKeys(_) => plain("undelete-keys"),
        Operation::PurgeKeys(_) => plain("purge-keys"),
        Operation::CreateUser(it) => with_password("create-user", &it.user, &mut it.password),
        Operation::ChangePassword(it) => {
            with_password("change-password", &it.user, &mut it.password)
        }
        Operation::RotatePassword(it) => {
            with_password("rotate-password", &it.user, &mut it.password)
        }
        Operation::ChangeMfa(it) => with_password("change-signer", &it.user, &mut it.password),
        Operation::UndeleteUser(it) => with_password("undelete-user", &it.user, &mut it.password),
        Operation::DeleteUser(it) => on_user("delete-user", &it.user),
        Operation::TransferAndDeleteUser(it) => on_user("delete-user", &it.user),
        Operation::DisablePassword(it) => on_user("disable-password", &it.user),
        Operation::AddBinding(it) => on_user("add-binding", &it.user),
        Operation::RemoveBinding(_) => plain("remove-binding"),
        Operation::SetIssuer(it) => OperationParts {
            input: Some((&mut it.keys, Public)).filter(|(keys, _)| !keys.is_empty()),
            ..plain("set-issuer")
        },
        Operation::RemoveIssuer(_) => plain("remove-issuer"),
        Operation::SetQuorumValue(_) => plain("set-quorum-value"),
        Operation::SetTokenTimeouts(_) => plain("set-token-timeouts"),
        Operation::EnforceRequests(_) => plain("enforce-requests"),
        Operation::RegisterTrustAnchor(_) => plain("register-trust-anchor"),
        Operation::DeregisterTrustAnchor(_) => plain("deregister-trust-anchor"),
        Operation::SetMtlsEnforcement(_) => plain("set-mtls-enforcement"),
        Operation::SetJoinPolicy(_) => plain("set-join-policy"),
        Operation::SetCutOffPolicy(_) => plain("set-cut-off-policy"),
        Operation::SetSecurityGroup(_) => plain("set-security-group"),
        Operation::SetRecoveryKeys(_) => plain("set-recovery-keys"),
        Operation::SetSecurityDomain(_) => plain("set-security-domain"),
        Operation::SetAuditPolicy(_) => plain("set-audit-policy"),
        Operation::SetDeletionPolicy(_) => plain("set-deletion-policy"),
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
