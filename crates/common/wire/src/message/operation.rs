//! Cryptographic operations, each in one shot.

use prost::Message;

use super::{Mechanism, Template, secret_messages};

/// Random bytes.
#[derive(PartialEq, Message)]
pub struct Random {
    /// The number of bytes.
    #[prost(uint32, tag = "1")]
    pub bytes: u32,
}

/// C_Sign.
#[derive(PartialEq, Message)]
#[prost(skip_debug)]
pub struct Sign {
    /// The key.
    #[prost(uint64, tag = "1")]
    pub handle: u64,
    /// The mechanism.
    #[prost(message, optional, tag = "2")]
    pub mechanism: Option<Mechanism>,
    /// The data, or its digest if `prehashed`.
    #[prost(bytes = "vec", tag = "3")]
    pub data: Vec<u8>,
    /// Whether the client has hashed already (a mechanism with a hash of its own, RSA and ECDSA).
    #[prost(bool, tag = "4")]
    pub prehashed: bool,
}

/// C_Verify.
#[derive(PartialEq, Message)]
#[prost(skip_debug)]
pub struct Verify {
    /// The key.
    #[prost(uint64, tag = "1")]
    pub handle: u64,
    /// The mechanism.
    #[prost(message, optional, tag = "2")]
    pub mechanism: Option<Mechanism>,
    /// The data, or its digest if `prehashed`.
    #[prost(bytes = "vec", tag = "3")]
    pub data: Vec<u8>,
    /// Whether the client has hashed already.
    #[prost(bool, tag = "4")]
    pub prehashed: bool,
    /// The signature.
    #[prost(bytes = "vec", tag = "5")]
    pub signature: Vec<u8>,
}

/// C_SignRecover: a signature from which the data can be recovered. Answered as [`Sign`].
#[derive(PartialEq, Message)]
#[prost(skip_debug)]
pub struct SignRecover {
    /// The key.
    #[prost(uint64, tag = "1")]
    pub handle: u64,
    /// The mechanism.
    #[prost(message, optional, tag = "2")]
    pub mechanism: Option<Mechanism>,
    /// The data.
    #[prost(bytes = "vec", tag = "3")]
    pub data: Vec<u8>,
}

/// C_VerifyRecover: returns the signed data as [`Data`].
#[derive(PartialEq, Message)]
#[prost(skip_debug)]
pub struct VerifyRecover {
    /// The key.
    #[prost(uint64, tag = "1")]
    pub handle: u64,
    /// The mechanism.
    #[prost(message, optional, tag = "2")]
    pub mechanism: Option<Mechanism>,
    /// The signature.
    #[prost(bytes = "vec", tag = "3")]
    pub signature: Vec<u8>,
}

/// A part of a MAC whose data is longer than one request. Between two parts the client keeps its state, sealed by the
/// HSM, so that another HSM can continue.
#[derive(PartialEq, Message)]
#[prost(skip_debug)]
pub struct MacPart {
    /// The key.
    #[prost(uint64, tag = "1")]
    pub handle: u64,
    /// The mechanism.
    #[prost(message, optional, tag = "2")]
    pub mechanism: Option<Mechanism>,
    /// The previous part's state; empty for the first.
    #[prost(bytes = "vec", tag = "3")]
    pub state: Vec<u8>,
    /// The part's data: whole blocks of 128 bytes, but for the last.
    #[prost(bytes = "vec", tag = "4")]
    pub data: Vec<u8>,
    /// Whether it is the last.
    #[prost(bool, tag = "5")]
    pub last: bool,
    /// Whether the MAC is checked (CKA_VERIFY) and not made (CKA_SIGN).
    #[prost(bool, tag = "6")]
    pub verify: bool,
    /// The MAC to verify with the last part.
    #[prost(bytes = "vec", tag = "7")]
    pub signature: Vec<u8>,
}

/// C_Encrypt, in one shot.
#[derive(PartialEq, Message)]
#[prost(skip_debug)]
pub struct Encrypt {
    /// The key.
    #[prost(uint64, tag = "1")]
    pub handle: u64,
    /// The mechanism.
    #[prost(message, optional, tag = "2")]
    pub mechanism: Option<Mechanism>,
    /// Plaintext; wiped when dropped.
    #[prost(bytes = "vec", tag = "3")]
    pub data: Vec<u8>,
}

/// Answer to [`Encrypt`].
#[derive(PartialEq, Message)]
pub struct EncryptedReply {
    /// Ciphertext (with GCM, then the tag).
    #[prost(bytes = "vec", tag = "1")]
    pub data: Vec<u8>,
    /// The IV that the HSM made, else empty.
    #[prost(bytes = "vec", tag = "2")]
    pub iv: Vec<u8>,
}

/// C_Decrypt, in one shot.
#[derive(PartialEq, Message)]
pub struct Decrypt {
    /// The key.
    #[prost(uint64, tag = "1")]
    pub handle: u64,
    /// The mechanism.
    #[prost(message, optional, tag = "2")]
    pub mechanism: Option<Mechanism>,
    /// Ciphertext.
    #[prost(bytes = "vec", tag = "3")]
    pub data: Vec<u8>,
}

