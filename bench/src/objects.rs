//! A million token objects and a full set of deleted keys in one HSM: how long searches take at the client, how much
//! memory the HSM needs, how soon it serves again after a stop, how long a second HSM takes to join, and how fast three
//! then delete and make keys, and sign while they compare their states.
//!
//! The objects are made as any application makes them, by C_GenerateKey and C_GenerateKeyPair from many threads: each
//! is authorised, masked, agreed on, and on disk. `STRONGROOM_BENCH_OBJECTS` says how many, if a million is too many
//! for the time at hand.

use std::hint::black_box;
use std::io::{BufRead as _, BufReader};
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use cryptoki_sys::*;
use serde_json::{Value, json};
use strongroom_tests::{Called, Module, Region, attribute, bytes, plain, stop};

use crate::Work;
use crate::measure::summary;
use crate::module::{LoggedIn, text};
use crate::report::{Part, budget, me};

/// As many as a cluster may have, less some room for what a test adds.
const OBJECTS: u64 = 999_000;
/// Twice as many as the cluster keeps for one owner.
const DELETED: u64 = 20_000;
/// The P-256 pairs among them: few, so that a search by class and key type is selective.
const PAIRS: u64 = 50;
const THREADS: usize = 16;
/// Searches of one kind.
const SEARCHES: u64 = 500;
const COMPARISON_POLL_INTERVAL: Duration = Duration::from_secs(1);
const COMPARISON_TIMEOUT: Duration = Duration::from_secs(600);
/// Keys that are listed with their attributes.
const LISTED: u64 = 10_000;

/// The parts, by their names on the command line.
pub(crate) const PARTS: [(&str, Part); 2] = [("objects", objects), ("listing", listing)];

/// The requested number of objects.
fn count() -> Result<u64, String> {
    match std::env::var("STRONGROOM_BENCH_OBJECTS") {
        Ok(count) => count.parse().map_err(|e| format!("STRONGROOM_BENCH_OBJECTS: {e}")),
        Err(_) => Ok(OBJECTS),
    }
}

fn objects() -> Result<Value, String> {
    let count = count()?;
    let mut region = Region::up("bench-objects");
    let empty = memory(region.process())?.now;
    region.admin("cluster deletion-policy set --keep 7d").ok();
    child(&region, "--objects-create", DELETED)?;
    child(&region, "--objects-delete", DELETED)?;
    let begun = Instant::now();
    child(&region, "--objects-fill", count)?;
    let fill = begun.elapsed().as_secs_f64();
    println!("{count} token objects made in {fill:.0} s: {:.0}/s", rate(count, fill));
    let filled = memory(region.process())?;

    let begun = Instant::now();
    stop(region.process());
    let stopped = begun.elapsed().as_secs_f64();
    let begun = Instant::now();
    region.start();
    let restart = begun.elapsed().as_secs_f64();
    let restarted = memory(region.process())?;
    println!("stop {stopped:.1} s; start until it serves {restart:.1} s");

    let searches = child(&region, "--objects-look", count)?;
    let searches: Value = serde_json::from_str(&searches).map_err(|e| e.to_string())?;
    let mut slowest = 0.0_f64;
    for search in searches.as_array().into_iter().flatten() {
        let number = |name: &str| search[name].as_f64().unwrap_or(0.0);
        println!(
            "  {:<44} {:>9} found   p50 {:>9.1} µs   p99 {:>9.1} µs",
            search["search"].as_str().unwrap_or_default(),
            search["found"],
            number("p50_us"),
            number("p99_us")
        );
        if search["indexed"] == true {
            slowest = slowest.max(number("p50_us"));
        }
    }
    let inventory = inventory(&region);
    let searched = memory(region.process())?;
    let most = [filled.now, restarted.now, searched.now].into_iter().max().unwrap_or(0);
    println!(
        "memory of the HSM's process, MiB: empty {}, filled {} (peak {}), restarted {} (peak {}), \
         after the searches {}",
        mib(empty),
        mib(filled.now),
        mib(filled.peak),
        mib(restarted.now),
        mib(restarted.peak),
        mib(searched.now)
    );
    let begun = Instant::now();
    region.resize(2);
    region.wait_until_equal();
    let join = begun.elapsed().as_secs_f64();
    println!("a second HSM joins: {join:.1} s until it is equal and serves");
    region.resize(3);
    region.wait_until_equal();
    let per_second = |what| {
        let (begun, keys) = (Instant::now(), DELETED.min(count - 2 * PAIRS));
        child(&region, what, keys).map(|_| rate(keys, begun.elapsed().as_secs_f64()))
    };
    let (deletions, creations) = (per_second("--objects-delete")?, per_second("--objects-create")?);
    println!(
        "three HSMs, {THREADS} threads: {deletions:.0} keys found and deleted a second, {creations:.0} made"
    );

    let comparison = signing_beside_comparison(&region)?;

    budget("find by an indexed attribute, median, µs ≤ 1,000", slowest, |us| us <= 1000.0);
    let million = |bytes: u64| mib(bytes) * 1e6 / count.max(1) as f64;
    budget("memory, MiB a million objects ≤ 600", million(most), |mib| mib <= 600.0);
    budget("durable AES keys, 3 HSMs: ≥ 1,500/s", creations, |rate| rate >= 1500.0);
    budget("start until it serves, s ≤ 7", restart, |s| s <= 7.0);
    Ok(json!({
        "objects": count, "fill_seconds": fill, "stop_seconds": stopped, "start_seconds": restart,
        "join_seconds": join, "comparison": comparison, "searches": searches, "inventory": inventory, "deletions_per_second": deletions, "creations_per_second": creations,
        "memory_bytes": {
            "empty": empty, "filled": filled.now, "filled_peak": filled.peak,
            "restarted": restarted.now, "restarted_peak": restarted.peak, "searched": searched.now,
        },
    }))
}

