//! A later expiry date for customerCA's certificate and for clusters' certificates.
//!
//! Names and keys never change, so pins hold and nothing restarts. The HSMs keep the customerCA certificate that
//! they were initialised with, and use only its name and key: renewing it means replacing files. A cluster's
//! certificate goes in through port 2224, which still works when clients refuse the expired one.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, Write as _};
use std::os::unix::fs::{MetadataExt as _, fchown};
use std::path::{Path, PathBuf};

use rcgen::{KeyPair, PublicKeyData as _};
use serde_json::json;
use strongroom_client::config::{Config, ConfigDocument, ConnectTarget, HsmCa};
use strongroom_description::ClusterDescription;
use strongroom_files::pem;
use strongroom_kit::resign;
use strongroom_pki::chain::{self, ChainError, ChainFault, ChainProfile};
use strongroom_pki::{Certificate, calendar};

use crate::certificates::expiry;
use crate::client_config;
use crate::directory::{ClusterDir, clusters};
use crate::driver::connect_to_leader;
use crate::{Error, Progress, Result, bail, certificates, driver};

/// Where renewed certificates come from.
pub enum RenewalSource {
    /// They are signed here.
    Key {
        /// customerCA's private key.
        key: Box<KeyPair>,
        /// Their lifetime from now.
        days: u32,
    },
    /// They were signed elsewhere.
    Given(Vec<Certificate>),
}

/// Renews everything on this machine that the key or the certificates fit.
///
/// # Errors
/// They fit nothing, or a file or a cluster could not be renewed. The others are renewed all the same.
pub fn run(
    cluster_dir: &ClusterDir,
    source: &RenewalSource,
    ca_files: &[PathBuf],
    progress: &Progress,
) -> Result {
    let mut clusters = match clusters::all(cluster_dir) {
        // A client's machine has only the file.
        Err(Error::NoRegion { is_default: true, .. }) => Vec::new(),
        found => found?,
    };
    clusters.retain(|(folder, _)| folder.customer_ca().certificate.exists());

    let files =
        copies(ca_files, &clusters, progress).into_iter().map(|copy| copy.renew(source, progress));
    let clusters =
        clusters.iter().map(|(folder, cluster)| renew_cluster(folder, cluster, source, progress));
    let results: Vec<_> = files.chain(clusters).collect();
    let failures: Vec<_> =
        results.iter().filter_map(|one| Some(one.as_ref().err()?.to_string())).collect();
    Error::if_any(failures)?;
    if !results.into_iter().flatten().any(|fits| fits) {
        bail!(
            "nothing was renewed: no certificate of the region in {} or of client.json has this key and name. \
             Check the file that you gave, or add --dir or --ca",
            cluster_dir.dir().display()
        );
    }
    Ok(())
}

/// A copy of a customerCA certificate.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum CaCopy {
    File(PathBuf),
    /// The member `hsm_ca` of a client.json.
    Inline {
        config: PathBuf,
        cluster_id: Option<String>,
        pem: String,
    },
}

/// The copies of customerCA certificates that this machine knows.
fn copies(
    ca_files: &[PathBuf],
    clusters: &[(ClusterDir, ClusterDescription)],
    progress: &Progress,
) -> BTreeSet<CaCopy> {
    let mut copies: BTreeSet<_> = ca_files.iter().map(|file| CaCopy::File(resolve(file))).collect();
    for (folder, _) in clusters {
        copies.insert(CaCopy::File(resolve(&folder.customer_ca().certificate)));
        copies.extend(client_config::read(folder).ok().and_then(CaCopy::of));
    }
    match Config::load_slots() {
        Ok(configs) => copies.extend(configs.into_iter().filter_map(CaCopy::of)),
        Err(error) => progress.line(format_args!("this machine's clients are skipped: {error}")),
    }
    copies
}

/// One name for each file, so that it is renewed once, and a link to it stays a link.
fn resolve(file: &Path) -> PathBuf {
    file.canonicalize().unwrap_or_else(|_| file.to_owned())
}

impl CaCopy {
    fn of(config: Config) -> Option<Self> {
        let ConnectTarget::Cluster(cluster) = config.target else { return None };
        Some(match cluster.hsm_ca {
            HsmCa::File(file) => Self::File(resolve(&file)),
            HsmCa::Inline(pem) => Self::Inline {
                config: resolve(&config.source?),
                cluster_id: cluster.cluster_id,
                pem,
            },
        })
    }

    /// Returns whether the source fits this copy.
    fn renew(&self, source: &RenewalSource, progress: &Progress) -> Result<bool> {
        let (file, old) = match self {
            Self::File(file) => (file, certificates::parse_certificate(file)?),
            Self::Inline { config, pem, .. } => (config, HsmCa::Inline(pem.clone()).certificate()?),
        };
        let Some(new) = source.renewed(&old, &old)? else {
            progress
                .line(format_args!("{}: skipped, it has a different key or name", file.display()));
            return Ok(false);
        };
        if new.expires() > old.expires() {
            let text = self.content_with(pem::encode("CERTIFICATE", new.der()))?;
            replace(file, &text).map_err(Error::file(file))?;
        }
        report(progress, &file.display().to_string(), &old, &new);
        Ok(true)
    }

