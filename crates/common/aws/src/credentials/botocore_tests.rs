//! Profiles and variables, against the choices of botocore that `tests/clients/record_botocore.py` has recorded.

use std::collections::BTreeMap;

use serde::Deserialize;
use serde_json::json;

use super::*;
use crate::kms::KmsClient;
use crate::mock_server::{MockResponse, MockServer, ok};
use crate::s3::Bucket;

const OWN_KEY: &str = "aws_access_key_id=OWN\naws_secret_access_key=s";

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct ProfileCase {
    env: BTreeMap<String, String>,
    config: String,
    credentials: Option<String>,
    bucket: String,
    /// Of S3, STS and KMS.
    urls: Vec<Option<String>>,
    key: Option<String>,
    calls: Vec<Vec<String>>,
}

impl ProfileCase {
    fn recorded() -> impl Iterator<Item = Self> {
        include_str!("botocore.jsonl").lines().map(|line| serde_json::from_str(line).unwrap())
    }

    fn with_config(config: &str) -> Self {
        Self { config: config.to_owned(), ..Self::default() }
    }

    /// `server` is STS and the container's agent. Without it, no request may be sent.
    fn environment(&self, server: Option<&MockServer>) -> impl Fn(&str) -> Option<String> + use<> {
        let home = tempfile::tempdir().unwrap();
        let files = home.path().join(".aws");
        std::fs::create_dir(&files).unwrap();
        for (name, text) in [
            ("config", &*self.config),
            ("credentials", self.credentials.as_deref().unwrap_or(OWN_KEY)),
        ] {
            std::fs::write(files.join(name), format!("[default]\n{text}")).unwrap();
        }
        let (env, url) = (self.env.clone(), server.map(MockServer::url));
        move |name| match name {
            _ if env.contains_key(name) => env.get(name).cloned(),
            "HOME" => Some(home.path().display().to_string()),
            "AWS_DEFAULT_REGION" => Some("us-east-2".to_owned()),
            "AWS_EC2_METADATA_DISABLED" => Some("true".to_owned()),
            "AWS_ENDPOINT_URL_STS" | "AWS_CONTAINER_CREDENTIALS_FULL_URI" => url.clone(),
            _ => None,
        }
    }
}

fn provider(env: Environment<'_>) -> CredentialProvider {
    let (region, http) = (&profile::region(env), &HttpSettings::new(env).unwrap());
    CredentialProvider::new(None, FallbackSource::Role { region, http }, env)
}

fn role(id: &str, expiry_year: u32) -> MockResponse {
    ok(&format!(
        "<AccessKeyId>{id}</AccessKeyId><SecretAccessKey>s</SecretAccessKey><SessionToken>t</SessionToken>\
         <Expiration>{expiry_year}-01-01T00:00:00Z</Expiration>"
    ))
}

#[test]
fn urls_match_botocore() {
    for case in ProfileCase::recorded().filter(|case| !case.urls.is_empty()) {
        let env = case.environment(None);
        let settings = serde_json::from_value(json!({ "name": case.bucket })).unwrap();
        let s3 = Bucket::open(&settings, &env).ok().map(|bucket| bucket.url("k"));
        let kms = KmsClient::new(&env).unwrap().url().trim_end_matches('/').to_owned();
        assert_eq!(
            case.urls,
            [s3, Some(provider(&env).resolver.sts.endpoint), Some(kms)],
            "{case:?}"
        );
    }
}

#[test]
fn identities_match_botocore() {
    for case in ProfileCase::recorded().filter(|case| case.urls.is_empty()) {
        let server = MockServer::start(vec![role("ROLE1", 2999), role("ROLE2", 2999)]);
        let env = case.environment(Some(&server));
        assert_eq!(provider(&env).credentials().ok().map(|it| it.id.clone()), case.key, "{case:?}");
        assert_eq!(server.requests().len(), case.calls.len(), "{case:?}");
        for (request, parts) in server.requests().iter().zip(&case.calls) {
            assert!(parts.iter().all(|part| request.contains(part)), "{request} {case:?}");
        }
    }
}

#[test]
fn key_beside_role_arn_only_assumes_the_role() {
    let denied = (403, "<Message>Not authorized\nx-amz-security-token:t</Message>".to_owned());
    let server = MockServer::start(vec![denied, role("EXPIRED", 2020), role("RENEWED", 2999)]);
    let env = ProfileCase::with_config("role_arn=a").environment(Some(&server));
    let provider = provider(&env);
    let message = provider.credentials().map(drop).unwrap_err().to_string();
    assert!(message.contains("OWN cannot assume a") && !message.contains("x-amz"), "{message}");
    for id in ["EXPIRED", "RENEWED", "RENEWED"] {
        assert_eq!(provider.credentials().unwrap().id, id);
    }
    assert_eq!(provider.long_term_key_id().unwrap(), "OWN");
}

