//! From JSON to a checked [`Config`]; errors name the file and the key.

use std::{
    path::{Path, PathBuf},
    time::Duration,
};

use serde_json::Value;
use strongroom_wire::{PORT_CLIENTS, message::Personality};

use super::{
    ANSWER_TIMEOUT_DEFAULT, ClientCertificate, ClusterConfig, Config, ConnectTarget, HsmCa,
    HsmOptions, LOG_LEVELS, LOG_ROTATIONS, LogConfig, PING_TIMEOUT_DEFAULT, RETRY_MODES,
    RETRY_TIMEOUT_DEFAULT, SLOTS_MAX, ServerAddress, WorkloadCredential,
};
use crate::Error;

/// Servers of one cluster (AWS: 28 HSMs), with room for addresses that moved.
const SERVERS_MAX: usize = 64;
/// The most pins at one time. A key change needs the old one and the new one.
const CLUSTER_KEYS_MAX: usize = 8;
/// The longest timeout, in milliseconds: an hour.
const WAIT_MS_MAX: u64 = 3_600_000;

impl Config {
    /// The configuration in `text`, which came from `path`. Relative file names in it count from
    /// the folder of `path`.
    ///
    /// # Errors
    /// [`Error::Config`], naming the file and the key.
    pub fn parse(text: &str, path: &Path) -> Result<Self, Error> {
        Self::parse_for(text, path, None)
    }

    /// The same for one cluster, if several are named.
    ///
    /// # Errors
    /// As [`Config::parse`].
    pub fn parse_for(text: &str, path: &Path, wanted: Option<&str>) -> Result<Self, Error> {
        let value = json(text, path)?;
        let root = JsonNode { file: path, key: String::new(), value: &value };
        root.object()?;
        let in_file = |what: String| format!("{}: {what}", path.display());
        let ignored =
            super::members::ignored(text, &value).map_err(|e| Error::Config(in_file(e)))?;
        let personality = root.get("personality").map(|node| node.personality()).transpose()?;
        let (target, options, login) = target(&root, wanted)?;
        // The older name counts only if `retry_timeout_ms` is absent.
        let retry_timeout = milliseconds(&root, "patience_ms", RETRY_TIMEOUT_DEFAULT)?;
        Ok(Self {
            source: Some(path.to_owned()),
            target,
            login,
            personality,
            options,
            logging: logging(&root)?,
            slots: slots(&root)?,
            zone: root.get("zone").map_or(Ok(""), |zone| zone.string())?.to_owned(),
            retry_timeout: milliseconds(&root, "retry_timeout_ms", retry_timeout)?,
            approval_wait: root.get("approval_wait").map_or(Ok(None), |node| {
                approval_wait(node.value.as_str().unwrap_or_default())
                    .map_err(|why| node.error(why))
            })?,
            answer_timeout: milliseconds(&root, "answer_timeout_ms", ANSWER_TIMEOUT_DEFAULT)?,
            ping_timeout: milliseconds(&root, "ping_timeout_ms", PING_TIMEOUT_DEFAULT)?,
            ignored: ignored.into_iter().map(in_file).collect(),
        })
    }
}

fn json(text: &str, path: &Path) -> Result<Value, Error> {
    strongroom_files::json::value(text.as_bytes()).map_err(|e| Error::in_file(path, e))
}

/// The ids of the clusters in `text`, if it names more than one; else nothing.
pub(super) fn several_clusters(text: &str, path: &Path) -> Result<Vec<String>, Error> {
    let value = json(text, path)?;
    let root = JsonNode { file: path, key: String::new(), value: &value };
    let clusters = root.get("clusters").map_or(Ok(Vec::new()), |clusters| clusters.array())?;
    if clusters.len() < 2 {
        return Ok(Vec::new());
    }
    let id = |entry: &JsonNode| -> Result<String, Error> {
        Ok(entry.required("cluster")?.required("cluster_id")?.string()?.to_owned())
    };
    clusters.iter().map(id).collect()
}

pub(super) fn personality(name: &str) -> Option<Personality> {
    match name {
        "cloudhsm" => Some(Personality::CloudHsm),
        "token" => Some(Personality::Token),
        "softhsm2" => Some(Personality::SoftHsm2),
        _ => None,
    }
}

