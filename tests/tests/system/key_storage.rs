//! The CNG key storage provider on a cluster of three HSMs, through the table that ncrypt.dll uses.
//!
//! Only credentials and registration need Windows, so the usual form of the test runs the provider as built for Linux.
//! The long form runs the shipped DLL under wine.

use std::io::{BufRead as _, BufReader, Write as _};
use std::path::{Path, PathBuf};
use std::process::Stdio;

use strongroom_tests::{
    Program, Region, Scratch, compile, compile_for_windows, compile_with, kill_hard, program,
    release,
};

/// Signatures of each thread while an HSM is killed.
const ROUNDS: u32 = 400;

/// Where the test's program runs.
struct WineSetup {
    /// Uses the provider's table.
    client: PathBuf,
    /// Uses the public functions, behind which the provider is.
    cng: PathBuf,
    library: PathBuf,
    /// Its Windows, if it needs one.
    prefix: Option<PathBuf>,
}

impl WineSetup {
    fn linux(scratch: &Scratch) -> Self {
        let client = compile("key_storage", scratch);
        let cng = compile_with("cng", &["ncrypt"], scratch);
        let library = strongroom_embed::library_path!(strongroom_ksp).into();
        Self { client, cng, library, prefix: None }
    }

    /// Wine with the shipped files, as `cargo xtask test --full` builds them.
    fn windows(scratch: &Scratch) -> Self {
        let client = compile_for_windows("key_storage", ".exe", scratch);
        let cng = compile_for_windows("cng", ".exe", scratch);
        for library in ["bcryptprimitives", "ncrypt"] {
            let _ = compile_for_windows(library, ".dll", scratch);
        }
        let built = release().join("../windows/x86_64-pc-windows-gnu/release");
        for file in ["strongroom_ksp.dll", "set_cloudhsm_credentials.exe", "ksp_config.exe"] {
            let from = built.join(file);
            std::fs::copy(&from, scratch.file(file))
                .unwrap_or_else(|e| panic!("{}: {e}: cargo xtask dist --windows", from.display()));
        }
        let prefix = scratch.file("wine");
        wine(program("wineboot"), &prefix).arg("--init").ok();
        let library = scratch.file("strongroom_ksp.dll");
        Self { client, cng, library, prefix: Some(prefix) }
    }

    /// One of the tools, in the same Windows.
    fn tool(&self, region: &Region, name: &str) -> Program {
        let prefix = self.prefix.as_deref().expect("a Windows");
        wine(program("wine"), prefix).dir(region.scratch.path()).arg(region.scratch.file(name))
    }

    /// Ends wine's remaining processes.
    fn stop(&self) {
        let prefix = self.prefix.as_deref().expect("a Windows");
        wine(program("wineserver"), prefix).arg("--kill").output();
    }

    /// The program that uses the table.
    fn program(&self, region: &Region) -> Program {
        self.started(region, &self.client).arg(&self.library)
    }

    /// A program of the tests with the region's configuration and a crypto user's PIN.
    fn started(&self, region: &Region, program: &Path) -> Program {
        let mut run = match &self.prefix {
            None => region.program(&program.display().to_string()),
            Some(prefix) => wine(region.program("wine"), prefix).arg(program),
        };
        if self.prefix.is_some() {
            run = run.env("STRONGROOM_CONFIG", windows_path(&region.dir().join("client.json")));
        }
        run.without("STRONGROOM_DIR").dir(region.scratch.path())
    }
}

/// A local file's path under wine.
fn windows_path(path: &Path) -> String {
    format!("Z:{}", path.display().to_string().replace('/', "\\"))
}

fn wine(program: Program, prefix: &Path) -> Program {
    program
        .env("WINEPREFIX", prefix)
        .env("WINEDEBUG", "-all")
        .env("WINEDLLOVERRIDES", "mscoree=;mshtml=;ncrypt=n,b")
}

/// Every function of the table, then outside checks of the signatures, then the loss of an HSM.
fn exercise(region: &Region, place: &WineSetup) {
    for id in ["71", "72"] {
        let kind = ["--keypairgen", "--key-type", "EC:prime256v1"];
        region.pkcs11_tool().args(kind).args(["--label", "twice", "--id", id]).ok();
    }
    let openssl =
        |line: &str| program("openssl").dir(region.scratch.path()).args(line.split(' ')).ok();
    openssl("genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-256 -out peer.key");
    let public = openssl("pkey -in peer.key -pubout -outform DER");
    region.scratch.write("peer.xy", &public[public.len() - 64..]);
    let output = place.program(region).args(["walk", "."]).text();
    assert!(output.ends_with("all of it\n") || output.ends_with("all of it\r\n"), "{output}");
    let public = public_key(region, "ksp-ecdh", "ksp-ecdh");
    let secret = openssl(&format!("pkeyutl -derive -inkey peer.key -peerkey {}", public.display()));
    let read = |name: &str| std::fs::read(region.scratch.file(name)).expect("the program's file");
    assert_eq!(secret, read("ksp-ecdh.secret"));
    assert_eq!(openssl("dgst -sha256 -binary ksp-ecdh.secret"), read("ksp-ecdh.sha256"));
    let sha256 = ["digest:sha256"];
    let pss = ["rsa_padding_mode:pss", "digest:sha384", "rsa_pss_saltlen:48"];
    verify(region, "ksp-rsa", "ksp-rsa.pkcs1", &sha256);
    verify(region, "ksp-rsa", "ksp-rsa.pss", &pss);
    for (key, file) in [
        ("ksp-p256", "ksp-p256"),
        ("ksp-p384", "ksp-p384"),
        ("ksp-p521", "ksp-p521"),
        ("ksp-p256", "ksp-p256.again"),
    ] {
        verify(region, key, file, &[]);
    }
    a_program_of_the_public_api_works(region, place);
    lose_each_hsm(region, place);
    a_file_gives_a_key_its_name(region, place);
}

