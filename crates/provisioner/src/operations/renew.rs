//! `strongroom renew`: a later expiry date for customerCA's certificate and for clusters' certificates.
//!
//! Names and keys never change, so pins hold and nothing restarts. The HSMs keep the customerCA certificate that
//! they were initialised with, and use only its name and key: renewing it means replacing files. A cluster's
//! certificate goes in through port 2224, which still works when clients refuse the expired one.

#[path = "../certificates/resign.rs"]
mod resign;

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, Write as _};
use std::os::unix::fs::{MetadataExt as _, fchown};
use std::path::{Path, PathBuf};

use clap::Args;
use rcgen::{KeyPair, PublicKeyData as _};
use strongroom_client::config::{Config, ConnectTarget};
use strongroom_files::pem;
use strongroom_pki::chain::{self, ChainError, ChainFault, ChainProfile};
use strongroom_pki::{Certificate, calendar};

use crate::arguments::RegionOptions;
use crate::error::Error;
use crate::region::{Description, Region};
use crate::steps::say;
use crate::{clusters, health, members, owner};

#[derive(Args)]
pub(crate) struct RenewOptions {
    #[command(flatten)]
    region: RegionOptions,
    /// customerCA's private key. If it is encrypted: --key <(openssl pkey -in customerCA.key)
    #[arg(long, value_name = "FILE", required_unless_present = "certificate")]
    key: Option<PathBuf>,
    /// With --key: for how many days from now the certificates are valid
    #[arg(long, default_value_t = 3652, value_parser = clap::value_parser!(u32).range(1..=36_525))]
    days: u32,
    /// Install certificates that you renewed elsewhere: customerCA's, a cluster's, or both
    #[arg(long, value_name = "FILE", num_args = 1.., conflicts_with_all = ["key", "days"])]
    certificate: Vec<PathBuf>,
    /// Other copies of customerCA.crt to replace, besides the region's and the one that client.json names
    #[arg(long, value_name = "FILE", num_args = 1..)]
    ca: Vec<PathBuf>,
}

/// Where renewed certificates come from.
enum Source {
    Key { key: Box<KeyPair>, days: u32 },
    Given(Vec<Certificate>),
}

/// Renews everything on this machine that the key or the certificates fit.
///
/// # Errors
/// They fit nothing, or a file or a cluster could not be renewed. The others are renewed all the same.
pub(crate) fn run(options: &RenewOptions) -> Result<(), Error> {
    let source = match &options.key {
        Some(key) => Source::Key { key: owner::read_key(key)?.into(), days: options.days },
        None => {
            let given = options.certificate.iter().map(|file| owner::parse_certificate(file));
            Source::Given(given.collect::<Result<_, _>>()?)
        }
    };
    let region = options.region.region();
    let mut clusters = match clusters::all(&region) {
        // A client's machine has only the file.
        Err(Error::NoRegion(_)) if !options.region.is_given() => Vec::new(),
        found => found?,
    };
    clusters.retain(|(folder, _)| folder.customer_ca().certificate.exists());

    let files = copies(options, &clusters).into_iter().map(|file| renew_file(&file, &source));
    let clusters = clusters.iter().map(|(folder, cluster)| renew_cluster(folder, cluster, &source));
    let results: Vec<_> = files.chain(clusters).collect();
    let failures: Vec<_> =
        results.iter().filter_map(|one| Some(one.as_ref().err()?.to_string())).collect();
    if !failures.is_empty() {
        return Err(Error::Broken(failures));
    }
    if !results.into_iter().flatten().any(|fits| fits) {
        return Err(Error::Usage(format!(
            "nothing was renewed: no certificate of the region in {} or of client.json has this key and name. \
             Check the file that you gave, or add --dir or --ca",
            region.dir().display()
        )));
    }
    Ok(())
}

/// The copies of customerCA certificates that this machine knows.
fn copies(options: &RenewOptions, clusters: &[(Region, Description)]) -> BTreeSet<PathBuf> {
    let mut files = options.ca.clone();
    files.extend(clusters.iter().map(|(folder, _)| folder.customer_ca().certificate));
    match Config::load_slots() {
        Ok(configs) => files.extend(configs.into_iter().filter_map(|config| match config.target {
            ConnectTarget::Cluster(cluster) => Some(cluster.hsm_ca_file),
            _ => None,
        })),
        Err(error) => say(format_args!("this machine's clients are skipped: {error}")),
    }
    files.into_iter().map(|file| file.canonicalize().unwrap_or(file)).collect()
}

/// Returns whether the source fits this copy of a customerCA certificate.
fn renew_file(file: &Path, source: &Source) -> Result<bool, Error> {
    let old = owner::parse_certificate(file)?;
    let Some(new) = source.renewed(&old, &old)? else {
        say(format_args!("{}: skipped, it has another key or name", file.display()));
        return Ok(false);
    };
    if new.expires() > old.expires() {
        replace(file, &pem::encode("CERTIFICATE", new.der())).map_err(Error::file(file))?;
    }
    report(&file.display().to_string(), &old, &new);
    Ok(true)
}

/// Returns whether the source fits this cluster's certificate.
fn renew_cluster(folder: &Region, cluster: &Description, source: &Source) -> Result<bool, Error> {
    let ca = owner::parse_certificate(&folder.customer_ca().certificate)?;
    let (id, hsms) = (&cluster.cluster_id, cluster.serving());
    let statuses = members::statuses(folder, &hsms);
    let Some(old) = statuses.iter().flatten().find_map(health::cluster_certificate) else {
        say(format_args!("{id}: skipped, no HSM newer than 0.1.0 runs"));
        return Ok(false);
    };
    // The owner chose its lifetime: a key extends it only when the end is near.
    if matches!(source, Source::Key { .. }) && old.expiry_warning(calendar::now()).is_none() {
        report(id, &old, &old);
        return Ok(false);
    }
    let Some(new) = source.renewed(&old, &ca)? else { return Ok(false) };
    if new.expires() > old.expires() {
        let [new, ca] =
            [&new, &ca].map(|certificate| pem::encode("CERTIFICATE", certificate.der()));
        members::speaker(folder, &hsms)?.0.initialize(new, ca)?;
    }
    report(id, &old, &new);
    Ok(true)
}

impl Source {
    /// The successor of `old`, signed by `ca`, if this source has one.
    fn renewed(&self, old: &Certificate, ca: &Certificate) -> Result<Option<Certificate>, Error> {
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

fn check_issued(certificate: &Certificate, ca: &Certificate) -> Result<(), Error> {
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

fn report(what: &str, old: &Certificate, new: &Certificate) {
    let verb = if new.expires() > old.expires() { "renewed" } else { "unchanged, valid" };
    let (year, month, day) =
        calendar::date(old.expires().max(new.expires()) / calendar::DAY_SECONDS);
    say(format_args!("{what}: {verb} until {year}-{month:02}-{day:02}"));
}

/// Replaces a file atomically. It keeps its owner and mode, because other users' programs read it.
fn replace(path: &Path, text: &str) -> io::Result<()> {
    // Another block in the file may be the only copy of the key.
    if !strongroom_files::read(path, |file| Ok(pem::certificate(file)? == *pem::binary(file)?))? {
        return Err(io::Error::other(
            "it holds more than the certificate: move the rest into another file",
        ));
    }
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
