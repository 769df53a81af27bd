//! What to do about an HSM that is no working member, if its error does not say. All these commands need a leader.

use strongroom_description::HsmDescription;
use strongroom_planner::{can_give_receipt, mismatches, with_outdated_membership};
use strongroom_protocols::server::ServerRequest;
use strongroom_provisioner::directory::ClusterDir;
use strongroom_provisioner::driver::ServerClient;
use strongroom_provisioner::{Error, Result};
use strongroom_wire::admin::{HsmState, StatusReply};
use strongroom_wire::cure::{Advice, Cure, DeploymentMode};
use strongroom_wire::health::{Problem, ProblemKind};
use strongroom_wire::message::MemberRole;
use strongroom_wire::ownership::{CommandKind, UnfinishedCommand};
use strongroom_wire::refusal::RefusalKind;
use strongroom_wire::{advice, command};

/// The owner's commands that the cluster has a record of, and whose work is not done.
pub(crate) fn unfinished_commands(cluster_dir: &ClusterDir, best: &StatusReply) -> Vec<Problem> {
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
            advice![", or give the new server up: ", command!("leave {} --force", it.name)]
        });
        let new = record.joining.first().filter(|_| record.leaving.is_some() && !record.distrusted);
        let give_up = give_up
            .or_else(|| Some(advice![", or keep the old server: ", command!("add {}", new?.name)]));
        let message = advice![
            "a command is unfinished, or still running: with the recovery kit, run ",
            Cure::from_words(&record.text),
            give_up.unwrap_or_default(),
        ];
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
    fn forced_removal_advice(&self) -> Advice {
        let responds = self.status.as_ref().is_ok_and(can_give_receipt);
        if responds || self.role.is_none() || !self.hsm.leaves_cleanly() {
            return Advice::default();
        }
        // `leave` would drop the successor.
        let command = match self.hsm.leaving.as_ref().is_some_and(|it| it.successor.is_some()) {
            true => command!("replace {} --force", self.hsm.name()),
            false => command!("leave {} --force", self.hsm.name()),
        };
        advice![". If it is lost or has no data, run ", command]
    }

    fn cure_by_up(&self) -> Option<Problem> {
        let (Self { cluster_dir, hsm, .. }, id) = (self, &self.hsm.hsm_id);
        let unfinished = |kind| {
            let cause = format!("{id} is yet to join or leave: run ");
            Problem::new(kind, advice![cause, command!("up"), self.forced_removal_advice()])
        };
        let cause = match self.state() {
            _ if self.is_joining() => return Some(unfinished(ProblemKind::JoinUnfinished)),
            _ if hsm.leaving.is_some() => return Some(unfinished(ProblemKind::RemovalUnfinished)),
            Some(HsmState::Waiting) => "has lost its data",
            Some(HsmState::Retired) if self.role.is_none() => "is not a member",
            None if cluster_dir.zeroised_record(hsm).exists() => "is zeroised",
            _ => return None,
        };
        let message = advice![format!("{id} {cause}: run "), command!("replace {}", id)];
        Some(Problem::new(ProblemKind::HsmDataLost, message))
    }

    /// Whether the server does not fit the cluster at all.
    fn mismatch(&self) -> Option<Problem> {
        let hsm = self.hsm;
        if self.has_joined() && self.role.is_none() && hsm.leaving.is_none() {
            let message = mismatches::unlisted_server(hsm);
            return Some(Problem::new(ProblemKind::DirectoryOutdated, message));
        }
        let message = mismatches::too_old(hsm, self.status.as_ref().ok()?, self.best.level)?;
        Some(Problem::new(ProblemKind::VersionTooOld, message))
    }

    fn cure_by_owner(&self) -> Option<Problem> {
        let name = self.hsm.location()?;
        let (add, replace) = (command!("add {}", name), command!("replace {}", name));
        let (kind, cause, cure) = match self.status {
            _ if self.hsm.leaving.is_some() => {
                let cause = format!("the removal of {name} is not finished: run ");
                let message =
                    advice![cause, command!("leave {}", name), self.forced_removal_advice()];
                return Some(Problem::new(ProblemKind::RemovalUnfinished, message));
            }
            _ if self.is_joining() || !self.has_joined() => (
                ProblemKind::JoinUnfinished,
                format!("{name} has not joined the cluster yet:"),
                add,
            ),
            Ok(status) if status.state() == HsmState::Waiting => {
                (ProblemKind::HsmDataLost, format!("the HSM of {name} has lost its data:"), replace)
            }
            // Its own problem has the cure.
            Ok(status) if status.ahead_by > 0 => return None,
            Ok(status) if !with_outdated_membership(&[self.best, status]).is_empty() => (
                ProblemKind::MemberListOutdated,
                format!("{name} was away while all the members that it knows were replaced:"),
                add,
            ),
            Err(Error::ServerUnreachable { .. }) => (
                ProblemKind::ServerUnreachable,
                format!("if {name} is lost for good, set up a new server under that name, and"),
                replace,
            ),
            Err(Error::Server { kind: RefusalKind::HsmStart, .. }) if self.is_zeroised_server() => {
                (ProblemKind::HsmDataLost, format!("the HSM of {name} is zeroised:"), replace)
            }
            Err(Error::Server { kind: RefusalKind::HsmStart, .. }) => {
                (ProblemKind::HsmDown, format!("if the data of {name}'s HSM is damaged,"), replace)
            }
            _ => return None,
        };
        Some(Problem::new(kind, advice![cause, " run ", cure]))
    }

    fn is_zeroised_server(&self) -> bool {
        let describe =
            |server: ServerClient<'_>| server.open()?.call_for_info(&ServerRequest::Describe);
        let info = ServerClient::of(self.cluster_dir, self.hsm).map(describe);
        matches!(info, Some(Ok(info)) if info.zeroised.is_some())
    }
}
