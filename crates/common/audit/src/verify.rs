//! Verifies an exported log.
//!
//! A record is good if the chain holds it and a later checkpoint of the HSM signs the chain. The verifier reports the
//! first fault with its position. Nothing after it is proven.

use std::collections::HashMap;

use prost::Message;

use crate::file::{CertificatePair, FileHeader, MalformedLine};
use crate::records::{AllowanceRecord, ChangeRecord, HeadRecord, PrunedRecord, StartRecord};
use crate::{ChainHead, Checkpoint, Record, RecordKind, TrustAnchors, UntrustedCertificate, uses};

/// Why a file is not the HSM's log.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum VerifyError {
    /// The first line is invalid.
    #[error("{0}")]
    Header(String),
    /// A line that is not a record.
    #[error("record {position}: {why}")]
    Malformed {
        /// The expected record's number.
        position: u64,
        /// The problem.
        why: String,
    },
    /// A number is left out.
    #[error("record {position} is missing")]
    Missing {
        /// The first missing number.
        position: u64,
    },
    /// A repeated or early number.
    #[error("record {position} is out of order: expected record {due}")]
    OutOfOrder {
        /// The number found.
        position: u64,
        /// The number expected.
        due: u64,
    },
    /// A record's hash does not fit the chain.
    #[error("record {position} was changed, or one before it: its hash does not match")]
    Changed {
        /// The record's number.
        position: u64,
    },
    /// A checkpoint that is not the HSM's, or signs another chain.
    #[error(
        "the checkpoint at record {position} has an invalid signature: something between records {after} and \
         {position} was changed"
    )]
    Checkpoint {
        /// The record's number.
        position: u64,
        /// The first record that no good checkpoint signs.
        after: u64,
    },
    /// The file does not end with a checkpoint.
    #[error("the records from {position} on are not signed by a checkpoint")]
    Unsigned {
        /// The first unsigned record.
        position: u64,
    },
    /// The cluster agreed on another chain.
    #[error("record {position} of {hsm_id} differs from the one that the cluster recorded")]
    OtherHead {
        /// The record's number.
        position: u64,
        /// The chain's HSM.
        hsm_id: String,
    },
    /// A start's count of lost uses differs from the chain's allowance.
    #[error(
        "record {position} reports up to {claimed} lost key uses, but earlier records imply {allowed}"
    )]
    LostUses {
        /// The start.
        position: u64,
        /// The start's count.
        claimed: u64,
        /// The chain's allowance.
        allowed: u64,
    },
}

/// A notable fact in a valid file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Finding {
    /// The HSM ended without a clean stop: this many key uses may have no record.
    UsesLost {
        /// The start after it.
        boot: u64,
        /// The start's record.
        position: u64,
        /// The most uses lost.
        uses_max: u64,
    },
    /// The chain begins with the salvage of a damaged store.
    Salvaged {
        /// One thing that the new store lacks.
        missing: String,
    },
    /// Entries of the cluster's log came by a snapshot: they are in other HSMs' logs.
    ByOthers {
        /// The record that says so.
        position: u64,
    },
    /// The records before this one were exported and pruned.
    Begins {
        /// The file's first record.
        position: u64,
    },
    /// The cluster has agreed on records that the file does not have.
    TailMissing {
        /// The chain's HSM.
        hsm_id: String,
        /// The first that is missing.
        from: u64,
        /// The last agreed record.
        to: u64,
    },
    /// The cluster has agreed on a log of which there is no file.
    NoFile {
        /// The chain's HSM.
        hsm_id: String,
        /// The last agreed record.
        to: u64,
    },
}

impl std::fmt::Display for Finding {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::UsesLost { boot, position, uses_max } => {
                write!(f, "record {position}: up to {uses_max} uses lost at reboot {boot}")
            }
            Self::Salvaged { missing } => {
                write!(f, "salvaged without {}", strongroom_files::escape::line(missing))
            }
            Self::ByOthers { position } => write!(
                f,
                "record {position}: a snapshot was installed; its changes are in the other HSMs' logs"
            ),
            Self::Begins { position } => {
                write!(f, "the records before {position} were exported and pruned")
            }
            Self::TailMissing { hsm_id, from, to } => {
                write!(f, "{hsm_id}: records {from} to {to} are missing: the cluster knows of them")
            }
            Self::NoFile { hsm_id, to } => {
                write!(f, "{hsm_id} has a log of {to} records or more, but no file was given")
            }
        }
    }
}

/// An HSM's chain as the cluster has agreed on it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CommittedHead {
    /// The chain's HSM.
    pub hsm_id: String,
    /// The chain's id.
    pub chain_id: Vec<u8>,
    /// Its end.
    pub chain: ChainHead,
}

