//! Fits the cure in a message to the way in which this cluster is run.
//!
//! An HSM or a server knows neither the operator's directory nor who has started it, and may be of an older version. So
//! the commands are completed here.

use strongroom_description::GatewayKind;
use strongroom_files::escape::shell_quote;
use strongroom_protocols::message_kinds::{LockedUsers, lock_out_prefix, with_gateway_cure};
use strongroom_provisioner::Error;
use strongroom_provisioner::directory::ClusterDir;
use strongroom_provisioner::driver::{DeploymentMode, OperatorCommands};
use strongroom_provisioner::service_health::{gateway_lock_out, locked_crypto_users};
use strongroom_region::gateway::LocalGateway;
use strongroom_wire::PORT_PEERS;
use strongroom_wire::admin::StatusReply;
use strongroom_wire::health::{Problem, ProblemKind};
use strongroom_wire::message::{JoinPolicy, Operation, UnlockByKey};

/// `doctor`'s cures where it does not know the cluster's directory.
pub(crate) const RENEW: &str = "have the owner run `strongroom renew`; without servers, it needs --key customerCA.key. \
                                Then copy customerCA.crt to the clients, or client.json if it contains the CA";
pub(crate) const ADD_HSM: &str = "add another HSM: `strongroom add SERVER`, `aws cloudhsmv2 create-hsm`, or `strongroom up --hsms 3`";

const EXPORT_AUDIT: &str = "run `strongroom audit export --archive DIR --prune`";
/// Commands that lack only `--dir`.
const COMMANDS: [&str; 12] = [
    "backup create",
    "confirm-clock",
    "down",
    "kit rotate --dry-run",
    "kit rotate --finish",
    "kms check-policies",
    "recover",
    "renew",
    "replace NAME --force",
    "status",
    "up",
    "upgrade --raise",
];

/// The message with a cure that works for this directory.
pub(crate) fn fit(cluster_dir: &ClusterDir, message: &str) -> String {
    let mut message = with_gateway_cure(message);
    for (general, fitting) in replacements(cluster_dir, &message) {
        message = message.replace(general, &fitting);
    }
    let option = cluster_dir.dir_option();
    COMMANDS.iter().fold(message, |message, command| {
        message
            .replace(&format!("`strongroom {command}`"), &format!("`strongroom {command}{option}`"))
    })
}

/// The same for the reason why an HSM does not respond.
pub(crate) fn fit_error(cluster_dir: &ClusterDir, error: &Error, is_replaceable: bool) -> String {
    match error {
        Error::ServerEmpty { server, hsm_id, .. } if !is_replaceable => {
            Error::ServerEmpty { server: server.clone(), hsm_id: hsm_id.clone(), cure: None }
                .to_string()
        }
        _ => fit(cluster_dir, &error.to_string()),
    }
}

