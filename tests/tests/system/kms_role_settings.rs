//! The settings with which AWS's SDKs assume a KMS role, as `strongroom env`, the chart and the manual print them.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use strongroom_tests::{Region, client, jars, kept, node_with, servers_scenario};

use crate::control::go_program;

#[test]
fn env_chart_and_pages_name_the_same_role_variables() {
    let region = Region::with_kms("role-variables", 1);
    let env = |role| {
        let options = ["--json", "--kms-role", role, "--web-identity-token-file", "token"];
        region.strongroom("env").args(options).dir(region.scratch.path())
    };
    let printed: BTreeMap<String, String> =
        serde_json::from_slice(&env("shop").ok()).expect("JSON");
    let names: BTreeSet<&str> = printed.keys().map(String::as_str).collect();
    for (file, prefix) in [
        ("docs/manual/use/kms.md", "   export "),
        ("docs/manual/operate/kubernetes.md", "| `"),
        ("deploy/helm/strongroom/templates/NOTES.txt", "- "),
    ] {
        let text = std::fs::read_to_string(repository().join(file)).expect("a file");
        let named: BTreeSet<&str> = text
            .lines()
            .filter(|line| line.starts_with(prefix))
            .flat_map(|line| line.split([' ', '`', '=']))
            .filter(|word| word.starts_with("AWS_") || word.starts_with("NODE_"))
            .collect();
        assert_eq!(named, names, "{file}");
    }

    let gateway = format!("https://{}", region.variable("STRONGROOM_KMS_TLS"));
    assert_eq!(printed["AWS_ENDPOINT_URL_STS"], gateway);
    assert!(Path::new(&printed["AWS_WEB_IDENTITY_TOKEN_FILE"]).is_absolute());
    let other =
        env("shop").args(["--kms-account", "444455556666", "--kms-region", "eu-west-3"]).text();
    assert!(
        other.contains("::444455556666:role/shop") && !other.contains("sr-central-1"),
        "{other}"
    );
    assert!(env(&printed["AWS_ROLE_ARN"]).fails().contains("expected the role's name"));
}

#[test]
#[ignore = "a long form that needs root for a network namespace: cargo xtask test --full --system"]
fn four_sdks_assume_a_role_with_the_printed_settings() {
    let sources = client("kms/sdks");
    let modules = node_with(&kept("aws-sdk-js-kms-3.1197.0"), &["@aws-sdk/client-kms@3.1197.0"]);
    servers_scenario("kms_role_sdks")
        .env("GO_PROGRAM", go_program("aws-sdk-go-v2-kms-1.66.3", &sources))
        .env("NODE_PATH", modules)
        .env("JARS", jars("aws-sdk-java-kms-2.59.7", &sources.join("pom.xml")))
        .passes();
}

fn repository() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("the repository").to_owned()
}
