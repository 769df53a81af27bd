//! Rare disasters: an HSM is stolen, the leader is lost while only a witness has what it acknowledged, a majority is
//! lost for ever, all get newer software.
//!
//! Each causes its trouble, lets time pass, and checks that the cluster recovers; the history checks the clients' view.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use strongroom_cluster::{ExitReason, Node};
use strongroom_vault::{Command, MajorityContact, NodeId};
use strongroom_wire::message::{Operation, Role, SetCutOffPolicy};
use tokio::time::{Instant, sleep};

use crate::client::Client;
use crate::hsm::Hsm;
use crate::network::{FIRST_CLIENT, MachineId};
use crate::random::SeededRng;
use crate::workload::{CUT_OFF_SECONDS, password};
use crate::world::World;
use crate::{cluster, departures, lockstep};

/// A witness lets HSMs stand first, and then brings one up to date.
const BROUGHT_UP_MS_MAX: u64 = 3_000;
/// A recovered HSM leads and says so in its log within this time.
const RECOVERED_MS_MAX: u64 = 20_000;
/// An HSM that was given up or removed finds that out, or is found out, in this time.
const FOUND_OUT: Duration = Duration::from_secs(3);
/// A level is agreed on in this time, once all HSMs have reported theirs.
const RAISED_MS_MAX: u64 = 10_000;
/// The attempts to remove a member while the others elect a leader.
const TRIES: u32 = 10;

pub(crate) async fn pass(rng: &mut SeededRng, low_ms: u64, high_ms: u64) {
    sleep(Duration::from_millis(rng.between(low_ms, high_ms))).await;
}

fn machines(hsms: &[Arc<Hsm>]) -> Vec<MachineId> {
    hsms.iter().map(|hsm| hsm.machine).collect()
}

/// All machines that may be a client's.
fn clients() -> Vec<MachineId> {
    (FIRST_CLIENT - 1..FIRST_CLIENT + 100).collect()
}

/// Retries a change at one HSM. Returns how long that took; `None` if too long.
pub(crate) async fn change(hsm: &Hsm, command: &Command, most_ms: u64) -> Option<u64> {
    let began = Instant::now();
    loop {
        let passed_ms = u64::try_from(began.elapsed().as_millis()).unwrap_or(u64::MAX);
        if passed_ms > most_ms {
            return None;
        }
        if let Some(running) = hsm.running() {
            let command = command.clone();
            let done = lockstep::run("change", move || cluster::propose(&running.node, command));
            if done.await.flatten().is_some() {
                return Some(passed_ms);
            }
        }
        sleep(Duration::from_millis(5)).await;
    }
}

/// An HSM is stolen, and removed without a receipt: perhaps it hears of that, perhaps not. It runs on,
/// with its disk and the secrets that it had.
pub async fn steal(world: &Arc<World>, rng: &mut SeededRng) {
    let hsms = world.hsms();
    let Some(stolen) = rng.pick(&hsms).cloned() else { return };
    if rng.chance(500) {
        let others: Vec<_> =
            machines(&hsms).into_iter().filter(|other| *other != stolen.machine).collect();
        world.network.part(&[stolen.machine], &others);
    }
    for _ in 0..TRIES {
        if departures::remove(world, &stolen, false).await {
            world.expel(stolen.machine);
            break;
        }
        sleep(Duration::from_millis(200)).await;
    }
    pass(rng, 200, 3_000).await;
    world.network.heal();
}

/// A removed HSM comes back with the disk and the secrets that it had, and gets nowhere.
pub async fn bring_back_the_gone(world: &Arc<World>) {
    let gone = world.gone();
    for hsm in &gone {
        hsm.crash(world);
        hsm.start(world).await;
    }
    if gone.is_empty() {
        return;
    }
    sleep(FOUND_OUT).await;
    let epoch = |hsm: &Arc<Hsm>| hsm.secrets.cluster().map_or(0, |cluster| cluster.epoch());
    let newest = world.hsms().iter().map(epoch).max().unwrap_or(0);
    for hsm in &gone {
        let machine = hsm.machine;
        if hsm.status().is_some_and(|status| status.contact == MajorityContact::Connected) {
            world.history.problem(format!("{machine} was removed, and takes part"));
        }
        if epoch(hsm) >= newest {
            world.history.problem(format!("{machine} was removed, and has the newest secrets"));
        }
        hsm.crash(world);
    }
}

