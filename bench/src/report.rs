//! The parent: rounds of all sides in turn, medians, ratios, budgets, JSON.

use std::collections::BTreeMap;
use std::process::Command;

use serde_json::{Map, Value, json};
use strongroom_tests::release;

use crate::sides::{Field, Side};
use crate::start;
use crate::{Work, audit, cluster, jce, mechanisms, objects, tls};

/// Many short rounds: a virtual machine's speed can swing by 40 % within seconds.
const ROUNDS: usize = 9;
const MILLISECONDS: u64 = 300;

/// The sides without p11-kit's server, which refuses CKM_AES_GCM.
const IN_PROCESS: [Side; 6] =
    [Side::Strongroom, Side::Floor, Side::Local, Side::DropIn, Side::Raw, Side::SoftHsm];

const SIGNING: [Side; 7] = [
    Side::Strongroom,
    Side::Floor,
    Side::Local,
    Side::DropIn,
    Side::Raw,
    Side::SoftHsm,
    Side::SoftHsmServer,
];

/// The sides that keep keys, and that a program can load.
pub(crate) const TOKENS: [Side; 4] = [Side::Strongroom, Side::Local, Side::DropIn, Side::SoftHsm];

const ENCRYPTING: [Side; 5] =
    [Side::Strongroom, Side::Local, Side::DropIn, Side::SoftHsm, Side::SoftHsmServer];

/// The rows: work, threads and sides.
pub(crate) const ROWS: &[(Work, usize, &[Side])] = &[
    (Work::Rsa2048, 1, &Side::ALL),
    (Work::Rsa2048, 8, &Side::ALL),
    (Work::P256, 1, &SIGNING),
    (Work::P256, 8, &SIGNING),
    (Work::P256, 64, &IN_PROCESS),
    (Work::Batch, 1, &[Side::Strongroom, Side::Local, Side::DropIn]),
    (Work::Gcm1K, 1, &IN_PROCESS),
    (Work::Gcm1K, 8, &IN_PROCESS),
    (Work::Gcm16K, 1, &IN_PROCESS),
    (Work::Gcm16K, 8, &IN_PROCESS),
    (Work::Ecb1K, 1, &ENCRYPTING),
    (Work::Ecb1K, 8, &ENCRYPTING),
    (Work::Empty, 1, &[Side::Strongroom, Side::Local, Side::DropIn, Side::SoftHsmServer]),
    (Work::Empty, 8, &[Side::Strongroom, Side::Local, Side::DropIn]),
    (Work::SessionKey, 1, &TOKENS),
    (Work::SessionKey, 8, &TOKENS),
    (Work::DurableKey, 16, &TOKENS),
    (Work::Secp256k1, 8, &[Side::Strongroom, Side::Local, Side::Raw]),
    (Work::Schnorr, 8, &[Side::Strongroom, Side::Local, Side::Raw]),
    (Work::DeriveAndSign, 1, &[Side::Strongroom, Side::Local]),
    (Work::DeriveAndSign, 8, &[Side::Strongroom, Side::Local]),
];

/// A benchmark that prints its results, and returns them as JSON.
pub(crate) type Part = fn() -> Result<Value, String>;

/// The parts beside those of [`cluster`] and [`objects`], by their names on the command line.
const PARTS: [(&str, Part); 15] = [
    ("mechanisms", mechanisms::run),
    ("kms", crate::kms::run),
    ("kmip", crate::kmip::run),
    ("audit", audit::run),
    ("backups", crate::backups::run),
    ("jce", jce::run),
    ("tls", tls::run),
    ("programs", crate::programs::run),
    ("tokens", crate::tokens::run),
    ("contention", crate::contention::run),
    ("neighbours", crate::neighbours::run),
    ("wallet-memory", crate::wallets::memory_growth),
    ("network", || Ok(json!(crate::network::run(&release())?))),
    ("token-directory", crate::token_directory::run),
    ("padding", crate::padding::run),
];

/// Medians of one row and side.
#[derive(Clone, Copy)]
struct Figure {
    rate: f64,
    p50_us: f64,
    p99_us: f64,
}

type Figures = BTreeMap<(&'static str, usize, &'static str), Figure>;

