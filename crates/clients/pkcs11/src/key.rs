//! Key management (PKCS#11 2.40, section 5.13).

use cryptoki_sys::*;
use strongroom_client::{Call, WrappedKey};
use strongroom_crypto::Scheme;
use strongroom_crypto::mechanism::Mechanism as Entry;
use strongroom_wire::limits::DATA_BYTES_MAX;
use strongroom_wire::message::{
    self, DecapsulateKey, DeriveKey, EncapsulateKey, GenerateKey, GenerateKeyPair, UnwrapKey,
    WrapKey,
};

use crate::abi::mechanism::Mechanism;
use crate::abi::raw::{InputBuffer, OutputBuffer};
use crate::abi::template::Template;
use crate::authenticated_wrap;
use crate::error::{Ckr, Result};
use crate::key_info;
use crate::mechanism::{self, ParsedMechanism};
use crate::module::{Module, wide};
use crate::object::{admit, admitted};
use crate::session::Session;

/// A mechanism that the HSM offers for `usage` (one CKF_ flag).
fn offered(module: &Module, given: &Mechanism<'_>, usage: CK_FLAGS) -> Result<ParsedMechanism> {
    let parsed = mechanism::parse(given, module.personality)?;
    module.check_offered(given.kind(), usage)?;
    Ok(parsed)
}

/// C_GenerateKey.
pub(crate) fn generate(
    session: &Session<'_>,
    given: &Mechanism<'_>,
    template: Template<'_>,
) -> Result<CK_OBJECT_HANDLE> {
    let parsed = offered(session.module, given, CKF_GENERATE);
    let template = template.to_wire()?;
    let parsed = parsed.map_err(|error| of_another_vendor(given, &template, error))?;
    admit(session, &template)?;
    let request = GenerateKey { mechanism: Some(parsed.wire), template: Some(template) };
    session.hsm().generate_key(request).map(|it| session.program_handle(it))
}

/// The error for an unknown mechanism. Programs such as crypto11 try a vendor's HMAC key generator first, and fall
/// back to the standard's only if the key type is refused, as CloudHSM does.
fn of_another_vendor(given: &Mechanism<'_>, template: &message::Template, error: Ckr) -> Ckr {
    let of_a_vendor = given.kind() & CKM_VENDOR_DEFINED != 0;
    let names_type = template.attributes.iter().any(|given| given.kind == wide(CKA_KEY_TYPE));
    match error {
        Ckr(CKR_MECHANISM_INVALID) if of_a_vendor && names_type => Ckr(CKR_ATTRIBUTE_VALUE_INVALID),
        other => other,
    }
}

/// C_GenerateKeyPair: the public and the private key.
pub(crate) fn generate_pair(
    session: &Session<'_>,
    given: &Mechanism<'_>,
    public: Template<'_>,
    private: Template<'_>,
) -> Result<(CK_OBJECT_HANDLE, CK_OBJECT_HANDLE)> {
    let parsed = offered(session.module, given, CKF_GENERATE_KEY_PAIR)?;
    let (public, private) = (public.to_wire()?, private.to_wire()?);
    admit(session, &public)?;
    admit(session, &private)?;
    let request = GenerateKeyPair {
        mechanism: Some(parsed.wire),
        public_template: Some(public),
        private_template: Some(private),
    };
    let pair = session.hsm().generate_key_pair(request)?;
    Ok((session.program_handle(pair.public_handle), session.program_handle(pair.private_handle)))
}

/// The key that wraps or unwraps, with the errors that these functions have for it.
fn wrapping_key(
    session: &Session<'_>,
    key: CK_OBJECT_HANDLE,
    entry: &Entry,
    usage: CK_FLAGS,
) -> Result<()> {
    let unwraps = usage == CKF_UNWRAP;
    let info = key_info::usable(session, session.wire_handle(key), entry, usage);
    info.map(drop).map_err(|Ckr(code)| {
        Ckr(match (code, unwraps) {
            (CKR_KEY_HANDLE_INVALID, true) => CKR_UNWRAPPING_KEY_HANDLE_INVALID,
            (CKR_KEY_HANDLE_INVALID, false) => CKR_WRAPPING_KEY_HANDLE_INVALID,
            (CKR_KEY_TYPE_INCONSISTENT, true) => CKR_UNWRAPPING_KEY_TYPE_INCONSISTENT,
            (CKR_KEY_TYPE_INCONSISTENT, false) => CKR_WRAPPING_KEY_TYPE_INCONSISTENT,
            (other, _) => other,
        })
    })
}

