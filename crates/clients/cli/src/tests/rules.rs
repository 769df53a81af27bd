//! Policies, tags and versions of keys: requests and output.

use serde_json::{Value, json};
use strongroom_wire::message::{KeyRules, Operation, SetKeyRules, UseRate};

use super::fake::{Fake, run_typing};

fn good(fake: &Fake, line: &str) -> Value {
    run_typing(&mut fake.user(), line, &[]).unwrap_or_else(|e| panic!("{line}: {e}"))
}

fn with_key() -> Fake {
    let fake = Fake::new();
    good(&fake, "key generate-symmetric aes --label a --key-length-bytes 32");
    fake
}

fn sent(fake: &Fake) -> SetKeyRules {
    match fake.0.borrow_mut().people.take() {
        Some(Operation::SetKeyRules(set)) => set,
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_policy_is_changed_only_where_it_is_named() {
    let fake = with_key();
    let answer = good(&fake, "key set-policy --filter attr.label=a --max-uses 5");
    assert_eq!(answer, json!({ "message": "Key policy set successfully" }));
    assert_eq!(sent(&fake), SetKeyRules { handle: 1, uses_max: Some(5), ..Default::default() });
    good(
        &fake,
        "key set-policy --filter attr.label=a --mechanisms ckm_aes_gcm 0x1085 --client-networks any \
         --not-before none --expires 2027-01-31 --max-rate 10/1h",
    );
    let set = sent(&fake);
    assert_eq!(set.mechanisms.map(|list| list.kinds), Some(vec![0x1087, 0x1085]));
    assert_eq!(set.networks.map(|list| list.networks), Some(Vec::new()));
    assert_eq!((set.not_before_ms, set.not_after_ms), (Some(0), None));
    assert_eq!(set.expires_ms, Some(1_801_353_600_000));
    assert_eq!(set.rate, Some(UseRate { uses: 10, seconds: 3600 }));
    let unknown = "key set-policy --filter attr.label=a --mechanisms CKM_NONE";
    let refused = run_typing(&mut fake.user(), unknown, &[]).err().map(|e| e.to_string());
    assert!(refused.is_some_and(|text| text.contains("'CKM_NONE' is not a mechanism")));
}

#[test]
fn tags_and_rotation_are_set_and_taken_away() {
    let fake = with_key();
    good(&fake, "key tag --filter attr.label=a --tags env=prod 'team=a = b'");
    let tags = [("env", "prod"), ("team", "a = b")];
    assert!(sent(&fake).tags.iter().map(|(n, v)| (&**n, &**v)).eq(tags));
    good(&fake, "key untag --filter attr.label=a --tag-names env");
    assert_eq!(sent(&fake).untag, ["env"]);
    good(&fake, "key set-rotation --filter attr.label=a --every 90d");
    assert_eq!(sent(&fake).rotate_every_s, Some(7_776_000));
}

#[test]
fn a_key_shows_what_is_said_of_it_and_nothing_where_that_is_nothing() {
    let fake = with_key();
    let list = "key list --verbose --filter attr.label=a";
    let plain = good(&fake, list)["matched_keys"][0].clone();
    let names: Vec<_> = plain.as_object().into_iter().flatten().map(|(name, _)| name).collect();
    assert_eq!(names, ["key-reference", "key-info", "attributes"]);
    fake.0.borrow_mut().rules = Some(KeyRules {
        mechanisms: vec![0x1087, 0x9999_9999],
        expires_ms: 1_801_353_600_000,
        networks: vec!["10.0.0.0/8".into()],
        uses_max: 100,
        uses_taken: 12,
        rate: Some(UseRate { uses: 10, seconds: 3600 }),
        tags: [("env".to_owned(), "prod".to_owned())].into(),
        version: 2,
        rotate_every_s: 86_400,
        rotate_at_ms: 1_801_353_600_000,
        ..KeyRules::default()
    });
    let key = &good(&fake, list)["matched_keys"][0];
    assert_eq!(
        key["policy"],
        json!({
            "mechanisms": ["CKM_AES_GCM", "0x99999999"],
            "expires": "2027-01-31T00:00:00Z",
            "client-networks": ["10.0.0.0/8"],
            "max-uses": 100,
            "uses-taken": 12,
            "max-rate": "10/1h"
        })
    );
    assert_eq!(key["tags"], json!({ "env": "prod" }));
    assert_eq!(key["version"], json!({ "number": 2, "newest": true }));
    assert_eq!(key["rotation"], json!({ "every": "1d", "next": "2027-01-31T00:00:00Z" }));
}
