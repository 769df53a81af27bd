//! The chain's order, roles against a mock server, and signatures against AWS's examples.

use std::collections::BTreeMap;

use super::*;
use crate::mock_server::{MockServer, ok};

fn provider(variables: &[(&str, &str)]) -> CredentialProvider {
    let variables: BTreeMap<_, _> = variables.iter().copied().collect();
    let http = &HttpSettings::new(&|_| None).unwrap();
    CredentialProvider::new(None, FallbackSource::Role { region: "eu-central-1", http }, &|name| {
        variables.get(name).map(|it| (*it).to_owned())
    })
}

const JSON: &str = r#"{"AccessKeyId": "ASIAROLE", "SecretAccessKey": "secret", "Token": "token",
        "Expiration": "2999-01-01T00:00:00Z", "Code": "Success"}"#;

#[test]
fn instance_role_is_cached_and_renewed_before_expiry() {
    let ending = JSON.replace("2999-01-01T00:00:00Z", "2020-01-01T00:00:00.5Z");
    let round = |last: &str| [ok("a-token"), ok("the-role"), ok(last)];
    let server = MockServer::start([round(&ending), round(JSON)].concat());
    let provider = provider(&[("AWS_EC2_METADATA_SERVICE_ENDPOINT", &server.url())]);
    for _ in 0..3 {
        let credentials = provider.credentials().unwrap();
        assert_eq!(credentials.id, "ASIAROLE");
        assert_eq!(credentials.token.as_ref().unwrap().text(), "token");
    }
    let requests = server.requests();
    assert_eq!(requests.len(), 6, "{requests:?}");
    assert!(requests[0].starts_with("PUT /latest/api/token "));
    let last = "GET /latest/meta-data/iam/security-credentials/the-role ";
    assert!(
        requests[5].starts_with(last) && requests[5].contains("x-aws-ec2-metadata-token: a-token")
    );
}

#[test]
fn a_profile_comes_before_the_containers_role_and_is_read_again() {
    let home = tempfile::tempdir().unwrap();
    std::fs::create_dir(home.path().join(".aws")).unwrap();
    let server = MockServer::start(vec![ok(JSON)]);
    let provider = provider(&[
        ("HOME", home.path().to_str().unwrap()),
        ("AWS_CONTAINER_CREDENTIALS_FULL_URI", &server.url()),
        ("AWS_CONTAINER_AUTHORIZATION_TOKEN", "Bearer it"),
    ]);
    for (file, id) in [("config", "FIRST"), ("credentials", "SECOND")] {
        let text = format!("[default]\naws_access_key_id = {id}\naws_secret_access_key = s\n");
        std::fs::write(home.path().join(".aws").join(file), text).unwrap();
        assert_eq!(provider.credentials().unwrap().id, id);
    }
    home.close().unwrap();
    assert_eq!(provider.credentials().unwrap().id, "ASIAROLE");
    assert!(server.requests()[0].contains("authorization: Bearer it"));
}

#[test]
fn container_and_web_identity_roles_are_fetched() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("token");
    std::fs::write(&file, "a-token\n").unwrap();
    let file = file.to_str().unwrap();

    let server = MockServer::start(vec![ok(JSON)]);
    let container = provider(&[
        ("AWS_CONTAINER_CREDENTIALS_FULL_URI", &format!("{}/role", server.url())),
        ("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", file),
    ]);
    assert_eq!(container.credentials().unwrap().id, "ASIAROLE");
    assert!(server.requests()[0].contains("authorization: a-token"));

    let xml = "<Credentials><AccessKeyId>ASIAWEB</AccessKeyId><SecretAccessKey>s</SecretAccessKey>\
            <SessionToken>t</SessionToken><Expiration>2999-01-01T00:00:00Z</Expiration></Credentials>";
    let server = MockServer::start(vec![ok(xml)]);
    let web = provider(&[
        ("AWS_WEB_IDENTITY_TOKEN_FILE", file),
        ("AWS_ROLE_ARN", "arn:aws:iam::1:role/hsm"),
        ("AWS_ENDPOINT_URL_STS", &server.url()),
    ]);
    assert_eq!(web.credentials().unwrap().id, "ASIAWEB");
    assert!(server.requests()[0].contains("WebIdentityToken=a-token"));
}

#[test]
fn sts_error_is_reported_with_advice() {
    let refusal = "<Error><Code>AccessDenied</Code><Message>Not authorized</Message></Error>";
    let server = MockServer::start(vec![(403, refusal.to_owned())]);
    let web = provider(&[
        ("AWS_WEB_IDENTITY_TOKEN_FILE", "/dev/null"),
        ("AWS_ROLE_ARN", "arn:aws:iam::1:role/hsm"),
        ("AWS_ENDPOINT_URL_STS", &server.url()),
    ]);
    let message = web.credentials().map(drop).unwrap_err().to_string();
    assert!(message.contains("Not authorized") && message.contains("region file"), "{message}");
}