/// Signs while a follower starts and all HSMs compare their states, and then for as long again.
fn signing_beside_comparison(region: &Region) -> Result<Value, String> {
    // `Region::status` would make each HSM hash its state.
    let is_compared = || {
        let output = region.strongroom("status").arg("--json").output();
        let status: Value = serde_json::from_slice(&output.stdout).unwrap_or_default();
        let index = |hsm: usize| status["hsms"][hsm]["compared-at"].as_u64();
        index(0).is_some() && (1..3).all(|hsm| index(hsm) == index(0))
    };
    let wait_for_comparison = || {
        let begun = Instant::now();
        while !is_compared() {
            if begun.elapsed() > COMPARISON_TIMEOUT {
                return Err("the HSMs did not compare their states".to_owned());
            }
            std::thread::sleep(COMPARISON_POLL_INTERVAL);
        }
        Ok(())
    };
    wait_for_comparison()?;
    stop(region.process_of((region.leader() + 1) % 3));
    let (beside, time) = sign_during(region, || {
        region.start();
        wait_for_comparison()
    })?;
    let (after, _) = sign_during(region, || {
        std::thread::sleep(time);
        Ok(())
    })?;
    let seconds = time.as_secs_f64();
    println!(
        "an HSM starts and all three compare their states in {seconds:.0} s. P-256 meanwhile: {beside}; afterwards: {after}"
    );
    let longest_ms = beside["longest_us"].as_f64().unwrap_or(f64::MAX) / 1000.0;
    budget("longest signature during a comparison, ms ≤ 100", longest_ms, |ms| ms <= 100.0);
    Ok(json!({ "seconds": seconds, "beside": beside, "after": after }))
}

/// The figures of a child that signs without a pause while `work` runs, and the time of `work`.
fn sign_during(
    region: &Region,
    work: impl FnOnce() -> Result<(), String>,
) -> Result<(Value, Duration), String> {
    let mut command = child_command(region, "--objects-sign", 0)?;
    let mut signer =
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().map_err(|e| e.to_string())?;
    let mut lines = BufReader::new(signer.stdout.take().expect("a pipe")).lines();
    let mut next_line = || lines.next().and_then(Result::ok).ok_or("the signing child has failed");
    next_line()?;
    let begun = Instant::now();
    let result = work().map(|()| begun.elapsed());
    drop(signer.stdin.take());
    let figures = next_line();
    signer.wait().map_err(|e| e.to_string())?;
    Ok((serde_json::from_str(&figures?).map_err(|e| e.to_string())?, result?))
}