#[test]
fn credential_source_assumes_the_role() {
    let task =
        r#"{"AccessKeyId": "TASK", "SecretAccessKey": "s", "Expiration": "2999-01-01T00:00:00Z"}"#;
    let server = MockServer::start(vec![ok(task), role("ROLE", 2999)]);
    let env = ProfileCase::with_config("role_arn=a\ncredential_source=EcsContainer")
        .environment(Some(&server));
    assert_eq!(provider(&env).credentials().unwrap().id, "ROLE");
    assert!(server.requests()[1].contains("Credential=TASK/"));
}

#[test]
fn unusable_setting_is_named_even_beside_a_key() {
    let server = MockServer::start(vec![role("ROLE", 2999)]);
    for (config, cause) in [
        ("sso_session=s\nsso_role_name=r", "sso_role_name"),
        ("role_arn=a\nservices=absent", "add [services absent]"),
        ("role_arn=a\nmfa_serial=m", "mfa_serial"),
        ("role_arn=a\nsource_profile=b", "source_profile is `b`"),
        ("role_arn=a\nsource_profile=b\n[profile b] # comment\nsso_session=s", "sso_session"),
        ("role_arn=a\nsource_profile=b\n[profile b]\nrole_arn=b\nsource_profile=b", "loop"),
    ] {
        let env = ProfileCase::with_config(config).environment(Some(&server));
        let message = provider(&env).credentials().map(drop).unwrap_err().to_string();
        assert!(message.contains(cause), "{message}");
    }
}

#[test]
fn bucket_settings_win_over_fips_and_the_profiles_style() {
    let env =
        ProfileCase::with_config("use_fips_endpoint=true\naddressing_style=path").environment(None);
    let url = |style| {
        let settings =
            json!({ "name": "logs", "endpoint": "https://s3.example", "addressing_style": style });
        Bucket::open(&serde_json::from_value(settings).unwrap(), &env).map(|bucket| bucket.url(""))
    };
    assert_eq!(url("virtual").unwrap(), "https://logs.s3.example/");
    assert!(url("host").unwrap_err().to_string().contains("addressing_style"));
}

#[test]
fn denial_of_a_role_beside_a_key_names_cause_and_cure() {
    let denied = |status| (status, r#"{"__type": "AccessDeniedException"}"#.to_owned());
    let assumed = || role("ROLE", 2999);
    let server =
        MockServer::start(vec![denied(403), assumed(), denied(403), assumed(), denied(400)]);
    let mut case = ProfileCase::with_config("role_arn=backup");
    case.env.insert("AWS_ENDPOINT_URL".to_owned(), server.url());
    let env = case.environment(Some(&server));
    let bucket =
        Bucket::open(&serde_json::from_value(json!({ "name": "logs" })).unwrap(), &env).unwrap();
    for (error, cure) in [
        (bucket.read("k").unwrap_err(), "trust policy"),
        (bucket.read("k").unwrap_err(), "give the role access"),
        (KmsClient::new(&env).unwrap().encrypt("k", b"x", "").unwrap_err(), "give the role access"),
    ] {
        for part in ["`default`", "backup signs instead of its key OWN", cure, "remove role_arn"] {
            assert!(error.to_string().contains(part), "{error}");
        }
    }
}

#[test]
fn missing_profile_is_reported_with_the_variable_that_wins() {
    let mut case = ProfileCase::default();
    for variable in ["AWS_DEFAULT_PROFILE", "AWS_PROFILE"] {
        case.env.insert(variable.to_owned(), "absent".to_owned());
        let error = provider(&case.environment(None)).credentials().map(drop).unwrap_err();
        assert!(error.to_string().starts_with(variable), "{error}");
    }
}

#[test]
fn missing_services_section_is_an_error() {
    let env = ProfileCase::with_config("services=absent").environment(None);
    let settings = serde_json::from_value(json!({ "name": "logs" })).unwrap();
    for opened in [Bucket::open(&settings, &env).map(drop), KmsClient::new(&env).map(drop)] {
        assert!(opened.unwrap_err().to_string().contains("add [services absent]"));
    }
}
