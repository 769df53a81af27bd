//! `strongroom attest verify`: checks a key's attestation offline.

use std::path::PathBuf;

use clap::Subcommand;
use strongroom_attestation::{PEM_LABEL, verify};
use strongroom_files::{hex, key, pem};
use strongroom_provisioner::directory::read_file;
use strongroom_provisioner::{Error, Result};

use super::print;
use crate::commands::arguments::{hex_bytes, read_ca};

#[derive(Subcommand)]
pub(crate) enum AttestCommand {
    /// Check what `cloudhsm-cli key attest` wrote, and print its claims as JSON
    ///
    /// It fails if the evidence is invalid, or does not fit --nonce, --public-key, --cluster-key or --made-inside.
    Verify {
        /// The evidence
        file: PathBuf,
        /// The certificate of the cluster's owner, customerCA, or a client.json that has it
        #[arg(long, value_name = "FILE")]
        ca: PathBuf,
        /// Fail unless the evidence has this nonce
        #[arg(long, value_name = "HEX", value_parser = hex_bytes)]
        nonce: Option<Box<[u8]>>,
        /// Fail unless the evidence is about this public key
        #[arg(long, value_name = "FILE")]
        public_key: Option<PathBuf>,
        /// Fail unless the cluster signed with this key: the `cluster-key-sha256` that its owner has told you
        #[arg(long, value_name = "HEX", value_parser = hex_bytes)]
        cluster_key: Option<Box<[u8]>>,
        /// Fail unless the key was made in an HSM and was never extractable. An unwrapped key fails, even from this cluster
        #[arg(long)]
        made_inside: bool,
    },
}

pub(crate) fn run(
    AttestCommand::Verify { file, ca, nonce, public_key, cluster_key, made_inside }: &AttestCommand,
) -> Result {
    let evidence = read_file(file, |bytes| pem::one(bytes, &[PEM_LABEL]))?;
    let claims = verify(&evidence, &read_ca(ca)?).map_err(Error::file(file))?;
    let require = |holds: bool, otherwise: &str| {
        if holds { Ok(()) } else { Err(Error::file(file)(otherwise)) }
    };
    match nonce {
        Some(nonce) => require(
            claims["transaction"]["nonce"] == hex(nonce),
            "the evidence has a different nonce: ask for new evidence",
        )?,
        None => eprintln!("warning: without --nonce, the evidence may be old"),
    }
    match cluster_key {
        Some(hash) => require(
            claims["cluster-key-sha256"] == hex(hash),
            "the evidence is under a different cluster key, perhaps a former one: ask the cluster's owner for the present key",
        )?,
        None if claims["platform"].get("appliances-only").is_some() => eprintln!(
            "warning: without --cluster-key, the claims about appliances prove nothing: anyone who has had a key of this \
             cluster can sign them"
        ),
        None => {}
    }
    if let Some(path) = public_key {
        let expected = read_file(path, key::public)?;
        require(
            claims["key"]["spki"] == pem::encode("PUBLIC KEY", &expected),
            "the evidence is about a different key",
        )?;
    }
    if *made_inside {
        require(claims["key"]["local"] == true, "the key was imported, not made in an HSM")?;
        require(
            claims["key"]["never-extractable"] == true,
            "the key is or was extractable, so copies may exist",
        )?;
    }
    print(format_args!("{claims:#}"));
    Ok(())
}
