//! `strongroom server` and its owner's commands, by the scripts in `tests/clients/servers`. `packages` runs the page on
//! production.

use strongroom_tests::{
    MountNamespace, Scratch, clock_library, compile, conda, debian_file, full, moto_server,
    servers_scenario, wait_until,
};

use crate::released::{RELEASES, released_program};

#[test]
fn wrong_tokens_false_servers_and_removed_servers_are_refused() {
    servers_scenario("guards").passes();
}

#[test]
#[ignore = "needs swtpm and tpm2-tools: cargo xtask test --system"]
fn seals_are_changed_rotated_and_lost() {
    servers_scenario("seal_tpm").passes();
}

#[test]
#[ignore = "needs root to mount, swtpm and tpm2-tools: cargo xtask test --system"]
fn appliances_are_attested_claimed_and_configured() {
    if !full() {
        return servers_scenario("appliances").passes();
    }
    let Some(old) = released_program("0.4.0") else { return };
    servers_scenario("appliances").env("S3", moto_server()).env("OLD_SERVER", &old).passes();
}

#[test]
#[ignore = "needs root to mount, swtpm and tpm2-tools: cargo xtask test --system"]
fn planted_cluster_key_is_not_used_after_a_move_onto_appliances() {
    let script = servers_scenario("planted_key");
    let directory = script.work_dir().to_owned();
    let hsm = directory.join("stopped-hsm");
    let scenario = std::thread::spawn(|| script.passes());
    wait_until("the HSM is stopped", || hsm.exists() || scenario.is_finished());
    if hsm.exists() {
        let keys = crate::stopped_hsm::plant_cluster_key(&hsm);
        for (name, key) in ["present.der", "planted.der"].into_iter().zip(keys) {
            strongroom_seal::write_atomically(&directory.join(name), &key).expect("written");
        }
    }
    scenario.join().expect("the scenario passes");
}

#[test]
#[ignore = "needs root to mount, swtpm and tpm2-tools: cargo xtask test --system"]
fn rescue_onto_appliances_keeps_their_history_true() {
    servers_scenario("appliance_rescue").passes();
}

#[test]
#[ignore = "a long form: cargo xtask test --full"]
fn kms_seal_survives_outages_and_refuses_its_own_cluster() {
    servers_scenario("seal_kms").env("MOTO", moto_server()).passes();
}

#[test]
fn stolen_directory_has_no_secret_and_needs_its_seal() {
    servers_scenario("stolen_directory").passes();
}

#[test]
fn rotated_kit_ends_the_old_trust_and_keeps_every_key() {
    servers_scenario("kit_rotation").passes();
}

#[test]
#[ignore = "a long form: cargo xtask test --full"]
fn rotation_ends_or_names_each_way_in_of_a_leaver() {
    servers_scenario("leaver").passes();
}

#[test]
#[ignore = "a long form: cargo xtask test --full"]
fn broken_dependencies_are_noticed_and_their_cures_work() {
    let scratch = Scratch::new("dependencies-clock");
    servers_scenario("dependencies").env("CLOCK_LIBRARY", clock_library(&scratch)).passes();
}

#[test]
#[ignore = "a long form that needs micromamba: cargo xtask test --full"]
fn bucket_policies_and_hangs_are_noticed_on_minio() {
    let programs = conda("minio", &["minio-server", "minio-client"]).join("bin");
    servers_scenario("bucket_policies").env("MINIO", programs).passes();
}

#[test]
fn dry_runs_change_nothing_and_any_directory_finishes_a_command() {
    servers_scenario("plans").passes();
}

#[test]
#[ignore = "a long form: cargo xtask test --full"]
fn kit_is_rotated_with_gateways_and_released_clients() {
    let Some(old) = released_program("0.3.0") else { return };
    servers_scenario("kit_rotation").env("FOUNDER", &old).passes();
}

#[test]
#[ignore = "a long form: cargo xtask test --full"]
fn token_logins_survive_key_rotation_failures_and_a_restore() {
    servers_scenario("workload_logins").passes();
}

#[test]
#[ignore = "a long form: cargo xtask test --full"]
fn commands_at_once_and_at_wrong_targets_do_no_harm() {
    servers_scenario("wrong_targets").passes();
}

