//! Message-based signing and verification (PKCS#11 3.0, sections 5.14 and 5.16): many messages under one
//! key and mechanism.
//!
//! No mechanism here has a parameter for a single message, so these functions take none. A message that
//! fails does not end the process; C_MessageSignFinal does.

use cryptoki_sys::*;

use crate::abi::mechanism::Mechanism;
use crate::abi::raw::{InputBuffer, OutputBuffer};
use crate::error::{Ckr, Result};
use crate::key_info;
use crate::module::wide;
use crate::operation::{self, ActiveOperations};
use crate::session::Session;
use crate::sign::{self, SignOperation};
use crate::verify;

/// A process between C_MessageSignInit and C_MessageSignFinal, or for verification.
pub(crate) struct MessageSignOperation {
    signing: SignOperation,
    /// Whether a message that comes in parts has begun.
    begun: bool,
}

impl MessageSignOperation {
    /// For a whole message, or the start of a multi-part one.
    fn between_messages(&mut self) -> Result<&mut SignOperation> {
        if self.begun { Err(Ckr(CKR_OPERATION_ACTIVE)) } else { Ok(&mut self.signing) }
    }

    /// For a part of a message that has begun.
    fn in_message(&mut self) -> Result<&mut SignOperation> {
        if self.begun { Ok(&mut self.signing) } else { Err(Ckr(CKR_OPERATION_NOT_INITIALIZED)) }
    }
}

/// The process for `usage` CKF_SIGN or CKF_VERIFY.
fn place(operations: &mut ActiveOperations, usage: CK_FLAGS) -> &mut Option<MessageSignOperation> {
    match usage {
        CKF_SIGN => &mut operations.message_sign,
        _ => &mut operations.message_verify,
    }
}

fn active(place: &mut Option<MessageSignOperation>) -> Result<&mut MessageSignOperation> {
    place.as_mut().ok_or(Ckr(CKR_OPERATION_NOT_INITIALIZED))
}

/// Refuses a per-message parameter.
fn without_parameter(parameter: InputBuffer<'_>) -> Result<()> {
    if parameter.len() == 0 { Ok(()) } else { Err(Ckr(CKR_MECHANISM_PARAM_INVALID)) }
}

/// C_MessageSignInit and C_MessageVerifyInit.
pub(crate) fn init(
    session: &Session<'_>,
    usage: CK_FLAGS,
    given: Option<Mechanism<'_>>,
    key: CK_OBJECT_HANDLE,
) -> Result<()> {
    operation::init(place(&mut session.operations(), usage), given, |given| {
        let mechanism = wide(given.kind());
        let signing = SignOperation::begin(session, given, key, usage)?;
        if signing.waits_for_pin {
            // There is no call between two messages in which the PIN could be given.
            let error = Ckr(CKR_KEY_FUNCTION_NOT_PERMITTED);
            return Err(key_info::log_refusal(
                session,
                session.wire_handle(key),
                mechanism,
                usage,
                error,
            ));
        }
        Ok(MessageSignOperation { signing, begun: false })
    })
}

/// C_SignMessage.
pub(crate) fn sign(
    session: &Session<'_>,
    parameter: InputBuffer<'_>,
    data: InputBuffer<'_>,
    output: &mut OutputBuffer<'_>,
) -> Result<()> {
    let mut operations = session.operations();
    let signing = active(&mut operations.message_sign)?.between_messages()?;
    without_parameter(parameter)?;
    if !output.announce(signing.signature_length())? {
        return Ok(());
    }
    let payload = signing.whole(session, data)?;
    sign::complete(session, signing, payload, output).map(drop)
}

/// C_SignMessageBegin and C_VerifyMessageBegin.
pub(crate) fn begin(
    session: &Session<'_>,
    usage: CK_FLAGS,
    parameter: InputBuffer<'_>,
) -> Result<()> {
    let mut operations = session.operations();
    let messages = active(place(&mut operations, usage))?;
    messages.between_messages()?;
    without_parameter(parameter)?;
    messages.begun = true;
    Ok(())
}

/// C_SignMessageNext. The last part is the one that asks for the signature.
pub(crate) fn next_sign(
    session: &Session<'_>,
    parameter: InputBuffer<'_>,
    data: InputBuffer<'_>,
    output: Option<&mut OutputBuffer<'_>>,
) -> Result<()> {
    let mut operations = session.operations();
    let messages = active(&mut operations.message_sign)?;
    let signing = messages.in_message()?;
    without_parameter(parameter)?;
    let Some(output) = output else {
        return signing.update(session, data.bytes());
    };
    if !output.announce(signing.signature_length())? {
        return Ok(());
    }
    let taken = signing.update(session, data.bytes());
    let payload = signing.pieces();
    let signed = taken.and_then(|()| sign::complete(session, signing, payload, output));
    messages.begun = false;
    signed.map(drop)
}

/// Ends the message that has begun, if one has, for `usage` CKF_SIGN or CKF_VERIFY. The process goes on.
pub(crate) fn abandon(session: &Session<'_>, usage: CK_FLAGS) {
    if let Some(messages) = place(&mut session.operations(), usage) {
        messages.begun = false;
        messages.signing.forget();
    }
}

