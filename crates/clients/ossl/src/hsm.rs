//! This process's connection to the HSM.
//!
//! Configuration and PIN are read when OpenSSL loads the provider, with all files that a connection needs: a
//! server's workers, which fork later, may have lost the variables, the files and the rights to read them.
//! When the name of a key is read the program logs in, and lets go of the connection: a server may close
//! descriptors that it does not know. Each process makes its own when it first uses a key.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Mutex, OnceLock, RwLock};

use strongroom_client::{Call, Client, ClientOptions, Config, Error, RememberedLogin, Search};
use strongroom_ffi_support::fork::{PerProcess, watch};
use strongroom_ffi_support::lock::{lock, read, write};
use strongroom_ffi_support::shared::SharedSlotVersion;
use strongroom_ffi_support::{library, log};
use strongroom_wire::message::{Attribute, Operation, Outcome, Template};

use crate::error::{ErrorReason, ProviderError, Result, not_logged_in};
use crate::login::SharedLogin;

/// How the provider names itself to the HSM, for its audit log.
const PROGRAM: &str = concat!("strongroom-openssl ", env!("CARGO_PKG_VERSION"));

/// The process's settings at its start.
struct Settings {
    config: std::result::Result<Config, Error>,
    login: SharedLogin,
}

static SETTINGS: OnceLock<Settings> = OnceLock::new();
/// How often OpenSSL has loaded the provider: once for each of its library contexts.
static LOADED: AtomicUsize = AtomicUsize::new(0);

struct Connection {
    client: RwLock<Option<Client>>,
    /// One thread at a time connects and logs in. It holds the shared login.
    turn: Mutex<Option<SharedSlotVersion>>,
    /// Whether the name of a key was read.
    prepared: AtomicBool,
}

static CONNECTION: PerProcess<Connection> = PerProcess::new(
    || Connection {
        client: RwLock::new(None),
        turn: Mutex::new(None),
        prepared: AtomicBool::new(false),
    },
    |parents| {
        if let Ok(client) = parents.client.try_read()
            && let Some(client) = client.as_ref()
        {
            client.clone().forget();
        }
    },
);

/// Reads the configuration and the PIN, the first time; nothing is sent.
pub(crate) fn start() {
    LOADED.fetch_add(1, Ordering::Relaxed);
    SETTINGS.get_or_init(|| {
        watch();
        log::start("strongroom-openssl");
        let config = Config::load();
        if let Ok(config) = &config {
            log::configure(&config.logging);
            config.read_ahead();
        }
        Settings { config, login: SharedLogin::new() }
    });
}

/// OpenSSL lets go of the provider, mostly because the program ends.
pub(crate) fn end() {
    if LOADED.fetch_sub(1, Ordering::Relaxed) != 1 {
        return;
    }
    let Some(settings) = SETTINGS.get() else { return };
    let connection = CONNECTION.get();
    // A thread that still signs keeps the program from logging out, and not from ending.
    let Ok(mut held) = connection.turn.try_lock() else { return };
    let Ok(mut client) = connection.client.try_write() else { return };
    settings.login.leave(client.take().as_ref(), held.take());
}

fn settings() -> Result<&'static Settings> {
    let message = "the provider was not loaded";
    SETTINGS.get().ok_or_else(|| ProviderError::new(ErrorReason::Internal, message))
}

/// Whether there is a PIN, token or key, so that nobody has to be asked.
pub(crate) fn has_credential() -> bool {
    has_workload_credential() || SETTINGS.get().is_some_and(|settings| settings.login.has_pin())
}

/// Whether a token or key is configured. It then replaces every PIN.
pub(crate) fn has_workload_credential() -> bool {
    let config = SETTINGS.get().and_then(|settings| settings.config.as_ref().ok());
    config.is_some_and(|config| config.login.is_some())
}

/// Whether `approval_wait` is set.
pub(crate) fn waits_for_approvals() -> bool {
    SETTINGS
        .get()
        .is_some_and(|settings| settings.config.as_ref().is_ok_and(|it| it.approval_wait.is_some()))
}