#[test]
fn status_names_the_kind_of_each_fault() {
    servers_scenario("problem_kinds").passes();
}

#[test]
#[ignore = "a long form: cargo xtask test --full"]
fn status_names_the_kinds_of_released_servers_too() {
    let Some(old) = released_program("0.3.0") else { return };
    servers_scenario("problem_kinds").env("SERVER_PROGRAM", &old).passes();
}

#[test]
#[ignore = "a long form: cargo xtask test --full"]
fn init_add_replace_and_restore_finish_after_being_killed() {
    servers_scenario("kills").passes();
}

#[test]
fn removals_keep_the_keys_and_the_majority() {
    servers_scenario("removals").passes();
}

#[test]
#[ignore = "a long form: cargo xtask test --full"]
fn removals_keep_the_keys_and_the_majority_before_the_level_is_raised() {
    let Some(old) = released_program("0.3.0") else { return };
    servers_scenario("removals").env("FOUNDER", &old).passes();
    servers_scenario("removals").env("FOUNDER", &old).env("SERVER_PROGRAM", &old).passes();
}

#[test]
#[ignore = "a long form: cargo xtask test --full"]
fn outdated_copy_of_the_directory_is_refused_and_updated() {
    servers_scenario("outdated_copies").passes();
}

#[test]
#[ignore = "a long form: cargo xtask test --full"]
fn servers_restart_back_up_archive_and_serve_kms_and_kmip() {
    servers_scenario("duties").env("S3", moto_server()).passes();
}

#[test]
#[ignore = "a long form: cargo xtask test --full"]
fn servers_move_are_pinned_zeroised_and_given_up() {
    servers_scenario("changes").passes();
}

#[test]
#[ignore = "a long form: cargo xtask test --full"]
fn servers_and_the_owners_commands_work_with_little_locked_memory() {
    servers_scenario("locked_memory").passes();
}

#[test]
#[ignore = "a long form: cargo xtask test --full"]
fn unwritable_destinations_are_reported_and_stop_nothing() {
    servers_scenario("destinations").env("S3", moto_server()).passes();
}

#[test]
#[ignore = "needs root to mount: cargo xtask test --system"]
fn read_only_destination_is_reported_with_the_drop_in() {
    servers_scenario("read_only").passes();
}

#[test]
#[ignore = "a long form: cargo xtask test --full"]
fn failed_gateways_are_reported_and_the_printed_cures_work() {
    servers_scenario("health").passes();
}

#[test]
#[ignore = "a long form that needs root for network namespaces: cargo xtask test --full --system"]
fn clone_is_fenced_and_gateways_start_without_dns() {
    servers_scenario("names").passes();
}

#[test]
#[ignore = "a long form: cargo xtask test --full"]
fn commands_name_a_childs_panic_and_its_log() {
    servers_scenario("panics").passes();
}

#[test]
fn every_front_treats_a_key_as_one() {
    servers_scenario("whole_keys").passes();
}

#[test]
fn everyday_commands_serve_people_and_applications() {
    servers_scenario("everyday").passes();
}

#[test]
#[ignore = "a long form: cargo xtask test --full"]
fn one_user_cannot_stop_another() {
    let scratch = Scratch::new("neighbour");
    servers_scenario("neighbours").env("NEIGHBOUR", compile("neighbour", &scratch)).passes();
}

#[test]
#[ignore = "needs root to mount: cargo xtask test --system"]
fn one_user_cannot_fill_the_disk() {
    let (_mounts, scratch) = (MountNamespace::enter(), Scratch::new("neighbour-disk"));
    let neighbour = compile("neighbour", &scratch);
    servers_scenario("neighbours").env("NEIGHBOUR", neighbour).env("SMALL_DISKS", "1").passes();
}

#[test]
#[ignore = "a long form: cargo xtask test --full"]
fn what_was_accepted_at_a_limit_comes_out_again() {
    servers_scenario("way_back").passes();
}

#[test]
fn dual_control_has_a_safe_form_and_a_way_back() {
    servers_scenario("dual_control").passes();
}

#[test]
fn deleted_keys_come_back_and_keys_get_a_new_owner() {
    servers_scenario("deletions").passes();
}