/// C_WrapKey.
#[derive(Clone, PartialEq, Message)]
pub struct WrapKey {
    /// The wrapping key.
    #[prost(uint64, tag = "1")]
    pub wrapping_handle: u64,
    /// The mechanism.
    #[prost(message, optional, tag = "2")]
    pub mechanism: Option<Mechanism>,
    /// The key to wrap.
    #[prost(uint64, tag = "3")]
    pub handle: u64,
}

/// C_UnwrapKey.
#[derive(PartialEq, Message)]
pub struct UnwrapKey {
    /// The unwrapping key.
    #[prost(uint64, tag = "1")]
    pub wrapping_handle: u64,
    /// The mechanism.
    #[prost(message, optional, tag = "2")]
    pub mechanism: Option<Mechanism>,
    /// The wrapped key.
    #[prost(bytes = "vec", tag = "3")]
    pub wrapped: Vec<u8>,
    /// The new key's template.
    #[prost(message, optional, tag = "4")]
    pub template: Option<Template>,
}

/// C_DeriveKey.
#[derive(PartialEq, Message)]
pub struct DeriveKey {
    /// The base key.
    #[prost(uint64, tag = "1")]
    pub handle: u64,
    /// The mechanism.
    #[prost(message, optional, tag = "2")]
    pub mechanism: Option<Mechanism>,
    /// The new key's template.
    #[prost(message, optional, tag = "3")]
    pub template: Option<Template>,
}

/// C_DeriveKey by BIP-32 or SLIP-10. If the base key is public, the answer's private handle is 0.
#[derive(PartialEq, Message)]
pub struct DeriveKeyPair {
    /// The seed, or an extended key.
    #[prost(uint64, tag = "1")]
    pub handle: u64,
    /// CKM_BIP32_MASTER_DERIVE or CKM_BIP32_CHILD_DERIVE.
    #[prost(uint64, tag = "2")]
    pub mechanism: u64,
    /// The steps from the extended key, or from the seed's master key. Bit 31 means hardened.
    #[prost(uint32, repeated, tag = "3")]
    pub path: Vec<u32>,
    /// The path began with `m`, so an extended key must be a master key.
    #[prost(bool, tag = "4")]
    pub is_absolute: bool,
    /// The public key's template.
    #[prost(message, optional, tag = "5")]
    pub public_template: Option<Template>,
    /// The private key's template.
    #[prost(message, optional, tag = "6")]
    pub private_template: Option<Template>,
}

/// C_EncapsulateKey.
#[derive(PartialEq, Message)]
pub struct EncapsulateKey {
    /// The public key.
    #[prost(uint64, tag = "1")]
    pub handle: u64,
    /// The mechanism.
    #[prost(message, optional, tag = "2")]
    pub mechanism: Option<Mechanism>,
    /// The new key's template.
    #[prost(message, optional, tag = "3")]
    pub template: Option<Template>,
}

/// Answer to [`EncapsulateKey`].
#[derive(PartialEq, Message)]
pub struct EncapsulatedReply {
    /// The new key's handle.
    #[prost(uint64, tag = "1")]
    pub handle: u64,
    /// The ciphertext from which the private key's holder gets the same key.
    #[prost(bytes = "vec", tag = "2")]
    pub ciphertext: Vec<u8>,
}

/// C_DecapsulateKey.
#[derive(PartialEq, Message)]
pub struct DecapsulateKey {
    /// The private key.
    #[prost(uint64, tag = "1")]
    pub handle: u64,
    /// The mechanism.
    #[prost(message, optional, tag = "2")]
    pub mechanism: Option<Mechanism>,
    /// The other side's ciphertext.
    #[prost(bytes = "vec", tag = "3")]
    pub ciphertext: Vec<u8>,
    /// The new key's template.
    #[prost(message, optional, tag = "4")]
    pub template: Option<Template>,
}

/// Bytes.
#[derive(PartialEq, Message)]
#[prost(skip_debug)]
pub struct Data {
    /// Wiped when dropped.
    #[prost(bytes = "vec", tag = "1")]
    pub data: Vec<u8>,
}

/// C_GetMechanismList and C_GetMechanismInfo.
#[derive(PartialEq, Message)]
pub struct ListMechanisms {}

/// One mechanism that the HSM offers.
#[derive(PartialEq, Message)]
pub struct MechanismReply {
    /// CKM_ number.
    #[prost(uint64, tag = "1")]
    pub kind: u64,
    /// CK_MECHANISM_INFO.ulMinKeySize.
    #[prost(uint64, tag = "2")]
    pub min_key_size: u64,
    /// CK_MECHANISM_INFO.ulMaxKeySize.
    #[prost(uint64, tag = "3")]
    pub max_key_size: u64,
    /// CK_MECHANISM_INFO.flags.
    #[prost(uint64, tag = "4")]
    pub flags: u64,
}

/// Answer to [`ListMechanisms`].
#[derive(PartialEq, Message)]
pub struct MechanismsReply {
    /// In the table's order.
    #[prost(message, repeated, tag = "1")]
    pub mechanisms: Vec<MechanismReply>,
}

secret_messages! {
    Sign: data;
    Verify: data;
    SignRecover: data;
    VerifyRecover: signature;
    MacPart: data;
    Encrypt: data;
    Data: data;
}