/// C_MessageSignFinal and C_MessageVerifyFinal.
pub(crate) fn finish(session: &Session<'_>, usage: CK_FLAGS) -> Result<()> {
    let ended = place(&mut session.operations(), usage).take();
    ended.map(drop).ok_or(Ckr(CKR_OPERATION_NOT_INITIALIZED))
}

/// C_VerifyMessage.
pub(crate) fn verify(
    session: &Session<'_>,
    parameter: InputBuffer<'_>,
    data: InputBuffer<'_>,
    signature: InputBuffer<'_>,
) -> Result<()> {
    let mut operations = session.operations();
    let signing = active(&mut operations.message_verify)?.between_messages()?;
    without_parameter(parameter)?;
    let signature = verify::checked_length(signing, signature)?;
    let payload = signing.whole(session, data)?;
    verify::complete(session, signing, payload, signature).map(drop)
}

/// C_VerifyMessageNext. The last part is the one that comes with the signature.
pub(crate) fn next_verify(
    session: &Session<'_>,
    parameter: InputBuffer<'_>,
    data: InputBuffer<'_>,
    signature: Option<InputBuffer<'_>>,
) -> Result<()> {
    let mut operations = session.operations();
    let messages = active(&mut operations.message_verify)?;
    let signing = messages.in_message()?;
    without_parameter(parameter)?;
    let Some(signature) = signature else {
        return signing.update(session, data.bytes());
    };
    let checked = signing
        .update(session, data.bytes())
        .and_then(|()| verify::checked_length(signing, signature));
    let payload = signing.pieces();
    messages.begun = false;
    let signature = checked?;
    verify::complete(session, &mut messages.signing, payload, signature).map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fake::{self, EC_PRIVATE, EC_PUBLIC, input, output, with_mechanism};

    #[test]
    fn many_messages_are_signed_and_verified_whole_and_in_parts() {
        let (session, _) = fake::token();
        with_mechanism(CKM_ECDSA_SHA256, &[], |given| init(&session, CKF_SIGN, given, EC_PRIVATE))
            .unwrap();
        with_mechanism(CKM_ECDSA_SHA256, &[], |given| init(&session, CKF_VERIFY, given, EC_PUBLIC))
            .unwrap();
        let none = || input(b"");
        let check =
            |data: &[u8], signature: &[u8]| verify(&session, none(), input(data), input(signature));
        for data in [&b"one"[..], b"another"] {
            let asked = output(None, |out| sign(&session, none(), input(data), out));
            assert_eq!((asked.0, asked.1), (Ok(()), 64));
            let made = output(Some(64), |out| sign(&session, none(), input(data), out));
            assert_eq!(made.0, Ok(()));
            assert_eq!(check(data, &made.2), Ok(()));
            // A wrong one does not end the process.
            assert_eq!(check(b"other", &made.2), Err(Ckr(CKR_SIGNATURE_INVALID)));
            assert_eq!(check(data, &made.2), Ok(()));
        }
        begin(&session, CKF_SIGN, none()).unwrap();
        next_sign(&session, none(), input(b"in "), None).unwrap();
        let made = output(Some(64), |out| next_sign(&session, none(), input(b"parts"), Some(out)));
        assert_eq!(made.0, Ok(()));
        assert_eq!(check(b"in parts", &made.2), Ok(()));
        begin(&session, CKF_VERIFY, none()).unwrap();
        next_verify(&session, none(), input(b"in pa"), None).unwrap();
        let last = Some(input(&made.2));
        assert_eq!(next_verify(&session, none(), input(b"rts"), last), Ok(()));
        finish(&session, CKF_SIGN).unwrap();
        finish(&session, CKF_VERIFY).unwrap();
        assert_eq!(finish(&session, CKF_SIGN), Err(Ckr(CKR_OPERATION_NOT_INITIALIZED)));
    }

    #[test]
    fn a_message_neither_begins_in_another_nor_goes_on_without_one() {
        let (session, _) = fake::token();
        let not_begun = Err(Ckr(CKR_OPERATION_NOT_INITIALIZED));
        assert_eq!(begin(&session, CKF_SIGN, input(b"")), not_begun);
        with_mechanism(CKM_ECDSA_SHA256, &[], |given| init(&session, CKF_SIGN, given, EC_PRIVATE))
            .unwrap();
        assert_eq!(next_sign(&session, input(b""), input(b"data"), None), not_begun);
        let parameter = begin(&session, CKF_SIGN, input(b"parameter"));
        assert_eq!(parameter, Err(Ckr(CKR_MECHANISM_PARAM_INVALID)));
        begin(&session, CKF_SIGN, input(b"")).unwrap();
        assert_eq!(begin(&session, CKF_SIGN, input(b"")), Err(Ckr(CKR_OPERATION_ACTIVE)));
        let whole = output(Some(64), |out| sign(&session, input(b""), input(b"data"), out));
        assert_eq!(whole.0, Err(Ckr(CKR_OPERATION_ACTIVE)));
    }
}
