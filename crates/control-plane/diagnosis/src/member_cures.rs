//! What to do about an HSM that is no working member, if its error does not say. All these commands need a leader.

use strongroom_description::HsmDescription;
use strongroom_files::escape::shell_quote;
use strongroom_planner::{can_give_receipt, mismatches, with_outdated_membership};
use strongroom_protocols::server::ServerRequest;
use strongroom_provisioner::directory::ClusterDir;
use strongroom_provisioner::driver::{DeploymentMode, ServerClient};
use strongroom_provisioner::{Error, Result};
use strongroom_wire::admin::{HsmState, StatusReply};
use strongroom_wire::health::{Problem, ProblemKind};
use strongroom_wire::message::MemberRole;
use strongroom_wire::ownership::{CommandKind, UnfinishedCommand};
use strongroom_wire::refusal::RefusalKind;

/// The owner's commands that the cluster has a record of, and whose work is not done.
pub(crate) fn unfinished_commands(cluster_dir: &ClusterDir, best: &StatusReply) -> Vec<Problem> {
    let option = cluster_dir.dir_option();
    if best.state() == HsmState::Waiting && cluster_dir.deployment() == DeploymentMode::Servers {
        let message = "no server that responds has a cluster: if `strongroom init` or `restore` was interrupted, repeat it";
        return vec![Problem::new(ProblemKind::CommandUnfinished, message)];
    }
    let records = best
        .ownership
        .iter()
        .flat_map(|it| &it.unfinished)
        .filter(|it| !it.is_complete(&best.members));
    let describe = |record: &UnfinishedCommand| {
        let absent = record.not_joined(&best.members).next();
        let give_up = absent.filter(|_| record.kind() == CommandKind::Members).map(|it| {
            format!(
                ", or give the new server up: `strongroom leave {} --force{option}`",
                shell_quote(&it.name)
            )
        });
        let message = format!(
            "a command is unfinished, or still running: with the recovery kit, run `strongroom {}{option}`{}",
            record.text,
            give_up.unwrap_or_default()
        );
        Problem::new(ProblemKind::CommandUnfinished, message)
    };
    records.map(describe).collect()
}

/// One HSM of the directory, as it and the leader see it.
pub(crate) struct MemberState<'a> {
    pub cluster_dir: &'a ClusterDir,
    pub hsm: &'a HsmDescription,
    pub status: &'a Result<StatusReply>,
    /// The role that the leader lists for it.
    pub role: Option<MemberRole>,
    /// The status of the member that knows most.
    pub best: &'a StatusReply,
}

