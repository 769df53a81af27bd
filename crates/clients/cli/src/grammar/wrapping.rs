//! `key wrap …` and `key unwrap …`

use std::path::PathBuf;

use clap::{Args, Subcommand};
use strongroom_crypto::Hash;

use super::ApprovalArg;
use super::key::AccessArgs;
use super::values::{Base64Bytes, HexBytes, KeyTypeClass, hash_parser, mgf_parser};
use crate::attributes::AttributeAssignment;
use crate::filter::FilterCriterion;

/// `key wrap …`
#[derive(Subcommand)]
pub(crate) enum WrapCommand {
    /// Wrap with AES-GCM; the output has the IV, which unwrapping needs.
    AesGcm {
        #[command(flatten)]
        wrap: WrapArgs,
        #[command(flatten)]
        gcm: GcmArgs,
    },
    /// Wrap with AES key wrap without padding (RFC 3394).
    AesNoPad(WrapArgs),
    /// Wrap with AES key wrap after PKCS#5 padding, as CloudHSM does.
    AesPkcs5Pad(WrapArgs),
    /// Wrap with AES key wrap with zero padding (RFC 5649).
    AesZeroPad(WrapArgs),
    /// Wrap with AES-GCM; the IV precedes the wrapped key.
    CloudhsmAesGcm {
        #[command(flatten)]
        wrap: WrapArgs,
        #[command(flatten)]
        gcm: GcmArgs,
    },
    /// Wrap with a one-time AES key, which is wrapped with RSA-OAEP.
    RsaAes {
        #[command(flatten)]
        wrap: WrapArgs,
        #[command(flatten)]
        oaep: OaepArgs,
    },
    /// Wrap with RSA-OAEP.
    RsaOaep {
        #[command(flatten)]
        wrap: WrapArgs,
        #[command(flatten)]
        oaep: OaepArgs,
    },
    /// Wrap with RSA PKCS #1 v1.5. Not in FIPS mode.
    RsaPkcs(WrapArgs),
}

/// `key unwrap …`
#[derive(Subcommand)]
pub(crate) enum UnwrapCommand {
    /// Unwrap with AES-GCM.
    AesGcm {
        #[command(flatten)]
        unwrap: UnwrapArgs,
        #[command(flatten)]
        gcm: GcmArgs,
        /// The IV that `key wrap` printed, in hexadecimal.
        #[arg(long)]
        iv: HexBytes,
    },
    /// Unwrap with AES key wrap without padding (RFC 3394).
    AesNoPad(UnwrapArgs),
    /// Unwrap with AES key wrap after PKCS#5 padding, as CloudHSM does.
    AesPkcs5Pad(UnwrapArgs),
    /// Unwrap with AES key wrap with zero padding (RFC 5649).
    AesZeroPad(UnwrapArgs),
    /// Unwrap with AES-GCM; the IV precedes the wrapped key.
    CloudhsmAesGcm {
        #[command(flatten)]
        unwrap: UnwrapArgs,
        #[command(flatten)]
        gcm: GcmArgs,
    },
    /// Unwrap with a one-time AES key, which is wrapped with RSA-OAEP.
    RsaAes {
        #[command(flatten)]
        unwrap: UnwrapArgs,
        #[command(flatten)]
        oaep: OaepArgs,
    },
    /// Unwrap with RSA-OAEP.
    RsaOaep {
        #[command(flatten)]
        unwrap: UnwrapArgs,
        #[command(flatten)]
        oaep: OaepArgs,
    },
    /// Unwrap with RSA PKCS #1 v1.5. Not in FIPS mode.
    RsaPkcs(UnwrapArgs),
}