/// Runs the rows whose name holds one of `names`, all if there is none.
pub(crate) fn run(names: &[String]) -> Result<(), String> {
    check_names(names)?;
    let wanted = |name: &str| names.is_empty() || names.iter().any(|n| name.contains(n.as_str()));
    println!("{}", machine());
    println!(
        "each figure: median of {ROUNDS} rounds of {MILLISECONDS} ms, sides in turn within a round\n"
    );
    let mut rounds = Vec::new();
    let mut figures = Figures::new();
    if ROWS.iter().any(|(work, ..)| wanted(work.name())) {
        let field = Field::new()?;
        for (work, threads, sides) in ROWS.iter().filter(|(work, ..)| wanted(work.name())) {
            measure_row(&field, *work, *threads, sides, &mut rounds, &mut figures)?;
        }
    }
    let mut starts = Value::Null;
    if wanted("start") {
        let measured = start::measure(ROUNDS);
        println!("start, seconds (median of {ROUNDS}):");
        println!("  strongroom up to its end                       {:.3}", median(&measured.up));
        println!("  strongroom init on three servers, to its end   {:.3}", median(&measured.init));
        println!(
            "  pkcs11-tool signs, local HSM started on demand {:.3}",
            median(&measured.on_demand)
        );
        println!(
            "  pkcs11-tool signs, local HSM running           {:.3}",
            median(&measured.running)
        );
        starts = json!({
            "up": measured.up, "init": measured.init,
            "on_demand": measured.on_demand, "running": measured.running,
        });
        budget("up ≤ 5 s", median(&measured.up), |s| s <= 5.0);
        budget("init ≤ 10 s", median(&measured.init), |s| s <= 10.0);
        budget("on demand ≤ 0.3 s", median(&measured.on_demand), |s| s <= 0.3);
    }
    budgets(&figures);
    let run_wanted = |parts: &[(&str, Part)]| {
        let parts = parts.iter().filter(|(name, _)| wanted(name));
        parts
            .map(|(name, part)| Ok(((*name).to_owned(), part()?)))
            .collect::<Result<Map<_, _>, String>>()
    };
    let mut all = json!({
        "machine": machine(), "rounds": rounds, "start_seconds": starts,
        "cluster": run_wanted(&cluster::PARTS)?, "objects": run_wanted(&objects::PARTS)?,
    });
    for (name, part) in PARTS {
        all[name.replace('-', "_")] = if wanted(name) { part()? } else { Value::Null };
    }
    let path = release().join("bench.json");
    std::fs::write(&path, format!("{all:#}\n")).map_err(|e| format!("{}: {e}", path.display()))?;
    println!("\nevery round: {}", path.display());
    Ok(())
}

/// Refuses a word that selects nothing, such as a mistyped option.
fn check_names(names: &[String]) -> Result<(), String> {
    let parts = cluster::PARTS.iter().chain(&objects::PARTS).chain(&PARTS).map(|(name, _)| *name);
    let known: Vec<_> =
        Work::ALL.map(Work::name).into_iter().chain(["start"]).chain(parts).collect();
    match names.iter().find(|name| !known.iter().any(|it| it.contains(name.as_str()))) {
        Some(name) => Err(format!(
            "no benchmark has {name} in its name. They are {}; console and lambda run only alone. \
             To compare with a release, give --against VERSION",
            known.join(", ")
        )),
        None => Ok(()),
    }
}

fn measure_row(
    field: &Field,
    work: Work,
    threads: usize,
    sides: &[Side],
    rounds: &mut Vec<Value>,
    figures: &mut Figures,
) -> Result<(), String> {
    let mut measured: BTreeMap<&str, Vec<Figure>> = BTreeMap::new();
    for _ in 0..ROUNDS {
        for side in sides {
            let value = field.round(*side, work, threads, MILLISECONDS)?;
            measured.entry(side.name()).or_default().push(figure(&value));
            rounds.push(json!({ "work": work.name(), "side": side.name(), "figures": value }));
        }
    }
    println!("{}, {threads} thread{}", work.name(), if threads == 1 { "" } else { "s" });
    println!("  {:<26} {:>12} {:>10} {:>10} {:>8}", "", "per second", "p50 µs", "p99 µs", "ratio");
    let ours = middle(&measured[Side::Strongroom.name()]);
    for side in sides {
        let figure = middle(&measured[side.name()]);
        println!(
            "  {:<26} {:>12.0} {:>10.1} {:>10.1} {:>8.2}",
            side.name(),
            figure.rate,
            figure.p50_us,
            figure.p99_us,
            ours.rate / figure.rate
        );
        figures.insert((work.name(), threads, side.name()), figure);
    }
    println!();
    Ok(())
}

