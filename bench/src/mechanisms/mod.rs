//! Every mechanism of the one table: operations a second through PKCS#11, and beside it the same function of the crypto
//! library in this process, SoftHSM2, and Kryoptic if it is built.
//!
//! A row is one mechanism in the first of its uses that programs time: signing before encrypting, encrypting before
//! wrapping, and so on. Messages have 1 KiB, digests the length of their hash. A mechanism that makes a key
//! (generation, derivation, encapsulation) destroys it again on the PKCS#11 sides, which is a second call; the
//! library's side just drops it.
//!
//! The result is the best of some short rounds, sides in turn: other load can only slow a round down.
//! `STRONGROOM_BENCH_MECHANISMS` selects mechanisms by a part of their name.

mod library;
mod parameters;
mod token;

use std::collections::BTreeMap;
use std::time::Duration;

use cryptoki_sys::*;
use serde_json::{Value, json};
use strongroom_crypto::mechanism::{MECHANISMS, Mechanism};
use strongroom_crypto::{Curve, Hash, MechanismKind, Scheme};

use crate::measure::{Step, measure};
use crate::report::today;
use crate::sides::{Field, Side};

/// Rounds, and the time of each mechanism in each.
const ROUNDS: usize = 5;
const MILLISECONDS: u64 = 100;
const THREADS: usize = 8;
/// The sides, ours first.
const SIDES: [Side; 4] = [Side::Strongroom, Side::Raw, Side::SoftHsm, Side::Kryoptic];

/// Length of a message, in bytes.
const MESSAGE_BYTES: usize = 1024;
/// Length of a derived or generated secret, in bytes.
const SECRET_BYTES: usize = 32;

/// The timed operation of a mechanism.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Use {
    Sign,
    Encrypt,
    Wrap,
    Derive,
    Encapsulate,
    Digest,
    Generate,
    GeneratePair,
}

impl Use {
    fn of(mechanism: &Mechanism) -> Self {
        const ORDER: [(u64, Use); 7] = [
            (CKF_SIGN, Use::Sign),
            (CKF_ENCRYPT, Use::Encrypt),
            (CKF_WRAP, Use::Wrap),
            (CKF_DERIVE, Use::Derive),
            (CKF_ENCAPSULATE, Use::Encapsulate),
            (CKF_DIGEST, Use::Digest),
            (CKF_GENERATE, Use::Generate),
        ];
        let first = ORDER.into_iter().find(|(flag, _)| mechanism.offers(*flag));
        first.map_or(Self::GeneratePair, |(_, using)| using)
    }

    fn name(self) -> &'static str {
        match self {
            Self::Sign => "sign",
            Self::Encrypt => "encrypt",
            Self::Wrap => "wrap a key",
            Self::Derive => "derive a key",
            Self::Encapsulate => "encapsulate",
            Self::Digest => "digest",
            Self::Generate => "make a key",
            Self::GeneratePair => "make a pair",
        }
    }
}

/// The key that a mechanism is timed with.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Subject {
    None,
    Secret(u64, usize),
    Rsa,
    Ec(Curve),
    Scheme(Scheme),
}

impl Subject {
    fn of(mechanism: &Mechanism) -> Self {
        match mechanism.key_type {
            None => Self::None,
            Some(CKK_RSA) => Self::Rsa,
            Some(_) if mechanism.kind == MechanismKind::Schnorr => Self::Ec(Curve::Secp256k1),
            Some(CKK_EC) => Self::Ec(Curve::P256),
            Some(CKK_EC_EDWARDS) => Self::Scheme(Scheme::Ed25519),
            Some(CKK_EC_MONTGOMERY) => Self::Scheme(Scheme::X25519),
            Some(CKK_ML_DSA) => Self::Scheme(Scheme::MlDsa65),
            Some(CKK_SLH_DSA) => {
                Self::Scheme(Scheme::SlhDsa(strongroom_crypto::SlhDsaSet::Sha2_128f))
            }
            Some(CKK_ML_KEM) => Self::Scheme(Scheme::MlKem768),
            Some(key_type) => {
                let length = strongroom_crypto::fixed_length(key_type).unwrap_or(SECRET_BYTES);
                Self::Secret(key_type, length)
            }
        }
    }

    fn name(self) -> String {
        match self {
            Self::None => "–".to_owned(),
            Self::Secret(_, length) => format!("{} bits", 8 * length),
            Self::Rsa => "RSA-2048".to_owned(),
            Self::Ec(curve) => curve.name().to_owned(),
            Self::Scheme(scheme) => scheme.name().to_owned(),
        }
    }
}

/// How many bytes a mechanism is given.
fn input_bytes(mechanism: &Mechanism) -> usize {
    match (mechanism.kind, mechanism.hash) {
        (MechanismKind::MlDsaMu, _) => 64,
        (
            MechanismKind::RsaPkcs
            | MechanismKind::RsaRaw
            | MechanismKind::RsaPss
            | MechanismKind::Ecdsa
            | MechanismKind::HashMlDsa
            | MechanismKind::HashSlhDsa,
            None,
        )
        | (MechanismKind::RsaOaep, _) => 32,
        _ => MESSAGE_BYTES,
    }
}

/// How many bytes are derived by a mechanism.
fn derived_bytes(mechanism: &Mechanism) -> usize {
    match (mechanism.kind, mechanism.hash) {
        (MechanismKind::HashDerive, Some(hash)) => hash.len().min(SECRET_BYTES),
        _ => SECRET_BYTES,
    }
}

/// The hash that a mechanism's parameter names.
fn hash_of(mechanism: &Mechanism) -> Hash {
    mechanism.hash.unwrap_or(Hash::Sha256)
}

