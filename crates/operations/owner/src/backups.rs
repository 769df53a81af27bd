//! The backups that servers keep: make one now, list them, fetch one.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;

use serde_json::{Value, json};
use strongroom_kit::RecoveryKit;
use strongroom_pki::calendar;
use strongroom_protocols::server::{ServerReply, ServerRequest, StoredBackup};
use strongroom_provisioner::backup_files::BackupName;
use strongroom_provisioner::directory::OwnerDir;
use strongroom_provisioner::driver::{ServerClient, ServerConnection};
use strongroom_provisioner::{Error, Result, bail, usage};
use strongroom_wire::cure;

/// One backup, and the servers that have it at their destination.
pub struct ListedBackup {
    /// The file.
    pub backup: StoredBackup,
    /// Their names.
    pub servers: Vec<String>,
}

impl ListedBackup {
    /// Its facts for `--json`.
    #[must_use]
    pub fn to_json(&self) -> Value {
        let StoredBackup { name, bytes, location } = &self.backup;
        let made = BackupName::parse(name).map(|it| calendar::extended_time(it.time_ms / 1000));
        json!({ "name": name, "made": made, "bytes": bytes, "location": location, "servers": self.servers })
    }
}

/// Makes a backup at each destination: a server makes one unless it sees that of another. `warn` hears of the servers
/// that fail.
///
/// # Errors
/// If all fail.
pub fn create(owner_dir: &OwnerDir, warn: impl Fn(Error)) -> Result<Vec<ListedBackup>> {
    let description = owner_dir.description()?;
    let (mut made, mut failures) = (Vec::<ListedBackup>::new(), Vec::new());
    for server in ServerClient::all(owner_dir, &description) {
        let mut back_up = || {
            let name = server.location().name.clone();
            let listed = list_of(&server, own_backups)?;
            if let Some(shared) =
                made.iter_mut().find(|made| listed.iter().any(|it| it.name == made.backup.name))
            {
                shared.servers.push(name);
                return Ok(());
            }
            let stored = server.open()?.call_for_backups(&ServerRequest::CreateBackup)?;
            made.extend(
                stored
                    .into_iter()
                    .map(|backup| ListedBackup { backup, servers: vec![name.clone()] }),
            );
            Ok::<_, Error>(())
        };
        failures.extend(back_up().err());
    }
    if made.is_empty() {
        return Err(Error::Multiple(failures.iter().map(Error::to_string).collect()));
    }
    failures.into_iter().for_each(warn);
    Ok(made)
}

/// The cluster's backups, oldest first. `warn` hears of the servers that fail.
///
/// # Errors
/// If all fail.
pub fn list(owner_dir: &OwnerDir, warn: impl Fn(Error)) -> Result<Vec<ListedBackup>> {
    let mut listed = list_by_name(owner_dir, own_backups, warn)?;
    sort_by_age(&mut listed, calendar::now());
    Ok(listed)
}

/// The same with the backups of its predecessors and other branches, by name.
///
/// # Errors
/// If all servers fail.
pub fn list_all_lineages(owner_dir: &OwnerDir, warn: impl Fn(Error)) -> Result<Vec<ListedBackup>> {
    list_by_name(owner_dir, ServerRequest::ListAllBackups, warn)
}

/// Makes the request for the backups before a name, or for the newest.
type PageRequest = fn(Option<String>) -> ServerRequest;

fn own_backups(before: Option<String>) -> ServerRequest {
    before.map_or(ServerRequest::ListBackups, ServerRequest::ListBackupsBefore)
}

fn list_by_name(
    owner_dir: &OwnerDir,
    page_request: PageRequest,
    warn: impl Fn(Error),
) -> Result<Vec<ListedBackup>> {
    let description = owner_dir.description()?;
    let (mut found, mut failures) = (BTreeMap::new(), Vec::new());
    for server in ServerClient::all(owner_dir, &description) {
        match list_of(&server, page_request) {
            Ok(backups) => {
                for backup in backups {
                    let listed = found
                        .entry(backup.name.clone())
                        .or_insert(ListedBackup { backup, servers: Vec::new() });
                    listed.servers.push(server.location().name.clone());
                }
            }
            Err(e) => failures.push(e),
        }
    }
    if failures.len() == ServerClient::all(owner_dir, &description).count() {
        return Err(Error::Multiple(failures.iter().map(Error::to_string).collect()));
    }
    failures.into_iter().for_each(warn);
    Ok(found.into_values().collect())
}

