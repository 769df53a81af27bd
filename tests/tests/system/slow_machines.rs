//! Slow disks and starved processors: a cluster is created, elects a leader, keeps it, and takes changes.
//!
//! On 2 cores of an AMD EPYC, `up` with three HSMs takes 112 s if each sync takes 500 ms, and 16 s on a tenth of a core.

use std::path::PathBuf;

use serde_json::Value;
use strongroom_tests::{
    CpuQuota, Load, Program, Region, Scratch, compile, full, kill_hard, logged_in, message,
    program_at, release, run_tests_under, servers_scenario,
};

/// Tests that cover both local tokens and a witness. The gate runs the first.
const SAMPLE: [&str; 3] = [
    "local::processes_that_come_at_once_share_one_hsm_and_its_keys",
    "cluster_witness::two_hsms_and_a_witness_lose_one_hsm_and_nothing_else",
    "softhsm2_tokens::slots_configuration_and_softhsm2_util",
];

/// Delays each sync of the programs that it starts.
pub(crate) struct SlowDisk {
    scratch: Scratch,
    interceptor: PathBuf,
}

impl SlowDisk {
    pub(crate) fn new(sync_ms: u32) -> Self {
        let scratch = Scratch::new("slow-disk");
        let disk = Self { interceptor: compile("intercept_calls", &scratch), scratch };
        disk.set_sync_ms(sync_ms);
        disk
    }

    pub(crate) fn set_sync_ms(&self, sync_ms: u32) {
        self.scratch.write("sync-ms", sync_ms.to_string());
    }

    /// Runs the program that the caller adds as an argument.
    pub(crate) fn wrapper(&self) -> Program {
        program_at(&self.interceptor).arg("sync-delay").arg(self.scratch.file("sync-ms"))
    }

    fn strongroom(&self) -> Program {
        self.wrapper().arg(release().join("strongroom"))
    }
}

fn terms(region: &Region) -> Vec<Value> {
    region.hsms().iter().map(|hsm| hsm["term"].clone()).collect()
}

/// No call fails under load, nor when the leader is killed. Returns whether the leader was kept until then.
fn serves_under_load(region: &Region) -> bool {
    let module = logged_in(&region.patient_config(), region.variable("CLOUDHSM_PIN"));
    let before = terms(region);
    assert!(before.iter().all(Value::is_u64), "{before:?}");
    let mut is_kept = false;
    let report = Load::on(&module).run(|load| {
        load.everybody_goes_on();
        is_kept = terms(region) == before;
        kill_hard(region.process_of(region.leader()));
    });
    println!("{}", report.summary());
    report.assert_nobody_noticed();
    module.finalize().expect("C_Finalize");
    is_kept
}

#[test]
fn cluster_is_created_on_slow_disks_and_keeps_its_leader() {
    let disk = SlowDisk::new(if full() { 500 } else { 100 });
    let region = Region::started_by(disk.strongroom(), "slow-disks", 3);
    disk.set_sync_ms(500);
    assert!(serves_under_load(&region), "the leader changed: {:?}", terms(&region));
    assert!(region.has_problem("disk-slow"), "{}", region.status());

    region.strongroom("down").ok();
    let output = region.start_with(disk.strongroom());
    assert!(output.contains(message("UP_HAS_SIGNED")), "{output}");
    disk.set_sync_ms(0);
    region.wait_until("the warning ends", |_| {
        region.make_key("fast").ok();
        !region.has_problem("disk-slow")
    });
}

#[test]
#[ignore = "a long form: cargo xtask test --full"]
fn servers_are_set_up_on_slow_disks() {
    let disk = SlowDisk::new(if full() { 500 } else { 100 });
    servers_scenario("slow_disks")
        .env("INTERCEPTOR", &disk.interceptor)
        .env("SYNC_MS_FILE", disk.scratch.file("sync-ms"))
        .passes();
}

#[test]
fn sample_of_tests_passes_with_slow_syncs() {
    let disk = SlowDisk::new(if full() { 500 } else { 30 });
    run_tests_under(disk.wrapper(), if full() { &SAMPLE } else { &SAMPLE[..1] });
}

#[test]
#[ignore = "needs root for a control group: cargo xtask test --full --system"]
fn cluster_is_created_on_a_tenth_of_a_core_and_keeps_its_leader() {
    let quota = CpuQuota::tenth_of_a_core();
    let region =
        Region::started_by(quota.wrapper().arg(release().join("strongroom")), "starved", 3);
    assert!(serves_under_load(&region), "the leader changed: {:?}", terms(&region));
}