/// The child: one side's operations a second of every mechanism, as one line of JSON. Arguments: `raw`, or
/// a module and a PIN.
///
/// # Errors
/// If the side does not start; a mechanism that it lacks has a reason in place of a rate.
pub(crate) fn child(side: &[String]) -> Result<(), String> {
    let time = Duration::from_millis(MILLISECONDS);
    let rates = match side {
        [raw] if raw == "raw" => {
            let keys = library::Keys::default();
            rates(|mechanism| {
                let prepared = keys.prepare(mechanism)?;
                rate(time, || prepared.step())
            })
        }
        [module, pin] => {
            let token = token::Token::open(module.as_ref(), pin)?;
            let rates = rates(|mechanism| {
                let prepared = token.prepare(mechanism)?;
                rate(time, || prepared.step())
            });
            token.close()?;
            rates
        }
        _ => return Err("a side is `raw`, or a module and a PIN".into()),
    };
    println!("{rates}");
    Ok(())
}

/// The selected mechanisms.
fn wanted() -> impl Iterator<Item = &'static Mechanism> {
    let part = std::env::var("STRONGROOM_BENCH_MECHANISMS").unwrap_or_default();
    MECHANISMS.iter().filter(move |mechanism| mechanism.name.contains(&part))
}

fn rates(mut measured: impl FnMut(&'static Mechanism) -> Result<f64, String>) -> Value {
    let each = wanted().map(|mechanism| {
        let rate = match measured(mechanism) {
            Ok(rate) => json!(rate),
            Err(reason) => json!(reason),
        };
        (mechanism.name.to_owned(), rate)
    });
    Value::Object(each.collect())
}

/// The sum of the threads' rates. Each thread uses its own elapsed time, because one operation may outlast the
/// measurement.
fn rate<'a>(
    time: Duration,
    step: impl Fn() -> Result<Step<'a>, String> + Sync,
) -> Result<f64, String> {
    let threads = measure(THREADS, time, step)?;
    let of = |latencies: &Vec<u64>| {
        let nanoseconds: u64 = latencies.iter().sum();
        latencies.len() as f64 * 1e9 / nanoseconds.max(1) as f64
    };
    Ok(threads.iter().map(of).sum())
}

/// Measures all sides in turn, and prints the table.
///
/// # Errors
/// If a side does not run.
pub(crate) fn run() -> Result<Value, String> {
    if wanted().next().is_none() {
        return Err("STRONGROOM_BENCH_MECHANISMS is part of no mechanism's name".to_owned());
    }
    let field = Field::new()?;
    let sides: Vec<Side> = SIDES.into_iter().filter(|side| side.is_there()).collect();
    let mut measured: BTreeMap<(&str, &str), Vec<f64>> = BTreeMap::new();
    let mut reasons: BTreeMap<(&str, &str), String> = BTreeMap::new();
    for _ in 0..ROUNDS {
        for side in &sides {
            let output =
                field.mechanisms(*side).output().map_err(|e| format!("{}: {e}", side.name()))?;
            if !output.status.success() {
                let printed = String::from_utf8_lossy(&output.stderr);
                return Err(format!("{}: {printed}", side.name()));
            }
            let rates: Value = serde_json::from_slice(&output.stdout).map_err(|e| e.to_string())?;
            for mechanism in wanted() {
                let key = (mechanism.name, side.name());
                match &rates[mechanism.name] {
                    Value::String(reason) => drop(reasons.insert(key, reason.clone())),
                    rate => measured.entry(key).or_default().push(rate.as_f64().unwrap_or(0.0)),
                }
            }
        }
    }
    Ok(table(&sides, &measured, &reasons))
}

/// Prints the table in the documentation's format.
fn table(
    sides: &[Side],
    measured: &BTreeMap<(&'static str, &'static str), Vec<f64>>,
    reasons: &BTreeMap<(&'static str, &'static str), String>,
) -> Value {
    let rate = |mechanism: &Mechanism, side: Side| {
        let rates = measured.get(&(mechanism.name, side.name()))?;
        rates.iter().copied().reduce(f64::max)
    };
    println!("mechanisms, {}, {THREADS} threads, operations a second (ours ÷ theirs)\n", today());
    let heading = |side: &Side| match side {
        Side::Strongroom => "Strongroom, TLS",
        Side::Raw => "library alone",
        Side::SoftHsm => "SoftHSM2",
        side => side.name(),
    };
    let names: Vec<_> = sides.iter().map(heading).collect();
    println!("| mechanism | what | key | {} |", names.join(" | "));
    println!("|---|---|---|{}", "---|".repeat(sides.len()));
    let mut rows = Vec::new();
    for mechanism in wanted() {
        let ours = rate(mechanism, Side::Strongroom);
        let cell = |side: &Side| match (rate(mechanism, *side), ours) {
            (Some(rate), _) if *side == Side::Strongroom => format!("{rate:.0}"),
            (Some(rate), Some(ours)) => format!("{rate:.0} ({:.2})", ours / rate),
            (Some(rate), None) => format!("{rate:.0}"),
            (None, _) => "–".to_owned(),
        };
        let cells: Vec<String> = sides.iter().map(cell).collect();
        let (what, key) = (Use::of(mechanism).name(), Subject::of(mechanism).name());
        println!("| {} | {what} | {key} | {} |", mechanism.name, cells.join(" | "));
        let rates: serde_json::Map<String, Value> = sides
            .iter()
            .map(|side| (side.name().to_owned(), json!(rate(mechanism, *side))))
            .collect();
        rows.push(json!({ "mechanism": mechanism.name, "use": what, "rates": rates }));
    }
    println!();
    for ((mechanism, side), reason) in reasons {
        if [Side::Strongroom.name(), Side::Raw.name()].contains(side) {
            println!("NOT MEASURED: {mechanism} on {side}: {reason}");
        }
    }
    rows.into()
}
