//! Users' programs beside SoftHSM2: Knot signs a zone, and many short programs sign once each.
//!
//! Knot uses a key once at a time, whatever its threads, so no requests share a round trip. A short program's time goes to the
//! kernel, the dynamic loader and the TLS handshake.

use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};

use serde_json::{Value, json};
use strongroom_tests::Scratch;

use crate::measure::{Step, measure};
use crate::report::{TOKENS, budget, median};
use crate::sides::{Field, LABEL, Side};

const ROUNDS: usize = 3;
const NAMES: u32 = 10_000;
/// Short programs that run at the same time, and for how long.
const STORM: (usize, Duration) = (8, Duration::from_secs(2));

pub(crate) fn run() -> Result<Value, String> {
    let mut rows = Vec::new();
    for threads in [1, 8] {
        let field = Field::new()?;
        let what = format!("Knot, {NAMES} names, signing-threads {threads}");
        let rates = compare(&what, |side| knot(&field, side, threads, NAMES))?;
        budget(
            &format!("{what}: ≥ 2 × softhsm2"),
            median(&rates[0]) / median(&rates[3]),
            |ratio| ratio >= 2.0,
        );
        rows.push(json!({ "what": what, "per_second": rates }));
    }
    let field = Field::new()?;
    for side in TOKENS {
        generate_key(&field, side)?;
    }
    let what = "programs that log in, sign once and end";
    let rates = compare(what, |side| storm(&field, side, STORM.1))?;
    budget(
        &format!("{what}: ≥ 1.5 × softhsm2"),
        median(&rates[0]) / median(&rates[3]),
        |ratio| ratio >= 1.5,
    );
    rows.push(json!({ "what": what, "per_second": rates }));
    Ok(rows.into())
}

/// Each token's rates, measured in turn.
fn compare(
    what: &str,
    rate: impl Fn(Side) -> Result<f64, String>,
) -> Result<[Vec<f64>; TOKENS.len()], String> {
    let mut rates = TOKENS.map(|_| Vec::new());
    for _ in 0..ROUNDS {
        for (side, rates) in TOKENS.into_iter().zip(&mut rates) {
            rates.push(rate(side)?);
        }
    }
    println!("{what}, a second");
    for (side, rates) in TOKENS.iter().zip(&rates) {
        println!("  {:<26} {:>12.0}", side.name(), median(rates));
    }
    Ok(rates)
}

/// Names a second, between Knot's two lines about signing.
pub(crate) fn knot(field: &Field, side: Side, threads: usize, count: u32) -> Result<f64, String> {
    let scratch = Scratch::new("bench-knot");
    let here = scratch.path().display();
    let names: Vec<String> = (0..count).map(|n| format!("n{n} A 192.0.2.1\n")).collect();
    scratch.write(
        "example.com.zone",
        format!("$TTL 3600\n@ SOA n0 n0 1 7200 3600 86400 3600\n@ NS n0\n{}", names.concat()),
    );
    let (mut command, module, pin) = field.program(side, "knotd");
    let configuration = format!(
        "server:\n  rundir: {here}\nlog:\n  - target: stderr\n    any: info\ndatabase:\n  storage: {here}\n\
         keystore:\n  - id: hsm\n    backend: pkcs11\n    config: \"pkcs11:token={LABEL};pin-value={pin} {module}\"\n\
         policy:\n  - id: hsm\n    keystore: hsm\n    signing-threads: {threads}\n\
         zone:\n  - domain: example.com\n    storage: {here}\n    dnssec-signing: on\n    dnssec-policy: hsm\n"
    );
    command.arg("-c").arg(scratch.write("knot.conf", configuration));
    Ok(f64::from(count) / signing_time(&mut command)?.as_secs_f64())
}

fn signing_time(knotd: &mut Command) -> Result<Duration, String> {
    let mut knotd = knotd.stderr(Stdio::piped()).spawn().map_err(|e| format!("knotd: {e}"))?;
    let mut log =
        BufReader::new(knotd.stderr.take().ok_or("no pipe")?).lines().map_while(Result::ok);
    let mut when = |text| match log.find(|line| line.contains(text) || line.contains("error")) {
        Some(line) if line.contains(text) => Ok(Instant::now()),
        other => Err(format!("knotd: {other:?}")),
    };
    let took = when("signing started").and_then(|begun| Ok(when("successfully signed")? - begun));
    let _ = knotd.kill();
    let _ = knotd.wait();
    took
}

/// Programs a second.
pub(crate) fn storm(field: &Field, side: Side, time: Duration) -> Result<f64, String> {
    let scratch = Scratch::new("bench-storm");
    let digest = scratch.write("digest", [7; 32]).display().to_string();
    let failed = AtomicU32::new(0);
    let sign =
        || match pkcs11_tool(field, side, &["--sign", "-m", "ECDSA", "--input-file", &digest]) {
            // SoftHSM2's processes sometimes trip over each other's writes to the token. Those, about 20 %, don't count.
            Err(_) if side == Side::SoftHsm => {
                failed.fetch_add(1, Ordering::Relaxed);
                Ok(())
            }
            result => result,
        };
    let times = measure(STORM.0, time, || Ok(Box::new(sign) as Step<'_>))?.concat();
    let failed = failed.into_inner();
    if failed > 0 {
        println!("({}: {failed} of {} programs failed)", side.name(), times.len());
    }
    // Each thread's last program ends after the time is over.
    let seconds = times.iter().sum::<u64>() as f64 / 1e9 / STORM.0 as f64;
    Ok((times.len() as f64 - f64::from(failed)) / seconds)
}

/// Makes the key for [`storm`].
pub(crate) fn generate_key(field: &Field, side: Side) -> Result<(), String> {
    pkcs11_tool(field, side, &["--keypairgen", "--key-type", "EC:prime256v1", "--usage-sign"])
}

fn pkcs11_tool(field: &Field, side: Side, text: &[&str]) -> Result<(), String> {
    field.pkcs11_tool(side, &[&["--pin", "env:PIN", "--id", "5707"], text].concat())
}
