//! A self-contained `client.json`, with the CA inside and a sequence in place of a pin, under real clients.

use std::fs;
use std::path::{Path, PathBuf};

use serde_json::{Value, json};
use strongroom_tests::{P256, Program, Region, Scratch, Token as _, program, release};

use crate::cli::configure::cluster_certificate;
use crate::released::released_program;

/// Has the owner sign the cluster's key again, with claims as `strongroom init` writes them.
fn sign_with_claims(region: &Region, sequence: u16) {
    let extensions = format!(
        "basicConstraints=critical,CA:TRUE\n\
         subjectAltName=URI:urn:strongroom:sequence:{sequence},URI:urn:strongroom:backup-key:{}\n",
        "ab".repeat(32)
    );
    // `renew` installs only a certificate that ends later.
    let days = (5000 + sequence).to_string();
    let key =
        program("openssl").args(["x509", "-pubkey", "-noout"]).input(cluster_certificate(region));
    let subject = format!("/O=Strongroom/CN={}", region.variable("CLUSTER_ID"));
    let signed = program("openssl")
        .args(["x509", "-new", "-subj", &subject, "-force_pubkey"])
        .arg(region.scratch.write("cluster.pub", key.ok()))
        .args(["-days", &days, "-CA", "customerCA.crt"])
        .args(["-CAkey", "customerCA.key", "-set_serial", &days, "-extfile"])
        .arg(region.scratch.write("claims.ext", extensions))
        .dir(&region.dir())
        .ok();
    let file = region.scratch.write("cluster.crt", signed);
    region.strongroom("renew").arg("--certificate").arg(file).ok();
    region.wait_until("the HSM shows the sequence", |_| {
        let text = program("openssl").args(["x509", "-text"]).input(cluster_certificate(region));
        text.text().contains(&format!("sequence:{sequence},"))
    });
}

fn inline_ca(file: &Path) -> Value {
    let config: Value = serde_json::from_slice(&fs::read(file).expect("a file")).expect("JSON");
    config["clusters"][0]["cluster"]["hsm_ca"].clone()
}

#[test]
fn a_self_contained_client_json_serves_each_client_and_follows_the_sequence() {
    let (region, elsewhere) = (Region::up("bundle"), Scratch::new("bundle-client"));
    let key = region.key_file("bundle", P256);
    let ca = fs::read_to_string(region.variable("HSM_CA_FILE")).expect("a certificate");
    let cluster = json!({ "hsm_ca": ca, "servers": [{ "hostname": region.address }] });
    let config = json!({ "clusters": [{ "cluster": cluster }], "cluster_key_sequence": 10 });
    let file = elsewhere.write("client.json", config.to_string());
    let there = |program: Program| {
        let program = program.without("STRONGROOM_DIR").env("STRONGROOM_CONFIG", &file);
        program.without("XDG_STATE_HOME").env("HOME", elsewhere.path())
    };
    let run = |name: &str, line: &str| {
        there(region.program(name)).dir(elsewhere.path()).args(line.split(' '))
    };
    let refusal = run("cloudhsm-cli", "key list").fails();
    assert!(refusal.contains("has no sequence"), "{refusal}");

    sign_with_claims(&region, 20);
    assert!(there(region.pkcs11_tool()).arg("--list-objects").text().contains("bundle"));
    let saved = fs::read_dir(elsewhere.file(".local/state/strongroom/sequences"));
    let saved: PathBuf = saved.expect("saved").next().expect("a CA").expect("a name").path();
    let sequence_file =
        |sequence| saved.join(format!("{}.{sequence}", region.variable("CLUSTER_ID")));
    assert!(sequence_file(20).exists());

    there(region.openssl()).args(["dgst", "-sha256", "-sign"]).arg(key).input("data").ok();
    let keytool =
        "-addprovider CloudHSM -storetype CloudHSM -storepass changeit -keystore NONE -list";
    let jar = format!("-J{}", release().join("strongroom-jce.jar").display());
    assert!(run("keytool", keytool).args(["-J-cp", &jar]).text().contains("bundle"));
    run("strongroom", "doctor").ok();
    let attest = "key attest --filter attr.label=bundle attr.class=private-key --path evidence.pem";
    run("cloudhsm-cli", attest).args(["--nonce", "0011223344556677"]).ok();
    run("strongroom", "attest verify evidence.pem --ca client.json").ok();
    let export = region.program("strongroom").args(["audit", "export", "--out"]);
    export.arg(elsewhere.path()).ok();
    run("strongroom", &format!("audit verify {}.audit --ca client.json", region.id_of(0))).ok();

    let owner_key = region.dir().join("customerCA.key");
    there(region.strongroom("renew")).args(["--days", "6000", "--key"]).arg(owner_key).ok();
    let renewed = fs::read_to_string(region.variable("HSM_CA_FILE")).expect("a certificate");
    let end = |pem: &str| program("openssl").args(["x509", "-noout", "-enddate"]).input(pem).text();
    assert_ne!(end(&renewed), end(&ca));
    assert_eq!(end(inline_ca(&file).as_str().expect("PEM")), end(&renewed));
    run("cloudhsm-cli", "key list").ok();

    // As if an earlier process had met a successor.
    fs::write(sequence_file(30), "").expect("a file");
    let refusal = run("cloudhsm-cli", "key list").fails();
    assert!(refusal.contains("its sequence is 20, below the 30"), "{refusal}");
}

#[test]
fn released_clients_accept_a_cluster_certificate_with_claims() {
    let region = Region::up("bundle-released");
    sign_with_claims(&region, 20);
    for version in ["0.1.0", "0.2.0"] {
        let scratch = Scratch::new("released-programs");
        let Some(old) = released_program(version, &scratch) else { return };
        region.program(&old).args(["cloudhsm-cli", "key", "list"]).ok();
    }
}
