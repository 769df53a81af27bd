//! A gateway beside the HSMs of `up` or of a server: its directory, its arguments and its start.
//!
//! ```text
//! DIR/kms/gateway.json     its password and settings; `up` and a server each have their own format
//! DIR/kms/tls.crt, .key    its TLS certificate
//! DIR/kms/process          locked while it runs
//! DIR/kms/events/          the newest events
//! ```
//! `DIR/kmip` is the same without a certificate: that gateway issues its own.

use std::ffi::OsString;
use std::net::SocketAddr;
use std::os::unix::ffi::OsStringExt as _;
use std::path::{Path, PathBuf};
use std::process::Child;

use strongroom_description::GatewayKind;
use strongroom_hsm::{LogDestination, child_environment, start_detached};

use super::Process;
use crate::Result;
use crate::directory::{HostDir, KeyFiles, StoredSecret};

/// Events share their disk with the HSMs.
const EVENTS_MAX_MIB: &str = "256";

/// The directory of a gateway on this machine. It may not exist.
#[derive(Clone, Copy)]
pub struct GatewayDirectory<'a> {
    host_dir: &'a HostDir,
    kind: GatewayKind,
}

/// Where a gateway serves.
pub struct GatewayListeners {
    /// Its protocol, over TLS.
    pub tls: SocketAddr,
    /// `/ping` and `/metrics`.
    pub metrics: SocketAddr,
    /// For KMS only: its protocol without TLS. A wildcard address serves it to other machines.
    pub plain_http: Option<SocketAddr>,
    /// For KMIP only: the names in the certificate that it issues to itself.
    pub names: Vec<String>,
}

/// How a gateway finds its HSMs and its password.
#[derive(Clone, Copy)]
pub enum GatewayLogin<'a> {
    /// It reads both from the directory of `up`.
    RegionDirectory,
    /// It gets both in its environment. The gateway can't be dumped, so only root reads that.
    Environment {
        /// A client's configuration file.
        config: &'a Path,
        /// `user:password`
        pin: &'a [u8],
    },
}

impl<'a> GatewayDirectory<'a> {
    /// That of this kind, in the directory of `up` or of a server.
    pub fn new(host_dir: &'a HostDir, kind: GatewayKind) -> Self {
        Self { host_dir, kind }
    }

    /// `DIR/kms` or `DIR/kmip`.
    pub fn path(self) -> PathBuf {
        self.host_dir.dir().join(self.kind.command())
    }

    /// `gateway.json`, which exists once the gateway is asked for.
    pub fn state_file(self) -> PathBuf {
        self.path().join("gateway.json")
    }

    /// The KMS gateway's certificate and key.
    pub fn tls_files(self) -> KeyFiles {
        KeyFiles::new(&self.path(), "tls")
    }

    /// The file beside this lock in which a gateway names its largest callers while it is near a limit. Its metrics port is
    /// open to all, so a server reads them here.
    pub fn limit_file(process_lock: &Path) -> PathBuf {
        process_lock.with_file_name("limit-near")
    }

    /// The file that the running gateway locks.
    pub fn process_lock(self) -> PathBuf {
        self.path().join("process")
    }

    /// The gateway, if it runs.
    pub fn process(self) -> Option<Process> {
        Process::holding(&self.process_lock())
    }

    /// Its crypto user's password, which is not tried again once the cluster has refused it.
    pub fn password(self) -> StoredSecret {
        StoredSecret::password(self.host_dir, &self.state_file(), self.kind.user())
    }

    /// Starts the gateway, and waits until it listens.
    pub fn spawn(
        self,
        listeners: GatewayListeners,
        login: GatewayLogin<'_>,
        log: LogDestination<'_>,
    ) -> Result<Child> {
        let mut environment = child_environment(false);
        if let GatewayLogin::Environment { config, pin } = login {
            environment.push(("STRONGROOM_CONFIG".into(), config.into()));
            environment.push((self.kind.pin_variable().into(), OsString::from_vec(pin.to_vec())));
        }
        Ok(start_detached(self.arguments(listeners, login), None, log, environment)?)
    }

    fn arguments(self, listeners: GatewayListeners, login: GatewayLogin<'_>) -> Vec<OsString> {
        let mut arguments = vec![self.kind.command().into()];
        let mut option = |name: &str, value: OsString| arguments.extend([name.into(), value]);
        match login {
            // From this option, the gateway also knows its lock.
            GatewayLogin::RegionDirectory => option("--dir", self.host_dir.dir().into()),
            GatewayLogin::Environment { .. } => {
                option("--process-lock", self.process_lock().into())
            }
        }
        option("--events", self.path().join("events").into());
        option("--events-max-mib", EVENTS_MAX_MIB.into());
        option("--metrics", listeners.metrics.to_string().into());
        match self.kind {
            GatewayKind::Kms => {
                let files = self.tls_files();
                option("--listen-tls", listeners.tls.to_string().into());
                option("--certificate", files.certificate.into());
                option("--private-key", files.key.into());
                if let Some(plain) = listeners.plain_http {
                    option("--listen", plain.to_string().into());
                    if plain.ip().is_unspecified() {
                        arguments.push("--allow-plain-http".into());
                    }
                }
            }
            GatewayKind::Kmip => {
                option("--listen", listeners.tls.to_string().into());
                for name in listeners.names {
                    option("--name", name.into());
                }
            }
        }
        arguments
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn command_line(kind: GatewayKind, plain: Option<&str>, login: GatewayLogin<'_>) -> String {
        let listeners = GatewayListeners {
            tls: "127.0.0.1:1".parse().unwrap(),
            metrics: "127.0.0.1:2".parse().unwrap(),
            plain_http: plain.map(|address| address.parse().unwrap()),
            names: vec!["a".into(), "b".into()],
        };
        let host_dir = HostDir::at(Path::new("/d"));
        let arguments = GatewayDirectory::new(&host_dir, kind).arguments(listeners, login);
        arguments.join(" ".as_ref()).into_string().unwrap()
    }

    #[test]
    fn a_servers_kms_gateway_has_only_tls_and_no_pin_in_its_arguments() {
        let login = GatewayLogin::Environment { config: Path::new("/c"), pin: b"user:password" };
        assert_eq!(
            command_line(GatewayKind::Kms, None, login),
            "kms --process-lock /d/kms/process --events /d/kms/events --events-max-mib 256 --metrics 127.0.0.1:2 \
             --listen-tls 127.0.0.1:1 --certificate /d/kms/tls.crt --private-key /d/kms/tls.key"
        );
    }

    #[test]
    fn plain_http_is_allowed_to_other_machines_only_on_a_wildcard_address() {
        let with =
            |plain| command_line(GatewayKind::Kms, Some(plain), GatewayLogin::RegionDirectory);
        assert!(with("127.0.0.1:3").ends_with("--listen 127.0.0.1:3"));
        assert!(with("0.0.0.0:3").ends_with("--listen 0.0.0.0:3 --allow-plain-http"));
    }

    #[test]
    fn a_kmip_gateway_gets_names_instead_of_a_certificate() {
        assert_eq!(
            command_line(GatewayKind::Kmip, None, GatewayLogin::RegionDirectory),
            "kmip --dir /d --events /d/kmip/events --events-max-mib 256 --metrics 127.0.0.1:2 --listen 127.0.0.1:1 \
             --name a --name b"
        );
    }
}
