//! Logins without a password: token issuers, bindings and the gateways' keys.

use strongroom_vault::trust::{
    GATEWAY_USERS, IssuerKey, LoginBinding, TokenIssuer, TrustChange, VerifiedBinding,
};
use strongroom_vault::{Actor, Command, LoginId, Role};

use super::{History, verifier};

/// Leaves an issuer, bindings of a subject and of a gateway's key, and logins through a binding.
pub(super) fn history() -> History {
    let (mut history, admin, _) = History::at_newest_level();
    let issuer = history.issuers(admin);
    history.bindings(admin, issuer);
    let name = GATEWAY_USERS[0];
    history.must(
        Actor::System,
        Command::ResetGatewayUser { name: name.to_owned(), epoch: 0, verifier: verifier() },
    );
    let gateway = history.login(name, Role::CryptoUser);
    let key = LoginBinding { node: 1, public_key: vec![6; 44], ..Default::default() };
    history.change_trust(gateway, TrustChange::EnrolGatewayKey(key));
    history
}

impl History {
    /// Returns the entry's index, which is the id of a new issuer or binding.
    #[track_caller]
    fn change_trust(&mut self, actor: Actor, change: TrustChange) -> u64 {
        self.must(actor, Command::ChangeTrust { change: change.into() });
        self.state.applied().0
    }

    /// Returns the id of the issuer that stays.
    fn issuers(&mut self, admin: Actor) -> u64 {
        let issuer = |name: &str| TokenIssuer {
            name: name.to_owned(),
            url: "https://issuer.example".to_owned(),
            audience: "strongroom".to_owned(),
            jwks_url: "https://issuer.example/keys".to_owned(),
            ..Default::default()
        };
        self.change_trust(admin, TrustChange::SetIssuer(issuer("old")));
        self.change_trust(admin, TrustChange::RemoveIssuer("old".to_owned()));
        let id = self.change_trust(admin, TrustChange::SetIssuer(issuer("ci")));
        let key = IssuerKey {
            id: "1".to_owned(),
            point: vec![4; 65],
            algorithm: "ES256".to_owned(),
            ..Default::default()
        };
        let fetched = TokenIssuer { id, version: id, keys: vec![key], ..Default::default() };
        self.change_trust(Actor::System, TrustChange::SetFetchedKeys(fetched));
        id
    }

    fn bindings(&mut self, admin: Actor, issuer: u64) {
        let user = self.user("bob").0.0;
        let by_key = LoginBinding { user, public_key: vec![5; 44], ..Default::default() };
        let removed = self.change_trust(admin, TrustChange::AddBinding(by_key));
        self.change_trust(admin, TrustChange::RemoveBinding(removed));
        let subject = |tag| format!("repo:owner/name:ref:refs/tags/{tag}");
        let by_subject = LoginBinding {
            user,
            issuer,
            subject: subject("v*"),
            max_age_seconds: 60,
            ..Default::default()
        };
        let binding = self.change_trust(admin, TrustChange::AddBinding(by_subject));
        self.change_trust(admin, TrustChange::DisablePassword(user));
        self.change_trust(
            admin,
            TrustChange::SetCap(strongroom_vault::trust::UserCap { user, percent: 50 }),
        );
        let verified =
            VerifiedBinding { binding, issuer_version: binding, time_ms: self.state.time_ms() };
        for (actor, adopted) in
            [(Actor::Anonymous, None), (Actor::System, Some(LoginId(LoginId::CUT_OFF_BIT | 1)))]
        {
            self.must(
                actor,
                Command::OpenWorkloadLogin {
                    verified,
                    client_key: [9; 32],
                    adopted,
                    token_subject: subject("v1"),
                },
            );
        }
    }
}