#[test]
fn environment_key_wins_over_roles() {
    let given =
        [("AWS_ACCESS_KEY_ID", "AKIA"), ("AWS_SECRET_ACCESS_KEY", "s"), ("AWS_ROLE_ARN", "r")];
    assert_eq!(provider(&given).credentials().unwrap().id, "AKIA");
}

#[test]
fn only_a_service_falls_back_to_a_role() {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, "[default]\naws_access_key_id=FILE\naws_secret_access_key=s\n").unwrap();
    let server = MockServer::start(vec![ok(JSON)]);
    let id = |fallback, names: &[&str]| {
        let env = |name: &str| match name {
            "AWS_CONTAINER_CREDENTIALS_FULL_URI" => Some(server.url()),
            _ if !names.contains(&name) => None,
            "AWS_SHARED_CREDENTIALS_FILE" => Some(file.path().display().to_string()),
            _ => Some("ENV".to_owned()),
        };
        let credentials = CredentialProvider::new(None, fallback, &env).credentials();
        credentials.map(|it| it.id.clone()).unwrap_or_default()
    };
    let names = ["AWS_SHARED_CREDENTIALS_FILE", "AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"];
    assert_eq!(id(FallbackSource::SharedFile, &names), "ENV");
    assert_eq!(id(FallbackSource::SharedFile, &names[..2]), "FILE");
    assert_eq!(id(FallbackSource::SharedFile, &[]), "");
    assert!(server.requests().is_empty());
    let role = FallbackSource::Role {
        region: "eu-central-1",
        http: &HttpSettings::new(&|_| None).unwrap(),
    };
    assert_eq!(id(role, &names[..1]), "FILE");
    assert_eq!(id(role, &[]), "ASIAROLE");
}

#[test]
fn expiry_on_31_february_is_refused_and_one_without_a_zone_is_utc() {
    for (expiry, is_valid) in [("2999-02-31T00:00:00Z", false), ("2999-02-28T00:00:00", true)] {
        let server = MockServer::start(vec![ok(&JSON.replace("2999-01-01T00:00:00Z", expiry))]);
        let container = provider(&[("AWS_CONTAINER_CREDENTIALS_FULL_URI", &server.url())]);
        assert_eq!(container.credentials().is_ok(), is_valid, "{expiry}");
    }
}

/// Signs with the key and at the time of the S3 API Reference's examples.
fn authorization(request: http::request::Builder, body: &[u8], token: Option<&str>) -> String {
    let credentials = Credentials {
        id: "AKIAIOSFODNN7EXAMPLE".to_owned(),
        secret: SecretAccessKey::of("wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY"),
        token: token.map(SecretAccessKey::of),
    };
    let (mut head, ()) = request.body(()).unwrap().into_parts();
    credentials.sign(1_369_353_600, &mut head, body, "us-east-1", S3).unwrap();
    assert!(head.headers.values().all(|value| !value.to_str().unwrap().contains("wJalrXUtnFEMI")));
    head.headers["authorization"].to_str().unwrap().to_owned()
}

/// Amazon S3 API Reference, "Signature Calculations for the Authorization Header": GET Object, GET Bucket (List
/// Objects), and PUT Object, whose path is encoded only once.
#[test]
fn s3_signatures_match_aws_examples() {
    let url = |path| format!("https://examplebucket.s3.amazonaws.com{path}");
    let signature = |request, body: &[u8]| {
        authorization(request, body, None).rsplit('=').next().unwrap().to_owned()
    };
    assert_eq!(
        signature(http::Request::get(url("/test.txt")).header("range", "bytes=0-9"), b""),
        "f0e8bdb87c964420e857bd35b5d6ed310bd44f0170aba48dd91039c6036bdb41"
    );
    assert_eq!(
        signature(http::Request::get(url("/?max-keys=2&prefix=J")), b""),
        "34b48302e7b5fa45bde8084f4b7868a86f0a534bc59db6670ed5711ef69dc6f7"
    );
    let put = http::Request::put(url("/test%24file.text"))
        .header("date", "Fri, 24 May 2013 00:00:00 GMT")
        .header("x-amz-storage-class", "REDUCED_REDUNDANCY");
    assert_eq!(
        signature(put, b"Welcome to Amazon S3."),
        "98ad721746da40c64f1a55b78f14c238d841ea1380cd77a1b5971af0ece108bd"
    );
}

#[test]
fn session_token_is_signed() {
    let header = authorization(http::Request::get("https://s3.example/"), b"", Some("a-token"));
    let signed = "SignedHeaders=host;x-amz-content-sha256;x-amz-date;x-amz-security-token, ";
    assert!(
        header.contains("Credential=AKIAIOSFODNN7EXAMPLE/20130524/us-east-1/s3/aws4_request, ")
    );
    assert!(header.contains(signed), "{header}");
}
