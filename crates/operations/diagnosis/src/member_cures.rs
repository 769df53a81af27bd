//! What to do about an HSM that is no working member, if its error does not say. All these commands need a leader.

use strongroom_provisioner::directory::{ClusterDir, HsmDescription, shell_quote};
use strongroom_provisioner::driver::server_protocol::ServerRequest;
use strongroom_provisioner::driver::{DeploymentMode, ServerClient};
use strongroom_provisioner::message_kinds::ServerFailure;
use strongroom_provisioner::reconcile::mismatches;
use strongroom_provisioner::{Error, Result};
use strongroom_wire::admin::{HsmState, StatusReply};
use strongroom_wire::health::{Problem, ProblemKind};
use strongroom_wire::message::MemberRole;

/// One HSM of the directory, as it and the leader see it.
pub(crate) struct MemberState<'a> {
    pub cluster_dir: &'a ClusterDir,
    pub hsm: &'a HsmDescription,
    pub status: &'a Result<StatusReply>,
    /// The role that the leader lists for it.
    pub role: Option<MemberRole>,
    /// The level of the cluster's log.
    pub level: u32,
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

    fn cure_by_up(&self) -> Option<Problem> {
        let Self { cluster_dir, hsm, .. } = self;
        let (id, option) = (&hsm.hsm_id, cluster_dir.dir_option());
        let unfinished = |kind| {
            Problem::new(kind, format!("{id} is yet to join or leave: run `strongroom up{option}`"))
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
            let message = mismatches::unlisted_server(cluster_dir, hsm);
            return Some(Problem::new(ProblemKind::DirectoryOutdated, message));
        }
        let message =
            mismatches::too_old(cluster_dir, hsm, self.status.as_ref().ok()?, self.level)?;
        Some(Problem::new(ProblemKind::VersionTooOld, message))
    }

    fn cure_by_owner(&self) -> Option<Problem> {
        let (name, option) = (self.hsm.location()?, self.cluster_dir.dir_option());
        let command =
            |verb| format!("`strongroom {verb} {}{option}`", shell_quote(&name.to_string()));
        let (add, leave, replace) = (command("add"), command("leave"), command("replace"));
        let (kind, message) = match self.status {
            _ if self.hsm.leaving.is_some() => (
                ProblemKind::RemovalUnfinished,
                format!("the removal of {name} is not finished: run {leave}"),
            ),
            _ if self.is_joining() || !self.has_joined() => (
                ProblemKind::JoinUnfinished,
                format!("{name} has not joined the cluster yet: run {add}"),
            ),
            Ok(status) if status.state() == HsmState::Waiting => (
                ProblemKind::HsmDataLost,
                format!("the HSM of {name} has lost its data: run {replace}"),
            ),
            Err(Error::ServerUnreachable { .. }) => (
                ProblemKind::ServerUnreachable,
                format!(
                    "if {name} is lost for good, set up a new server under that name, and run {replace}"
                ),
            ),
            Err(Error::Server { kind: ServerFailure::HsmStart, .. })
                if self.is_zeroised_server() =>
            {
                (ProblemKind::HsmDataLost, format!("the HSM of {name} is zeroised: run {replace}"))
            }
            Err(Error::Server { kind: ServerFailure::HsmStart, .. }) => (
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