/// The same for a message of an HSM. One about locked users becomes a message for each of them.
pub(crate) fn fit_to_hsm(
    cluster_dir: &ClusterDir,
    status: &StatusReply,
    problem: &Problem,
) -> Vec<String> {
    let (kind, message) = (problem.kind(), problem.message.as_str());
    if kind == ProblemKind::CryptoUserLocked {
        let describe = |user: String| match gateway_of(cluster_dir, &user) {
            Some(kind) => gateway_lock_out(cluster_dir, kind),
            None => lock_out("crypto user", &user, &unlock_user(status, &user, "crypto-user")),
        };
        return locked_crypto_users(cluster_dir, status).into_iter().map(describe).collect();
    }
    if kind == ProblemKind::NoLeader {
        return vec![no_leader(cluster_dir)];
    }
    if kind == ProblemKind::AdminLocked && !status.locked_admins.is_empty() {
        let names = status.locked_admins.iter().map(|admin| &admin.name);
        return names
            .map(|name| lock_out("admin", name, &unlock(cluster_dir, status, name)))
            .collect();
    }
    if let Some(auditors) = LockedUsers::of(problem).filter(|it| it.is_complete) {
        let describe =
            |name: &String| lock_out("auditor", name, &unlock_user(status, name, "auditor"));
        return auditors.names.iter().map(describe).collect();
    }
    if kind == ProblemKind::ClusterKeyUnsigned
        && cluster_dir.deployment() == DeploymentMode::Up
        && cluster_dir.customer_ca().key.exists()
        && let Some((cause, _)) = message.split_once("; ")
    {
        return vec![fit(cluster_dir, &format!("{cause}; `strongroom up` signs the new key"))];
    }
    if let Some(command) =
        message.strip_suffix('`').filter(|_| kind == ProblemKind::RemovalUnfinished)
    {
        return vec![format!("{command}{}`", cluster_dir.dir_option())];
    }
    if is_in_kubernetes(status) {
        let chart = "give the chart backup.s3.url or backup.existingClaim";
        let message = message.replace("start it with --backup-to", chart).replace(
            "start it with `ulimit -l unlimited` or LimitMEMLOCK=infinity",
            "give the nodes no swap, or encrypted swap",
        );
        return vec![fit(cluster_dir, &message)];
    }
    vec![fit(cluster_dir, message)]
}

/// The problem of a cluster without a leader.
pub(crate) fn no_leader(cluster_dir: &ClusterDir) -> String {
    format!(
        "the cluster has no leader, so it accepts no changes: start the stopped HSMs, and check that they reach one another on \
         {}. If most are lost for good, `strongroom recover{}` continues without them",
        peer_port(cluster_dir),
        cluster_dir.dir_option()
    )
}

/// The port between the HSMs, unless their offsets differ.
fn peer_port(cluster_dir: &ClusterDir) -> String {
    let hsms = cluster_dir.find().ok().flatten().map(|it| it.hsms).unwrap_or_default();
    let offset = hsms.first().map_or(0, |hsm| hsm.port_offset);
    if hsms.iter().any(|hsm| hsm.port_offset != offset) {
        return format!("the port that is {PORT_PEERS} plus each one's offset");
    }
    format!("port {}", PORT_PEERS.saturating_add(offset))
}

/// The command that renews the owner's certificates.
pub(crate) fn renew(cluster_dir: &ClusterDir) -> String {
    format!("run {}", OperatorCommands::of(cluster_dir).renew())
}

/// General cures, each with the one for this cluster.
fn replacements(cluster_dir: &ClusterDir, message: &str) -> Vec<(&'static str, String)> {
    let option = cluster_dir.dir_option();
    let mut all = Vec::new();
    if message.contains(RENEW) {
        let copy = "Then copy customerCA.crt to the clients, or client.json if it contains the CA";
        all.push((RENEW, format!("{}. {copy}", renew(cluster_dir))));
    }
    // A fitted port, such as 22250, may begin with the same digits.
    for (general, end) in [("port 2225 ", ' '), ("port 2225;", ';')] {
        if message.contains(general) {
            all.push((general, format!("{}{end}", peer_port(cluster_dir))));
        }
    }
    all.push((ADD_HSM, OperatorCommands::of(cluster_dir).add_hsms()));
    match cluster_dir.deployment() {
        DeploymentMode::Servers => {
            let prunes =
                "its server prunes it as soon as it can write its audit archive, so fix that error";
            all.push((EXPORT_AUDIT, prunes.to_owned()));
        }
        DeploymentMode::Up => {
            let archive =
                shell_quote(&cluster_dir.dir().join("audit-archive").display().to_string());
            let export =
                format!("run `strongroom audit export --archive {archive} --prune{option}`");
            all.extend([
                (EXPORT_AUDIT, export),
                ("set a new password, and restart the gateway with it", "run `strongroom up`".into()),
                (
                    "restart it with the new one",
                    "put the new one into its gateway.json, then run `strongroom down` and `strongroom up`".into(),
                ),
            ]);
        }
        DeploymentMode::ControlPlane => {}
    }
    all
}