/// Prints a line when it begins, and signs until the standard input ends.
fn sign_until_end_of_input(logged_in: &LoggedIn) -> Result<Value, String> {
    let mut sign = logged_in.step(Work::P256, logged_in.key(Work::P256)?)?;
    sign()?;
    println!("ready");
    let input = std::thread::spawn(|| std::io::stdin().lines().count());
    let (begun, mut latencies) = (Instant::now(), Vec::new());
    while !input.is_finished() {
        let call = Instant::now();
        sign()?;
        latencies.push(u64::try_from(call.elapsed().as_nanos()).unwrap_or(u64::MAX));
    }
    let longest = Duration::from_nanos(latencies.iter().copied().max().unwrap_or(0));
    let mut figures = summary(latencies, 1, begun.elapsed());
    figures["longest_us"] = micros(longest).into();
    Ok(figures)
}

/// Times `strongroom keys`: a search that looks at every key, and each export.
fn inventory(region: &Region) -> Value {
    let runs = [
        ("--label pair-49", 1.0),
        ("--quantum-unsafe", 1.0),
        ("--csv", 60.0),
        ("--json", 60.0),
        ("--cbom", 60.0),
    ];
    let time_run = |(options, seconds_max): (&str, f64)| {
        let (begun, mut peak) = (Instant::now(), 0);
        let mut command = Command::new(strongroom_tests::release().join("strongroom"));
        command.arg("keys").arg("--dir").arg(region.dir()).args(options.split(' '));
        let mut child = command.stdout(Stdio::null()).spawn().expect("strongroom runs");
        let status = loop {
            peak = memory(child.id()).map_or(peak, |memory| memory.peak.max(peak));
            match child.try_wait().expect("a child") {
                Some(status) => break status,
                None => std::thread::sleep(std::time::Duration::from_millis(10)),
            }
        };
        assert!(status.success(), "strongroom keys {options}");
        let seconds = begun.elapsed().as_secs_f64();
        println!("strongroom keys {options}: {seconds:.2} s, at most {} MiB", mib(peak));
        budget(&format!("keys {options}, s ≤ {seconds_max}"), seconds, |it| it <= seconds_max);
        json!({ "options": options, "seconds": seconds, "peak_bytes": peak })
    };
    runs.into_iter().map(time_run).collect()
}

/// All objects with their attributes, as tools list them.
fn listing() -> Result<Value, String> {
    let region = Region::up("bench-listing");
    child(&region, "--objects-fill", LISTED)?;
    let timed = |what: &str, run: &dyn Fn()| {
        let begun = Instant::now();
        run();
        let seconds = begun.elapsed().as_secs_f64();
        println!("{LISTED} objects listed by {what}: {seconds:.2} s");
        seconds
    };
    let tool = timed("pkcs11-tool --list-objects", &|| {
        black_box(region.pkcs11_tool().arg("--list-objects").text());
    });
    let one_by_one = child(&region, "--objects-list", LISTED)?;
    let own: Value = serde_json::from_str(&one_by_one).map_err(|e| e.to_string())?;
    println!(
        "{LISTED} objects listed by a C program, 8 attributes of each, one a call: {:.2} s",
        own["seconds"].as_f64().unwrap_or_default()
    );
    Ok(json!({ "objects": LISTED, "pkcs11_tool_seconds": tool, "program": own }))
}

/// Runs a child of this program that loads the module, and returns its output.
fn child(region: &Region, what: &str, count: u64) -> Result<String, String> {
    let output = child_command(region, what, count)?.output().map_err(|e| e.to_string())?;
    if output.status.success() {
        Ok(String::from_utf8_lossy(&output.stdout).into_owned())
    } else {
        Err(String::from_utf8_lossy(&output.stderr).into_owned())
    }
}

fn child_command(region: &Region, what: &str, count: u64) -> Result<Command, String> {
    let mut command = Command::new(me()?);
    command.envs(&region.environment).args([what, &count.to_string()]);
    command.arg(region.variable("STRONGROOM_PKCS11")).arg(region.variable("CLOUDHSM_PIN"));
    Ok(command)
}

