//! The operations that a session has under way, and when they end.
//!
//! PKCS#11 2.40, section 5.2: a call that asks for a length (a null buffer), and one whose buffer
//! is too small, leave the operation as it is; every other error ends it, and so does success of
//! the call that finishes it.

use cryptoki_sys::*;

use crate::abi::mechanism::Mechanism;
use crate::cipher::CipherOperation;
use crate::digest::DigestOperation;
use crate::error::{Ckr, Result};
use crate::message_encrypt::MessageCipherOperation;
use crate::message_sign;
use crate::object::FindOperation;
use crate::recover::RecoverOperation;
use crate::sign::SignOperation;
use crate::verify::VerifySignatureOperation;

/// One session's operations: at most one of each kind.
#[derive(Default)]
pub(crate) struct ActiveOperations {
    /// C_FindObjectsInit.
    pub(crate) search: Option<FindOperation>,
    /// C_EncryptInit.
    pub(crate) encrypt: Option<CipherOperation>,
    /// C_DecryptInit.
    pub(crate) decrypt: Option<CipherOperation>,
    /// C_MessageEncryptInit.
    pub(crate) message_encrypt: Option<MessageCipherOperation>,
    /// C_MessageDecryptInit.
    pub(crate) message_decrypt: Option<MessageCipherOperation>,
    /// C_DigestInit.
    pub(crate) digest: Option<DigestOperation>,
    /// C_SignInit.
    pub(crate) sign: Option<SignOperation>,
    /// C_VerifyInit.
    pub(crate) verify: Option<SignOperation>,
    /// C_MessageSignInit.
    pub(crate) message_sign: Option<message_sign::MessageSignOperation>,
    /// C_MessageVerifyInit.
    pub(crate) message_verify: Option<message_sign::MessageSignOperation>,
    /// C_SignRecoverInit.
    pub(crate) sign_recover: Option<RecoverOperation>,
    /// C_VerifyRecoverInit.
    pub(crate) verify_recover: Option<RecoverOperation>,
    /// C_VerifySignatureInit.
    pub(crate) verify_signature: Option<VerifySignatureOperation>,
    /// With `approval_wait`: the result of a C_WrapKey that had no room for it.
    pub(crate) wrapped: Option<(strongroom_wire::message::WrapKey, strongroom_client::WrappedKey)>,
}

impl ActiveOperations {
    /// Whether an operation waits for the PIN of CKU_CONTEXT_SPECIFIC.
    pub(crate) fn wait_for_pin(&self) -> bool {
        self.sign.as_ref().is_some_and(|sign| sign.waits_for_pin)
            || self.decrypt.as_ref().is_some_and(|decrypt| decrypt.waits_for_pin)
            || self.sign_recover.as_ref().is_some_and(|sign| sign.waits_for_pin)
    }

    /// The PIN was right: the waiting operations may run once.
    pub(crate) fn pin_was_given(&mut self) {
        if let Some(sign) = &mut self.sign {
            sign.waits_for_pin = false;
        }
        if let Some(decrypt) = &mut self.decrypt {
            decrypt.waits_for_pin = false;
        }
        if let Some(sign) = &mut self.sign_recover {
            sign.waits_for_pin = false;
        }
    }

    /// Ends everything but a digest.
    pub(crate) fn end_uses_of_objects(&mut self) {
        *self = Self { digest: self.digest.take(), ..Self::default() };
    }

    /// The active digest, if no operation with a key is active.
    ///
    /// # Errors
    /// CKR_STATE_UNSAVEABLE if one is, CKR_OPERATION_NOT_INITIALIZED if nothing is active.
    pub(crate) fn saveable(&self) -> Result<&DigestOperation> {
        let with_keys = [
            self.encrypt.is_some(),
            self.decrypt.is_some(),
            self.message_encrypt.is_some(),
            self.message_decrypt.is_some(),
            self.sign.is_some(),
            self.verify.is_some(),
            self.message_sign.is_some(),
            self.message_verify.is_some(),
            self.sign_recover.is_some(),
            self.verify_recover.is_some(),
            self.verify_signature.is_some(),
        ];
        match &self.digest {
            _ if with_keys.contains(&true) => Err(Ckr(CKR_STATE_UNSAVEABLE)),
            Some(digest) => Ok(digest),
            None => Err(Ckr(CKR_OPERATION_NOT_INITIALIZED)),
        }
    }

    /// Replaces every operation but a search with this digest.
    pub(crate) fn only(&mut self, digest: DigestOperation) {
        *self = Self { search: self.search.take(), digest: Some(digest), ..Self::default() };
    }

