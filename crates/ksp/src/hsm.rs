//! The HSM behind the provider: one client of one cluster for the whole process, however many handles are open.

use std::path::PathBuf;
use std::sync::{Arc, Mutex};

use strongroom_client::pkcs11::CKR_USER_NOT_LOGGED_IN;
use strongroom_client::{Client, Config, Error, named_keys};
pub(crate) use strongroom_ffi_support::lock::lock;
use strongroom_ffi_support::log;
use strongroom_wire::limits::FIND_HANDLES_MAX;
use strongroom_wire::message::{
    Attribute, AttributeReply, DestroyObject, FindObjects, GetAttributes, Operation, Outcome, Role,
    Template,
};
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
    /// One thread logs in.
    turn: Mutex<()>,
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
        let hsm = Arc::new(Self { client, turn: Mutex::new(()), names });
        hsm.log_in().map_err(failed)?;
        *open = Some(Arc::clone(&hsm));
        Ok(hsm)
    }

    fn log_in(&self) -> std::result::Result<(), Error> {
        let _turn = lock(&self.turn);
        if self.client.logged_in().is_some() {
            return Ok(());
        }
        let credentials = credentials::find().map_err(Error::Config)?;
        self.client.login(&credentials.user, Role::CryptoUser, credentials.password.as_bytes())
    }

    /// One request, one answer. A login that has ended, as after a day without a connection, is begun
    /// again.
    pub(crate) fn call(
        &self,
        operation: impl Fn() -> Operation,
    ) -> std::result::Result<Option<Outcome>, Error> {
        match self.client.call(SESSION, operation()) {
            Err(Error::Hsm { status: CKR_USER_NOT_LOGGED_IN, .. }) => {
                self.log_in()?;
                self.client.call(SESSION, operation())
            }
            answer => answer,
        }
    }

    /// The key that has a name by this machine's files.
    pub(crate) fn named(&self, name: &str) -> Option<u64> {
        named_keys::find(self.names.as_deref()?, name)
    }

    /// The handles of all objects that match, rising.
    pub(crate) fn find(&self, template: &[(u64, Vec<u8>)]) -> Result<Vec<u64>> {
        let mut handles: Vec<u64> = Vec::new();
        loop {
            let answer = self.call(|| {
                Operation::FindObjects(FindObjects {
                    template: Some(as_template(template)),
                    after: handles.last().copied().unwrap_or_default(),
                    max: FIND_HANDLES_MAX as u32,
                    kinds: Vec::new(),
                })
            })?;
            let Some(Outcome::Found(found)) = answer else { return Err(unexpected_reply()) };
            let more = found.more && !found.handles.is_empty();
            handles.extend(&found.handles);
            if !more {
                return Ok(handles);
            }
        }
    }

    /// Values of an object's attributes, in their order; empty for one that it doesn't have.
    pub(crate) fn attributes<const N: usize>(
        &self,
        handle: u64,
        kinds: [u64; N],
    ) -> Result<[Vec<u8>; N]> {
        let answer = self
            .call(|| Operation::GetAttributes(GetAttributes { handle, kinds: kinds.to_vec() }))?;
        let Some(Outcome::Attributes(mut reply)) = answer else { return Err(unexpected_reply()) };
        let value = |attribute: &mut AttributeReply| std::mem::take(&mut attribute.value);
        let values: Vec<Vec<u8>> = reply.attributes.iter_mut().map(value).collect();
        values.try_into().map_err(|_| unexpected_reply())
    }

    /// The value of an extractable key.
    pub(crate) fn value(&self, handle: u64) -> Result<Wiped> {
        Ok(self.client.key_value(SESSION, handle)?)
    }

    pub(crate) fn destroy(&self, handle: u64) -> Result {
        self.call(|| Operation::DestroyObject(DestroyObject { handle }))?;
        Ok(())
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

pub(crate) fn unexpected_reply() -> Status {
    tracing::error!("the HSM sent an unexpected reply; check that client and HSM versions match");
    Status::INTERNAL_ERROR
}
