//! Somebody who has had the kit and the admin's password, and keeps what they can before a rotation.

use strongroom_description::GatewayKind;
use strongroom_vault::level::RECHECKS_OWNER;
use strongroom_vault::{Command, OwnerId};
use strongroom_wire::message::{self, Operation, QuorumService, Role};

use super::executor::propose;
use super::site::{Kit, Site};
use super::users::{self, KEY_USER};
use crate::client::Client;
use crate::credentials::Credential;
use crate::random::SeededRng;
use crate::workload::password;

const GATEWAY: GatewayKind = GatewayKind::Kms;
const OWN_PASSWORD: &str = "the leaver's own";

/// The ways in that a leaver has.
pub(super) struct DepartingHolder {
    /// As the gateways' user.
    login: Option<Client>,
    passwords: [String; 2],
    login_key: Option<Credential>,
    /// For a request that the old kit has signed, and that is still on its way.
    owner: Option<OwnerId>,
}

impl DepartingHolder {
    /// Logs in, and perhaps puts obstacles in the rotation's way.
    pub(super) fn prepare(site: &Site, kit: Kit, rng: &mut SeededRng) -> Self {
        let known = kit.gateway_password(site.read(|state| state.generation()).unwrap_or_default());
        let mut login = users::gateway(site, GATEWAY, &known).ok();
        if let Some(client) = login.as_mut().filter(|_| rng.chance(200)) {
            let _ = users::call(client, &|| users::change_password(GATEWAY, OWN_PASSWORD));
            login = users::gateway(site, GATEWAY, OWN_PASSWORD).ok();
        }
        let mut login_key = None;
        if let Ok(mut admin) = users::admin(site) {
            let key = Credential::generate_key();
            let is_bound = rng.chance(300)
                && users::call(&mut admin, &|| {
                    Operation::AddBinding(key.binding_request(KEY_USER, 600))
                })
                .is_ok();
            login_key = is_bound.then_some(key);
            if rng.chance(400) {
                let _ = users::call(&mut admin, &|| {
                    users::create_user("second", Role::Admin, &password(0))
                });
                let quorum =
                    message::SetQuorumValue { service: QuorumService::User.into(), value: 2 };
                let is_set = users::call(&mut admin, &|| Operation::SetQuorumValue(quorum)).is_ok();
                site.world.trace.note(format_args!("the user quorum is set: {is_set}"));
            }
        }
        if rng.chance(400) {
            lock_gateway_user(site);
        }
        let owner = site
            .read(|state| (state.level() >= RECHECKS_OWNER).then(|| state.owner_id()))
            .flatten();
        Self { login, passwords: [known, OWN_PASSWORD.to_owned()], login_key, owner }
    }

    /// After a finished rotation: nothing may work that the command has not listed.
    pub(super) fn check(self, site: &Site) {
        let problem = |what: &str| site.world.history.problem(format!("after a rotation, {what}"));
        let list_users = || Operation::ListUsers(message::ListUsers::default());
        let change = || users::change_password(GATEWAY, OWN_PASSWORD);
        if self.login.is_some_and(|mut it| {
            users::call(&mut it, &list_users).is_ok() && users::call(&mut it, &change).is_ok()
        }) {
            problem("an earlier login of the gateways goes on");
        }
        if self.passwords.iter().any(|it| users::gateway(site, GATEWAY, it).is_ok()) {
            problem("an earlier password of the gateways works");
        }
        let listed = site.lock().listed_access.take().unwrap_or_default();
        if let Some(key) = self.login_key
            && site.client().log_in_by_proof(&|statement| key.proof(0, statement)).status()
                == Some(0)
            && listed.bindings.is_empty()
        {
            problem("a login key works that was not listed");
        }
        if users::admin(site).is_ok() && !listed.admins.iter().any(|it| it == "admin") {
            problem("an admin's password works that was not listed");
        }
        let node = site.world.hsms().iter().find_map(|it| Some(it.running()?.node));
        if let (Some(owner), Some(node), Ok(reset)) =
            (self.owner, node, users::reset_command(site, GATEWAY, OWN_PASSWORD))
            && propose(&node, Command::OwnerSigned { owner, command: reset.into() }).is_ok()
        {
            problem("a request of the old kit is applied");
        }
    }
}

/// Anybody can do this.
pub(super) fn lock_gateway_user(site: &Site) {
    site.world.trace.note("somebody locks the gateways' user");
    for _ in 0..strongroom_vault::limits::LOGIN_FAILURES_MAX {
        let _ = users::gateway(site, GATEWAY, "a wrong password");
    }
}
