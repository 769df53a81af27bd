//! Extended public keys as text: `xpub…`, in Base58Check.

use super::{NodeInfo, TreeCurve, find_public, serialised_point};
use crate::{Curve, Hash, Key};

const PAYLOAD_BYTES: usize = 78;
const CHECKSUM_BYTES: usize = 4;
/// Decoding takes quadratic time.
const TEXT_BYTES_MAX: usize = 112;

/// The first four bytes of the two halves' serialisations.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct VersionBytes {
    /// Of the public key.
    pub public: [u8; 4],
    /// Of the private key.
    pub private: [u8; 4],
}

impl VersionBytes {
    /// xpub, tpub (BIP-32), ypub, upub (BIP-49), zpub, vpub (BIP-84).
    const KNOWN: [Self; 6] = [
        Self::new(0x0488_b21e, 0x0488_ade4),
        Self::new(0x0435_87cf, 0x0435_8394),
        Self::new(0x049d_7cb2, 0x049d_7878),
        Self::new(0x044a_5262, 0x044a_4e28),
        Self::new(0x04b2_4746, 0x04b2_430c),
        Self::new(0x045f_1cf6, 0x045f_18bc),
    ];
    /// Bitcoin's main network: xpub and xprv.
    pub const MAIN: Self = Self::KNOWN[0];
    /// Its test networks: tpub and tprv.
    pub const TEST: Self = Self::KNOWN[1];

    const fn new(public: u32, private: u32) -> Self {
        Self { public: public.to_be_bytes(), private: private.to_be_bytes() }
    }

    /// The known pair that has this half.
    pub fn containing(half: &[u8]) -> Option<Self> {
        Self::KNOWN.into_iter().find(|pair| pair.public == half || pair.private == half)
    }
}

/// The extended public key of a key on secp256k1.
pub fn encode_public(key: &Key, info: &NodeInfo, version: [u8; 4]) -> Option<String> {
    let point =
        serialised_point(key).filter(|_| TreeCurve::of(key) == Some(TreeCurve::Secp256k1))?;
    let NodeInfo { chain_code, depth, index, parent_fingerprint } = info;
    let mut bytes =
        [&version[..], &[*depth], parent_fingerprint, &index.to_be_bytes(), chain_code, &point]
            .concat();
    bytes.extend(checksum(&bytes));
    Some(bs58::encode(bytes).into_string())
}

/// The key, position and version of the extended public key in a text. The error says what is wrong with it.
pub fn decode_public(text: &[u8]) -> Result<(Key, NodeInfo, [u8; 4]), &'static str> {
    let text = String::from_utf8_lossy(text);
    let text = find_public(&text)?;
    if text.starts_with(['Y', 'Z', 'U', 'V']) {
        return Err(
            "it has a prefix for multisig wallets (SLIP-132): have the wallet show the key as an xpub",
        );
    }
    if text.contains(['0', 'O', 'I', 'l']) {
        return Err("it has a 0, O, I or l, which Base58 does not use, so it was mistyped");
    }
    let bytes =
        (text.len() <= TEXT_BYTES_MAX).then(|| bs58::decode(text).into_vec().ok()).flatten();
    let bytes = bytes
        .filter(|bytes| bytes.len() == PAYLOAD_BYTES + CHECKSUM_BYTES)
        .ok_or("it does not have 111 characters: copy the whole key, on one line")?;
    let (payload, sum) = bytes.split_at(PAYLOAD_BYTES);
    if checksum(payload) != sum {
        return Err("its checksum is wrong, so it was mistyped");
    }
    let version = array(payload, 0);
    if VersionBytes::containing(&version).is_none_or(|pair| pair.public != version) {
        return Err("it does not begin with xpub, ypub, zpub, tpub, upub or vpub");
    }
    let info = NodeInfo {
        depth: payload[4],
        parent_fingerprint: array(payload, 5),
        index: u32::from_be_bytes(array(payload, 9)),
        chain_code: array(payload, 13),
    };
    if !info.is_consistent() {
        return Err("it has depth 0, but also a parent or an index");
    }
    let key = Key::from_ec_public(Curve::Secp256k1, &payload[45..])
        .map_err(|_| "its point is not on secp256k1")?;
    Ok((key, info, version))
}

fn checksum(payload: &[u8]) -> [u8; CHECKSUM_BYTES] {
    array(&Hash::Sha256.digest(&Hash::Sha256.digest(payload)), 0)
}

fn array<const N: usize>(bytes: &[u8], at: usize) -> [u8; N] {
    std::array::from_fn(|offset| bytes[at + offset])
}