fn figure(round: &Value) -> Figure {
    let number = |name: &str| round[name].as_f64().unwrap_or(0.0);
    Figure {
        rate: number("operations_per_second"),
        p50_us: number("p50_us"),
        p99_us: number("p99_us"),
    }
}

/// Reports whether this run met each single-HSM budget. The ratios are what counts; a noisy machine moves all sides.
fn budgets(figures: &Figures) {
    let get = |work: Work, threads: usize, side: Side| {
        figures.get(&(work.name(), threads, side.name())).copied()
    };
    for (work, threads, side, peer, least) in [
        (Work::Rsa2048, 8, Side::Strongroom, Side::Raw, 0.95),
        (Work::P256, 1, Side::Strongroom, Side::Floor, 1.0),
        (Work::P256, 8, Side::Strongroom, Side::Floor, 1.0),
        (Work::Gcm1K, 1, Side::Strongroom, Side::Floor, 1.0),
        (Work::Gcm1K, 8, Side::Strongroom, Side::Floor, 1.0),
        (Work::Gcm16K, 1, Side::Strongroom, Side::Floor, 0.95),
        (Work::Gcm16K, 8, Side::Strongroom, Side::Floor, 0.95),
        (Work::Gcm1K, 1, Side::DropIn, Side::SoftHsm, 1.0),
        (Work::SessionKey, 8, Side::Strongroom, Side::SoftHsm, 2.0),
    ] {
        if let Some((ours, theirs)) = get(work, threads, side).zip(get(work, threads, peer)) {
            let what =
                format!("{}, {threads}, {}: ≥ {least} × {}", work.name(), side.name(), peer.name());
            budget(&what, ours.rate / theirs.rate, |ratio| ratio >= least);
        }
    }
}

pub(crate) fn budget(what: &str, figure: f64, met: impl Fn(f64) -> bool) {
    println!("budget {what}: {figure:.2} {}", if met(figure) { "met" } else { "MISSED" });
}

fn middle(figures: &[Figure]) -> Figure {
    let of = |f: fn(&Figure) -> f64| median(&figures.iter().map(f).collect::<Vec<_>>());
    Figure { rate: of(|f| f.rate), p50_us: of(|f| f.p50_us), p99_us: of(|f| f.p99_us) }
}

/// This program, for its children.
pub(crate) fn me() -> Result<std::path::PathBuf, String> {
    std::env::current_exe().map_err(|e| e.to_string())
}

pub(crate) fn median(values: &[f64]) -> f64 {
    let mut sorted = values.to_vec();
    sorted.sort_by(f64::total_cmp);
    sorted.get(sorted.len() / 2).copied().unwrap_or(f64::NAN)
}

/// Today's date, for a table.
pub(crate) fn today() -> String {
    let output = Command::new("date").arg("+%-d %B %Y").output();
    output.map_or_else(|_| "today".to_owned(), |o| String::from_utf8_lossy(&o.stdout).trim().into())
}

/// Processor, cores and kernel of this machine.
pub(crate) fn machine() -> String {
    let read = |path: &str| std::fs::read_to_string(path).unwrap_or_default();
    let cpu = read("/proc/cpuinfo");
    let [name, family, model] = ["model name", "cpu family", "model"].map(|wanted| {
        let mut fields = cpu.lines().filter_map(|line| line.split_once(':'));
        fields.find(|(name, _)| name.trim() == wanted).map_or("unknown", |(_, value)| value.trim())
    });
    let cores = std::thread::available_parallelism().map_or(0, usize::from);
    format!(
        "{name} (family {family}, model {model}), {cores} cores, Linux {}",
        read("/proc/sys/kernel/osrelease").trim()
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn word_that_selects_nothing_is_refused() {
        assert_eq!(
            check_names(&["aes-gcm", "cluster", "listing", "start"].map(str::to_owned)),
            Ok(())
        );
        for word in ["--against=0.5.0", "--agianst", "console"] {
            let refusal = run(&["kms", word].map(str::to_owned)).unwrap_err();
            assert!(refusal.contains(word) && refusal.contains("cluster-scale"), "{refusal}");
        }
    }
}
