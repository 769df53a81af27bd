//! Properties of the evaluator, on statements from a fixed seed. Half of the vocabulary is mistyped on purpose.

use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;
use proptest::test_runner::RngSeed;
use serde_json::{Value, json};

use super::PolicyDecision::{Allow, Deny, Silent};
use super::tests::{ALICE, faults, request};
use super::{AccessRequest, PENDING_WINDOW, Policy, PolicyDecision};
use crate::ciphertext::EncryptionContext;
use crate::key::KeyValue;

const BOB: &str = "arn:aws:iam::111122223333:user/bob";
const TENANT: &str = "kms:EncryptionContext:tenant";
const WINDOW: &str = "kms:ScheduleKeyDeletionPendingWindowInDays";

type Condition = (String, &'static str, Vec<&'static str>);

fn condition() -> impl Strategy<Value = Condition> {
    let of = |operators: &[&'static str], keys: &[&'static str], values: &[&'static str]| {
        (select(operators.to_vec()), select(keys.to_vec()), vec(select(values.to_vec()), 1..3))
    };
    let plain = prop_oneof![
        of(
            &["StringEquals", "StringNotEquals", "StringEqual"],
            &[TENANT, "kms:EncryptionContext:TENANT", "kms:Context"],
            &["alice", "bob"]
        ),
        of(&["StringLike"], &[TENANT], &["*", "${aws:usrname}"]),
        of(&["Null"], &[TENANT, WINDOW, "aws:SecureTransport"], &["true", "false", "yes"]),
        of(
            &["Bool", "StringEquals", "StringNotEquals"],
            &["aws:SecureTransport"],
            &["true", "false", "no"]
        ),
        of(
            &["NumericLessThan", "NumericGreaterThan", "DateLessThan"],
            &[WINDOW],
            &["7", "15", "30", "soon"]
        ),
        of(&["IpAddress", "StringEquals"], &["aws:SourceIp"], &["10.0.0.0/8", "10.0.0.0/33"]),
    ];
    let (set, exists) = (
        select(vec!["", "", "", "ForAllValues:", "ForAnyValue:"]),
        select(vec!["", "", "IfExists"]),
    );
    (set, plain, exists).prop_map(|(set, (operator, key, values), exists)| {
        ([set, operator, exists].concat(), key, values)
    })
}

fn statement(effect: impl Strategy<Value = &'static str>) -> impl Strategy<Value = Value> {
    let element = |name: &'static str, values: &[&'static str]| {
        (select(vec!["", "", "", "Not"]), vec(select(values.to_vec()), 1..3))
            .prop_map(move |(not, values)| ([not, name].concat(), values))
    };
    let mistyped = ["arn:aws:iam:111122223333:user/alice", "arn:aws:iam::111122223333:user/Alice"];
    (
        effect,
        element("Principal", &["*", "111122223333", ALICE, ALICE, BOB, BOB, mistyped[0], mistyped[1]]),
        element("Action", &["kms:*", "kms:Encrypt", "kms:De*", "kms:Decrypt", "kms:Decrpyt", "kms:ListKeys"]),
        element("Resource", &["*", "*", "arn:aws:kms:*:key/k", "arn:aws:kms:*:alias/a"]),
        vec(condition(), 0..3),
    )
        .prop_map(|(effect, (mut principal, names), (action, actions), (resource, resources), conditions)| {
            if effect == "Allow" {
                principal = "Principal".to_owned();
            }
            let mut statement =
                json!({ "Effect": effect, principal: { "AWS": names }, action: actions, resource: resources });
            for (operator, key, values) in conditions {
                statement["Condition"][operator][key] = json!(values);
            }
            statement
        })
}

fn any_statement() -> impl Strategy<Value = Value> {
    statement(select(vec!["Allow", "Deny"]))
}

fn policy(statements: &[Value]) -> Policy {
    Policy::parse(&json!({ "Version": "2012-10-17", "Statement": statements }).to_string()).unwrap()
}

/// The verdicts for every request that the vocabulary can tell apart. With `ambiguous`, also for contexts that have a
/// name in two spellings, on which every condition denies.
fn decisions(statements: &[Value], ambiguous: bool) -> Vec<PolicyDecision> {
    let (policy, key) = (policy(statements), KeyValue::default());
    let mut contexts: Vec<EncryptionContext<'_>> =
        ["alice", "bob", "carol"].map(|name| [("tenant", name)].into()).into();
    contexts.push(EncryptionContext::new());
    contexts.extend(ambiguous.then(|| [("tenant", "alice"), ("TENANT", "bob")].into()));
    let mut decisions = Vec::new();
    for caller in [ALICE, BOB, "arn:aws:iam::111122223333:user/carol"] {
        for action in ["Encrypt", "Decrypt", "Sign"] {
            for days in [None, Some("7"), Some("10"), Some("20"), Some("30")] {
                for (context, is_secure) in contexts.iter().flat_map(|it| [(it, true), (it, false)])
                {
                    let parameter = days.map(|days| (PENDING_WINDOW, days));
                    let asked = AccessRequest {
                        caller,
                        action,
                        parameter,
                        is_secure,
                        ..request(&key, context)
                    };
                    decisions.push(policy.decide(&asked));
                }
            }
        }
    }
    decisions
}

/// A grant can allow what a policy is silent on, so that ranks between the other two.
fn allows_no_more(after: &[Value], before: &[Value]) -> bool {
    let rank = |decision| [Deny, Silent, Allow].iter().position(|it| *it == decision);
    std::iter::zip(decisions(after, true), decisions(before, true))
        .all(|(after, before)| rank(after) <= rank(before))
}

/// Only the long form runs all `cases`.
fn config(cases: u32) -> ProptestConfig {
    let is_full = std::env::var("STRONGROOM_FULL").is_ok_and(|value| value == "1");
    let cases = if is_full { cases } else { cases / 4 };
    ProptestConfig {
        cases,
        rng_seed: RngSeed::Fixed(1),
        max_global_rejects: 100 * cases,
        ..ProptestConfig::default()
    }
}

proptest! {
    #![proptest_config(config(500))]

    #[test]
    fn adding_a_deny_never_allows_more(before in vec(any_statement(), 1..4), deny in statement(Just("Deny")), at in 0..4_usize) {
        let mut after = before.clone();
        after.insert(at.min(before.len()), deny);
        prop_assert!(allows_no_more(&after, &before));
    }

    #[test]
    fn adding_a_condition_to_an_allow_never_allows_more(
        others in vec(any_statement(), 0..3),
        allow in statement(Just("Allow")),
        (operator, key, values) in condition(),
    ) {
        prop_assume!(allow["Condition"][&operator][key].is_null());
        let mut narrower = allow.clone();
        narrower["Condition"][operator][key] = json!(values);
        prop_assert!(allows_no_more(&[&others[..], &[narrower]].concat(), &[&others[..], &[allow]].concat()));
    }
}

proptest! {
    #![proptest_config(config(2000))]

    #[test]
    fn every_accepted_statement_matches_some_request(statement in any_statement()) {
        // An `Allow` of an action that no key policy decides is stored on purpose.
        prop_assume!(statement["Effect"] == "Deny" || !statement["Action"].to_string().contains("ListKeys"));
        let statements = [statement];
        prop_assume!(faults(&policy(&statements)).is_empty());
        prop_assert!(decisions(&statements, false).iter().any(|decision| *decision != Silent));
    }
}
