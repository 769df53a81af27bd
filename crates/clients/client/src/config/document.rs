//! Editing `client.json`, as the `configure-…` tools do: keys that are not touched stay as they are.

use std::{
    fs,
    io::{ErrorKind, Write},
    path::{Path, PathBuf},
};

use serde_json::{Map, Value, json};
use strongroom_files::hex;
use strongroom_wire::message::Personality;

use super::{Config, LogLevel, LogRotation, RetryMode, ServerAddress, environment::read_trusted};
use super::{LOG_LEVELS, LOG_ROTATIONS, RETRY_MODES};
use crate::{Error, system::new_public_file};

/// A configuration file that is being edited. It may be incomplete until it is used: [`Config`]
/// does the checks.
#[derive(Clone, Debug, PartialEq)]
pub struct ConfigDocument {
    path: PathBuf,
    root: Value,
    /// The index of the cluster being edited.
    at: usize,
}

/// An option of a cluster that is on or off.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClusterFlag {
    /// `disable_key_availability_check`.
    DisableKeyAvailabilityCheck,
    /// `validate_key_at_init`.
    ValidateKeyAtInit,
    /// `enable_clear_key_extraction_in_software`.
    ClearKeyExtraction,
}

impl ConfigDocument {
    /// The file's content, or an empty document if there is no file yet.
    ///
    /// # Errors
    /// [`Error::Config`] if the file exists and is not a JSON object.
    pub fn open(path: impl Into<PathBuf>) -> Result<Self, Error> {
        let path = path.into();
        let fault = |what: String| Error::in_file(&path, what);
        let root = match fs::symlink_metadata(&path) {
            Err(e) if e.kind() == ErrorKind::NotFound => json!({}),
            Err(e) => return Err(fault(e.to_string())),
            Ok(_) => {
                let text = read_trusted(&path).map_err(fault)?;
                let value = strongroom_files::json::value(text.as_bytes())
                    .map_err(|e| fault(e.to_string()))?;
                super::members::ignored(&text, &value).map_err(fault)?;
                if !value.is_object() {
                    return Err(fault("must be an object {…}".into()));
                }
                value
            }
        };
        Ok(Self { path, root, at: 0 })
    }

    /// An empty document that will be saved at `path`.
    #[must_use]
    pub fn new(path: impl Into<PathBuf>) -> Self {
        Self { path: path.into(), root: json!({}), at: 0 }
    }

