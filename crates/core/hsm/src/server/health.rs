//! The problems that an HSM finds in its guards: its audit log, locked users, keys, its memory, its disk, and the cluster's
//! clocks.

use std::time::Duration;

use strongroom_cluster::ReplicaComparison;
use strongroom_pki::calendar;
use strongroom_vault::clock::ClusterTime;
use strongroom_vault::level::{HAS_QUORUM_REQUESTS, KEEPS_DELETED_KEYS};
use strongroom_vault::{Handle, MajorityContact, NodeId, Object, Phase, Role, State};
use strongroom_wire::cure::Procedure;
use strongroom_wire::health::{Problem, ProblemKind, Severity};
use strongroom_wire::{advice, command};

use crate::hsm::{ClientComponents, Hsm};
use crate::os::panics;

/// From this share of its limit on, the audit log is a warning.
const AUDIT_WARNING_PERCENT: u64 = 70;
/// How long `status` tells of a signing key that the kit has replaced.
const REPLACED_KEY_NOTICE_MS: u64 = 7 * 24 * 3_600_000;
/// A restart delays a scheduled destruction a little. Less than this is not reported.
const HELD_MS_MIN: u64 = 60_000;
/// A disk whose typical write takes this long is a warning. A hard disk stays below it.
const SLOW_DISK: Duration = Duration::from_millis(50);
/// The most names in one message.
const NAMES_MAX: usize = 5;

/// A problem if this process, named `process`, could not lock its memory. It reads `/proc`, so call it before the
/// process is confined.
#[must_use]
pub fn unlocked_memory(process: &str, is_locked: bool) -> Option<Problem> {
    // The first line is a heading. A sandbox may hide the file.
    let has_swap =
        std::fs::read_to_string("/proc/swaps").map_or(true, |swaps| swaps.lines().count() > 1);
    let (severity, risk) = match has_swap {
        true => (Severity::Warning, "so secrets can reach swap"),
        false => (Severity::Notice, "which is safe only while the machine has no swap"),
    };
    let message =
        advice![format!("{process}: its memory is not locked, {risk}: "), Procedure::LockMemory];
    (!is_locked).then(|| Problem::new(ProblemKind::MemoryUnlocked, message).with_severity(severity))
}

/// A problem until the next restart if a thread of this HSM has panicked. Its caller saw only a closed connection.
pub(crate) fn last_panic(hsm_id: &str) -> Option<Problem> {
    let message = format!("{hsm_id}: {}; {}", panics::last()?, panics::log_location());
    Some(Problem::new(ProblemKind::HsmPanic, message))
}

/// The problems of an HSM that holds keys. `audit_bytes` is the size of its audit log.
pub(crate) fn problems(
    hsm: &Hsm,
    service: &ClientComponents,
    state: &State,
    audit_bytes: u64,
) -> Vec<Problem> {
    let (id, now) = (&hsm.secrets.hsm_id, service.engine.now(state));
    let found = [
        audit_log(id, audit_bytes, service.audit.bytes_max()),
        hsm.unlocked_memory.get().cloned(),
        service.trust.as_ref().and_then(|trust| trust.pending_rotation(state)),
        locked_users(state, Role::Admin),
        locked_users(state, Role::CryptoUser),
        locked_users(state, Role::Auditor),
        time_ahead(state, now),
        held_destructions(state, now),
        no_deletion_policy(state).filter(|_| hsm.is_supervised()),
        quorum_tokens(state),
        one_admin_suffices(state),
        replaced_signing_keys(state, now),
        failed_rotations(&service.engine.failed_rotations(state)),
        outdated_certificates(state),
        outdated_public_keys(state),
        ambiguous_parts(state),
    ];
    found.into_iter().flatten().collect()
}

/// The problem of an HSM whose state may be outdated, and which uses keys for `seconds_left` more.
pub(crate) fn stale_state(
    hsm_id: &str,
    contact: MajorityContact,
    seconds_left: u64,
) -> Option<Problem> {
    if contact != MajorityContact::Connected {
        return Some(cut_off(hsm_id, seconds_left));
    }
    // Catching up is normal after each start, and harmless while keys work.
    (seconds_left == 0).then(|| {
        let message = format!(
            "{hsm_id} refuses all key operations until it has caught up: its state is older than the cut-off policy \
             allows. If this lasts, check its disk, and its links to the other HSMs for lost packets or a wrong MTU"
        );
        Problem::new(ProblemKind::HsmNotServing, message).with_severity(Severity::Outage)
    })
}

fn cut_off(hsm_id: &str, seconds_left: u64) -> Problem {
    let (severity, effect) = match seconds_left {
        0 => (
            Severity::Outage,
            "refuses all key operations: the time of the cut-off policy is over".to_owned(),
        ),
        _ => (
            Severity::Warning,
            format!("stops using keys in {} min, by the cut-off policy", seconds_left.div_ceil(60)),
        ),
    };
    let message = advice![
        format!("{hsm_id} has no majority, and {effect}. Start the other HSMs, or open "),
        Procedure::PeerPort,
        " between them"
    ];
    Problem::new(ProblemKind::CutOff, message).with_severity(severity)
}