/// It knows the provider by its name alone: `ncrypt.dll`, or what stands in for it, does the rest.
fn a_program_of_the_public_api_works(region: &Region, place: &WineSetup) {
    let run = place.started(region, &place.cng).env("KEY_STORAGE_PROVIDER", &place.library);
    assert!(run.arg(".").text().contains("all of it"));
    verify(region, "cng-rsa", "cng-rsa", &["digest:sha256"]);
}

/// The file of a public key, as `cloudhsm-cli` writes it.
fn public_key(region: &Region, key: &str, file: &str) -> PathBuf {
    let public = region.scratch.file(&format!("{file}.pem"));
    region
        .program("cloudhsm-cli")
        .args(["key", "generate-file", "--encoding", "pem", "--path"])
        .arg(&public)
        .args(["--filter", &format!("attr.label={key}"), "attr.class=public-key"])
        .ok();
    public
}

/// Verifies with openssl.
fn verify(region: &Region, key: &str, file: &str, options: &[&str]) {
    let public = public_key(region, key, file);
    let output = program("openssl")
        .dir(region.scratch.path())
        .args(["pkeyutl", "-verify", "-pubin", "-inkey"])
        .arg(&public)
        .args(["-in", &format!("{file}.hash"), "-sigfile", &format!("{file}.signature")])
        .args(options.iter().flat_map(|option| ["-pkeyopt", option]))
        .text();
    assert!(output.contains("Signature Verified Successfully"), "{file}: {output}");
}

/// Four threads sign with one key handle, and no signature fails.
fn lose_each_hsm(region: &Region, place: &WineSetup) {
    let mut command = place.program(region).arg("load").into_command();
    let mut child =
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("the test's program");
    let mut input = child.stdin.take().expect("a pipe");
    let mut lines = BufReader::new(child.stdout.take().expect("a pipe")).lines();
    let mut line = || lines.next().expect("a line").expect("text");
    for hsm in 0..3 {
        writeln!(input, "{ROUNDS}").expect("it listens");
        assert_eq!(line().trim(), "begin");
        kill_hard(region.process_of(hsm));
        assert_eq!(line().trim(), "0 failed", "while HSM {hsm} was killed");
        region.start();
        region.wait_until_equal();
    }
    drop(input);
    assert_eq!(line().trim(), "all of it");
    assert!(child.wait().expect("its end").success());
}

/// A name that two keys share is invalid until a file assigns it.
fn a_file_gives_a_key_its_name(region: &Region, place: &WineSetup) {
    let open = || place.program(region).arg("load").input("");
    open().ok();
    let kind = ["--keypairgen", "--key-type", "EC:prime256v1"];
    region.pkcs11_tool().args(kind).args(["--label", "ksp-p256", "--id", "73"]).ok();
    let refused = open().fails();
    assert!(refused.contains("0x80090016"), "NTE_BAD_KEYSET: {refused}");
    let filter = ["--filter", "attr.label=ksp-p256", "attr.id=0x73", "attr.class=private-key"];
    region
        .program("cloudhsm-cli")
        .args(["key", "generate-file", "--encoding", "ksp-key-reference", "--path"])
        .arg(region.dir().join("keys"))
        .args(filter)
        .ok();
    open().ok();
}

/// Without CLOUDHSM_PIN the provider logs in by what `set_cloudhsm_credentials` has stored.
fn credentials_are_stored_for_the_account(region: &Region, place: &WineSetup) {
    let open = || place.program(region).without("CLOUDHSM_PIN").arg("load");
    let refused = open().fails();
    assert!(refused.contains("0x80090020"), "no credentials is NTE_FAIL: {refused}");
    let pin = region.variable("CLOUDHSM_PIN").to_owned();
    let (user, password) = pin.split_once(':').expect("user:password");
    let output = place
        .tool(region, "set_cloudhsm_credentials.exe")
        .args(["--username", user])
        .input(format!("{password}\r\n"))
        .text();
    assert!(output.contains(user) && !output.contains(password), "{output}");
    assert!(open().text().contains("all of it"));
    // Wine takes the calls and keeps nothing, so this shows that they are made, and no more.
    let output = place.tool(region, "ksp_config.exe").arg("-register").text();
    assert!(output.contains("registered: CloudHSM Key Storage Provider"), "{output}");
}

#[test]
fn keys_are_made_used_found_and_deleted_as_cng_does_it_while_hsms_die() {
    let region = Region::cluster("ksp", 3);
    exercise(&region, &WineSetup::linux(&region.scratch));
}

#[test]
#[ignore = "a long form that needs wine installed: cargo xtask test --full --system"]
fn the_dll_does_the_same_under_wine() {
    let region = Region::cluster("ksp-wine", 3);
    let place = WineSetup::windows(&region.scratch);
    exercise(&region, &place);
    credentials_are_stored_for_the_account(&region, &place);
    place.stop();
}
