//! The step that one thread repeats on a PKCS#11 module.

use std::path::Path;

use cryptoki_sys::*;
use strongroom_tests::{CKM_STRONGROOM_SCHNORR, Failed, Module, SECP256K1, attribute, bytes};

use crate::Work;
use crate::measure::Step;

/// A module with a logged-in session.
pub(crate) struct LoggedIn {
    pub(crate) module: Module,
    session: CK_SESSION_HANDLE,
}

impl LoggedIn {
    pub(crate) fn open(path: &Path, pin: &str) -> Result<Self, String> {
        let module = Module::open(path).map_err(text)?;
        let session = module.session().map_err(text)?;
        module.login(session, pin).map_err(text)?;
        Ok(Self { module, session })
    }

    /// The module and the user of a region, in a process that has its variables.
    pub(crate) fn from_environment() -> Result<Self, String> {
        let variable = |name| std::env::var(name).map_err(|e| format!("{name}: {e}"));
        Self::open(Path::new(&variable("STRONGROOM_PKCS11")?), &variable("CLOUDHSM_PIN")?)
    }

    /// Makes the key that the work needs, as a session object.
    pub(crate) fn key(&self, work: Work) -> Result<CK_OBJECT_HANDLE, String> {
        match work {
            Work::Rsa2048 => self.module.rsa_pair(self.session),
            Work::P256 | Work::Batch => {
                self.module.p256_pair(self.session, None).map(|(_, private)| private)
            }
            Work::Gcm1K | Work::Gcm16K | Work::Ecb1K => self.module.aes_key(self.session, false),
            Work::Secp256k1 | Work::Schnorr => {
                let templates =
                    ([bytes(CKA_EC_PARAMS, SECP256K1)], [attribute(CKA_SIGN, &CK_TRUE)]);
                self.module
                    .pair(self.session, CKM_EC_KEY_PAIR_GEN, &templates.0, &templates.1)
                    .map(|(_, private)| private)
            }
            Work::DeriveAndSign => self.module.master_key(self.session),
            Work::Empty | Work::DurableKey | Work::SessionKey => Ok(0),
        }
        .map_err(text)
    }

    /// The step that one thread repeats, on its own session.
    pub(crate) fn step(&self, work: Work, key: CK_OBJECT_HANDLE) -> Result<Step<'_>, String> {
        let module = &self.module;
        let session = module.session().map_err(text)?;
        let sign = move |mechanism| -> Step<'_> {
            let mut signature = [0; 512];
            Box::new(move || {
                module
                    .sign(session, mechanism, key, &[7; 32], &mut signature)
                    .map_err(text)
                    .map(drop)
            })
        };
        let encrypt = move |bytes: usize| -> Step<'_> {
            let plain = vec![0x5a; bytes];
            let mut cipher = vec![0; bytes + 64];
            Box::new(move || {
                module.encrypt_gcm(session, key, &plain, &mut cipher).map_err(text).map(drop)
            })
        };
        Ok(match work {
            Work::Rsa2048 => sign(CKM_SHA256_RSA_PKCS),
            Work::P256 | Work::Secp256k1 => sign(CKM_ECDSA),
            Work::Schnorr => sign(CKM_STRONGROOM_SCHNORR),
            Work::DeriveAndSign => Box::new(move || {
                crate::wallets::derive_and_sign(module, session, key).map_err(text)
            }),
            Work::Gcm1K => encrypt(1024),
            Work::Gcm16K => encrypt(16 * 1024),
            Work::Ecb1K => {
                let plain = [0x5a; 1024];
                let mut cipher = [0; 1024];
                Box::new(move || {
                    module
                        .encrypt(
                            session,
                            &mut strongroom_tests::plain(CKM_AES_ECB),
                            key,
                            &plain,
                            &mut cipher,
                        )
                        .map_err(text)
                        .map(drop)
                })
            }
            Work::Empty => Box::new(move || module.random(session, &mut [0; 1]).map_err(text)),
            Work::SessionKey => Box::new(move || {
                module
                    .aes_key(session, false)
                    .and_then(|key| module.destroy(session, key))
                    .map_err(text)
            }),
            Work::Batch => {
                let mut signatures = vec![[0; 64]; work.operations() as usize];
                Box::new(move || {
                    module.sign_batch(session, key, &[7; 32], &mut signatures).map_err(text)
                })
            }
            Work::DurableKey => {
                Box::new(move || module.aes_key(session, true).map_err(text).map(drop))
            }
        })
    }

    pub(crate) fn close(&self) -> Result<(), String> {
        self.module.finalize().map_err(text)
    }
}

pub(crate) fn text(failed: Failed) -> String {
    failed.to_string()
}
