//! Seeds for logins by token and by key, and for the issuers and bindings behind them.

use strongroom_wire::message::*;

use crate::targets::tokens::{KEY_SET, TOKEN};
use crate::{certificates, fixed};

/// An admin can add the issuer and the bindings. No login succeeds: the token has expired, and the signature is wrong.
/// `RenewLogin` and `AssumeKmsRole` end before they read their token, which has the target `login-token`.
pub(super) fn operations() -> Vec<Operation> {
    let public_key = || certificates::public_key(fixed::CLUSTER);
    let (user, role) = (|| "alice".to_owned(), Role::CryptoUser.into());
    let by_subject = |kms_role: &str| {
        Operation::AddBinding(AddBinding {
            user: user(),
            role,
            issuer: "ci".into(),
            subject: "s".into(),
            kms_role: kms_role.into(),
            ..AddBinding::default()
        })
    };
    let proof = |token: &str, public_key, signature| {
        Some(WorkloadProof { token: token.into(), public_key, signature })
    };
    let login = |proof| {
        Operation::WorkloadLogin(WorkloadLogin {
            proof,
            client_public_key: vec![5; 32],
            role,
            only_in_touch: false,
        })
    };
    vec![
        Operation::SetIssuer(SetIssuer {
            name: "ci".into(),
            url: "i".into(),
            audience: "hsm".into(),
            keys: KEY_SET.into(),
            ..SetIssuer::default()
        }),
        by_subject(""),
        by_subject("deploy"),
        Operation::AddBinding(AddBinding {
            user: user(),
            role,
            public_key: public_key(),
            max_age_seconds: 3600,
            ..AddBinding::default()
        }),
        Operation::LoginTrust(LoginTrust {}),
        login(proof(TOKEN, Vec::new(), Vec::new())),
        login(proof("", public_key(), vec![1; 70])),
        Operation::RenewLogin(RenewLogin { proof: proof(TOKEN, Vec::new(), Vec::new()) }),
        Operation::AssumeKmsRole(AssumeKmsRole { token: TOKEN.into(), kms_role: "deploy".into() }),
        Operation::EnrolGatewayKey(EnrolGatewayKey {
            hsm_id: "hsm-2345abcdefg".into(),
            public_key: public_key(),
            signature: vec![1; 70],
        }),
        Operation::SetUserCap(strongroom_wire::message::SetUserCap { user: user(), percent: 50 }),
        Operation::DisablePassword(DisablePassword { user: user(), role }),
        Operation::RemoveBinding(RemoveBinding { id: 1 }),
        Operation::RemoveIssuer(RemoveIssuer { name: "ci".into() }),
    ]
}