    /// C_SessionCancel: ends the operations of `flags` (CKF_ENCRYPT and so on).
    pub(crate) fn cancel(&mut self, flags: CK_FLAGS) {
        self.search.take_if(|_| flags & CKF_FIND_OBJECTS != 0);
        self.encrypt.take_if(|_| flags & CKF_ENCRYPT != 0);
        self.decrypt.take_if(|_| flags & CKF_DECRYPT != 0);
        self.message_encrypt.take_if(|_| flags & CKF_MESSAGE_ENCRYPT != 0);
        self.message_decrypt.take_if(|_| flags & CKF_MESSAGE_DECRYPT != 0);
        self.digest.take_if(|_| flags & CKF_DIGEST != 0);
        self.sign.take_if(|_| flags & CKF_SIGN != 0);
        self.sign_recover.take_if(|_| flags & CKF_SIGN_RECOVER != 0);
        self.verify_recover.take_if(|_| flags & CKF_VERIFY_RECOVER != 0);
        self.message_sign.take_if(|_| flags & CKF_MESSAGE_SIGN != 0);
        self.message_verify.take_if(|_| flags & CKF_MESSAGE_VERIFY != 0);
        self.verify.take_if(|_| flags & CKF_VERIFY != 0);
        self.verify_signature.take_if(|_| flags & CKF_VERIFY != 0);
    }
}

/// A successful step's effect on its operation.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum StepOutcome {
    /// More may come.
    GoesOn,
    /// It is finished.
    Done,
}

/// Begins an operation, unless one of its kind is active.
pub(crate) fn begin<T>(place: &mut Option<T>, make: impl FnOnce() -> Result<T>) -> Result<()> {
    if place.is_some() {
        return Err(Ckr(CKR_OPERATION_ACTIVE));
    }
    *place = Some(make()?);
    Ok(())
}

/// An Init call: [`begin`] with a mechanism, [`cancel`] without one.
pub(crate) fn init<T>(
    place: &mut Option<T>,
    given: Option<Mechanism<'_>>,
    make: impl FnOnce(&Mechanism<'_>) -> Result<T>,
) -> Result<()> {
    match given {
        Some(given) => begin(place, || make(&given)),
        None => cancel(place),
    }
}

/// An Init call without mechanism: it ends the active operation (PKCS#11 3.0, section 5.8.1).
fn cancel<T>(place: &mut Option<T>) -> Result<()> {
    place.take().map(drop).ok_or(Ckr(CKR_ARGUMENTS_BAD))
}

/// Refuses an operation that waits for its PIN.
pub(crate) fn pin_given(waits_for_pin: bool) -> Result<()> {
    if waits_for_pin { Err(Ckr(CKR_USER_NOT_LOGGED_IN)) } else { Ok(()) }
}

/// Takes one step of an active operation.
pub(crate) fn step<T>(
    place: &mut Option<T>,
    act: impl FnOnce(&mut T) -> Result<StepOutcome>,
) -> Result<()> {
    let operation = place.as_mut().ok_or(Ckr(CKR_OPERATION_NOT_INITIALIZED))?;
    let result = act(operation);
    if !matches!(result, Ok(StepOutcome::GoesOn) | Err(Ckr(CKR_BUFFER_TOO_SMALL))) {
        *place = None;
    }
    result.map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_small_buffer_and_progress_keep_an_operation() {
        for (answer, stays) in [
            (Ok(StepOutcome::GoesOn), true),
            (Err(Ckr(CKR_BUFFER_TOO_SMALL)), true),
            (Ok(StepOutcome::Done), false),
            (Err(Ckr(CKR_DATA_LEN_RANGE)), false),
            (Err(Ckr(CKR_DEVICE_ERROR)), false),
        ] {
            let mut place = Some(());
            let result = step(&mut place, |()| answer);
            assert_eq!(place.is_some(), stays, "{answer:?}");
            assert_eq!(result.is_ok(), answer.is_ok());
        }
        assert_eq!(
            step(&mut None::<()>, |()| Ok(StepOutcome::Done)),
            Err(Ckr(CKR_OPERATION_NOT_INITIALIZED))
        );
    }

    #[test]
    fn an_operation_does_not_begin_over_another() {
        let mut place = None;
        assert_eq!(begin(&mut place, || Ok(1)), Ok(()));
        assert_eq!(begin(&mut place, || Ok(2)), Err(Ckr(CKR_OPERATION_ACTIVE)));
        assert_eq!(place, Some(1));
        assert_eq!(cancel(&mut place), Ok(()));
        assert_eq!(cancel(&mut place), Err(Ckr(CKR_ARGUMENTS_BAD)));
    }
}
