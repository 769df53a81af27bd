//! Asks all servers for their state at once. It changes nothing, on them or in the directory.

use std::collections::BTreeMap;

use strongroom_description::{ApplianceIdentity, ClusterDescription, ServerLocation};
use strongroom_hsm::new_hsm_id;
use strongroom_kit::RecoveryKit;
use strongroom_pki::calendar;
use strongroom_planner::membership::describe;
use strongroom_planner::{
    ClaimedServer, DirectoryState, HsmReport, Observation, ObservedServer, ServerState,
    UnavailableReason,
};
use strongroom_protocols::server::UNCLAIMED_APPLIANCE;
use strongroom_protocols::server::{ServerRequest, server_fingerprint};
use strongroom_provisioner::admin::AdminClient;
use strongroom_provisioner::directory::OwnerDir;
use strongroom_provisioner::driver::{ServerConnection, ServerIdentity};
use strongroom_provisioner::executor::FailureCache;
use strongroom_provisioner::{Error, Result, usage};
use strongroom_wire::cure::{CureContext, DeploymentMode};

use crate::cluster_key;

/// The observations of one command.
#[derive(Default)]
pub(crate) struct Observer {
    /// The id for an HSM on each empty server, by the server's fingerprint.
    new_hsm_ids: BTreeMap<String, String>,
    pub(crate) failures: FailureCache<ServerLocation, ServerState>,
}

/// The directory as the planner sees it. `unstored` stands for a description that it does not have yet.
pub(crate) fn directory(dir: &OwnerDir, unstored: &ClusterDescription) -> Result<DirectoryState> {
    let found = dir.find()?;
    Ok(DirectoryState {
        is_stored: found.is_some(),
        description: found.unwrap_or_else(|| unstored.clone()),
        // A new directory does not show that yet.
        cures: CureContext { mode: Some(DeploymentMode::Servers), ..dir.cure_context() },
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
        let mut asked = Vec::new();
        for location in locations {
            if !asked.contains(location) {
                asked.push(location.clone());
            }
        }
        let has_failed = |state: &ServerState| {
            matches!(state, ServerState::Unreachable(_))
                || state.claimed().is_some_and(|it| it.hsm.is_err())
        };
        let ask = |location: &ServerLocation| ask(dir, kit, location).unwrap_or_else(failure);
        let (states, mut servers) = (self.failures.ask_all(&asked, ask, has_failed), Vec::new());
        for (location, mut state) in asked.into_iter().zip(states) {
            if let ServerState::Empty { new_hsm_id: id, .. } = &mut state {
                *id = self.new_hsm_ids.entry(std::mem::take(id)).or_insert(new_hsm_id()?).clone();
            }
            servers.push(ObservedServer { location, state });
        }
        Ok(Observation { directory, servers, now: calendar::now(), ..Observation::default() })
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
            is_appliance: connection.certificate.has_common_name(UNCLAIMED_APPLIANCE),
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
        Ok(HsmReport { has_kit_certificate, status })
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
