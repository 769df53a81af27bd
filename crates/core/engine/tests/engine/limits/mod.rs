//! Each row of the table of limits: just below, at and above it, with the way back. And how users share the limits.

mod probes;
mod shares;

use std::path::Path;

use strongroom_wire::limits::{LIMITS, Limit, Quantity};

use self::LimitTest::{Elsewhere, Probe, Untested};
use crate::support::Refused;

/// How a limit is tested.
enum LimitTest {
    /// On a new HSM, it uses this amount, and then reads it back or undoes it. After a refusal it checks the recovery.
    Probe(fn(usize) -> Result<(), Refused>),
    /// By the test or case of this name in this file.
    Elsewhere(&'static str, &'static str),
    /// Not at its value, for this reason.
    Untested(&'static str),
}

const NEIGHBOURS: &str = "tests/clients/servers/neighbours.py";
const SHARES: &str = "crates/core/engine/tests/engine/limits/shares.rs";
const DELETION: &str = "crates/core/vault/src/testing/deletion.rs";
const DECISIONS: &str = "crates/core/engine/tests/engine/requests/decisions.rs";

fn check(limit: &Limit) -> LimitTest {
    match limit.name {
        "LABEL_BYTES_MAX" => Probe(probes::label),
        "ID_BYTES_MAX" => Probe(probes::id),
        "OBJECT_VALUE_BYTES_MAX" => Probe(probes::object_value),
        "META_VALUE_BYTES_MAX" => Probe(probes::other_attribute),
        "ATTRIBUTE_VALUE_BYTES_MAX" => Probe(probes::template_value),
        "TEMPLATE_ATTRIBUTES_MAX" => Probe(probes::template_attributes),
        "SESSION_OBJECTS_MAX" => Probe(probes::session_objects),
        "DATA_BYTES_MAX" => Probe(probes::data),
        "RANDOM_BYTES_MAX" => Probe(probes::random),
        "PBKDF2_ITERATIONS_MAX" => Probe(probes::pbkdf2),
        "GENERIC_SECRET_BYTES_MAX" => Probe(probes::generic_secret),
        "VERSIONS_MAX" => Probe(probes::versions),
        "TAGS_MAX" => Probe(|count| probes::tags(count, 8, 8)),
        "TAG_KEY_BYTES_MAX" => Probe(|bytes| probes::tags(1, bytes, 8)),
        "TAG_VALUE_BYTES_MAX" => Probe(|bytes| probes::tags(1, 8, bytes)),
        "POLICY_MECHANISMS_MAX" => Probe(probes::policy_mechanisms),
        "POLICY_NETWORKS_MAX" => Probe(probes::policy_networks),
        "KEEP_DELETED_SECONDS_MAX" => Probe(probes::keep_deleted),
        "USERS_MAX" => Probe(probes::users),
        "USER_NAME_CHARS_MAX" => Probe(probes::user_name),
        "PASSWORD_CHARS_MAX" => Probe(probes::password),
        "PIN_BYTES_MAX" => Probe(probes::pin),
        "KEEP_PREVIOUS_SECONDS_MAX" => Probe(probes::keep_previous),
        "USER_RECORD_VALUE_BYTES_MAX" => Probe(probes::record),
        "SECURITY_GROUP_NETWORKS_MAX" => Probe(probes::security_group),
        "CONNECTIONS_MAX" => Elsewhere(NEIGHBOURS, "connections"),
        "GATEWAY_CONNECTIONS_MAX" => Elsewhere(NEIGHBOURS, "gateway_connections"),
        "HSM_SESSION_OBJECTS_MAX" => Elsewhere(NEIGHBOURS, "session_objects"),
        "HSM_SESSION_BYTES_MAX" => Elsewhere(SHARES, "session_bytes_are_shared_and_leftovers_go"),
        "REMEMBERED_CLIENTS_MAX" => {
            Elsewhere(SHARES, "many_short_programs_leave_room_for_another_user")
        }
        "QUORUM_TOKENS_MAX" => Elsewhere(SHARES, "tokens_of_one_user_leave_room_for_admins"),
        "USER_RECORDS_BYTES_MAX" => Elsewhere(SHARES, "records_of_one_user_leave_room_for_another"),
        "PROGRAM_CONNECTIONS_MAX" => Elsewhere(
            "crates/clients/client/tests/client/retry.rs",
            "more_threads_than_connections_take_turns",
        ),
        "LOGINS_MAX" => Elsewhere(
            "tests/tests/system/idle_logins.rs",
            "an_hsm_that_is_full_of_idle_logins_makes_room_within_minutes",
        ),
        "LOGIN_FAILURES_MAX" => Elsewhere(
            "crates/core/vault/src/apply/logins.rs",
            "five_failures_lock_a_user_even_from_the_right_password",
        ),
        "SESSIONS_MAX" => Elsewhere(
            "tests/tests/system/guards/limits.rs",
            "threads_on_one_hsm_get_exactly_each_limit",
        ),
        "DELETED_KEYS_PER_OWNER_MAX" => {
            Elsewhere(DELETION, "loop_of_deletions_displaces_only_its_own_short_lived_keys")
        }
        "DELETED_BYTES_PER_OWNER_MAX" => Elsewhere(DELETION, "owners_deleted_bytes_are_bounded"),
        "NAMED_APPROVERS_MAX" => {
            Elsewhere("crates/core/vault/src/testing/approvers.rs", "key_has_at_most_20_approvers")
        }
        "REQUESTS_PER_USER_MAX" => Elsewhere(DECISIONS, "user_can_have_32_requests"),
        "REQUEST_REASON_BYTES_MAX" | "REQUEST_SECONDS_MAX" => {
            Elsewhere(DECISIONS, "reason_and_lifetime_are_bounded")
        }
        "REQUESTS_MAX" => Elsewhere(
            "crates/core/vault/src/testing/requests.rs",
            "crypto_users_cannot_fill_the_cluster_for_admins",
        ),
        "OBJECTS_MAX" => {
            Untested("a million objects take ten minutes: `shares` runs the same code with a quota")
        }
        "NESTED_TEMPLATE_ATTRIBUTES_MAX"
        | "QUORUM_MAX"
        | "ISSUERS_MAX"
        | "BINDINGS_MAX"
        | "TRUST_ANCHORS_MAX"
        | "HSMS_MAX"
        | "USER_RECORD_KEYS_MAX"
        | "KMIP_CLIENT_CONNECTIONS_MAX" => {
            Untested("one comparison before any change, which needs a set-up of its own")
        }
        name => panic!("{name} needs a test"),
    }
}

#[test]
fn each_limit_holds_exactly_and_its_refusal_names_it() {
    let mut faults = Vec::new();
    for limit in LIMITS {
        let Probe(probe) = check(limit) else { continue };
        let (Quantity::Count(max) | Quantity::Bytes(max) | Quantity::Seconds(max)) = limit.max;
        let [below, at, above] = [max - 1, max, max + 1].map(|amount| probe(amount as usize));
        let names_limit = |it: &Refused| {
            [limit.max.to_string(), max.to_string()].iter().any(|max| it.message.contains(max))
        };
        if below.is_err() || at.is_err() || !above.as_ref().is_err_and(names_limit) {
            faults.push(format!("{}: {below:?}, {at:?}, {above:?}", limit.name));
        }
    }
    assert!(faults.is_empty(), "{}", faults.join("\n"));
}

#[test]
fn each_other_limit_has_a_test_or_a_reason() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../..");
    for limit in LIMITS {
        match check(limit) {
            Elsewhere(file, name) => {
                let text = std::fs::read_to_string(root.join(file)).unwrap();
                assert!(
                    text.contains(&format!("fn {name}("))
                        || text.contains(&format!("case(\"{name}\")")),
                    "{name}"
                );
            }
            Untested(reason) => assert!(!reason.is_empty()),
            Probe(_) => {}
        }
    }
}

#[test]
fn page_of_limits_is_current() {
    const HEADING: &str = "\n## All limits\n";
    let path =
        Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../docs/manual/reference/limits.md");
    let page = std::fs::read_to_string(&path).unwrap();
    let mut expected = format!("{}{HEADING}", page.split_once(HEADING).unwrap().0);
    expected += "\n<!-- Generated from crates/common/wire/src/limits/mod.rs. -->\n";
    for section in LIMITS.chunk_by(|one, other| one.section == other.section) {
        expected += &format!("\n### {}\n\n| what | at most |\n|---|---|\n", section[0].section);
        expected.extend(
            section
                .iter()
                .map(|it| format!("| {} | {} |\n", it.description.trim_end_matches('.'), it.max)),
        );
    }
    if std::env::var_os("STRONGROOM_BLESS").is_some() {
        return std::fs::write(path, expected).unwrap();
    }
    assert!(page == expected, "the page is outdated: run this test with STRONGROOM_BLESS=1");
}
