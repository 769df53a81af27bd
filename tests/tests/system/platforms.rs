//! Machines that differ from ours: a second smart card, S3 behind a private CA.

use std::net::TcpStream;
use std::process::Stdio;

use strongroom_tests::{
    ByHand, Region, compile_module, debian_file, free_port, moto_server, program, program_at,
    wait_until,
};

#[test]
fn a_token_seals_although_another_reader_holds_an_unknown_card() {
    let region = Region::up("unknown-card");
    let scratch = &region.scratch;
    let softhsm2 = debian_file("/usr/lib/softhsm/libsofthsm2.so");
    std::fs::create_dir(scratch.file("tokens")).expect("a directory");
    let conf = scratch
        .write("conf", format!("directories.tokendir = {}", scratch.file("tokens").display()));
    let pin = scratch.write("pin", "123456");
    program("chmod").arg("600").arg(&pin).ok();
    for line in [
        "--init-token --label root --so-pin 12345678",
        "--login --login-type so --so-pin 12345678 --init-pin --new-pin 123456",
        "--login --pin 123456 --keypairgen --key-type rsa:2048 --label seal --usage-decrypt",
    ] {
        let tool = program("pkcs11-tool").arg("--module").arg(&softhsm2);
        tool.args(line.split(' ')).env("SOFTHSM2_CONF", &conf).ok();
    }
    let uri = format!(
        "pkcs11:token=root;object=seal?module-path={}&pin-source={}&x-env=SOFTHSM2_CONF={}&x-env=WRAPPED_MODULE={}",
        compile_module("unknown_card", scratch).display(),
        pin.display(),
        conf.display(),
        softhsm2.display()
    );
    region.strongroom("down").ok();
    region.strongroom("up").args(["--seal", &uri]).ok();
    assert_eq!(region.hsms()[0]["seal"], "pkcs11");

    // Without its token, the HSM would not start again.
    let process = region.hsms()[0]["process-id"].clone();
    std::fs::rename(scratch.file("tokens"), scratch.file("unplugged")).expect("the token");
    region.strongroom("upgrade").fails();
    assert!(process.is_number() && region.hsms()[0]["process-id"] == process);
    std::fs::rename(scratch.file("unplugged"), scratch.file("tokens")).expect("the token");
    region.strongroom("upgrade").ok();
    assert_ne!(region.hsms()[0]["process-id"], process);
}

#[test]
#[ignore = "an extended test: cargo xtask test --extended"]
fn s3_over_https_takes_key_endpoint_and_ca_from_a_profile() {
    let region = Region::up("s3-profile");
    let scratch = &region.scratch;
    let request = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 2";
    for line in [
        format!("{request} -subj /CN=ca -keyout ca.key -out ca.crt"),
        format!(
            "{request} -subj /CN=s3 -keyout s3.key -out s3.crt -CA ca.crt -CAkey ca.key \
             -addext basicConstraints=CA:FALSE -addext subjectAltName=IP:127.0.0.1"
        ),
    ] {
        program("openssl").args(line.split(' ')).dir(scratch.path()).ok();
    }
    let port = free_port();
    let server = program_at(&moto_server())
        .args(["-H", "127.0.0.1", "-p", &port.to_string(), "-c", "s3.crt", "-k", "s3.key"])
        .dir(scratch.path());
    let server = server.into_command().stdout(Stdio::null()).stderr(Stdio::null()).spawn();
    let mut server = ByHand(server.expect("moto"));
    wait_until("moto listens", || {
        assert!(server.0.try_wait().expect("its state").is_none(), "moto has ended");
        TcpStream::connect(("127.0.0.1", port)).is_ok()
    });
    let endpoint = format!("https://127.0.0.1:{port}");
    let curl = || {
        let curl = program("curl").args(["-sSf", "--noproxy", "*", "--cacert", "ca.crt"]);
        curl.arg(format!("{endpoint}/logs")).dir(scratch.path())
    };
    curl().args(["-X", "PUT"]).ok();

    let profile = format!(
        "[profile hsm]\nendpoint_url = {endpoint}\naws_access_key_id = AKIA\naws_secret_access_key = secret\n"
    );
    let config = scratch.write("aws-config", profile);
    let export = || {
        program("strongroom")
            .args(["audit", "export", "--archive", "s3://logs/hsm", "--ca"])
            .arg(region.dir().join("customerCA.crt"))
            .env("STRONGROOM_CONFIG", region.dir().join("client.json"))
            .env("CLOUDHSM_ROLE", "admin")
            .env("CLOUDHSM_PIN", format!("admin:{}", region.admin_password()))
            .env("AWS_CONFIG_FILE", &config)
            .env("AWS_PROFILE", "hsm")
            .env("AWS_EC2_METADATA_DISABLED", "true")
            // Nothing listens there.
            .env("https_proxy", format!("http://127.0.0.1:{}", free_port()))
            .env("no_proxy", "other.example")
            .without("AWS_CA_BUNDLE")
    };
    assert!(export().fails().contains("certificate"));
    export().env("AWS_CA_BUNDLE", scratch.file("ca.crt")).ok();
    assert!(curl().text().contains("<Key>hsm/"));
}