/// Runs the named part in a child. Arguments: COUNT MODULE PIN.
///
/// # Errors
/// If a call of the module fails.
pub(crate) fn child_main(what: &str, arguments: &[String]) -> Result<(), String> {
    let [count, module, pin] = arguments else {
        return Err(format!("{what} COUNT MODULE PIN"));
    };
    let count: u64 = count.parse().map_err(|e| format!("{count}: {e}"))?;
    let logged_in = LoggedIn::open(Path::new(module), pin)?;
    match what {
        "--objects-fill" => fill(&logged_in, count)?,
        "--objects-create" => create_keys(&logged_in.module, count)?,
        "--objects-delete" => delete_keys(&logged_in.module, count)?,
        "--objects-sign" => println!("{}", sign_until_end_of_input(&logged_in)?),
        "--objects-look" => println!("{}", look(&logged_in, count)?),
        _ => println!("{}", list(&logged_in)?),
    }
    logged_in.close()
}

fn label(number: u64) -> String {
    format!("key-{number:07}")
}

fn id(number: u64) -> [u8; 8] {
    number.to_be_bytes()
}

/// Calls `work` for each number below `count`, from many threads with a session each.
fn in_threads(
    module: &Module,
    count: u64,
    work: impl Fn(CK_SESSION_HANDLE, u64) -> Called + Sync,
) -> Result<(), String> {
    let next = AtomicU64::new(0);
    let worker = || {
        let session = module.session()?;
        let numbers = std::iter::repeat_with(|| next.fetch_add(1, Ordering::Relaxed));
        numbers.take_while(|number| *number < count).try_for_each(|number| work(session, number))
    };
    std::thread::scope(|scope| {
        let workers: Vec<_> = (0..THREADS).map(|_| scope.spawn(worker)).collect();
        workers
            .into_iter()
            .try_for_each(|it| it.join().map_err(|_| "a thread panicked")?.map_err(text))
    })
}

/// Makes AES keys with a label and an identifier of their own each.
fn create_keys(module: &Module, count: u64) -> Result<(), String> {
    in_threads(module, count, |session, number| {
        let (label, id, length): (_, _, CK_ULONG) = (label(number), id(number), 32);
        let template = [
            attribute(CKA_VALUE_LEN, &length),
            attribute(CKA_TOKEN, &CK_TRUE),
            attribute(CKA_ENCRYPT, &CK_TRUE),
            attribute(CKA_DECRYPT, &CK_TRUE),
            bytes(CKA_LABEL, label.as_bytes()),
            bytes(CKA_ID, &id),
        ];
        module.generate(session, plain(CKM_AES_KEY_GEN), &template).map(drop)
    })
}

fn delete_keys(module: &Module, count: u64) -> Result<(), String> {
    in_threads(module, count, |session, number| {
        let found = module.find_all(session, &[bytes(CKA_ID, &id(number))])?;
        module.destroy(session, found.first().copied().unwrap_or(CK_INVALID_HANDLE))
    })
}

/// Makes the AES keys and the pairs.
fn fill(logged_in: &LoggedIn, count: u64) -> Result<(), String> {
    let module = &logged_in.module;
    create_keys(module, count - 2 * PAIRS)?;
    let session = module.session().map_err(text)?;
    for number in 0..PAIRS {
        module.p256_pair(session, Some(&format!("pair-{number}"))).map_err(text)?;
    }
    Ok(())
}

