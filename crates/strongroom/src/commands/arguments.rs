//! Options and value parsers that several commands share.

use std::path::{Path, PathBuf};

use clap::{Args, ValueEnum};
use strongroom_client::config::{Config, ConnectTarget};
use strongroom_files::text;
use strongroom_provisioner::directory::{Region, read_file};
use strongroom_provisioner::{Error, certificates};

#[derive(Args)]
pub(crate) struct RegionOptions {
    /// The region's directory [default: $STRONGROOM_DIR, else target/region for a build from source, else
    /// ~/.local/share/strongroom/region]
    #[arg(long, value_name = "DIR")]
    dir: Option<PathBuf>,
}

impl RegionOptions {
    pub(crate) fn region(&self) -> Region {
        match &self.dir {
            Some(dir) => Region::at(dir),
            None => Region::default(),
        }
    }
}

/// A cluster's mode, as AWS's API has it.
#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum ModeArgument {
    /// The rules that CloudHSM has in FIPS mode; the software is not validated
    #[value(name = "FIPS")]
    Fips,
    /// All mechanisms
    #[value(name = "NON_FIPS")]
    NonFips,
}

/// The certificate that `--ca` names, in DER. A client may have no other file than its client.json, so that counts too.
pub(crate) fn read_ca(path: &Path) -> Result<Vec<u8>, Error> {
    let is_json = |file: &[u8]| text::decode(file).is_ok_and(|it| it.trim_start().starts_with('{'));
    // A pipe can be read only once.
    if !path.is_file() || !read_file(path, |file| Ok(is_json(file)))? {
        return Ok(certificates::read_certificate(path)?.to_vec());
    }
    let wanted = std::env::var("STRONGROOM_CLUSTER").ok();
    match Config::read_for(path, wanted.as_deref())?.target {
        ConnectTarget::Cluster(cluster) => Ok(cluster.hsm_ca.certificate()?.der().to_vec()),
        _ => Err(Error::file(path)("names a local HSM, which has no CA: give customerCA.crt")),
    }
}

/// Parses bytes as tools print them: `0a1b`, `0x0a1b` or `0A:1B`.
pub(crate) fn hex_bytes(text: &str) -> Result<Box<[u8]>, &'static str> {
    let digits = text.trim_start_matches("0x").replace(':', "");
    strongroom_files::from_hex(&digits)
        .filter(|_| !digits.is_empty())
        .ok_or("expected pairs of hexadecimal digits, as in 0x01ab")
}
