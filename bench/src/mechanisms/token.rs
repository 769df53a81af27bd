//! A PKCS#11 module's side: a mechanism with a key of the token's, from some threads.

use std::cell::RefCell;
use std::collections::HashMap;
use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering};

use cryptoki_sys::*;
use strongroom_crypto::Scheme;
use strongroom_crypto::mechanism::Mechanism;
use strongroom_tests::{Called, Module, attribute, bytes, plain};

use super::{SECRET_BYTES, Subject, THREADS, Use, derived_bytes, input_bytes, parameters};
use crate::measure::Step;
use crate::module::{LoggedIn, text};

/// A token and the keys made on it so far.
pub(super) struct Token {
    logged_in: LoggedIn,
    /// The session that owns the keys.
    session: CK_SESSION_HANDLE,
    /// One for each thread. New sessions for each mechanism would exceed a module's limit.
    sessions: Vec<CK_SESSION_HANDLE>,
    /// Public and private half, twice the same if there is one key.
    keys: RefCell<HashMap<(Subject, CK_ATTRIBUTE_TYPE), (CK_OBJECT_HANDLE, CK_OBJECT_HANDLE)>>,
}

/// A mechanism and the inputs to time it with.
pub(super) struct Prepared<'a> {
    module: &'a Module,
    sessions: &'a [CK_SESSION_HANDLE],
    /// Threads that have begun.
    begun: AtomicUsize,
    mechanism: &'static Mechanism,
    public: CK_OBJECT_HANDLE,
    private: CK_OBJECT_HANDLE,
    /// The key to wrap.
    other: CK_OBJECT_HANDLE,
    peer: Vec<u8>,
}

impl Token {
    pub(super) fn open(module: &Path, pin: &str) -> Result<Self, String> {
        let logged_in = LoggedIn::open(module, pin)?;
        let session = logged_in.module.session().map_err(text)?;
        let sessions = (0..THREADS).map(|_| logged_in.module.session());
        let sessions = sessions.collect::<Called<_>>().map_err(text)?;
        Ok(Self { logged_in, session, sessions, keys: RefCell::default() })
    }

    pub(super) fn close(&self) -> Result<(), String> {
        self.logged_in.close()
    }

