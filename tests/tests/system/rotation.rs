//! Keys that get new versions while programs use them: by name, and by handles that they have had from the
//! start.

use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use cryptoki_sys::*;
use serde_json::Value;
use strongroom_tests::{
    Called, Module, Region, StopAtEnd, logged_in, plain, wait_until, with_parameter,
};

use crate::cli::calling::{User, data, single};

/// AES-GCM with the HSM's IV in front of the output.
const CKM_CLOUDHSM_AES_GCM: CK_MECHANISM_TYPE = CKM_VENDOR_DEFINED | 0x1087;
const SECRET: &str = "orders";
const PRIVATE: &str = "invoices";
const PUBLIC: &str = "invoices-public";
const THREADS: usize = 4;
const ROTATIONS: usize = 5;
/// Messages that are kept until the end, of each kind.
const KEPT_MAX: usize = 200;

/// The one key of a name: programs that look it up take what they find first.
fn by_name(
    module: &Module,
    session: CK_SESSION_HANDLE,
    (class, label): (CK_OBJECT_CLASS, &str),
) -> Called<CK_OBJECT_HANDLE> {
    let found = module.find(session, class, label)?;
    assert_eq!(found.len(), 1, "{label}: {found:?}");
    Ok(found[0])
}

struct Handles {
    secret: CK_OBJECT_HANDLE,
    private: CK_OBJECT_HANDLE,
    public: CK_OBJECT_HANDLE,
}

impl Handles {
    fn of(module: &Module, session: CK_SESSION_HANDLE) -> Called<Self> {
        Ok(Self {
            secret: by_name(module, session, (CKO_SECRET_KEY, SECRET))?,
            private: by_name(module, session, (CKO_PRIVATE_KEY, PRIVATE))?,
            public: by_name(module, session, (CKO_PUBLIC_KEY, PUBLIC))?,
        })
    }
}

fn encrypt(module: &Module, session: CK_SESSION_HANDLE, key: u64, text: &[u8]) -> Called<Vec<u8>> {
    let mut gcm = gcm();
    module.encrypt_by(session, with_parameter(CKM_CLOUDHSM_AES_GCM, &mut gcm), key, text)
}

fn decrypt(module: &Module, session: CK_SESSION_HANDLE, key: u64, data: &[u8]) -> Called<Vec<u8>> {
    let mut gcm = gcm();
    module.decrypt_by(session, with_parameter(CKM_CLOUDHSM_AES_GCM, &mut gcm), key, data)
}

fn gcm() -> CK_GCM_PARAMS {
    CK_GCM_PARAMS {
        pIv: std::ptr::null_mut(),
        ulIvLen: 0,
        ulIvBits: 0,
        pAAD: std::ptr::null_mut(),
        ulAADLen: 0,
        ulTagBits: 128,
    }
}

/// Messages made by some version: text and ciphertext, text and signature.
#[derive(Default)]
struct RecordedOutput {
    sealed: Mutex<Vec<(Vec<u8>, Vec<u8>)>>,
    signed: Mutex<Vec<(Vec<u8>, Vec<u8>)>>,
}

fn keep(list: &Mutex<Vec<(Vec<u8>, Vec<u8>)>>, one: (Vec<u8>, Vec<u8>)) -> (Vec<u8>, Vec<u8>) {
    let mut list = list.lock().expect("no panic");
    // One that another thread made a while ago, by whatever version it had.
    let other = list[list.len() / 2..].first().cloned().unwrap_or_else(|| one.clone());
    if list.len() < KEPT_MAX {
        list.push(one);
    }
    other
}

/// One round of a program that has old handles and one that looks for the names.
fn round(
    module: &Module,
    session: CK_SESSION_HANDLE,
    old: &Handles,
    number: u64,
    made: &RecordedOutput,
) -> Called {
    let text = format!("message {number}").into_bytes();
    let new = Handles::of(module, session)?;
    let (writer, reader) = if number.is_multiple_of(2) { (old, &new) } else { (&new, old) };
    let sealed = encrypt(module, session, writer.secret, &text)?;
    assert_eq!(decrypt(module, session, reader.secret, &sealed)?, text);
    let (text_before, sealed_before) = keep(&made.sealed, (text.clone(), sealed));
    assert_eq!(decrypt(module, session, reader.secret, &sealed_before)?, text_before);
    let ecdsa = || plain(CKM_ECDSA_SHA256);
    let signature = module.sign_by(session, ecdsa(), writer.private, &text)?;
    module.verify_by(session, ecdsa(), reader.public, &text, &signature)?;
    let (text, signature) = keep(&made.signed, (text, signature));
    module.verify_by(session, ecdsa(), reader.public, &text, &signature)
}

