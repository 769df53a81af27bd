//! What `strongroom kms` and `strongroom kmip` share: the login, and a process that a supervisor may have started.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use clap::Args;
use strongroom_client::Config;
use strongroom_client::pkcs11::{CKR_PIN_INCORRECT, CKR_PIN_LOCKED};
use strongroom_description::GatewayKind;
use strongroom_files::text;
use strongroom_gateway::{EventFiles, GatewayHealth, HealthCheck, HealthListener};
use strongroom_hsm::ParentLink;
use strongroom_kit::callers::CallerRole;
use strongroom_owner::gateways;
use strongroom_provisioner::client_config;
use strongroom_provisioner::directory::{ClusterDir, OwnerDir, Region, read_file};
use strongroom_provisioner::driver::GatewayDirectory;
use strongroom_provisioner::{Error, Result, usage};
use strongroom_region::gateway::LocalGateway;
use strongroom_region::signals::catch_stop_signals;
use strongroom_wire::cure::DeploymentMode;
use strongroom_wire::health::ProblemKind;
use zeroize::Zeroizing;

use super::arguments::{KitOptions, Target};
use super::prompts::ClaimOptions;

#[derive(Args)]
pub(crate) struct ProcessOptions {
    /// Write an event for each call to files in this directory
    #[arg(long, value_name = "DIR")]
    events: Option<PathBuf>,
    /// Delete the oldest event files beyond this size [default: keep all]
    #[arg(long, value_name = "MIB", requires = "events")]
    events_max_mib: Option<u32>,
    /// Serve /metrics for Prometheus
    #[arg(long, value_name = "IP:PORT")]
    pub(crate) metrics: Option<SocketAddr>,
    #[arg(long, hide = true)]
    detached: bool,
    /// The file by which a server's supervisor knows this process
    #[arg(long, value_name = "FILE", hide = true)]
    process_lock: Option<PathBuf>,
}

impl ProcessOptions {
    pub(super) fn event_files(&self, kind: GatewayKind) -> Result<Option<EventFiles>> {
        let bytes_max = self.events_max_mib.map(|mib| u64::from(mib) << 20);
        self.events
            .as_ref()
            .map(|folder| {
                EventFiles::open(folder.clone(), kind.command(), bytes_max)
                    .map_err(Error::file(folder))
            })
            .transpose()
    }
}

/// Descriptors for a gateway's 4,096 connections on each port, and for its own to the HSMs.
const DESCRIPTORS: u64 = 16_384;

/// This process as a gateway, or as one of its owner's commands.
pub(super) struct GatewayProcess {
    pub(super) kind: GatewayKind,
    /// Without one, the HSMs and the PIN come from the environment.
    pub(super) target: Option<Target>,
    is_memory_locked: bool,
}

impl GatewayProcess {
    pub(super) fn new(kind: GatewayKind, region: Option<Region>, kit: &KitOptions) -> Result<Self> {
        let is_memory_locked = strongroom_crypto::memory::protect_plaintext()
            .map_err(Error::io("cannot protect this process's memory"))?;
        strongroom_crypto::memory::limit_retained_heap();
        strongroom_hsm::raise_descriptor_limit(DESCRIPTORS);
        let target = region
            .map(|region| {
                let owner_dir = OwnerDir::new(&region);
                let has_credential = owner_dir.caller(CallerRole::Gateways).key.exists();
                let is_of_servers = region.deployment() == DeploymentMode::Servers;
                if is_of_servers && !has_credential && kit.named_file().is_none() && !owner_dir.kit_file().exists() {
                    return Err(usage!(
                        "this needs the recovery kit (--kit FILE), or as --dir a credential from `strongroom credential add NAME \
                         --role gateways`. An admin needs neither for `strongroom app add NAME --kms`"
                    ));
                }
                kit.open(region, !has_credential, &kit.prompts(&ClaimOptions::default()))
            })
            .transpose()?;
        Ok(Self { kind, target, is_memory_locked })
    }

