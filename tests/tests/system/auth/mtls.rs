//! Client certificates, made by the commands of the guide: `openssl x509 -req` without extensions.

use std::path::{Path, PathBuf};

use serde_json::json;
use strongroom_tests::{Region, program};

use crate::cli::calling::{User, anonymous, data, refusal, single};

/// A self-signed CA, and a client's certificate under it.
struct Authority {
    root: PathBuf,
    certificate: PathBuf,
    key: PathBuf,
}

impl Authority {
    fn new(region: &Region, name: &str, algorithm: &[&str]) -> Self {
        let file = |what: &str| region.scratch.file(&format!("{name}-{what}"));
        let (root_key, root) = (file("ca.key"), file("ca.pem"));
        program("openssl")
            .args(["req", "-new", "-x509", "-nodes", "-newkey"])
            .args(algorithm)
            .args(["-days", "30", "-subj", &format!("/CN={name} CA"), "-keyout"])
            .arg(&root_key)
            .arg("-out")
            .arg(&root)
            .ok();
        let (key, request, certificate) = (file("key"), file("csr"), file("pem"));
        program("openssl")
            .args(["req", "-new", "-nodes", "-newkey"])
            .args(algorithm)
            .args(["-subj", &format!("/CN={name} client"), "-keyout"])
            .arg(&key)
            .arg("-out")
            .arg(&request)
            .ok();
        program("openssl")
            .args(["x509", "-req", "-days", "30", "-in"])
            .arg(&request)
            .arg("-CA")
            .arg(&root)
            .arg("-CAkey")
            .arg(&root_key)
            .args(["-CAcreateserial", "-out"])
            .arg(&certificate)
            .ok();
        Self { root, certificate, key }
    }

    /// A client's configuration with this certificate, by the options of AWS's tools for the inner or the outer of
    /// their two connections.
    fn configuration(&self, region: &Region, name: &str, options: [&str; 2]) -> PathBuf {
        let own = std::fs::read(region.variable("STRONGROOM_CONFIG")).expect("client.json");
        let file = region.scratch.write(name, own);
        let [certificate, key] = options;
        program("configure-cli")
            .arg(certificate)
            .arg(&self.certificate)
            .arg(key)
            .arg(&self.key)
            .arg("--config")
            .arg(&file)
            .ok();
        file
    }
}

const INNER: [&str; 2] = ["--client-cert-hsm-tls-file", "--client-key-hsm-tls-file"];
const OUTER: [&str; 2] = ["--server-client-cert-file", "--server-client-key-file"];

fn with(region: &Region, user: &User, config: &Path, command: &str) -> std::process::Output {
    single(region, user, command).env("STRONGROOM_CONFIG", config).output()
}

#[test]
#[ignore = "an extended test: cargo xtask test --extended"]
fn clients_without_a_certificate_are_turned_away_once_that_is_enforced() {
    let region = Region::cluster("mtls", 3);
    let admin = User::admin(&region);
    let crypto_user = User::crypto_user(&region);
    let rsa = Authority::new(&region, "rsa", &["rsa:2048"]);
    let ec = Authority::new(&region, "ec", &["ec", "-pkeyopt", "ec_paramgen_curve:P-384"]);
    let stranger = Authority::new(&region, "stranger", &["rsa:2048"]);
    let level = |wanted: &str| {
        let level = data(&anonymous(&region, "cluster mtls get-enforcement").output());
        assert_eq!(level, json!({ "mtls-enforcement-level": wanted }));
    };
    level("none");
    let register = |authority: &Authority| {
        format!("cluster mtls register-trust-anchor --path {}", authority.root.display())
    };
    let registered = data(&single(&region, &admin, &register(&rsa)).output());
    let pem = std::fs::read_to_string(&rsa.root).expect("PEM");
    let anchor = json!({
        "certificate-reference": "0x01", "certificate": pem, "cluster-coverage": "full"
    });
    assert_eq!(registered, json!({ "trust_anchor": anchor }));
    data(&single(&region, &admin, &register(&ec)).output());
    let third = refusal(&single(&region, &admin, &register(&stranger)).output());
    assert!(third.contains("two trust anchors"), "{third}");
    let no_ca = format!("cluster mtls register-trust-anchor --path {}", rsa.certificate.display());
    refusal(&single(&region, &admin, &no_ca).output());
    let listed = data(&anonymous(&region, "cluster mtls list-trust-anchors").output());
    assert_eq!(listed["trust_anchors"].as_array().map(Vec::len), Some(2));

    // Nobody enforces it without a certificate; a foreign one is refused.
    let enforce = "cluster mtls set-enforcement --level cluster";
    let refused = refusal(&single(&region, &admin, enforce).output());
    assert!(refused.contains("client certificate"), "{refused}");
    let (by_rsa, by_ec) = (
        rsa.configuration(&region, "rsa.json", INNER),
        ec.configuration(&region, "ec.json", OUTER),
    );
    let by_stranger = stranger.configuration(&region, "stranger.json", INNER);
    data(&with(&region, &crypto_user, &by_rsa, "key list"));
    data(&with(&region, &crypto_user, &by_ec, "key list"));
    refusal(&with(&region, &crypto_user, &by_stranger, "key list"));
    data(&single(&region, &crypto_user, "key list").output());

    // Another admin than `admin` doesn't either.
    let other = User::new("admin2", "admin", "admin2-password");
    let create = "user create --username admin2 --role admin --password admin2-password";
    data(&single(&region, &admin, create).output());
    refusal(&with(&region, &other, &by_rsa, enforce));
    let set = data(&with(&region, &admin, &by_rsa, enforce));
    assert_eq!(set, json!({ "message": "Mtls enforcement level set to Cluster successfully" }));
    refusal(&single(&region, &crypto_user, "key list").output());
    for config in [&by_rsa, &by_ec] {
        data(&with(&region, &crypto_user, config, "key list"));
    }
    // The module is a client, too.
    let list = |config: &Path| {
        let pkcs11_tool = region.pkcs11_tool().env("STRONGROOM_CONFIG", config);
        pkcs11_tool.args(["--list-objects", "--type", "privkey"]).output().status.success()
    };
    assert!(list(&by_rsa));
    assert!(!list(Path::new(region.variable("STRONGROOM_CONFIG"))));

    // A deregistered anchor's clients go; the last one stays while it is enforced.
    let deregister = |reference| {
        format!("cluster mtls deregister-trust-anchor --certificate-reference {reference}")
    };
    let gone = data(&with(&region, &admin, &by_rsa, &deregister("0x02")));
    let message = "Trust anchor with reference 0x02 deregistered successfully";
    assert_eq!(gone, json!({ "message": message }));
    refusal(&with(&region, &crypto_user, &by_ec, "key list"));
    let last = refusal(&with(&region, &admin, &by_rsa, &deregister("1")));
    assert!(last.contains("last trust anchor"), "{last}");
    data(&with(&region, &admin, &by_rsa, "cluster mtls set-enforcement --level none"));
    level("none");
    data(&single(&region, &crypto_user, "key list").output());
}
