//! What a program feels of others: many that start at once, RSA key generation beside its signatures; and a search of the
//! audit log.

use std::process::{Child, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use cryptoki_sys::{CK_ULONG, CKA_MODULUS_BITS, CKA_PUBLIC_EXPONENT, CKM_RSA_PKCS_KEY_PAIR_GEN};
use serde_json::{Value, json};
use strongroom_tests::{Program, Region, attribute, bytes};

use crate::Work;
use crate::measure::{measure, summary};
use crate::module::{LoggedIn, text};
use crate::report::{budget, me, median};

const PROGRAMS: usize = 200;
const TYPOS: usize = 3;
const GENERATING_THREADS: usize = 8;
const SIGNING_TIME: Duration = Duration::from_secs(2);
const SEARCH_ROUNDS: usize = 3;

pub(crate) fn run() -> Result<Value, String> {
    let starts = [3, 6].map(simultaneous_starts).into_iter().collect::<Result<Vec<_>, _>>()?;
    let region = Region::up("bench-contention");
    let generation = signatures_beside_generation(&region)?;
    Ok(json!({ "starts": starts, "generation": generation, "search": search(&region)? }))
}

/// The first round finds the HSMs' password caches empty, except the one that `up` has used.
fn simultaneous_starts(hsms: usize) -> Result<Value, String> {
    let region = Region::cluster("bench-starts", hsms);
    let digest = region.scratch.write("digest", [7; 32]);
    region
        .pkcs11_tool()
        .args("--keypairgen --key-type EC:prime256v1 --usage-sign --id 5707".split(' '))
        .ok();
    let signer = |pin: &str| {
        // Each waits for the end of its input, so that all start together.
        let script = r#"read -r; exec pkcs11-tool --module "$STRONGROOM_PKCS11" --pin env:PIN --id 5707 --sign -m ECDSA -i "$0""#;
        region.program("bash").args(["-c", script]).arg(&digest).env("PIN", pin)
    };
    let mut rounds = Vec::new();
    for (name, typos) in [("first", 0), ("again", 0), ("after 3 typos", TYPOS)] {
        (0..typos).for_each(|_| drop(signer("crypto_user:mistyped").input("").fails()));
        let (seconds, locked) = start_together(|| signer(region.variable("CLOUDHSM_PIN")))?;
        println!(
            "{PROGRAMS} programs at once on {hsms} HSMs, {name}: slowest {seconds:.2} s, {locked} locked out"
        );
        budget("the slowest ≤ 1.5 s", seconds, |seconds| seconds <= 1.5);
        budget("none gets CKR_PIN_LOCKED", locked as f64, |locked| locked == 0.0);
        rounds.push(json!({ "round": name, "slowest_seconds": seconds, "locked": locked }));
    }
    Ok(json!({ "hsms": hsms, "rounds": rounds }))
}

/// The time until the last program has ended, and how many were locked out. Any other failure is an error.
fn start_together(program: impl Fn() -> Program) -> Result<(f64, usize), String> {
    let spawn = |_| {
        program()
            .into_command()
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(Stdio::piped())
            .spawn()
    };
    let mut children: Vec<Child> =
        (0..PROGRAMS).map(spawn).collect::<Result<_, _>>().map_err(|e| e.to_string())?;
    let started = Instant::now();
    children.iter_mut().for_each(|child| drop(child.stdin.take()));
    let mut locked = 0;
    for child in children {
        let output = child.wait_with_output().map_err(|e| e.to_string())?;
        match String::from_utf8_lossy(&output.stderr) {
            _ if output.status.success() => {}
            errors if errors.contains("CKR_PIN_LOCKED") => locked += 1,
            errors => return Err(errors.into_owned()),
        }
    }
    Ok((started.elapsed().as_secs_f64(), locked))
}

fn signatures_beside_generation(region: &Region) -> Result<Value, String> {
    let output = region.program(&me()?.to_string_lossy()).arg("--sign-beside-generation").ok();
    let figures: Value = serde_json::from_slice(&output).map_err(|e| e.to_string())?;
    println!(
        "one P-256 signature, alone and while {GENERATING_THREADS} threads generate RSA-4096 keys"
    );
    for (name, limit) in [("p50_us", 2.0), ("p99_us", 5.0)] {
        let [alone, beside] =
            ["alone", "beside"].map(|side| figures[side][name].as_f64().unwrap_or(f64::NAN));
        println!("  {name} {alone:8.0} {beside:8.0}");
        budget(&format!("{name} ≤ {limit} × alone"), beside / alone, |ratio| ratio <= limit);
    }
    Ok(figures)
}

/// In a process of its own, which has the region's environment.
pub(crate) fn sign_beside_generation() -> Result<(), String> {
    let user = LoggedIn::from_environment()?;
    let key = user.key(Work::P256)?;
    let sign = || {
        let latencies = measure(1, SIGNING_TIME, || user.step(Work::P256, key))?;
        Ok::<_, String>(summary(latencies.concat(), 1, SIGNING_TIME))
    };
    let is_over = AtomicBool::new(false);
    let generate = || {
        let (session, bits) = (user.module.session().map_err(text)?, 4096 as CK_ULONG);
        let public = [attribute(CKA_MODULUS_BITS, &bits), bytes(CKA_PUBLIC_EXPONENT, &[1, 0, 1])];
        while !is_over.load(Ordering::Relaxed) {
            user.module.pair(session, CKM_RSA_PKCS_KEY_PAIR_GEN, &public, &[]).map_err(text)?;
        }
        Ok::<_, String>(())
    };
    let alone = sign()?;
    let beside = std::thread::scope(|scope| {
        let generators: Vec<_> = (0..GENERATING_THREADS).map(|_| scope.spawn(generate)).collect();
        let beside = sign();
        is_over.store(true, Ordering::Relaxed);
        generators
            .into_iter()
            .try_for_each(|thread| thread.join().unwrap_or(Err("a thread panicked".into())))?;
        beside
    })?;
    println!("{}", json!({ "alone": alone, "beside": beside }));
    user.close()
}

/// Both commands have one thread and read a cached file, so their time is processor time.
fn search(region: &Region) -> Result<Value, String> {
    let fill = [
        "--measure",
        Work::Batch.name(),
        "1",
        "4000",
        region.variable("STRONGROOM_PKCS11"),
        region.variable("CLOUDHSM_PIN"),
    ];
    region.program(&me()?.to_string_lossy()).args(fill).ok();
    let out = region.scratch.file("export");
    let audit = |command: &str| region.program("strongroom").args(["audit", command]);
    let as_admin = audit("export")
        .env("CLOUDHSM_ROLE", "admin")
        .env("CLOUDHSM_PIN", format!("admin:{}", region.admin_password()));
    as_admin.arg("--out").arg(&out).ok();
    let files: Vec<_> =
        out.read_dir().map_err(|e| e.to_string())?.flatten().map(|entry| entry.path()).collect();
    let seconds = |command: &dyn Fn() -> Program| {
        let once = |_| {
            let started = Instant::now();
            command().args(&files).ok();
            started.elapsed().as_secs_f64()
        };
        median(&(0..SEARCH_ROUNDS).map(once).collect::<Vec<_>>())
    };
    let verify = seconds(&|| audit("verify").arg("--ca").arg(region.dir().join("customerCA.crt")));
    let query = seconds(&|| audit("query").args(["--user", "999999"]));
    println!("audit verify {verify:.3} s, audit query that matches nothing {query:.3} s");
    budget("query ≤ 2 × verify", query / verify, |ratio| ratio <= 2.0);
    Ok(json!({ "verify_seconds": verify, "query_seconds": query }))
}
