//! Java's own tools with keys in the HSM: keytool and jarsigner over the JDK's SunPKCS11, and jsign of Maven Central.

use std::path::{Path, PathBuf};

use strongroom_tests::{LocalToken, Program, Region, Token, client, jars, program};

use crate::code_signing::smallest_program;

/// A token, and the file that tells the JDK of it.
struct Java<T> {
    token: T,
    configuration: PathBuf,
}

impl Java<LocalToken> {
    fn new(name: &str) -> Self {
        let token = LocalToken::initialised(name);
        let text = token.manual("ini", "name = Strongroom");
        let configuration = token.scratch.write("strongroom.cfg", text);
        Self { token, configuration }
    }
}

impl Java<Region> {
    fn on_a_cluster(name: &str) -> Self {
        let token = Region::cluster(name, 3);
        let parts = ["name = Strongroom", "attributes(generate"];
        let text = parts.map(|words| token.manual("ini", words)).concat();
        let configuration = token.scratch.write("strongroom.cfg", text);
        Self { token, configuration }
    }
}

impl<T: Token> Java<T> {
    fn file(&self, name: &str) -> PathBuf {
        self.token.scratch().file(name)
    }

    /// `keytool COMMAND …` or `jarsigner …` on the token. The provider is named, as the JDK would
    /// make an RSA key in its own memory otherwise.
    fn tool(&self, name: &str, command: &[&str]) -> Program {
        self.token
            .program(on_path(name))
            .env("PIN", self.token.pin())
            .args(["-addprovider", "SunPKCS11", "-providerArg"])
            .arg(&self.configuration)
            .args(["-providerName", "SunPKCS11-Strongroom"])
            .args(["-keystore", "NONE", "-storetype", "PKCS11", "-storepass:env", "PIN"])
            .args(command)
    }

    fn keytool(&self, command: &[&str]) -> Program {
        self.tool("keytool", command)
    }

    /// A certification authority outside the HSM: `ca.crt`, `ca.key`, and `trust.p12` for Java.
    fn make_ca(&self) {
        program("openssl")
            .args(["req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=authority"])
            .args(["-days", "3652", "-keyout"])
            .arg(self.file("ca.key"))
            .arg("-out")
            .arg(self.file("ca.crt"))
            .ok();
        program(on_path("keytool"))
            .args(["-importcert", "-noprompt", "-alias", "authority", "-storepass", "changeit"])
            .arg("-keystore")
            .arg(self.file("trust.p12"))
            .arg("-file")
            .arg(self.file("ca.crt"))
            .ok();
    }

    /// The CA's answer to a request: the chain, PEM.
    fn certify(&self, request: &Path) -> PathBuf {
        let extensions = "basicConstraints=CA:FALSE\nkeyUsage=digitalSignature\n\
                          extendedKeyUsage=codeSigning\n";
        let mut chain = program("openssl")
            .args(["x509", "-req", "-sha256", "-days", "3652", "-CAcreateserial", "-in"])
            .arg(request)
            .arg("-CA")
            .arg(self.file("ca.crt"))
            .arg("-CAkey")
            .arg(self.file("ca.key"))
            .arg("-extfile")
            .arg(self.token.scratch().write("extensions", extensions))
            .ok();
        chain.extend(std::fs::read(self.file("ca.crt")).expect("the CA's certificate"));
        self.token.scratch().write("chain.pem", chain)
    }
}

/// A tool of the JDK, which the test can't do without.
fn on_path(tool: &str) -> &str {
    let path = std::env::var_os("PATH").unwrap_or_default();
    assert!(
        std::env::split_paths(&path).any(|folder| folder.join(tool).is_file()),
        "{tool} is not on PATH: install a JDK"
    );
    tool
}

const KEYS: [(&str, [&str; 4]); 2] =
    [("rsa", ["-keyalg", "RSA", "-keysize", "2048"]), ("ec", P256)];

#[test]
#[ignore = "a long form: cargo xtask test --full"]
fn keytool_makes_keys_in_the_token_and_jarsigner_and_jsign_sign_with_them() {
    let java = Java::new("java");
    java.make_pairs();
    // Made inside, and copied from session to token object without ever having been outside.
    let objects = java.token.logged_in().args(["-O", "--type", "privkey"]).text();
    let inside = "sensitive, always sensitive, never extractable, local";
    assert_eq!(objects.matches(inside).count(), 2, "{objects}");
    // Another HSM process finds them on its disk.
    java.token.stop();
    java.signs();
}

