//! The KMIP gateway beside PyKMIP's server. The load comes from `tests/clients/kmip/bench.py`.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::path::Path;
use std::process::{Child, ChildStdout, Command, Stdio};

use serde_json::Value;
use strongroom_tests::{
    Program, Region, client, kept, path_with, program_at, python_with, release, unused_address,
};

use crate::report::budget;

/// A script of `tests/clients/kmip` that finds `strongroom` in `programs`.
pub(crate) fn script<'a>(
    name: &str,
    programs: &Path,
    environment: impl IntoIterator<Item = (&'a String, &'a String)>,
) -> Program {
    let python = program_at(&python_with(&kept("pykmip-0.11.0"), &["pykmip==0.11.0"]));
    let python =
        environment.into_iter().fold(python, |python, (name, value)| python.env(name, value));
    let strongroom = programs.join("strongroom");
    python
        .env("PYTHONPATH", client(""))
        .env("STRONGROOM", &strongroom)
        .env("PATH", path_with(&[strongroom]))
        .arg(client("kmip").join(name))
}

/// Starts the region's KMIP gateway. Returns false if the programs in this folder have none.
pub(crate) fn start_gateway(region: &mut Region, programs: &Path) -> bool {
    let strongroom = || program_at(&programs.join("strongroom")).without("STRONGROOM_NO_KMS");
    let has_kmip = strongroom().args(["kmip", "--help"]).output().status.success();
    if has_kmip {
        strongroom().args(["up", "--kmip", "--dir"]).arg(region.dir()).ok();
        region.environment = region.read_environment();
    }
    has_kmip
}

/// `bench_rounds.py`, which does one round for each line of its input, and answers with a line of JSON.
pub(crate) struct RoundProcess {
    child: Child,
    output: BufReader<ChildStdout>,
}

impl RoundProcess {
    /// Starts the child, and discards its first round.
    pub(crate) fn start(mut command: Command) -> Result<Self, String> {
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = command.spawn().map_err(|e| e.to_string())?;
        let output = BufReader::new(child.stdout.take().ok_or("no pipe")?);
        let mut process = Self { child, output };
        process.round().map(|_| process)
    }

    pub(crate) fn round(&mut self) -> Result<Value, String> {
        let mut line = String::new();
        let asked = self.child.stdin.as_ref().ok_or("no pipe")?.write_all(b"\n");
        if asked.and_then(|()| self.output.read_line(&mut line)).is_ok_and(|bytes| bytes > 0) {
            return serde_json::from_str(&line).map_err(|e| e.to_string());
        }
        let errors = self.child.stderr.as_mut().ok_or("no pipe")?;
        errors.read_to_string(&mut line).map_err(|e| e.to_string())?;
        Err(line.trim().to_owned())
    }
}

impl Drop for RoundProcess {
    fn drop(&mut self) {
        // This closes its input first, which ends it.
        let _ = self.child.wait();
    }
}

pub(crate) fn run() -> Result<Value, String> {
    let mut region = Region::cluster("bench-kmip", 3);
    region.start_with_kmip();
    let load = script("bench.py", &release(), &region.environment).dir(region.scratch.path());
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