impl CommittedHead {
    fn is_of(&self, report: &VerifyReport) -> bool {
        self.hsm_id == report.hsm_id && self.chain_id == report.chain_id
    }
}

/// The result of verifying a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VerifyReport {
    /// The log's HSM.
    pub hsm_id: String,
    /// Its cluster.
    pub cluster_id: String,
    /// The chain's id.
    pub chain_id: Vec<u8>,
    /// The first record.
    pub first: u64,
    /// The last record.
    pub last: u64,
    /// The chain at the last record.
    pub end: ChainHead,
    /// Whether the records begin with the chain, or where the HSM says that it was pruned.
    pub has_beginning: bool,
    /// When the last checkpoint was signed, milliseconds since 1970.
    pub signed_ms: u64,
    /// Checkpoints.
    pub checkpoints: u64,
    /// Changes and events.
    pub changes: u64,
    /// Uses of keys.
    pub uses: u64,
    /// Its notable facts.
    pub findings: Vec<Finding>,
    /// Heads of all HSMs' chains that it knows of, the newest of each.
    pub heads: Vec<CommittedHead>,
    /// The chain's hashes at checkpoints, by number.
    signed: HashMap<u64, [u8; 32]>,
    /// The chain before the first record.
    before: ChainHead,
}

impl VerifyReport {
    /// Whether it has this chain up to `sequence`, so that a file that begins after that record continues it.
    #[must_use]
    pub fn reaches(&self, hsm_id: &str, chain_id: &[u8], sequence: u64) -> bool {
        self.hsm_id == hsm_id && self.chain_id == chain_id && sequence <= self.last
    }
}

/// Checks one file, record by record.
pub struct LogVerifier {
    trust: TrustAnchors,
    header: FileHeader,
    chain: ChainHead,
    /// The first record that no checkpoint signs yet.
    unsigned: u64,
    /// The current allowance, if known.
    allowance: Option<u64>,
    report: VerifyReport,
}

impl LogVerifier {
    /// Begins with the first line.
    ///
    /// # Errors
    /// [`VerifyError::Header`] if the line is malformed, or a certificate in it is not under the trusted one.
    pub fn new(mut trust: TrustAnchors, line: &str) -> Result<Self, VerifyError> {
        let header = FileHeader::from_line(line).map_err(|e| VerifyError::Header(e.to_string()))?;
        let admit = |trust: &mut TrustAnchors, pair: &CertificatePair| {
            trust.admit(&pair.audit, &pair.cluster, &header.cluster_id)
        };
        let untrusted = |e: UntrustedCertificate| VerifyError::Header(e.to_string());
        for certificates in &header.certificates {
            admit(&mut trust, certificates).map_err(untrusted)?;
        }
        let mut heads = Vec::new();
        for head in &header.heads {
            let certificates = &head.certificates;
            if !certificates.audit.is_empty() {
                match admit(&mut trust, certificates) {
                    // Below level 4, a head that was proposed just before the cluster's key changed is stored with the
                    // new key's certificate. It stays for good if its HSM is then lost.
                    Ok(()) | Err(UntrustedCertificate::OtherIssuer(_)) => {}
                    Err(e) => return Err(untrusted(e)),
                }
            }
            // Ignore the head of an uncertified HSM: it proves nothing.
            if let (true, Some(chain)) = (trust.believes(&head.checkpoint), head.checkpoint.chain())
            {
                let Checkpoint { hsm_id, chain_id, .. } = head.checkpoint.clone();
                put_head(&mut heads, CommittedHead { hsm_id, chain_id, chain });
            }
        }
        let first = header.before.sequence + 1;
        let report = VerifyReport {
            hsm_id: header.hsm_id.clone(),
            cluster_id: header.cluster_id.clone(),
            chain_id: header.chain_id.to_vec(),
            first,
            last: header.before.sequence,
            end: header.before,
            before: header.before,
            has_beginning: first == 1,
            signed_ms: 0,
            checkpoints: 0,
            changes: 0,
            uses: 0,
            findings: Vec::new(),
            heads,
            signed: HashMap::new(),
        };
        let from_the_start = header.before.sequence == 0;
        Ok(Self {
            chain: if from_the_start { ChainHead::default() } else { header.before },
            unsigned: first,
            allowance: from_the_start.then_some(0),
            trust,
            header,
            report,
        })
    }

    /// The next line.
    ///
    /// # Errors
    /// The first fault.
    pub fn line(&mut self, line: &str) -> Result<Record, VerifyError> {
        let malformed = |MalformedLine(why)| VerifyError::Malformed {
            position: self.chain.sequence + 1,
            why: why.to_owned(),
        };
        let record = Record::from_line(line).map_err(malformed)?;
        self.record(&record)?;
        Ok(record)
    }

