//! The KMIP gateway beside PyKMIP's server. The load comes from `tests/clients/kmip/bench.py`.

use serde_json::Value;
use strongroom_tests::{Region, kept, python_with, release, unused_address};

use crate::report::budget;

pub(crate) fn run() -> Result<Value, String> {
    let mut region = Region::cluster("bench-kmip", 3);
    region.start_with_kmip();
    let python = python_with(&kept("pykmip-0.11.0"), &["pykmip==0.11.0"]);
    let path = format!("{}:{}", release().display(), std::env::var("PATH").unwrap_or_default());
    let script = release().join("../../tests/clients/kmip/bench.py");
    let load = region
        .program(&python.to_string_lossy())
        .env("PATH", path)
        .dir(region.scratch.path())
        .arg("-B")
        .arg(script);
    let figures: Value =
        serde_json::from_slice(&load.arg(format!("{}:5696", unused_address())).ok())
            .map_err(|e| e.to_string())?;
    let number = |value: &Value| value.as_f64().unwrap_or(f64::NAN);
    println!("KMIP on 3 HSMs, 4 connections: calls/s\n{:28}{:>10}{:>10}", "", "gateway", "PyKMIP");
    for row in ["Get", "Encrypt", "Encrypt, new connections"] {
        let [ours, theirs] = ["strongroom", "pykmip"].map(|side| number(&figures[row][side]));
        println!("  {row:26}{ours:>10.0}{theirs:>10.0}");
        if !row.contains("new") {
            budget(&format!("{row} ≥ 10 × PyKMIP"), ours / theirs, |ratio| ratio >= 10.0);
        }
    }
    budget("logins for new connections: none", number(&figures["logins"]), |count| count == 0.0);
    let [few, many] = [0, 1].map(|size| number(&figures["locate_us"][size]));
    budget(
        &format!("Locate by name among 100,000 ≤ 2 × among 1,000 ({few:.0} µs)"),
        many / few,
        |ratio| ratio <= 2.0,
    );
    Ok(figures)
}
