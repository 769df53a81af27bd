//! `strongroom server` and its owner's commands, by the scripts in `tests/clients/servers`. `packages` runs the page on
//! production.

use std::path::Path;

pub(crate) use strongroom_tests::servers_python as python;
use strongroom_tests::{
    Program, Scratch, clock_library, conda, debian_file, moto_server, program, servers_script,
};

use crate::released::{RELEASES, released_program};

fn run(name: &str) {
    run_with(name, |script| script);
}

/// Runs a script, with extra settings.
pub(crate) fn run_with(name: &str, more: impl FnOnce(Program) -> Program) {
    let (scratch, tests) = (Scratch::new(name), Path::new(env!("CARGO_MANIFEST_DIR")));
    let (clients, kill_library) = (tests.join("clients/servers"), scratch.file("kill_at.so"));
    program("cc")
        .args(["-shared", "-fPIC", "-o"])
        .arg(&kill_library)
        .arg(clients.join("kill_at.c"))
        .ok();
    let output = more(servers_script(name, &scratch)).env("KILL_LIBRARY", kill_library).text();
    assert!(output.contains(&format!("{name}: done")), "{output}");
    println!("{output}");
}

#[test]
fn wrong_tokens_false_servers_and_removed_servers_are_refused() {
    run("guards");
}

#[test]
#[ignore = "needs swtpm and tpm2-tools: cargo xtask test --system"]
fn seals_are_changed_rotated_and_lost() {
    run("seal_tpm");
}

#[test]
#[ignore = "needs root to mount, swtpm and tpm2-tools: cargo xtask test --system"]
fn appliances_are_attested_claimed_and_configured() {
    if std::env::var("STRONGROOM_FULL").as_deref() != Ok("1") {
        return run("appliances");
    }
    let Some(old) = released_program("0.4.0") else { return };
    run_with("appliances", |script| script.env("S3", moto_server()).env("OLD_SERVER", &old));
}

#[test]
#[ignore = "needs root to mount, swtpm and tpm2-tools: cargo xtask test --system"]
fn rescue_onto_appliances_keeps_their_history_true() {
    run("appliance_rescue");
}

#[test]
#[ignore = "a long form: cargo xtask test --full"]
fn kms_seal_survives_outages_and_refuses_its_own_cluster() {
    run_with("seal_kms", |script| script.env("MOTO", moto_server()));
}

#[test]
fn stolen_directory_has_no_secret_and_needs_its_seal() {
    run("stolen_directory");
}

#[test]
fn rotated_kit_ends_the_old_trust_and_keeps_every_key() {
    run("kit_rotation");
}

#[test]
#[ignore = "a long form: cargo xtask test --full"]
fn rotation_ends_or_names_each_way_in_of_a_leaver() {
    run("leaver");
}

#[test]
fn broken_dependencies_are_noticed_and_their_cures_work() {
    let scratch = Scratch::new("dependencies-clock");
    run_with("dependencies", |script| script.env("CLOCK_LIBRARY", clock_library(&scratch)));
}

#[test]
#[ignore = "a long form that needs micromamba: cargo xtask test --full"]
fn bucket_policies_and_hangs_are_noticed_on_minio() {
    let programs = conda("minio", &["minio-server", "minio-client"]).join("bin");
    run_with("bucket_policies", |script| script.env("MINIO", programs));
}

#[test]
fn dry_runs_change_nothing_and_any_directory_finishes_a_command() {
    run("plans");
}

#[test]
#[ignore = "a long form: cargo xtask test --full"]
fn kit_is_rotated_with_gateways_and_released_clients() {
    let Some(old) = released_program("0.3.0") else { return };
    run_with("kit_rotation", |script| script.env("FOUNDER", &old));
}

#[test]
#[ignore = "an extended test: cargo xtask test --extended"]
fn token_logins_survive_key_rotation_failures_and_a_restore() {
    run("workload_logins");
}

#[test]
#[ignore = "an extended test: cargo xtask test --extended"]
fn commands_at_once_and_at_wrong_targets_do_no_harm() {
    run("wrong_targets");
}

#[test]
fn status_names_the_kind_of_each_fault() {
    run("problem_kinds");
}

#[test]
#[ignore = "a long form: cargo xtask test --full"]
fn status_names_the_kinds_of_released_servers_too() {
    let Some(old) = released_program("0.3.0") else { return };
    run_with("problem_kinds", |script| script.env("SERVER_PROGRAM", &old));
}

#[test]
#[ignore = "a long form: cargo xtask test --full"]
fn init_add_replace_and_restore_finish_after_being_killed() {
    run("kills");
}

#[test]
fn removals_keep_the_keys_and_the_majority() {
    run("removals");
}

#[test]
#[ignore = "a long form: cargo xtask test --full"]
fn removals_keep_the_keys_and_the_majority_before_the_level_is_raised() {
    let Some(old) = released_program("0.3.0") else { return };
    run_with("removals", |script| script.env("FOUNDER", &old));
    run_with("removals", |script| script.env("FOUNDER", &old).env("SERVER_PROGRAM", &old));
}

