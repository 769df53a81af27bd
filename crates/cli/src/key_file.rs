//! Files that `key generate-file` writes: public keys, and private keys by reference.
//!
//! A reference is a PKCS#8 private key that every TLS server can load: see [`KeyReference`]. No private
//! material ever comes here: the HSM does not give it.

use std::fs::{File, OpenOptions};
use std::io::Write as _;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;

use strongroom_crypto::{Curve, Key};
use strongroom_pki::KeyReference;

use crate::der;
use crate::error::Error;

/// 1.2.840.113549.1.1.1
const OID_RSA: &[u8] = &[0x06, 0x09, 0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 0x01, 0x01, 0x01];
/// 1.2.840.10045.2.1
const OID_EC: &[u8] = &[0x06, 0x07, 0x2a, 0x86, 0x48, 0xce, 0x3d, 0x02, 0x01];

/// The public half of a key pair.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum PublicKeyParts {
    /// Big-endian modulus and public exponent.
    Rsa { modulus: Vec<u8>, exponent: Vec<u8> },
    /// An uncompressed point.
    Ec { curve: Curve, point: Vec<u8> },
    /// Another algorithm's SubjectPublicKeyInfo. Of these, only Ed25519 has references.
    Other(Vec<u8>),
}

impl PublicKeyParts {
    /// The public half of a SubjectPublicKeyInfo in DER.
    pub(crate) fn from_spki(spki: &[u8]) -> Option<Self> {
        let key = Key::from_spki(spki).ok()?;
        Some(match &key {
            Key::RsaPublic(_) => {
                Self::Rsa { modulus: key.rsa_modulus()?, exponent: key.rsa_public_exponent()? }
            }
            Key::EcPublic(ec) => Self::Ec { curve: ec.curve(), point: key.ec_point()? },
            _ => Self::Other(spki.to_vec()),
        })
    }

    /// SubjectPublicKeyInfo (RFC 5280, section 4.1) in DER.
    pub(crate) fn spki(&self) -> Vec<u8> {
        match self {
            Self::Rsa { modulus, exponent } => {
                let key = der::sequence(&[&der::integer(modulus), &der::integer(exponent)]);
                der::sequence(&[&rsa_algorithm(), &der::bit_string(&key)])
            }
            Self::Ec { curve, point } => {
                der::sequence(&[&ec_algorithm(*curve), &der::bit_string(point)])
            }
            Self::Other(spki) => spki.clone(),
        }
    }

    /// PKCS#8 that names the private key `handle` instead of holding one; `None` if there is no such form.
    pub(crate) fn reference(&self, handle: u64) -> Option<Vec<u8>> {
        KeyReference { handle, public_key: self.spki() }.to_der()
    }

    /// How long the PKCS#8 form of the private key would be, in bytes: what CloudHSM shows as
    /// `key-length-bytes`. Exact for EC. An RSA key's own length varies by two bytes with its
    /// numbers' leading bits, which nobody outside the HSM knows: this is the middle.
    pub(crate) fn private_key_bytes(&self) -> Option<usize> {
        let info = match self {
            Self::Rsa { modulus, exponent } => {
                let (whole, half) = (modulus.len(), modulus.len().div_ceil(2));
                let [low, high, d] = [vec![0x7f; half], vec![0xff; half], vec![0x7f; whole]];
                let key = rsa_private_key(modulus, exponent, &d, [&high, &high, &low, &low, &high]);
                private_key_info(&rsa_algorithm(), &key)
            }
            Self::Ec { curve, point } => {
                let key = ec_private_key(&vec![1; curve.field_bytes()], point);
                private_key_info(&ec_algorithm(*curve), &key)
            }
            Self::Other(_) => return None,
        };
        Some(info.len())
    }
}

fn rsa_algorithm() -> Vec<u8> {
    der::sequence(&[OID_RSA, der::NULL])
}

fn ec_algorithm(curve: Curve) -> Vec<u8> {
    der::sequence(&[OID_EC, curve.params()])
}

fn private_key_info(algorithm: &[u8], key: &[u8]) -> Vec<u8> {
    der::sequence(&[&der::integer(&[]), algorithm, &der::octet_string(key)])
}

/// RSAPrivateKey (RFC 8017, A.1.2). `rest`: prime1, prime2, exponent1, exponent2, coefficient.
fn rsa_private_key(modulus: &[u8], exponent: &[u8], d: &[u8], rest: [&[u8]; 5]) -> Vec<u8> {
    let [p, q, dp, dq, qinv] = rest.map(der::integer);
    let [n, e, d] = [modulus, exponent, d].map(der::integer);
    der::sequence(&[&der::integer(&[]), &n, &e, &d, &p, &q, &dp, &dq, &qinv])
}

/// ECPrivateKey (RFC 5915, section 3) without the parameters, which are in the PKCS#8 algorithm.
fn ec_private_key(scalar: &[u8], point: &[u8]) -> Vec<u8> {
    der::sequence(&[
        &der::integer(&[1]),
        &der::octet_string(scalar),
        &der::tagged(1, &der::bit_string(point)),
    ])
}

/// Writes a key file. `mode` holds if the file is new.
pub(crate) fn write(path: &Path, text: &str, mode: u32) -> Result<(), Error> {
    create(path, mode)
        .and_then(|mut file| file.write_all(text.as_bytes()))
        .map_err(Error::file(path))
}

/// A file to be written, empty. `mode` holds if it is new.
pub(crate) fn create(path: &Path, mode: u32) -> std::io::Result<File> {
    OpenOptions::new().write(true).create(true).truncate(true).mode(mode).open(path)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn key_lengths_are_the_ones_that_cloudhsm_shows() {
        // RSA-2048: the published samples have 1216 to 1219.
        let rsa = PublicKeyParts::Rsa { modulus: vec![0xdf; 256], exponent: vec![1, 0, 1] };
        assert_eq!(rsa.private_key_bytes(), Some(1217));
        // P-256 by the same rule that gives P-224's published 122.
        let ec = PublicKeyParts::Ec { curve: Curve::P256, point: vec![4; 65] };
        assert_eq!(ec.private_key_bytes(), Some(138));
    }
}
