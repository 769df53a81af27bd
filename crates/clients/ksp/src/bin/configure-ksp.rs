//! `configure-ksp`: says where the HSMs are, and pins their cluster, for all programs of this machine.

use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};

use strongroom_client::config::{ConfigDocument, ConnectTarget, Environment, ServerAddress};
use strongroom_client::{Error, identify_cluster};

const USAGE: &str = "\
configure-ksp -a ADDRESS[:PORT]... --hsm-ca-cert FILE

ADDRESS: one or more HSMs; the client discovers the others. FILE: customerCA.crt, which is copied.";

const PORT: u16 = 2223;

fn main() -> ExitCode {
    match run() {
        Ok(()) => ExitCode::SUCCESS,
        Err(why) => {
            eprintln!("{why}");
            ExitCode::FAILURE
        }
    }
}

fn run() -> Result<(), String> {
    let (mut servers, mut authority) = (Vec::new(), None);
    let mut args = std::env::args().skip(1).peekable();
    while let Some(arg) = args.next() {
        match arg.as_str() {
            "-a" => {
                while let Some(address) = args.next_if(|arg| !arg.starts_with('-')) {
                    servers.push(server(&address)?);
                }
            }
            "--hsm-ca-cert" => authority = args.next().map(PathBuf::from),
            _ => return Err(USAGE.to_owned()),
        }
    }
    let authority = authority.filter(|_| !servers.is_empty()).ok_or(USAGE)?;
    let authority = std::path::absolute(authority).map_err(|e| e.to_string())?;
    let environment = Environment::current();
    let file = environment.config.unwrap_or(environment.system);
    let folder = file.parent().unwrap_or(Path::new("."));
    let at = |path: &Path, e: std::io::Error| format!("{}: {e}", path.display());
    std::fs::create_dir_all(folder).map_err(|e| at(folder, e))?;
    restrict(folder).map_err(|e| at(folder, e))?;
    let before = ConfigDocument::open(&file).map_err(|e| e.to_string())?;
    let mut document = pinned(before.clone(), &servers, &authority).map_err(|e| e.to_string())?;
    // Services can read a copy here, whoever owns the given file.
    let own = folder.join("customerCA.crt");
    if let Some(replaced) = document.keep_replaced(&before).map_err(|e| e.to_string())? {
        println!("Replaced:    {replaced}");
        if own.exists() {
            strongroom_client::config::copy_aside(&own).map_err(|e| e.to_string())?;
        }
    }
    let certificate = std::fs::read(&authority).map_err(|e| at(&authority, e))?;
    std::fs::write(&own, certificate).map_err(|e| at(&own, e))?;
    document.set_hsm_ca_file(&own);
    document.save().map_err(|e| e.to_string())?;
    println!("Written:     {}", file.display());
    Ok(())
}

/// This folder decides whom the HSM's users trust, and everybody may make files under ProgramData: only SYSTEM and
/// administrators may write, other users may read.
fn restrict(folder: &Path) -> std::io::Result<()> {
    let output = Command::new("icacls")
        .arg(folder)
        .args(["/inheritance:r", "/grant:r"])
        .args(["*S-1-5-18:(OI)(CI)F", "*S-1-5-32-544:(OI)(CI)F", "*S-1-5-32-545:(OI)(CI)RX"])
        .output()?;
    if output.status.success() {
        return Ok(());
    }
    Err(std::io::Error::other(String::from_utf8_lossy(&output.stdout).into_owned()))
}

fn server(address: &str) -> Result<ServerAddress, String> {
    match address.rsplit_once(':') {
        Some((host, port)) if !host.contains(':') => {
            let port = port
                .parse()
                .map_err(|_| format!("invalid port in {address}: expected a number up to 65535"))?;
            Ok(ServerAddress::new(host, port))
        }
        _ => Ok(ServerAddress::new(address, PORT)),
    }
}

/// Asks each HSM who it is, and pins the cluster that all of them must belong to.
fn pinned(
    mut document: ConfigDocument,
    servers: &[ServerAddress],
    authority: &Path,
) -> Result<ConfigDocument, Error> {
    document.set_hsm_ca_file(authority);
    document.set_servers(servers);
    document.set_cluster_keys(&[]);
    document.set_cluster_key_sequence(None);
    document.set_cluster_id(None);
    document.set_certified_id(None);
    for server in servers {
        let ConnectTarget::Cluster(cluster) = document.config()?.target else { continue };
        // All further HSMs must be in the first one's cluster.
        let identity = identify_cluster(&cluster, server)?;
        println!("HSM:         {} at {server}", identity.hsm_id);
        document.set_cluster_keys(&[identity.cluster_key]);
        document.set_cluster_ids(identity.known_cluster_id(), &identity.cluster_id);
    }
    Ok(document)
}