/// Times searches of several kinds, from one thread.
fn look(logged_in: &LoggedIn, count: u64) -> Result<Value, String> {
    let module = &logged_in.module;
    let session = module.session().map_err(text)?;
    let keys = count - 2 * PAIRS;
    let nth = |turn: u64| turn.wrapping_mul(0x9E37_79B9_7F4A_7C15) % keys;
    let find = |template: &[CK_ATTRIBUTE]| module.find_all(session, template).map_err(text);
    let (secret, private) = (CKO_SECRET_KEY, CKO_PRIVATE_KEY);
    let (aes, ec) = (CKK_AES, CKK_EC);
    type Search<'a> = Box<dyn FnMut(u64) -> Result<Vec<CK_OBJECT_HANDLE>, String> + 'a>;
    let searches: Vec<(&str, bool, u64, u64, Search<'_>)> = vec![
        (
            "CKA_LABEL",
            true,
            SEARCHES,
            1,
            Box::new(|turn| find(&[bytes(CKA_LABEL, label(nth(turn)).as_bytes())])),
        ),
        ("CKA_ID", true, SEARCHES, 1, Box::new(|turn| find(&[bytes(CKA_ID, &id(nth(turn)))]))),
        (
            "CKA_CLASS, CKA_KEY_TYPE, CKA_LABEL, CKA_ID",
            true,
            SEARCHES,
            1,
            Box::new(|turn| {
                find(&[
                    attribute(CKA_CLASS, &secret),
                    attribute(CKA_KEY_TYPE, &aes),
                    bytes(CKA_LABEL, label(nth(turn)).as_bytes()),
                    bytes(CKA_ID, &id(nth(turn))),
                ])
            }),
        ),
        (
            "CKA_LABEL that nothing has",
            true,
            SEARCHES,
            0,
            Box::new(|_| find(&[bytes(CKA_LABEL, b"nobody")])),
        ),
        (
            "CKA_CLASS, CKA_KEY_TYPE that few have",
            true,
            SEARCHES,
            PAIRS,
            Box::new(|_| find(&[attribute(CKA_CLASS, &private), attribute(CKA_KEY_TYPE, &ec)])),
        ),
        (
            "CKA_KEY_TYPE, CKA_SIGN, CKA_TOKEN; few",
            true,
            SEARCHES,
            PAIRS,
            Box::new(|_| {
                find(&[
                    attribute(CKA_KEY_TYPE, &ec),
                    attribute(CKA_SIGN, &CK_TRUE),
                    attribute(CKA_TOKEN, &CK_TRUE),
                ])
            }),
        ),
        (
            "CKA_CLASS that nearly all have: all pages",
            false,
            3,
            keys,
            Box::new(|_| find(&[attribute(CKA_CLASS, &secret)])),
        ),
        ("everything: all pages", false, 3, count, Box::new(|_| find(&[]))),
    ];
    let mut rows = Vec::new();
    for (name, indexed, times, expected, mut search) in searches {
        let mut latencies = Vec::new();
        for turn in 0..times {
            let begun = Instant::now();
            let found = search(turn)?;
            latencies.push(begun.elapsed());
            // `up` has left some of its own.
            if !(expected..=expected + 8).contains(&(found.len() as u64)) {
                return Err(format!("{name}: {} found, {expected} expected", found.len()));
            }
        }
        latencies.sort_unstable();
        let at = |share: usize| micros(latencies[(latencies.len() - 1) * share / 100]);
        rows.push(json!({
            "search": name, "indexed": indexed, "found": expected, "p50_us": at(50), "p99_us": at(99),
        }));
    }
    Ok(rows.into())
}

/// The attributes that a careful program reads.
const READ: [CK_ATTRIBUTE_TYPE; 8] = [
    CKA_CLASS,
    CKA_KEY_TYPE,
    CKA_LABEL,
    CKA_ID,
    CKA_SENSITIVE,
    CKA_EXTRACTABLE,
    CKA_LOCAL,
    CKA_DESTROYABLE,
];

/// Finds all objects, and reads their attributes one by one.
fn list(logged_in: &LoggedIn) -> Result<Value, String> {
    let module: &Module = &logged_in.module;
    let session = module.session().map_err(text)?;
    let begun = Instant::now();
    let found = module.find_all(session, &[]).map_err(text)?;
    for object in &found {
        for kind in READ {
            // Ask for absent attributes too.
            let _ = black_box(module.value(session, *object, kind));
        }
    }
    Ok(json!({ "objects": found.len(), "seconds": begun.elapsed().as_secs_f64() }))
}

/// Resident memory of a process, in bytes.
pub(crate) struct Memory {
    pub(crate) now: u64,
    peak: u64,
}

pub(crate) fn memory(process: u32) -> Result<Memory, String> {
    let path = format!("/proc/{process}/status");
    let status = std::fs::read_to_string(&path).map_err(|e| format!("{path}: {e}"))?;
    let of = |name: &str| {
        let line = status.lines().find_map(|line| line.strip_prefix(name));
        let kib = line.and_then(|rest| rest.trim().trim_end_matches(" kB").parse::<u64>().ok());
        kib.map(|kib| kib * 1024).ok_or_else(|| format!("{path} says nothing of {name}"))
    };
    Ok(Memory { now: of("VmRSS:")?, peak: of("VmHWM:")? })
}

pub(crate) fn mib(bytes: u64) -> f64 {
    (bytes >> 20) as f64
}

fn rate(count: u64, seconds: f64) -> f64 {
    count as f64 / seconds
}

fn micros(time: Duration) -> f64 {
    time.as_secs_f64() * 1e6
}
