//! Files that `key generate-file` writes: public keys, and private keys by reference.
//!
//! A reference is a PKCS#8 private key that every TLS server can load: see [`KeyReference`]. No private
//! material ever comes here: the HSM does not give it.

use std::fs::{File, OpenOptions};
use std::io::Write as _;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;

use der::asn1::{AnyRef, BitStringRef, ObjectIdentifier, OctetStringRef, UintRef};
use der::{Decode as _, Encode as _, Sequence};
use pkcs8::{AlgorithmIdentifierRef, PrivateKeyInfoRef, SubjectPublicKeyInfoRef};
use strongroom_crypto::{Curve, Key};
use strongroom_pki::KeyReference;

use crate::error::{Error, Result};

const RSA: AlgorithmIdentifierRef<'_> = AlgorithmIdentifierRef {
    oid: ObjectIdentifier::new_unwrap("1.2.840.113549.1.1.1"),
    parameters: Some(AnyRef::NULL),
};
const EC: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.10045.2.1");

/// The public half of a key pair.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum PublicKeyParts {
    /// Big-endian modulus and public exponent.
    Rsa { modulus: Vec<u8>, exponent: Vec<u8> },
    /// An uncompressed point.
    Ec { curve: Curve, point: Vec<u8> },
    /// Another algorithm's SubjectPublicKeyInfo. Of these, only Ed25519 and ML-DSA have references.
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
    pub(crate) fn spki(&self) -> Option<Vec<u8>> {
        let (algorithm, key) = match self {
            Self::Rsa { modulus, exponent } => (RSA, integers(&[modulus, exponent])?),
            Self::Ec { curve, point } => (ec_algorithm(*curve)?, point.clone()),
            Self::Other(spki) => return Some(spki.clone()),
        };
        let subject_public_key = BitStringRef::from_bytes(&key).ok()?;
        SubjectPublicKeyInfoRef { algorithm, subject_public_key }.to_der().ok()
    }

    /// PKCS#8 that names the private key `handle` instead of holding one; `None` if there is no such form.
    pub(crate) fn reference(&self, handle: u64) -> Option<Vec<u8>> {
        KeyReference { handle, public_key: self.spki()? }.to_der()
    }

    /// How long the PKCS#8 form of the private key would be, in bytes: what CloudHSM shows as
    /// `key-length-bytes`. Exact for EC. An RSA key's own length varies by two bytes with its
    /// numbers' leading bits, which nobody outside the HSM knows: this is the middle.
    pub(crate) fn private_key_bytes(&self) -> Option<usize> {
        let (algorithm, key) = match self {
            Self::Rsa { modulus, exponent } => {
                let (whole, half) = (modulus.len(), modulus.len().div_ceil(2));
                let [low, high, d] = &[vec![0x7f; half], vec![0xff; half], vec![0x7f; whole]];
                // RSAPrivateKey (RFC 8017, A.1.2).
                (RSA, integers(&[&[0], modulus, exponent, d, high, high, low, low, high])?)
            }
            Self::Ec { curve, point } => {
                let scalar = vec![1; curve.field_bytes()];
                let key = EcPrivateKey {
                    version: 1,
                    scalar: OctetStringRef::new(&scalar).ok()?,
                    point: BitStringRef::from_bytes(point).ok()?,
                };
                (ec_algorithm(*curve)?, key.to_der().ok()?)
            }
            Self::Other(_) => return None,
        };
        let info = PrivateKeyInfoRef::new(algorithm, OctetStringRef::new(&key).ok()?);
        Some(info.to_der().ok()?.len())
    }
}

/// ECPrivateKey (RFC 5915, section 3) without the parameters, which are in the PKCS#8 algorithm.
#[derive(Sequence)]
struct EcPrivateKey<'a> {
    version: u8,
    scalar: &'a OctetStringRef,
    #[asn1(context_specific = "1", tag_mode = "EXPLICIT")]
    point: BitStringRef<'a>,
}

fn ec_algorithm(curve: Curve) -> Option<AlgorithmIdentifierRef<'static>> {
    let parameters = Some(AnyRef::from_der(curve.params()).ok()?);
    Some(AlgorithmIdentifierRef { oid: EC, parameters })
}

/// A SEQUENCE of big-endian unsigned numbers.
fn integers(numbers: &[&[u8]]) -> Option<Vec<u8>> {
    let numbers = numbers.iter().map(|number| UintRef::new(number));
    numbers.collect::<der::Result<Vec<_>>>().ok()?.to_der().ok()
}

/// Writes a key file. `mode` holds if the file is new.
pub(crate) fn write(path: &Path, text: &str, mode: u32) -> Result<()> {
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