#[test]
#[ignore = "a long form: cargo xtask test --full"]
fn programs_wait_for_quorum_requests_through_failures() {
    let softhsm2 = debian_file("/usr/lib/softhsm/libsofthsm2.so");
    servers_scenario("quorum_requests").env("SOFTHSM2_MODULE", softhsm2).passes();
}

#[test]
fn backups_follow_changes_and_show_the_exposure() {
    servers_scenario("backups_on_change").passes();
}

#[test]
fn copies_and_successors_do_not_harm_a_live_cluster() {
    servers_scenario("rehearsals").passes();
}

#[test]
fn lost_site_is_restored_from_a_directory() {
    servers_scenario("site_losses").passes();
}

#[test]
#[ignore = "a long form that needs micromamba: cargo xtask test --full"]
fn lost_site_is_restored_from_seaweedfs() {
    let weed = conda("seaweedfs", &["seaweedfs"]).join("bin/weed");
    servers_scenario("site_losses").env("WEED", weed).passes();
}

#[test]
fn backups_of_another_branch_neither_count_nor_expire() {
    servers_scenario("diverged_backups").passes();
}

#[test]
#[ignore = "a long form: cargo xtask test --full"]
fn snapshot_from_before_the_cluster_grew_is_noticed() {
    servers_scenario("early_snapshot").passes();
}

#[test]
fn voter_with_an_empty_log_does_not_keep_its_number() {
    servers_scenario("empty_voter").passes();
}

#[test]
#[ignore = "a long form: cargo xtask test --full"]
fn cluster_that_0_3_0_restored_counts_as_another_branch() {
    let Some(old) = released_program("0.3.0") else { return };
    servers_scenario("diverged_backups").env("RELEASED_PROGRAM", &old).passes();
}

#[test]
#[ignore = "a long form: cargo xtask test --full"]
fn backups_beyond_one_line_are_listed() {
    servers_scenario("many_backups").passes();
}

#[test]
#[ignore = "a long form: cargo xtask test --full"]
fn released_clusters_move_onto_servers() {
    servers_scenario("moving").passes();
}

#[test]
fn query_report_and_console_give_exactly_what_was_done() {
    servers_scenario("audit_answers").passes();
}

#[test]
fn query_reads_only_its_period() {
    let scratch = Scratch::new("periods-clock");
    servers_scenario("audit_periods").env("CLOCK_LIBRARY", clock_library(&scratch)).passes();
}

#[test]
fn approvers_see_names_and_files_and_reruns_take_over() {
    let softhsm2 = debian_file("/usr/lib/softhsm/libsofthsm2.so");
    servers_scenario("approver_views").env("SOFTHSM2_MODULE", softhsm2).passes();
}

#[test]
fn last_uses_are_exact_and_gaps_are_never_called_unused() {
    servers_scenario("inventory").passes();
}

#[test]
#[ignore = "a long form: cargo xtask test --full"]
fn secrets_and_keys_come_through_pipes() {
    servers_scenario("pipes").passes();
}

#[test]
fn the_console_shows_a_cluster_of_servers_and_changes_nothing() {
    servers_scenario("console").passes();
}

#[test]
#[ignore = "a long form: cargo xtask test --full"]
fn a_client_follows_the_successor_key_and_refuses_the_old_one() {
    servers_scenario("successor").env("RELEASED_PROGRAMS", "").passes();
}

#[test]
fn gateways_and_commands_stay_with_their_lineage_and_applications_move() {
    servers_scenario("lineage_clients").passes();
}

#[test]
#[ignore = "a long form: cargo xtask test --full"]
fn released_clients_accept_the_claims_in_a_cluster_certificate() {
    let programs = RELEASES.into_iter().map(released_program);
    let Some(programs) = programs.collect::<Option<Vec<_>>>() else { return };
    servers_scenario("successor").env("RELEASED_PROGRAMS", programs.join(" ")).passes();
}

#[test]
#[ignore = "a long form: cargo xtask test --full"]
fn soak_has_no_failed_call_and_level_memory() {
    let seconds = std::env::var("STRONGROOM_SOAK_SECONDS").unwrap_or_else(|_| "1800".to_owned());
    servers_scenario("soak").env("SOAK_SECONDS", seconds).passes();
}
