use super::PolicyDecision::{Allow, Deny, Silent};
use super::*;

const ROOT: &str = "arn:aws:iam::111122223333:root";
pub(super) const ALICE: &str = "arn:aws:iam::111122223333:user/alice";
const KEY: &str = "arn:aws:kms:r:111122223333:key/k";

/// A statement that allows everything to everyone, with some members replaced, or removed by null.
fn statement(changes: Value) -> Value {
    let mut all =
        json!({ "Effect": "Allow", "Principal": "*", "Action": "kms:*", "Resource": "*" });
    let members = all.as_object_mut().unwrap();
    members.extend(changes.as_object().unwrap().clone());
    members.retain(|_, value| !value.is_null());
    all
}

fn policy(statements: &[Value]) -> Policy {
    Policy::parse(&json!({ "Version": "2012-10-17", "Statement": statements }).to_string()).unwrap()
}

/// Alice asks to decrypt over TLS, on 2027-01-15.
pub(super) fn request<'a>(
    key: &'a KeyValue,
    context: &'a EncryptionContext<'a>,
) -> AccessRequest<'a> {
    AccessRequest {
        account: "111122223333",
        caller: ALICE,
        session: None,
        has_right: true,
        action: "Decrypt",
        resource: KEY,
        key,
        context: Some(context),
        request_alias: Some("alias/shop"),
        aliases: &[],
        parameter: Some(("EncryptionAlgorithm", "SYMMETRIC_DEFAULT")),
        source_ip: Some("::ffff:10.1.2.3"),
        is_secure: true,
        time_ms: 1_800_000_000_000,
    }
}

/// The context has one name in two spellings.
fn decision(statements: &[Value], has_right: bool) -> PolicyDecision {
    let context = [
        ("App", "shop"),
        ("tenant", "other"),
        ("TENANT", "own"),
        ("owner", "alice"),
        ("star", "*"),
        ("log", "arn:aws:logs:r:999999999999:log-group:111122223333:x"),
    ];
    let (key, context, aliases) =
        (KeyValue::default(), context.into(), ["alias/a", "alias/b"].map(String::from));
    policy(statements).decide(&AccessRequest {
        has_right,
        aliases: &aliases,
        ..request(&key, &context)
    })
}