    pub(super) fn prepare(&self, mechanism: &'static Mechanism) -> Result<Prepared<'_>, String> {
        let module = &self.logged_in.module;
        let (using, subject) = (Use::of(mechanism), Subject::of(mechanism));
        let purpose = match using {
            Use::Sign => CKA_SIGN,
            Use::Encrypt => CKA_ENCRYPT,
            Use::Wrap => CKA_WRAP,
            Use::Derive => CKA_DERIVE,
            Use::Encapsulate => CKA_ENCAPSULATE,
            Use::Digest | Use::Generate | Use::GeneratePair => 0,
        };
        let mut prepared = Prepared {
            module,
            sessions: &self.sessions,
            begun: AtomicUsize::new(0),
            mechanism,
            public: 0,
            private: 0,
            other: 0,
            peer: Vec::new(),
        };
        if purpose != 0 {
            (prepared.public, prepared.private) = self.key(subject, purpose)?;
        }
        if using == Use::Wrap {
            (prepared.other, _) = self.key(Subject::Secret(CKK_AES, SECRET_BYTES), CKA_DECRYPT)?;
        }
        if using == Use::Derive && prepared.public != prepared.private {
            let point = module.value(self.session, prepared.public, CKA_EC_POINT).map_err(text)?;
            prepared.peer = point;
        }
        Ok(prepared)
    }

    /// A session's key for one purpose.
    fn key(
        &self,
        subject: Subject,
        purpose: CK_ATTRIBUTE_TYPE,
    ) -> Result<(CK_OBJECT_HANDLE, CK_OBJECT_HANDLE), String> {
        if let Some(handles) = self.keys.borrow().get(&(subject, purpose)) {
            return Ok(*handles);
        }
        let handles = make(&self.logged_in.module, self.session, subject, purpose).map_err(text)?;
        self.keys.borrow_mut().insert((subject, purpose), handles);
        Ok(handles)
    }
}

/// Makes a key or a pair.
fn make(
    module: &Module,
    session: CK_SESSION_HANDLE,
    subject: Subject,
    purpose: CK_ATTRIBUTE_TYPE,
) -> Called<(CK_OBJECT_HANDLE, CK_OBJECT_HANDLE)> {
    let allowed = attribute(purpose, &CK_TRUE);
    let private_key = || {
        let mut template = vec![attribute(CKA_TOKEN, &CK_FALSE)];
        if [CKA_SIGN, CKA_DERIVE].contains(&purpose) {
            template.push(allowed);
        }
        template
    };
    let pair = |kind, first: CK_ATTRIBUTE, second: Option<CK_ATTRIBUTE>| {
        let mut public = vec![first, attribute(CKA_TOKEN, &CK_FALSE)];
        public.extend(second);
        if [CKA_ENCRYPT, CKA_WRAP, CKA_ENCAPSULATE].contains(&purpose) {
            public.push(allowed);
        }
        module.pair(session, kind, &public, &private_key())
    };
    match subject {
        Subject::None => Ok((0, 0)),
        Subject::Secret(key_type, length) => {
            let length = length as CK_ULONG;
            let mut template = vec![
                attribute(CKA_TOKEN, &CK_FALSE),
                // SoftHSM2 wraps nothing else.
                attribute(CKA_EXTRACTABLE, &CK_TRUE),
                attribute(CKA_SENSITIVE, &CK_FALSE),
            ];
            if purpose != 0 {
                template.push(allowed);
            }
            let kind = match key_type {
                CKK_AES => CKM_AES_KEY_GEN,
                CKK_DES3 => CKM_DES3_KEY_GEN,
                CKK_CHACHA20 => CKM_CHACHA20_KEY_GEN,
                CKK_AES_XTS => CKM_AES_XTS_KEY_GEN,
                _ => CKM_GENERIC_SECRET_KEY_GEN,
            };
            if strongroom_crypto::fixed_length(key_type).is_none() {
                template.push(attribute(CKA_VALUE_LEN, &length));
            }
            let key = module.generate(session, plain(kind), &template)?;
            Ok((key, key))
        }
        Subject::Rsa => {
            let bits: CK_ULONG = 2048;
            let exponent = bytes(CKA_PUBLIC_EXPONENT, &[1, 0, 1]);
            pair(CKM_RSA_PKCS_KEY_PAIR_GEN, attribute(CKA_MODULUS_BITS, &bits), Some(exponent))
        }
        Subject::Ec(curve) => pair(CKM_EC_KEY_PAIR_GEN, bytes(CKA_EC_PARAMS, curve.params()), None),
        Subject::Scheme(scheme) => {
            let kind = match scheme {
                Scheme::Ed25519 => CKM_EC_EDWARDS_KEY_PAIR_GEN,
                Scheme::X25519 => CKM_EC_MONTGOMERY_KEY_PAIR_GEN,
                Scheme::MlDsa44 | Scheme::MlDsa65 | Scheme::MlDsa87 => CKM_ML_DSA_KEY_PAIR_GEN,
                Scheme::SlhDsa(_) => CKM_SLH_DSA_KEY_PAIR_GEN,
                _ => CKM_ML_KEM_KEY_PAIR_GEN,
            };
            match (scheme.params(), scheme.parameter_set()) {
                (Some(params), _) => pair(kind, bytes(CKA_EC_PARAMS, params), None),
                (None, Some(set)) => pair(kind, attribute(CKA_PARAMETER_SET, &set), None),
                (None, None) => pair(kind, attribute(CKA_TOKEN, &CK_FALSE), None),
            }
        }
    }
}

/// The template of a derived, generated or encapsulated secret.
fn secret(length: &CK_ULONG) -> Vec<CK_ATTRIBUTE> {
    vec![
        attribute(CKA_CLASS, &CKO_SECRET_KEY),
        attribute(CKA_KEY_TYPE, &CKK_GENERIC_SECRET),
        attribute(CKA_TOKEN, &CK_FALSE),
        attribute(CKA_VALUE_LEN, length),
    ]
}

impl Prepared<'_> {
    /// The step that one thread repeats, on its own session.
    pub(super) fn step(&self) -> Result<Step<'_>, String> {
        const LENGTH: CK_ULONG = SECRET_BYTES as CK_ULONG;
        let Self { module, mechanism, public, private, other, ref peer, .. } = *self;
        let session = self.sessions[self.begun.fetch_add(1, Ordering::Relaxed) % THREADS];
        let data = vec![0x5a; input_bytes(mechanism)];
        let destroyed =
            move |made: Called<CK_OBJECT_HANDLE>| made.and_then(|key| module.destroy(session, key));
        let with = move |body: &dyn Fn(CK_MECHANISM) -> Called| {
            parameters::with(mechanism, peer, body).map_err(text)
        };
        Ok(match Use::of(mechanism) {
            Use::Sign => {
                Box::new(move || with(&|by| module.sign_by(session, by, private, &data).map(drop)))
            }
            Use::Encrypt => Box::new(move || {
                with(&|by| module.encrypt_by(session, by, public, &data).map(drop))
            }),
            Use::Wrap => {
                Box::new(move || with(&|by| module.wrap(session, by, public, other).map(drop)))
            }
            Use::Derive => {
                let length = derived_bytes(mechanism) as CK_ULONG;
                Box::new(move || {
                    with(&|by| destroyed(module.derive(session, by, private, &secret(&length))))
                })
            }
            Use::Encapsulate => Box::new(move || {
                with(&|by| {
                    let template = secret(&LENGTH);
                    let made = module.encapsulate(session, by.mechanism, public, &template);
                    destroyed(made.map(|(key, _)| key))
                })
            }),
            Use::Digest => {
                Box::new(move || with(&|by| module.digest(session, by, &data).map(drop)))
            }
            Use::Generate => Box::new(move || {
                with(&|by| {
                    let subject = Subject::of(mechanism);
                    let mut template = vec![attribute(CKA_TOKEN, &CK_FALSE)];
                    if by.mechanism == CKM_PKCS5_PBKD2 {
                        template = secret(&LENGTH);
                    } else if matches!(subject, Subject::Secret(key_type, _)
                        if strongroom_crypto::fixed_length(key_type).is_none())
                    {
                        template.push(attribute(CKA_VALUE_LEN, &LENGTH));
                    }
                    destroyed(module.generate(session, by, &template))
                })
            }),
            Use::GeneratePair => Box::new(move || {
                let (public, private) =
                    make(module, session, Subject::of(mechanism), 0).map_err(text)?;
                module.destroy(session, public).map_err(text)?;
                module.destroy(session, private).map_err(text)
            }),
        })
    }
}
