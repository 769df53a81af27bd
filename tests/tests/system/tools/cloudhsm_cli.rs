//! `cloudhsm-cli`: the commands on keys and signatures.

use serde_json::Value;
use strongroom_tests::{Program, Region, message, program};

use super::coverage::Typed;
use super::shape::assert_shape;
use super::{approvals, governing};
use crate::auth::Interactive;
use crate::cli::calling::User;

static TYPED: Typed = Typed::none();
/// Commands that other tests run, because they need two clusters, a second factor, or a session that goes on.
const ELSEWHERE: [(&str, &str); 19] = [
    ("user issuer set", "system/auth/workload_programs.rs"),
    ("user issuer list", "system/auth/workload_programs.rs"),
    ("user issuer remove", "system/auth/workload_programs.rs"),
    ("user binding add", "system/auth/workload_programs.rs"),
    ("user binding list", "system/auth/workload_programs.rs"),
    ("user binding remove", "system/auth/workload_programs.rs"),
    ("user set-cap", "../clients/servers/neighbours.py"),
    ("user unlock", "../clients/servers/dual_control.py"),
    ("user disable-password", "system/auth/workload_programs.rs"),
    ("key derive bip32", "../clients/manual/pages/wallets.sh"),
    ("key import xpub", "../clients/manual/pages/wallets.sh"),
    ("crypto sign schnorr", "system/wallets.rs"),
    ("crypto verify schnorr", "system/wallets.rs"),
    ("key attest", "../clients/manual/pages/attestation.sh"),
    ("cluster join approve", "system/cluster_joining.rs"),
    ("key replicate", "../clients/control/clones.py"),
    ("login mfa-token-sign", "system/auth/mfa.rs"),
    ("user change-mfa token-sign", "system/auth/mfa.rs"),
    ("user replicate", "../clients/control/clones.py"),
];

/// A crypto user's or an admin's commands on one cluster.
pub(crate) struct Cli<'a> {
    pub(crate) region: &'a Region,
    pub(crate) role: &'static str,
    pub(crate) pin: String,
}

impl Cli<'_> {
    pub(crate) fn program(&self, line: &str) -> Program {
        TYPED.note(line);
        // Quotes keep blanks together, as in a shell.
        let words = line.split('\'').enumerate().flat_map(|(number, part)| match number % 2 {
            0 => part.split_whitespace().map(str::to_owned).collect::<Vec<_>>(),
            _ => vec![part.to_owned()],
        });
        self.region
            .program("cloudhsm-cli")
            .env("CLOUDHSM_ROLE", self.role)
            .env("CLOUDHSM_PIN", &self.pin)
            .args(words)
    }

    /// An interactive session of this user.
    pub(crate) fn session(&self) -> Interactive {
        let (name, password) = self.pin.split_once(':').expect("user:password");
        Interactive::begin(self.region, &User::new(name, self.role, password))
    }

    /// The data of a command that succeeds.
    pub(crate) fn run(&self, line: &str) -> Value {
        let output: Value = serde_json::from_slice(&self.program(line).ok()).expect("JSON");
        assert_eq!(output["error_code"], 0, "{line}: {output:#}");
        output["data"].clone()
    }

    /// A failed command's message.
    pub(crate) fn fails(&self, line: &str) -> String {
        let output = self.program(line).output();
        assert_eq!(output.status.code(), Some(1), "{line}");
        let output: Value = serde_json::from_slice(&output.stdout).expect("JSON");
        assert_eq!(output["error_code"], 1, "{line}: {output:#}");
        output["data"].as_str().expect("a message").to_owned()
    }
}

#[test]
fn each_command_prints_what_the_guide_shows() {
    let region = Region::cluster("tools-cli", 3);
    let user =
        Cli { region: &region, role: "crypto-user", pin: region.variable("CLOUDHSM_PIN").into() };
    let admin =
        Cli { region: &region, role: "admin", pin: format!("admin:{}", region.admin_password()) };
    ml_dsa(&user);
    ed25519(&user);
    rsa_and_ecdsa(&user);
    import(&user);
    attributes(&user, &admin);
    wrapping(&user);
    rules(&user);
    users_and_hsms(&user, &admin);
    governing::users(&user, &admin);
    governing::deletions(&user, &admin);
    governing::quorum(&user, &admin);
    approvals::tokens_and_requests(&user, &admin);
    governing::cluster(&admin);
    TYPED.is_all_of("cloudhsm-cli-commands.md", "## ", &ELSEWHERE);
}