    /// The file's content with another certificate.
    fn content_with(&self, certificate: String) -> Result<String> {
        match self {
            Self::File(file) => {
                check_certificate_is_alone(file).map_err(Error::file(file))?;
                Ok(certificate)
            }
            Self::Inline { config, cluster_id, .. } => {
                let mut document = ConfigDocument::open(config)?;
                if let Some(id) = cluster_id.as_ref().filter(|_| document.clusters().len() > 1) {
                    document.add_cluster(id)?;
                }
                document.set_hsm_ca(&certificate);
                Ok(document.to_json())
            }
        }
    }
}

/// Returns whether the source fits this cluster's certificate.
fn renew_cluster(
    folder: &ClusterDir,
    cluster: &ClusterDescription,
    source: &RenewalSource,
    progress: &Progress,
) -> Result<bool> {
    let ca = certificates::parse_certificate(&folder.customer_ca().certificate)?;
    let (id, hsms) = (&cluster.cluster_id, cluster.serving());
    let statuses = driver::statuses(folder, &hsms);
    let Some(old) = statuses.iter().flatten().find_map(expiry::cluster_certificate) else {
        progress.line(format_args!("{id}: skipped, no HSM newer than 0.1.0 is running"));
        return Ok(false);
    };
    // The owner chose its lifetime: a key extends it only when the end is near.
    if matches!(source, RenewalSource::Key { .. }) && old.expiry_warning(calendar::now()).is_none()
    {
        report(progress, id, &old, &old);
        return Ok(false);
    }
    let Some(new) = source.renewed(&old, &ca)? else { return Ok(false) };
    if new.expires() > old.expires() {
        let [new, ca] =
            [&new, &ca].map(|certificate| pem::encode("CERTIFICATE", certificate.der()));
        connect_to_leader(folder, &hsms)?.0.initialize(new, ca)?;
    }
    report(progress, id, &old, &new);
    Ok(true)
}

impl RenewalSource {
    /// The successor of `old`, signed by `ca`, if this source has one.
    fn renewed(&self, old: &Certificate, ca: &Certificate) -> Result<Option<Certificate>> {
        let new = match self {
            Self::Key { key, days } if key.subject_public_key_info() == ca.public_key => {
                // Never sign what this key has not signed before.
                check_issued(old, ca)?;
                Some(resign::with_lifetime(old, key, *days)?)
            }
            Self::Key { .. } => None,
            Self::Given(given) => given
                .iter()
                .find(|new| new.public_key == old.public_key && new.subject == old.subject)
                .cloned(),
        };
        new.map(|new| check_issued(&new, ca).map(|()| new)).transpose()
    }
}

fn check_issued(certificate: &Certificate, ca: &Certificate) -> Result {
    let name = certificate.common_name().unwrap_or("customerCA");
    chain::verify(ChainProfile::Renewal, ca, &[certificate], None).map_err(|ChainError { depth, fault }| {
        Error::Usage(match fault {
            ChainFault::Issuer | ChainFault::Signature(_) => format!("the certificate of {name} is not signed by customerCA"),
            ChainFault::NotCa => "the certificate of customerCA is not marked as a CA: renew it with `openssl x509 -in \
                customerCA.crt -signkey KEY`"
                .to_owned(),
            _ if depth == 0 => format!("the certificate of customerCA {fault}"),
            _ => format!("the certificate of {name} {fault}"),
        })
    })
}

fn report(progress: &Progress, what: &str, old: &Certificate, new: &Certificate) {
    let verb = if new.expires() > old.expires() { "renewed" } else { "unchanged, valid" };
    let (year, month, day) =
        calendar::date(old.expires().max(new.expires()) / calendar::DAY_SECONDS);
    progress.line(format_args!("{what}: {verb} until {year}-{month:02}-{day:02}"));
    report_expiry(progress, what, old, new);
}

/// Reports for `--json` until when the certificate of a file or a cluster is valid now.
pub fn report_expiry(progress: &Progress, name: &str, old: &Certificate, new: &Certificate) {
    let is_renewed = new.expires() > old.expires();
    report_certificate(progress, name, is_renewed, old.expires().max(new.expires()));
}

/// Adds an entry to the `certificates` of `--json`.
pub fn report_certificate(progress: &Progress, name: &str, is_renewed: bool, expires: u64) {
    let expires = calendar::extended_time(expires);
    progress
        .push("certificates", json!({ "name": name, "renewed": is_renewed, "expires": expires }));
}

/// Another block in the file may be the only copy of the key.
fn check_certificate_is_alone(path: &Path) -> io::Result<()> {
    if !strongroom_files::read(path, |file| Ok(pem::certificate(file)? == *pem::binary(file)?))? {
        return Err(io::Error::other(
            "the file contains more than the certificate: move the rest into another file",
        ));
    }
    Ok(())
}

/// Replaces a file atomically. It keeps its owner and mode, because other users' programs read it.
fn replace(path: &Path, text: &str) -> io::Result<()> {
    let (old, next) =
        (path.metadata()?, path.with_added_extension(format!("{}.new", std::process::id())));
    let mut file = File::create_new(&next)?;
    let mut write = || {
        fchown(&file, Some(old.uid()), Some(old.gid()))?;
        file.set_permissions(old.permissions())?;
        file.write_all(text.as_bytes())?;
        file.sync_all()?;
        fs::rename(&next, path)
    };
    write().inspect_err(|_| drop(fs::remove_file(&next)))
}
