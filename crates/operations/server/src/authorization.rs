//! Decides whether a caller of port 2226 may send a request, and names them in the audit log.
//!
//! Credentials and the kit are replicated state. The claim keeps a copy, for reading requests and for a stopped HSM.
//! Before any other request the HSM catches up, so a server that was down has missed no revocation.

use std::net::IpAddr;
use std::time::Duration;

use prost::Message as _;
use strongroom_files::{escape, pem};
use strongroom_kit::callers::{Caller, CallerError, CallerRole};
use strongroom_pki::calendar;
use strongroom_provisioner::admin::AdminClient;
use strongroom_provisioner::{Error, Result, usage};
use strongroom_wire::admin::StatusReply;
use strongroom_wire::ownership::RecordCaller;
use strongroom_wire::refusal::RefusalKind;

use crate::claim::{ClaimState, ClaimedServer};
use crate::lock;
use crate::supervisor::ServerSupervisor;

/// For this long after its start, a server waits for its HSM to reach the others.
const START_TIMEOUT: Duration = Duration::from_secs(10);
const HSM_TIMEOUT: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The other end of a connection.
pub(crate) struct Peer {
    /// DER. It is verified for each request, because a connection can outlive it.
    pub certificate: Vec<u8>,
    pub address: IpAddr,
}

impl Peer {
    /// Checks the caller against what the server knows now.
    pub(crate) fn check(&self, server: &ServerSupervisor, required: CallerRole) -> Result<Caller> {
        let claimed = server.claimed().ok_or_else(|| usage!("it has no owner"))?;
        let caller = Caller::verify(
            &self.certificate,
            &claimed.customer_ca,
            &claimed.ownership,
            calendar::now(),
        );
        let caller = caller.map_err(|refusal| {
            let kind = match refusal {
                CallerError::Invalid(_) => RefusalKind::CallerInvalid,
                CallerError::Revoked(_) => RefusalKind::CallerRevoked,
            };
            Error::Refusing(kind, refusal.to_string())
        })?;
        let cure = match required {
            _ if caller.role.includes(required) => return Ok(caller),
            CallerRole::Owner => "the recovery kit",
            CallerRole::Gateways => "a credential with the role gateways",
            CallerRole::Operator | CallerRole::Viewer => "operator.key",
        };
        let message =
            format!("the {} may not send this request: it needs {cure}", caller.role.name());
        Err(Error::Refusing(RefusalKind::Forbidden, message))
    }

    /// Checks the caller against the cluster's present state, and records `action`.
    pub(crate) fn authorise(
        &self,
        server: &ServerSupervisor,
        required: CallerRole,
        action: &str,
    ) -> Result {
        let is_owner = self.check(server, required)?.role == CallerRole::Owner;
        let (hsm, is_current) = loop {
            let mut hsm = connect(server);
            let status = hsm.as_mut().and_then(|it| it.current_status().ok());
            status.iter().for_each(|status| follow_owner(server, status));
            if status.is_some() || is_owner || server.started.elapsed() > START_TIMEOUT {
                break (hsm, status.is_some());
            }
            std::thread::sleep(POLL_INTERVAL);
        };
        let caller = self.check(server, required)?;
        // `recover` needs the owner without a majority, and version 0.3.0 has allowed its certificates that too.
        if !is_current && !is_owner && (caller.name.is_some() || caller.shared_id != 0) {
            return Err(Error::Refusing(
                RefusalKind::NoMajority,
                format!(
                    "it cannot check that the credential {caller} is still valid, because its HSM does not reach a majority"
                ),
            ));
        }
        tracing::info!(caller = %self.address, "{caller} asks for: {}", escape::line(action));
        let record = RecordCaller {
            caller: caller.to_string(),
            action: action.to_owned(),
            peer: self.address.to_string(),
        };
        match hsm.map(|mut it| it.record_caller(record)) {
            Some(Err(error)) if is_current => Err(error),
            // An HSM that is down, or is no member yet, has no audit log.
            _ => Ok(()),
        }
    }
}

fn connect(server: &ServerSupervisor) -> Option<AdminClient> {
    server.connect(&*server.claimed()?).ok().filter(|hsm| hsm.set_timeout(HSM_TIMEOUT).is_ok())
}

/// Copies newer settings of the owner into the claim. A new kit replaces its CA, certificate and backup key.
pub(crate) fn follow_owner(server: &ServerSupervisor, status: &StatusReply) {
    let mut state = lock(&server.ownership);
    let (Some(ownership), ClaimState::Claimed(claimed)) = (&status.ownership, &*state) else {
        return;
    };
    // An HSM that starts shows older states while it applies its log.
    if ownership.version <= claimed.ownership.version || status.hsm_id != claimed.claim().hsm_id {
        return;
    }
    let (dir, mut record) = (&server.settings.dir, claimed.record.clone());
    record.ownership = ownership.encode_to_vec();
    let under_new_kit = ownership.rotation.as_ref().and_then(|rotation| {
        rotation.server_certificates.iter().find_map(|certificate| {
            let mut record = record.clone();
            record.claim.customer_ca = pem::encode("CERTIFICATE", &rotation.trust_anchor);
            record.claim.certificate.clone_from(certificate);
            record.claim.backup_key.clone_from(&rotation.backup_key);
            ClaimedServer::check(dir, record).ok()
        })
    });
    // In memory first: a full disk must not keep a revoked credential valid.
    let stored =
        under_new_kit.map_or_else(|| ClaimedServer::check(dir, record), Ok).and_then(|claimed| {
            let record = claimed.record.clone();
            *state = ClaimState::Claimed(claimed.into());
            ClaimState::save(dir, record)
        });
    if let Err(e) = stored {
        tracing::error!("cannot store the owner's new settings: {e}");
    }
}
