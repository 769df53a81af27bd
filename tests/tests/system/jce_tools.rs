//! The JDK's tools and TLS servers with keys in the HSM, over the JCE provider.

use std::io::{BufRead as _, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Child, Stdio};

use strongroom_tests::{Java, P256, Program, RSA_2048, Region, conda, program, release};

const PASSWORD: &str = "changeit";

/// A region, and a key store's file of certificates.
struct Store {
    region: Region,
    file: PathBuf,
}

impl Store {
    /// `keytool …` or `jarsigner …` on the key store.
    fn tool(&self, name: &str, arguments: &[&str]) -> Program {
        self.region
            .program(name)
            .arg("-J-cp")
            .arg(format!("-J{}", release().join("strongroom-jce.jar").display()))
            .args([
                "-addprovider",
                "CloudHSM",
                "-storetype",
                "CloudHSM",
                "-storepass",
                PASSWORD,
                "-keystore",
            ])
            .arg(&self.file)
            .args(arguments)
    }

    /// The same in the scratch directory, with the arguments in one line.
    fn keytool(&self, program: &Path, line: &str) -> Program {
        let arguments = Vec::from_iter(line.split(' '));
        self.tool(&program.to_string_lossy(), &arguments).dir(self.region.scratch.path())
    }

    /// `keytool -genkeypair`, by the provider: the key is made in the HSM.
    fn make(&self, alias: &str, kind: &[&str]) {
        let subject = format!("CN={alias}");
        self.tool("keytool", &["-genkeypair", "-providerName", "CloudHSM", "-keypass", PASSWORD])
            .args(["-alias", alias, "-dname", &subject])
            .args(kind)
            .ok();
    }
}

#[test]
#[ignore = "a long form: cargo xtask test --full"]
fn keytool_and_jarsigner_and_tls_servers_have_their_keys_in_the_hsm() {
    let region = Region::up("jce-tools");
    let store = Store { file: region.scratch.file("certificates.p12"), region };
    store.make("rsa", &["-keyalg", "RSA", "-keysize", "2048"]);
    store.make("ec", &["-keyalg", "EC", "-groupname", "secp256r1"]);
    let listed = store.tool("keytool", &["-list"]).text();
    for alias in ["rsa", "ec"] {
        assert!(listed.contains(&format!("{alias}, ")), "{listed}");
    }
    assert!(listed.contains("PrivateKeyEntry"), "{listed}");
    // The key was generated in the HSM, not imported.
    let keys = store.region.program("cloudhsm-cli").args(["key", "list", "--verbose"]).text();
    assert!(!keys.contains("\"local\": false"), "{keys}");

    // Without its name the JDK makes the key itself, and the store brings it in.
    let brought =
        ["-genkeypair", "-keypass", PASSWORD, "-alias", "brought", "-dname", "CN=brought"];
    store.tool("keytool", &brought).args(["-keyalg", "EC", "-groupname", "secp384r1"]).ok();

    certified(&store, "brought");
    requests_and_jars(&store);
    tls_servers(&store);
}

#[test]
#[ignore = "a long form that needs micromamba: cargo xtask test --full"]
fn keytool_of_jdk_17_gives_a_key_from_elsewhere_its_first_certificate() {
    let keytool = conda("openjdk-17", &["openjdk=17"]).join("bin/keytool");
    check_keys_from_elsewhere(&keytool, &[("rsa", RSA_2048), ("ec", P256)]);
}

#[test]
#[ignore = "a long form: cargo xtask test --full"]
fn keytool_takes_ml_dsa() {
    let keytool = Path::new("keytool");
    let kinds = [("pq", "ml-dsa --mldsa-algorithm ML-DSA-65"), ("ed", "ec --curve ed25519")];
    let store = check_keys_from_elsewhere(keytool, &kinds);
    let keytool = |line: &str| store.keytool(keytool, line).text();
    for (alias, kind) in [("a", "ML-DSA-44"), ("b", "ML-DSA -groupname ML-DSA-44")] {
        keytool(&format!(
            "-genkeypair -providerName CloudHSM -keypass {PASSWORD} -alias {alias} -dname CN=a -keyalg {kind}"
        ));
        assert!(keytool(&format!("-list -v -alias {alias}")).contains("algorithm name: ML-DSA-44"));
    }
}

