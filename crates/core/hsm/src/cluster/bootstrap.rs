//! How a cluster begins: the first entries of its log.

use std::time::Duration;

use strongroom_store::RootSecrets;
use strongroom_vault::{Command, Endorsement, JoinPolicy, Personality, Phase, Replicator};

use crate::certificates::local_owner;
use crate::config::FirstJoinPolicy;
use crate::hsm::{Hsm, Member};
use crate::service::{cluster_key, propose};
use crate::{Config, Endpoint, Error};

/// The time for a lone voter to read and commit its log.
const READY_TIMEOUT: Duration = Duration::from_secs(10);

/// Commits any missing first entries of the cluster, including its first member if that has a network. For an existing
/// cluster, checks the options instead.
///
/// # Errors
/// If the options contradict the cluster, or an entry was not committed.
pub(crate) fn create_cluster(config: &Config, hsm: &Hsm, member: &Member) -> Result<(), Error> {
    let replicator: &dyn Replicator = &*member.node;
    let incomplete = {
        let state = replicator.state().read();
        let no_member = state.members().next().is_none();
        state.cluster_id().is_empty() || hsm.device.is_none() || no_member
    };
    // The state may lag behind the log. With other members there is nothing to make, and they may not run yet.
    if incomplete && !member.node.ready(READY_TIMEOUT) {
        return Err(Error::Start(
            "timed out waiting for this HSM to commit its own Raft log".to_owned(),
        ));
    }
    let created = {
        let state = replicator.state().read();
        (!state.cluster_id().is_empty())
            .then(|| (state.cluster_id().to_owned(), state.personality()))
    };
    match created {
        None => {
            let cluster_id = member.membership.cluster_id.clone();
            tracing::info!(cluster = cluster_id, "creating the cluster");
            let masking_domain = hsm.secrets.cluster()?.masking_domain;
            let personality = config.personality;
            let join_policy = match config.join_policy {
                FirstJoinPolicy::Automatic => JoinPolicy::Automatic,
                FirstJoinPolicy::Owner => JoinPolicy::Owner,
            };
            let command =
                Command::CreateCluster { masking_domain, cluster_id, personality, join_policy };
            propose(replicator, command)?;
        }
        Some(found) => check(config, found)?,
    }
    // This also covers an existing cluster without members. A local HSM lists none: clients reach it only by its
    // socket.
    if let Some(device) = &hsm.device
        && replicator.state().read().members().next().is_none()
    {
        let (member, endorsement) = (device.as_member(), Endorsement::Provisioner);
        propose(replicator, Command::AddMember { member, endorsement, replaces: None })?;
    }
    own_local_cluster(config, replicator, &hsm.secrets)
}

/// Whether the options are those of the cluster that was found.
fn check(config: &Config, (cluster_id, personality): (String, Personality)) -> Result<(), Error> {
    let refuse = |problem: String| Err(Error::folder(&config.folder, problem));
    if config.cluster_id.as_ref().is_some_and(|asked| *asked != cluster_id) {
        return refuse(format!("its HSM belongs to {cluster_id}, not to the requested cluster"));
    }
    if personality != config.personality {
        let (is, asked) = (name(personality), name(config.personality));
        return refuse(format!(
            "its HSM has personality {is}, not {asked}; the personality cannot be changed"
        ));
    }
    Ok(())
}

/// A local HSM of personality `cloudhsm` has no owner but its user: it is initialised at once, so
/// that `cluster activate` is the first step, as on a cluster that somebody else has set up.
fn own_local_cluster(
    config: &Config,
    replicator: &dyn Replicator,
    secrets: &RootSecrets,
) -> Result<(), Error> {
    let local = matches!(config.endpoint, Endpoint::Local { .. });
    let (phase, cluster_id) = {
        let state = replicator.state().read();
        (state.phase(), state.cluster_id().to_owned())
    };
    if !local || config.personality != Personality::CloudHsm || phase != Phase::Uninitialized {
        return Ok(());
    }
    let owner = local_owner(&cluster_key(secrets, 1)?, &cluster_id)?;
    propose(replicator, owner.into_command()).map(drop)
}

fn name(personality: Personality) -> &'static str {
    match personality {
        Personality::CloudHsm => "cloudhsm",
        Personality::Token => "token",
        Personality::SoftHsm2 => "softhsm2",
    }
}
