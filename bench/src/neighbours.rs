//! A good user's signatures, alone and beside a user who takes all that it can get of one resource, on three servers.

use std::os::unix::fs::MetadataExt as _;

use serde_json::Value;
use strongroom_tests::{MountNamespace, Scratch, compile, servers_scenario};

use crate::report::budget;

/// How long the good user signs for each figure.
const MEASURE_MS: &str = "3000";

pub(crate) fn run() -> Result<Value, String> {
    let scratch = Scratch::new("bench-neighbours");
    let neighbour = compile("neighbour", &scratch);
    let scenario = || {
        servers_scenario("neighbours").env("NEIGHBOUR", &neighbour).env("MEASURE_MS", MEASURE_MS)
    };
    let mut output = scenario().text();
    if std::fs::metadata("/proc/self").is_ok_and(|it| it.uid() == 0) {
        let _mounts = MountNamespace::enter();
        output += &scenario().env("SMALL_DISKS", "1").text();
    } else {
        println!("the disk is left out: it needs root to mount");
    }
    let rows =
        output.lines().filter(|line| line.starts_with('{')).map(serde_json::from_str::<Value>);
    let rows = rows.collect::<Result<Vec<_>, _>>().map_err(|e| e.to_string())?;
    println!(
        "P-256 signatures of 4 threads: rate and 99th percentile, alone and beside a bad neighbour"
    );
    for row in &rows {
        let figure = |side: &str, name: &str| row[side][name].as_f64().unwrap_or(f64::NAN);
        let (resource, alone, beside) = (
            row["resource"].as_str().unwrap_or_default(),
            figure("alone", "rate"),
            figure("beside", "rate"),
        );
        let [p99_alone, p99_beside] = ["alone", "beside"].map(|side| figure(side, "p99_us"));
        println!(
            "  {resource:24} {alone:7.0}/s {p99_alone:6.0} µs {beside:7.0}/s {p99_beside:6.0} µs"
        );
        let least = if resource == "processor" { 0.4 } else { 0.9 };
        budget(&format!("beside ≥ {least} × alone"), beside / alone, |ratio| ratio >= least);
    }
    Ok(rows.into())
}
