//! What must hold while commands run, and after they have succeeded.

use std::collections::BTreeMap;

use strongroom_description::GatewayKind;
use strongroom_engine::{gateway_users, rotated_backup_key};
use strongroom_vault::State;
use strongroom_vault::level::OWNER_RESETS_GATEWAY_USERS;

use super::observer::ownership;
use super::site::{Kit, Site};
use super::users;
use crate::mutant::Mutant;

/// Whether an HSM would seal a backup to the kit that the cluster obeys.
pub(super) fn can_back_up(site: &Site) -> bool {
    let needs_certificate = site.world.mutant() == Some(Mutant::BackupNeedsCertificate);
    let has_recipient = |state: &State| {
        let kit = Kit::of(state).map(Kit::bytes);
        state.cluster_certificate() == kit.as_deref()
            || (!needs_certificate && rotated_backup_key(state, ownership(state)) == kit)
    };
    site.read(has_recipient) == Some(true)
}

/// After the last command of a task has succeeded, nothing is left to do. Returns what is.
pub(super) fn unfinished_work(site: &Site, directory: usize) -> Vec<String> {
    let mut found = Vec::new();
    let mut expect =
        |holds: bool, problem: &str| found.extend((!holds).then(|| problem.to_owned()));
    let Some((Some(kit), generation)) = site.read(|state| (Kit::of(state), state.generation()))
    else {
        return vec!["no HSM with an owner runs".to_owned()];
    };
    site.read(|state| {
        let is_signed =
            state.cluster_certificate() == Some(&kit.bytes()) && !state.cluster_key_compromised();
        expect(is_signed, "the cluster's key is not signed");
        expect(ownership(state).unfinished.is_empty(), "a command is recorded as unfinished");
        expect(ownership(state).former_identity.is_none(), "clients of the former kit are served");
        // Servers of version 0.4.0 do not report them.
        let has_old_logins = state.level_known() >= OWNER_RESETS_GATEWAY_USERS
            && gateway_users(state).iter().any(|it| it.has_old_logins);
        expect(!has_old_logins, "old logins of the gateways go on");
    });
    let members = site.members();
    for (name, hsm_id) in &members {
        let claim =
            site.server(name).claim.filter(|it| it.hsm_id() == *hsm_id && it.node().is_some());
        expect(claim.is_some(), "a member does not run");
        let is_current =
            claim.is_none_or(|it| it.gateways.iter().any(|it| it.generation == generation));
        expect(is_current, "a gateway lacks the present password");
    }
    expect(
        users::gateway(site, GatewayKind::Kms, &kit.gateway_password(generation)).is_ok(),
        "the gateways can't log in",
    );
    let directory = site.lock().directories[directory].clone();
    let described: BTreeMap<_, _> = directory
        .description
        .iter()
        .flat_map(|it| &it.hsms)
        .map(|it| (it.name(), it.hsm_id.clone()))
        .collect();
    expect(described == members, "the directory has other servers than the cluster");
    let (servers, pinned) = directory.client_config.unwrap_or_default();
    let configured: BTreeMap<_, _> = servers.into_iter().map(|it| (it.place, it.hsm_id)).collect();
    expect((&configured, pinned) == (&members, generation), "client.json is out of date");
    found
}
