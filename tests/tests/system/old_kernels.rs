//! Old kernels and sandboxes, imitated by seccomp filters. The tests in virtual machines boot real ones.

use strongroom_tests::{
    LocalToken, Program, Region, Scratch, compile, hsm_process, message, program, program_at,
    release, run_tests_under, skip,
};

/// Tests that cover `up`, a local token and PKCS#11.
const SAMPLE: [&str; 3] = [
    "cluster_copies::a_lone_hsm_on_an_older_disk_waits_for_a_person",
    "fork::parent_and_children_sign_at_once_over_tls",
    "local::a_killed_hsm_is_started_again_with_all_keys",
];

/// Longer ones, for the other token, OpenSSL, a cluster's repairs, Java and servers.
const LONG_SAMPLE: [&str; 6] = [
    "openssl_provider::openssls_commands_work_with_keys_in_the_hsm",
    "salvage::a_damaged_key_costs_a_token_that_key_alone",
    "softhsm2_tokens::slots_configuration_and_softhsm2_util",
    "cluster_repairs::hsms_that_are_repaired_one_after_the_other_end_equal",
    "jce::the_examples_do_what_they_say",
    "servers::servers_restart_back_up_archive_and_serve_kms_and_kmip",
];

/// The newest version of Landlock that the sandbox uses.
const LANDLOCK_ABI_MAX: u32 = 5;

/// An error, and the calls that fail with it: each alone, then as in Linux 5.9 to 6.3, gVisor, RHEL 8, and an old
/// Docker's filter.
const MISSING_CALLS: [(&str, &str); 9] = [
    ("ENOSYS", "memfd_secret"),
    ("ENOSYS", "pidfd_open"),
    ("ENOSYS", "pidfd_send_signal"),
    ("ENOSYS", "close_range"),
    ("ENOSYS", "landlock_create_ruleset"),
    ("ENOSYS", "memfd_secret,PR_GET_AUXV,CLOSE_RANGE_CLOEXEC"),
    ("ENOSYS", "memfd_secret,MADV_WIPEONFORK,fallocate,mlock2,mlockall"),
    ("ENOSYS", "after-4.18"),
    (
        "EPERM",
        "memfd_secret,pidfd_open,pidfd_send_signal,close_range,landlock_create_ruleset,statx",
    ),
];

#[test]
fn a_region_starts_signs_and_stops_without_newer_system_calls() {
    let region = Region::up("seccomp");
    let filter = compile("without_system_calls", &region.scratch);
    for (error, calls) in MISSING_CALLS {
        let strongroom =
            || program_at(&filter).args([error, calls]).arg(release().join("strongroom"));
        strongroom().args(["down", "--dir"]).arg(region.dir()).ok();
        assert_eq!(hsm_process(&region.dir()), None, "down without {calls}");
        let output = region.start_with(strongroom());
        assert!(output.contains(message("UP_HAS_SIGNED")), "up without {calls}: {output}");
    }
}

#[test]
fn a_local_hsm_holds_no_descriptor_of_its_starter_without_close_range() {
    let (token, scratch) = (LocalToken::fresh("descriptors"), Scratch::new("descriptors"));
    let script = r#"exec 7> "$1"; flock 7
                    "$0" ENOSYS close_range pkcs11-tool --module "$STRONGROOM_PKCS11" --list-slots
                    exec 7>&-; flock --nonblock "$1" true"#;
    token
        .program("bash")
        .args(["-ec", script])
        .args([compile("without_system_calls", &scratch), scratch.file("lock")])
        .ok();
    assert!(hsm_process(&token.dir()).is_some(), "the HSM still runs");
}

#[test]
#[ignore = "an extended test: cargo xtask test --extended"]
fn sample_of_tests_passes_with_the_calls_of_linux_4_18() {
    run_with_the_calls_of_linux_4_18(&SAMPLE);
}

#[test]
#[ignore = "a long form: cargo xtask test --full"]
fn long_sample_of_tests_passes_with_the_calls_of_linux_4_18() {
    run_with_the_calls_of_linux_4_18(&LONG_SAMPLE);
}

fn run_with_the_calls_of_linux_4_18(tests: &[&str]) {
    let scratch = Scratch::new("linux-4-18");
    let filter = compile("without_system_calls", &scratch);
    run_tests_under(program_at(&filter).args(["ENOSYS", "after-4.18"]), tests);
}

#[test]
#[ignore = "a long form: cargo xtask test --full"]
fn cluster_grows_and_shrinks_under_each_landlock_version() {
    let ask = "import ctypes; print(max(0, ctypes.CDLL(None).syscall(444, 0, 0, 1)))";
    let own_version = program("python3").args(["-c", ask]).text().trim().parse().expect("a number");
    if own_version == 0 {
        return skip("this kernel has no Landlock");
    }
    let mut region = Region::up("landlock");
    let interceptor = compile("intercept_calls", &region.scratch);
    let filter = compile("without_system_calls", &region.scratch);
    for version in 1..=LANDLOCK_ABI_MAX.min(own_version) {
        let kernel = || -> Program {
            let landlock = program_at(&interceptor).args(["landlock-abi", &version.to_string()]);
            landlock.arg(&filter).args(["ENOSYS", "PR_GET_AUXV"]).arg(release().join("strongroom"))
        };
        region.strongroom("down").ok();
        for hsms in [2, 1] {
            region.set_hsms(hsms);
            let output = region.start_with(kernel().env("STRONGROOM_LOG", "debug"));
            assert!(output.contains(message("UP_HAS_SIGNED")), "Landlock {version}: {output}");
        }
        let log = std::fs::read_to_string(region.folder_of(0).join("hsm.log")).expect("a log");
        let confinement = log.lines().rfind(|line| line.contains("Landlock")).unwrap_or_default();
        let expected =
            if version < LANDLOCK_ABI_MAX { "only partly confines" } else { "Landlock confines" };
        assert!(confinement.contains(expected), "Landlock {version}: {confinement}");
    }
}
