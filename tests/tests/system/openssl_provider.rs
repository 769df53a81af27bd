//! OpenSSL's commands with the provider and keys in the HSM.

use std::path::Path;

use strongroom_tests::{
    LocalToken, P256, Program, RSA_2048, Region, TlsServer, Token, USER_PIN, logged_in,
    manual_blocks, on_every_token, program, provider_configuration, release,
};

/// The keys that OpenSSL signs with, and the digest that its commands name for them.
const KINDS: [(&str, &str); 4] = [
    ("rsa", RSA_2048),
    ("ec", P256),
    ("p384", "ec --curve secp384r1"),
    ("brainpool", "ec --curve brainpoolP512r1"),
];

#[test]
fn the_manuals_commands_lead_from_the_installation_to_a_certificate() {
    let region = Region::up("ossl-manual");
    let _ = provider_configuration(region.scratch.path());
    let blocks = manual_blocks("use/openssl.md", "sh");
    // The others need a server or an admin. The test of all pages runs them.
    let mine = blocks
        .iter()
        .filter(|block| !block.contains("server.example") && !block.contains("--username"));
    let script: Vec<String> =
        mine.map(|block| block.replace("strongroom env", "strongroom env --dir region")).collect();
    let path = std::env::var("PATH").expect("a path");
    let output = region
        .program("bash")
        .env("PATH", format!("{}:{path}", release().display()))
        .dir(region.scratch.path())
        .args(["-e", "-u", "-x", "-c", &script.concat()])
        .text();
    assert!(output.contains("Strongroom CloudHSM Provider"), "{output}");
    assert!(output.contains("Verified OK"), "{output}");
}

/// One region for all of it.
#[test]
fn openssls_commands_work_with_keys_in_the_hsm() {
    let region = Region::up("ossl-commands");
    sign_with_ed25519(&region);
    be_an_authority_and_read_mail(&region);
    agree_on_secrets(&region);
    shake_hands_by_rsa(&region);
}

fn signatures_verify_without_the_provider(token: &dyn Token) {
    let data = token.scratch().write("data", vec![7; 100_000]);
    for (label, kind) in KINDS {
        let key = token.key_file(label, kind);
        let openssl = || token.openssl();
        let public = openssl().args(["pkey", "-pubout", "-in"]).arg(&key).ok();
        let public = token.scratch().write("public.pem", public);
        let mut ways: Vec<&[&str]> = vec![&["-sha256"], &["-sha384"], &["-sha3-256"]];
        if label == "rsa" {
            ways.extend::<[&[&str]; 3]>([
                &["-sha256", "-sigopt", "rsa_padding_mode:pss"],
                &["-sha256", "-sigopt", "rsa_padding_mode:pss", "-sigopt", "rsa_pss_saltlen:-1"],
                &["-sha512", "-sigopt", "rsa_padding_mode:pss", "-sigopt", "rsa_pss_saltlen:20"],
            ]);
        }
        for way in ways {
            let signature = token.scratch().file("signature");
            let sign = |program: Program| program.arg("dgst").args(way).arg("-sign").arg(&key);
            sign(openssl()).arg("-out").arg(&signature).arg(&data).ok();
            // Without the provider, and by the provider with the key that signed.
            let check = |program: Program, option: &str, key: &Path| {
                let program = program.arg("dgst").args(way).arg(option).arg(key);
                program.arg("-signature").arg(&signature).arg(&data).text()
            };
            assert!(check(program("openssl"), "-verify", &public).contains("Verified OK"));
            assert!(check(openssl(), "-prverify", &key).contains("Verified OK"), "{way:?}");
        }
        // A digest that was made before.
        let digest = program("openssl").args(["dgst", "-sha256", "-binary"]).arg(&data).ok();
        let digest = token.scratch().write("digest", digest);
        let signature = token.scratch().file("signature");
        let options = ["-pkeyopt", "digest:sha256", "-in"];
        let raw = |program: Program, words: &[&str]| {
            program.arg("pkeyutl").args(words).args(options).arg(&digest)
        };
        raw(openssl(), &["-sign"]).arg("-inkey").arg(&key).arg("-out").arg(&signature).ok();
        raw(program("openssl"), &["-verify", "-pubin"])
            .arg("-inkey")
            .arg(&public)
            .arg("-sigfile")
            .arg(&signature)
            .ok();
    }
    keep_private_keys(token);
}

