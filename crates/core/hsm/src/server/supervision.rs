//! Port 2224 of a server's HSM: what only the supervisor on its machine may ask.
//!
//! Any other provisioner is an operator, who must neither become admin nor see the uses of keys.

use strongroom_crypto::SecretBytes;
use strongroom_vault::level::KEEPS_DELETED_KEYS;
use strongroom_vault::lifecycle::LifecycleCommand;
use strongroom_vault::limits::KEEP_DELETED_SECONDS_DEFAULT;
use strongroom_vault::{Action, Command, Principal, Replicator as _};
use strongroom_wire::frame::FrameMessage as _;
use strongroom_wire::message::Request;
use strongroom_wire::refusal::RefusalKind;
use strongroom_wire::supervision::{
    ADMIN_PASSWORD_INFO, Activate, GATEWAY_PASSWORD_INFO, OpenGatewayPassword, OwnAuditLog,
    RESEAL_INFO, Reseal,
};

use crate::data_dir::seal;
use crate::hsm::{ClientComponents, Hsm, Member};
use crate::net::request_loop::MALFORMED_REQUEST;
use crate::server::refusal::{AdminRefusal, AdminResult};
use crate::service::propose;

/// Sets the first admin's password, and a server's default for deleted keys.
pub(super) fn activate(
    hsm: &Hsm,
    (member, service): (&Member, &ClientComponents),
    request: &Activate,
) -> AdminResult {
    let password = open(hsm, ADMIN_PASSWORD_INFO, &request.sealed_password)?;
    member.node.state().read().authorise(&Principal::System, &Action::Activate)?;
    let verifier = service.engine.verifier_for_supervisor(password.as_bytes())?;
    if member.node.state().read().level() >= KEEPS_DELETED_KEYS {
        let keep_seconds = KEEP_DELETED_SECONDS_DEFAULT;
        propose(&*member.node, LifecycleCommand::SetDeletionPolicy { keep_seconds }.into())?;
    }
    propose(&*member.node, Command::ActivateCluster { verifier })?;
    Ok(())
}

/// Seals this HSM's secrets anew.
pub(super) fn reseal(hsm: &Hsm, request: Reseal) -> AdminResult {
    let secret = open(hsm, RESEAL_INFO, &request.sealed_secret)?;
    let mut protection = crate::lock(&hsm.seal);
    *protection = seal::reseal::reseal(hsm.path(), &hsm.secrets, &protection, request, secret)?;
    Ok(())
}

/// Reads or prunes this HSM's audit log.
pub(super) fn own_audit_log(
    hsm: &Hsm,
    service: &ClientComponents,
    request: &OwnAuditLog,
) -> AdminResult<Vec<u8>> {
    check_supervised(hsm)?;
    let request = Request::from_payload(&request.request)
        .map_err(|_| AdminRefusal::invalid(MALFORMED_REQUEST))?;
    Ok(service.engine.audit_for_supervisor(request).to_payload())
}

/// Decrypts the password of this machine's KMS gateway.
pub(super) fn open_gateway_password(
    hsm: &Hsm,
    request: &OpenGatewayPassword,
) -> AdminResult<Vec<u8>> {
    open(hsm, GATEWAY_PASSWORD_INFO, &request.sealed_password).map(SecretBytes::into_plain)
}

pub(super) fn open(hsm: &Hsm, info: &[u8], sealed: &[u8]) -> AdminResult<SecretBytes> {
    check_supervised(hsm)?;
    hsm.open_sealed(info, sealed).ok_or_else(|| {
        AdminRefusal::invalid("cannot decrypt the password: it was sealed to another HSM")
    })
}

pub(super) fn check_supervised(hsm: &Hsm) -> AdminResult {
    if hsm.is_supervised() {
        return Ok(());
    }
    Err(AdminRefusal::new(
        RefusalKind::Forbidden,
        "only the HSM of a `strongroom server` answers this request",
    ))
}