/// C_WrapKey. The length of a wrapped key is known only to the HSM, so a call that asks for it
/// wraps too.
pub(crate) fn wrap(
    session: &Session<'_>,
    given: &Mechanism<'_>,
    wrapping_key_handle: CK_OBJECT_HANDLE,
    key: CK_OBJECT_HANDLE,
    output: &mut OutputBuffer<'_>,
) -> Result<()> {
    if given.has_wrap_parameter() {
        let nothing = InputBuffer::nothing();
        return authenticated_wrap::wrap(session, given, wrapping_key_handle, key, nothing, output);
    }
    let parsed = offered(session.module, given, CKF_WRAP)?;
    wrap_by(session, parsed, wrapping_key_handle, key, output)
}

/// [`wrap`] with a parsed mechanism.
pub(crate) fn wrap_by(
    session: &Session<'_>,
    parsed: ParsedMechanism,
    wrapping_key_handle: CK_OBJECT_HANDLE,
    key: CK_OBJECT_HANDLE,
    output: &mut OutputBuffer<'_>,
) -> Result<()> {
    parsed.check_iv_place()?;
    wrapping_key(session, wrapping_key_handle, parsed.entry, CKF_WRAP)?;
    let (iv_place, tag_place, tag_bytes) = (parsed.iv_place, parsed.tag_place, parsed.tag_bytes());
    let iv_is_made = parsed.iv_is_made;
    let request = WrapKey {
        wrapping_handle: session.wire_handle(wrapping_key_handle),
        mechanism: Some(parsed.wire),
        handle: session.wire_handle(key),
    };
    // Approvers approve one export, so a call that has no room for it keeps its result for the next.
    let (approved_calls, earlier) =
        (session.module.hsm.approved_calls(), session.operations().wrapped.take());
    let earlier = earlier.filter(|(it, _)| *it == request);
    let was_kept = earlier.is_some();
    let WrappedKey { data: mut wrapped, iv } = match earlier {
        Some((_, earlier)) => earlier,
        None => session.hsm().wrap_key(request.clone()).map_err(crate::hsm::key_handle)?,
    };
    if was_kept || session.module.hsm.approved_calls() > approved_calls {
        session.operations().wrapped =
            Some((request, WrappedKey { data: wrapped.clone(), iv: iv.clone() }));
    }
    let tag = tag_place.map(|place| {
        let front = wrapped.len().saturating_sub(tag_bytes);
        (place, wrapped.split_off(front))
    });
    // Write IV and tag only together with the output. Otherwise the next call would take the IV for the caller's
    // choice.
    if output.write(&wrapped)? {
        session.operations().wrapped = None;
        // The HSM sends an IV only if it has made one.
        if let Some(place) = iv_place.filter(|_| iv_is_made || !iv.is_empty()) {
            place.write(&iv)?;
        }
        if let Some((place, tag)) = tag {
            place.write(&tag)?;
        }
    }
    Ok(())
}

/// C_UnwrapKey.
pub(crate) fn unwrap(
    session: &Session<'_>,
    given: &Mechanism<'_>,
    unwrapping_key: CK_OBJECT_HANDLE,
    wrapped: InputBuffer<'_>,
    template: Template<'_>,
) -> Result<CK_OBJECT_HANDLE> {
    if given.has_wrap_parameter() {
        let nothing = InputBuffer::nothing();
        return authenticated_wrap::unwrap(
            session,
            given,
            unwrapping_key,
            wrapped,
            template,
            nothing,
        );
    }
    let parsed = offered(session.module, given, CKF_UNWRAP)?;
    let wrapped = wrapped.at_most(DATA_BYTES_MAX, CKR_WRAPPED_KEY_LEN_RANGE)?.to_vec();
    unwrap_by(session, parsed, unwrapping_key, wrapped, template)
}

