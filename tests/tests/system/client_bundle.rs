//! A self-contained `client.json`, with the CA inside, under real clients. `servers/successor.py` has its sequence.

use std::fs;
use std::path::Path;

use serde_json::{Value, json};
use strongroom_tests::{P256, Program, Region, Scratch, Token as _, program, release};

fn inline_ca(file: &Path) -> Value {
    let config: Value = serde_json::from_slice(&fs::read(file).expect("a file")).expect("JSON");
    config["clusters"][0]["cluster"]["hsm_ca"].clone()
}

#[test]
fn a_self_contained_client_json_serves_each_client() {
    let (region, elsewhere) = (Region::up("bundle"), Scratch::new("bundle-client"));
    let key = region.key_file("bundle", P256);
    let ca = fs::read_to_string(region.variable("HSM_CA_FILE")).expect("a certificate");
    let cluster = json!({ "hsm_ca": ca, "servers": [{ "hostname": region.address }] });
    let config = json!({ "clusters": [{ "cluster": cluster }] });
    let file = elsewhere.write("client.json", config.to_string());
    let there =
        |program: Program| program.without("STRONGROOM_DIR").env("STRONGROOM_CONFIG", &file);
    let run = |name: &str, line: &str| {
        there(region.program(name)).dir(elsewhere.path()).args(line.split(' '))
    };
    assert!(there(region.pkcs11_tool()).arg("--list-objects").text().contains("bundle"));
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
    there(region.strongroom("renew")).args(["--days", "36525", "--key"]).arg(owner_key).ok();
    let renewed = fs::read_to_string(region.variable("HSM_CA_FILE")).expect("a certificate");
    let end = |pem: &str| program("openssl").args(["x509", "-noout", "-enddate"]).input(pem).text();
    assert_ne!(end(&renewed), end(&ca));
    assert_eq!(end(inline_ca(&file).as_str().expect("PEM")), end(&renewed));
    run("cloudhsm-cli", "key list").ok();
}
