//! Port 2224 of a server's HSM: what only the supervisor on its machine may ask.
//!
//! Any other provisioner is an operator, who must neither become admin nor see the uses of keys.

use prost::Message as _;
use strongroom_crypto::SecretBytes;
use strongroom_wire::message::Request;
use strongroom_wire::supervision::{
    ADMIN_PASSWORD_INFO, Activate, GATEWAY_PASSWORD_INFO, OpenGatewayPassword, OwnAuditLog,
};

use crate::hsm::{ClientComponents, Hsm};
use crate::net::request_loop::MALFORMED_REQUEST;

/// Sets the first admin's password.
pub(super) fn activate(
    hsm: &Hsm,
    service: &ClientComponents,
    request: &Activate,
) -> Result<(), String> {
    let password = open(hsm, ADMIN_PASSWORD_INFO, &request.sealed_password)?;
    service.engine.activate_for_supervisor(password.as_bytes()).map_err(|e| e.to_string())
}

/// Reads or prunes this HSM's audit log.
pub(super) fn own_audit_log(
    hsm: &Hsm,
    service: &ClientComponents,
    request: &OwnAuditLog,
) -> Result<Vec<u8>, String> {
    check_supervised(hsm)?;
    let request = Request::decode(request.request.as_slice()).map_err(|_| MALFORMED_REQUEST)?;
    Ok(service.engine.audit_for_supervisor(request).encode_to_vec())
}

/// Decrypts the password of this machine's KMS gateway.
pub(super) fn open_gateway_password(
    hsm: &Hsm,
    request: &OpenGatewayPassword,
) -> Result<Vec<u8>, String> {
    open(hsm, GATEWAY_PASSWORD_INFO, &request.sealed_password).map(SecretBytes::into_plain)
}

pub(super) fn open(hsm: &Hsm, info: &[u8], sealed: &[u8]) -> Result<SecretBytes, String> {
    check_supervised(hsm)?;
    hsm.open_sealed(info, sealed)
        .ok_or_else(|| "cannot decrypt the password: it was sealed to another HSM".to_owned())
}

pub(super) fn check_supervised(hsm: &Hsm) -> Result<(), String> {
    if hsm.is_supervised() {
        return Ok(());
    }
    Err("only the HSM of a `strongroom server` answers this request".to_owned())
}
