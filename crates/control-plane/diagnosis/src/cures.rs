//! The cures that depend on more than one HSM's report.

use strongroom_description::GatewayKind;
use strongroom_files::escape::shell_quote;
use strongroom_planner::appliance_names;
use strongroom_protocols::message_kinds::{LockedUsers, lock_out_prefix};
use strongroom_provisioner::Error;
use strongroom_provisioner::directory::ClusterDir;
use strongroom_provisioner::service_health::{gateway_lock_out, locked_crypto_users};
use strongroom_region::gateway::LocalGateway;
use strongroom_wire::admin::StatusReply;
use strongroom_wire::cure::{Advice, CureContext, Procedure};
use strongroom_wire::health::{Problem, ProblemKind};
use strongroom_wire::message::{JoinPolicy, Operation, UnlockByKey};
use strongroom_wire::{advice, command};

/// What the directory and its best-informed HSM tell of the cluster.
pub(crate) fn context(cluster_dir: &ClusterDir, best: Option<&StatusReply>) -> CureContext {
    let mut context = cluster_dir.cure_context();
    let (Some(best), Ok(description)) = (best, cluster_dir.description()) else { return context };
    context.appliances = appliance_names(&description, best.appliance_rules());
    context.takes_appliances_only |=
        best.appliance_standing().is_some_and(|it| it.ordinary.is_empty());
    // The chart names each server POD.SERVICE.NAMESPACE.svc.DOMAIN.
    context.is_in_kubernetes =
        best.members.iter().any(|it| it.name.split('.').nth(3) == Some("svc"));
    context
}

/// Why an HSM does not respond. `replace` cures only a member, and needs a leader.
pub(crate) fn of_error(error: &Error, is_replaceable: bool) -> Advice {
    let Error::ServerEmpty { server, hsm_id, .. } = error else {
        // It may quote a server's refusal.
        return Advice::from_released(&error.to_string());
    };
    let cause = Error::ServerEmpty { server: server.clone(), hsm_id: hsm_id.clone(), cure: None };
    match is_replaceable {
        true => advice![format!("{cause}: run "), command!("replace {}", server)],
        false => cause.to_string().into(),
    }
}

/// A problem about locked users becomes one for each of them.
pub(crate) fn for_each_user(
    cluster_dir: &ClusterDir,
    status: &StatusReply,
    problem: Problem,
) -> Vec<Problem> {
    let messages: Vec<Advice> = match (problem.kind(), LockedUsers::of(&problem)) {
        (ProblemKind::CryptoUserLocked, _) => {
            let describe = |user: String| match gateway_of(cluster_dir, &user) {
                Some(kind) => gateway_lock_out(cluster_dir, kind).into(),
                None => lock_out("crypto user", &user, unlock_user(status, &user, "crypto-user")),
            };
            locked_crypto_users(cluster_dir, status).into_iter().map(describe).collect()
        }
        (ProblemKind::AdminLocked, _) if !status.locked_admins.is_empty() => {
            let names = status.locked_admins.iter().map(|admin| &admin.name);
            names.map(|name| lock_out("admin", name, unlock_admin(status, name))).collect()
        }
        (_, Some(LockedUsers { names, is_complete: true })) => names
            .iter()
            .map(|it| lock_out("auditor", it, unlock_user(status, it, "auditor")))
            .collect(),
        _ => return vec![problem],
    };
    messages.into_iter().map(|it| problem.with_message(it)).collect()
}

/// The problem of a cluster without a leader.
pub(crate) fn no_leader() -> Advice {
    advice![
        "the cluster has no leader, so it accepts no changes: start the stopped HSMs, and check that they reach one another on ",
        Procedure::PeerPort,
        ". If most are lost for good, ",
        command!("recover"),
        " continues without them",
    ]
}

/// A problem that renewing the owner's certificates ends.
pub(crate) fn by_renewal(kind: ProblemKind, cause: String) -> Problem {
    Problem::new(kind, advice![cause, ": run ", command!("renew")])
}

fn unlock_admin(status: &StatusReply, admin: &str) -> Advice {
    let (by_owner, name) = (advice!["run ", command!("unlock {}", admin)], shell_quote(admin));
    if status.level >= Operation::UnlockByKey(UnlockByKey::default()).spec().level {
        by_owner
            + format!(
                ", or with that admin's signing key `cloudhsm-cli user unlock --username {name} --sign-with KEY`"
            )
    } else if status.join_policy.is_some_and(|rule| rule.policy() == JoinPolicy::Quorum) {
        format!("have an admin set a new password with `cloudhsm-cli user change-password --username {name} --role admin`").into()
    } else {
        by_owner
    }
}

fn lock_out(role: &str, user: &str, cure: impl Into<Advice>) -> Advice {
    advice![format!("{}{user}: ", lock_out_prefix(role)), cure]
}

/// Without that option, the change would end the logins of the user's running programs. Log level 0 lacks it.
fn unlock_user(status: &StatusReply, user: &str, role: &str) -> String {
    let option = if status.level == 0 { "" } else { " --keep-previous none" };
    format!(
        "have an admin set its password again, the same or a new one, with `cloudhsm-cli user change-password --username {} --role {role}{option}`",
        shell_quote(user)
    )
}

/// The cluster's gateway that logs in as this user.
fn gateway_of(cluster_dir: &ClusterDir, user: &str) -> Option<GatewayKind> {
    let kind = GatewayKind::ALL.into_iter().find(|kind| kind.user() == user)?;
    let is_on_servers = cluster_dir.find().ok()??.gateway_kinds().any(|it| it == kind);
    (is_on_servers || LocalGateway { cluster_dir, kind }.should_run()).then_some(kind)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_locked_user_gets_a_complete_command() {
        let message = lock_out("crypto user", "alice, bob", "have an admin set a new password");
        let problem = Problem::new(ProblemKind::CryptoUserLocked, message);
        let status = StatusReply { problems: vec![problem.clone()], ..StatusReply::default() };
        let found = for_each_user(&ClusterDir::at("/region".as_ref()), &status, problem);
        assert_eq!(found.len(), 2);
        assert!(found[1].message.ends_with("change-password --username bob --role crypto-user`"));
    }
}