/// A problem unless most members have confirmed the state that this one has, or none differs.
pub(crate) fn replica_mismatch(
    state: &State,
    own: NodeId,
    comparison: &ReplicaComparison,
) -> Option<Problem> {
    let name = |node: NodeId| {
        state.member(node).map(|it| if it.name.is_empty() { &it.hsm_id } else { &it.name }.clone())
    };
    let (own, others) = (name(own)?, listed(comparison.differing.iter().copied().filter_map(name)));
    let message = if comparison.is_contradicted {
        advice![
            format!(
                "the state of {own} differs from that of most members, so it may give clients wrong answers, and it makes \
                 no backup: run "
            ),
            command!("replace {}", own),
        ]
    } else {
        let others = others.filter(|_| !comparison.is_confirmed)?;
        advice![
            format!(
                "the state of {own} differs from that of {others}, and no majority shows which is right. Start any stopped \
                 HSM. If all run, make a backup, check your keys on each, and run "
            ),
            command!("replace NAME"),
            " for the wrong one",
        ]
    };
    Some(Problem::new(ProblemKind::ReplicaMismatch, message))
}

/// A problem if an HSM's typical write is slow.
pub(crate) fn slow_disk(hsm_id: &str, write_time: Duration) -> Option<Problem> {
    let message = format!(
        "{hsm_id}: slow disk: a write takes {} ms. Keys work, but each login and change waits for several writes: \
         move its data directory to a faster disk, or stop other programs that load this one",
        write_time.as_millis()
    );
    (write_time >= SLOW_DISK).then(|| Problem::new(ProblemKind::DiskSlow, message))
}

fn audit_log(hsm_id: &str, bytes: u64, bytes_max: u64) -> Option<Problem> {
    let percent = bytes.saturating_mul(100) / bytes_max.max(1);
    let (severity, condition) = match percent {
        ..AUDIT_WARNING_PERCENT => return None,
        100.. => (Severity::Outage, "is full, so the HSM refuses all key operations".to_owned()),
        _ => (
            Severity::Warning,
            format!("is {percent} % full, and at 100 % the HSM refuses all key operations"),
        ),
    };
    let message =
        advice![format!("{hsm_id}: its audit log {condition}: "), Procedure::PruneAuditLog];
    Some(Problem::new(ProblemKind::AuditLogFull, message).with_severity(severity))
}

fn locked_users(state: &State, role: Role) -> Option<Problem> {
    let locked = state.users().filter(|user| user.role == role && user.is_locked());
    let names = listed(locked.map(|user| user.name.clone()))?;
    let unlock = advice!["run ", command!("unlock NAME --sign-with customerCA.key")];
    let new_password = "have an admin set a new password with `cloudhsm-cli user change-password --keep-previous none`";
    let (kind, title, cure) = match role {
        Role::Admin => (ProblemKind::AdminLocked, "admin", unlock),
        Role::Auditor => (ProblemKind::AuditorLocked, "auditor", new_password.into()),
        _ => (ProblemKind::CryptoUserLocked, "crypto user", new_password.into()),
    };
    Some(Problem::new(
        kind,
        advice![format!("failed logins have locked the {title} {names}: "), cure],
    ))
}

/// From level 2 on the leader corrects this within a second.
fn time_ahead(state: &State, now: ClusterTime) -> Option<Problem> {
    if !state.is_time_stuck(now.wall_ms) {
        return None;
    }
    let message = format!(
        "the cluster's time is stuck at {}, because a clock was ahead. Rate limits do not reset, and changes may \
         fail: run ",
        calendar::extended_time(state.time_ms() / 1000)
    );
    Some(Problem::new(ProblemKind::ClusterTimeStuck, advice![message, command!("upgrade --raise")]))
}

fn held_destructions(state: &State, now: ClusterTime) -> Option<Problem> {
    let held = state.held_records(now).filter(|(_, missing_ms)| *missing_ms >= HELD_MS_MIN);
    // The names are a user's text.
    let names =
        listed(held.map(|(record, _)| strongroom_files::escape::line(&record.name).into_owned()))?;
    let message = format!(
        "the scheduled deletion or expiry of {names} is held: the clock says that it is due, but the clock has jumped \
         or the cluster was down. It happens once the cluster has run for the whole waiting period. If the clock is \
         right, "
    );
    Some(Problem::new(
        ProblemKind::DestructionHeld,
        advice![message, command!("confirm-clock"), " releases it now"],
    ))
}

fn no_deletion_policy(state: &State) -> Option<Problem> {
    let can_keep = state.phase() == Phase::Active && state.level() >= KEEPS_DELETED_KEYS;
    let message = "a deleted key is destroyed at once: have an admin run `cloudhsm-cli cluster deletion-policy set --keep 7d`, or choose `--keep none`";
    (can_keep && state.keep_deleted_seconds().is_none())
        .then(|| Problem::new(ProblemKind::NoDeletionPolicy, message))
}