/// Ed25519 takes no digest, so `dgst` has nothing for it.
fn sign_with_ed25519(region: &Region) {
    let key = region.key_file("ed", "ec --curve ed25519");
    let data = region.scratch.write("data", "data");
    let [public, signature, certificate] =
        ["public.pem", "signature", "ed.crt"].map(|name| region.scratch.file(name));
    region.openssl().args(["pkey", "-pubout", "-in"]).arg(&key).arg("-out").arg(&public).ok();
    let sign = region.openssl().args(["pkeyutl", "-sign", "-rawin", "-inkey"]).arg(&key);
    sign.arg("-in").arg(&data).arg("-out").arg(&signature).ok();
    let verify = program("openssl").args(["pkeyutl", "-verify", "-rawin", "-pubin", "-inkey"]);
    verify.arg(&public).arg("-in").arg(&data).arg("-sigfile").arg(&signature).ok();
    let make = ["req", "-x509", "-new", "-subj", "/CN=ed", "-days", "30", "-out"];
    region.openssl().args(make).arg(&certificate).arg("-key").arg(&key).ok();
    program("openssl").args(["verify", "-CAfile"]).arg(&certificate).arg(&certificate).ok();
}

fn be_an_authority_and_read_mail(region: &Region) {
    let folder = region.scratch.path();
    let (_, _) = (region.key_file("ca", P256), region.key_file("mail", RSA_2048));
    std::fs::create_dir(folder.join("certs")).expect("a folder");
    region.scratch.write("index.txt", "");
    region.scratch.write("serial", "01\n");
    region.scratch.write("message", "for your eyes only\n");
    let openssl = |line: &str| region.openssl().args(line.split(' ')).text();
    region.scratch.write(
        "ca.cnf",
        ".include cloudhsm.cnf\n[default]\n[authority]\ndatabase = index.txt\nserial = serial\n\
         new_certs_dir = certs\ndefault_md = sha256\ndefault_days = 30\npolicy = policy_anything\n",
    );
    openssl("req -x509 -new -key ca.key -subj /CN=ca -days 30 -out ca.crt");
    openssl("req -new -key mail.key -subj /CN=mail -out mail.csr");
    openssl(
        "ca -batch -notext -config ca.cnf -name authority -keyfile ca.key -cert ca.crt -in mail.csr \
         -out mail.crt",
    );
    openssl("x509 -req -in mail.csr -CA ca.crt -CAkey ca.key -CAcreateserial -out other.crt");
    // OpenSSL checks the HSM's results without the provider.
    let alone = |line: &str| program("openssl").dir(folder).args(line.split(' ')).text();
    alone("verify -CAfile ca.crt mail.crt other.crt");
    for padding in ["pkcs1", "pss"] {
        openssl(&format!(
            "cms -sign -nodetach -in message -signer mail.crt -inkey mail.key -keyopt \
             rsa_padding_mode:{padding} -outform PEM -out signed"
        ));
        let output = alone("cms -verify -in signed -inform PEM -CAfile ca.crt");
        assert!(output.contains("for your eyes only"), "{output}");
    }
    for padding in ["pkcs1", "oaep"] {
        alone(&format!(
            "cms -encrypt -aes-256-cbc -in message -outform PEM -out sealed -recip mail.crt -keyopt \
             rsa_padding_mode:{padding}"
        ));
        let output = openssl("cms -decrypt -in sealed -inform PEM -recip mail.crt -inkey mail.key");
        assert!(output.contains("for your eyes only"), "{output}");
    }
}

/// A CloudHSM shows no secret key, but lets its owner take out an extractable one.
fn agree_on_secrets(region: &Region) {
    let folder = region.scratch.path();
    let cli = |line: &str| region.program("cloudhsm-cli").dir(folder).args(line.split(' ')).ok();
    cli(
        "key generate-asymmetric-pair ec --curve prime256v1 --public-label agree --private-label agree \
         --public-attributes verify=true --private-attributes derive=true",
    );
    cli("key generate-file --encoding reference-pem --path agree.key --filter attr.label=agree \
         attr.class=private-key");
    let alone = |line: &str| program("openssl").dir(folder).args(line.split(' ')).ok();
    let openssl = |line: &str| region.openssl().args(line.split(' ')).ok();
    alone("genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-256 -out peer.key");
    alone("pkey -pubout -in peer.key -out peer.pub");
    openssl("pkey -pubout -in agree.key -out agree.pub");
    let secret = openssl("pkeyutl -derive -inkey agree.key -peerkey peer.pub");
    assert_eq!(secret.len(), 32);
    assert_eq!(secret, alone("pkeyutl -derive -inkey peer.key -peerkey agree.pub"));
}

