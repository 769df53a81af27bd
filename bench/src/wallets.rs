//! Wallets' keys that are derived for one signature, and the memory that they leave behind.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicUsize, Ordering};

use cryptoki_sys::*;
use serde_json::{Value, json};
use strongroom_tests::{Called, HARDENED, Module, Region, attribute};

use crate::Work;
use crate::module::LoggedIn;
use crate::objects::{memory, mib};
use crate::report::{budget, me};

/// Their audit records fill the store's page cache of 16 MiB.
const WARM_UP_KEYS: usize = 250_000;
const KEYS: usize = 100_000;
const THREADS: usize = 8;

pub(crate) fn derive_and_sign(
    module: &Module,
    session: CK_SESSION_HANDLE,
    master: CK_OBJECT_HANDLE,
) -> Called {
    let path = [HARDENED | 44, HARDENED | 60, HARDENED, 0, 0];
    let pair =
        module.derive_pair(session, master, &path, [&[], &[attribute(CKA_SIGN, &CK_TRUE)]])?;
    module.sign(session, CKM_ECDSA, pair[1], &[7; 32], &mut [0; 64])?;
    pair.into_iter().try_for_each(|key| module.destroy(session, key))
}

/// Resident memory of the HSM and of the client, before and after many keys.
pub(crate) fn memory_growth() -> Result<Value, String> {
    let region = Region::up("bench-wallets");
    let output = region
        .program(&me()?.to_string_lossy())
        .arg("--wallet-memory")
        .arg(region.process_of(0).to_string())
        .text();
    let figures: Value = serde_json::from_str(&output).map_err(|e| e.to_string())?;
    for process in ["hsm", "client"] {
        let [before, after] =
            [0, 1].map(|moment| figures[process][moment].as_f64().unwrap_or(f64::NAN));
        let what = format!("{process}, {before:.1} MiB before {KEYS} derived pairs: grows ≤ 2 MiB");
        budget(&what, after - before, |growth| growth <= 2.0);
    }
    Ok(figures)
}

/// The child. Its argument is the HSM's process.
pub(crate) fn memory_child(arguments: &[String]) -> Result<(), String> {
    let hsm = arguments.first().and_then(|id| id.parse().ok()).ok_or("--wallet-memory PROCESS")?;
    let variable = |name| std::env::var(name).map_err(|e| format!("{name}: {e}"));
    let token =
        LoggedIn::open(variable("STRONGROOM_PKCS11")?.as_ref(), &variable("CLOUDHSM_PIN")?)?;
    let master = token.key(Work::DeriveAndSign)?;
    let resident =
        || Ok::<_, String>([mib(memory(hsm)?.now), mib(memory(std::process::id())?.now)]);
    // The same threads go on after the warm-up: new ones would open new connections.
    let (done, before) = (AtomicUsize::new(0), OnceLock::new());
    let derive = || {
        let mut step = token.step(Work::DeriveAndSign, master)?;
        loop {
            match done.fetch_add(1, Ordering::Relaxed) {
                WARM_UP_KEYS => _ = before.set(resident()?),
                count if count >= WARM_UP_KEYS + KEYS => return Ok::<_, String>(()),
                _ => {}
            }
            step()?;
        }
    };
    std::thread::scope(|scope| {
        let threads: Vec<_> = (0..THREADS).map(|_| scope.spawn(derive)).collect();
        threads.into_iter().try_for_each(|thread| thread.join().map_err(|_| "a thread panicked")?)
    })?;
    let (before, after) = (before.get().ok_or("the warm-up did not end")?, resident()?);
    println!("{}", json!({ "hsm": [before[0], after[0]], "client": [before[1], after[1]] }));
    Ok(())
}