fn quorum_tokens(state: &State) -> Option<Problem> {
    let message = "a quorum is set, and tokens can still meet it, whose approvers don't see what they approve: have the admins run `cloudhsm-cli quorum request enforce`";
    (state.level() >= HAS_QUORUM_REQUESTS && state.has_any_quorum() && !state.enforces_requests())
        .then(|| Problem::new(ProblemKind::QuorumTokens, message))
}

fn one_admin_suffices(state: &State) -> Option<Problem> {
    let cause = if state.quorum_values().cluster < 2 {
        advice![
            "open a backup, and so use every key: have the admins run `cloudhsm-cli quorum token-sign set-quorum-value --service cluster \
         --value 2 --request REASON`"
        ]
    } else if !state.has_dual_control() {
        advice![
            "gain the vote of anyone whose password they know: run ",
            command!("upgrade --raise")
        ]
    } else {
        return None;
    };
    let message = advice!["requests are enforced, but one admin is enough to ", cause];
    state.enforces_requests().then(|| Problem::new(ProblemKind::OneAdminSuffices, message))
}

fn replaced_signing_keys(state: &State, now: ClusterTime) -> Option<Problem> {
    let replaced = state.users().filter(|it| {
        it.kit_key_ms != 0 && now.wall_ms.abs_diff(it.kit_key_ms) < REPLACED_KEY_NOTICE_MS
    });
    let names =
        listed(replaced.map(|it| {
            format!("{} at {}", it.name, calendar::extended_time(it.kit_key_ms / 1000))
        }))?;
    let message = format!(
        "the recovery kit has replaced the signing key of the admin {names}, without a quorum: ask that admin whether they did it. \
         This notice ends after 7 days"
    );
    Some(Problem::new(ProblemKind::SigningKeyReplaced, message))
}

fn failed_rotations(failures: &[(Handle, String)]) -> Option<Problem> {
    let keys = listed(failures.iter().map(|(key, _)| reference(*key)))?;
    let (first, reason) = failures.first()?;
    let message = format!(
        "the scheduled rotation of key {keys} is skipped. For {}: {reason}. Its owner can also end the schedule with \
         `cloudhsm-cli key set-rotation --every none`",
        reference(*first)
    );
    Some(Problem::new(ProblemKind::RotationFailing, message))
}

/// The newest versions of the keys that have an outdated part for which `is_wanted` is true.
fn outdated_keys(state: &State, is_wanted: impl Fn(&Object) -> bool) -> Option<String> {
    let keys =
        state.outdated_keys().filter(|key| state.outdated_parts(*key).into_iter().any(&is_wanted));
    listed(keys.filter_map(|key| state.main_part(key)).map(|it| reference(it.handle)))
}

fn outdated_certificates(state: &State) -> Option<Problem> {
    let keys = outdated_keys(state, |part| !part.is_public_half())?;
    let message = format!(
        "key {keys} was rotated, and has a certificate only for an older version, so programs may pair the two wrongly: \
         have its owner replace the certificate with one for the new version"
    );
    Some(Problem::new(ProblemKind::CertificateOutdated, message))
}

fn outdated_public_keys(state: &State) -> Option<Problem> {
    let keys = outdated_keys(state, Object::is_public_half)?;
    let message = format!(
        "a search by name finds no public key that matches key {keys}, or a wrong one: have its owner export the right one \
         with `cloudhsm-cli key generate-file --encoding pem`, import it, and delete the wrong one"
    );
    Some(Problem::new(ProblemKind::PublicKeyOutdated, message))
}

fn ambiguous_parts(state: &State) -> Option<Problem> {
    let parts = listed(state.ambiguous_parts().map(|it| reference(it.handle)))?;
    let message = format!(
        "several private keys match the public key or certificate {parts}, so it is not rotated, transferred or deleted with \
         any of them: have its owner give it the id or the label of its private key"
    );
    Some(Problem::new(ProblemKind::KeyAmbiguous, message).with_severity(Severity::Notice))
}

fn reference(handle: Handle) -> String {
    format!("{:#018x}", handle.0)
}

/// The first few names, and how many follow; `None` if there is none.
fn listed(mut names: impl Iterator<Item = String>) -> Option<String> {
    let first: Vec<String> = names.by_ref().take(NAMES_MAX).collect();
    match names.count() {
        _ if first.is_empty() => None,
        0 => Some(first.join(", ")),
        more => Some(format!("{} and {more} more", first.join(", "))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn catching_up_is_an_outage_only_beyond_the_cut_off_policy() {
        let severity =
            |left| stale_state("hsm-1", MajorityContact::Connected, left).map(|it| it.severity());
        assert_eq!([1, 0].map(severity), [None, Some(Severity::Outage)]);
    }

    #[test]
    fn audit_log_warns_from_70_percent_and_is_an_outage_when_full() {
        let severity = |bytes| audit_log("hsm-1", bytes, 1000).map(|it| it.severity());
        let (warning, outage) = (Some(Severity::Warning), Some(Severity::Outage));
        assert_eq!([699, 700, 999, 1000].map(severity), [None, warning, warning, outage]);
    }
}