/// TLS 1.2 as old clients have it: the HSM decrypts the premaster secret.
fn shake_hands_by_rsa(region: &Region) {
    let certificate = region.scratch.file("old.crt");
    let make = ["req", "-x509", "-new", "-subj", "/CN=localhost", "-days", "30", "-out"];
    region
        .openssl()
        .args(make)
        .arg(&certificate)
        .arg("-key")
        .arg(region.key_file("old", RSA_2048))
        .ok();
    let server =
        TlsServer::openssl(region.openssl(), &region.scratch.file("old.key"), &certificate);
    let client = ["s_client", "-tls1_2", "-cipher", "AES128-SHA256", "-connect"];
    let address = format!("127.0.0.1:{}", server.port);
    let output = program("openssl").args(client).arg(address).text();
    assert!(output.contains("Cipher is AES128-SHA256"), "{output}");
}

/// The program in the manual, with the key's name in both forms.
#[test]
fn a_program_encrypts_by_aes_gcm_in_the_hsm() {
    let region = Region::up("ossl-gcm");
    let folder = region.scratch.path();
    let source = manual_blocks("use/openssl.md", "c").concat();
    region.scratch.write("gcm.c", source);
    program("cc")
        .dir(folder)
        .args(["-Wall", "-Wextra", "-Werror", "gcm.c", "-o", "gcm", "-lcrypto"])
        .ok();
    let cli = |line: &str| region.program("cloudhsm-cli").args(line.split(' ')).text();
    let made =
        cli("key generate-symmetric aes --label payroll --key-length-bytes 32 --attributes \
                    encrypt=true decrypt=true");
    let reference = made.split('"').find(|word| word.starts_with("0x")).expect("a key-reference");
    let _ = region.openssl();
    let gcm = |key: &str| {
        let program = region.program(&folder.join("gcm").display().to_string());
        program.env("OPENSSL_CONF", folder.join("cloudhsm.cnf")).arg(key)
    };
    for key in ["pkcs11:object=payroll;type=secret-key", reference] {
        assert_eq!(gcm(key).text(), "a message\n");
    }
    let output = gcm("pkcs11:object=nobody").fails();
    assert!(output.contains("no such AES key"), "{output}");
}

#[test]
fn a_local_token_agrees_on_secrets_and_is_named_by_uris() {
    let token = LocalToken::initialised("ossl-token");
    let make = ["--keypairgen", "--key-type", "EC:prime256v1", "--id", "0a", "--label", "a key"];
    token.logged_in().args(make).args(["--usage-sign", "--usage-derive"]).ok();
    let folder = token.scratch.path();
    let configuration = provider_configuration(folder);
    let openssl = || token.program("openssl").env("OPENSSL_CONF", &configuration).dir(folder);
    let uri = "pkcs11:token=ossl-token;object=a%20key;id=%0A;type=private";
    let with_pin = format!("{uri}?pin-value={USER_PIN}");

    program("openssl")
        .dir(folder)
        .args([
            "genpkey",
            "-algorithm",
            "EC",
            "-pkeyopt",
            "ec_paramgen_curve:P-256",
            "-out",
            "b.key",
        ])
        .ok();
    let public = |program: Program, key: &str, out: &str| {
        program.args(["pkey", "-pubout", "-in", key, "-out", out]).ok();
    };
    public(openssl(), &with_pin, "a.pub");
    public(program("openssl").dir(folder), "b.key", "b.pub");
    let derive = |program: Program, key: &str, peer: &str| {
        program.args(["pkeyutl", "-derive", "-inkey", key, "-peerkey", peer]).ok()
    };
    let ours = derive(openssl().env("CLOUDHSM_PIN", USER_PIN), uri, "b.pub");
    assert_eq!(ours.len(), 32);
    assert_eq!(ours, derive(program("openssl").dir(folder), "b.key", "a.pub"));

    let output = openssl().args(["pkey", "-pubout", "-in", "pkcs11:object=other"]).fails();
    assert!(output.contains("no such object"), "{output}");
}

