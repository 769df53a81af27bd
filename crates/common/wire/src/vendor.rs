//! AWS CloudHSM's own PKCS#11 constants, as its public header names them, and ours.

use cryptoki_sys::{CK_ATTRIBUTE_TYPE, CK_MECHANISM_TYPE, CK_ULONG};

const VENDOR: CK_ULONG = 0x8000_0000;

/// AES-GCM with the HSM's IV in front of the output.
pub const CKM_CLOUDHSM_AES_GCM: CK_MECHANISM_TYPE = VENDOR | 0x1087;
/// RFC 3394 key wrap.
pub const CKM_CLOUDHSM_AES_KEY_WRAP_NO_PAD: CK_MECHANISM_TYPE = VENDOR | 0x2109;
/// Key wrap after PKCS#5 padding to 8-byte blocks.
pub const CKM_CLOUDHSM_AES_KEY_WRAP_PKCS5_PAD: CK_MECHANISM_TYPE = VENDOR | 0x210A;
/// RFC 5649 key wrap with padding.
pub const CKM_CLOUDHSM_AES_KEY_WRAP_ZERO_PAD: CK_MECHANISM_TYPE = VENDOR | 0x216F;
/// SP 800-108's counter mode, with numbers of its own for the parts of its parameter.
pub const CKM_CLOUDHSM_SP800_108_COUNTER_KDF: CK_MECHANISM_TYPE = VENDOR | 1;

/// Ours: the name of the user who owns the object, in UTF-8. Read only, and in no template: for tools that show a key's
/// owner.
pub const CKA_STRONGROOM_OWNER: CK_ATTRIBUTE_TYPE = VENDOR | 0x5352_0001;
/// Ours: a key's version (CK_ULONG, from 1). Read only. In a search it finds just this version, and with an empty value
/// all of them; a search without it finds the newest.
pub const CKA_STRONGROOM_VERSION: CK_ATTRIBUTE_TYPE = VENDOR | 0x5352_0002;
/// Ours, for searches alone: keys with a tag, `NAME=VALUE`, or `NAME` whatever its value.
pub const CKA_STRONGROOM_TAG: CK_ATTRIBUTE_TYPE = VENDOR | 0x5352_0003;

/// Ours: a CKK_BIP32 public key as text, `xpub…`. C_CreateObject takes it in place of the key's parts.
pub const CKA_STRONGROOM_XPUB: CK_ATTRIBUTE_TYPE = VENDOR | 0x5352_0004;
/// CKA_VALUE even of a sensitive key, which the module needs for SoftHSM2's C_DigestKey. Only personality `softhsm2` has
/// it, whose clients can read the token's file anyway. The module never shows it to a program.
pub const CKA_STRONGROOM_DIGEST_INPUT: CK_ATTRIBUTE_TYPE = VENDOR | 0x5352_0006;
/// Thales Luna's: the first four bytes of an extended key's serialisation.
pub const CKA_BIP32_VERSION_BYTES: CK_ATTRIBUTE_TYPE = VENDOR | 0x1101;
/// Thales Luna's: the last step of an extended key's path (CK_ULONG).
pub const CKA_BIP32_CHILD_INDEX: CK_ATTRIBUTE_TYPE = VENDOR | 0x1102;
/// Thales Luna's: the length of an extended key's path (CK_ULONG).
pub const CKA_BIP32_CHILD_DEPTH: CK_ATTRIBUTE_TYPE = VENDOR | 0x1103;

/// Ours: a record that a request names as its condition has changed.
pub const CKR_STRONGROOM_RECORD_CHANGED: u64 = 0xd352_0001;