#[test]
#[ignore = "a long form: cargo xtask test --full"]
fn outdated_copy_of_the_directory_is_refused_and_updated() {
    run("outdated_copies");
}

#[test]
#[ignore = "a long form: cargo xtask test --full"]
fn servers_restart_back_up_archive_and_serve_kms_and_kmip() {
    run_with("duties", |script| script.env("S3", moto_server()));
}

#[test]
#[ignore = "a long form: cargo xtask test --full"]
fn servers_move_are_pinned_zeroised_and_given_up() {
    run("changes");
}

#[test]
#[ignore = "a long form: cargo xtask test --full"]
fn servers_and_the_owners_commands_work_with_little_locked_memory() {
    run("locked_memory");
}

#[test]
#[ignore = "an extended test: cargo xtask test --extended"]
fn unwritable_destinations_are_reported_and_stop_nothing() {
    run_with("destinations", |script| script.env("S3", moto_server()));
}

#[test]
#[ignore = "needs root to mount: cargo xtask test --system"]
fn read_only_destination_is_reported_with_the_drop_in() {
    run("read_only");
}

#[test]
#[ignore = "a long form: cargo xtask test --full"]
fn failed_gateways_are_reported_and_the_printed_cures_work() {
    run("health");
}

#[test]
#[ignore = "a long form that needs root for network namespaces: cargo xtask test --full --system"]
fn clone_is_fenced_and_gateways_start_without_dns() {
    run("names");
}

#[test]
#[ignore = "a long form: cargo xtask test --full"]
fn commands_name_a_childs_panic_and_its_log() {
    run("panics");
}

#[test]
fn deleted_keys_come_back_and_keys_get_a_new_owner() {
    run("deletions");
}

#[test]
#[ignore = "a long form: cargo xtask test --full"]
fn programs_wait_for_quorum_requests_through_failures() {
    let softhsm2 = debian_file("/usr/lib/softhsm/libsofthsm2.so");
    run_with("quorum_requests", |script| script.env("SOFTHSM2_MODULE", softhsm2));
}

#[test]
fn backups_follow_changes_and_show_the_exposure() {
    run("backups_on_change");
}

#[test]
fn copies_and_successors_do_not_harm_a_live_cluster() {
    run("rehearsals");
}

#[test]
fn lost_site_is_restored_from_a_directory() {
    run("site_losses");
}

#[test]
#[ignore = "a long form that needs micromamba: cargo xtask test --full"]
fn lost_site_is_restored_from_seaweedfs() {
    let weed = conda("seaweedfs", &["seaweedfs"]).join("bin/weed");
    run_with("site_losses", |script| script.env("WEED", weed));
}

#[test]
fn backups_of_another_branch_neither_count_nor_expire() {
    run("diverged_backups");
}

#[test]
fn snapshot_from_before_the_cluster_grew_is_noticed() {
    run("early_snapshot");
}

#[test]
fn voter_with_an_empty_log_does_not_keep_its_number() {
    run("empty_voter");
}

#[test]
#[ignore = "a long form: cargo xtask test --full"]
fn cluster_that_0_3_0_restored_counts_as_another_branch() {
    let Some(old) = released_program("0.3.0") else { return };
    run_with("diverged_backups", |script| script.env("RELEASED_PROGRAM", &old));
}

#[test]
#[ignore = "a long form: cargo xtask test --full"]
fn backups_beyond_one_line_are_listed() {
    run("many_backups");
}

#[test]
#[ignore = "a long form: cargo xtask test --full"]
fn released_clusters_move_onto_servers() {
    run("moving");
}

#[test]
fn last_uses_are_exact_and_gaps_are_never_called_unused() {
    run("inventory");
}

#[test]
#[ignore = "a long form: cargo xtask test --full"]
fn secrets_and_keys_come_through_pipes() {
    run("pipes");
}

#[test]
fn the_console_shows_a_cluster_of_servers_and_changes_nothing() {
    run("console");
}

#[test]
#[ignore = "a long form: cargo xtask test --full"]
fn a_client_follows_the_successor_key_and_refuses_the_old_one() {
    run_with("successor", |script| script.env("RELEASED_PROGRAMS", ""));
}

#[test]
fn gateways_and_commands_stay_with_their_lineage_and_applications_move() {
    run("lineage_clients");
}

#[test]
#[ignore = "a long form: cargo xtask test --full"]
fn released_clients_accept_the_claims_in_a_cluster_certificate() {
    let programs = RELEASES.into_iter().map(released_program);
    let Some(programs) = programs.collect::<Option<Vec<_>>>() else { return };
    run_with("successor", |script| script.env("RELEASED_PROGRAMS", programs.join(" ")));
}

#[test]
#[ignore = "a long form: cargo xtask test --full"]
fn soak_has_no_failed_call_and_level_memory() {
    let seconds = std::env::var("STRONGROOM_SOAK_SECONDS").unwrap_or_else(|_| "1800".to_owned());
    run_with("soak", |script| script.env("SOAK_SECONDS", seconds));
}
