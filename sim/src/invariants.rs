//! What must hold among the HSMs during a run, and at its end.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher, Hasher};
use std::sync::Arc;
use std::time::Duration;

use strongroom_vault::{Replicator, State};
use tokio::time::sleep;

use crate::network::{FIRST_CLIENT, MachineId};
use crate::workload::{KeyPool, KeyUser};
use crate::world::World;
use crate::{cluster, lockstep};

/// How far applied time may be ahead of the truth: as far as a leader's clock may be from its voters'.
const CLOCK_AHEAD_MS_MAX: u64 = 10_000 + 1_000;
/// The time limit for the clients' final checks on the healed cluster.
const FINAL_MS: u64 = 60_000;

/// Looks at all HSMs over and over: those that have applied the same entries have the same state, and
/// applied time neither goes back nor runs away.
pub(crate) async fn watch(world: Arc<World>) {
    let mut digests: BTreeMap<u64, (u64, MachineId)> = BTreeMap::new();
    let mut looked_at: BTreeMap<MachineId, (u64, u64, u64)> = BTreeMap::new();
    loop {
        sleep(Duration::from_millis(7)).await;
        for hsm in world.hsms().into_iter().filter(|hsm| !hsm.witness) {
            let Some(running) = hsm.running() else { continue };
            if !running.node.comparison().differing.is_empty() && !world.has_lost_entries() {
                world.history.problem(format!("{} finds another state at a member", hsm.machine));
            }
            let (life, last, last_ms) = looked_at.get(&hsm.machine).copied().unwrap_or_default();
            let state = running.node.state().read();
            let (applied, time_ms) = (state.applied().0, state.time_ms());
            if life == running.life && applied == last {
                continue;
            }
            looked_at.insert(hsm.machine, (running.life, applied, time_ms));
            if life == running.life && time_ms < last_ms && !world.has_clock_jumps() {
                world.history.problem(format!("time goes back on {}", hsm.machine));
            }
            if state.level() > hsm.software() {
                world.history.problem(format!("{} does not know its log's level", hsm.machine));
            }
            if time_ms > world.true_time_ms() + CLOCK_AHEAD_MS_MAX && !world.has_clock_jumps() {
                world.history.problem(format!("time runs ahead on {}", hsm.machine));
            }
            let digest = checksum(&state);
            drop(state);
            let (first, other) = *digests.entry(applied).or_insert((digest, hsm.machine));
            if first != digest && !world.has_lost_entries() {
                let machine = hsm.machine;
                world.history.problem(format!("{other} and {machine} differ at entry {applied}"));
            }
        }
    }
}

/// With `State::digest`, a run would spend most of its time here.
fn checksum(state: &State) -> u64 {
    let mut hasher = foldhash::quality::FixedState::default().build_hasher();
    state.hash_into(&mut hasher);
    hasher.finish()
}

/// The checks after all faults have healed: every HSM has the same state, in memory and on disk, and clients find
/// exactly the keys that they made and did not destroy.
pub(crate) async fn final_checks(world: &Arc<World>, pool: &KeyPool) {
    if let Err(problem) = cluster::try_settle(world).await {
        return world.history.problem(problem);
    }
    let given_up = world.history.totals().given_up;
    for user in pool.users() {
        let pool = pool.of(&user);
        let mut reader = KeyUser::new(world, FIRST_CLIENT + 50, &user, &pool, pool.book());
        let until_ms = world.trace.now_ms() + FINAL_MS;
        lockstep::run("reader", move || {
            if reader.ready(until_ms) {
                for label in pool.labels() {
                    if let Some(handle) = reader.find(&label) {
                        reader.use_key(&label, handle);
                    }
                }
            }
        })
        .await;
    }
    if world.history.totals().given_up > given_up {
        // A key that is there and can't be used is as good as lost.
        world.history.problem("a key can't be found or used, though all is well");
    }
    cluster::settle(world).await;
    // Rows follow the log onto the disk. New secrets cause more entries for a while.
    let applied =
        || Vec::from_iter(world.hsms().iter().map(|hsm| hsm.status().map(|it| it.applied)));
    for _ in 0..10 {
        let before = applied();
        sleep(Duration::from_millis(1_000 + world.speed.extra_lag_ms())).await;
        if applied() == before {
            break;
        }
    }
    let mut digests = BTreeMap::new();
    let mut secrets_seen = BTreeSet::new();
    for hsm in world.hsms() {
        let Some(running) = hsm.running() else {
            world.history.problem(format!("{} does not run", hsm.machine));
            continue;
        };
        if hsm.witness {
            continue;
        }
        let (memory, epoch) = {
            let state = running.node.state().read();
            if state.rotation_due() {
                world.history.problem("nobody has made new secrets");
            }
            (state.digest(), state.secrets_epoch())
        };
        match hsm.secrets.cluster() {
            Ok(secrets) if secrets.epoch() == epoch => {
                secrets_seen.insert(secrets.log.current().bytes().to_vec());
            }
            _ => {
                let machine = hsm.machine;
                world.history.problem(format!("{machine} does not have the secrets {epoch}"));
            }
        }
        digests.entry(memory).or_insert_with(Vec::new).push(hsm.machine);
        match hsm.drive.copy().state() {
            Ok(state) if state.digest() == memory => {}
            Ok(_) => world.history.problem(format!("{}'s disk is not its memory", hsm.machine)),
            Err(error) => world.history.problem(format!("{}'s disk: {error}", hsm.machine)),
        }
    }
    if digests.len() > 1 {
        let sides: Vec<_> = digests.into_values().collect();
        world.history.problem(format!("HSMs have different states: {sides:?}"));
    }
    if secrets_seen.len() > 1 {
        world.history.problem("HSMs have different secrets of one epoch");
    }
    world.trace.note("checked");
}