pub(super) fn faults(policy: &Policy) -> Vec<String> {
    policy.faults(KEY, &KnownPrincipals::of([ALICE.to_owned()]))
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
            [true, false].map(|right| decision(&statements, right)),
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
        ("NumericLessThanIfExists", "kms:ViaService", "1", Some(true)),
        ("ForSome:StringEquals", app, "shop", None),
        ("StringNotEquals", app, "${aws:userid}", None),
        ("StringEquals", "kms:EncryptionContext:owner", "${aws:username}", Some(true)),
        ("StringEquals", app, "${aws:username}", Some(false)),
        ("StringEquals", app, "${kms:EncryptionContext:absent}", Some(false)),
        ("StringEquals", app, "${kms:EncryptionContext:absent, 'shop'}", Some(true)),
        ("StringEquals", app, "${kms:EncryptionContext:tenant}", None),
        ("StringLike", app, "${kms:EncryptionContext:star}", Some(false)),
        ("StringLike", "kms:EncryptionContext:star", "${*}", Some(true)),
        ("ArnLike", "kms:EncryptionContext:log", "arn:aws:logs:*:111122223333:*", Some(false)),
        ("ArnLike", "kms:EncryptionContext:log", "arn:aws:logs:*:999999999999:*:x", Some(true)),
        ("Bool", "aws:SecureTransport", "false", Some(false)),
        ("StringEquals", "kms:RequestAlias", "alias/shop", Some(true)),
        ("ForAnyValue:StringEquals", "kms:ResourceAliases", "alias/b", Some(true)),
        ("ForAllValues:StringEquals", "kms:ResourceAliases", "alias/b", Some(false)),
        ("StringEquals", "kms:EncryptionAlgorithm", "SYMMETRIC_DEFAULT", Some(true)),
        ("Null", "kms:SigningAlgorithm", "true", Some(true)),
        ("StringEquals", "kms:KeyOrigin", "AWS_KMS", Some(true)),
        ("IpAddress", "aws:SourceIp", "10.0.0.0/8", Some(true)),
        ("NotIpAddress", "aws:SourceIp", "10.1.2.4", Some(true)),
        ("DateLessThan", "aws:CurrentTime", "2027-01-16", Some(true)),
        ("DateGreaterThan", "aws:CurrentTime", "2027-01-15T09:00:00+01:00", Some(false)),
        ("NumericGreaterThanEquals", "aws:EpochTime", "1800000000", Some(true)),
        ("NumericLessThan", app, "5", None),
    ] {
        let with = |effect: &str| {
            statement(json!({ "Effect": effect, "Condition": { operator: { key: value } } }))
        };
        let allowed = decision(&[with("Allow")], true) == Allow;
        let denied = decision(&[statement(json!({})), with("Deny")], true) == Deny;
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
fn rule_that_can_never_match_is_a_fault_that_names_the_cause() {
    let deny = |member: &str, value: Value| json!({ "Effect": "Deny", member: value });
    let deny_user = |arn: &str| deny("Principal", json!({ "AWS": arn }));
    let when = |operator: &str, key: &str, value: Value| json!({ "Condition": { operator: { key: value } } });
    let tenant = "kms:EncryptionContext:tenant";
    for (changes, cause) in [
        (when("ForAllValues:StringEquals", tenant, json!("bob")), "OverlyPermissiveCondition"),
        (deny_user("arn:aws:iam:111122223333:user/alice"), "iam:111122223333:user/alice"),
        (deny_user("arn:aws:iam::111122223333:user/alice "), "user/alice '"),
        (deny_user("arn:aws:iam::111122223333:user/Alice"), "user/alice' does"),
        (deny_user("arn:aws:iam::111122223333:user/team/alice"), "user/alice' does"),
        (deny_user("arn:aws:iam::111122223333:group/all"), "group/all"),
        (deny("Principal", json!({})), "Principal is empty"),
        (json!({ "Effect": "Deny", "Principal": null, "NotPrincipal": "*" }), "exempts everyone"),
        (deny("Action", json!(["kms:Encrypt", "kms:Decrpyt"])), "kms:decrpyt"),
        (deny("Action", json!("kms:ReEncrypt")), "kms:reencrypt"),
        (deny("Action", json!("kms:CreateKey")), "none that a key policy decides"),
        (json!({ "Action": null, "NotAction": "kms:Decrpyt" }), "kms:decrpyt"),
        (deny("Resource", json!("arn:aws:kms:r:111122223333:alias/shop")), "leave out this key"),
        (json!({ "Action": "kms:ListAliasses" }), "kms:listaliasses"),
        (when("StringEquals", "kms.EncryptionContext:tenant", json!("bob")), "not a condition key"),
        (when("StringEqual", tenant, json!("bob")), "StringEqual"),
        (when("StringEquals", "kms:EncryptionContex:tenant", json!("bob")), "not a condition key"),
        (when("StringEquals", tenant, json!("${aws:usrname}")), "aws:usrname"),
        (when("Bool", "aws:SecureTransport", json!("no")), "true or false"),
        (when("IpAddress", "aws:SourceIp", json!("10.0.0.0/33")), "10.0.0.0/33"),
        (when("StringEquals", "aws:SourceIp", json!("10.0.0.0/8")), "use IpAddress"),
        (when("DateLessThan", "aws:CurrentTime", json!("2027-02-31")), "2027-02-31"),
        (when("StringEquals", "kms:KeySpec", json!("AES_256")), "AES_256"),
        (when("StringEquals", "kms:RequestAlias", json!("shop")), "alias/"),
        (when("ArnLike", "aws:PrincipalArn", json!("arn:aws:iam:*:user/a*")), "six parts"),
        (
            when("StringEquals", "aws:PrincipalArn", json!("arn:aws:iam::111122223333:user/*")),
            "user/*",
        ),
        (
            when("NumericLessThan", "kms:ScheduleKeyDeletionPendingWindowInDays", json!(7)),
            "no value",
        ),
        (
            json!({ "Condition": { "Null": { tenant: true }, "StringLike": { tenant: "b*" } } }),
            "no value",
        ),
    ] {
        let found = faults(&policy(&[statement(changes.clone())]));
        assert!(found.len() == 1 && found[0].contains(cause), "{changes}: {found:?}");
    }
}

#[test]
fn policy_that_was_written_for_aws_has_no_fault() {
    let statements = [
        json!({ "Effect": "Deny", "Principal": { "AWS": "arn:aws:iam::111122223333:user/later" } }),
        json!({ "Principal": { "AWS": ["999999999999", "arn:aws:iam::111122223333:role/aws-service-role/a.b/C"] } }),
        json!({ "Action": "kms:ListAliases" }),
        json!({ "Condition": { "StringEquals": { "kms:EncryptionContext:sub": "${cognito-identity.amazonaws.com:sub}" } } }),
        json!({ "Action": ["kms:Create*", "kms:ReEncrypt", "kms:ReplicateKey", "kms:ListKeys"] }),
        json!({
            "Principal": { "Service": "logs.eu-central-1.amazonaws.com" },
            "Condition": {
                "ArnLike": { "kms:EncryptionContext:aws:logs:arn": "arn:aws:logs:*:111122223333:*" },
                "StringEquals": { "aws:SourceAccount": "111122223333", "kms:ViaService": "s3.amazonaws.com" },
                "Bool": { "kms:GrantIsForAWSResource": true },
            },
        }),
        json!({ "Condition": { "ForAllValues:StringEquals": { "kms:EncryptionContextKeys": ["a", "b"] } } }),
        json!({ "Condition": { "StringEquals": { "aws:ResourceTag/team": "${aws:PrincipalTag/team}" } } }),
    ];
    assert_eq!(faults(&policy(&statements.map(statement))), [""; 0]);
}

#[test]
fn changes_of_meaning_are_listed() {
    for (operator, key, value, has_changed) in [
        ("Bool", "aws:SecureTransport", "false", true),
        ("StringEquals", "kms:EncryptionContext:owner", "${aws:username}", true),
        ("ArnLike", "aws:PrincipalArn", "arn:aws:iam::*:user/alice", true),
        ("ArnLike", "aws:PrincipalArn", "arn:aws:iam::111122223333:user/*", false),
        ("StringEquals", "kms:EncryptionContext:owner", "alice", false),
        ("StringEquals", "aws:SourceVpc", "vpc-1", false),
    ] {
        let stored = policy(&[statement(json!({ "Condition": { operator: { key: value } } }))]);
        assert_eq!(
            stored.changes_since_0_2_0().len(),
            usize::from(has_changed),
            "{operator} {key}"
        );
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
