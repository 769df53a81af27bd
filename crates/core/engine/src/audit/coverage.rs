//! Answers when keys were last used, and for which times that is not known.

use std::collections::BTreeMap;

use prost::Message as _;
use strongroom_audit::uses::KeyOperation;
use strongroom_vault::last_use::{CoverageGap, GapCause};
use strongroom_vault::level::TRACKS_LAST_USE;
use strongroom_vault::{Action, Handle, State, UserId};
use strongroom_wire::limits::{FIND_HANDLES_MAX, FOUND_BYTES_ENOUGH};
use strongroom_wire::message::{Caller, LastUseInfo, LastUses, LastUsesReply, Outcome, UseGap};

use super::last_use::READS_MAX;
use super::log_scan::LogScan;
use crate::connection::Connection;
use crate::error::Error;

impl Connection {
    pub(crate) fn last_uses(&mut self, request: &LastUses) -> Result<Outcome, Error> {
        let user = self.view(|state, who| match state.authorise(who, &Action::ReadAudit) {
            Ok(()) => Ok(None),
            Err(_) => who.user().map(Some).ok_or_else(Error::not_logged_in),
        })?;
        let engine = self.engine.clone();
        self.read_barrier()?;
        let hsm_id = &engine.identity.hsm_id;
        let mut reply = LastUsesReply {
            hsm_id: hsm_id.clone(),
            now_ms: (engine.clock)(),
            ..LastUsesReply::default()
        };
        let open = |from_ms, cause| UseGap { from_ms, to_ms: UseGap::OPEN, cause };
        let Some((node, _)) = engine.tracked_log() else {
            reply.gaps.push(open(0, self.read_state(why_untracked).to_owned()));
            return Ok(Outcome::LastUses(Box::new(reply)));
        };
        let (status, is_flushed) = engine.flush_uses()?;
        let (scan, is_current) = engine.scan_log(node, &status, READS_MAX)?;
        let scan = scan.as_ref().ok_or(Error::Bug("scan"))?;
        reply.is_tracked = true;
        if !is_flushed {
            reply.gaps.push(open(scan.time_ms, format!("the disk of {hsm_id} is full")));
        } else if !is_current {
            reply.gaps.push(open(scan.time_ms, format!("{hsm_id} is still reading its audit log")));
        }
        let own_gap = scan.gap.clone().map(|gap| CoverageGap { hsm_id: hsm_id.clone(), ..gap });
        self.read_state(|state| {
            if state.coverage_gaps().is_empty() {
                reply.gaps.push(open(0, "tracking has not begun yet".to_owned()));
            }
            reply.gaps.extend(state.coverage_gaps().iter().chain(&own_gap).map(describe_gap));
            for member in state.members().filter(|member| !member.witness) {
                let position = state.reported_position(member.node);
                if position.is_none_or(|it| !it.is_final) {
                    reply
                        .members
                        .insert(member.hsm_id.clone(), position.map_or(0, |it| it.time_ms));
                }
            }
            let (mut bytes, mut of_keys) = (0, BTreeMap::new());
            for &handle in request.handles.iter().take(FIND_HANDLES_MAX) {
                let info = if request.whole_keys {
                    let key = state.key_of(Handle(handle));
                    of_keys
                        .entry(key)
                        .or_insert_with(|| key_last_use(state, scan, key, user))
                        .clone()
                } else {
                    last_use_info(state, scan, Handle(handle), user)
                };
                bytes += info.encoded_len();
                reply.uses.push(info);
                if bytes >= FOUND_BYTES_ENOUGH {
                    break;
                }
            }
        });
        Ok(Outcome::LastUses(Box::new(reply)))
    }
}

fn why_untracked(state: &State) -> &'static str {
    if state.level() < TRACKS_LAST_USE {
        "uses are tracked from cluster level 4 on: run `strongroom upgrade --raise`"
    } else {
        "this HSM has no audit log, or is no member of its cluster"
    }
}

/// The last use of any part of a key.
fn key_last_use(state: &State, scan: &LogScan, key: Handle, asker: Option<UserId>) -> LastUseInfo {
    let uses =
        state.key_parts(key).into_iter().map(|it| last_use_info(state, scan, it.handle, asker));
    let merged = uses.reduce(|mut known, other| {
        known.merge(other);
        known
    });
    merged.unwrap_or_else(|| last_use_info(state, scan, key, asker))
}

/// With `asker`, that user must own or share the key. Of other keys nothing is known.
fn last_use_info(
    state: &State,
    scan: &LogScan,
    handle: Handle,
    asker: Option<UserId>,
) -> LastUseInfo {
    let is_allowed = |key| asker.is_none_or(|user| state.is_user_of(user, key));
    if !state.stored_object(handle).is_some_and(is_allowed) {
        return LastUseInfo { tracked_since_ms: UseGap::OPEN, ..LastUseInfo::default() };
    }
    let mut last = state.last_use(handle).cloned().unwrap_or_default();
    if let Some(unreported) = scan.uses.get(&handle.0) {
        last.merge(unreported.clone());
    }
    let function = u8::try_from(last.function).ok().and_then(KeyOperation::from_byte);
    let user = match (state.owner_name(UserId(last.user)), last.user) {
        (_, 0) => String::new(),
        (Some(name), _) => name.to_owned(),
        (None, number) => number.to_string(),
    };
    LastUseInfo {
        time_ms: last.time_ms,
        user,
        function: function.map(KeyOperation::name).unwrap_or_default().to_owned(),
        caller: Caller::decode(&*last.caller).ok().filter(|_| !last.caller.is_empty()),
        is_exported: last.is_exported,
        tracked_since_ms: last.tracked_since_ms,
    }
}

fn describe_gap(gap: &CoverageGap) -> UseGap {
    let hsm = if gap.hsm_id.is_empty() { "the HSM" } else { &gap.hsm_id };
    let cause = match gap.cause() {
        GapCause::NotTracked => "uses were not tracked yet".to_owned(),
        GapCause::Crash => format!("{hsm} crashed while it used keys"),
        GapCause::LogLost => format!("{hsm} lost or pruned audit records before it reported them"),
        GapCause::Removal => format!("{hsm} was removed before it reported its last uses"),
        GapCause::Rollback => "the cluster was restored or recovered".to_owned(),
    };
    UseGap { from_ms: gap.from_ms, to_ms: gap.to_ms, cause }
}