#[test]
fn failed_uri_search_is_no_empty_result() {
    let token = LocalToken::initialised("ossl-failed-search");
    let list = || token.openssl().args(["storeutl", "-noout", "pkcs11:"]);
    assert_eq!(list().text(), "Total found: 0\n");
    let output = list().env("CLOUDHSM_PIN", token.wrong_pin()).fails();
    assert!(output.contains("the HSM refuses the login"), "{output}");
}

#[test]
fn uri_search_skips_objects_that_are_deleted_meanwhile() {
    let region = Region::up("ossl-deleted");
    region.key_file("kept", P256);
    let module = logged_in(&region.patient_config(), region.pin());
    let session = module.session().expect("a session");
    let new_key = || module.aes_key(session, true).expect("a key");
    // These lengthen the time between the search and the reading of the newest key.
    for _ in 0..100 {
        new_key();
    }
    let list = || region.openssl().args(["storeutl", "-noout", "pkcs11:"]);
    let expected = list().text();
    assert!(expected.contains("Pkey"), "{expected}");
    let listings = [(); 10].map(|()| list());
    let reader = std::thread::spawn(|| listings.map(Program::text));
    let mut newest = new_key();
    while !reader.is_finished() {
        module.destroy(session, std::mem::replace(&mut newest, new_key())).expect("a deletion");
    }
    for output in reader.join().expect("each listing succeeds") {
        assert_eq!(output, expected);
    }
}

#[test]
fn random_numbers_are_the_hsms_where_the_configuration_says_so() {
    let region = Region::up("ossl-random");
    let blocks = manual_blocks("use/openssl.md", "ini");
    let text = blocks.iter().find(|block| block.contains("random =")).expect("a block");
    let configuration =
        region.scratch.write("random.cnf", format!(".include cloudhsm.cnf\n{text}"));
    let random = || {
        let openssl = region.openssl().env("OPENSSL_CONF", &configuration);
        openssl.args(["rand", "2000000"])
    };
    let bytes = random().ok();
    assert_eq!(bytes.len(), 2_000_000);
    assert!(bytes.chunks(1000).all(|part| part.iter().any(|byte| *byte != part[0])));
    region.strongroom("down").ok();
    let output = random().fails();
    assert!(output.contains("no connection to the HSM"), "{output}");
    region.start();
}

fn keep_private_keys(token: &dyn Token) {
    for (label, _) in KINDS {
        let key = token.scratch().file(&format!("{label}.key"));
        let out = token.scratch().file("out.pem");
        token.openssl().args(["pkey", "-in"]).arg(&key).arg("-out").arg(&out).fails();
        let written = std::fs::read_to_string(&out).unwrap_or_default();
        assert!(!written.contains("PRIVATE"), "{written}");
    }
}

#[test]
fn a_key_file_of_another_cluster_is_told_from_one_of_this() {
    let (region, other) = (Region::up("ossl-here"), Region::up("ossl-there"));
    // Both clusters number their keys alike.
    let (here, there) = (region.key_file("one", P256), other.key_file("one", P256));
    let data = region.scratch.write("data", "data");
    let sign = |key: &Path| region.openssl().args(["dgst", "-sha256", "-sign"]).arg(key).arg(&data);
    sign(&here).ok();
    let output = sign(&there).fails();
    assert!(output.contains("does not match the key file"), "{output}");
}

on_every_token!(
    a_wrong_pin_does_not_lock_the_user_out,
    signatures_verify_without_the_provider,
    an_errors_reason_says_what_to_look_for
);

fn a_wrong_pin_does_not_lock_the_user_out(token: &dyn Token) {
    let key = token.key_file("tls", P256);
    let certificate = token.scratch().file("tls.pem");
    let make = ["req", "-x509", "-new", "-subj", "/CN=localhost", "-days", "30", "-out"];
    token.openssl().args(make).arg(&certificate).arg("-key").arg(&key).ok();
    // OpenSSL asks a store until it hears that nothing more comes: a wrong PIN is one guess, and an end.
    let pin = token.wrong_pin().replace('#', "%23");
    let sign = |key: &str| token.openssl().args(["dgst", "-sha256", "-sign", key, "tls.pem"]);
    sign(&format!("pkcs11:object=tls;type=private?pin-value={pin}")).fails();
    if token.is_cloudhsm() {
        // No password can be one of these, so they are no guesses.
        for (pin, cause) in
            [(format!("{}\r", token.pin()), "Windows"), ("password".into(), "user:password")]
        {
            for _ in 0..5 {
                let output = sign("tls.key").env("CLOUDHSM_PIN", &pin).fails();
                assert!(output.contains(cause), "{output}");
            }
        }
    }
    let wrong = token.openssl().env("CLOUDHSM_PIN", token.wrong_pin());
    let server = TlsServer::openssl(wrong, &key, &certificate);
    for _ in 0..8 {
        assert!(!server.shakes_hands());
    }
    drop(server);
    let right = TlsServer::openssl(token.openssl(), &key, &certificate);
    assert!(right.shakes_hands());
}

