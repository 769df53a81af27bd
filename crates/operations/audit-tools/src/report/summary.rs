//! One pass over verified logs. It counts uses and logins, and keeps the period's changes.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::path::PathBuf;

use prost::Message as _;
use serde::{Serialize, Serializer};
use strongroom_audit::callers::{AttributedUse, Caller, UseReader};
use strongroom_audit::inventory::{AccessRecord, ClusterInventory, InventoryPage, KeyEntry};
use strongroom_audit::records::{ChangeRecord, REFUSE_REQUEST};
use strongroom_audit::uses::{self, KeyOperation};
use strongroom_audit::{Record, RecordKind, VerifyReport, is_management, join};
use strongroom_provisioner::{Error, Result, bail};
use strongroom_vault::Handle;
use strongroom_vault::user_records::CKR_RECORD_CHANGED;

use crate::verify;

/// Where and when something was recorded. It prints as `L2:17`: record 17 of the report's second log.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct RecordLocation {
    pub time_ms: u64,
    pub log: usize,
    pub record: u64,
}

impl Serialize for RecordLocation {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(&format_args!("L{}:{}", self.log, self.record))
    }
}

/// How often something happened.
#[derive(Default)]
pub(crate) struct EventCount {
    pub count: u64,
    pub refused: u64,
    pub first: Option<RecordLocation>,
    pub last: RecordLocation,
}

impl EventCount {
    fn add(&mut self, at: RecordLocation, count: u64, is_refused: bool) {
        let sum = if is_refused { &mut self.refused } else { &mut self.count };
        *sum = sum.saturating_add(count);
        self.first = Some(self.first.map_or(at, |first| first.min(at)));
        self.last = self.last.max(at);
    }
}

pub(super) struct Inventory {
    pub at: RecordLocation,
    pub cluster: ClusterInventory,
    pub keys: BTreeMap<u64, (RecordLocation, KeyEntry)>,
    pub access_records: Vec<(RecordLocation, AccessRecord)>,
}

#[derive(Default)]
pub(crate) struct LogSummary {
    period: Range<u64>,
    pub cluster_id: String,
    pub(crate) first_ms: u64,
    /// Unbroken runs of records. [`RecordLocation::log`] counts them from 1.
    pub(crate) logs: Vec<VerifyReport>,
    /// The complete inventory that is nearest to the period's end.
    pub inventory: Option<Inventory>,
    unfinished: BTreeMap<u32, Inventory>,
    /// Each HSM's description of itself that is nearest to the period's end.
    pub hsms: BTreeMap<String, (RecordLocation, ClusterInventory)>,
    /// From all inventories, so that destroyed keys and deleted users have names too.
    pub(crate) labels: BTreeMap<u64, String>,
    pub(crate) user_names: BTreeMap<u32, String>,
    pub(crate) created: BTreeMap<u64, RecordLocation>,
    pub(crate) last_logins: BTreeMap<String, RecordLocation>,
    /// By time and log index, because every HSM records each change. An event has no index, and keeps its place.
    pub changes: BTreeMap<(u64, u64, Option<RecordLocation>), (RecordLocation, ChangeRecord)>,
    /// By key, user, claimed caller and function. Session keys count as one key, `None`.
    pub uses: BTreeMap<(Option<u64>, u32, Option<String>, KeyOperation), EventCount>,
    /// The requests that gateways have refused, by key ids, gateway's user, caller, operation and error.
    pub refused_requests: BTreeMap<(Vec<String>, [String; 4]), EventCount>,
    /// The refusals at which a rate limit began to leave others out.
    pub rate_limited: EventCount,
    pub(crate) mechanisms: BTreeMap<u64, EventCount>,
    /// By user name and client address.
    pub(crate) failed_logins: BTreeMap<(String, String), EventCount>,
    /// Time and log index of the attempts on locked users, which every HSM records.
    locked_out: BTreeSet<(u64, u64)>,
}

impl LogSummary {
    pub(super) fn read(
        trust: &strongroom_audit::TrustAnchors,
        paths: &[PathBuf],
        period: Range<u64>,
    ) -> Result<Self> {
        let mut summary = Self { period, first_ms: u64::MAX, ..Self::default() };
        let mut reader = UseReader::default();
        for (path, header) in verify::in_order(paths)? {
            let header =
                header.ok_or_else(|| Error::file(&path)("a report needs files, not pipes"))?;
            if !summary.logs.is_empty() && summary.cluster_id != header.cluster_id {
                return Err(Error::file(&path)(
                    "this log belongs to a different cluster: pass the logs of one cluster only",
                ));
            }
            summary.cluster_id.clone_from(&header.cluster_id);
            // Exports may overlap, and a record must count once.
            let known = summary
                .logs
                .last()
                .filter(|log| log.reaches(&header.hsm_id, &header.chain_id, header.before.sequence))
                .map(|log| log.last);
            let log = summary.logs.len() + usize::from(known.is_none());
            let report = verify::verify_part(trust, &path, |record| {
                if Some(record.sequence) > known {
                    summary.record(
                        &header.hsm_id,
                        RecordLocation { time_ms: 0, log, record: record.sequence },
                        record,
                        &reader.read(record),
                    );
                }
            })?;
            join(&mut summary.logs, report).map_err(Error::file(&path))?;
        }
        // A file's first line is not signed, and an inventory is.
        if summary.hsms.values().any(|(_, cluster)| cluster.cluster_id != summary.cluster_id) {
            bail!(
                "a file's header and its records name different clusters; the file may have been altered"
            );
        }
        summary.first_ms = summary.first_ms.min(summary.last_ms());
        Ok(summary)
    }