/// The key to wrap and the wrapping key.
#[derive(Args)]
pub(crate) struct WrapArgs {
    /// The key to wrap: key-reference=0x… or attr.KEY_ATTRIBUTE_NAME=KEY_ATTRIBUTE_VALUE.
    #[arg(long, num_args = 1.., required = true)]
    pub(crate) payload_filter: Vec<FilterCriterion>,
    /// The key that wraps: key-reference=0x… or attr.KEY_ATTRIBUTE_NAME=KEY_ATTRIBUTE_VALUE.
    #[arg(long, num_args = 1.., required = true)]
    pub(crate) wrapping_filter: Vec<FilterCriterion>,
    /// Write the wrapped key to this file instead of the output.
    #[arg(long)]
    pub(crate) path: Option<PathBuf>,
    /// File with a signed quorum token for the key that wraps, if it needs approval.
    #[arg(long, value_name = "FILE", conflicts_with = "request")]
    pub(crate) wrapping_approval: Option<PathBuf>,
    /// File with a signed quorum token for the key to wrap, if it needs approval.
    #[arg(long, value_name = "FILE", conflicts_with = "request")]
    pub(crate) payload_approval: Option<PathBuf>,
    #[command(flatten)]
    pub(crate) request: super::RequestArgs,
}

impl WrapCommand {
    pub(crate) fn args(&self) -> &WrapArgs {
        match self {
            Self::AesGcm { wrap, .. }
            | Self::AesNoPad(wrap)
            | Self::AesPkcs5Pad(wrap)
            | Self::AesZeroPad(wrap)
            | Self::CloudhsmAesGcm { wrap, .. }
            | Self::RsaAes { wrap, .. }
            | Self::RsaOaep { wrap, .. }
            | Self::RsaPkcs(wrap) => wrap,
        }
    }
}

impl UnwrapCommand {
    pub(crate) fn args(&self) -> &UnwrapArgs {
        match self {
            Self::AesGcm { unwrap, .. }
            | Self::AesNoPad(unwrap)
            | Self::AesPkcs5Pad(unwrap)
            | Self::AesZeroPad(unwrap)
            | Self::CloudhsmAesGcm { unwrap, .. }
            | Self::RsaAes { unwrap, .. }
            | Self::RsaOaep { unwrap, .. }
            | Self::RsaPkcs(unwrap) => unwrap,
        }
    }
}

/// The wrapped key, the unwrapping key, and the new key's attributes.
#[derive(Args)]
pub(crate) struct UnwrapArgs {
    /// The key that unwraps: key-reference=0x… or attr.KEY_ATTRIBUTE_NAME=KEY_ATTRIBUTE_VALUE.
    #[arg(long, num_args = 1.., required = true)]
    pub(crate) filter: Vec<FilterCriterion>,
    #[command(flatten)]
    pub(crate) wrapped: WrappedKey,
    /// Type and class of the wrapped key.
    #[arg(long)]
    pub(crate) key_type_class: KeyTypeClass,
    /// Label of the new key.
    #[arg(long)]
    pub(crate) label: String,
    /// The key is deleted when this session ends.
    #[arg(long)]
    pub(crate) session: bool,
    /// Attributes of the new key, each as KEY_ATTRIBUTE_NAME=KEY_ATTRIBUTE_VALUE.
    #[arg(long, num_args = 0.., value_name = "UNWRAPPED_KEY_ATTRIBUTES")]
    pub(crate) attributes: Vec<AttributeAssignment>,
    #[command(flatten)]
    pub(crate) access: AccessArgs,
    #[command(flatten)]
    pub(crate) approval: ApprovalArg,
}

/// `--data` or `--data-path`
#[derive(Args)]
#[group(required = true, multiple = false)]
pub(crate) struct WrappedKey {
    /// File with the wrapped key: its bytes, or their Base64.
    #[arg(long)]
    pub(crate) data_path: Option<PathBuf>,
    /// The wrapped key, in Base64.
    #[arg(long)]
    pub(crate) data: Option<Base64Bytes>,
}

/// Parameters of AES-GCM.
#[derive(Args)]
pub(crate) struct GcmArgs {
    /// Length of the tag in bits.
    #[arg(long)]
    pub(crate) tag_length_bits: u32,
    /// Additional authenticated data, in hexadecimal.
    #[arg(long)]
    pub(crate) aad: Option<HexBytes>,
}

/// Parameters of RSA-OAEP.
#[derive(Args)]
pub(crate) struct OaepArgs {
    /// The hash function.
    #[arg(long, value_parser = hash_parser())]
    pub(crate) hash_function: Hash,
    /// The mask generation function.
    #[arg(long, value_parser = mgf_parser())]
    pub(crate) mgf: Hash,
}
