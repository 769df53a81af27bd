//! The state in PostgreSQL: which server to use, transactions, and its dialect of SQL.

use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::BytesMut;
use rustls::{ClientConfig, RootCertStore};
use serde::Deserialize;
use strongroom_files::pem;
use tokio::runtime::{Builder, Runtime};
use tokio_postgres::Config;
use tokio_postgres::config::{Host, SslMode, TargetSessionAttrs};
use tokio_postgres::types::{FromSql, IsNull, ToSql, Type, to_sql_checked};

use super::postgres_session::Session;
use super::postgres_tls::TlsConnectorFactory;
use super::{DatabaseError, Result, Value};
use crate::region_file::SecretAccessKey;

/// After a failed attempt to connect, callers get its error for this long. Otherwise each caller that queued up
/// behind the attempt would wait for a time-out of its own.
const PAUSE: Duration = Duration::from_millis(500);

/// Member `database` of the region file.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct PostgresSettings {
    /// The server's URL, such as `postgresql://strongroom:…@db.example:5432/region`.
    url: SecretAccessKey,
    /// The PEM file of the server's CA. Without it, the server must be on this machine.
    #[serde(default)]
    ca: Option<PathBuf>,
}

/// A database on one of several servers.
pub(crate) struct Postgres {
    /// One for each host of the URL.
    servers: Vec<Config>,
    tls: TlsConnectorFactory,
    session: Option<Session>,
    failed: Option<(Instant, String)>,
    runtime: Arc<Runtime>,
}

impl Postgres {
    /// Connects, and keeps other control planes out.
    ///
    /// # Errors
    /// The settings are invalid, no server answers, or another control plane has the database.
    pub(crate) fn open(settings: &PostgresSettings) -> Result<Self> {
        let servers = servers(&settings.url.text().parse()?, settings.ca.is_some())?;
        let mut roots = RootCertStore::empty();
        if let Some(ca) = &settings.ca {
            let failed = |e: &dyn std::fmt::Display| refused(format!("{}: {e}", ca.display()));
            let bundle = strongroom_files::read(ca, |file| pem::certificates(file, usize::MAX));
            for root in bundle.map_err(|e| failed(&e))? {
                roots.add(root.into()).map_err(|e| failed(&e))?;
            }
        }
        let tls = TlsConnectorFactory(client_config(roots)?.into());
        let runtime = Builder::new_current_thread().enable_all().build().map_err(refused)?.into();
        let mut postgres = Self { servers, tls, session: None, failed: None, runtime };
        postgres.session = Some(postgres.connect()?);
        Ok(postgres)
    }

    /// Begins a transaction, in a new session if the last one is lost.
    pub(super) fn begin(&mut self) -> Result<Transaction<'_>> {
        let session = match self.session.take().filter(|kept| kept.batch("BEGIN").is_ok()) {
            Some(kept) => kept,
            None => self.connect().and_then(|new| new.batch("BEGIN").map(|()| new))?,
        };
        Ok(Transaction { session: self.session.insert(session), is_open: true })
    }

    fn connect(&mut self) -> Result<Session> {
        if let Some((_, problem)) = self.failed.as_ref().filter(|(at, _)| at.elapsed() < PAUSE) {
            return Err(DatabaseError::Other(problem.clone()));
        }
        let mut problems = Vec::new();
        for server in &self.servers {
            let error = match Session::open(&self.runtime, server, &self.tls) {
                Ok(session) => return Ok(session),
                Err(error) => error,
            };
            problems.push(error.to_string());
            if matches!(error, DatabaseError::Taken) {
                break;
            }
        }
        let problem = problems.join("; next host: ");
        self.failed = Some((Instant::now(), problem.clone()));
        Err(DatabaseError::Other(problem))
    }
}

fn refused(problem: impl std::fmt::Display) -> DatabaseError {
    DatabaseError::Other(format!("PostgreSQL: {problem}"))
}

/// Splits a URL by host. The library would try the hosts itself, but never gets past one that accepts and stays silent.
fn servers(url: &Config, has_ca: bool) -> Result<Vec<Config>> {
    let (hosts, addresses, ports) = (url.get_hosts(), url.get_hostaddrs(), url.get_ports());
    let count = hosts.len().max(addresses.len());
    let fits = |given: usize| given == 0 || given == count;
    if count == 0
        || !fits(hosts.len())
        || !fits(addresses.len())
        || !(fits(ports.len()) || ports.len() == 1)
    {
        return Err(refused(
            "`url` needs a host, and its lists of `host`, `hostaddr` and `port` need the same length",
        ));
    }
    let server = |number: usize| {
        let (host, address) = (hosts.get(number), addresses.get(number));
        // `hostaddr` decides where the connection goes; `host` is then only the name in the certificate.
        if !has_ca && !address.map_or_else(|| host.is_some_and(is_here), IpAddr::is_loopback) {
            return Err(refused(
                "the server is on another machine and needs TLS: set `ca` in the region file's `database` to \
                 the certificate file of its CA",
            ));
        }
        let mut server = without_hosts(url);
        server.ssl_mode(if has_ca { SslMode::Require } else { SslMode::Disable });
        match host {
            Some(Host::Tcp(name)) => server.host(name),
            Some(Host::Unix(path)) => server.host_path(path),
            None => server.host(address.map(IpAddr::to_string).unwrap_or_default()),
        };
        if let Some(address) = address {
            server.hostaddr(*address);
        }
        if let Some(port) = ports.get(number).or(ports.first()) {
            server.port(*port);
        }
        Ok(server)
    };
    (0..count).map(server).collect()
}

