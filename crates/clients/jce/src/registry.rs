//! The open clusters, by number. A stale or wrong number from Java is an error, never a bad pointer.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Once, RwLock};

use cryptoki_sys::CKR_CRYPTOKI_NOT_INITIALIZED;
use strongroom_client::config::{Environment, LogConfig};
use strongroom_client::{Client, ClientOptions, Config};
use strongroom_ffi_support::lock::{read, write};
use strongroom_ffi_support::log;

use crate::error::NativeError;

/// This program's name in the audit log.
const PROGRAM: &str = concat!("strongroom-jce ", env!("CARGO_PKG_VERSION"));

#[derive(Default)]
struct ClientRegistry {
    last: i64,
    open: BTreeMap<i64, Client>,
}

static REGISTRY: RwLock<ClientRegistry> =
    RwLock::new(ClientRegistry { last: 0, open: BTreeMap::new() });

/// Connects to the cluster that a program describes, in the format of `client.json`, or else to the process's own.
/// `jar_dir` is the folder of the jar.
///
/// # Errors
/// The errors of [`Client::open_with`].
pub(crate) fn open(described: Option<&str>, jar_dir: Option<String>) -> Result<i64, NativeError> {
    static LOG: Once = Once::new();
    LOG.call_once(|| log::start("strongroom-jce"));
    let config = match described {
        Some(text) => {
            let mut config = Config::parse(text, Path::new("CloudHsmProviderConfig"))?;
            config.source = None;
            config.apply_login_variables(&Environment::current())?;
            config
        }
        None => Config::load()?,
    };
    // The process has one log. A cluster without log settings leaves it unchanged.
    if config.logging != LogConfig::default() {
        log::configure(&config.logging);
    }
    // This library itself was unpacked somewhere: the binary may lie beside the jar.
    let options =
        ClientOptions { program: PROGRAM.into(), library_dir: jar_dir.map(PathBuf::from) };
    let client = Client::open_with(config, options)?;
    let mut registry = write(&REGISTRY);
    registry.last += 1;
    let number = registry.last;
    registry.open.insert(number, client);
    Ok(number)
}

/// The open cluster of a number.
///
/// # Errors
/// CKR_CRYPTOKI_NOT_INITIALIZED if it was closed.
pub(crate) fn find(number: i64) -> Result<Client, NativeError> {
    read(&REGISTRY).open.get(&number).cloned().ok_or(NativeError::Caller {
        status: CKR_CRYPTOKI_NOT_INITIALIZED,
        message: "the provider was closed: create a new CloudHsmProvider",
    })
}

/// Forgets an open cluster; its connections close once nobody uses them any more.
pub(crate) fn close(number: i64) -> Option<Client> {
    write(&REGISTRY).open.remove(&number)
}
