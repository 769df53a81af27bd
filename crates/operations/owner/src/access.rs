//! Before a rotation's commit: lists every way in that the new kit does not replace.
//!
//! Somebody who is leaving may have added any of them. What can't be read is named, and does not stop the rotation: that
//! person must not be able to delay it.

use strongroom_description::GatewayKind;
use strongroom_files::escape;
use strongroom_planner::Observation;
use strongroom_planner::gateways::{known_generation, password_generation};
use strongroom_provisioner::driver;
use strongroom_provisioner::{Error, Progress, Result, usage};
use strongroom_vault::level::OWNER_RESETS_GATEWAY_USERS;
use strongroom_wire::cure;
use strongroom_wire::ownership::AccessList;

use crate::gateways::GatewayLogin;
use crate::{CommandEnvironment, OwnerSession};

/// Prints the list. On a terminal it asks whether to go on.
pub(crate) fn list(
    session: &OwnerSession,
    state: &Observation,
    environment: CommandEnvironment<'_>,
) {
    let CommandEnvironment { progress, records, .. } = environment;
    progress.line("These ways in outlive the rotation. Check that you know each:");
    let members = state.leader().map_or(&[][..], |it| &it.status.members);
    let servers = members.iter().map(|it| format!("{} ({})", it.name, it.hsm_id)).collect();
    let cure = format!(
        "an earlier copy of a disk works until {}",
        cure!(session.dir, "replace NAME --force")
    );
    print_section(progress, ("servers", &cure), Ok(servers));

    for server in state.unfinished().iter().flat_map(|it| it.not_joined(members)) {
        let name = escape::line(&server.name);
        progress.line(format_args!(
            "  ! {name} has not joined. If it is claimed, it stays under the old kit"
        ));
    }

    let kept = read_access_list(session, state);
    let section = |title_and_cure, entries: fn(&AccessList) -> &Vec<String>| {
        print_section(progress, title_and_cure, kept.as_ref().map(|it| entries(it).clone()));
    };
    section(("security domain", "`cloudhsm-cli cluster security-domain delete`"), |it| {
        &it.security_domains
    });
    section(("recovery keys", "`cloudhsm-cli cluster recovery-keys set` replaces them"), |it| {
        &it.recovery_keys
    });
    section(("admins", "`cloudhsm-cli user change-password`, or `user delete`"), |it| &it.admins);
    section(("issuers", "`cloudhsm-cli user issuer remove`"), |it| &it.issuers);
    section(("bindings", "`cloudhsm-cli user binding remove`"), |it| &it.bindings);

    // Listing the gateways' clients needs their users' logins, even in a dry run. No other dry run logs in.
    // Another copy of the directory may have added gateways.
    let leader = state.leader().map(|it| &it.status);
    let login = |kind: GatewayKind| {
        let has_user =
            leader.is_some_and(|it| it.gateway_users.iter().any(|it| it.name == kind.user()));
        let generation = leader.map_or(0, password_generation);
        match known_generation(state, kind) {
            0 if !has_user => None,
            // A wrong password would count towards the user's lock-out.
            known if known != 0 && known != generation => Some(Err(usage!(
                "the gateways' password is due to change: run {} first",
                cure!(session.dir, "renew")
            ))),
            _ => Some(GatewayLogin::new(session, kind, generation)),
        }
    };
    if let Some(login) = login(GatewayKind::Kms) {
        let keys = login.and_then(|it| records.access_keys(it));
        let cure = cure!(session.dir, "kms access-key delete ID");
        print_section(progress, ("access keys", &cure), keys.as_ref().cloned());
        progress.line(format_args!(
            "  role sessions: not listed; {} ends them all",
            cure!(session.dir, "kms role revoke-sessions")
        ));
    }
    if let Some(login) = login(GatewayKind::Kmip) {
        let clients = login.and_then(|it| records.kmip_clients(it));
        let cure = cure!(session.dir, "kmip client remove NAME");
        print_section(progress, ("KMIP clients", &cure), clients.as_ref().cloned());
    }
    progress.line(
        "  crypto users and auditors keep their passwords: `cloudhsm-cli user list` shows them",
    );
}

/// Asks the leader, or while that runs an older version, any member that can answer.
fn read_access_list(session: &OwnerSession, state: &Observation) -> Result<AccessList> {
    let mut failure = Error::Failed(
        "the servers run version 0.4.0; an admin can list this with `cloudhsm-cli`".to_owned(),
    );
    for member in state
        .leader()
        .into_iter()
        .chain(state.members())
        .filter(|it| it.status.level_known >= OWNER_RESETS_GATEWAY_USERS)
    {
        let hsm = state.description().hsm(&member.status.hsm_id)?;
        match driver::connect(&session.dir, hsm).and_then(|mut it| it.list_access()) {
            Ok(list) => return Ok(list),
            Err(error) => failure = error,
        }
    }
    Err(failure)
}

/// The entries are other people's text.
fn print_section(
    progress: &Progress,
    (title, cure): (&str, &str),
    entries: Result<Vec<String>, &Error>,
) {
    match entries {
        Ok(entries) if entries.is_empty() => progress.line(format_args!("  {title}: none")),
        Ok(entries) => {
            progress.line(format_args!("  {title} ({cure}):"));
            entries
                .iter()
                .for_each(|entry| progress.line(format_args!("    {}", escape::line(entry))));
        }
        Err(error) => progress.line(format_args!(
            "  {title}: ! COULD NOT BE READ: {}",
            escape::line(&error.to_string())
        )),
    }
}