/// [`unwrap`] with a parsed mechanism.
pub(crate) fn unwrap_by(
    session: &Session<'_>,
    parsed: ParsedMechanism,
    unwrapping_key: CK_OBJECT_HANDLE,
    wrapped: Vec<u8>,
    template: Template<'_>,
) -> Result<CK_OBJECT_HANDLE> {
    let template = admitted(session, template)?;
    wrapping_key(session, unwrapping_key, parsed.entry, CKF_UNWRAP)?;
    let request = UnwrapKey {
        wrapping_handle: session.wire_handle(unwrapping_key),
        mechanism: Some(parsed.wire),
        wrapped,
        template: Some(template),
    };
    session.hsm().unwrap_key(request).map(|it| session.program_handle(it))
}

/// C_DeriveKey.
pub(crate) fn derive(
    session: &Session<'_>,
    given: &Mechanism<'_>,
    base_key: CK_OBJECT_HANDLE,
    template: Template<'_>,
) -> Result<CK_OBJECT_HANDLE> {
    let parsed = offered(session.module, given, CKF_DERIVE)?;
    let template = admitted(session, template)?;
    key_info::usable(session, session.wire_handle(base_key), parsed.entry, CKF_DERIVE)?;
    let request = DeriveKey {
        handle: session.wire_handle(base_key),
        mechanism: Some(parsed.wire),
        template: Some(template),
    };
    let answer = session.hsm().derive_key(request);
    key_info::used(session, session.wire_handle(base_key), answer)
        .map(|it| session.program_handle(it))
}

/// C_EncapsulateKey: the new key, unless only the ciphertext's length was asked for.
pub(crate) fn encapsulate(
    session: &Session<'_>,
    given: &Mechanism<'_>,
    public_key: CK_OBJECT_HANDLE,
    template: Template<'_>,
    ciphertext: &mut OutputBuffer<'_>,
) -> Result<Option<CK_OBJECT_HANDLE>> {
    let parsed = offered(session.module, given, CKF_ENCAPSULATE)?;
    let template = admitted(session, template)?;
    let info =
        key_info::usable(session, session.wire_handle(public_key), parsed.entry, CKF_ENCAPSULATE)?;
    if !ciphertext.announce(info.scheme.map_or(0, Scheme::ciphertext_bytes))? {
        return Ok(None);
    }
    let request = EncapsulateKey {
        handle: session.wire_handle(public_key),
        mechanism: Some(parsed.wire),
        template: Some(template),
    };
    let answer = session.hsm().encapsulate_key(request);
    let reply = key_info::used(session, session.wire_handle(public_key), answer)?;
    ciphertext.write(&reply.ciphertext)?;
    Ok(Some(session.program_handle(reply.handle)))
}

/// C_DecapsulateKey.
pub(crate) fn decapsulate(
    session: &Session<'_>,
    given: &Mechanism<'_>,
    private_key: CK_OBJECT_HANDLE,
    template: Template<'_>,
    ciphertext: InputBuffer<'_>,
) -> Result<CK_OBJECT_HANDLE> {
    let parsed = offered(session.module, given, CKF_DECAPSULATE)?;
    let ciphertext = ciphertext.at_most(DATA_BYTES_MAX, CKR_WRAPPED_KEY_LEN_RANGE)?.to_vec();
    let template = admitted(session, template)?;
    key_info::usable(session, session.wire_handle(private_key), parsed.entry, CKF_DECAPSULATE)?;
    let request = DecapsulateKey {
        handle: session.wire_handle(private_key),
        mechanism: Some(parsed.wire),
        ciphertext,
        template: Some(template),
    };
    let answer = session.hsm().decapsulate_key(request);
    key_info::used(session, session.wire_handle(private_key), answer)
        .map(|it| session.program_handle(it))
}