/// Features that CloudHSM lacks: policies, tags and versions.
fn rules(user: &Cli) {
    user.run(
        "key generate-symmetric aes --label ruled --key-length-bytes 16 --attributes wrap=true \
         encrypt=true",
    );
    let only = "--filter attr.label=ruled";
    let done = user.run(&format!(
        "key set-policy {only} --mechanisms CKM_AES_KEY_WRAP CKM_AES_GCM --not-before 2026-01-31 \
         --expires 2400-01-31T12:00:00Z --client-networks 127.0.0.0/8 --max-uses 2 --max-rate 10/1h"
    ));
    assert_shape(&done, r#"{"message": "Key policy set successfully"}"#);
    user.run(&format!("key tag {only} --tags env=prod 'team=the treasury' old="));
    user.run(&format!("key untag {only} --tag-names old"));
    user.run(&format!("key set-rotation {only} --every 90d"));
    let wrap = "--payload-filter attr.label=ruled --wrapping-filter attr.label=ruled";
    let gcm = user.fails(&format!("key wrap aes-zero-pad {wrap}"));
    assert!(gcm.contains("policy does not name this mechanism"), "{gcm}");
    let rotated = user.run(&format!("key rotate {only}"));
    assert_eq!(rotated["message"], "Successfully rotated key");
    let found = user.run("key list --verbose --filter tag.env=prod");
    assert_eq!(found["total_key_count"], 1, "{found:#}");
    let key = &found["matched_keys"][0];
    assert_eq!(*key, rotated["key"]);
    // The new version does not inherit the old one's expiry.
    assert_shape(
        &key["policy"],
        r#"{
          "mechanisms": ["CKM_AES_GCM", "CKM_AES_KEY_WRAP"],
          "not-before": "2026-01-31T00:00:00Z", "client-networks": ["127.0.0.0/8"],
          "max-uses": 2, "uses-taken": 0, "max-rate": "10/1h"
        }"#,
    );
    assert_eq!(key["tags"]["team"], "the treasury");
    assert_eq!(key["version"]["number"], 2);
    assert_eq!(key["rotation"]["every"], "90d");
    let all = user.run("key list --filter attr.label=ruled version=all");
    assert_eq!(all["total_key_count"], 2);
    user.run("key delete --filter attr.label=ruled version=1");
    user.run(&format!("key delete {only}"));
}