    pub(crate) fn last_ms(&self) -> u64 {
        self.logs.iter().map(|log| log.signed_ms).max().unwrap_or_default()
    }

    fn record(
        &mut self,
        hsm: &str,
        at: RecordLocation,
        record: &Record,
        uses: &[AttributedUse<'_>],
    ) {
        match record.kind {
            RecordKind::Uses => {
                let in_period = uses.iter().filter(|it| self.period.contains(&it.one.time_ms));
                for AttributedUse { one, claim } in in_period {
                    let caller = claim.map(|(caller, _)| caller.principal.clone());
                    let at = RecordLocation { time_ms: one.last_ms, ..at };
                    let key = Some(one.handle).filter(|&handle| !Handle(handle).is_session());
                    self.uses.entry((key, one.user, caller, one.function)).or_default().add(
                        at,
                        one.count,
                        one.status != 0,
                    );
                    // A wrap has a second record, for the key that leaves.
                    if one.function != KeyOperation::Export && one.mechanism != uses::NO_MECHANISM {
                        self.mechanisms.entry(one.mechanism).or_default().add(
                            at,
                            one.count,
                            one.status != 0,
                        );
                    }
                }
            }
            RecordKind::Change | RecordKind::Event => {
                // The verifier has decoded it already.
                let Ok(mut change) = ChangeRecord::decode(record.body.as_slice()) else { return };
                let at = RecordLocation { time_ms: change.time_ms, ..at };
                self.first_ms = self.first_ms.min(at.time_ms);
                match change.inventory.take() {
                    Some(page) => self.page(hsm, at, *page),
                    None => self.change(at, change),
                }
            }
            RecordKind::Start
            | RecordKind::Install
            | RecordKind::Checkpoint
            | RecordKind::Allowance
            | RecordKind::Pruned => {}
        }
    }

    fn change(&mut self, at: RecordLocation, change: ChangeRecord) {
        let is_done = change.result == 0;
        if !change.user_name.is_empty() {
            self.user_names.insert(change.user, change.user_name.clone());
        }
        // No inventory has a key that was made and deleted between two of them.
        for key in change.labels.iter().rev() {
            self.labels.entry(key.handle).or_insert_with(|| key.label.clone());
        }
        if is_done && !change.classes.is_empty() {
            self.created.extend(change.handles.iter().map(|&handle| (handle, at)));
        }
        if change.is_at_rate_limit && self.period.contains(&at.time_ms) {
            self.rate_limited.add(at, 1, false);
        }
        match change.command.as_str() {
            "open-login" | "adopt-login" if is_done && at.time_ms < self.period.end => {
                let last = self.last_logins.entry(change.target_user).or_default();
                *last = at.max(*last);
            }
            _ if !self.period.contains(&at.time_ms) => {}
            REFUSE_REQUEST => {
                let Caller { principal, operation, .. } = *change.caller.unwrap_or_default();
                let request =
                    (change.key_ids, [change.user_name, principal, operation, change.error]);
                self.refused_requests.entry(request).or_default().add(at, 1, true);
            }
            // Two writers have met, and the gateway tries again.
            "write-records" if change.result == CKR_RECORD_CHANGED => {}
            "renew-login" | "assume-kms-role" if is_done => {}
            "login" | "renew-login" | "assume-kms-role" => {
                let address = change
                    .peer
                    .parse::<std::net::SocketAddr>()
                    .map_or(change.peer.clone(), |peer| peer.ip().to_string());
                self.failed_logins
                    .entry((change.target_user, address))
                    .or_default()
                    .add(at, 1, true);
            }
            "charge-login" if !is_done && self.locked_out.insert((at.time_ms, change.index)) => {
                self.failed_logins
                    .entry((change.target_user, "(any, while locked)".into()))
                    .or_default()
                    .add(at, 1, true);
            }
            // ECDH exports a session key for each exchange. Those count as uses.
            "wrap-key" if change.handles.iter().all(|&handle| Handle(handle).is_session()) => {}
            "close-logins" => {}
            command if is_management(command) || command == "recovered" => {
                self.changes
                    .entry((at.time_ms, change.index, (change.index == 0).then_some(at)))
                    .or_insert((at, change));
            }
            _ => {}
        }
    }

    fn page(&mut self, hsm: &str, at: RecordLocation, page: InventoryPage) {
        let end = self.period.end;
        let is_nearer = |new: RecordLocation, old: RecordLocation| {
            new.time_ms.abs_diff(end) <= old.time_ms.abs_diff(end)
        };
        if let Some(cluster) = page.cluster {
            self.user_names.extend(cluster.users.iter().map(|user| (user.id, user.name.clone())));
            if self.hsms.get(hsm).is_none_or(|(old, _)| is_nearer(at, *old)) {
                self.hsms.insert(hsm.to_owned(), (at, cluster.clone()));
            }
            let (keys, access_records) = Default::default();
            self.unfinished.insert(page.id, Inventory { at, cluster, keys, access_records });
        }
        self.labels.extend(page.keys.iter().map(|key| (key.handle, key.label.clone())));
        // After a gap, pages may be missing.
        let Some(mut inventory) =
            self.unfinished.remove(&page.id).filter(|inventory| inventory.at.log == at.log)
        else {
            return;
        };
        inventory.keys.extend(page.keys.into_iter().map(|key| (key.handle, (at, key))));
        inventory.access_records.extend(page.access_records.into_iter().map(|it| (at, it)));
        if !page.is_last {
            self.unfinished.insert(page.id, inventory);
        } else if self.inventory.as_ref().is_none_or(|old| is_nearer(inventory.at, old.at)) {
            self.inventory = Some(inventory);
        }
    }
}
