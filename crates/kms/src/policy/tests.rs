use super::Verdict::{Allow, Deny, Silent};
use super::*;

const ROOT: &str = "arn:aws:iam::111122223333:root";
const ALICE: &str = "arn:aws:iam::111122223333:user/alice";

/// A statement that allows everything to everyone, with some members replaced, or removed by null.
fn statement(changes: Value) -> Value {
    let mut all =
        json!({ "Effect": "Allow", "Principal": "*", "Action": "kms:*", "Resource": "*" });
    let members = all.as_object_mut().unwrap();
    members.extend(changes.as_object().unwrap().clone());
    members.retain(|_, value| !value.is_null());
    all
}

/// Alice asks to decrypt with a context that has one name in two spellings.
fn verdict(statements: &[Value], has_right: bool) -> Verdict {
    let policy = Policy::parse(&json!({ "Statement": statements }).to_string()).unwrap();
    policy.decide(&Question {
        account: "111122223333",
        caller: ALICE,
        has_right,
        action: "Decrypt",
        resource: "arn:aws:kms:r:111122223333:key/k",
        key: &KeyValue::default(),
        context: Some(&[("App", "shop"), ("tenant", "other"), ("TENANT", "own")].into()),
    })
}

#[test]
fn principals_actions_and_resources_decide() {
    for (changes, with_right, without) in [
        (json!({}), Allow, Allow),
        (json!({ "Principal": { "AWS": ROOT } }), Allow, Silent),
        (json!({ "Principal": { "AWS": ["111122223333"] } }), Allow, Silent),
        (json!({ "Principal": { "AWS": ALICE } }), Allow, Allow),
        (json!({ "Principal": { "AWS": "arn:aws:iam::999999999999:root" } }), Silent, Silent),
        (json!({ "Principal": { "Service": "*" } }), Silent, Silent),
        (json!({ "Effect": "Deny", "Principal": { "AWS": ROOT } }), Deny, Deny),
        (
            json!({ "Effect": "Deny", "Principal": null, "NotPrincipal": { "AWS": ROOT } }),
            Deny,
            Deny,
        ),
        (
            json!({ "Effect": "Deny", "Principal": null, "NotPrincipal": { "AWS": [ROOT, ALICE] } }),
            Silent,
            Silent,
        ),
        (json!({ "Action": "KMS:de*" }), Allow, Allow),
        (json!({ "Action": ["kms:Encrypt"] }), Silent, Silent),
        (json!({ "Action": null, "NotAction": "kms:Decrypt" }), Silent, Silent),
        (json!({ "Resource": "arn:aws:kms:*:key/other" }), Silent, Silent),
        (json!({ "Effect": "Deny", "Resource": "*:${aws:PrincipalAccount}:*" }), Deny, Deny),
        (json!({ "Resource": null, "NotResource": "*:${aws:PrincipalAccount}:*" }), Silent, Silent),
    ] {
        let statements = [statement(changes.clone())];
        assert_eq!(
            [true, false].map(|right| verdict(&statements, right)),
            [with_right, without],
            "{changes}"
        );
    }
}

#[test]
fn a_condition_holds_or_fails_and_an_unknown_one_denies() {
    let (app, keys) = ("kms:EncryptionContext:app", "kms:EncryptionContextKeys");
    for (operator, key, value, holds) in [
        ("StringEquals", app, "shop", Some(true)),
        ("StringEquals", app, "Shop", Some(false)),
        ("StringEqualsIgnoreCase", app, "Shop", Some(true)),
        ("StringNotLike", app, "s*", Some(false)),
        ("StringEquals", "kms:EncryptionContext:tenant", "own", None),
        ("StringNotEquals", "kms:EncryptionContext:tenant", "own", None),
        ("StringLike", "kms:EncryptionContext:tenant", "o*", Some(true)),
        ("Null", "kms:EncryptionContext:${aws:username}", "true", None),
        ("ForAllValues:StringLike", keys, "???*", Some(true)),
        ("ForAllValues:StringEquals", keys, "App", Some(false)),
        ("ForAnyValue:StringEquals", keys, "App", Some(true)),
        ("ForAnyValue:StringEquals", keys, "Other", Some(false)),
        ("Null", keys, "true", Some(false)),
        ("StringEquals", "kms:ViaService", "s3", Some(false)),
        ("StringNotEquals", "kms:ViaService", "s3", Some(true)),
        ("StringEqualsIfExists", "kms:ViaService", "s3", Some(true)),
        ("StringNotEquals", "aws:SourceVpc", "vpc-1", None),
        ("Null", "aws:SourceVpc", "true", None),
        ("NumericLessThanIfExists", "kms:ViaService", "1", None),
        ("ForSome:StringEquals", app, "shop", None),
        ("StringNotEquals", app, "${aws:username}", None),
    ] {
        let with = |effect: &str| {
            statement(json!({ "Effect": effect, "Condition": { operator: { key: value } } }))
        };
        let allowed = verdict(&[with("Allow")], true) == Allow;
        let denied = verdict(&[statement(json!({})), with("Deny")], true) == Deny;
        assert_eq!(
            (allowed, denied),
            (holds == Some(true), holds != Some(false)),
            "{operator} {key}"
        );
    }
}

#[test]
fn a_mistyped_policy_is_refused_and_not_read_in_part() {
    let mistakes = [
        json!({ "Conditions": {} }),
        json!({ "Effect": "deny" }),
        json!({ "Resource": null }),
        json!({ "Action": "Decrypt" }),
        json!({ "Principal": { "AWS": "alice" } }),
        json!({ "Principal": { "AWS": "arn:aws:iam::111122223333:user/*" } }),
        json!({ "Condition": { "StringEquals": "x" } }),
    ];
    let texts = mistakes.map(|mistake| json!({ "Statement": statement(mistake) }).to_string());
    let twice = format!(r#"{{"Statement": {0}, "Statement": {0}}}"#, statement(json!({})));
    for text in
        texts.into_iter().chain([twice, "{".to_owned(), "{}".to_owned(), "[".repeat(30_000)])
    {
        assert_eq!(Policy::parse(&text).err().map(|e| e.code), Some(MALFORMED_POLICY), "{text}");
    }
}

#[test]
fn wildcards_match_as_in_iam() {
    for (pattern, text) in
        [("", ""), ("*", ""), ("a*b*c", "abxbxc"), ("*ab", "aab"), ("?", "ü"), ("a**", "a")]
    {
        assert!(matches(pattern, text), "{pattern}");
    }
    for (pattern, text) in [("", "a"), ("?", ""), ("a*b", "abc"), ("ab", "a"), ("*a", "")] {
        assert!(!matches(pattern, text), "{pattern}");
    }
}
