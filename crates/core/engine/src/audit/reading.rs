//! Reads and prunes this HSM's audit log over port 2223.
//!
//! Each HSM has its own log. A request names the HSM, and any other HSM redirects it.

use prost::Message as _;
use strongroom_audit::{BODY_BYTES_MAX, ChainHead, RecordKind};
use strongroom_vault::quorum::Service;
use strongroom_vault::{Action, AuditPolicy, Command, Handle, Refusal, State};
use strongroom_wire::limits::{FRAME_BYTES_MAX, PAGE_BYTES_MAX};
use strongroom_wire::message::{
    AuditCertificates, AuditHead, AuditPage, AuditRecord, AuditStatus, AuditStatusReply, AuditUses,
    Outcome, PruneAudit, ReadAudit, SetAuditPolicy,
};

use crate::auth::users::user_name;
use crate::connection::Connection;
use crate::error::{Error, bail};
use crate::supervisor::SUPERVISOR_NAME;

/// The heads in one status, in bytes. Those of all members fit, with the longest cluster certificate.
const HEADS_BYTES_MAX: usize = 768 * 1024;

const _: () = assert!(BODY_BYTES_MAX <= PAGE_BYTES_MAX);

impl Connection {
    /// The log's status.
    pub(crate) fn audit_status(&mut self, request: &AuditStatus) -> Result<Outcome, Error> {
        self.may_audit(&Action::ReadAudit, &request.hsm_id)?;
        let inventory = request.inventory && !self.engine.log_is_full();
        if inventory {
            self.record_inventory(request.inventory_keys)?;
        }
        // A query and an export have all uses that were answered before they began.
        let status = if request.sign || self.engine.uses.taken() > self.engine.uses.log().kept() {
            self.engine.flush_uses()?.0
        } else {
            self.engine.host.audit_log_status(false).map_err(refused)?
        };
        let hsm_id = self.engine.identity.hsm_id.clone();
        let reply = self.read_state(|state| AuditStatusReply {
            hsm_id,
            cluster_id: state.cluster_id().to_owned(),
            chain_id: status.chain_id.to_vec(),
            first: status.before.sequence.saturating_add(1),
            before_hash: status.before.hash.to_vec(),
            last: status.end.sequence,
            bytes: status.bytes,
            bytes_max: status.bytes_max,
            full: status.bytes >= status.bytes_max,
            uses: match state.audit_policy() {
                AuditPolicy::Each => AuditUses::Each,
                AuditPolicy::Counted => AuditUses::Counted,
            }
            .into(),
            certificates: Vec::from_iter(
                status.certificates.map(|(audit, cluster)| AuditCertificates { audit, cluster }),
            ),
            heads: heads(state),
            key: status.key,
            inventory,
        });
        Ok(Outcome::AuditStatus(Box::new(reply)))
    }

    /// Records of the log, or a part of one that is longer than a page.
    pub(crate) fn read_audit(&mut self, request: &ReadAudit) -> Result<Outcome, Error> {
        self.may_audit(&Action::ReadAudit, &request.hsm_id)?;
        let records = self.engine.host.audit_records(request.from, PAGE_BYTES_MAX);
        let records = records.map_err(refused)?.into_iter().map(|record| AuditRecord {
            sequence: record.sequence,
            kind: record.kind as u32,
            hash: record.hash.to_vec(),
            body: record.body,
            body_bytes_left: 0,
        });
        let mut records: Vec<_> = records.collect();
        // A record that is longer than a page comes alone.
        if let Some(first) = records.first_mut() {
            select_part(first, request.body_offset)?;
        }
        Ok(Outcome::AuditPage(AuditPage { records }))
    }

    /// Prunes the log up to a checkpoint. The caller proves that it has exported the records by giving their hash.
    pub(crate) fn prune_audit(&mut self, request: &PruneAudit) -> Result<(), Error> {
        if request.hsm_id.is_empty() {
            bail!("name the HSM whose audit log you want to prune");
        }
        self.may_audit(&Action::PruneAudit, &request.hsm_id)?;
        let status = self.engine.host.audit_log_status(false).map_err(refused)?;
        if status.chain_id[..] != request.chain_id {
            bail!("the file is not from this HSM's current audit log: export the log again");
        }
        if request.sequence <= status.before.sequence {
            return Ok(());
        }
        let records = self.engine.host.audit_records(request.sequence, 0).map_err(refused)?;
        let record = records.first().filter(|record| record.sequence == request.sequence);
        let record = record.ok_or_else(|| {
            Error::arguments(format!("the audit log has no record {}", request.sequence))
        })?;
        if record.kind != RecordKind::Checkpoint || record.hash[..] != request.hash {
            bail!(
                "cannot prune: the file must end in a checkpoint of this audit log; export it again"
            );
        }
        self.approve_pruning()?;
        let name = match self.login().map(|login| login.user) {
            Some(user) => self.read_state(|state| user_name(state, user)),
            None => self.is_supervisor.then(|| SUPERVISOR_NAME.to_owned()),
        };
        self.engine.report_last_uses(false);
        let up_to = ChainHead { sequence: record.sequence, hash: record.hash };
        self.engine.host.prune_audit(up_to, name.unwrap_or_default()).map_err(refused)
    }