    /// Gives `open` the HSMs and the `user:password`.
    pub(super) fn log_in<T>(
        &self,
        open: fn(Config, Zeroizing<String>) -> std::result::Result<T, strongroom_client::Error>,
    ) -> Result<T> {
        let Some(target) = &self.target else {
            let config = Config::load();
            let has_credential = config.as_ref().is_ok_and(|it| it.login.is_some());
            let pin = given_pin(self.kind)?.or(has_credential.then(Zeroizing::default)).ok_or_else(|| {
                usage!(
                    "set {}=user:password for the crypto user who owns the {} keys. For a region of `up`, `eval \"$(strongroom env)\"` does that",
                    self.kind.pin_variable(), self.kind.command().to_uppercase()
                )
            })?;
            return open(config?, pin).map_err(|e| {
                if e.ckr() == CKR_PIN_INCORRECT { Error::GatewayPin(e) } else { e.into() }
            });
        };
        let cluster_dir = target.dir();
        let open = |pin| match open(client_config::read(cluster_dir)?, pin) {
            Err(e) if e.ckr() == CKR_PIN_LOCKED && !matches!(target, Target::Region(_)) => {
                Err(usage!(
                    "the password of {} is locked after too many failed logins: run `strongroom renew`",
                    self.kind.user()
                ))
            }
            opened => Ok(opened?),
        };
        // For the audit log. No argument is a secret.
        let words: Vec<_> =
            std::env::args_os().skip(2).map(|it| it.to_string_lossy().into_owned()).collect();
        match target {
            Target::Owner(session) => {
                let pin = gateways::current_pin(session, self.kind)?;
                session.record_command(&format!(
                    "manage-{} {}",
                    self.kind.command(),
                    words.join(" ")
                ))?;
                open(pin)
            }
            Target::Servers(dir) => open(gateways::fetch_pin(dir, self.kind, &words.join(" "))?),
            Target::Region(_) => LocalGateway { cluster_dir, kind: self.kind }.log_in(open),
        }
    }

    /// Runs a gateway until it is told to stop. `bind` returns it with the addresses that it serves.
    pub(super) fn serve<G>(
        &self,
        options: &ProcessOptions,
        bind: impl FnOnce() -> Result<(G, String)>,
        serve: impl FnOnce(G, HealthCheck, Box<dyn FnOnce()>) -> std::io::Result<()>,
    ) -> Result {
        let (kind, parent) = (self.kind, options.detached.then(ParentLink::leave_session));
        let own_region =
            self.target.as_ref().filter(|_| options.detached).map(|it| it.dir().clone());
        let start = || {
            let wait_for_stop = catch_stop_signals()?;
            let (gateway, addresses) = bind()?;
            let own_lock = own_region
                .as_ref()
                .map(|cluster_dir| LocalGateway { cluster_dir, kind }.process_lock());
            for file in own_lock.iter().chain(&options.process_lock) {
                strongroom_hsm::hold_process_lock(file)?;
            }
            tracing::info!("serving on {addresses}");
            Ok::<_, Error>((gateway, wait_for_stop))
        };
        let started = start();
        if let Some(parent) = parent {
            parent.announce(started.as_ref().map(drop).map_err(|e| e as &dyn std::fmt::Display));
        }
        let (gateway, wait_for_stop) = started?;
        let problems = strongroom_hsm::unlocked_memory(kind.title(), self.is_memory_locked)
            .into_iter()
            .collect();
        let listener = own_region.map(|region| health_listener(region, kind));
        let listener = listener.or(options.process_lock.as_deref().map(limit_listener));
        let health = HealthCheck::new(problems, listener);
        serve(gateway, health, Box::new(wait_for_stop)).map_err(Error::io("cannot serve"))?;
        tracing::info!("stopped");
        Ok(())
    }
}

/// Tells `strongroom status` of a gateway of `up`.
fn health_listener(cluster_dir: ClusterDir, kind: GatewayKind) -> HealthListener {
    Box::new(move |health: &GatewayHealth| {
        let gateway = LocalGateway { cluster_dir: &cluster_dir, kind };
        if health.is_password_refused {
            gateway.record_refused_password();
        }
        gateway.report(&health.problems);
    })
}

/// Tells a server that its gateway is near a limit.
fn limit_listener(process_lock: &std::path::Path) -> HealthListener {
    let file = GatewayDirectory::limit_file(process_lock);
    Box::new(move |health: &GatewayHealth| {
        // The log has the problem too.
        let _ = match health.problems.iter().find(|it| it.kind() == ProblemKind::LimitNear) {
            Some(problem) => std::fs::write(&file, &problem.message),
            None => std::fs::remove_file(&file),
        };
    })
}

/// The PIN in a systemd credential, or else in the environment.
pub(super) fn given_pin(kind: GatewayKind) -> Result<Option<Zeroizing<String>>> {
    let credential = std::env::var_os("CREDENTIALS_DIRECTORY")
        .map(|folder| Path::new(&folder).join(format!("strongroom-{}-pin", kind.command())));
    if let Some(file) = credential.filter(|file| file.exists()) {
        let text = read_file(&file, text::decode)?;
        return Ok(Some(Zeroizing::new(text.trim_end_matches('\n').to_owned())));
    }
    Ok(std::env::var(kind.pin_variable()).ok().map(Zeroizing::new))
}
