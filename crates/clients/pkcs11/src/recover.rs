//! Signatures with message recovery (PKCS#11 2.40, sections 5.11.5 and 5.12.5): RSA over unhashed data.
//!
//! Each takes one request and has no multi-part form.

use cryptoki_sys::*;
use strongroom_client::Call;
use strongroom_wire::limits::DATA_BYTES_MAX;
use strongroom_wire::message::{self, SignRecover, VerifyRecover};

use crate::abi::mechanism::Mechanism;
use crate::abi::raw::{InputBuffer, OutputBuffer};
use crate::error::{Ckr, Result};
use crate::key_info;
use crate::mechanism;
use crate::operation::{self, StepOutcome};
use crate::session::Session;

/// A signature being made, or read.
pub(crate) struct RecoverOperation {
    key: u64,
    mechanism: message::Mechanism,
    /// The modulus's length in bytes. It is the signature's length, and bounds the data.
    modulus_bytes: usize,
    /// Whether C_Login with CKU_CONTEXT_SPECIFIC must come before it is used.
    pub(crate) waits_for_pin: bool,
}

/// C_SignRecoverInit and C_VerifyRecoverInit, for `usage` CKF_SIGN_RECOVER or CKF_VERIFY_RECOVER.
pub(crate) fn init(
    session: &Session<'_>,
    usage: CK_FLAGS,
    given: Option<Mechanism<'_>>,
    key: CK_OBJECT_HANDLE,
) -> Result<()> {
    let operations = &mut *session.operations();
    let place = match usage {
        CKF_SIGN_RECOVER => &mut operations.sign_recover,
        _ => &mut operations.verify_recover,
    };
    operation::init(place, given, |given| {
        let parsed = mechanism::parse(given, session.module.personality)?;
        let key = session.wire_handle(key);
        let info = key_info::usable(session, key, parsed.entry, usage)?;
        Ok(RecoverOperation {
            key,
            mechanism: parsed.wire,
            modulus_bytes: info.bytes,
            waits_for_pin: info.always_authenticate && usage == CKF_SIGN_RECOVER,
        })
    })
}

/// C_SignRecover.
pub(crate) fn sign(
    session: &Session<'_>,
    data: InputBuffer<'_>,
    output: &mut OutputBuffer<'_>,
) -> Result<()> {
    operation::step(&mut session.operations().sign_recover, |sign| {
        if !output.announce(sign.modulus_bytes)? {
            return Ok(StepOutcome::GoesOn);
        }
        operation::pin_given(sign.waits_for_pin)?;
        let request = SignRecover {
            handle: sign.key,
            mechanism: Some(sign.mechanism.clone()),
            data: data.at_most(DATA_BYTES_MAX, CKR_DATA_LEN_RANGE)?.to_vec(),
        };
        let answer = session.hsm().sign_recover(request);
        output.write(&key_info::used(session, sign.key, answer)?)?;
        Ok(StepOutcome::Done)
    })
}

/// C_VerifyRecover. A length query gets the maximum, because only the signature's padding tells the real length.
pub(crate) fn verify(
    session: &Session<'_>,
    signature: InputBuffer<'_>,
    output: &mut OutputBuffer<'_>,
) -> Result<()> {
    operation::step(&mut session.operations().verify_recover, |verify| {
        if signature.len() != verify.modulus_bytes {
            return Err(Ckr(CKR_SIGNATURE_LEN_RANGE));
        }
        if output.is_query() {
            output.announce(verify.modulus_bytes)?;
            return Ok(StepOutcome::GoesOn);
        }
        let request = VerifyRecover {
            handle: verify.key,
            mechanism: Some(verify.mechanism.clone()),
            signature: signature.bytes().to_vec(),
        };
        let answer = session.hsm().verify_recover(request);
        let data = key_info::used(session, verify.key, answer)?;
        output.write(&data)?;
        Ok(StepOutcome::Done)
    })
}
