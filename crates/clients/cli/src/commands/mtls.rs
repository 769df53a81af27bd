//! `cluster mtls …`

use serde_json::{Value, json};
use strongroom_client::Call as _;
use strongroom_wire::message::{
    DeregisterTrustAnchor, RegisterTrustAnchor, SetMtlsEnforcement, TrustAnchor,
};

use super::Session;
use crate::error::{Error, Result};
use crate::grammar::{MtlsCommand, MtlsLevel};

pub(super) fn run(session: &mut Session, command: &MtlsCommand) -> Result<Value> {
    match command {
        MtlsCommand::RegisterTrustAnchor { path, .. } => {
            let certificate = super::files::certificates(path)?;
            let register = RegisterTrustAnchor { certificate };
            match session.register_trust_anchor(register)?.anchors.as_slice() {
                [anchor] => Ok(json!({ "trust_anchor": shown(anchor) })),
                _ => Err(Error::UnexpectedReply("RegisterTrustAnchor")),
            }
        }
        MtlsCommand::DeregisterTrustAnchor { certificate_reference: reference, .. } => {
            let deregister = DeregisterTrustAnchor { reference: *reference };
            session.deregister_trust_anchor(deregister)?;
            let message =
                format!("Trust anchor with reference 0x{reference:02x} deregistered successfully");
            Ok(json!({ "message": message }))
        }
        MtlsCommand::ListTrustAnchors => {
            let listed = session.trust_anchors()?;
            let listed: Vec<Value> = listed.anchors.iter().map(shown).collect();
            Ok(json!({ "trust_anchors": listed }))
        }
        MtlsCommand::GetEnforcement => {
            let listed = session.trust_anchors()?;
            let level = if listed.enforced { "cluster" } else { "none" };
            Ok(json!({ "mtls-enforcement-level": level }))
        }
        MtlsCommand::SetEnforcement { level, .. } => {
            let enforced = *level == MtlsLevel::Cluster;
            session.set_mtls_enforcement(SetMtlsEnforcement { enforced })?;
            let level = if enforced { "Cluster" } else { "None" };
            Ok(json!({ "message": format!("Mtls enforcement level set to {level} successfully") }))
        }
    }
}

fn shown(anchor: &TrustAnchor) -> Value {
    json!({
        "certificate-reference": format!("0x{:02x}", anchor.reference),
        "certificate": anchor.certificate,
        "cluster-coverage": "full"
    })
}