fn target(
    root: &JsonNode,
    wanted: Option<&str>,
) -> Result<(ConnectTarget, HsmOptions, Option<WorkloadCredential>), Error> {
    match (root.get("clusters"), root.get("local")) {
        (Some(_), Some(local)) => Err(local.error("cannot be combined with \"clusters\"")),
        (Some(clusters), None) => {
            let list = clusters.array()?;
            let cluster = match list.as_slice() {
                [] => {
                    return Err(clusters.error(
                        "is empty: add a cluster with `configure-pkcs11 -a <HSM address>`",
                    ));
                }
                [only] => only.required("cluster")?,
                several => one_of_several(&clusters, several, wanted)?,
            };
            let options = options(&cluster)?;
            Ok((
                ConnectTarget::Cluster(one_cluster(root, &cluster)?),
                options,
                credential(&cluster)?,
            ))
        }
        (None, Some(local)) => Ok((
            ConnectTarget::Local { dir: local.required("dir")?.path()? },
            HsmOptions::default(),
            None,
        )),
        (None, None) => Err(Error::Config(format!(
            "{}: has neither \"clusters\" nor \"local\": run `configure-pkcs11 -a <HSM address>`, \
             or set \"local\" to use a local HSM",
            root.file.display()
        ))),
    }
}

/// Picks the wanted cluster. Each of the clusters must have an id.
fn one_of_several<'a>(
    clusters: &JsonNode<'a>,
    several: &[JsonNode<'a>],
    wanted: Option<&str>,
) -> Result<JsonNode<'a>, Error> {
    let mut ids = Vec::new();
    for entry in several {
        let cluster = entry.required("cluster")?;
        let id = cluster.required("cluster_id")?.string()?.to_owned();
        if wanted == Some(id.as_str()) {
            return Ok(cluster);
        }
        ids.push(id);
    }
    Err(clusters.error(&format!(
        "lists {} clusters ({}): select one with --cluster-id or STRONGROOM_CLUSTER",
        ids.len(),
        ids.join(", ")
    )))
}

fn one_cluster(root: &JsonNode, cluster: &JsonNode) -> Result<ClusterConfig, Error> {
    let list = cluster.required("servers")?;
    let nodes = list.array()?;
    if nodes.len() > SERVERS_MAX {
        return Err(list.error(&format!("has more than {SERVERS_MAX} entries")));
    }
    let mut servers = Vec::new();
    for node in &nodes {
        let hostname = node.required("hostname")?;
        let name = hostname.string()?;
        if name.is_empty() || name.contains(char::is_whitespace) {
            return Err(hostname.error("must be an IP address or a host name"));
        }
        let port = node.get("port").map_or(Ok(PORT_CLIENTS), |port| port.port())?;
        if node.get("enable").map_or(Ok(true), |enable| enable.boolean())? {
            servers.push(ServerAddress::new(name, port));
        }
    }
    if servers.is_empty() {
        return Err(
            list.error("names no enabled HSM: add one with `configure-pkcs11 -a <HSM address>`")
        );
    }
    // The cluster's own pin wins over one at the top level.
    let pin = |key| cluster.get(key).or_else(|| root.get(key));
    let id = |key| pin(key).map(|id| id.string().map(str::to_owned)).transpose();
    Ok(ClusterConfig {
        hsm_ca: hsm_ca(cluster)?,
        servers,
        cluster_keys: pin("cluster_key").map_or(Ok(Vec::new()), |keys| keys.sha256_or_list())?,
        cluster_key_sequence: pin("cluster_key_sequence").map(|node| node.number()).transpose()?,
        state_dir: None,
        cluster_id: id("cluster_id")?,
        certified_id: id("certified_id")?,
        lineage_id: cluster.get("lineage_id").map(|node| node.number()).transpose()?,
        client_certificate: client_certificate(cluster)?,
    })
}

