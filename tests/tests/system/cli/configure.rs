//! `configure-cli`: from an address to a configuration that works, and what is refused.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;

use strongroom_tests::{Program, Region, message, program};

use super::calling::{User, data, refusal};

#[test]
fn an_address_and_the_ca_make_a_configuration_that_works_and_pins_the_cluster() {
    let region = Region::up("cli-configure");
    let home = region.scratch.file("home");
    let configure = program("configure-cli").env("XDG_CONFIG_HOME", &home).args([
        "-a",
        &region.address,
        "--hsm-ca-cert",
        region.variable("HSM_CA_FILE"),
    ]);
    let report = configure.text();
    let key = cluster_key(&region);
    assert!(report.contains(&key), "openssl says {key}: {report}");
    assert!(report.contains(region.variable("CLUSTER_ID")), "{report}");

    let file = home.join("strongroom/client.json");
    let written = fs::read_to_string(&file).expect("written where clients look");
    assert!(written.contains(&key), "{written}");
    let mode = fs::metadata(&file).expect("there").permissions().mode();
    assert_eq!(mode & 0o022, 0, "others can't write to it");
    let list = |program: Program| User::crypto_user(&region).lend(program).args(["key", "list"]);
    let keys = data(&list(program("cloudhsm-cli").env("XDG_CONFIG_HOME", &home)).output());
    assert!(keys["total_key_count"].as_u64() > Some(0));
    let tool = program("pkcs11-tool")
        .env("XDG_CONFIG_HOME", &home)
        .args(["--module", region.variable("STRONGROOM_PKCS11"), "-L"])
        .text();
    assert!(tool.contains("hsm1"), "{tool}");

    under_all_of_its_names(&region);

    // Another cluster is refused under this pin, even though its CA is trusted.
    let other = Region::up("cli-configure-other");
    let moved = written
        .replace(&region.address, &other.address)
        .replace(region.variable("HSM_CA_FILE"), other.variable("HSM_CA_FILE"))
        .replace(region.variable("CLUSTER_ID"), other.variable("CLUSTER_ID"));
    let moved = region.scratch.write("moved.json", moved);
    let output = refusal(&list(program("cloudhsm-cli").env("STRONGROOM_CONFIG", &moved)).output());
    assert!(output.contains(message("PINNED_KEY")), "{output}");
}

/// Scripts for AWS's tools keep working with each tool, even with options that have no effect here.
fn under_all_of_its_names(region: &Region) {
    for name in ["configure-pkcs11", "configure-jce", "configure-dyn", "configure-openssl-provider"]
    {
        let file = region.scratch.file(&format!("{name}.json"));
        let report = program(name)
            .args(["-a", &region.address, "--hsm-ca-cert", region.variable("HSM_CA_FILE")])
            .args(["--disable-certificate-storage", "--enable-ecdh-without-kdf"])
            .args(["--enable-ecdsa-with-weak-hash-function", "--disable-key-availability-check"])
            .args(["--log-type", "term", "--log-level", "error", "--log-rotation", "daily"])
            .args(["--default-retry-mode", "standard", "--disable-validate-key-at-init"])
            .arg("--config")
            .arg(&file)
            .text();
        assert_eq!(report.matches("No effect:   --").count(), 3, "{report}");
        let keys = program("cloudhsm-cli").env("STRONGROOM_CONFIG", &file).args(["key", "list"]);
        data(&User::crypto_user(region).lend(keys).output());
    }
}

#[test]
fn nothing_is_written_for_an_hsm_that_is_not_the_owners() {
    let region = Region::up("cli-refuse");
    let other = Region::up("cli-refuse-other");
    let file = region.scratch.file("client.json");
    let configure = |address: &str, more: &[&str]| {
        program("configure-cli")
            .args(["--config".as_ref(), file.as_os_str()])
            .args(["-a", address])
            .args(more)
    };
    let ca = region.variable("HSM_CA_FILE");
    let foreign = other.variable("HSM_CA_FILE");
    let output = configure(&region.address, &["--hsm-ca-cert", foreign]).fails();
    assert!(output.contains("certificate"), "{output}");
    let pin = "ab".repeat(32);
    let output = configure(&region.address, &["--hsm-ca-cert", ca, "--cluster-key", &pin]).fails();
    assert!(output.contains(message("PINNED_KEY")), "{output}");
    configure(&format!("{}:1", region.address), &["--hsm-ca-cert", ca]).fails();
    configure(&region.address, &[]).fails();
    assert!(!file.exists(), "nothing was written");

    // The cluster's key matches the one that the owner knows.
    let key = cluster_key(&region);
    configure(&region.address, &["--hsm-ca-cert", ca, "--cluster-key", &key]).ok();
    assert!(file.exists());
}

