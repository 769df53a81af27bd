//! `crypto …`

use std::path::PathBuf;

use clap::{Args, Subcommand};
use strongroom_crypto::Hash;

use super::values::{Base64Bytes, DataType, MlDsaData, hash_parser, mgf_parser};
use super::{ApprovalArg, TaprootArgs};
use crate::filter::FilterCriterion;

/// `crypto …`
#[derive(Subcommand)]
pub(crate) enum CryptoCommand {
    /// Sign with a private key.
    #[command(subcommand)]
    Sign(SignCommand),
    /// Verify a signature with a public key.
    #[command(subcommand)]
    Verify(VerifyCommand),
}

/// `crypto sign …`
#[derive(Subcommand)]
pub(crate) enum SignCommand {
    /// Sign with ECDSA; the signature is r and s, concatenated.
    Ecdsa(DataArgs),
    /// Sign with Ed25519. Not in FIPS mode.
    Ed25519(PlainArgs),
    /// Sign with Ed25519ph, whose hash function is sha512. Not in FIPS mode.
    Ed25519ph(DataArgs),
    /// Sign with ML-DSA (FIPS 204).
    MlDsa(MlDsaArgs),
    /// Sign with RSASSA-PKCS1-v1_5.
    RsaPkcs(DataArgs),
    /// Sign with RSASSA-PSS.
    RsaPkcsPss {
        #[command(flatten)]
        data: DataArgs,
        #[command(flatten)]
        pss: PssArgs,
    },
    /// Sign with BIP-340's Schnorr scheme on secp256k1. Not in FIPS mode.
    Schnorr {
        #[command(flatten)]
        data: PlainArgs,
        #[command(flatten)]
        tweak: TaprootArgs,
    },
}

/// `crypto verify …`
#[derive(Subcommand)]
pub(crate) enum VerifyCommand {
    /// Verify an ECDSA signature (r and s, concatenated).
    Ecdsa {
        #[command(flatten)]
        data: DataArgs,
        #[command(flatten)]
        signature: SignatureArgs,
    },
    /// Verify an Ed25519 signature. Not in FIPS mode.
    Ed25519 {
        #[command(flatten)]
        data: PlainArgs,
        #[command(flatten)]
        signature: SignatureArgs,
    },
    /// Verify an Ed25519ph signature, whose hash function is sha512. Not in FIPS mode.
    Ed25519ph {
        #[command(flatten)]
        data: DataArgs,
        #[command(flatten)]
        signature: SignatureArgs,
    },
    /// Verify an ML-DSA signature (FIPS 204).
    MlDsa {
        #[command(flatten)]
        data: MlDsaArgs,
        #[command(flatten)]
        signature: SignatureArgs,
    },
    /// Verify an RSASSA-PKCS1-v1_5 signature.
    RsaPkcs {
        #[command(flatten)]
        data: DataArgs,
        #[command(flatten)]
        signature: SignatureArgs,
    },
    /// Verify an RSASSA-PSS signature.
    RsaPkcsPss {
        #[command(flatten)]
        data: DataArgs,
        #[command(flatten)]
        pss: PssArgs,
        #[command(flatten)]
        signature: SignatureArgs,
    },
    /// Verify a Schnorr signature (BIP-340). Not in FIPS mode.
    Schnorr {
        #[command(flatten)]
        data: PlainArgs,
        #[command(flatten)]
        tweak: TaprootArgs,
        #[command(flatten)]
        signature: SignatureArgs,
    },
}

/// A key and the data to sign.
#[derive(Args)]
pub(crate) struct DataArgs {
    /// Which key: key-reference=0x… or attr.KEY_ATTRIBUTE_NAME=KEY_ATTRIBUTE_VALUE.
    #[arg(long, num_args = 1.., required = true)]
    pub(crate) key_filter: Vec<FilterCriterion>,
    /// The hash function.
    #[arg(long, value_parser = hash_parser())]
    pub(crate) hash_function: Hash,
    #[command(flatten)]
    pub(crate) input: DataInput,
    /// raw: hash the data first. digest: the data is already a digest (for rsa-pkcs a DER DigestInfo).
    #[arg(long, default_value = "raw")]
    pub(crate) data_type: DataType,
    #[command(flatten)]
    pub(crate) approval: ApprovalArg,
}

/// A key and the data to sign, for a scheme with a fixed hash function.
#[derive(Args)]
pub(crate) struct PlainArgs {
    /// Which key: key-reference=0x… or attr.KEY_ATTRIBUTE_NAME=KEY_ATTRIBUTE_VALUE.
    #[arg(long, num_args = 1.., required = true)]
    pub(crate) key_filter: Vec<FilterCriterion>,
    #[command(flatten)]
    pub(crate) input: DataInput,
    #[command(flatten)]
    pub(crate) approval: ApprovalArg,
}

/// A key and the data to sign with ML-DSA.
#[derive(Args)]
pub(crate) struct MlDsaArgs {
    #[command(flatten)]
    pub(crate) plain: PlainArgs,
    /// The hash function. ML-DSA always uses SHAKE256.
    #[arg(long, value_parser = ["shake256"])]
    pub(crate) hash_function: String,
    /// raw: the data itself. external-mu: its precomputed 64-byte mu value.
    #[arg(long, default_value = "raw")]
    pub(crate) data_type: MlDsaData,
}

impl CryptoCommand {
    pub(super) fn approval(&self) -> Option<&ApprovalArg> {
        let Self::Sign(command) = self else { return None };
        match command {
            SignCommand::Ecdsa(data)
            | SignCommand::Ed25519ph(data)
            | SignCommand::RsaPkcs(data)
            | SignCommand::RsaPkcsPss { data, .. } => Some(&data.approval),
            SignCommand::Ed25519(plain) | SignCommand::Schnorr { data: plain, .. } => {
                Some(&plain.approval)
            }
            SignCommand::MlDsa(args) => Some(&args.plain.approval),
        }
    }
}

/// `--data` or `--data-path`
#[derive(Args)]
#[group(required = true, multiple = false)]
pub(crate) struct DataInput {
    /// File with the data.
    #[arg(long)]
    pub(crate) data_path: Option<PathBuf>,
    /// The data, in Base64.
    #[arg(long)]
    pub(crate) data: Option<Base64Bytes>,
}

/// `--signature` or `--signature-path`
#[derive(Args)]
#[group(required = true, multiple = false)]
pub(crate) struct SignatureArgs {
    /// File with the signature: its bytes, or its Base64.
    #[arg(long)]
    pub(crate) signature_path: Option<PathBuf>,
    /// The signature, in Base64.
    #[arg(long)]
    pub(crate) signature: Option<Base64Bytes>,
}

/// Parameters of RSASSA-PSS.
#[derive(Args)]
pub(crate) struct PssArgs {
    /// The mask generation function. It must use the same hash as --hash-function.
    #[arg(long, value_parser = mgf_parser())]
    pub(crate) mgf: Hash,
    /// Length of the salt in bytes.
    #[arg(long)]
    pub(crate) salt_length: u64,
}
