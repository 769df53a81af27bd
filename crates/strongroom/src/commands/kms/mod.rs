//! `strongroom kms`: a KMS gateway in this process, or one of its owner's commands.

mod account;
mod arguments;

use std::net::{Ipv4Addr, SocketAddr};

use strongroom_description::GatewayKind;
use strongroom_kms::{AccountOwner, BoundGateway, Config, server_tls};
use strongroom_provisioner::directory::Region;
use strongroom_provisioner::{Error, Result, bail};
use strongroom_region::gateway::kms::is_emulator;

use self::arguments::GatewayOptions;
pub(crate) use self::arguments::KmsOptions;
use super::gateway::GatewayProcess;

const PORT: u16 = 8551;

/// Runs the command, or a gateway until it is told to stop.
pub(crate) fn run(options: &KmsOptions) -> Result {
    let process = GatewayProcess::new(
        GatewayKind::Kms,
        options.dir.as_deref().map(Region::at),
        &options.kit,
    )?;
    match &options.command {
        Some(command) => account::run(&process.log_in(AccountOwner::open)?, command),
        None => process.serve(
            &options.gateway.process,
            || bind(&options.gateway, &process),
            BoundGateway::serve,
        ),
    }
}

fn bind(options: &GatewayOptions, process: &GatewayProcess) -> Result<(BoundGateway, String)> {
    let config = Config {
        is_emulator: process.target.as_ref().is_some_and(|it| is_emulator(it.dir())),
        ..config(options)?
    };
    let urls = config.kms.iter().chain(&config.xks);
    let urls = urls
        .map(|(address, tls)| format!("http{}://{address}", if tls.is_some() { "s" } else { "" }));
    let urls: Vec<String> = urls
        .chain(options.kubernetes.iter().map(|path| format!("unix://{}", path.display())))
        .collect();
    let gateway =
        BoundGateway::bind(process.log_in(AccountOwner::open)?, config).map_err(Error::other)?;
    Ok((gateway, urls.join(", ")))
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
    Ok(Config {
        kms,
        xks,
        xks_prefix: options.xks_prefix.clone().unwrap_or_default(),
        kubernetes: options.kubernetes.clone().map(|path| (path, options.kubernetes_key.clone())),
        metrics: options.process.metrics,
        events: options.process.event_files(GatewayKind::Kms)?,
        rate: options.rate,
        is_emulator: false,
    })
}