fn unlock(cluster_dir: &ClusterDir, status: &StatusReply, admin: &str) -> String {
    let has_own_unlock =
        status.level >= Operation::UnlockByKey(UnlockByKey::default()).spec().level;
    if !has_own_unlock && status.join_policy.is_some_and(|rule| rule.policy() == JoinPolicy::Quorum)
    {
        return new_password(admin, "admin");
    }
    let by_key = format!(
        ", or with that admin's signing key `cloudhsm-cli user unlock --username {} --sign-with KEY`",
        shell_quote(admin)
    );
    format!(
        "run {}{}",
        OperatorCommands::of(cluster_dir).unlock_admin(admin),
        if has_own_unlock { &by_key } else { "" }
    )
}

fn lock_out(role: &str, user: &str, cure: &str) -> String {
    format!("{}{user}: {cure}", lock_out_prefix(role))
}

/// Without that option, the change would end the logins of the user's running programs. Log level 0 lacks it.
fn unlock_user(status: &StatusReply, user: &str, role: &str) -> String {
    let option = if status.level == 0 { "" } else { " --keep-previous none" };
    format!(
        "have an admin set its password again, the same or a new one, with `cloudhsm-cli user change-password --username {} --role {role}{option}`",
        shell_quote(user)
    )
}

fn new_password(user: &str, role: &str) -> String {
    format!(
        "have an admin set a new password with `cloudhsm-cli user change-password --username {} --role {role}`",
        shell_quote(user)
    )
}

/// The cluster's gateway that logs in as this user.
fn gateway_of(cluster_dir: &ClusterDir, user: &str) -> Option<GatewayKind> {
    let kind = GatewayKind::ALL.into_iter().find(|kind| kind.user() == user)?;
    let is_on_servers = cluster_dir.find().ok()??.gateway_kinds().any(|it| it == kind);
    (is_on_servers || LocalGateway { cluster_dir, kind }.should_run()).then_some(kind)
}

/// The chart names each server POD.SERVICE.NAMESPACE.svc.DOMAIN.
fn is_in_kubernetes(status: &StatusReply) -> bool {
    status.members.iter().any(|member| member.name.split('.').nth(3) == Some("svc"))
}

#[cfg(test)]
mod tests {
    use strongroom_wire::admin::MemberStatus;

    use super::*;

    #[test]
    fn commands_get_the_directory_once() {
        let cluster_dir = ClusterDir::at("/my region".as_ref());
        let fitted = fit(&cluster_dir, "run `strongroom confirm-clock`");
        assert_eq!(fitted, "run `strongroom confirm-clock --dir '/my region'`");
        assert_eq!(fit(&cluster_dir, &fitted), fitted);
    }

    #[test]
    fn each_locked_user_gets_a_complete_command() {
        let message = lock_out("crypto user", "alice, bob", "have an admin set a new password");
        let problems = vec![Problem::new(ProblemKind::CryptoUserLocked, message)];
        let status = StatusReply { problems, ..StatusReply::default() };
        let fitted = fit_to_hsm(&ClusterDir::at("/region".as_ref()), &status, &status.problems[0]);
        assert_eq!(fitted.len(), 2);
        assert!(fitted[1].ends_with("change-password --username bob --role crypto-user`"));
    }

    #[test]
    fn pods_get_the_charts_values() {
        let name = "strongroom-0.strongroom.hsm.svc.cluster.local".to_owned();
        let members = vec![MemberStatus { name, ..MemberStatus::default() }];
        let status = StatusReply { members, ..StatusReply::default() };
        let fitted = fit_to_hsm(
            &ClusterDir::at("/region".as_ref()),
            &status,
            &Problem::new(ProblemKind::BackupsOnOwnDisk, "start it with --backup-to"),
        );
        assert!(fitted[0].contains("backup.s3.url"));
    }
}
