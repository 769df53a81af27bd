//! The library's side: the function that the HSM calls for a mechanism, in this process, with a parsed key.

use std::cell::RefCell;
use std::collections::HashMap;
use std::hint::black_box;
use std::sync::Arc;

use cryptoki_sys::*;
use strongroom_crypto::mechanism::Mechanism;
use strongroom_crypto::{
    self as crypto, Key, Params, generate_ec, generate_rsa, generate_scheme, generate_secret,
};

use super::{SECRET_BYTES, Subject, Use, derived_bytes, input_bytes, parameters};
use crate::measure::Step;

/// Keys for one HMAC, and for HKDF.
const HMAC_KEYS: [u64; 12] = [
    CKK_SHA_1_HMAC,
    CKK_SHA224_HMAC,
    CKK_SHA256_HMAC,
    CKK_SHA384_HMAC,
    CKK_SHA512_HMAC,
    CKK_SHA512_224_HMAC,
    CKK_SHA512_256_HMAC,
    CKK_SHA3_224_HMAC,
    CKK_SHA3_256_HMAC,
    CKK_SHA3_384_HMAC,
    CKK_SHA3_512_HMAC,
    CKK_HKDF,
];

/// A key with its public half.
struct Pair {
    key: Key,
    public: Option<Key>,
}

/// Keys by kind, made on first use.
#[derive(Default)]
pub(super) struct Keys(RefCell<HashMap<Subject, Arc<Pair>>>);

/// A mechanism and the inputs to time it with.
pub(super) struct Prepared {
    mechanism: &'static Mechanism,
    pair: Option<Arc<Pair>>,
    peer: Vec<u8>,
}

impl Keys {
    pub(super) fn prepare(&self, mechanism: &'static Mechanism) -> Result<Prepared, String> {
        let pair = match Subject::of(mechanism) {
            Subject::None => None,
            subject => Some(self.pair(subject)?),
        };
        let public = pair.as_ref().and_then(|pair| pair.public.as_ref());
        let peer = public.and_then(Key::ec_point).unwrap_or_default();
        Ok(Prepared { mechanism, pair, peer })
    }

    fn pair(&self, subject: Subject) -> Result<Arc<Pair>, String> {
        if let Some(pair) = self.0.borrow().get(&subject) {
            return Ok(Arc::clone(pair));
        }
        let key = make(subject)?;
        let pair = Arc::new(Pair { public: key.public_key(), key });
        self.0.borrow_mut().insert(subject, Arc::clone(&pair));
        Ok(pair)
    }
}

fn make(subject: Subject) -> Result<Key, String> {
    let key = match subject {
        Subject::None => return Err("a mechanism without a key".into()),
        // A key for one HMAC is a generic secret to the library.
        Subject::Secret(key_type, length) if HMAC_KEYS.contains(&key_type) => {
            generate_secret(CKK_GENERIC_SECRET, length)
        }
        Subject::Secret(key_type, length) => generate_secret(key_type, length),
        Subject::Rsa => generate_rsa(2048, &[1, 0, 1]),
        Subject::Ec(curve) => generate_ec(curve),
        Subject::Scheme(scheme) => generate_scheme(scheme),
    };
    key.map_err(text)
}

impl Prepared {
    pub(super) fn step(&self) -> Result<Step<'_>, String> {
        let mechanism = self.mechanism;
        let params = parameters::params(mechanism, &self.peer);
        let data = vec![0x5a; input_bytes(mechanism)];
        let pair = self.pair.as_deref();
        let key = pair.map(|pair| &pair.key);
        let public = pair.and_then(|pair| pair.public.as_ref()).or(key);
        let private = move || key.ok_or("no key");
        let public = move || public.ok_or("no key");
        Ok(match Use::of(mechanism) {
            Use::Sign => {
                let key = private()?;
                step(move || crypto::sign(key, mechanism, &params, &data, false).map(drop))
            }
            Use::Encrypt => {
                let key = public()?;
                step(move || crypto::encrypt(key, mechanism, &params, &data).map(drop))
            }
            Use::Wrap => {
                let key = public()?;
                step(move || crypto::wrap(key, mechanism, &params, &[6; SECRET_BYTES]).map(drop))
            }
            Use::Derive => {
                let (key, length) = (private()?, derived_bytes(mechanism));
                step(move || crypto::derive(key, mechanism, &params, Some(length)).map(drop))
            }
            Use::Encapsulate => {
                let key = public()?;
                step(move || crypto::encapsulate(key, mechanism, &params).map(drop))
            }
            Use::Digest => {
                let hash = mechanism.hash.ok_or("a digest without a hash")?;
                step(move || {
                    black_box(hash.digest(&data));
                    Ok(())
                })
            }
            Use::Generate => match params {
                Params::Pbkdf2 { hash, password, salt, iterations } => step(move || {
                    crypto::pbkdf2(hash, password, salt, iterations, SECRET_BYTES).map(drop)
                }),
                _ => self.making(),
            },
            Use::GeneratePair => self.making(),
        })
    }

    fn making(&self) -> Step<'_> {
        let subject = Subject::of(self.mechanism);
        Box::new(move || make(subject).map(drop))
    }
}

fn step<'a>(mut call: impl FnMut() -> Result<(), crypto::Error> + Send + 'a) -> Step<'a> {
    Box::new(move || call().map_err(text))
}

fn text(error: crypto::Error) -> String {
    error.to_string()
}