/// For each kind of key that `cloudhsm-cli` makes: a request and its reply, a self-signed certificate, and a clone.
fn check_keys_from_elsewhere(keytool: &Path, kinds: &[(&str, &str)]) -> Store {
    let region = Region::up("jce-first-certificate");
    let store = Store { file: region.scratch.file("certificates.p12"), region };
    let run = |line: &str| store.keytool(keytool, line).text();
    run(&format!(
        "-genkeypair -providerName CloudHSM -keypass {PASSWORD} -alias ca -dname CN=ca -keyalg EC -groupname secp256r1 -ext bc:c"
    ));
    for (label, kind) in kinds {
        let own = format!("{label}-own");
        for label in [*label, &own] {
            let make = format!(
                "key generate-asymmetric-pair {kind} --public-label {label} --private-label {label} --private-attributes sign=true"
            );
            store.region.program("cloudhsm-cli").args(make.split(' ')).ok();
        }
        run(&format!("-certreq -alias {label} -dname CN=shop -file request"));
        assert!(!run(&format!("-list -v -alias {label}")).contains("Owner:"));
        run("-gencert -alias ca -rfc -infile request -outfile reply");
        run(&format!("-importcert -noprompt -alias {label} -file reply"));
        assert!(run(&format!("-list -v -alias {label}")).contains("Owner: CN=shop\nIssuer: CN=ca"));
        run(&format!("-selfcert -alias {own}"));
        assert!(run(&format!("-list -v -alias {own}")).contains(&format!("Issuer: CN={own}")));
        let clone =
            format!("-keyclone -alias {own} -dest {label}-new -keypass {PASSWORD} -new {PASSWORD}");
        let warning = store.keytool(keytool, &clone).output().stderr;
        let warning = String::from_utf8_lossy(&warning);
        assert!(warning.contains(&format!("renamed to \"{label}-new\"")), "{warning}");
    }
    // The certificate is for the first version.
    let label = kinds[0].0;
    let rotate = format!("key rotate --filter attr.label={label} attr.class=private-key");
    store.region.program("cloudhsm-cli").args(rotate.split(' ')).ok();
    run(&format!("-changealias -alias {label} -destalias renamed -keypass {PASSWORD}"));
    run("-certreq -alias renamed -file request");
    store
}

/// A certification authority answers a request, and the store takes the chain for its key.
fn certified(store: &Store, alias: &str) {
    let file = |name: &str| store.region.scratch.file(name);
    program("openssl")
        .args([
            "req",
            "-x509",
            "-newkey",
            "rsa:2048",
            "-nodes",
            "-subj",
            "/CN=authority",
            "-keyout",
        ])
        .arg(file("ca.key"))
        .arg("-out")
        .arg(file("ca.crt"))
        .ok();
    store.tool("keytool", &["-certreq", "-alias", alias, "-file"]).arg(file("request")).ok();
    let mut chain = program("openssl")
        .args(["x509", "-req", "-CAcreateserial", "-in"])
        .arg(file("request"))
        .arg("-CA")
        .arg(file("ca.crt"))
        .arg("-CAkey")
        .arg(file("ca.key"))
        .ok();
    chain.extend(std::fs::read(file("ca.crt")).expect("the CA's certificate"));
    let chain = store.region.scratch.write("chain.pem", chain);
    let import = ["-importcert", "-noprompt", "-trustcacerts", "-alias", alias, "-file"];
    store.tool("keytool", &import).arg(chain).ok();
    let listed = store.tool("keytool", &["-list", "-v", "-alias", alias]).text();
    assert!(listed.contains("Certificate chain length: 2"), "{listed}");
    // Java's TLS servers take any key of the right algorithm that has a certificate, of whatever curve.
    store.tool("keytool", &["-delete", "-alias", alias]).ok();
}

/// A request that openssl takes, and a jar that is verified without the HSM.
fn requests_and_jars(store: &Store) {
    let scratch = &store.region.scratch;
    scratch.write("content.txt", "content");
    let folder = scratch.file("content.txt");
    let folder = folder.parent().expect("a folder");
    program("jar").dir(folder).args(["cf", "content.jar", "content.txt"]).ok();
    for alias in ["rsa", "ec"] {
        let request = scratch.file(&format!("{alias}.csr"));
        store.tool("keytool", &["-certreq", "-alias", alias, "-file"]).arg(&request).ok();
        program("openssl").args(["req", "-verify", "-noout", "-in"]).arg(&request).ok();

        let signed = scratch.file(&format!("{alias}.jar"));
        let jar = scratch.file("content.jar");
        store.tool("jarsigner", &["-signedjar"]).arg(&signed).arg(jar).arg(alias).ok();
        let verified = program("jarsigner").arg("-verify").arg(&signed).text();
        assert!(verified.contains("jar verified."), "{verified}");
    }
}