    /// The path that it will be saved to.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.path
    }

    pub(super) fn is_local(&self) -> bool {
        self.root.get("local").is_some()
    }

    /// The ids of the clusters that have one.
    #[must_use]
    pub fn clusters(&self) -> Vec<String> {
        let entries = self.root.get("clusters").and_then(Value::as_array);
        let ids = entries.into_iter().flatten().filter_map(cluster_id);
        let root = self.root.get("cluster_id").and_then(Value::as_str);
        ids.chain(root).map(str::to_owned).collect()
    }

    /// Selects the cluster to edit, and adds it if needed. With several clusters, each has its own pins.
    ///
    /// # Errors
    /// [`Error::Config`] if the existing cluster has no id.
    pub fn add_cluster(&mut self, id: &str) -> Result<(), Error> {
        self.own_pins();
        let list = cluster_list(&mut self.root);
        if let Some(at) = list.iter().position(|entry| cluster_id(entry) == Some(id)) {
            self.at = at;
            return Ok(());
        }
        if list.iter().any(|entry| cluster_id(entry).is_none()) {
            return Err(Error::Config(format!(
                "{}: the configured cluster has no cluster_id: run configure -a for it again",
                self.path.display()
            )));
        }
        list.push(json!({"type": "hsm1", "cluster": {"cluster_id": id}}));
        self.at = list.len() - 1;
        Ok(())
    }

    /// Removes a cluster. Returns whether it was named.
    pub fn remove_cluster(&mut self, id: &str) -> bool {
        self.own_pins();
        self.at = 0;
        remove_from(self.root.get_mut("clusters"), |entry| cluster_id(entry) == Some(id))
    }

    /// Moves the top-level pins into the only cluster's entry.
    fn own_pins(&mut self) {
        let pins =
            ["cluster_id", "certified_id", "cluster_key", "cluster_key_sequence"].map(|key| {
                let value = root(&mut self.root).remove(key);
                (key, value)
            });
        for (key, value) in pins {
            if let Some(value) = value {
                self.cluster().entry(key).or_insert(value);
            }
        }
    }

    /// The HSMs named, enabled or not.
    #[must_use]
    pub fn servers(&self) -> Vec<ServerAddress> {
        let pointer = format!("/clusters/{}/cluster/servers", self.at);
        let list = self.root.pointer(&pointer).and_then(Value::as_array);
        list.into_iter()
            .flatten()
            .filter_map(|server| {
                let port = server.get("port").and_then(Value::as_u64);
                let port = port.and_then(|port| u16::try_from(port).ok());
                Some(ServerAddress::new(
                    server.get("hostname")?.as_str()?,
                    port.unwrap_or(strongroom_wire::PORT_CLIENTS),
                ))
            })
            .collect()
    }

    /// Names these HSMs and no others (`-a`).
    pub fn set_servers(&mut self, servers: &[ServerAddress]) {
        let list: Vec<Value> = servers.iter().map(server_value).collect();
        self.cluster().insert("servers".into(), list.into());
    }

    /// Adds an HSM; one that is named already is enabled.
    pub fn add_server(&mut self, server: &ServerAddress) {
        self.remove_server(server);
        array(self.cluster().entry("servers")).push(server_value(server));
    }

    /// Removes an HSM. Returns whether it was named.
    pub fn remove_server(&mut self, server: &ServerAddress) -> bool {
        let default = u64::from(strongroom_wire::PORT_CLIENTS);
        let same = |value: &Value| {
            value.get("hostname").and_then(Value::as_str) == Some(&server.hostname)
                && value.get("port").map_or(Some(default), Value::as_u64)
                    == Some(u64::from(server.port))
        };
        remove_from(self.cluster().get_mut("servers"), same)
    }

    /// The customer's CA (`--hsm-ca-cert`), in place of one in the document itself.
    pub fn set_hsm_ca_file(&mut self, path: &Path) {
        self.cluster().remove("hsm_ca");
        self.cluster().insert("hsm_ca_file".into(), path.to_string_lossy().into());
    }

    /// Puts the customer's CA into the document itself, in place of a file's name.
    pub fn set_hsm_ca(&mut self, pem: &str) {
        self.cluster().remove("hsm_ca_file");
        self.cluster().insert("hsm_ca".into(), pem.into());
    }

    /// The private key with which programs log in. A relative path starts at the document's directory.
    pub fn set_login_key_file(&mut self, path: &Path) {
        self.cluster().remove("login_token_file");
        self.cluster().insert("login_key_file".into(), path.to_string_lossy().into());
    }

    /// This client's certificate and private key, for mTLS (`--client-cert-hsm-tls-file`,
    /// `--client-key-hsm-tls-file`).
    pub fn set_client_certificate(&mut self, certificate: &Path, key: &Path) {
        let files = [("client_cert_hsm_tls_file", certificate), ("client_key_hsm_tls_file", key)];
        for (name, path) in files {
            self.cluster().insert(name.into(), path.to_string_lossy().into());
        }
    }

    /// Switches an option on or off.
    pub fn set_option(&mut self, option: ClusterFlag, on: bool) {
        let key = match option {
            ClusterFlag::DisableKeyAvailabilityCheck => "disable_key_availability_check",
            ClusterFlag::ValidateKeyAtInit => "validate_key_at_init",
            ClusterFlag::ClearKeyExtraction => "enable_clear_key_extraction_in_software",
        };
        object(self.cluster().entry("options")).insert(key.into(), on.into());
    }

    /// Sets the policy for a request whose connection failed (`--default-retry-mode`).
    pub fn set_retry_mode(&mut self, mode: RetryMode) {
        object(self.cluster().entry("options"))
            .insert("default_retry_mode".into(), name_in(RETRY_MODES, mode));
    }

    /// Messages go to the terminal (`--log-type term`) or to the log file (`--log-type file`).
    pub fn set_log_terminal(&mut self, terminal: bool) {
        let kind = if terminal { "term" } else { "file" };
        self.logging().insert("log_type".into(), kind.into());
    }

    /// The log file (`--log-file`).
    pub fn set_log_file(&mut self, path: &Path) {
        self.logging().insert("log_file".into(), path.to_string_lossy().into());
    }

    /// The least serious message that is written (`--log-level`).
    pub fn set_log_level(&mut self, level: LogLevel) {
        self.logging().insert("log_level".into(), name_in(LOG_LEVELS, level));
    }

    /// When a new log file is begun (`--log-rotation`).
    pub fn set_log_rotation(&mut self, rotation: LogRotation) {
        self.logging().insert("log_interval".into(), name_in(LOG_ROTATIONS, rotation));
    }

    /// Pins the cluster's key: SHA-256 of its SubjectPublicKeyInfo. Pass several during a key change, the newest last,
    /// or none to unpin.
    pub fn set_cluster_keys(&mut self, pins: &[[u8; 32]]) {
        let pins: Vec<Value> = pins.iter().map(|pin| hex(pin).into()).collect();
        let pins = match <[Value; 1]>::try_from(pins) {
            Ok([only]) => Some(only),
            Err(pins) => (!pins.is_empty()).then_some(Value::Array(pins)),
        };
        self.set_pin("cluster_key", pins);
    }

    /// The lowest sequence that the cluster's certificate may have. `None` asks for no sequence.
    pub fn set_cluster_key_sequence(&mut self, sequence: Option<u64>) {
        self.set_pin("cluster_key_sequence", sequence.map(Into::into));
    }

    /// The id that the cluster's certificate must carry. `None` allows any.
    pub fn set_cluster_id(&mut self, id: Option<&str>) {
        self.set_pin("cluster_id", id.map(Into::into));
    }

    /// Sets the original cluster's id, which a restored cluster's certificate carries.
    pub fn set_certified_id(&mut self, id: Option<&str>) {
        self.set_pin("certified_id", id.map(Into::into));
    }

    /// Sets the id that the cluster is known by, and its certificate's if that differs.
    pub fn set_cluster_ids(&mut self, id: &str, certified_id: &str) {
        self.set_cluster_id(Some(id));
        self.set_certified_id((certified_id != id).then_some(certified_id));
    }

    /// Binds the client to one lineage: see [`super::ClusterConfig::lineage_id`].
    pub fn set_lineage_id(&mut self, id: u64) {
        self.cluster().insert("lineage_id".into(), id.into());
    }

    /// The personality that the HSM must have. `None` takes the HSM's own.
    pub fn set_personality(&mut self, personality: Option<Personality>) {
        let name = personality.map(|personality| personality_name(personality).into());
        set(root(&mut self.root), "personality", name);
    }

    /// The configuration that this document describes.
    ///
    /// # Errors
    /// [`Error::Config`], as [`Config::read`] of the saved file would give.
    pub fn config(&self) -> Result<Config, Error> {
        let entry = self.root.pointer(&format!("/clusters/{}", self.at));
        Config::parse_for(&self.to_json(), &self.path, entry.and_then(cluster_id))
    }

    /// The text that [`ConfigDocument::save`] writes.
    #[must_use]
    pub fn to_json(&self) -> String {
        format!("{:#}\n", self.root)
    }

    /// Writes the file atomically with mode 0644, and creates its folder.
    ///
    /// # Errors
    /// [`Error::Config`] if the file system refuses.
    pub fn save(&self) -> Result<(), Error> {
        let write = || -> std::io::Result<()> {
            let folder = match self.path.parent() {
                Some(folder) if !folder.as_os_str().is_empty() => folder,
                _ => Path::new("."),
            };
            fs::create_dir_all(folder)?;
            let mut temporary = self.path.clone().into_os_string();
            temporary.push(format!(".{}.new", std::process::id()));
            let _ = fs::remove_file(&temporary);
            let mut file = new_public_file().open(&temporary)?;
            file.write_all(self.to_json().as_bytes())?;
            file.sync_all()?;
            fs::rename(&temporary, &self.path).inspect_err(|_| {
                let _ = fs::remove_file(&temporary);
            })
        };
        write().map_err(|e| Error::in_file(&self.path, e))
    }

    /// The cluster being edited. Creates it if needed, in place of a local HSM.
    fn cluster(&mut self) -> &mut Map<String, Value> {
        let list = cluster_list(&mut self.root);
        if !list.get(self.at).is_some_and(Value::is_object) {
            list.clear();
            list.push(json!({"type": "hsm1"}));
            self.at = 0;
        }
        let entry = list[self.at].as_object_mut().expect("was made an object above");
        object(entry.entry("cluster"))
    }

    fn logging(&mut self) -> &mut Map<String, Value> {
        object(root(&mut self.root).entry("logging"))
    }

    /// Sets a pin: in the cluster's entry if that has its own, else at the top level.
    fn set_pin(&mut self, key: &str, value: Option<Value>) {
        let own = self.root.pointer(&format!("/clusters/{}/cluster/cluster_id", self.at)).is_some();
        set(if own { self.cluster() } else { root(&mut self.root) }, key, value);
    }
}

