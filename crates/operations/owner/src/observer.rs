//! Asks all servers for their state at once. It changes nothing, on them or in the directory.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use strongroom_description::{ApplianceIdentity, ClusterDescription, ServerLocation};
use strongroom_hsm::new_hsm_id;
use strongroom_kit::RecoveryKit;
use strongroom_pki::calendar;
use strongroom_planner::membership::describe;
use strongroom_planner::{
    ClaimedServer, DirectoryState, HsmReport, Observation, ObservedServer, ServerState,
    UnavailableReason,
};
use strongroom_protocols::server::{ServerRequest, server_fingerprint};
use strongroom_provisioner::admin::{AdminClient, impairment};
use strongroom_provisioner::directory::OwnerDir;
use strongroom_provisioner::driver::{ServerConnection, ServerIdentity, in_parallel};
use strongroom_provisioner::{Error, Result, usage};

use crate::cluster_key;

/// A failure that has taken this long is remembered, or each step would wait for the same time-out.
const SLOW_FAILURE: Duration = Duration::from_secs(1);
/// It is remembered for this long, which is less than the wait for a member, or until the command starts something.
const SLOW_FAILURE_MEMORY: Duration = Duration::from_secs(20);

/// The observations of one command.
#[derive(Default)]
pub(crate) struct Observer {
    /// The id for an HSM on each empty server, by the server's fingerprint.
    new_hsm_ids: BTreeMap<String, String>,
    /// Each with the time until which it stands.
    slow_failures: Vec<(ObservedServer, Instant)>,
    /// The servers that were asked again during a wait.
    asked_again: Vec<ServerLocation>,
}

/// The directory as the planner sees it. `unstored` stands for a description that it does not have yet.
pub(crate) fn directory(dir: &OwnerDir, unstored: &ClusterDescription) -> Result<DirectoryState> {
    let found = dir.find()?;
    Ok(DirectoryState {
        is_stored: found.is_some(),
        description: found.unwrap_or_else(|| unstored.clone()),
        path: dir.dir().display().to_string(),
        option: dir.dir_option(),
    })
}

impl Observer {
    /// Observes these servers, as the caller that `dir` has.
    pub(crate) fn observe<'a>(
        &mut self,
        (dir, kit): (&OwnerDir, Option<&RecoveryKit>),
        directory: DirectoryState,
        locations: impl IntoIterator<Item = &'a ServerLocation>,
    ) -> Result<Observation> {
        self.slow_failures.retain(|(_, until)| Instant::now() < *until);
        let mut servers: Vec<_> =
            self.slow_failures.iter().map(|(server, _)| server.clone()).collect();
        let mut asked = Vec::new();
        for location in locations {
            if !asked.contains(location) && servers.iter().all(|it| it.location != *location) {
                asked.push(location.clone());
            }
        }
        let answers = in_parallel(&asked, |location| {
            let started = Instant::now();
            Ok((ask(dir, kit, location).unwrap_or_else(failure), started.elapsed()))
        });
        for (location, answer) in asked.into_iter().zip(answers) {
            let (mut state, duration) = answer?;
            if let ServerState::Empty { new_hsm_id: id, .. } = &mut state {
                *id = self.new_hsm_ids.entry(std::mem::take(id)).or_insert(new_hsm_id()?).clone();
            }
            let has_failed = matches!(state, ServerState::Unreachable(_))
                || state.claimed().is_some_and(|it| it.hsm.is_err());
            let server = ObservedServer { location, state };
            if has_failed && duration >= SLOW_FAILURE {
                self.slow_failures.push((server.clone(), Instant::now() + SLOW_FAILURE_MEMORY));
            }
            servers.push(server);
        }
        Ok(Observation { directory, servers, now: calendar::now(), ..Observation::default() })
    }

    /// For a wait, which may be shorter than the memory: one time-out must not make a server count as lost.
    pub(crate) fn forget_single_failures(&mut self) {
        let is_first = |(server, _): &mut (ObservedServer, Instant)| {
            !self.asked_again.contains(&server.location)
        };
        let forgotten: Vec<_> = self.slow_failures.extract_if(.., is_first).collect();
        self.asked_again.extend(forgotten.into_iter().map(|(server, _)| server.location));
    }

    /// Has the next observation ask all servers again.
    pub(crate) fn forget_failures(&mut self) {
        self.slow_failures.clear();
    }
}

/// For an empty server, the state has its fingerprint in place of the id.
fn ask(
    dir: &OwnerDir,
    kit: Option<&RecoveryKit>,
    location: &ServerLocation,
) -> Result<ServerState> {
    let mut connection = ServerConnection::open(dir, location)?;
    let address = connection.address;
    let ServerIdentity::Claimed(hsm_id) = connection.identity.clone() else {
        return Ok(ServerState::Empty {
            address,
            new_hsm_id: server_fingerprint(&connection.certificate),
        });
    };
    let appliance = ApplianceIdentity::among(&connection.certificate.uris);
    let report = |connection: ServerConnection| {
        let status = AdminClient::over(
            connection.into_stream(),
            &describe(hsm_id.clone(), location, address),
        )?
        .status()?;
        if status.hsm_id != hsm_id {
            return Err(usage!("the HSM of {location} reports another id than its server's"));
        }
        let has_kit_certificate =
            kit.is_some_and(|kit| cluster_key::verify(kit, &status.cluster_certificate).is_ok());
        Ok(HsmReport { impairment: impairment(dir, &status), has_kit_certificate, status })
    };
    let (info, hsm) = match connection.call_for_info(&ServerRequest::Relay) {
        Ok(info) => (info, report(connection)),
        Err(error) => (
            ServerConnection::open(dir, location)?.call_for_info(&ServerRequest::Describe)?,
            Err(error),
        ),
    };
    let hsm = hsm.map_err(|error| UnavailableReason(error.to_string()));
    Ok(ServerState::Claimed(ClaimedServer { hsm_id, address, appliance, info, hsm }.into()))
}

fn failure(error: Error) -> ServerState {
    let problem = UnavailableReason(error.to_string());
    match error {
        Error::ServerUnreachable { .. } => ServerState::Unreachable(problem),
        _ => ServerState::Refusing(error.refusal_kind(), problem),
    }
}