/// A program that serves at the port that it has printed.
struct Server {
    process: Child,
    address: String,
}

impl Server {
    fn start(program: Program, address: &str) -> Self {
        let mut process = program
            .into_command()
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .expect("java starts");
        let mut line = String::new();
        let output = process.stdout.take().expect("a pipe");
        BufReader::new(output).read_line(&mut line).expect("a line");
        let port = line.trim().strip_prefix("port ").unwrap_or_else(|| panic!("{line:?}"));
        Self { address: format!("{address}:{port}"), process }
    }

    /// The output of `openssl s_client`.
    fn connect(&self, flags: &[&str], sent: &str) -> String {
        let client = program("openssl").args(["s_client", "-quiet", "-connect", &self.address]);
        client.args(flags).input(sent).text()
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

fn tls_servers(store: &Store) {
    let examples = Java::compiled(&store.region.scratch, "examples");
    let file = store.file.to_str().expect("a path");
    let address = store.region.address.as_str();
    let start = |arguments: &[&str]| {
        Server::start(examples.run(|name| store.region.program(name), arguments), address)
    };

    let server = start(&["TlsServer", file, PASSWORD, address, "0", "4"]);
    // RSA signs by PKCS#1 in TLS 1.2 and by PSS in 1.3.
    for (flags, told) in [
        (["-tls1_3", "-sigalgs", "RSA-PSS+SHA256"], "TLSv1.3 RSA"),
        (["-tls1_3", "-sigalgs", "ECDSA+SHA256"], "TLSv1.3 EC"),
        (["-tls1_2", "-sigalgs", "RSA+SHA256"], "TLSv1.2 RSA"),
        (["-tls1_2", "-sigalgs", "ECDSA+SHA256"], "TLSv1.2 EC"),
    ] {
        let output = server.connect(&flags, "");
        assert_eq!(output.trim(), told);
    }
    drop(server);

    let folder = store.region.scratch.file("tomcat");
    let folder = folder.to_str().expect("a path");
    let scratch = &store.region.scratch;
    let properties = scratch.write("jce.properties", "security.provider.13=CloudHSM\n");
    let properties = format!("-Djava.security.properties={}", properties.display());
    let tomcat = start(&[&properties, "TomcatServer", folder, file, PASSWORD, "ec", address, "0"]);
    let output = tomcat.connect(&[], "GET / HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n");
    assert!(output.contains("hello over TLSv1.3"), "{output}");
}

#[test]
#[ignore = "needs root for a mount namespace: cargo xtask test --system"]
fn provider_loads_with_a_noexec_temporary_directory() {
    const SCRIPT: &str = "mount -t tmpfs -o noexec none tmp && java -XX:TieredStopAtLevel=1 -Djava.io.tmpdir=tmp -cp share/java/strongroom-jce.jar Load.java";
    let (scratch, release) =
        (strongroom_tests::Scratch::new("noexec"), strongroom_tests::release());
    let copy = |name: &str, dir: &str| {
        std::fs::create_dir_all(scratch.file(dir)).unwrap();
        std::fs::copy(release.join(name), scratch.file(dir).join(name)).unwrap();
    };
    std::fs::create_dir(scratch.file("tmp")).unwrap();
    scratch.write("Load.java", "class Load { public static void main(String[] a) throws Exception { Class.forName(\"strongroom.jce.Native\"); } }");
    let load = || {
        strongroom_tests::program("unshare")
            .args(["--mount", "sh", "-c", SCRIPT])
            .dir(scratch.path())
    };
    copy("strongroom-jce.jar", "share/java");
    // An installed package of this build would serve.
    if !std::path::Path::new("/usr/lib/strongroom/libstrongroom_jce.so").exists() {
        assert!(load().fails().contains("mounted noexec"));
    }
    copy("libstrongroom_jce.so", "lib/strongroom");
    load().ok();
}