/// The cluster key as the manual has it: SHA-256 of the cluster certificate's public key, here by
/// `openssl` out of what the HSM shows.
fn cluster_key(region: &Region) -> String {
    let shown = program("openssl")
        .args(["s_client", "-connect", &format!("{}:2223", region.address), "-showcerts"])
        .arg("-CAfile")
        .arg(region.variable("HSM_CA_FILE"))
        .output();
    let shown = String::from_utf8_lossy(&shown.stdout).into_owned();
    let cluster = shown.split("-----BEGIN CERTIFICATE-----").nth(2).expect("leaf, then cluster");
    let end = cluster.find("-----END").expect("PEM");
    let pem = format!("-----BEGIN CERTIFICATE-----{}-----END CERTIFICATE-----\n", &cluster[..end]);
    let key = program("openssl").args(["x509", "-pubkey", "-noout"]).input(pem).ok();
    let der = program("openssl").args(["pkey", "-pubin", "-outform", "DER"]).input(key).ok();
    let output = program("openssl").args(["dgst", "-sha256", "-r"]).input(der).text();
    output.split_whitespace().next().expect("a digest").to_owned()
}

#[test]
fn two_clusters_are_configured_by_their_ids_and_told_apart_by_each_program() {
    let regions = [Region::up("cli-by-id"), Region::up("cli-by-id-other")];
    let file = regions[0].scratch.file("several/client.json");
    for (region, command) in regions.iter().zip([None, Some("add-cluster")]) {
        // The control plane and its access key are those of `strongroom env`.
        let configure = region
            .program("configure-cli")
            .args(command)
            .args(["--cluster-id", region.variable("CLUSTER_ID")])
            .args(["--hsm-ca-cert", region.variable("HSM_CA_FILE")])
            .arg("--config")
            .arg(&file);
        let report = configure.text();
        assert!(report.contains("HSM:         hsm-"), "{report}");
        assert!(report.contains(&cluster_key(region)), "{report}");
    }
    for region in &regions {
        let id = region.variable("CLUSTER_ID");
        let list = |program: Program| {
            let program = program.env("STRONGROOM_CONFIG", &file);
            User::crypto_user(region).lend(program).args(["key", "list"])
        };
        let keys = data(&list(program("cloudhsm-cli")).args(["--cluster-id", id]).output());
        assert!(keys["total_key_count"].as_u64() > Some(0));
        data(&list(program("cloudhsm-cli").env("STRONGROOM_CLUSTER", id)).output());
        let output = refusal(&list(program("cloudhsm-cli")).output());
        assert!(output.contains("--cluster-id") && output.contains(id), "{output}");
    }
    for (slot, region) in ["0", "1"].iter().zip(&regions) {
        let keys = program("pkcs11-tool")
            .env("STRONGROOM_CONFIG", &file)
            .args(["--module", region.variable("STRONGROOM_PKCS11"), "--slot", slot])
            .args(["--login", "--pin", region.variable("CLOUDHSM_PIN"), "--list-objects"]);
        assert!(keys.text().contains("Private Key Object"), "slot {slot}");
    }
    // The clusters are not clones, so no key can be replicated between them.
    let users = regions.each_ref().map(User::crypto_user);
    let [from, to] = regions.each_ref().map(|region| region.variable("CLUSTER_ID"));
    let replicate = |program: Program| {
        users[0]
            .lend(program.env("STRONGROOM_CONFIG", &file))
            .args(["key", "replicate", "--filter", "attr.class=secret-key"])
            .args(["--source-cluster-id", from, "--destination-cluster-id", to])
    };
    let output = refusal(&replicate(program("cloudhsm-cli")).output());
    assert!(output.contains("DESTINATION_CLOUDHSM_PIN") && output.contains(to), "{output}");
    let pin = format!("{}:{}", users[1].name, users[1].password);
    let both = replicate(program("cloudhsm-cli"))
        .env("DESTINATION_CLOUDHSM_ROLE", "crypto-user")
        .env("DESTINATION_CLOUDHSM_PIN", pin);
    let output = refusal(&both.output());
    assert!(output.contains("no masking key in common"), "{output}");
    let unknown = ["--cluster-id", "cluster-aaaaaaaaaaa", "--config"];
    let output = regions[0].program("configure-cli").args(unknown).arg(&file).fails();
    assert!(output.contains("cluster-aaaaaaaaaaa"), "{output}");
    let output = regions[0]
        .program("configure-cli")
        .env("AWS_SECRET_ACCESS_KEY", "not-the-secret")
        .args(["add-cluster", "--cluster-id", "cluster-aaaaaaaaaaa", "--config"])
        .arg(&file)
        .fails();
    assert!(
        output.contains("DescribeClusters: ") && !output.contains("not-the-secret"),
        "{output}"
    );

    let remove = ["remove-cluster", "--cluster-id", regions[0].variable("CLUSTER_ID"), "--config"];
    program("configure-cli").args(remove).arg(&file).ok();
    let left = program("cloudhsm-cli").env("STRONGROOM_CONFIG", &file);
    data(&User::crypto_user(&regions[1]).lend(left).args(["key", "list"]).output());
}
