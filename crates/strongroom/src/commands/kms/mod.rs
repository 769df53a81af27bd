//! `strongroom kms`: a KMS gateway in this process, or one of its owner's commands.

mod account;
mod arguments;

use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;

use strongroom_client::pkcs11::CKR_PIN_INCORRECT;
use strongroom_files::text;
use strongroom_hsm::ParentLink;
use strongroom_kms::{AccountOwner, BoundGateway, Config, EventFiles, server_tls};
use strongroom_provisioner::directory::{Region, read_file};
use strongroom_provisioner::{Error, Result, bail, usage};
use strongroom_region::gateway;
use strongroom_region::gateway::PIN_VARIABLE;
use strongroom_region::signals::catch_stop_signals;
use zeroize::Zeroizing;

use self::arguments::GatewayOptions;
pub(crate) use self::arguments::KmsOptions;
use super::prompts::ClaimOptions;

const PORT: u16 = 8551;
const PIN_CREDENTIAL: &str = "strongroom-kms-pin";

/// Runs the command, or a gateway until it is told to stop.
pub(crate) fn run(options: &KmsOptions) -> Result {
    let is_locked = strongroom_crypto::memory::protect_plaintext()
        .map_err(Error::io("cannot protect this process's memory"))?;
    let open = |dir| {
        options.kit.open(Region::at(dir), true, &options.kit.prompts(&ClaimOptions::default()))
    };
    let region = options.dir.as_deref().map(open).transpose()?;
    if let Some(command) = &options.command {
        return account::run(&log_in(region.as_ref())?, command);
    }
    let parent = options.gateway.detached.then(ParentLink::leave_session);
    let started = start(&options.gateway, region.as_ref(), is_locked);
    if let Some(parent) = parent {
        parent.announce(started.as_ref().map(drop).map_err(|e| e as &dyn std::fmt::Display));
    }
    let (gateway, wait_for_stop) = started?;
    gateway.serve(wait_for_stop).map_err(Error::io("cannot serve"))?;
    tracing::info!("stopped");
    Ok(())
}

fn start(
    options: &GatewayOptions,
    region: Option<&Region>,
    is_memory_locked: bool,
) -> Result<(BoundGateway, impl FnOnce() + Send + use<>)> {
    let wait_for_stop = catch_stop_signals()?;
    let mut config = config(options)?;
    config.is_emulator = region.is_some_and(gateway::is_emulator);
    config.problems.extend(strongroom_hsm::unlocked_memory("the KMS gateway", is_memory_locked));
    if let Some(region) = region.filter(|_| options.detached).cloned() {
        config.on_health = Some(Box::new(move |health| {
            if health.is_password_refused {
                gateway::record_refused_password(&region);
            }
            gateway::report(&region, &health.problems);
        }));
    }
    let urls = config.kms.iter().chain(&config.xks);
    let urls = urls
        .map(|(address, tls)| format!("http{}://{address}", if tls.is_some() { "s" } else { "" }));
    let urls: Vec<String> = urls
        .chain(options.kubernetes.iter().map(|path| format!("unix://{}", path.display())))
        .collect();
    let gateway = BoundGateway::bind(log_in(region)?, config).map_err(Error::other)?;
    if let Some(region) = region.filter(|_| options.detached) {
        strongroom_hsm::hold_process_lock(&gateway::process_lock(region))?;
    }
    if let Some(file) = &options.process_lock {
        strongroom_hsm::hold_process_lock(file)?;
    }
    tracing::info!("serving on {}", urls.join(", "));
    Ok((gateway, wait_for_stop))
}

fn config(options: &GatewayOptions) -> Result<Config> {
    let files = options.certificate.as_ref().zip(options.private_key.as_ref());
    let tls = files
        .map(|(certificate, key)| server_tls(certificate, key).map_err(Error::Usage))
        .transpose()?;
    let has_tls_port = options.listen_tls.or(options.xks).is_some();
    if tls.is_some() && !has_tls_port {
        bail!("--certificate needs --listen-tls or --xks: --listen is plain HTTP");
    }
    let default = (!has_tls_port && options.kubernetes.is_none())
        .then_some(SocketAddr::from((Ipv4Addr::LOCALHOST, PORT)));
    let plain = options.listen.or(default).map(|address| (address, None));
    let kms: Vec<_> =
        plain.into_iter().chain(options.listen_tls.map(|address| (address, tls.clone()))).collect();
    let xks = options.xks.map(|address| (address, tls));
    if let Some((address, _)) =
        kms.iter().chain(&xks).find(|(address, tls)| tls.is_none() && !address.ip().is_loopback())
        && !options.allow_plain_http
    {
        bail!(
            "plain HTTP on {address} would show plaintexts to the network: use TLS (--certificate), or --allow-plain-http"
        );
    }
    let bytes_max = options.events_max_mib.map(|mib| u64::from(mib) << 20);
    let events = options
        .events
        .as_ref()
        .map(|folder| EventFiles::open(folder.clone(), bytes_max).map_err(Error::file(folder)));
    Ok(Config {
        kms,
        xks,
        xks_prefix: options.xks_prefix.clone().unwrap_or_default(),
        kubernetes: options.kubernetes.clone().map(|path| (path, options.kubernetes_key.clone())),
        metrics: options.metrics,
        events: events.transpose()?,
        rate: options.rate,
        is_emulator: false,
        problems: Vec::new(),
        on_health: None,
    })
}

fn log_in(region: Option<&Region>) -> Result<AccountOwner> {
    match region {
        Some(region) if region.has_servers() => strongroom_owner::gateways::log_in(region),
        Some(region) => gateway::log_in(region),
        None => {
            let pin = pin()?;
            AccountOwner::open(strongroom_client::Config::load()?, pin).map_err(|e| match e.ckr() {
                CKR_PIN_INCORRECT => Error::KmsPin(e),
                _ => e.into(),
            })
        }
    }
}

fn pin() -> Result<Zeroizing<String>> {
    let credential = std::env::var_os("CREDENTIALS_DIRECTORY")
        .map(|folder| Path::new(&folder).join(PIN_CREDENTIAL));
    if let Some(file) = credential.filter(|file| file.exists()) {
        let text = read_file(&file, text::decode)?;
        return Ok(Zeroizing::new(text.trim_end_matches('\n').to_owned()));
    }
    std::env::var(PIN_VARIABLE).map(Zeroizing::new).map_err(|_| {
        usage!(
            "set {PIN_VARIABLE}=user:password for the crypto user who owns the KMS keys. For a region of `up`, \
             `eval \"$(strongroom env)\"` does that"
        )
    })
}