fn hsm_ca(cluster: &JsonNode) -> Result<HsmCa, Error> {
    match (cluster.get("hsm_ca"), cluster.get("hsm_ca_file")) {
        (Some(text), Some(_)) => {
            Err(text.error("cannot be combined with \"hsm_ca_file\": remove one of them"))
        }
        (Some(text), None) => Ok(HsmCa::Inline(text.string()?.to_owned())),
        (None, _) => Ok(HsmCa::File(cluster.required("hsm_ca_file")?.path()?)),
    }
}

fn client_certificate(cluster: &JsonNode) -> Result<Option<ClientCertificate>, Error> {
    const CERTIFICATE: &str = "client_cert_hsm_tls_file";
    const KEY: &str = "client_key_hsm_tls_file";
    match (cluster.get(CERTIFICATE), cluster.get(KEY)) {
        (None, None) => Ok(None),
        (Some(certificate), Some(key)) => Ok(Some(ClientCertificate {
            certificate_file: certificate.path()?,
            key_file: key.path()?,
        })),
        (Some(node), None) | (None, Some(node)) => {
            Err(node.error(&format!("mTLS needs both {CERTIFICATE} and {KEY}")))
        }
    }
}

fn credential(cluster: &JsonNode) -> Result<Option<WorkloadCredential>, Error> {
    let file = |key| cluster.get(key).map(|node| node.path()).transpose();
    super::credential::choose(
        file("login_token_file")?,
        file("login_key_file")?,
        "login_token_file and login_key_file",
    )
    .map_err(|problem| cluster.error(&problem))
}

fn options(cluster: &JsonNode) -> Result<HsmOptions, Error> {
    let mut options = HsmOptions::default();
    let Some(node) = cluster.get("options") else { return Ok(options) };
    node.object()?;
    if let Some(value) = node.get("disable_key_availability_check") {
        options.disable_key_availability_check = value.boolean()?;
    }
    if let Some(value) = node.get("validate_key_at_init") {
        options.validate_key_at_init = value.boolean()?;
    }
    if let Some(value) = node.get("enable_clear_key_extraction_in_software") {
        options.clear_key_extraction = value.boolean()?;
    }
    if let Some(value) = node.get("default_retry_mode") {
        options.retry = value.one_of(RETRY_MODES)?;
    }
    Ok(options)
}

fn logging(root: &JsonNode) -> Result<LogConfig, Error> {
    let mut logging = LogConfig::default();
    let Some(node) = root.get("logging") else { return Ok(logging) };
    node.object()?;
    if let Some(value) = node.get("log_level") {
        logging.level = value.one_of(LOG_LEVELS)?;
    }
    if let Some(value) = node.get("log_interval") {
        logging.rotation = value.one_of(LOG_ROTATIONS)?;
    }
    if let Some(value) = node.get("log_type") {
        logging.terminal = value.one_of(&[("term", true), ("file", false)])?;
    }
    if !logging.terminal
        && let Some(value) = node.get("log_file")
    {
        logging.file = Some(value.path()?);
    }
    Ok(logging)
}

fn slots(root: &JsonNode) -> Result<usize, Error> {
    let Some(node) = root.get("local").and_then(|local| local.get("slots")) else { return Ok(1) };
    let count = node.value.as_u64().and_then(|count| usize::try_from(count).ok());
    count
        .filter(|count| (1..=SLOTS_MAX).contains(count))
        .ok_or_else(|| node.error(&format!("must be a number from 1 to {SLOTS_MAX}")))
}

/// Parses the value of `approval_wait`.
pub(super) fn approval_wait(text: &str) -> Result<Option<Duration>, &'static str> {
    match strongroom_pki::calendar::period(text) {
        Ok(0) => Ok(None),
        Ok(seconds) if seconds <= strongroom_wire::limits::REQUEST_SECONDS_MAX.into() => {
            Ok(Some(Duration::from_secs(seconds)))
        }
        _ => Err(
            "must be a period of up to 30 days, such as \"90s\", \"10m\" or \"1h\", or \"none\"",
        ),
    }
}

