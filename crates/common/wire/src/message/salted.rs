//! AES-256-GCM with a separate key for each message (docs/spec/kms.md).

use prost::Message;

use super::{GenerateKeyPair, secret_messages};

/// Encrypts `data`, or a secret that the HSM makes. It counts as a use by `CKM_AES_GCM`.
#[derive(PartialEq, Message)]
#[prost(skip_debug)]
pub struct SaltedEncrypt {
    /// An AES-256 key.
    #[prost(uint64, tag = "1")]
    pub handle: u64,
    /// Associated data. The HSM appends the salt.
    #[prost(bytes = "vec", tag = "2")]
    pub aad: Vec<u8>,
    /// The plaintext.
    #[prost(bytes = "vec", tag = "3")]
    pub data: Vec<u8>,
    /// If not 0, the plaintext is this many random bytes.
    #[prost(uint32, tag = "4")]
    pub random_bytes: u32,
    /// If present, the plaintext is the PKCS#8 of a new private key. The HSM keeps no object of it.
    #[prost(message, optional, tag = "5")]
    pub pair: Option<GenerateKeyPair>,
    /// Whether the answer carries the plaintext too.
    #[prost(bool, tag = "6")]
    pub reveal: bool,
}

/// Answer to [`SaltedEncrypt`].
#[derive(PartialEq, Message)]
#[prost(skip_debug)]
pub struct SaltedReply {
    /// Salt (16 bytes), nonce (12), ciphertext, tag (16).
    #[prost(bytes = "vec", tag = "1")]
    pub ciphertext: Vec<u8>,
    /// If the request asked for it.
    #[prost(bytes = "vec", tag = "2")]
    pub plaintext: Vec<u8>,
    /// A new pair's SubjectPublicKeyInfo.
    #[prost(bytes = "vec", tag = "3")]
    pub public_key: Vec<u8>,
}

/// Decrypts the result of [`SaltedEncrypt`].
#[derive(Clone, PartialEq, Message)]
pub struct SaltedDecrypt {
    /// The same key.
    #[prost(uint64, tag = "1")]
    pub handle: u64,
    /// The same associated data.
    #[prost(bytes = "vec", tag = "2")]
    pub aad: Vec<u8>,
    /// As in [`SaltedReply`].
    #[prost(bytes = "vec", tag = "3")]
    pub ciphertext: Vec<u8>,
}

secret_messages! {
    SaltedEncrypt: data;
    SaltedReply: plaintext;
}