/// As the manual had it with version 0.1.0: the provider comes before OpenSSL's own.
#[test]
fn the_first_releases_configuration_works() {
    let region = Region::up("ossl-released");
    let key = region.key_file("one", P256);
    let configuration = region.scratch.write(
        "released.cnf",
        format!(
            ".include /etc/ssl/openssl.cnf\n[default]\nopenssl_conf = cloudhsm_init\n\
             [cloudhsm_init]\nproviders = cloudhsm_providers\nalg_section = cloudhsm_algorithms\n\
             [cloudhsm_providers]\ndefault = cloudhsm_default\ncloudhsm = cloudhsm_hsm\n\
             [cloudhsm_default]\nactivate = 1\n\
             [cloudhsm_hsm]\nmodule = {}/cloudhsm.so\nactivate = 1\n\
             [cloudhsm_algorithms]\ndefault_properties = ?provider=default\n",
            release().display()
        ),
    );
    let certificate = region.scratch.file("one.crt");
    let openssl = || region.openssl().env("OPENSSL_CONF", &configuration);
    let make = ["req", "-x509", "-new", "-subj", "/CN=localhost", "-days", "30", "-out"];
    openssl().args(make).arg(&certificate).arg("-key").arg(&key).ok();
    program("openssl").args(["verify", "-CAfile"]).arg(&certificate).arg(&certificate).ok();
    assert!(TlsServer::openssl(openssl(), &key, &certificate).shakes_hands());
}

#[test]
fn a_server_starts_without_an_hsm_and_serves_when_there_is_one() {
    let region = Region::cluster("ossl-early", 3);
    let key = region.key_file("tls", P256);
    let certificate = region.scratch.file("tls.crt");
    let make = ["req", "-x509", "-new", "-subj", "/CN=localhost", "-days", "30", "-out"];
    region.openssl().args(make).arg(&certificate).arg("-key").arg(&key).ok();
    region.strongroom("down").ok();
    let output = region.openssl().args(["dgst", "-sha256", "-sign", "tls.key", "tls.crt"]).fails();
    assert!(output.contains(":no HSM answers:"), "{output}");
    let server = TlsServer::openssl(region.openssl(), &key, &certificate);
    assert!(!server.shakes_hands());
    region.start();
    assert!(server.shakes_hands());
}

/// Many programs print the reason of an error and nothing else.
fn an_errors_reason_says_what_to_look_for(token: &dyn Token) {
    let key = token.key_file("one", P256);
    let data = token.scratch().write("data", "data");
    let reason = |change: &dyn Fn(Program) -> Program| {
        let sign = change(token.openssl().args(["dgst", "-sha256", "-sign"]).arg(&key)).arg(&data);
        let output = sign.fails();
        let error = output.lines().find(|line| line.contains(":strongroom:")).expect(&output);
        // Thread, "error", number, library, function, reason, file, line, words.
        error.split(':').nth(5).expect(&output).to_owned()
    };
    let wrong_pin = token.wrong_pin();
    let is = |words: &str, change: &dyn Fn(Program) -> Program| assert_eq!(reason(change), words);
    is("the HSM refuses the login, check CLOUDHSM_PIN", &|it| it.env("CLOUDHSM_PIN", &wrong_pin));
    is("nobody is logged in to the HSM, set CLOUDHSM_PIN", &|it| it.without("CLOUDHSM_PIN"));
    is("the configuration of the HSM's client can't be used, see STRONGROOM_CONFIG", &|it| {
        it.env("STRONGROOM_CONFIG", "/nowhere/client.json")
    });
    token.tool().args(["--delete-object", "--type", "privkey", "--label", "one"]).ok();
    is("the HSM has no such key, or it is another user's", &|it| it);
}
