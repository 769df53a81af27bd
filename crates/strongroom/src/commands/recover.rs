//! `strongroom recover`: goes on without a majority that is lost for good.

use std::path::PathBuf;

use clap::Args;
use strongroom_provisioner::Result;
use strongroom_provisioner::operations::recover::{self, RecoveryRequest};

use super::progress;
use crate::commands::arguments::RegionOptions;

#[derive(Args)]
pub(crate) struct RecoverOptions {
    #[command(flatten)]
    pub(crate) region: RegionOptions,
    /// The HSMs to continue with [default: those that respond]
    #[arg(long, value_name = "hsm-…", value_delimiter = ',')]
    pub(crate) survivors: Vec<String>,
    /// Sign with this private key: a PEM file of P-256, P-384 or RSA
    #[arg(long, value_name = "FILE")]
    pub(crate) sign_with: Vec<PathBuf>,
    /// A signature that was made elsewhere: the public key's PEM file, a colon, the signature's file
    #[arg(long, value_name = "FILE:FILE")]
    pub(crate) signature: Vec<String>,
}

pub(crate) fn run(options: &RecoverOptions) -> Result {
    let request = RecoveryRequest {
        survivors: &options.survivors,
        signing_keys: &options.sign_with,
        signatures: &options.signature,
    };
    recover::run(&options.region.region(), &request, &progress())
}