/// The name of a key was read. A server still has its rights now, and no children: the login that is made here is
/// theirs too. If that fails they try for themselves, and say why; the server starts.
pub(crate) fn prepare() {
    let connection = CONNECTION.get();
    if !has_credential() || connection.prepared.swap(true, Ordering::Relaxed) {
        return;
    }
    if read(&connection.client).is_some() {
        return;
    }
    if let Err(error) = connected() {
        tracing::warn!("not logged in yet: {}", error.message);
    }
    *write(&connection.client) = None;
}

/// Runs operations on this process's client, logged in.
#[derive(Clone, Copy)]
pub(crate) struct Hsm;

impl Call for Hsm {
    type Error = ProviderError;

    fn call(self, operation: Operation) -> Result<Option<Outcome>> {
        let client = connected()?;
        // A login ends if its password is changed, or if an operator ends it.
        let relogin = || log_in(|login| login.log_in(&client));
        client.session(0).call_with_relogin(operation, relogin).map_err(|error| {
            // An HSM does not reveal a key's existence before a login.
            let is_hidden = error.reason == ErrorReason::NoKey && client.logged_in().is_none();
            if is_hidden { not_logged_in() } else { error }
        })
    }
}

/// Logs in with a PIN that somebody typed, if none was given.
pub(crate) fn log_in_with(pin: &[u8]) -> Result<()> {
    let client = open()?;
    log_in(|login| login.log_in_with(&client, pin))
}

/// This process's client, logged in if there is a PIN, token or key.
fn connected() -> Result<Client> {
    let client = open()?;
    if has_credential() {
        client.ensure_login(|| log_in(|login| login.log_in(&client)))?;
    } else if client.logged_in().is_none() {
        resume_remembered_login();
    }
    Ok(client)
}

/// Takes the login of `strongroom login`, if there is one. Returns whether somebody is logged in then.
pub(crate) fn resume_remembered_login() -> bool {
    let resume = |client: Client| {
        client.ensure_login(|| client.resume_crypto_user().then_some(()).ok_or(())).is_ok()
    };
    RememberedLogin::all().next().is_some() && open().is_ok_and(resume)
}

fn log_in(how: impl FnOnce(&SharedLogin) -> Result<Option<SharedSlotVersion>>) -> Result<()> {
    let mut held = lock(&CONNECTION.get().turn);
    let login = &settings()?.login;
    if let Some(new) = how(login)?
        && let Some(old) = held.replace(new)
    {
        login.leave(None, Some(old));
    }
    Ok(())
}

fn open() -> Result<Client> {
    let connection = CONNECTION.get();
    if let Some(client) = read(&connection.client).as_ref() {
        return Ok(client.clone());
    }
    let _turn = lock(&connection.turn);
    if let Some(client) = read(&connection.client).as_ref() {
        return Ok(client.clone());
    }
    let options = ClientOptions { program: PROGRAM.to_owned(), library_dir: library::directory() };
    let client = Client::open_with(settings()?.config.clone()?, options)?;
    *write(&connection.client) = Some(client.clone());
    Ok(client)
}

/// An attribute that is a number.
pub(crate) fn number(kind: u64, value: u64) -> Attribute {
    Attribute { kind, value: value.to_le_bytes().to_vec() }
}

/// An attribute that is true or false.
pub(crate) fn flag(kind: u64, on: bool) -> Attribute {
    Attribute { kind, value: vec![on.into()] }
}

/// The value of an extractable key.
pub(crate) fn value(handle: u64) -> Result<Vec<u8>> {
    let mut value = connected()?.key_value(0, handle)?;
    Ok(std::mem::take(&mut *value))
}

/// The objects that have all of `attributes`.
pub(crate) fn find(attributes: &[Attribute]) -> Result<Vec<u64>> {
    let (mut search, mut handles) =
        (Search::new(Template { attributes: attributes.to_vec() }), Vec::new());
    while let Some(page) = search.next_page(Hsm)? {
        handles.extend(page.handles);
    }
    Ok(handles)
}