/// A firewall cuts the leader off from the other HSMs, or all from all, while a client that reaches them all asks for
/// a change. It is made within a second, or refused within three: the manual's figures.
pub async fn raise_firewall(world: &Arc<World>, rng: &mut SeededRng) {
    cluster::settle(world).await;
    let (Some(leader), all) = (cluster::leader(world), machines(&world.hsms())) else { return };
    let (everywhere, world_there) = (rng.chance(500), Arc::clone(world));
    let machine = FIRST_CLIENT + u8::try_from(world.trace.now_ms() / 1_000).unwrap_or(0);
    let ask = move || {
        let world = world_there;
        let mut admin = Client::new(Arc::clone(&world), machine, &all);
        admin.log_in("admin", Role::Admin, &password(0));
        world.network.part(if everywhere { &all } else { std::slice::from_ref(&leader) }, &all);
        let began_ms = world.trace.now_ms();
        let called = admin
            .call(&|| Operation::SetCutOffPolicy(SetCutOffPolicy { seconds: CUT_OFF_SECONDS }));
        let (made, ms) = (called.status() == Some(0), world.trace.now_ms() - began_ms);
        world.trace.note(format_args!("behind a firewall: made {made} after {ms} ms"));
        if made == everywhere || ms > if made { 1_000 } else { 3_000 } {
            world.history.problem(format!("behind a firewall: made {made} after {ms} ms"));
        }
    };
    lockstep::run("admin", ask).await;
    world.network.heal();
    sleep(Duration::from_secs(1)).await;
}

/// Of two HSMs and a witness one HSM falls behind; then the leader is lost. Its last committed entries have to come
/// from the witness.
pub async fn leave_behind(world: &Arc<World>, rng: &mut SeededRng) {
    let leader = cluster::leader(world).and_then(|machine| world.hsm(machine));
    let Some(leader) = leader.filter(|leader| !leader.witness) else { return };
    let hsms = world.hsms();
    let other = |hsm: &&Arc<Hsm>| !hsm.witness && hsm.machine != leader.machine;
    let (Some(behind), Some(witness)) =
        (hsms.iter().find(other), hsms.iter().find(|hsm| hsm.witness))
    else {
        return;
    };
    if !cluster::is_settled(world) {
        return;
    }
    let rest = [vec![leader.machine, witness.machine], clients()].concat();
    world.network.part(&[behind.machine], &rest);
    pass(rng, 200, 3_000).await;
    leader.crash(world);
    if rng.chance(500) {
        witness.crash(world);
        witness.start(world).await;
    }
    world.network.heal();
    let command = Command::SeeLogins { logins: Vec::new() };
    match change(behind, &command, BROUGHT_UP_MS_MAX).await {
        Some(ms) => world.trace.note(format_args!("brought up to date after {ms} ms")),
        None => {
            let how = cluster::describe(world);
            world.history.problem(format!("a witness brings nobody up to date: {how}"));
        }
    }
    pass(rng, 100, 2_000).await;
}

/// A majority seems lost for ever. The recovery's signers let the survivor with the newest log go on. Then the old
/// majority returns and is fenced.
///
/// Entries that the survivors lack are lost, as the signed statement says. Here they have everything: clients are kept
/// away until the cluster is at rest, so that the history can hold the recovered cluster to every acknowledgement.
pub async fn lose_majority(world: &Arc<World>, rng: &mut SeededRng) {
    let mut lost = world.hsms();
    world.network.part(&machines(&lost), &clients());
    pass(rng, 500, 1_500).await;
    cluster::settle(world).await;
    let majority = lost.len() / 2 + 1;
    while lost.len() > majority {
        let at = usize::try_from(rng.below(lost.len() as u64)).unwrap_or(0);
        lost.remove(at);
    }
    world.trace.note(format_args!("{:?} are lost", machines(&lost)));
    for hsm in &lost {
        hsm.crash(world);
        world.expel(hsm.machine);
    }
    world.network.heal();
    pass(rng, 1_500, 4_000).await;
    recover(world).await;
    pass(rng, 200, 2_000).await;

    // The old majority comes back, at first perhaps behind a partition.
    let rest = [machines(&world.hsms()), clients()].concat();
    if rng.chance(500) {
        world.network.part(&machines(&lost), &rest);
    } else {
        world.network.part(&machines(&lost), &clients());
    }
    for hsm in &lost {
        hsm.start(world).await;
    }
    pass(rng, 300, 2_000).await;
    world.network.heal();
    world.network.part(&machines(&lost), &clients());
    sleep(FOUND_OUT).await;
    world.network.heal();
    for hsm in &lost {
        if !matches!(hsm.ended(), Some(ExitReason::Fenced { .. })) {
            let (machine, ended) = (hsm.machine, hsm.ended());
            world.history.problem(format!("{machine} was given up, and is not fenced: {ended:?}"));
        }
    }
}