#[test]
#[ignore = "an extended test: cargo xtask test --extended"]
fn keys_rotate_while_programs_sign_and_decrypt_and_none_notices() {
    let region = Region::cluster("rotation", 3);
    let user = User::crypto_user(&region);
    let run = |command: &str| data(&single(&region, &user, command).output());
    run(&format!(
        "key generate-symmetric aes --label {SECRET} --key-length-bytes 32 --attributes encrypt=true \
         decrypt=true"
    ));
    run(&format!(
        "key generate-asymmetric-pair ec --curve prime256v1 --public-label {PUBLIC} --private-label \
         {PRIVATE} --public-attributes verify=true --private-attributes sign=true"
    ));
    let module = logged_in(&region.patient_config(), region.variable("CLOUDHSM_PIN"));
    let (made, stop) = (RecordedOutput::default(), AtomicBool::new(false));
    let rounds = AtomicU64::new(0);
    std::thread::scope(|scope| {
        let _stop = StopAtEnd(&stop);
        let workers: Vec<_> = (0..THREADS)
            .map(|_| {
                scope.spawn(|| {
                    let session = module.session().expect("a session");
                    let old = Handles::of(&module, session).expect("both keys");
                    while !stop.load(Ordering::Relaxed) {
                        let number = rounds.fetch_add(1, Ordering::Relaxed);
                        round(&module, session, &old, number, &made)
                            .unwrap_or_else(|e| panic!("round {number}: {e}"));
                    }
                })
            })
            .collect();
        // On demand; and one of them by itself, again and again.
        run(&format!("key set-rotation --filter attr.label={SECRET} --every 1s"));
        for _ in 0..ROTATIONS {
            let before = rounds.load(Ordering::Relaxed);
            let rotated = run(&format!("key rotate --filter attr.label={PRIVATE}"));
            assert_eq!(rotated["private_key"]["version"]["newest"], true);
            wait_until("the programs go on", || {
                rounds.load(Ordering::Relaxed) > before + 2 * THREADS as u64
            });
        }
        wait_until("the key rotates by itself", || {
            newest(&run(&format!("key list --verbose --filter attr.label={SECRET}"))) > 3
        });
        run(&format!("key set-rotation --filter attr.label={SECRET} --every none"));
        stop.store(true, Ordering::Relaxed);
        for worker in workers {
            worker.join().expect("no call fails");
        }
    });
    let versions = run(&format!(
        "key list --verbose --max-items 100 --filter attr.label={PRIVATE} version=all"
    ));
    assert_eq!(versions["total_key_count"], 1 + ROTATIONS);
    // After a restart, the newest version reads what every other has made.
    region.strongroom("down").ok();
    region.start();
    let session = module.session().expect("a session");
    let newest = Handles::of(&module, session).expect("both keys");
    for (text, sealed) in &*made.sealed.lock().expect("no panic") {
        let read = decrypt(&module, session, newest.secret, sealed);
        assert_eq!(read.unwrap_or_else(|e| panic!("{e}")), *text);
    }
    for (text, signature) in &*made.signed.lock().expect("no panic") {
        let mechanism = plain(CKM_ECDSA_SHA256);
        let verified = module.verify_by(session, mechanism, newest.public, text, signature);
        verified.unwrap_or_else(|e| panic!("{e}"));
    }
    module.finalize().unwrap_or_else(|e| panic!("{e}"));
}

/// The number of the one version that is listed; 1 if there has been no other.
fn newest(list: &Value) -> u64 {
    let keys = list["matched_keys"].as_array().expect("keys");
    assert_eq!(keys.len(), 1, "{list:#}");
    keys[0]["version"]["number"].as_u64().unwrap_or(1)
}
