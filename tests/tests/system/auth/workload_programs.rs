//! Unchanged programs that log in by a token or a key, and the commands that allow it.

use std::path::PathBuf;
use std::time::UNIX_EPOCH;

use serde_json::{Value, json};
use strongroom_tests::{
    Java, P256, Program, Region, Token as _, compile, compile_with, message, program,
};

use super::{Interactive, Person, listed, read};
use crate::cli::calling::{User, anonymous, data, refusal};

const ISSUER: &str = "https://issuer.example";
const SET_ISSUER: &str = "user issuer set --name ci --issuer https://issuer.example --keys";
const TOKEN_VARIABLE: &str = "STRONGROOM_LOGIN_TOKEN_FILE";
const KEY_VARIABLE: &str = "STRONGROOM_LOGIN_KEY_FILE";

/// A token or a key, and the variable that names its file.
pub(crate) struct CredentialFile {
    variable: &'static str,
    pub(crate) path: PathBuf,
}

impl CredentialFile {
    /// Binds a token and a key to the region's crypto user, and disables its password.
    pub(crate) fn bind_both(region: &Region) -> [Self; 2] {
        create_keys(region);
        admin(region, &format!("{SET_ISSUER} issuer.pub --audience hsm"));
        admin(region, "user binding add --username crypto_user --issuer ci --subject job");
        admin(region, "user binding add --username crypto_user --public-key client.crt");
        admin(region, "user disable-password --username crypto_user");
        let key = Self { variable: KEY_VARIABLE, path: region.scratch.file("client.key") };
        [Self::token(region, "job", "hsm", 3600), key]
    }

