//! Clocks that jump by weeks and are corrected, on some HSMs or on all, and what must survive that.

use std::sync::Arc;
use std::time::Duration;

use strongroom_vault::quorum::Service;
use strongroom_vault::user_records::{RecordTransaction, RecordWrite, UserRecordContent};
use strongroom_vault::{Actor, Command, Entry, Handle, Outcome, Replicator as _, State};
use tokio::time::sleep;

use crate::hsm::HsmProcess;
use crate::random::SeededRng;
use crate::world::World;
use crate::{cluster, lockstep};

const DAY_MS: u64 = 86_400_000;
const JUMP_MS: i64 = 40 * DAY_MS as i64;
/// The time that a cluster gets to follow a corrected clock, or to carry out a deletion that is due.
const RECOVERY_MS_MAX: u64 = 30_000;
/// A waiting period begins at the tick before its write, which a slow network may delay.
const EARLY_MS_MAX: u64 = 1_000;
/// The crypto user whose records and tokens these are.
const USER: &str = "bob";

/// A deletion that was scheduled while all clocks were right.
struct ScheduledDeletion {
    name: String,
    due_ms: u64,
}

/// Schedules deletions, makes a quorum token, lets clocks jump, corrects them, and checks the state throughout.
pub async fn jump(world: &Arc<World>, rng: &mut SeededRng) {
    let waits_ms = [rng.between(2_000, 12_000), 30 * DAY_MS];
    let Some(deletions) = prepare(world, waits_ms).await else { return };
    let mut hsms = world.hsms();
    if rng.chance(400) {
        hsms.retain(|_| rng.chance(500));
    }
    let offset_ms = if rng.chance(700) { JUMP_MS } else { -JUMP_MS };
    world.trace.note(format_args!("{} clocks jump by {offset_ms} ms", hsms.len()));
    world.allow_clock_jumps();
    hsms.iter().for_each(|hsm| hsm.clock.set(offset_ms, 0));

    let (until_ms, mut has_expired) = (world.trace.now_ms() + rng.between(500, 6_000), false);
    while world.trace.now_ms() < until_ms {
        sleep(Duration::from_millis(50)).await;
        check_not_early(world, &deletions);
        has_expired |= any_state(world, |state| state.quorum_tokens().next().is_none());
    }
    hsms.iter().for_each(|hsm| hsm.clock.set(0, 0));
    world.trace.note("the clocks are right again");

    let is_wrong = |state: &State| state.time_ms().abs_diff(world.true_time_ms()) > DAY_MS;
    let is_pending = |state: &State| has_record(state, &deletions[0].name);
    let limit_ms = world.trace.now_ms() + waits_ms[0] + RECOVERY_MS_MAX;
    while any_state(world, |state| is_wrong(state) || is_pending(state)) {
        check_not_early(world, &deletions);
        if world.trace.now_ms() > limit_ms {
            let is_stuck = any_state(world, is_wrong);
            let problem =
                if is_stuck { "time stays wrong" } else { "a due deletion does not happen" };
            return world.history.problem(format!("{problem} after the clocks were corrected"));
        }
        sleep(Duration::from_millis(50)).await;
    }
    check_not_early(world, &deletions);
    if has_expired && any_state(world, |state| state.quorum_tokens().next().is_some()) {
        world.history.problem("an expired quorum token is valid again".to_owned());
    }
}

/// `None` if the cluster takes no change just now.
async fn prepare(world: &Arc<World>, waits_ms: [u64; 2]) -> Option<[ScheduledDeletion; 2]> {
    let leader = world.hsm(cluster::leader(world)?)?.running()?;
    let now_ms = world.true_time_ms();
    let deletions = waits_ms.map(|wait_ms| ScheduledDeletion {
        name: format!("{now_ms}+{wait_ms}"),
        due_ms: now_ms + wait_ms,
    });
    let deletions =
        lockstep::run("scheduler", move || schedule(&leader, &deletions).map(|()| deletions))
            .await??;
    // From here on, an HSM that lacks a record or the token has lost it.
    cluster::settle(world).await;
    Some(deletions)
}

fn schedule(leader: &HsmProcess, deletions: &[ScheduledDeletion]) -> Option<()> {
    let HsmProcess { node, engine, .. } = leader;
    let propose = |actor, command| {
        node.propose(Entry { actor, ..Entry::of_system(command) }).ok()?.result.ok()
    };
    let (user, epoch) = node.state().read().user_by_name(USER).map(|user| (user.id, user.epoch))?;
    let open = Command::OpenLogin { user, epoch, client_key: [9; 32], is_remembered: false };
    let Outcome::LoginOpened(login) = propose(Actor::Anonymous, open)? else { return None };
    let token =
        Command::GenerateToken { service: Service::Registration, key: Handle(0), nonce: [9; 16] };
    propose(Actor::Login(login), token)?;

    // As the engine does before such a write.
    let running_ms = engine.as_ref()?.now(&node.state().read()).running_ms;
    propose(Actor::System, Command::Tick { running_ms })?;
    let put = |deletion: &ScheduledDeletion| {
        let content =
            UserRecordContent { ends_ms: deletion.due_ms, ..UserRecordContent::default() };
        RecordWrite { name: deletion.name.clone(), content, ..RecordWrite::default() }
    };
    let transaction = RecordTransaction {
        puts: deletions.iter().map(put).collect(),
        ..RecordTransaction::default()
    };
    propose(Actor::Login(login), Command::WriteRecords { transaction }).map(drop)
}

fn check_not_early(world: &World, deletions: &[ScheduledDeletion]) {
    for ScheduledDeletion { name, due_ms } in deletions {
        if world.true_time_ms() + EARLY_MS_MAX < *due_ms
            && any_state(world, |state| !has_record(state, name))
        {
            world.history.problem(format!("the record {name} is deleted before its time"));
        }
    }
}

fn has_record(state: &State, name: &str) -> bool {
    let owner = state.user_by_name(USER).map(|user| user.id).unwrap_or_default();
    state.user_records(owner, "", name).next().is_some_and(|record| record.name == name)
}

pub(crate) fn any_state(world: &World, test: impl Fn(&State) -> bool) -> bool {
    let hsms = world.hsms();
    hsms.iter().filter_map(|hsm| hsm.running()).any(|running| test(&running.node.state().read()))
}