/// CloudHSM User Guide, "Generate an asymmetric ML-DSA key pair", "Sign with ML-DSA".
fn ml_dsa(user: &Cli) {
    let pair = user.run(
        "key generate-asymmetric-pair ml-dsa --mldsa-algorithm ML-DSA-65 --public-label ml-public \
         --private-label ml-private --public-attributes verify=true --private-attributes sign=true",
    );
    let key = |class: &str, sensitive: bool, sign: bool, length: u32, owner: &str| {
        format!(
            r#"{{
            "key-reference": "<reference>",
            "key-info": {{
              "key-owners": [{{"username": "{owner}", "key-coverage": "full"}}],
              "shared-users": [],
              "key-quorum-values": {{"manage-key-quorum-value": 0, "use-key-quorum-value": 0}},
              "cluster-coverage": "full"
            }},
            "attributes": {{
              "key-type": "ml-dsa", "label": "ml-{}", "id": "",
              "class": "{class}", "encrypt": false, "decrypt": false, "token": true,
              "always-sensitive": {sensitive}, "derive": false, "destroyable": true,
              "extractable": true, "local": true, "modifiable": true, "never-extractable": false,
              "private": true, "mldsa-algorithm": "ML-DSA-65", "sensitive": {sensitive},
              "sign": {sign}, "trusted": false, "unwrap": false, "verify": {}, "wrap": false,
              "wrap-with-trusted": false, "key-length-bytes": {length}
            }}
          }}"#,
            class.trim_end_matches("-key"),
            class == "public-key"
        )
    };
    let owner = user.pin.split(':').next().expect("a name");
    assert_shape(
        &pair,
        &format!(
            r#"{{"public_key": {}, "private_key": {}}}"#,
            key("public-key", false, false, 1952, owner),
            key("private-key", true, true, 4032, owner)
        ),
    );
    let filter = "--hash-function shake256 --key-filter attr.label=ml";
    let signed = user.run(&format!("crypto sign ml-dsa {filter}-private --data YWJjMTIz"));
    assert_shape(&signed, r#"{"key-reference": "<reference>", "signature": "<base64>"}"#);
    let signature = signed["signature"].as_str().expect("Base64");
    let verify = format!("crypto verify ml-dsa {filter}-public --signature {signature}");
    let verified = user.run(&format!("{verify} --data YWJjMTIz --data-type raw"));
    assert_shape(&verified, r#"{"message": "Signature verified successfully"}"#);
    assert_eq!(user.fails(&format!("{verify} --data YWJj")), "Signature verification failed");

    // Sign a mu that was made elsewhere.
    let mu = "A".repeat(86) + "==";
    let signed = user
        .run(&format!("crypto sign ml-dsa {filter}-private --data-type external-mu --data {mu}"));
    let signature = signed["signature"].as_str().expect("Base64");
    user.run(&format!(
        "crypto verify ml-dsa {filter}-public --data-type external-mu --data {mu} --signature \
         {signature}"
    ));
    let found = user.run("key list --filter attr.mldsa-algorithm=ML-DSA-65 --verbose");
    assert_eq!(found["total_key_count"], 2);
}

fn ed25519(user: &Cli) {
    let pair = user.run(
        "key generate-asymmetric-pair ec --curve ed25519 --public-label ed-public --private-label \
         ed-private --public-attributes verify=true --private-attributes sign=true",
    );
    for (half, length) in [("public_key", 32), ("private_key", 48)] {
        let attributes = &pair[half]["attributes"];
        assert_eq!(attributes["key-type"], "ec");
        assert_eq!(attributes["curve"], "ed25519");
        assert_eq!(attributes["key-length-bytes"], length);
    }
    let scratch = &user.region.scratch;
    let data = scratch.write("ed-data", "signed with Ed25519");
    let (public, signature) = (scratch.file("ed-public.pem"), scratch.file("ed-signature"));
    let file = user.run(&format!(
        "key generate-file --encoding pem --path {} --filter attr.label=ed-private",
        public.display()
    ));
    assert_shape(&file, r#"{"message": "Successfully generated key file"}"#);
    let signed = user.run(&format!(
        "crypto sign ed25519 --key-filter attr.label=ed-private --data-path {}",
        data.display()
    ));
    let given = signed["signature"].as_str().expect("Base64");
    let bytes = program("openssl").args(["base64", "-d", "-A"]).input(given).ok();
    std::fs::write(&signature, bytes).expect("a scratch file");
    program("openssl")
        .args(["pkeyutl", "-verify", "-rawin", "-pubin", "-inkey"])
        .arg(&public)
        .arg("-in")
        .arg(&data)
        .arg("-sigfile")
        .arg(&signature)
        .ok();
    user.run(&format!(
        "crypto verify ed25519 --key-filter attr.label=ed-public --data-path {} --signature-path {}",
        data.display(),
        signature.display()
    ));

    let hashed = "--hash-function sha512 --data YWJjMTIz";
    let signed =
        user.run(&format!("crypto sign ed25519ph --key-filter attr.label=ed-private {hashed}"));
    let given = signed["signature"].as_str().expect("Base64");
    let verify = format!("crypto verify ed25519ph --key-filter attr.label=ed-public {hashed}");
    user.run(&format!("{verify} --signature {given}"));
    let verify = "crypto verify ed25519 --key-filter attr.label=ed-public --data YWJjMTIz";
    let other = user.fails(&format!("{verify} --signature {given}"));
    assert_eq!(other, "Signature verification failed", "Ed25519ph is not Ed25519");
    let other = user.fails(
        "crypto sign ed25519ph --key-filter attr.label=ed-private --hash-function sha256 --data YWJj",
    );
    assert!(other.contains("sha512"), "{other}");
}

/// CloudHSM User Guide, "Generate a signature with …", "Verify a signature signed with …".
fn rsa_and_ecdsa(user: &Cli) {
    for (mechanism, label) in [
        ("ecdsa", "example-p-256"),
        ("rsa-pkcs", "example-rsa-2048"),
        ("rsa-pkcs-pss --mgf mgf1-sha256 --salt-length 10", "example-rsa-2048"),
    ] {
        let data = "--hash-function sha256 --data YWJjMTIz";
        let key = |class: &str| format!("--key-filter attr.label={label} attr.class={class}-key");
        let signed = user.run(&format!("crypto sign {mechanism} {data} {}", key("private")));
        assert_shape(&signed, r#"{"key-reference": "<reference>", "signature": "<base64>"}"#);
        let signature = signed["signature"].as_str().expect("Base64");
        let verified = user.run(&format!(
            "crypto verify {mechanism} {data} {} --signature {signature}",
            key("public")
        ));
        assert_shape(&verified, r#"{"message": "Signature verified successfully"}"#);
    }
}

/// CloudHSM User Guide, "Import a PEM format key".
fn import(user: &Cli) {
    let scratch = &user.region.scratch;
    for (class, options, end) in [
        (
            "rsa-public",
            "-algorithm RSA -pkeyopt rsa_keygen_bits:2048",
            r#""key-length-bytes": 512, "public-exponent": "0x010001", "modulus": "<hex>",
               "modulus-size-bits": 2048"#,
        ),
        (
            "ec-public",
            "-algorithm EC -pkeyopt ec_paramgen_curve:P-256",
            r#""key-length-bytes": 65, "ec-point": "<hex>", "curve": "secp256r1""#,
        ),
    ] {
        let (private, public) = (scratch.file("import.pem"), scratch.file("import.pub"));
        let options = options.split(' ');
        program("openssl").arg("genpkey").args(options).arg("-out").arg(&private).ok();
        let to_public = ["pkey", "-pubout", "-in"];
        program("openssl").args(to_public).arg(&private).arg("-out").arg(&public).ok();
        let line = format!(
            "key import pem --path {} --label imported-{class} --key-type-class {class} \
             --attributes verify=true",
            public.display()
        );
        let imported = user.run(&line);
        let attributes = &imported["key"]["attributes"];
        assert_eq!(imported["message"], "Successfully imported key");
        let key_type = class.trim_end_matches("-public");
        assert_shape(
            attributes,
            &format!(
                r#"{{
              "key-type": "{key_type}", "label": "imported-{class}", "id": "",
              "check-value": "<hex>", "class": "public-key", "encrypt": false, "decrypt": false,
              "token": true, "always-sensitive": false, "derive": false, "destroyable": true,
              "extractable": true, "local": false, "modifiable": true, "never-extractable": false,
              "private": true, "sensitive": false, "sign": false, "trusted": false,
              "unwrap": false, "verify": true, "wrap": false, "wrap-with-trusted": false, {end}
            }}"#
            ),
        );
        // The imported key verifies another's signature.
        let data = scratch.write("import-data", "signed elsewhere");
        let signature = scratch.file("import-signature");
        program("openssl")
            .args(["dgst", "-sha256", "-sign"])
            .arg(&private)
            .arg("-out")
            .arg(&signature)
            .arg(&data)
            .ok();
        if key_type == "rsa" {
            user.run(&format!(
                "crypto verify rsa-pkcs --hash-function sha256 --key-filter \
                 attr.label=imported-{class} --data-path {} --signature-path {}",
                data.display(),
                signature.display()
            ));
        }
        let wrong = match class {
            "rsa-public" => line.replace("--key-type-class rsa", "--key-type-class ec"),
            _ => line.replace("--key-type-class ec", "--key-type-class rsa"),
        };
        assert!(user.fails(&wrong).contains("--key-type-class"));
        let private = line.replace("import.pub", "import.pem");
        let refused = user.fails(&private);
        assert!(refused.contains(message("NO_PUBLIC_KEY")), "{refused}");
    }
}

/// CloudHSM User Guide, "Set the attributes of keys".
fn attributes(user: &Cli, admin: &Cli) {
    user.run(
        "key generate-symmetric aes --label changing --key-length-bytes 32 --attributes wrap=true \
         unwrap=true",
    );
    let filter = "--filter attr.label=changing";
    for (name, value) in [
        ("encrypt", "true"),
        ("id", "0x0a0b"),
        ("derive", "true"),
        ("wrap-template", "'wrap-with-trusted=false'"),
        ("unwrap-template", "'sign=false extractable=false'"),
    ] {
        let set = user.run(&format!("key set-attribute {filter} --name {name} --value {value}"));
        assert_shape(&set, r#"{"message": "Attribute set successfully"}"#);
    }
    let shown = user.run(&format!("key list {filter} --verbose"));
    let shown = &shown["matched_keys"][0]["attributes"];
    assert_eq!(shown["encrypt"], true);
    assert_eq!(shown["id"], "0x0a0b");
    assert_eq!(shown["derive"], true);

    let trusted = format!("key set-attribute {filter} --name trusted --value true");
    user.fails(&trusted);
    assert_shape(&admin.run(&trusted), r#"{"message": "Attribute set successfully"}"#);
    let shown = user.run("key list --filter attr.trusted=true --verbose");
    assert_eq!(shown["matched_keys"][0]["attributes"]["label"], "changing");

    for (name, value, says) in [
        ("local", "false", "CKA_LOCAL"),
        ("colour", "red", "Unknown key attribute"),
        ("sign", "maybe", "not true or false"),
    ] {
        let output =
            user.fails(&format!("key set-attribute {filter} --name {name} --value {value}"));
        assert!(output.contains(says), "{output}");
    }
}

/// CloudHSM User Guide, "Wrap a key", "Unwrap a key".
fn wrapping(user: &Cli) {
    let scratch = &user.region.scratch;
    user.run(
        "key generate-symmetric aes --label wrapper --key-length-bytes 32 --attributes wrap=true \
         unwrap=true",
    );
    user.run(
        "key generate-asymmetric-pair rsa --modulus-size-bits 2048 --public-exponent 65537 \
         --public-label rsa-wrapper --private-label rsa-unwrapper --public-attributes wrap=true \
         --private-attributes unwrap=true",
    );
    user.run("key generate-symmetric aes --label payload --key-length-bytes 32");
    let payload = user.run("key list --filter attr.label=payload --verbose");
    let value = payload["matched_keys"][0]["attributes"]["check-value"].clone();
    let gcm = "--tag-length-bits 128 --aad 0x1234";
    let oaep = "--hash-function sha256 --mgf mgf1-sha256";
    for (number, (mechanism, parameters, wrapper, unwrapper)) in [
        ("aes-gcm", gcm, "wrapper", "wrapper"),
        ("cloudhsm-aes-gcm", gcm, "wrapper", "wrapper"),
        ("aes-no-pad", "", "wrapper", "wrapper"),
        ("aes-pkcs5-pad", "", "wrapper", "wrapper"),
        ("aes-zero-pad", "", "wrapper", "wrapper"),
        ("rsa-aes", oaep, "rsa-wrapper", "rsa-unwrapper"),
        ("rsa-oaep", oaep, "rsa-wrapper", "rsa-unwrapper"),
        ("rsa-pkcs", "", "rsa-wrapper", "rsa-unwrapper"),
    ]
    .into_iter()
    .enumerate()
    {
        let wrap = format!(
            "key wrap {mechanism} {parameters} --payload-filter attr.label=payload \
             --wrapping-filter attr.label={wrapper}"
        );
        let wrapped = user.run(&wrap);
        let iv = if mechanism == "aes-gcm" { r#""iv": "<hex>","# } else { "" };
        let head =
            r#""payload_key_reference": "<reference>", "wrapping_key_reference": "<reference>""#;
        assert_shape(&wrapped, &format!(r#"{{{head}, {iv} "wrapped_key_data": "<base64>"}}"#));
        let iv = wrapped["iv"].as_str().map(|iv| format!("--iv {iv}")).unwrap_or_default();
        let unwrap = format!(
            "key unwrap {mechanism} {parameters} {iv} --filter attr.label={unwrapper} \
             --key-type-class aes --label back-{number} --attributes sign=false"
        );
        let data = wrapped["wrapped_key_data"].as_str().expect("Base64");
        let back = user.run(&format!("{unwrap} --data {data}"));
        let attributes = &back["key"]["attributes"];
        assert_eq!(attributes["check-value"], value, "{mechanism}: the same key");
        assert_eq!(attributes["local"], false);
        assert_eq!(attributes["always-sensitive"], false);
        assert_eq!(attributes["sign"], false);
        assert_eq!(attributes["verify"], true);
        assert_eq!(attributes["key-length-bytes"], 32);

        // By a file, as a key of this session.
        let path = scratch.file("wrapped");
        let wrapped = user.run(&format!("{wrap} --path {}", path.display()));
        let iv = if iv.is_empty() { "" } else { r#""iv": "<hex>","# };
        assert_shape(&wrapped, &format!(r#"{{{head}, {iv} "path": "<text>"}}"#));
        let iv = wrapped["iv"].as_str().map(|iv| format!("--iv {iv}")).unwrap_or_default();
        let back = user.run(&format!(
            "key unwrap {mechanism} {parameters} {iv} --filter attr.label={unwrapper} \
             --key-type-class aes --label session --session --data-path {}",
            path.display()
        ));
        assert_eq!(back["key"]["attributes"]["token"], false);
        assert_eq!(back["key"]["attributes"]["check-value"], value);
    }

    // Private keys and generic secrets.
    for (class, make, mechanism) in [
        (
            "rsa-private",
            "key generate-asymmetric-pair rsa --modulus-size-bits 2048 --public-exponent 65537 \
             --public-label x-public --private-label x-rsa-private",
            "aes-zero-pad",
        ),
        (
            "ec-private",
            "key generate-asymmetric-pair ec --curve secp384r1 --public-label x-public \
             --private-label x-ec-private",
            "aes-pkcs5-pad",
        ),
        (
            "generic-secret",
            "key generate-symmetric generic-secret --key-length-bytes 40 --label x-generic-secret",
            "aes-no-pad",
        ),
    ] {
        user.run(make);
        let wrapped = user.run(&format!(
            "key wrap {mechanism} --payload-filter attr.label=x-{class} --wrapping-filter \
             attr.label=wrapper"
        ));
        let data = wrapped["wrapped_key_data"].as_str().expect("Base64");
        let back = user.run(&format!(
            "key unwrap {mechanism} --filter attr.label=wrapper --key-type-class {class} --label \
             y-{class} --data {data}"
        ));
        let key_type = class.trim_end_matches("-private");
        assert_eq!(back["key"]["attributes"]["key-type"], key_type);
    }

    // An unextractable key stays inside, and the wrong key opens nothing.
    user.run(
        "key generate-symmetric aes --label stays --key-length-bytes 16 --attributes \
         extractable=false",
    );
    user.fails(
        "key wrap aes-zero-pad --payload-filter attr.label=stays --wrapping-filter \
         attr.label=wrapper",
    );
    user.fails(
        "key unwrap aes-zero-pad --filter attr.label=wrapper --key-type-class aes --label none \
         --data QUJDREVGR0hJSktMTU5PUFFSU1RVVldYWVphYmNkZWZnaGlqa2xt",
    );
}

/// CloudHSM User Guide, "cluster hsm-info", "login", "logout", "user list".
fn users_and_hsms(user: &Cli, admin: &Cli) {
    let hsm = r#"{
        "vendor": "<text>", "model": "<text>", "serial-number": "<text>",
        "hardware-version-major": "<text>", "hardware-version-minor": "<text>",
        "firmware-version-major": "<text>", "firmware-version-minor": "<text>",
        "firmware-build-number": "<text>", "firmware-id": "<text>",
        "fips-state": "0 [non-FIPS mode with single factor authentication]"
    }"#;
    let info = user.run("cluster hsm-info");
    assert_shape(&info, &format!(r#"{{"hsms": [{hsm}, {hsm}, {hsm}]}}"#));
    let password = admin.region.admin_password();
    let login = user.program("login --username admin --role admin").input(format!("{password}\n"));
    let login: Value = serde_json::from_slice(&login.ok()).expect("JSON");
    assert_shape(&login["data"], r#"{"username": "admin", "role": "admin"}"#);
    let session = format!("login --username admin --role admin\n{password}\nlogout\nquit\n");
    TYPED.note(&session);
    let output = user.program("interactive").input(session).ok();
    let objects: Vec<Value> = serde_json::Deserializer::from_slice(&output)
        .into_iter()
        .collect::<Result<_, _>>()
        .expect("JSON");
    assert_eq!(objects[1]["data"], "Logout successful");
}