    /// An HSM can't know that an admin's export is kept. Its own server prunes only what it has archived.
    fn approve_pruning(&mut self) -> Result<(), Error> {
        let needs_quorum = |state: &State| {
            state.has_dual_control() && state.needs_quorum(Service::Cluster, Handle(0))
        };
        if self.is_supervisor || !self.read_state(needs_quorum) {
            return Ok(());
        }
        if self.request.requested.is_none() {
            let Refusal { ckr, message } = Service::Cluster.lacking();
            bail!(
                ckr,
                "{message}: under enforced requests, the admins must agree that records are erased. Add --request REASON"
            );
        }
        self.use_approval(Service::Cluster, Handle(0))
    }

    /// How key uses are recorded, from now on.
    pub(crate) fn set_audit_policy(&mut self, request: SetAuditPolicy) -> Result<(), Error> {
        let policy = match AuditUses::try_from(request.uses) {
            Ok(AuditUses::Each) => AuditPolicy::Each,
            Ok(AuditUses::Counted) => AuditPolicy::Counted,
            Err(_) => bail!("unknown audit policy {}", request.uses),
        };
        self.govern(Command::SetAuditPolicy { policy })?;
        self.engine.follow_audit_policy();
        Ok(())
    }

    fn may_audit(&mut self, action: &Action<'_>, hsm_id: &str) -> Result<(), Error> {
        if !self.is_supervisor {
            self.may(action)?;
        }
        let own = &self.engine.identity.hsm_id;
        if hsm_id.is_empty() || hsm_id == own {
            return Ok(());
        }
        // A client asks another HSM only if it can't reach the one that it wants.
        Err(Error::OtherHsm(format!(
            "{hsm_id} does not answer, or is not an HSM of this cluster. No other HSM has its audit log"
        )))
    }
}

/// Cuts a record's body down to the page that begins at `offset`.
fn select_part(record: &mut AuditRecord, offset: Option<u64>) -> Result<(), Error> {
    let (sequence, length) = (record.sequence, record.body.len());
    let Some(offset) = offset else {
        // An older client would export a part as if it were the whole record.
        if length > FRAME_BYTES_MAX {
            bail!(
                "audit record {sequence} has {length} bytes, more than this client can read: use version 0.4.0 or later"
            );
        }
        return Ok(());
    };
    let Some(start) = usize::try_from(offset).ok().filter(|start| *start <= length) else {
        bail!("audit record {sequence} has {length} bytes, so it has no offset {offset}");
    };
    let end = length.min(start + PAGE_BYTES_MAX);
    record.body = record.body[start..end].to_vec();
    record.body_bytes_left = (length - end) as u64;
    Ok(())
}

/// The agreed heads of all chains. If they don't fit a reply, the oldest of former members are left out: the change
/// records that committed them still prove them.
fn heads(state: &State) -> Vec<AuditHead> {
    let heads = state.audit_heads().map(|(node, head)| {
        let message = AuditHead {
            hsm_id: head.hsm_id.clone(),
            sequence: head.sequence,
            checkpoint: head.checkpoint.clone(),
            certificates: Some(AuditCertificates {
                audit: head.certificate.clone(),
                cluster: head.cluster_certificate.clone(),
            }),
            full: head.full,
        };
        (node, message)
    });
    let mut heads: Vec<_> = heads.collect();
    let mut bytes: usize = heads.iter().map(|(_, head)| head.encoded_len()).sum();
    heads.retain(|(node, head)| {
        let stays = bytes <= HEADS_BYTES_MAX || state.member(*node).is_some();
        if !stays {
            bytes -= head.encoded_len();
        }
        stays
    });
    heads.into_iter().map(|(_, head)| head).collect()
}

/// The status of an HSM's audit log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AuditLogStatus {
    /// The chain's id.
    pub chain_id: [u8; 16],
    /// The chain's state before the first stored record.
    pub before: ChainHead,
    /// Its end.
    pub end: ChainHead,
    /// Bytes that it takes.
    pub bytes: u64,
    /// The size at which it is full.
    pub bytes_max: u64,
    /// The audit certificate and its issuer's, DER; `None` if the cluster has no owner.
    pub certificates: Option<(Vec<u8>, Vec<u8>)>,
    /// The audit key, SubjectPublicKeyInfo, DER.
    pub key: Vec<u8>,
}

/// Wraps the host's message.
pub(crate) fn refused(why: String) -> Error {
    Error::caller(cryptoki_sys::CKR_FUNCTION_FAILED, why)
}
