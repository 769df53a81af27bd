//! The type and attributes of BIP-32's extended keys. The numbers are Thales Luna's, except the last two.

use cryptoki_sys::{CKA_VENDOR_DEFINED, CKK_VENDOR_DEFINED};

/// An extended key. It has the attributes of an EC key, and those below.
pub const CKK_BIP32: u64 = CKK_VENDOR_DEFINED | 0x14;
/// 32 bytes.
pub const CKA_BIP32_CHAIN_CODE: u64 = CKA_VENDOR_DEFINED | 0x1100;
/// 4 bytes.
pub const CKA_BIP32_VERSION_BYTES: u64 = CKA_VENDOR_DEFINED | 0x1101;
/// The last step of its path.
pub const CKA_BIP32_CHILD_INDEX: u64 = CKA_VENDOR_DEFINED | 0x1102;
/// The length of its path.
pub const CKA_BIP32_CHILD_DEPTH: u64 = CKA_VENDOR_DEFINED | 0x1103;
/// 20 bytes.
pub const CKA_BIP32_ID: u64 = CKA_VENDOR_DEFINED | 0x1104;
/// The first 4 of them.
pub const CKA_BIP32_FINGERPRINT: u64 = CKA_VENDOR_DEFINED | 0x1105;
/// 4 bytes.
pub const CKA_BIP32_PARENT_FINGERPRINT: u64 = CKA_VENDOR_DEFINED | 0x1106;
/// The extended public key as text.
pub const CKA_STRONGROOM_XPUB: u64 = CKA_VENDOR_DEFINED | 0x5352_0004;
/// See [`crate::ancestry`].
pub const CKA_STRONGROOM_ANCESTORS: u64 = CKA_VENDOR_DEFINED | 0x5352_0005;

/// Whether only extended keys have this attribute, and `key_type` is another.
pub(super) fn is_misplaced(kind: u64, key_type: Option<u64>) -> bool {
    key_type != Some(CKK_BIP32)
        && matches!(
            kind,
            CKA_BIP32_CHAIN_CODE
                ..=CKA_BIP32_PARENT_FINGERPRINT | CKA_STRONGROOM_XPUB | CKA_STRONGROOM_ANCESTORS
        )
}
