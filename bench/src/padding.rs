//! Whether the time of an RSA PKCS#1 v1.5 decryption shows that its padding is wrong, through the module, TLS and an HSM.
//!
//! Each round decrypts one new ciphertext of each class, in random order. The sign test compares each class with the
//! valid one of the same round.

use std::time::Instant;

use cryptoki_sys::*;
use serde_json::{Value, json};
use strongroom_crypto::{Key, Params, encrypt, mechanism, random};
use strongroom_tests::{Region, attribute, bytes, plain};

use crate::module::{LoggedIn, text};
use crate::paired::median_interval;
use crate::report::{budget, me, median};

const ROUNDS: usize = 30_000;
const MODULUS_BYTES: usize = 256;
const EXPONENT: [u8; 3] = [1, 0, 1];
/// For intervals of 99 %, so that a run's five comparisons together err once in twenty runs.
const TAIL: f64 = 0.005;

/// A name, and what it changes in a valid block.
type PaddingClass = (&'static str, fn(&mut [u8]));

/// The first is the reference, and the second shows the noise.
const CLASSES: [PaddingClass; 6] = [
    ("valid", |_| {}),
    ("valid too", |_| {}),
    ("wrong block type", |block| block[1] = 1),
    ("no zero after the padding", |block| block[2..].iter_mut().for_each(|byte| *byte |= 1)),
    ("padding of 4 bytes", |block| block[6] = 0),
    ("40 leading zeros", |block| block[..40].fill(0)),
];

pub(crate) fn run() -> Result<Value, String> {
    let region = Region::up("bench-padding");
    println!("RSA-2048 PKCS#1 v1.5 decryption, {ROUNDS} rounds of {} ciphertexts", CLASSES.len());
    let output = region.program(&me()?.to_string_lossy()).arg("--padding").ok();
    let times: Vec<Vec<f64>> = serde_json::from_slice(&output).map_err(|e| e.to_string())?;
    println!("  a valid one takes {:.0} ns; the others take longer by", median(&times[0]));
    let mut rows = Vec::new();
    for ((name, _), class) in CLASSES.iter().zip(&times).skip(1) {
        let differences: Vec<f64> = class.iter().zip(&times[0]).map(|(a, b)| a - b).collect();
        let (middle, (low, high)) = (median(&differences), median_interval(&differences, TAIL));
        println!("  {name:<26} {middle:6.0} ns, 99 %: {low:.0} to {high:.0}");
        budget("the interval contains 0", middle, |_| (low..=high).contains(&0.0));
        rows.push(json!({ "class": name, "median_ns": middle, "low_ns": low, "high_ns": high }));
    }
    Ok(json!({ "valid_ns": median(&times[0]), "differences": rows }))
}

/// In a process of its own, which has the region's environment. Prints each class's times in nanoseconds.
pub(crate) fn child() -> Result<(), String> {
    let user = LoggedIn::from_environment()?;
    let (module, bits) = (&user.module, 8 * MODULUS_BYTES as CK_ULONG);
    let session = module.session().map_err(text)?;
    let template = [attribute(CKA_MODULUS_BITS, &bits), bytes(CKA_PUBLIC_EXPONENT, &EXPONENT)];
    let (public, private) = module
        .pair(session, CKM_RSA_PKCS_KEY_PAIR_GEN, &template, &[attribute(CKA_DECRYPT, &CK_TRUE)])
        .map_err(text)?;
    let modulus = module.value(session, public, CKA_MODULUS).map_err(text)?;
    let public = Key::from_rsa_public(&modulus, &EXPONENT).map_err(|e| e.to_string())?;
    let mut times = vec![Vec::with_capacity(ROUNDS); CLASSES.len()];
    for _ in 0..ROUNDS {
        let round = shuffled_round(&public).map_err(|e| e.to_string())?;
        for (class, ciphertext) in round {
            let started = Instant::now();
            module.decrypt_by(session, plain(CKM_RSA_PKCS), private, &ciphertext).map_err(text)?;
            times[class].push(started.elapsed().as_nanos() as f64);
        }
    }
    println!("{}", json!(times));
    user.close()
}

/// Each class's number and ciphertext.
fn shuffled_round(public: &Key) -> Result<Vec<(usize, Vec<u8>)>, strongroom_crypto::Error> {
    let raw = mechanism::find(CKM_RSA_X_509).ok_or(strongroom_crypto::Error::MechanismInvalid)?;
    let mut round = Vec::new();
    for (class, (_, change)) in CLASSES.iter().enumerate() {
        let mut block = valid_block()?;
        change(&mut block);
        round.push((class, encrypt(public, raw, &Params::None, &block)?));
    }
    // A ciphertext's last bytes are as good as random.
    round.sort_by_key(|(_, ciphertext)| ciphertext.last_chunk::<8>().copied());
    // Copied in the new order, so that a class has no address of its own.
    Ok(round.clone())
}

/// Its message has any possible length, as the made-up message for a wrong padding has.
fn valid_block() -> Result<[u8; MODULUS_BYTES], strongroom_crypto::Error> {
    let mut block = [0; MODULUS_BYTES];
    random(&mut block)?;
    let zero = 10 + usize::from(u16::from_be_bytes([block[0], block[1]])) % (MODULUS_BYTES - 10);
    block[..zero].iter_mut().for_each(|byte| *byte = (*byte).max(1));
    (block[0], block[1], block[zero]) = (0, 2, 0);
    Ok(block)
}