/// Sorts by position. Version 0.3.0's backups have none and go by their dates, but one from the future goes first.
fn sort_by_age(listed: &mut [ListedBackup], now: u64) {
    let name = |it: &ListedBackup| BackupName::parse(&it.backup.name);
    let newest = listed.iter().filter_map(name).max().filter(|it| it.position.is_some());
    listed.sort_by_cached_key(|it| {
        let name = name(it)?;
        let is_later =
            name.position.is_none() && newest.as_ref().is_some_and(|it| it.time_ms < name.time_ms);
        Some((!name.is_misdated(now), is_later, name))
    });
}

/// All backups at one server's destination, by name.
fn list_of(server: &ServerClient<'_>, page_request: PageRequest) -> Result<Vec<StoredBackup>> {
    let (mut listed, mut request) = (Vec::<StoredBackup>::new(), page_request(None));
    loop {
        let mut connection = server.open()?;
        let page = match connection.call(&request)? {
            ServerReply::Backups(oldest) => return Ok([oldest, listed].concat()),
            ServerReply::NewestBackups(page) => page,
            _ => return Err(connection.unexpected_reply()),
        };
        let is_older = |first: &&StoredBackup| listed.first().is_none_or(|it| first.name < it.name);
        let first = page.first().filter(is_older).ok_or_else(|| connection.unexpected_reply())?;
        request = page_request(Some(first.name.clone()));
        listed = [page, listed].concat();
    }
}

/// Copies the backup of this name, or the newest, into a file. Returns which it was.
pub fn fetch(
    owner_dir: &OwnerDir,
    name: Option<&str>,
    to: &Path,
    warn: impl Fn(Error),
) -> Result<StoredBackup> {
    if RecoveryKit::is_in_file(to) {
        bail!("{} is a recovery kit, and stays as it is: choose another --out", to.display());
    }
    let mut listed = list(owner_dir, warn)?.into_iter().rev();
    let found = listed
        .find(|it| name.is_none_or(|name| it.backup.name == name || it.backup.location == name));
    let description = owner_dir.description()?;
    let mut servers = ServerClient::all(owner_dir, &description);
    let (backup, connection) = match (found, name) {
        (Some(listed), _) => return fetch_listed(owner_dir, &listed, to).map(|()| listed.backup),
        // A diverged cluster's backups are not listed.
        (None, Some(name)) => {
            servers.find_map(|server| request(&server, name).ok()).ok_or_else(|| {
                usage!(
                    "{name} is neither a file nor a backup of the servers: see {}",
                    cure!(owner_dir, "backup list")
                )
            })?
        }
        (None, None) => {
            bail!("the servers have no backup yet: run {}", cure!(owner_dir, "backup create"))
        }
    };
    download(&backup, connection, to).map(|()| backup)
}

/// Copies a listed backup into a file.
///
/// # Errors
/// If none of its servers can send it.
pub fn fetch_listed(owner_dir: &OwnerDir, listed: &ListedBackup, to: &Path) -> Result {
    let (description, name) = (owner_dir.description()?, &listed.backup.name);
    let mut result = Err(usage!("the server that has {name} has just left"));
    for server in ServerClient::all(owner_dir, &description) {
        if result.is_err() && listed.servers.contains(&server.location().name) {
            result = request(&server, name)
                .and_then(|(backup, connection)| download(&backup, connection, to));
        }
    }
    result
}

fn download(backup: &StoredBackup, connection: ServerConnection, to: &Path) -> Result {
    let partial = to.with_added_extension("partial");
    // A second fetch would truncate the file that this one is about to publish. Not every directory can be locked.
    let _lock = File::open(to.with_file_name(".")).and_then(|dir| dir.lock().map(|()| dir));
    let copy = || {
        let mut file =
            File::options().write(true).create(true).truncate(true).mode(0o600).open(&partial)?;
        if io::copy(&mut connection.into_stream().take(backup.bytes), &mut file)? < backup.bytes {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        file.sync_all()?;
        std::fs::rename(&partial, to)
    };
    copy().inspect_err(|_| drop(std::fs::remove_file(&partial))).map_err(Error::file(to))
}

/// The backup's bytes follow on the connection.
fn request(server: &ServerClient<'_>, name: &str) -> Result<(StoredBackup, ServerConnection)> {
    let mut connection = server.open()?;
    let backup = connection.call_for_backups(&ServerRequest::FetchBackup(name.to_owned()))?.pop();
    Ok((backup.ok_or_else(|| connection.unexpected_reply())?, connection))
}
