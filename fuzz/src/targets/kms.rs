//! The KMS gateway's own parsers: key policies, the Kubernetes plugin's framing, STS's forms and tokens, and an emulator's seeds.

use strongroom_aws::json;
use strongroom_aws::sigv4::{self, Request};
use strongroom_files::pem;
use strongroom_kms::{XKS_PATH, fuzzing};

use crate::fixed;

/// A policy is parsed, reviewed and evaluated.
pub(super) fn policy(data: &[u8]) -> bool {
    std::str::from_utf8(data).is_ok_and(fuzzing::policy)
}

pub(super) fn policy_seeds() -> Vec<Vec<u8>> {
    let statements = [
        r#""Effect":"Allow","Principal":{"AWS":["arn:aws:iam::111122223333:root"]},"Action":"kms:*","Resource":"*""#,
        r#""Effect":"Deny","NotPrincipal":{"AWS":"arn:aws:iam::111122223333:user/bob"},"NotAction":["kms:Get*"],
           "NotResource":"arn:aws:kms:*:${aws:PrincipalAccount}:key/?x""#,
        r#""Effect":"Allow","Principal":"*","Action":"kms:Decrypt","Resource":"*","Condition":{
           "StringLikeIfExists":{"kms:EncryptionContext:tenant":["${aws:username, 'x'}-*","b${?}"]},
           "ForAnyValue:StringEquals":{"kms:ResourceAliases":"alias/a"},"Null":{"kms:ViaService":true},
           "ArnLike":{"aws:PrincipalArn":"arn:aws:iam::*:user/a*"},"Bool":{"aws:SecureTransport":"true"}}"#,
        r#""Effect":"Deny","Principal":"*","Action":"*","Resource":"*","Condition":{
           "NotIpAddress":{"aws:SourceIp":["10.0.0.0/8","2001:db8::/32"]},
           "DateGreaterThan":{"aws:CurrentTime":"2027-01-31T12:00:00+01:00"},"DateLessThan":{"aws:CurrentTime":"2030-01-01"},
           "NumericLessThanEquals":{"kms:ScheduleKeyDeletionPendingWindowInDays":21,"aws:EpochTime":1.9e9}}"#,
        r#""Effect":"Allow","Principal":"*","Action":"*","Resource":"arn:aws:kms:*:*:key/${kms:EncryptionContext:absent}""#,
        r#""Effect":"Allow","NotPrincipal":"*""#,
        r#""Effect":"Allow","Principal":{"AWS":[]}"#,
        r#""Effect":"Allow","Principal":"*","Action":"*","NotAction":"*""#,
    ];
    // The target knows the user alice and the role ci.
    let principals = [
        "iam::111122223333:user/alice",
        "iam::111122223333:user/team/Alice",
        "sts::111122223333:assumed-role/ci",
        "sts::111122223333:assumed-role/ci/web",
    ]
    .map(|arn| {
        format!(
            r#""Effect":"Allow","Principal":{{"AWS":"arn:aws:{arn}"}},"Action":"kms:*","Resource":"*",
               "Condition":{{"ArnEquals":{{"aws:PrincipalArn":"arn:aws:{arn}"}}}}"#
        )
    });
    statements
        .into_iter()
        .chain(principals.iter().map(String::as_str))
        .map(|it| format!(r#"{{"Version":"2012-10-17","Statement":[{{{it}}}]}}"#))
        .chain([fuzzing::default_policy()])
        .map(String::into_bytes)
        .collect()
}

/// A request survives a round trip.
pub(super) fn kubernetes(data: &[u8]) -> bool {
    let Some(framed) = fuzzing::kubernetes_request(data) else { return false };
    assert_eq!(fuzzing::kubernetes_request(&framed), Some(framed));
    true
}

pub(super) fn kubernetes_seeds() -> Vec<Vec<u8>> {
    // A Status request, and a Decrypt request with a key id that the plugin does not read.
    vec![vec![0; 5], b"\0\0\0\0\x0d\x0a\x03key\x12\x03uid\x1a\x01k".to_vec()]
}

/// A seed file is read or refused.
pub(super) fn seed_file(data: &[u8]) -> bool {
    std::str::from_utf8(data).is_ok_and(|text| strongroom_kms::Seed::parse(text).is_ok())
}

pub(super) fn seed_file_seeds() -> Vec<Vec<u8>> {
    let id = "KeyId: 00000000-0000-4000-8000-000000000001";
    let private_key = pem::encode("PRIVATE KEY", fixed::CA_KEY).replace('\n', "\n    ");
    let seeds = [
        format!(
            "Keys:\n  Symmetric:\n    Aes:\n    - Metadata:\n        {id}\n        Description: |\n          two\n          lines\n      \
             NextKeyRotation: \"2030-01-31T12:00:00+01:00\"\n      BackingKeys: [00ff, 'abcd']\n"
        ),
        format!(
            "--- # A comment\nVersion: 2\nKeys: [{{{id}, Metadata: {{Origin: EXTERNAL}}}}]\nAliases:\n- AliasName: alias/a\n  Target{id}\n"
        ),
        "Keys:\n- &a {KeyId: a, BackingKeys: [&b ff, *b]}\n- {<<: [*a], KeyId: b}\n".to_owned(),
        format!("Keys:\n- {id}\n  PrivateKeyPem: |\n    {private_key}"),
        "Keys: {Symmetric: {Hmac: [{KeyId: a, BackingKeys: [ff]}]}}".to_owned(),
        "Keys: [{KeyId: a, BackingKeys: [ff], PrivateKeyPem: b}]".to_owned(),
        "Keys: [{KeyId: [a]}]".to_owned(),
    ];
    seeds.map(String::into_bytes).into()
}

/// No session token verifies but the one that was signed.
pub(super) fn session_token(data: &[u8]) -> bool {
    let Some(is_valid) = std::str::from_utf8(data).ok().and_then(fuzzing::session_token) else {
        return false;
    };
    assert_eq!(is_valid, data == fuzzing::sample_session_token().as_bytes());
    true
}

pub(super) fn session_token_seeds() -> Vec<Vec<u8>> {
    vec![fuzzing::sample_session_token().into_bytes()]
}

/// A form is read or refused. Neither a role nor a session's name can add a part to the session's ARN.
pub(super) fn sts_form(data: &[u8]) -> bool {
    for name in fuzzing::web_identity_form(data).into_iter().flatten() {
        assert!(!name.is_empty() && !name.contains(['/', ':']) && !name.contains(char::is_control));
    }
    fuzzing::sts_form(data)
}

pub(super) fn sts_form_seeds() -> Vec<Vec<u8>> {
    let web_identity =
        b"Action=AssumeRoleWithWebIdentity&RoleArn=arn%3Aaws%3Aiam%3A%3A111122223333%3Arole%2Fci\
        &RoleSessionName=web&WebIdentityToken=aa.bb.cc%0A&DurationSeconds=900&PolicyArns=";
    assert!(fuzzing::web_identity_form(web_identity).is_some());
    vec![
        b"Action=AssumeRole&RoleArn=arn%3Aaws%3Aiam%3A%3A000000000000%3Arole%2Fci&RoleSessionName=a+b".to_vec(),
        web_identity.to_vec(),
    ]
}

/// A symmetric ciphertext's header.
pub(super) fn ciphertext(data: &[u8]) -> bool {
    fuzzing::ciphertext(data)
}

pub(super) fn ciphertext_seeds() -> Vec<Vec<u8>> {
    vec![vec![1; 65], [&b"\x15arn:aws:kms:r:1:key/k"[..], &[0; 33]].concat()]
}

/// What is read before any signature: a path of the external key store proxy, a body's tag with key material, and an
/// emulator's session token.
pub(super) fn request(data: &[u8]) -> bool {
    let text = String::from_utf8_lossy(data);
    let label = fuzzing::xks_label(&text);
    if let Some(label) = label {
        assert!(!label.contains('/') && text.starts_with(&format!("{XKS_PATH}/keys/{label}/")));
    }
    let had_material = json::decode(data).is_ok_and(|mut input| {
        let had_material = fuzzing::take_material_tag(&mut input);
        assert!(!fuzzing::take_material_tag(&mut input), "key material is left in the request");
        had_material
    });
    let token = emulator_token(data);
    assert_eq!(emulator_token(token.as_bytes()), token);
    label.is_some() || had_material || token.as_bytes() == data
}

/// The token of the session that an emulator finds for this one. It must be of the request's access key.
fn emulator_token(token: &[u8]) -> String {
    let authorization = format!(
        "AWS4-HMAC-SHA256 Credential=AKIDEXAMPLE/20270115/us-east-1/kms/aws4_request, SignedHeaders=host, Signature={}",
        "0".repeat(64)
    );
    let headers = [("authorization", authorization.as_bytes()), ("x-amz-security-token", token)];
    let request = Request { method: "POST", path: "/", query: "", headers: &headers, body: &[] };
    let (access_key, token) = fuzzing::emulator_session(&request);
    assert_eq!(access_key, sigv4::claimed_key(&request).unwrap_or_default());
    token
}

pub(super) fn request_seeds() -> Vec<Vec<u8>> {
    let tag = r#"{"TagKey":"_custom_key_material_","TagValue":"AAAA"}"#;
    let seeds = [
        format!("{XKS_PATH}/health"),
        format!("{XKS_PATH}/keys/a.b/encrypt"),
        format!("{XKS_PATH}/keys/a/metadata"),
        format!("{XKS_PATH}/keys/a%20b/decrypt"),
        format!(r#"{{"Tags":[{tag},{{"TagKey":"a"}},{tag}]}}"#),
        emulator_token(&[]),
    ];
    seeds.map(String::into_bytes).into()
}
