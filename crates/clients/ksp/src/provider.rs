//! The object behind a provider handle.

use std::sync::{Arc, Mutex};

use crate::NAMES;
use crate::hsm::Hsm;
use crate::status::{Result, Status};

/// The provider, as one caller has opened it.
pub(crate) struct Provider {
    pub(crate) hsm: Arc<Hsm>,
    /// The name that it was opened by.
    pub(crate) name: &'static str,
    /// NCRYPT_USE_CONTEXT_PROPERTY. It is meant for prompts, which this provider never shows.
    pub(crate) use_context: Mutex<String>,
}

impl Provider {
    /// NCryptOpenStorageProvider: connects and logs in if the process has not.
    ///
    /// # Errors
    /// NTE_INVALID_PARAMETER for another provider's name, NTE_FAIL if there is no HSM or login.
    pub(crate) fn open(name: &str) -> Result<Self> {
        let name = NAMES.into_iter().find(|own| *own == name).ok_or(Status::INVALID_PARAMETER)?;
        Ok(Self { hsm: Hsm::open()?, name, use_context: Mutex::default() })
    }
}