    /// The next record.
    ///
    /// # Errors
    /// The first fault.
    pub fn record(&mut self, record: &Record) -> Result<(), VerifyError> {
        let (position, due) = (record.sequence, self.chain.sequence.saturating_add(1));
        if position > due {
            return Err(VerifyError::Missing { position: due });
        }
        if position < due {
            return Err(VerifyError::OutOfOrder { position, due });
        }
        if !record.follows(&self.chain) {
            return Err(VerifyError::Changed { position });
        }
        let before = self.chain;
        self.chain = record.chain();
        self.report.last = position;
        self.report.end = self.chain;
        let body = record.body.as_slice();
        let malformed = |why: &str| VerifyError::Malformed { position, why: why.to_owned() };
        let unread = |_| malformed("its body does not decode");
        match record.kind {
            RecordKind::Checkpoint => {
                self.checkpoint(&Checkpoint::decode(body).map_err(unread)?, position, &before)?;
            }
            RecordKind::Start => {
                self.start(&StartRecord::decode(body).map_err(unread)?, position)?
            }
            RecordKind::Allowance => {
                self.allowance = Some(AllowanceRecord::decode(body).map_err(unread)?.uses_max);
            }
            RecordKind::Uses => {
                let Some(_) = uses::decode(body) else {
                    return Err(malformed("its list of key uses does not decode"));
                };
                self.report.uses = self.report.uses.saturating_add(uses::count(body));
            }
            RecordKind::Change | RecordKind::Event => {
                self.report.changes += 1;
                let change = ChangeRecord::decode(body).map_err(unread)?;
                if let Some(head) = change.head.filter(|_| change.result == 0) {
                    self.head(&head)?;
                }
            }
            RecordKind::Install => self.report.findings.push(Finding::ByOthers { position }),
            RecordKind::Pruned => {
                let pruned = PrunedRecord::decode(body).map_err(unread)?;
                self.report.has_beginning |= pruned.sequence == self.header.before.sequence
                    && pruned.hash == self.header.before.hash;
            }
        }
        Ok(())
    }

    fn checkpoint(
        &mut self,
        checkpoint: &Checkpoint,
        position: u64,
        before: &ChainHead,
    ) -> Result<(), VerifyError> {
        let good = checkpoint.hsm_id == self.header.hsm_id
            && checkpoint.chain_id == self.header.chain_id
            && checkpoint.chain() == Some(*before)
            && self.trust.believes(checkpoint);
        if !good {
            return Err(VerifyError::Checkpoint { position, after: self.unsigned });
        }
        self.report.checkpoints += 1;
        self.report.signed_ms = checkpoint.time_ms;
        self.report.signed.insert(before.sequence, before.hash);
        self.unsigned = position + 1;
        Ok(())
    }

    fn start(&mut self, start: &StartRecord, position: u64) -> Result<(), VerifyError> {
        let missing = start.missing.iter().cloned();
        self.report.findings.extend(missing.map(|missing| Finding::Salvaged { missing }));
        let claimed = start.uses_lost_max;
        if !start.after_clean_stop {
            if let Some(allowed) = self.allowance.filter(|allowed| *allowed != claimed) {
                return Err(VerifyError::LostUses { position, claimed, allowed });
            }
            if claimed > 0 {
                let boot = start.boot;
                self.report.findings.push(Finding::UsesLost { boot, position, uses_max: claimed });
            }
        }
        self.allowance = Some(0);
        Ok(())
    }

    fn head(&mut self, head: &HeadRecord) -> Result<(), VerifyError> {
        let Ok(hash) = head.hash.as_slice().try_into() else { return Ok(()) };
        let head = CommittedHead {
            hsm_id: head.hsm_id.clone(),
            chain_id: head.chain.clone(),
            chain: ChainHead { sequence: head.sequence, hash },
        };
        if head.is_of(&self.report) {
            check_head(&self.report, &head)?;
        }
        put_head(&mut self.report.heads, head);
        Ok(())
    }

    /// The end of the file.
    ///
    /// # Errors
    /// If records are left that no checkpoint signs, or the beginning is missing and no record says that it was pruned.
    pub fn finish(self) -> Result<VerifyReport, VerifyError> {
        if !self.report.has_beginning {
            return Err(VerifyError::Missing { position: 1 });
        }
        self.finish_part()
    }

