//! A signature's cost through the JCE provider, by JMH, and through the PKCS#11 module, which sends the same request.

use std::process::Command;

use serde_json::{Value, json};
use strongroom_tests::{Java, Region};

use crate::Work;
use crate::report::{budget, me, median};

const ROUNDS: usize = 5;
/// A JMH round: warm up until Java has compiled the code, then measure once.
const ROUND: &str = "-f 1 -wi 2 -w 1 -i 1 -r 1 -v SILENT -jvmArgs -Xmx256m -rf json -rff";

/// Both sides in turn, round after round.
pub(crate) fn run() -> Result<Value, String> {
    println!("\nsignatures of one thread through the C library and through Java, p50 in µs");
    let region = Region::up("bench-jce");
    let java = Java::compiled(&region.scratch, "bench");
    let mut figures = Vec::new();
    for (name, work) in [("rsa2048", Work::Rsa2048), ("p256", Work::P256)] {
        let mut rounds = [Vec::new(), Vec::new()];
        for _ in 0..ROUNDS {
            rounds[0].push(module(&region, work)?);
            rounds[1].push(provider(&region, &java, name)?);
        }
        let [c, java] = rounds.each_ref().map(|rounds| median(rounds));
        println!("  {:<14} C library {c:>7.1}   Java {java:>7.1}", work.name());
        if work == Work::Rsa2048 {
            budget("Java ÷ C library ≤ 1.10", java / c, |ratio| ratio <= 1.1);
        } else {
            budget("Java − C library ≤ 15 µs", java - c, |us| us <= 15.0);
        }
        figures.push(json!({ "work": work.name(), "c_us": rounds[0], "java_us": rounds[1] }));
    }
    Ok(figures.into())
}

fn module(region: &Region, work: Work) -> Result<f64, String> {
    let output = Command::new(me()?)
        .envs(&region.environment)
        .args(["--measure", work.name(), "1", "1000"])
        .args(["STRONGROOM_PKCS11", "CLOUDHSM_PIN"].map(|name| region.variable(name)))
        .output()
        .map_err(|e| e.to_string())?;
    let printed: Value = serde_json::from_slice(&output.stdout)
        .map_err(|_| String::from_utf8_lossy(&output.stderr).into_owned())?;
    printed["p50_us"].as_f64().ok_or_else(|| "no figure".to_owned())
}

fn provider(region: &Region, java: &Java, name: &str) -> Result<f64, String> {
    let file = region.scratch.file("jmh.json");
    let start = |program: &str| region.program(program);
    let words: Vec<&str> =
        ["org.openjdk.jmh.Main", name].into_iter().chain(ROUND.split(' ')).collect();
    java.run(start, &words).arg(&file).ok();
    let text = std::fs::read(&file).map_err(|e| format!("{}: {e}", file.display()))?;
    let printed: Value = serde_json::from_slice(&text).map_err(|e| e.to_string())?;
    let median = &printed[0]["primaryMetric"]["scorePercentiles"]["50.0"];
    median.as_f64().ok_or_else(|| "JMH gives no median".to_owned())
}