    fn token(region: &Region, subject: &str, audience: &str, lifetime_seconds: i64) -> Self {
        let encode = |bytes: &[u8]| {
            let base64 = program("openssl").args(["base64", "-A"]).input(bytes).text();
            base64.trim().replace('+', "-").replace('/', "_").replace('=', "")
        };
        let now = UNIX_EPOCH.elapsed().expect("a time after 1970").as_secs();
        let expiry = now.saturating_add_signed(lifetime_seconds);
        let claims = json!({ "iss": ISSUER, "sub": subject, "aud": audience, "exp": expiry });
        let signed =
            [encode(br#"{"alg":"RS256"}"#), encode(claims.to_string().as_bytes())].join(".");
        let signature = region.shell("openssl dgst -sha256 -sign issuer.key").input(&*signed).ok();
        let name = encode(&signature[..9]);
        let path = region.scratch.write(&name, format!("{signed}.{}\n", encode(&signature)));
        Self { variable: TOKEN_VARIABLE, path }
    }

    /// Gives a program this credential, and no PIN.
    pub(crate) fn apply(&self, program: Program) -> Program {
        program.without("CLOUDHSM_PIN").without("CLOUDHSM_ROLE").env(self.variable, &self.path)
    }

    /// A command line that runs in the test's directory.
    fn command(&self, region: &Region, line: &str) -> Program {
        let mut args = line.split_whitespace();
        let program = region.program(args.next().expect("a program"));
        self.apply(program).dir(region.scratch.path()).args(args)
    }
}

fn create_keys(region: &Region) {
    let script = "openssl genrsa -out issuer.key 2048
        openssl pkey -in issuer.key -pubout -out issuer.pub
        openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=client -keyout client.key -out client.crt";
    region.shell(script).ok();
}

fn admin(region: &Region, line: &str) -> Value {
    data(&region.admin(line).dir(region.scratch.path()).output())
}

#[test]
fn pkcs11_ignores_the_pin() {
    let region = Region::up("workload-pkcs11");
    let module = region.variable("STRONGROOM_PKCS11");
    let tool = format!("pkcs11-tool --module {module}");
    let flags = region.shell(&format!("{tool} -L")).text();
    assert!(!flags.contains("PIN pad"), "{flags}");
    region.scratch.write("digest", [7; 32]);
    let generate = "--keypairgen --key-type EC:prime256v1 --id 77 --usage-sign";
    region.pkcs11_tool().args(generate.split(' ')).args(["--label", "signer"]).ok();
    let client = compile("login_without_pin", &region.scratch);
    for credential in CredentialFile::bind_both(&region) {
        let run = |options: &str| credential.command(&region, &format!("{tool} {options}"));
        assert!(run("-L").text().contains("PIN pad"));
        for pin in ["", "--pin 1", "--pin somebody:wrong-password"] {
            run(&format!("--login {pin} --sign -m ECDSA --id 77 -i digest -o signature")).ok();
        }
        credential.command(&region, &client.to_string_lossy()).ok();
    }
    region.pkcs11_tool().arg("-O").fails();
    let expired = CredentialFile::token(&region, "job", "hsm", -3600);
    let output = expired.command(&region, &format!("{tool} --login -O")).fails();
    assert!(output.contains("CKR_PIN_INCORRECT") && output.contains("expired"), "{output}");
}

#[test]
#[ignore = "a long form: cargo xtask test --full"]
fn java_ignores_the_password() {
    let region = Region::up("workload-java");
    let examples = Java::compiled(&region.scratch, "examples");
    let ca = region.dir().join("customerCA.crt").display().to_string();
    let configuration =
        ["name = Strongroom", "attributes(generate"].map(|phrase| region.manual("ini", phrase));
    region.scratch.write("sun.cfg", configuration.concat());
    let keytool = "keytool -addprovider SunPKCS11 -providerArg sun.cfg -providerName SunPKCS11-Strongroom \
                   -keystore NONE -storetype PKCS11";
    let [token, key] = CredentialFile::bind_both(&region);
    let generate = "-storepass anything -genkeypair -keyalg EC -alias from-java -dname CN=java";
    token.command(&region, &format!("{keytool} {generate}")).ok();
    assert!(
        key.command(&region, &format!("{keytool} -protected -list")).text().contains("from-java")
    );
    for credential in [token, key] {
        let java = |args: &[&str]| examples.run(|name| credential.command(&region, name), args);
        java(&["FirstSignature"]).ok();
        let output = java(&["LoginForms"]).env("HSM_USER", "x").env("HSM_PASSWORD", "y").text();
        assert_eq!(output.matches("logged in: ").count(), 5, "{output}");
        java(&["SeveralClusters", "one", &ca, &region.address]).env("PIN_one", "").ok();
    }
}

#[test]
fn openssl_cng_and_import_need_no_pin() {
    let region = Region::up("workload-openssl");
    region.key_file("web", P256);
    let sign = |credential: &CredentialFile, key: &str| {
        credential.apply(region.openssl()).args(["dgst", "-sha256", "-sign", key, "web.key"])
    };
    let credentials = CredentialFile::bind_both(&region);
    for credential in &credentials {
        sign(credential, "web.key").env("CLOUDHSM_PIN", "wrong").ok();
        for query in ["", "?pin-value=wrong", "?pin-source=missing"] {
            sign(credential, &format!("pkcs11:object=web;type=private{query}")).ok();
        }
        credential.command(&region, "strongroom import files issuer.key --apply").ok();
    }
    let output = sign(&CredentialFile::token(&region, "job", "hsm", -3600), "web.key").fails();
    assert!(output.contains("expired") && !output.contains("CLOUDHSM_PIN"), "{output}");

    let cng = compile_with("cng", &["ncrypt"], &region.scratch);
    let cng = credentials[0].command(&region, &format!("{} .", cng.display()));
    cng.env("KEY_STORAGE_PROVIDER", strongroom_embed::library_path!(strongroom_ksp)).ok();
}

#[test]
fn cli_uses_the_credential_except_for_admins_and_explicit_logins() {
    let region = Region::up("workload-cli");
    assert_eq!(listed(&region, "crypto_user")["password"], Value::Null);
    let credentials = CredentialFile::bind_both(&region);
    assert_eq!(listed(&region, "crypto_user")["password"], "disabled");
    for (credential, member) in credentials.iter().zip(["login_token_file", "login_key_file"]) {
        credential.command(&region, "cloudhsm-cli key list").env("CLOUDHSM_PIN", "x").ok();
        User::admin(&region)
            .lend(credential.command(&region, "cloudhsm-cli user issuer list"))
            .ok();

        let mut session = Interactive::start(credential.command(&region, "cloudhsm-cli"));
        assert_eq!(session.run("user binding list")["bindings"][0]["subject"], "job");
        assert!(session.refused("user issuer list").contains("as a crypto user"));
        let login = "login --username admin --role admin --password";
        session.refused(&format!("{login} wrong-password"));
        assert!(session.refused("key list").contains(message("NOT_LOGGED_IN")));
        session.run(&format!("{login}={}", region.admin_password()));
        session.run("user issuer list");
        session.run("logout");
        session.run("key list");

        let mut config = read(&region.dir().join("client.json"));
        config["clusters"][0]["cluster"][member] = json!(credential.path);
        let config = region.scratch.write("workload.json", config.to_string());
        anonymous(&region, "key list").env("STRONGROOM_CONFIG", config).ok();
    }
}

#[test]
fn key_files_are_read_in_all_public_forms_and_no_private_one() {
    let region = Region::up("workload-files");
    create_keys(&region);
    let script = "openssl pkey -in client.key -pubout -out client.pub
        openssl pkey -in client.key -pubout -outform DER -out public.der
        openssl pkey -in client.key -outform DER -out private.der
        openssl x509 -in client.crt -outform DER -out client.cer
        iconv -t UTF-16 client.pub > utf16.pub
        cat client.crt client.key > both.pem
        ssh-keygen -y -f client.key > ssh.pub
        truncate -s 1M large
        touch empty";
    region.shell(script).ok();
    let add = "user binding add --username crypto_user --max-age 90m --public-key";
    let first = admin(&region, &format!("{add} client.crt"));
    assert_eq!(first["binding"]["max-age"], "90m");
    for file in ["client.pub", "public.der", "client.cer", "utf16.pub"] {
        assert_eq!(admin(&region, &format!("{add} {file}")), first, "{file}");
    }
    for (file, cause) in [
        ("client.key", "was not sent"),
        ("private.der", "was not sent"),
        ("both.pem", "was not sent"),
        ("ssh.pub", "OpenSSH"),
        ("large", "too big"),
        ("empty", "is empty"),
    ] {
        for command in [add, SET_ISSUER] {
            let message = refusal(&region.admin(command).arg(region.scratch.file(file)).output());
            assert!(message.contains(cause), "{command} {file}: {message}");
        }
    }
}

#[test]
fn each_change_needs_the_user_quorum() {
    let region = Region::up("workload-quorum");
    create_keys(&region);
    let first = Person::new(&region, User::admin(&region));
    let second = Person::made(&region, &first.user, "admin2", "admin");
    first.register(&region);
    second.register(&region);
    first.run(&region, "quorum token-sign set-quorum-value --service user --value 2");
    let mut session = first.session(&region);
    let token = region.scratch.file("user.token");
    let mut approved = |line: &str| {
        assert!(session.refused(line).contains("Quorum approval is required"), "{line}");
        session
            .run(&format!("quorum token-sign generate --service user --token {}", token.display()));
        first.approve(&region, &token);
        second.approve(&region, &token);
        session.run(&format!("{line} --approval {}", token.display()))
    };
    let issuer = approved(&format!("{SET_ISSUER} {}", region.scratch.file("issuer.pub").display()));
    let audience = issuer["issuer"]["audience"].as_str().expect("the default audience");
    let add = "user binding add --username crypto_user --issuer ci --subject";
    let [job, other] = ["job", "other"].map(|subject| approved(&format!("{add} {subject}")));
    approved("user disable-password --username crypto_user");
    let credential = CredentialFile::token(&region, "job", audience, 3600);
    credential.command(&region, "cloudhsm-cli key list").ok();
    approved(&format!("user binding remove --id {}", job["binding"]["id"]));
    credential.command(&region, "cloudhsm-cli key list").fails();
    assert_eq!(
        approved("user issuer remove --name ci")["removed-bindings"],
        json!([other["binding"]])
    );
    assert_eq!(admin(&region, "user issuer list"), json!({ "issuers": [] }));
}

#[test]
fn doctor_names_cause_and_cure() {
    let region = Region::up("workload-doctor");
    for credential in CredentialFile::bind_both(&region) {
        let output = credential.command(&region, "strongroom doctor").text();
        assert!(output.contains("crypto_user, with the"), "{output}");
    }
    let token =
        |subject, audience, seconds| CredentialFile::token(&region, subject, audience, seconds);
    let file = |variable, name| CredentialFile { variable, path: region.scratch.file(name) };
    for (credential, cause, cure) in [
        (token("job", "hsm", -3600), "expired", "renew the token"),
        (token("job", "other", 3600), "audience", "request one for"),
        (token("other", "hsm", 3600), "binding", "user binding add"),
        (file(KEY_VARIABLE, "issuer.key"), "binding", "user binding add"),
        (file(TOKEN_VARIABLE, "missing"), "No such file", TOKEN_VARIABLE),
    ] {
        let output = credential.command(&region, "strongroom doctor").output();
        let text = String::from_utf8_lossy(&output.stdout);
        assert!(!output.status.success() && text.contains(cause) && text.contains(cure), "{text}");
    }
}

#[test]
fn auditor_with_a_token_reports_the_bindings() {
    let region = Region::up("workload-report");
    let [token, _] = CredentialFile::bind_both(&region);
    token.command(&region, "cloudhsm-cli key list").ok();
    admin(&region, "user create --username carol --role auditor --password carol-password");
    admin(
        &region,
        "user binding add --username carol --role auditor --issuer ci --subject <script>",
    );
    let auditor = CredentialFile::token(&region, "<script>", "hsm", 3600);
    let strongroom = |line: &str| {
        let command = auditor.command(&region, &format!("strongroom {line} --dir none --ca"));
        command.arg(region.dir().join("customerCA.crt")).text()
    };
    strongroom("audit export --archive archive");
    let report: Value = serde_json::from_str(&strongroom("report archive --json")).expect("JSON");
    let row = |id: &str, column: &str, value: &str| {
        let sections = report["sections"].as_array().expect("sections");
        let section = sections.iter().find(|section| section["id"] == id).expect(id);
        let rows = section["rows"].as_array().expect("rows");
        rows.iter()
            .find(|row| row[column] == value)
            .unwrap_or_else(|| panic!("no {value} in {section:#}"))
    };
    assert_eq!(row("issuers", "name", "ci")["issuer"], ISSUER);
    assert_eq!(row("bindings", "user", "carol")["subject"], "<script>");
    row("disabled_passwords", "user", "crypto_user");
    assert_eq!(row("users", "user", "crypto_user")["can_log_in"], true);
    assert!(row("users", "user", "carol")["last_login"].is_string());
    assert!(row("changes", "command", "add-binding")["about"].to_string().contains("subject job"));
    let page = strongroom("report archive");
    assert!(page.contains("&lt;script>") && !page.contains("<script>"));
}