fn without_hosts(url: &Config) -> Config {
    let mut config = Config::new();
    if let Some(user) = url.get_user() {
        config.user(user);
    }
    if let Some(password) = url.get_password() {
        config.password(password);
    }
    if let Some(name) = url.get_dbname() {
        config.dbname(name);
    }
    if let Some(options) = url.get_options() {
        config.options(options);
    }
    config.channel_binding(url.get_channel_binding()).ssl_negotiation(url.get_ssl_negotiation());
    // A standby grants the advisory lock too, and then refuses every change.
    config.target_session_attrs(TargetSessionAttrs::ReadWrite);
    // Shorter than the session's limit, so that a name's next address gets its turn.
    config.connect_timeout(Duration::from_secs(4)).application_name("strongroom control");
    config
}

fn client_config(roots: RootCertStore) -> Result<ClientConfig> {
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let config = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .map_err(|e| DatabaseError::Other(e.to_string()))?;
    Ok(config.with_root_certificates(roots).with_no_client_auth())
}

fn is_here(host: &Host) -> bool {
    match host {
        Host::Unix(_) => true,
        Host::Tcp(name) => {
            name == "localhost" || name.parse().is_ok_and(|address: IpAddr| address.is_loopback())
        }
    }
}

/// Rolls back when it is dropped.
pub(crate) struct Transaction<'a> {
    pub(super) session: &'a Session,
    is_open: bool,
}

impl Transaction<'_> {
    pub(super) fn commit(mut self) -> Result<()> {
        self.is_open = false;
        self.session.batch("COMMIT")
    }

    pub(super) fn version(&self) -> Result<u32> {
        self.session
            .batch("CREATE TABLE IF NOT EXISTS schema_version (version BIGINT NOT NULL)")?;
        let rows = self.session.query("SELECT version FROM schema_version", &[])?;
        let version: i64 = rows.first().map_or(Ok(0), |row| row.try_get(0))?;
        Ok(u32::try_from(version).unwrap_or(u32::MAX))
    }

    pub(super) fn renumber(&self, table: &str, column: &str) -> Result<()> {
        self.session.batch(&format!(
            "SELECT setval(pg_get_serial_sequence('{table}', '{column}'), \
             (SELECT coalesce(max({column}), 0) + 1 FROM {table}), false)"
        ))
    }

    /// Translates a step of the schema and runs it. Texts sort by their bytes, as in SQLite.
    pub(super) fn step(&self, step: &str, version: u32) -> Result<()> {
        let step = step
            .replace("INTEGER PRIMARY KEY AUTOINCREMENT", "BIGSERIAL PRIMARY KEY")
            .replace(" INTEGER", " BIGINT")
            .replace(" BLOB", " BYTEA")
            .replace(" TEXT", " TEXT COLLATE \"C\"")
            .replace(") STRICT", ")");
        self.session.batch(&step)?;
        self.session.batch(&format!(
            "DELETE FROM schema_version; INSERT INTO schema_version VALUES ({version})"
        ))
    }
}

impl Drop for Transaction<'_> {
    fn drop(&mut self) {
        if self.is_open {
            // This fails only in a lost session, which the server rolls back itself.
            let _ = self.session.batch("ROLLBACK");
        }
    }
}

/// The library's error type for values.
type ConversionError = Box<dyn std::error::Error + Sync + Send>;

impl ToSql for Value {
    fn to_sql(&self, of: &Type, out: &mut BytesMut) -> Result<IsNull, ConversionError> {
        match self {
            Self::Null => Ok(IsNull::Yes),
            Self::Integer(number) => number.to_sql(of, out),
            Self::Text(text) => text.to_sql(of, out),
            Self::Bytes(bytes) => bytes.to_sql(of, out),
        }
    }

    fn accepts(of: &Type) -> bool {
        [Type::INT8, Type::TEXT, Type::BYTEA].contains(of)
    }

    to_sql_checked!();
}

impl<'a> FromSql<'a> for Value {
    fn from_sql(of: &Type, raw: &'a [u8]) -> Result<Self, ConversionError> {
        Ok(match *of {
            Type::INT4 => Self::Integer(i32::from_sql(of, raw)?.into()),
            Type::INT8 => Self::Integer(i64::from_sql(of, raw)?),
            Type::BYTEA => Self::Bytes(Vec::from_sql(of, raw)?),
            _ => Self::Text(String::from_sql(of, raw)?),
        })
    }

    fn from_sql_null(_: &Type) -> Result<Self, ConversionError> {
        Ok(Self::Null)
    }

    fn accepts(of: &Type) -> bool {
        [Type::INT4, Type::INT8, Type::TEXT, Type::BYTEA].contains(of)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_address_decides_whether_a_server_is_on_this_machine() {
        for (url, is_local) in [
            ("hostaddr=192.0.2.1", false),
            ("host=localhost hostaddr=192.0.2.1", false),
            ("host=localhost,db.example", false),
            ("host=db.example hostaddr=127.0.0.1", true),
            ("host=/run/postgresql", true),
        ] {
            let config = url.parse().unwrap();
            assert_eq!(servers(&config, false).is_ok(), is_local, "{url}");
            assert_eq!(servers(&config, true).unwrap()[0].get_ssl_mode(), SslMode::Require);
        }
        for url in ["dbname=region", "host=a,b hostaddr=127.0.0.1", "host=a,b port=1,2,3"] {
            assert!(servers(&url.parse().unwrap(), true).is_err(), "{url}");
        }
    }

    #[test]
    fn a_server_of_another_machine_is_spoken_to_over_tls_alone() {
        let file = r#"{ "url": "postgresql://strongroom:password@db.example/region" }"#;
        let settings: PostgresSettings = serde_json::from_str(file).unwrap();
        let refused = Postgres::open(&settings).err().unwrap().to_string();
        assert!(refused.contains("`ca`") && !refused.contains("password"), "{refused}");
        assert!(!format!("{settings:?}").contains("password"));
    }
}