impl MemberState<'_> {
    /// Its problem, with the command that cures it.
    pub(crate) fn cure(&self) -> Option<Problem> {
        match self.cluster_dir.deployment() {
            DeploymentMode::Up => self.cure_by_up(),
            DeploymentMode::Servers => self.mismatch().or_else(|| self.cure_by_owner()),
            // It needs no command.
            DeploymentMode::ControlPlane => None,
        }
    }

    fn state(&self) -> Option<HsmState> {
        self.status.as_ref().ok().map(StatusReply::state)
    }

    /// A member's first role is that of a learner, before it has any data.
    fn is_joining(&self) -> bool {
        self.state() == Some(HsmState::Waiting)
            && self.role.is_none_or(|it| it == MemberRole::Learner)
    }

    fn has_joined(&self) -> bool {
        self.hsm.server.as_ref().is_some_and(|server| server.has_joined)
    }

    /// The end of the advice for an unfinished removal, if the HSM can't confirm that it has destroyed its secrets.
    fn forced_removal_advice(&self) -> String {
        let responds = self.status.as_ref().is_ok_and(can_give_receipt);
        if responds || self.role.is_none() || !self.hsm.leaves_cleanly() {
            return String::new();
        }
        let (name, option) = (self.hsm.name(), self.cluster_dir.dir_option());
        let name = shell_quote(&name);
        // `leave` would drop the successor.
        let has_successor = self.hsm.leaving.as_ref().is_some_and(|it| it.successor.is_some());
        let verb = if has_successor { "replace" } else { "leave" };
        format!(". If it is lost or has no data, run `strongroom {verb} {name} --force{option}`")
    }

    fn cure_by_up(&self) -> Option<Problem> {
        let Self { cluster_dir, hsm, .. } = self;
        let (id, option) = (&hsm.hsm_id, cluster_dir.dir_option());
        let unfinished = |kind| {
            let forced = self.forced_removal_advice();
            let message =
                format!("{id} is yet to join or leave: run `strongroom up{option}`{forced}");
            Problem::new(kind, message)
        };
        let cause = match self.state() {
            _ if self.is_joining() => return Some(unfinished(ProblemKind::JoinUnfinished)),
            _ if hsm.leaving.is_some() => return Some(unfinished(ProblemKind::RemovalUnfinished)),
            Some(HsmState::Waiting) => "has lost its data",
            Some(HsmState::Retired) if self.role.is_none() => "is not a member",
            None if cluster_dir.zeroised_record(hsm).exists() => "is zeroised",
            _ => return None,
        };
        let message = format!("{id} {cause}: run `strongroom replace {id}{option}`");
        Some(Problem::new(ProblemKind::HsmDataLost, message))
    }

    /// Whether the server does not fit the cluster at all.
    fn mismatch(&self) -> Option<Problem> {
        let Self { cluster_dir, hsm, .. } = self;
        if self.has_joined() && self.role.is_none() && hsm.leaving.is_none() {
            let message = mismatches::unlisted_server(hsm, &cluster_dir.dir_option());
            return Some(Problem::new(ProblemKind::DirectoryOutdated, message));
        }
        let message = mismatches::too_old(
            hsm,
            self.status.as_ref().ok()?,
            self.best.level,
            &cluster_dir.dir_option(),
        )?;
        Some(Problem::new(ProblemKind::VersionTooOld, message))
    }

    fn cure_by_owner(&self) -> Option<Problem> {
        let (name, option) = (self.hsm.location()?, self.cluster_dir.dir_option());
        let command =
            |verb| format!("`strongroom {verb} {}{option}`", shell_quote(&name.to_string()));
        let (add, leave, replace) = (command("add"), command("leave"), command("replace"));
        let forced = self.forced_removal_advice();
        let (kind, message) = match self.status {
            _ if self.hsm.leaving.is_some() => (
                ProblemKind::RemovalUnfinished,
                format!("the removal of {name} is not finished: run {leave}{forced}"),
            ),
            _ if self.is_joining() || !self.has_joined() => (
                ProblemKind::JoinUnfinished,
                format!("{name} has not joined the cluster yet: run {add}"),
            ),
            Ok(status) if status.state() == HsmState::Waiting => (
                ProblemKind::HsmDataLost,
                format!("the HSM of {name} has lost its data: run {replace}"),
            ),
            // Its own problem has the cure.
            Ok(status) if status.ahead_by > 0 => return None,
            Ok(status) if !with_outdated_membership(&[self.best, status]).is_empty() => (
                ProblemKind::MemberListOutdated,
                format!(
                    "{name} was away while all the members that it knows were replaced: run {add}"
                ),
            ),
            Err(Error::ServerUnreachable { .. }) => (
                ProblemKind::ServerUnreachable,
                format!(
                    "if {name} is lost for good, set up a new server under that name, and run {replace}"
                ),
            ),
            Err(Error::Server { kind: RefusalKind::HsmStart, .. }) if self.is_zeroised_server() => {
                (ProblemKind::HsmDataLost, format!("the HSM of {name} is zeroised: run {replace}"))
            }
            Err(Error::Server { kind: RefusalKind::HsmStart, .. }) => (
                ProblemKind::HsmDown,
                format!("if the data of {name}'s HSM is damaged, run {replace}"),
            ),
            _ => return None,
        };
        Some(Problem::new(kind, message))
    }

    fn is_zeroised_server(&self) -> bool {
        let describe =
            |server: ServerClient<'_>| server.open()?.call_for_info(&ServerRequest::Describe);
        let info = ServerClient::of(self.cluster_dir, self.hsm).map(describe);
        matches!(info, Some(Ok(info)) if info.zeroised.is_some())
    }
}