    /// The end of a file that may continue another. [`join`] them, and then check [`VerifyReport::has_beginning`].
    ///
    /// # Errors
    /// No checkpoint signs the last records.
    pub fn finish_part(mut self) -> Result<VerifyReport, VerifyError> {
        // A checkpoint is signed by the next one; here it only ends the file.
        if self.unsigned <= self.chain.sequence || self.report.checkpoints == 0 {
            return Err(VerifyError::Unsigned { position: self.unsigned });
        }
        if self.report.first > 1 && self.report.has_beginning {
            self.report.findings.insert(0, Finding::Begins { position: self.report.first });
        }
        let heads = self.report.heads.clone();
        if let Some(head) = heads.iter().find(|head| head.is_of(&self.report)) {
            tail(&mut self.report.findings, head, self.chain.sequence);
            check_head(&self.report, head)?;
        }
        Ok(self.report)
    }
}

/// Adds a file to the last unbroken run of records, or begins a new run. Give the files of a chain in the order of
/// their first records. A run keeps the counts of its first file.
///
/// # Errors
/// [`VerifyError::Changed`] if the file tells another history than the run.
pub fn join(runs: &mut Vec<VerifyReport>, next: VerifyReport) -> Result<(), VerifyError> {
    let Some(run) = runs
        .last_mut()
        .filter(|run| run.reaches(&next.hsm_id, &next.chain_id, next.before.sequence))
    else {
        runs.push(next);
        return Ok(());
    };
    // Both end with a checkpoint, so an overlap has one in it.
    let shared = run.last.min(next.last).saturating_sub(1);
    let fits = if next.first > run.last {
        next.before == run.end
    } else {
        run.signed.get(&shared) == next.signed.get(&shared)
    };
    if !fits {
        return Err(VerifyError::Changed { position: shared + 1 });
    }
    if next.last > run.last {
        (run.last, run.end, run.signed_ms) = (next.last, next.end, next.signed_ms);
    }
    run.signed.extend(next.signed);
    next.heads.into_iter().for_each(|head| put_head(&mut run.heads, head));
    for finding in next.findings {
        if !matches!(finding, Finding::Begins { .. }) && !run.findings.contains(&finding) {
            run.findings.push(finding);
        }
    }
    Ok(())
}

/// Cross-checks several HSMs' files by the heads that each knows of the others. Returns missing records and missing
/// files.
///
/// # Errors
/// [`VerifyError::OtherHead`] if a file is not the chain that the others know.
pub fn compare(reports: &[VerifyReport]) -> Result<Vec<Finding>, VerifyError> {
    let mut newest = Vec::new();
    for head in reports.iter().flat_map(|report| &report.heads) {
        for report in reports.iter().filter(|report| head.is_of(report)) {
            check_head(report, head)?;
        }
        put_head(&mut newest, head.clone());
    }
    let mut findings = Vec::new();
    for (run, next) in reports.iter().zip(reports.iter().skip(1)) {
        let before = CommittedHead {
            hsm_id: next.hsm_id.clone(),
            chain_id: next.chain_id.clone(),
            chain: next.before,
        };
        if before.is_of(run) {
            tail(&mut findings, &before, run.last);
        }
    }
    for head in &newest {
        match reports.iter().filter(|report| head.is_of(report)).max_by_key(|report| report.last) {
            Some(report) => tail(&mut findings, head, report.last),
            None => findings
                .push(Finding::NoFile { hsm_id: head.hsm_id.clone(), to: head.chain.sequence }),
        }
    }
    Ok(findings)
}

/// Checks a file against a known head.
fn check_head(report: &VerifyReport, head: &CommittedHead) -> Result<(), VerifyError> {
    let known = report.signed.get(&head.chain.sequence);
    let within = (report.first..=report.last).contains(&head.chain.sequence);
    if within && known != Some(&head.chain.hash) {
        return Err(VerifyError::OtherHead {
            position: head.chain.sequence,
            hsm_id: head.hsm_id.clone(),
        });
    }
    Ok(())
}

fn tail(findings: &mut Vec<Finding>, head: &CommittedHead, last: u64) {
    let (from, to) = (last.saturating_add(1), head.chain.sequence);
    if to >= from {
        findings.push(Finding::TailMissing { hsm_id: head.hsm_id.clone(), from, to });
    }
}

/// Keeps the newest of each HSM.
fn put_head(heads: &mut Vec<CommittedHead>, new: CommittedHead) {
    let same =
        |head: &&mut CommittedHead| head.hsm_id == new.hsm_id && head.chain_id == new.chain_id;
    match heads.iter_mut().find(same) {
        Some(head) if head.chain.sequence >= new.chain.sequence => {}
        Some(head) => head.chain = new.chain,
        None => heads.push(new),
    }
}
