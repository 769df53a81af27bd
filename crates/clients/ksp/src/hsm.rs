//! The HSM behind the provider: one client of one cluster for the whole process, however many handles are open.

use std::path::PathBuf;
use std::sync::{Arc, Mutex};

use strongroom_client::{Call, Client, Config, Error, named_keys};
pub(crate) use strongroom_ffi_support::lock::lock;
use strongroom_ffi_support::log;
use strongroom_wire::message::{Attribute, DestroyObject, Operation, Outcome, Role, Template};
use strongroom_wire::wipe::Wiped;

use crate::status::{Result, Status};
use crate::{credentials, start_log};

/// How the provider names itself to the HSM, for its audit log.
const PROGRAM: &str = concat!("strongroom-ksp ", env!("CARGO_PKG_VERSION"));
/// The session that keys without a name belong to: they live as long as their handle.
const SESSION: u64 = 1;

/// Kept for the next one who opens the provider: a login takes the HSM some tens of milliseconds.
static HSM: Mutex<Option<Arc<Hsm>>> = Mutex::new(None);

/// The cluster, with this process' login.
pub(crate) struct Hsm {
    client: Client,
    /// The folder of this machine's key names.
    names: Option<PathBuf>,
}

impl Hsm {
    /// The process's HSM. The first call connects and logs in.
    pub(crate) fn open() -> Result<Arc<Self>> {
        let mut open = lock(&HSM);
        if let Some(hsm) = &*open {
            return Ok(Arc::clone(hsm));
        }
        start_log();
        let failed = |error: Error| {
            tracing::error!("{error}");
            Status::FAIL
        };
        let config = Config::load().map_err(failed)?;
        log::configure(&config.logging);
        let names = config.source.as_deref().map(named_keys::folder);
        let client = Client::open(config, PROGRAM).map_err(failed)?;
        let hsm = Arc::new(Self { client, names });
        hsm.log_in().map_err(failed)?;
        *open = Some(Arc::clone(&hsm));
        Ok(hsm)
    }

    fn log_in(&self) -> std::result::Result<(), Error> {
        if self.client.config().login.is_some() {
            return self.client.login_workload(Role::CryptoUser).map(drop);
        }
        let credentials = credentials::find().map_err(Error::Config)?;
        self.client.login(&credentials.user, Role::CryptoUser, credentials.password.as_bytes())
    }

    /// The key that has a name by this machine's files.
    pub(crate) fn named(&self, name: &str) -> Option<u64> {
        named_keys::find(self.names.as_deref()?, name)
    }

    /// The handles of all objects that match, rising.
    pub(crate) fn find(&self, template: &[(u64, Vec<u8>)]) -> Result<Vec<u64>> {
        self.find_all(as_template(template))
    }

    /// Values of an object's attributes, in their order; empty for one that it doesn't have.
    pub(crate) fn attributes<const N: usize>(
        &self,
        handle: u64,
        kinds: [u64; N],
    ) -> Result<[Vec<u8>; N]> {
        let mut attributes = self.get_attributes(handle, kinds.to_vec())?;
        Ok(std::array::from_fn(|at| std::mem::take(&mut attributes[at].value)))
    }

    /// The value of an extractable key.
    pub(crate) fn value(&self, handle: u64) -> Result<Wiped> {
        Ok(self.client.key_value(SESSION, handle)?)
    }

    pub(crate) fn destroy(&self, handle: u64) -> Result {
        self.destroy_object(DestroyObject { handle })
    }
}

impl Call for &Hsm {
    type Error = Status;

    /// Logs in again if the login has ended, as after a day without a connection.
    fn call(self, operation: Operation) -> Result<Option<Outcome>> {
        Ok(self.client.session(SESSION).call_with_relogin(operation, || self.log_in())?)
    }
}

pub(crate) fn as_template(attributes: &[(u64, Vec<u8>)]) -> Template {
    let attribute =
        |(kind, value): &(u64, Vec<u8>)| Attribute { kind: *kind, value: value.clone() };
    Template { attributes: attributes.iter().map(attribute).collect() }
}

/// A number as attributes have it.
pub(crate) fn number(value: u64) -> Vec<u8> {
    value.to_le_bytes().to_vec()
}

/// A boolean as attributes have it.
pub(crate) fn boolean(value: bool) -> Vec<u8> {
    vec![u8::from(value)]
}
