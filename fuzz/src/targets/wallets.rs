//! Derivation paths and extended public keys, as users write them.

use strongroom_crypto::bip32::{DerivationPath, decode_public, encode_public, find_public};

pub(super) fn path(data: &[u8]) -> bool {
    let Ok(path) = String::from_utf8_lossy(data).parse::<DerivationPath>() else { return false };
    assert!(path.steps.len() <= data.len());
    true
}

pub(super) fn path_seeds() -> Vec<Vec<u8>> {
    ["m", "m/44'/60'/0'/0/2147483647", "0h/1H/2’"].map(Vec::from).into()
}

/// An accepted key must be written as it was read.
pub(super) fn xpub(data: &[u8]) -> bool {
    let Ok((key, info, version)) = decode_public(data) else { return false };
    assert_eq!(
        encode_public(&key, &info, version).as_deref(),
        find_public(&String::from_utf8_lossy(data)).ok()
    );
    true
}

/// BIP-32's first test vector.
pub(super) fn xpub_seeds() -> Vec<Vec<u8>> {
    let key = "xpub661MyMwAqRbcFtXgS5sYJABqqG9YLmC4Q1Rdap9gSE8NqtwybGhePY2gZ29ESFjqJoCu1Rupje8YtGqsefD265TMg7usUDFdp6W1EGMcet8";
    vec![key.into(), format!("wpkh([3442193e/84h/0h/0h]{key}/<0;1>/*)").into()]
}