/// The id inside an entry of `clusters`.
fn cluster_id(entry: &Value) -> Option<&str> {
    entry.pointer("/cluster/cluster_id").and_then(Value::as_str)
}

/// The name of a personality in files and on command lines.
pub(crate) fn personality_name(personality: Personality) -> &'static str {
    match personality {
        Personality::CloudHsm => "cloudhsm",
        Personality::Token => "token",
        Personality::SoftHsm2 => "softhsm2",
    }
}

fn root(value: &mut Value) -> &mut Map<String, Value> {
    if !value.is_object() {
        *value = json!({});
    }
    value.as_object_mut().expect("was made an object above")
}

fn object(entry: serde_json::map::Entry<'_>) -> &mut Map<String, Value> {
    root(entry.or_insert_with(|| json!({})))
}

fn array(entry: serde_json::map::Entry<'_>) -> &mut Vec<Value> {
    let value = entry.or_insert(Value::Null);
    if !value.is_array() {
        *value = json!([]);
    }
    value.as_array_mut().expect("was made an array above")
}

/// The list of clusters. Creates it if needed, in place of a local HSM.
fn cluster_list(document: &mut Value) -> &mut Vec<Value> {
    root(document).remove("local");
    array(root(document).entry("clusters"))
}

/// Sets a member, or removes it.
fn set(object: &mut Map<String, Value>, key: &str, value: Option<Value>) {
    match value {
        Some(value) => drop(object.insert(key.into(), value)),
        None => drop(object.remove(key)),
    }
}

/// Removes a list's matching entries. Returns whether there were any.
fn remove_from(list: Option<&mut Value>, matches: impl Fn(&Value) -> bool) -> bool {
    let Some(Value::Array(list)) = list else { return false };
    let before = list.len();
    list.retain(|entry| !matches(entry));
    list.len() < before
}

/// A setting's name in its table.
fn name_in<T: PartialEq>(names: &[(&str, T)], setting: T) -> Value {
    names.iter().find(|(_, value)| *value == setting).map(|(name, _)| *name).into()
}

fn server_value(server: &ServerAddress) -> Value {
    json!({"hostname": server.hostname, "port": server.port, "enable": true})
}