fn milliseconds(root: &JsonNode, key: &str, default: Duration) -> Result<Duration, Error> {
    let Some(node) = root.get(key) else { return Ok(default) };
    match node.value.as_u64() {
        Some(ms @ 1..=WAIT_MS_MAX) => Ok(Duration::from_millis(ms)),
        _ => Err(node.error(&format!("must be a number of milliseconds from 1 to {WAIT_MS_MAX}"))),
    }
}

/// A JSON value with its path.
struct JsonNode<'a> {
    file: &'a Path,
    key: String,
    value: &'a Value,
}

impl<'a> JsonNode<'a> {
    fn child(&self, key: &str, value: &'a Value) -> JsonNode<'a> {
        let key = if self.key.is_empty() { key.to_owned() } else { format!("{}.{key}", self.key) };
        JsonNode { file: self.file, key, value }
    }

    /// A key's value; null counts as absent.
    fn get(&self, key: &str) -> Option<JsonNode<'a>> {
        let value = self.value.get(key).filter(|value| !value.is_null())?;
        Some(self.child(key, value))
    }

    fn required(&self, key: &str) -> Result<JsonNode<'a>, Error> {
        self.object()?;
        self.get(key).ok_or_else(|| self.child(key, &Value::Null).error("is missing"))
    }

    fn error(&self, what: &str) -> Error {
        let key = if self.key.is_empty() { "the file" } else { &self.key };
        Error::Config(format!("{}: {key}: {what}", self.file.display()))
    }

    fn object(&self) -> Result<&'a serde_json::Map<String, Value>, Error> {
        self.value.as_object().ok_or_else(|| self.error("must be an object {…}"))
    }

    fn array(&self) -> Result<Vec<JsonNode<'a>>, Error> {
        let items = self.value.as_array().ok_or_else(|| self.error("must be a list […]"))?;
        let node =
            |(i, value)| JsonNode { file: self.file, key: format!("{}[{i}]", self.key), value };
        Ok(items.iter().enumerate().map(node).collect())
    }

    fn string(&self) -> Result<&'a str, Error> {
        self.value.as_str().ok_or_else(|| self.error("must be a string"))
    }

    fn boolean(&self) -> Result<bool, Error> {
        self.value.as_bool().ok_or_else(|| self.error("must be true or false"))
    }

    fn number(&self) -> Result<u64, Error> {
        self.value.as_u64().ok_or_else(|| self.error("must be a whole number, 0 or more"))
    }

    fn personality(&self) -> Result<Personality, Error> {
        personality(self.string()?).ok_or_else(|| self.error("must be \"cloudhsm\" or \"token\""))
    }

    fn port(&self) -> Result<u16, Error> {
        let port = self.value.as_u64().and_then(|port| u16::try_from(port).ok());
        port.filter(|port| *port != 0)
            .ok_or_else(|| self.error("must be a port number from 1 to 65535"))
    }

    fn path(&self) -> Result<PathBuf, Error> {
        let name = self.string()?;
        if name.is_empty() {
            return Err(self.error("must not be empty"));
        }
        Ok(self.file.parent().unwrap_or(Path::new("")).join(name))
    }

    fn one_of<T: Copy>(&self, names: &[(&str, T)]) -> Result<T, Error> {
        let given = self.string()?;
        let found = names.iter().find(|(name, _)| given.eq_ignore_ascii_case(name));
        found.map(|(_, value)| *value).ok_or_else(|| {
            let names: Vec<_> = names.iter().map(|(name, _)| *name).collect();
            self.error(&format!("must be one of: {}", names.join(", ")))
        })
    }

    fn sha256_or_list(&self) -> Result<Vec<[u8; 32]>, Error> {
        if !self.value.is_array() {
            return Ok(vec![self.sha256()?]);
        }
        let keys = self.array()?;
        if keys.is_empty() || keys.len() > CLUSTER_KEYS_MAX {
            return Err(self.error(&format!("must have 1 to {CLUSTER_KEYS_MAX} entries")));
        }
        keys.iter().map(JsonNode::sha256).collect()
    }

    fn sha256(&self) -> Result<[u8; 32], Error> {
        let wrong = || self.error("must be a SHA-256 in hexadecimal, 64 digits");
        strongroom_files::from_hex(&self.string()?.trim().replace(':', "")).ok_or_else(wrong)
    }
}