#[test]
#[ignore = "a long form: cargo xtask test --full"]
fn keytool_makes_keys_in_the_cluster_and_jarsigner_and_jsign_sign_with_them() {
    let java = Java::on_a_cluster("java-cluster");
    java.make_pairs();
    let keys = java.token.program("cloudhsm-cli").args(["key", "list", "--verbose"]).text();
    assert!(!keys.contains("\"local\": false"), "{keys}");
    java.signs();
}

impl<T: Token> Java<T> {
    fn make_pairs(&self) {
        for (alias, kind) in KEYS {
            let subject = format!("CN={alias}");
            let made = ["-genkeypair", "-alias", alias, "-dname", &subject, "-validity", "3652"];
            self.keytool(&made).args(kind).ok();
        }
    }

    /// Each key gets a certificate, and signs a jar and a program for Windows.
    fn signs(&self) {
        self.make_ca();
        let listed = self.keytool(&["-list"]).text();
        self.token.scratch().write("content.txt", "content");
        let jar = self.file("content.jar");
        program(on_path("jar"))
            .dir(jar.parent().expect("a folder"))
            .args(["cf", "content.jar", "content.txt"])
            .ok();
        for (alias, _) in KEYS {
            assert!(listed.contains(&format!("{alias}, PrivateKeyEntry")), "{listed}");
            let request = self.file(&format!("{alias}.csr"));
            self.keytool(&["-certreq", "-alias", alias, "-file"]).arg(&request).ok();
            program("openssl").args(["req", "-verify", "-noout", "-in"]).arg(&request).ok();
            let chain = self.certify(&request);
            let import = ["-importcert", "-noprompt", "-trustcacerts", "-alias", alias, "-file"];
            self.keytool(&import).arg(chain).ok();

            let signed = self.file(&format!("{alias}.jar"));
            self.tool("jarsigner", &["-signedjar"]).arg(&signed).arg(&jar).arg(alias).ok();
            let verified = program(on_path("jarsigner"))
                .args(["-verify", "-strict", "-storepass", "changeit", "-keystore"])
                .arg(self.file("trust.p12"))
                .arg(&signed)
                .text();
            assert!(verified.contains("jar verified."), "{verified}");
            self.jsign(alias);
        }
    }

    /// Runs the manual's command.
    fn jsign(&self, alias: &str) {
        let sign = self.token.manual("sh", "jsign.jar");
        let sign = sign.replace("jsign.jar", &jsign_jar().display().to_string());
        let signed = self.token.scratch().write("program.exe", smallest_program());
        let sign = sign.replace("--alias signer", &format!("--alias {alias}"));
        self.token.shell(&sign).env("PIN", self.token.pin()).ok();
        let verified = program("osslsigncode").args(["verify", "-CAfile"]).arg(self.file("ca.crt"));
        let verified = verified.arg("-in").arg(&signed).text();
        assert!(verified.contains("Signature verification: ok"), "{verified}");
    }
}

pub(crate) fn jsign_jar() -> PathBuf {
    let pom = client("jsign/pom.xml");
    jars("jsign-7.1", &pom).join("jsign-7.1.jar")
}

const P256: [&str; 4] = ["-keyalg", "EC", "-groupname", "secp256r1"];

#[test]
#[ignore = "an extended test: cargo xtask test --extended"]
fn keytool_renames_and_deletes_what_it_made() {
    let java = Java::new("java-entries");
    let made = ["-genkeypair", "-alias", "first", "-dname", "CN=first"];
    java.keytool(&made).args(P256).ok();
    java.keytool(&["-genseckey", "-alias", "secret", "-keyalg", "AES", "-keysize", "256"]).ok();
    java.keytool(&["-changealias", "-alias", "first", "-destalias", "second"]).ok();
    let listed = java.keytool(&["-list"]).text();
    assert!(listed.contains("second, PrivateKeyEntry"), "{listed}");
    assert!(listed.contains("secret, SecretKeyEntry"), "{listed}");
    assert!(!listed.contains("first"), "{listed}");
    for alias in ["second", "secret"] {
        java.keytool(&["-delete", "-alias", alias]).ok();
    }
    let left = java.token.logged_in().arg("-O").text();
    assert_eq!(left.trim(), "", "nothing is left behind");
}

#[test]
fn the_wrong_pin_is_refused() {
    let java = Java::new("java-pin");
    let output = java.keytool(&["-list", "-v"]).env("PIN", "000000").fails();
    assert!(output.contains("CKR_PIN_INCORRECT"), "{output}");
}