/// Goes on with the survivors, as the newest of them.
async fn recover(world: &Arc<World>) {
    let survivors = world.hsms();
    let newest = survivors.iter().max_by_key(|hsm| {
        let status = hsm.status();
        (status.map(|status| (status.last_term, status.last_log)), u8::MAX - hsm.machine)
    });
    let Some((newest, status)) = newest.and_then(|hsm| Some((hsm, hsm.status()?))) else {
        return world.history.problem("no survivor runs");
    };
    if survivors
        .iter()
        .any(|hsm| hsm.status().is_some_and(|s| s.contact == MajorityContact::Connected))
    {
        world.history.problem("a minority is in touch with a majority");
    }
    world.recover();
    newest.crash(world);
    let (fence, node) = (status.fence + 1, newest.node_id());
    {
        let (mut disk, _) = newest.drive.open().expect("what was written is read");
        let alone = BTreeMap::from([(node, newest.peer())]);
        Node::force_membership(&mut disk, node, fence, &alone).expect("the fence is higher");
    }
    newest.start(world).await;
    let members: Vec<NodeId> = survivors.iter().map(|survivor| survivor.node_id()).collect();
    let command = Command::Recovered { fence, members };
    match change(newest, &command, RECOVERED_MS_MAX).await {
        Some(ms) => world.trace.note(format_args!("recovered by {} in {ms} ms", newest.machine)),
        None => world.history.problem("the cluster is not recovered"),
    }
}

/// The HSMs get newer software, one after the other; some get the older one again. Then the log level is raised. After
/// that, an HSM refuses to run with the older software.
pub async fn upgrade(world: &Arc<World>, rng: &mut SeededRng) {
    let hsms = world.hsms();
    let older = hsms.iter().map(|hsm| hsm.software()).max().unwrap_or_default();
    let newer = older + 1;
    let raise = Command::RaiseLevel { level: newer };
    for hsm in &hsms {
        reinstall(world, hsm, newer).await;
        pass(rng, 50, 1_500).await;
    }
    if rng.chance(500)
        && let Some(hsm) = rng.pick(&hsms)
    {
        reinstall(world, hsm, older).await;
        // A second later it has said so.
        if change(hsm, &Command::SeeLogins { logins: Vec::new() }, RAISED_MS_MAX).await.is_some() {
            sleep(FOUND_OUT).await;
            if change(hsm, &raise, 500).await.is_some() {
                world.history.problem(format!("{} does not know level {newer}", hsm.machine));
            }
        }
        reinstall(world, hsm, newer).await;
    }
    let Some(hsm) = rng.pick(&hsms) else { return };
    match change(hsm, &raise, RAISED_MS_MAX).await {
        Some(ms) => world.trace.note(format_args!("level {newer} after {ms} ms")),
        None => {
            let how = cluster::describe(world);
            world.history.problem(format!("nobody agrees on level {newer}: {how}"));
        }
    }
    let Some(hsm) = rng.pick(&hsms) else { return };
    reinstall(world, hsm, older).await;
    sleep(FOUND_OUT).await;
    if hsm.software() != newer {
        world.history.problem(format!("{} goes on with software that is too old", hsm.machine));
    }
}

/// An HSM goes on with software that knows the log up to this level.
async fn reinstall(world: &Arc<World>, hsm: &Arc<Hsm>, level: u32) {
    hsm.crash(world);
    hsm.install(level);
    hsm.start(world).await;
}
