//! `key derive …`, and the options of Schnorr signatures.

use clap::{Args, Subcommand, ValueEnum};
use strongroom_crypto::bip32::DerivationPath;

use super::ApprovalArg;
use super::values::HexBytes;
use crate::attributes::AttributeAssignment;
use crate::filter::FilterCriterion;

/// `key derive …`
#[derive(Subcommand)]
pub(crate) enum DeriveCommand {
    /// Derive a wallet's key pair by BIP-32 or SLIP-10. Not in FIPS mode.
    Bip32(Bip32Args),
}

/// `key derive bip32`
#[derive(Args)]
pub(crate) struct Bip32Args {
    /// The seed or the parent key: key-reference=0x… or attr.KEY_ATTRIBUTE_NAME=KEY_ATTRIBUTE_VALUE.
    #[arg(long, num_args = 1.., required = true)]
    pub(crate) filter: Vec<FilterCriterion>,
    /// The path, such as m/86h/0h/0h from a seed or a master key, or 0/5 from any parent. h or ' marks a hardened step.
    #[arg(long)]
    pub(crate) path: DerivationPath,
    /// The curve. The default is the parent's, or secp256k1.
    #[arg(long)]
    pub(crate) curve: Option<WalletCurve>,
    /// Make a tpub for Bitcoin's test networks. The default is the parent's network, or the main one.
    #[arg(long)]
    pub(crate) testnet: bool,
    /// Label of the public key.
    #[arg(long)]
    pub(crate) public_label: String,
    /// Label of the private key. Leave it out if the parent is a public key.
    #[arg(long)]
    pub(crate) private_label: Option<String>,
    /// The keys are deleted when this session ends.
    #[arg(long)]
    pub(crate) session: bool,
    /// Attributes of the public key, each as KEY_ATTRIBUTE_NAME=KEY_ATTRIBUTE_VALUE.
    #[arg(long, num_args = 0.., value_name = "PUBLIC_KEY_ATTRIBUTES")]
    pub(crate) public_attributes: Vec<AttributeAssignment>,
    /// Attributes of the private key, each as KEY_ATTRIBUTE_NAME=KEY_ATTRIBUTE_VALUE.
    #[arg(long, num_args = 0.., value_name = "PRIVATE_KEY_ATTRIBUTES")]
    pub(crate) private_attributes: Vec<AttributeAssignment>,
    #[command(flatten)]
    pub(crate) approval: ApprovalArg,
}

/// The curve of a wallet's keys.
#[derive(Clone, Copy, ValueEnum)]
pub(crate) enum WalletCurve {
    /// BIP-32: Bitcoin, Ethereum.
    Secp256k1,
    /// SLIP-10: Solana.
    Ed25519,
}

/// BIP-341's tweak.
#[derive(Args)]
pub(crate) struct TaprootArgs {
    /// Use the key as BIP-341 tweaks it, for spending a Taproot output by its key path.
    #[arg(long)]
    pub(crate) taproot: bool,
    /// The root of the output's script tree, in hexadecimal, if it has scripts.
    #[arg(long, requires = "taproot", value_name = "HEX")]
    pub(crate) merkle_root: Option<HexBytes>,
}
