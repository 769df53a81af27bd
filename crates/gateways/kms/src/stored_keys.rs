//! Looks through all keys for what an older gateway has stored: policies that need their owner's attention, and
//! disabled keys that the HSMs don't know as such.

use strongroom_wire::health::{Problem, ProblemKind};
use strongroom_wire::message::UserRecord;

use crate::account::Account;
use crate::cluster::{Attempt, Cluster, Record, RecordFilter, RecordSource};
use crate::error::Result;
use crate::grant::{GRANTS, Grant};
use crate::key::{ALIASES, KEYS, KeyValue};
use crate::policy::{KnownPrincipals, Policy};

/// The first level of the log at which a record disables its keys.
const LEVEL_WITH_DISABLED_RECORDS: u32 = 2;
/// Keys that are in memory at once.
const PAGE_KEYS: usize = 256;
const LOCKS_OUT: &str =
    "The key policy locks its author out, and BypassPolicyLockoutSafetyCheck was not set.";

/// A stored policy that its owner should look at. It stays in force, unless a fault says otherwise.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PolicyFinding {
    /// Its key's ARN.
    pub key_arn: String,
    /// Why PutKeyPolicy would refuse it now.
    pub faults: Vec<String>,
    /// The parts that mean something else than when it was stored.
    pub changes: Vec<String>,
}

/// The findings of all keys that are not pending deletion.
pub(crate) fn review_policies(cluster: &Cluster, account: &Account) -> Result<Vec<PolicyFinding>> {
    let mut findings = Vec::new();
    for account in cluster.run(RecordSource::Fresh, |attempt| account.in_each_region(attempt))? {
        findings.extend(review_region(cluster, &account)?);
    }
    Ok(findings)
}

fn review_region(cluster: &Cluster, account: &Account) -> Result<Vec<PolicyFinding>> {
    let principals =
        cluster.run(RecordSource::Fresh, |attempt| KnownPrincipals::read(attempt, account))?;
    let mut findings = Vec::new();
    for_each_key(cluster, &account.record_name(KEYS), |key| {
        let key_arn = account.arn(&key.name);
        let policy = Policy::parse_in(&key.value.policy, account.partition());
        let (faults, changes) = match policy {
            _ if key.content.ends_ms != 0 => return Ok(()),
            parsed if key.value.is_policy_ignored => {
                let cause = parsed.map_or_else(|e| e.message, |_| LOCKS_OUT.to_owned());
                (
                    vec![format!("{cause} The emulator applies the default policy instead.")],
                    Vec::new(),
                )
            }
            Ok(policy) if key.value.is_policy_reviewed => {
                (policy.faults(&key_arn, &principals), Vec::new())
            }
            Ok(policy) => (policy.faults(&key_arn, &principals), policy.changes_since_0_2_0()),
            Err(error) => (vec![error.message], Vec::new()),
        };
        if !faults.is_empty() || !changes.is_empty() {
            findings.push(PolicyFinding { key_arn, faults, changes });
        }
        Ok(())
    })?;
    Ok(findings)
}

/// The gateway's warning about these findings.
pub(crate) fn problem(findings: &[PolicyFinding]) -> Option<Problem> {
    let (first, others) = findings.split_first()?;
    let others = if others.is_empty() {
        String::new()
    } else {
        format!(" and of {} more keys", others.len())
    };
    let message = format!(
        "the stored KMS policy of {}{others} is invalid or means something else in this version: run `strongroom \
         kms check-policies`",
        first.key_arn
    );
    Some(Problem::new(ProblemKind::KmsPolicyInvalid, message))
}

/// Has the HSMs enforce the state of keys that were disabled by an older gateway, or at an older level of the log.
pub(crate) fn mark_disabled(cluster: &Cluster) -> Result<()> {
    if cluster.level() < LEVEL_WITH_DISABLED_RECORDS {
        return Ok(());
    }
    let is_unmarked = |key: &Record<KeyValue>| key.value.disabled && !key.content.disabled;
    for_each_key(cluster, KEYS, |key| {
        let rewrite =
            |attempt: &Attempt<'_>| match attempt.get(&key.name)?.filter(|key| is_unmarked(key)) {
                Some(key) => attempt.put(key.changed(|_, _| {})),
                None => Ok(()),
            };
        if is_unmarked(key) { cluster.run(RecordSource::Fresh, rewrite) } else { Ok(()) }
    })
}

fn for_each_key(
    cluster: &Cluster,
    prefix: &str,
    mut visit: impl FnMut(&Record<KeyValue>) -> Result<()>,
) -> Result<()> {
    let mut after = String::new();
    loop {
        let listing = RecordFilter { prefix, parent: "", after: &after };
        let page = cluster
            .run(RecordSource::Fresh, |attempt| attempt.list(listing, PAGE_KEYS, |_| true))?;
        page.iter().try_for_each(&mut visit)?;
        match page.last() {
            Some(last) if page.len() == PAGE_KEYS => after.clone_from(&last.name),
            _ => return Ok(()),
        }
    }
}

/// What the return of a key's record from a backup gives to whom, for people.
#[must_use]
pub fn describe_rescued_record(record: &UserRecord) -> Option<String> {
    let name = &record.name;
    if name.starts_with(GRANTS) {
        let grant =
            Record::<Grant>::decode(record.clone()).ok().map(|it| it.value).unwrap_or_default();
        return Some(format!(
            "a grant comes back: {} for {}",
            grant.listed_operations().join(", "),
            grant.grantee
        ));
    }
    if name.starts_with(KEYS) {
        let key = Record::<KeyValue>::decode(record.clone()).ok()?;
        let state = match key.content.ends_ms {
            0 if key.value.disabled => "disabled",
            0 => "enabled",
            _ => "pending deletion, for at least 30 days again",
        };
        let policy = serde_json::from_str::<serde_json::Value>(&key.value.policy);
        return Some(format!(
            "it is {state}, and has the policy {}",
            policy.map_or(key.value.policy, |it| it.to_string())
        ));
    }
    name.starts_with(ALIASES).then(|| format!("{name} comes back"))
}
