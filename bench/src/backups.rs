//! What backups after changes cost, by the number of keys. `tests/clients/servers/backup_cost.py` runs the server.

use serde_json::Value;
use strongroom_tests::servers_scenario;

use crate::report::{budget, me};

/// The last leaves room for the keys that the measurement makes.
const KEYS: [&str; 4] = ["1000", "10000", "100000", "995000"];

pub(crate) fn run() -> Result<Value, String> {
    let output = servers_scenario("backup_cost").args(KEYS).env("BENCH", me()?).output();
    if !output.status.success() {
        return Err(String::from_utf8_lossy(&output.stderr).into_owned());
    }
    let rows = serde_json::Deserializer::from_slice(&output.stdout).into_iter();
    let rows: Vec<Value> = rows.collect::<Result<_, _>>().map_err(|e| e.to_string())?;
    for row in &rows {
        let figure = |name: &str| row[name].as_f64().unwrap_or(f64::NAN);
        let (keys, rate) = (figure("keys"), figure("backups_per_second"));
        println!(
            "backups of {keys} keys: {:.2} MB and {:.2} s of CPU each",
            figure("bytes") / 1e6,
            figure("backup_cpu_seconds")
        );
        println!(
            "  idle: {} backups, the whole server takes {:.1} % of a core; one key is saved after {:.1} s",
            row["idle_backups"],
            figure("idle_cpu_share") * 100.0,
            figure("single_delay")
        );
        println!(
            "  10 keys/s, while the budget's burst lasts: longest delay {:.1} s, {:.1} % of a core, {:.0} GB a day",
            figure("busy_delay"),
            figure("backup_cpu_seconds") * rate * 100.0,
            figure("bytes") * rate * 86_400.0 / 1e9
        );
        if keys <= 10_000.0 {
            budget("from a new key to its backup, s ≤ 10", figure("single_delay"), |s| s <= 10.0);
        }
        budget("signing beside backups ≥ 0.95", figure("signing_ratio"), |ratio| ratio >= 0.95);
        let mib_max = if keys <= 100_000.0 { 1024.0 } else { 2048.0 };
        budget(&format!("peak memory, MiB ≤ {mib_max}"), figure("peak_mib"), |mib| {
            mib <= mib_max
        });
    }
    Ok(rows.into())
}
