//! Many connections with many key uses each: today's audit records fit a frame, and today's programs read the longer
//! ones that 0.3.0 wrote.

use std::fs;
use std::path::{Path, PathBuf};

use cryptoki_sys::{CKA_ENCRYPT, CKA_VALUE_LEN, CKM_AES_ECB, CKM_AES_KEY_GEN};
use strongroom_client::{Call as _, Client, Config};
use strongroom_tests::{
    ByHand, Region, Scratch, command_line, compile_module, program, program_at, release,
    servers_scenario, stop, wait_until,
};
use strongroom_wire::limits::{FRAME_BYTES_MAX, PAGE_BYTES_MAX};
use strongroom_wire::message::{Attribute, Encrypt, GenerateKey, Mechanism, Template};

use crate::audit::{audit, export, independent, status, verify};
use crate::released::released_program;

const CONNECTIONS: usize = 24;
/// A connection keeps up to 1,260 uses to itself.
const USES: usize = 1200;
/// A log is full with those uses.
const LOG_BYTES_MAX: &str = "1000000";

#[test]
#[ignore = "a long form: cargo xtask test --full"]
fn release_0_3_0_reads_the_records_of_piled_up_uses() {
    let Some(old) = released_program("0.3.0") else { return };
    let region = Region::up("audit-piled-up");
    let _hsm = fill_log(&region, &release().join("strongroom"));
    program(&old).args(["audit", "export", "--dir"]).arg(region.dir()).ok();
    let file = region.dir().join(format!("audit/{}.audit", region.id_of(0)));
    assert!(longest_body(&file) <= PAGE_BYTES_MAX);
    let output =
        program(&old).args(["audit", "verify", "--dir"]).arg(region.dir()).arg(file).text();
    assert_has_all_uses(&output);
}

#[test]
#[ignore = "a long form: cargo xtask test --full"]
fn oversized_record_of_0_3_0_is_exported_archived_and_pruned() {
    let Some(old) = released_program("0.3.0") else { return };
    let region = Region::made_by(&old, "audit-oversized", 1);
    let _hsm = fill_log(&region, Path::new(&old));

    region.strongroom("upgrade").env("STRONGROOM_AUDIT_BYTES_MAX", LOG_BYTES_MAX).ok();
    wait_until("the log is still full", || {
        region.make_key("refused").output().status.code() == Some(1)
    });
    let refusal = program(&old).args(["audit", "export", "--dir"]).arg(region.dir()).fails();
    assert!(refusal.contains("use version 0.4.0"), "{refusal}");

    let files = export(&region);
    assert!(longest_body(&files[0]) > FRAME_BYTES_MAX);
    assert_has_all_uses(&verify(&region, &files).text());
    independent(&region, &files).ok();
    let uses = audit(&region, "query").args(["--command", "encrypt"]).text();
    assert_eq!(uses.lines().count(), CONNECTIONS * USES);

    let archive: PathBuf = region.scratch.file("archive");
    audit(&region, "export").arg("--prune").arg("--archive").arg(&archive).ok();
    region.program("strongroom").arg("report").arg(&archive).ok();
    assert_has_all_uses(&verify(&region, &[archive]).text());
    wait_until("the HSM serves again", || region.make_key("made").output().status.success());
}

#[test]
#[ignore = "a long form: cargo xtask test --full"]
fn server_archives_and_prunes_an_oversized_record_of_0_3_0() {
    let scratch = Scratch::new("released-programs");
    let Some(old) = released_program("0.3.0") else { return };
    let library = compile_module("hold_housekeeping", &scratch);
    servers_scenario("oversized")
        .env("RELEASED_PROGRAM", old)
        .env("HOLD_LIBRARY", library)
        .passes();
}

/// Restarts the region's HSM with this program, and has its housekeeping find all uses at once.
fn fill_log(region: &Region, strongroom: &Path) -> ByHand {
    let (arguments, release_file) =
        (command_line(region.process()), region.scratch.file("release"));
    stop(region.process());
    let hsm = program_at(strongroom)
        .args(&arguments[1..])
        .env("STRONGROOM_AUDIT_BYTES_MAX", LOG_BYTES_MAX)
        .env("LD_PRELOAD", compile_module("hold_housekeeping", &region.scratch))
        .env("RELEASE_FILE", &release_file);
    let hsm = ByHand(hsm.into_command().spawn().expect("an HSM"));
    // Dropped before the HSM, which waits for its housekeeping when it stops.
    let held = HeldHousekeeping(release_file);
    region.wait_until("it is back", |hsms| hsms[0]["condition"] == "serving");
    let _clients = std::thread::scope(|scope| {
        let threads = [(); CONNECTIONS].map(|()| scope.spawn(|| client_with_uses(region)));
        threads.map(|thread| thread.join().expect("all uses"))
    });
    drop(held);
    wait_until("the log is full", || status(region).iter().any(|log| log["full"] == true));
    hsm
}

/// Creates the file that `hold_housekeeping.c` waits for when it is dropped.
struct HeldHousekeeping(PathBuf);

impl Drop for HeldHousekeeping {
    fn drop(&mut self) {
        fs::write(&self.0, "").expect("written");
    }
}

/// A client has connections of its own, and keeps them open.
fn client_with_uses(region: &Region) -> Client {
    let path = region.dir().join("client.json");
    let config = Config::parse(&fs::read_to_string(&path).expect("a file"), &path).expect("valid");
    let client = Client::open(config, "audit-limits").expect("a connection");
    client.login_with_pin(region.variable("CLOUDHSM_PIN").as_bytes()).expect("a login");
    let mechanism = |kind| Some(Mechanism { kind, parameter: None });
    let attributes = vec![
        Attribute { kind: CKA_VALUE_LEN, value: 32_u64.to_le_bytes().to_vec() },
        Attribute { kind: CKA_ENCRYPT, value: vec![1] },
    ];
    let template = Some(Template { attributes });
    let generate = GenerateKey { mechanism: mechanism(CKM_AES_KEY_GEN), template };
    let handle = client.session(1).generate_key(generate).expect("a key");
    for _ in 0..USES {
        let encrypt = Encrypt { handle, mechanism: mechanism(CKM_AES_ECB), data: vec![0; 16] };
        client.session(1).encrypt(encrypt).expect("a ciphertext");
    }
    client
}

fn longest_body(file: &Path) -> usize {
    let text = fs::read_to_string(file).expect("a file");
    let bodies = text.lines().skip(1).filter_map(|line| line.rsplit(' ').next());
    bodies.map(|base64| base64.len() / 4 * 3).max().expect("records")
}

/// `up` signs with a key too, so there are a few more.
fn assert_has_all_uses(verified: &str) {
    let (before, _) = verified.split_once(" uses of keys").expect("a count");
    let uses: usize = before.rsplit(' ').next().and_then(|it| it.parse().ok()).expect("a number");
    assert!((CONNECTIONS * USES..CONNECTIONS * USES + 10).contains(&uses), "{verified}");
}
