//! Options and value parsers that several commands share.

use std::path::PathBuf;

use clap::{Args, ValueEnum};
use strongroom_provisioner::directory::Region;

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

/// Parses bytes as tools print them: `0a1b`, `0x0a1b` or `0A:1B`.
pub(crate) fn hex_bytes(text: &str) -> Result<Box<[u8]>, &'static str> {
    let digits = text.trim_start_matches("0x").replace(':', "");
    strongroom_files::from_hex(&digits)
        .filter(|_| !digits.is_empty())
        .ok_or("expected pairs of hexadecimal digits, as in 0x01ab")
}
