//! Turns passwords into keys, and limits the work that a file can demand for that.

use md5::Md5;
use pkcs12::kdf::{Pkcs12KeyType, derive_key};
use sha1::Sha1;
use sha2::{Sha224, Sha256, Sha384, Sha512, Sha512_224, Sha512_256};
use sha3::{Sha3_224, Sha3_256, Sha3_384, Sha3_512};
use strongroom_crypto::{Hash, Hasher, SecretBytes, key_file};
use zeroize::Zeroizing;

use super::ber::{BerElement, DAMAGED, INTEGER, SEQUENCE};
use super::unsupported_algorithm;
use crate::{Error, Result};

const PBKDF2: &str = "1.2.840.113549.1.5.12";
const SCRYPT: &str = "1.3.6.1.4.1.11591.4.11";
/// For one derivation. NSS writes 600,000.
const ITERATIONS_MAX: u64 = 10_000_000;
/// For all derivations of a file. Java spends 10,000 on each key.
pub(super) const FILE_ITERATIONS_MAX: u64 = 50_000_000;
/// OpenSSL's default needs 16 MiB.
const SCRYPT_BYTES_MAX: u64 = 256 << 20;
/// ssh-keygen's default is 16 or 24.
const BCRYPT_ROUNDS_MAX: u64 = 2_000;

/// Each hash with the object identifiers of itself and of its HMAC.
const HASHES: [(Hash, &str, &str); 12] = [
    (Hash::Md5, "1.2.840.113549.2.5", "1.2.840.113549.2.6"),
    (Hash::Sha1, "1.3.14.3.2.26", "1.2.840.113549.2.7"),
    (Hash::Sha224, "2.16.840.1.101.3.4.2.4", "1.2.840.113549.2.8"),
    (Hash::Sha256, "2.16.840.1.101.3.4.2.1", "1.2.840.113549.2.9"),
    (Hash::Sha384, "2.16.840.1.101.3.4.2.2", "1.2.840.113549.2.10"),
    (Hash::Sha512, "2.16.840.1.101.3.4.2.3", "1.2.840.113549.2.11"),
    (Hash::Sha512_224, "2.16.840.1.101.3.4.2.5", "1.2.840.113549.2.12"),
    (Hash::Sha512_256, "2.16.840.1.101.3.4.2.6", "1.2.840.113549.2.13"),
    (Hash::Sha3_224, "2.16.840.1.101.3.4.2.7", "2.16.840.1.101.3.4.2.13"),
    (Hash::Sha3_256, "2.16.840.1.101.3.4.2.8", "2.16.840.1.101.3.4.2.14"),
    (Hash::Sha3_384, "2.16.840.1.101.3.4.2.9", "2.16.840.1.101.3.4.2.15"),
    (Hash::Sha3_512, "2.16.840.1.101.3.4.2.10", "2.16.840.1.101.3.4.2.16"),
];

/// The hash iterations that a file may still demand of each password.
pub(super) struct WorkBudget(pub(super) u64);

impl WorkBudget {
    /// Reads an iteration count, and spends it.
    pub(super) fn iterations(&mut self, count: BerElement<'_>) -> Result<u32> {
        let count = count.number()?;
        self.spend(count, ITERATIONS_MAX, "iterations")?;
        Ok(count as u32)
    }

    pub(super) fn bcrypt_rounds(&mut self, rounds: u32) -> Result<()> {
        self.spend(rounds.into(), BCRYPT_ROUNDS_MAX, "bcrypt rounds")
    }

    fn scrypt(&mut self, [n, r, p]: [u64; 3]) -> Result<()> {
        let bytes = n.max(p).saturating_mul(r).saturating_mul(128);
        check_limit(bytes, SCRYPT_BYTES_MAX, "bytes of scrypt memory")?;
        self.spend(n.saturating_mul(r).saturating_mul(p), ITERATIONS_MAX, "scrypt steps")
    }

    /// Any derivation at its own limit counts as much as [`ITERATIONS_MAX`].
    fn spend(&mut self, amount: u64, max: u64, unit: &str) -> Result<()> {
        if amount == 0 {
            return Err(DAMAGED.into());
        }
        check_limit(amount, max, unit)?;
        self.0 = self.0.checked_sub(amount * (ITERATIONS_MAX / max)).ok_or_else(|| {
            Error::Protection(format!(
                "more than the importer's limit of {FILE_ITERATIONS_MAX} iterations in all"
            ))
        })?;
        Ok(())
    }
}

fn check_limit(amount: u64, max: u64, unit: &str) -> Result<()> {
    if amount > max {
        return Err(Error::Protection(format!(
            "{amount} {unit}, above the importer's limit of {max}"
        )));
    }
    Ok(())
}

/// The key derivation of PBES2 or PBMAC1 (RFC 8018, RFC 7914).
pub(super) struct Pkcs5Kdf<'a> {
    function: KdfFunction,
    salt: &'a [u8],
    pub(super) key_bytes: Option<usize>,
}

enum KdfFunction {
    Pbkdf2 { hash: Hash, iterations: u32 },
    Scrypt { costs: [u64; 3] },
}

impl<'a> Pkcs5Kdf<'a> {
    pub(super) fn parse(algorithm: BerElement<'a>, budget: &mut WorkBudget) -> Result<Self> {
        let identifier = algorithm.identifier()?;
        if ![PBKDF2, SCRYPT].contains(&identifier.as_str()) {
            return Err(unsupported_algorithm(&identifier));
        }
        let fields = algorithm.child(1)?.children()?;
        let (function, salt, optional) = match (identifier.as_str(), &fields[..]) {
            (PBKDF2, [salt, count, optional @ ..]) => {
                let prf = optional.iter().find(|field| field.tag == SEQUENCE);
                let hash = prf.map_or(Ok(Hash::Sha1), |&prf| hash_of(prf))?;
                (
                    KdfFunction::Pbkdf2 { hash, iterations: budget.iterations(*count)? },
                    salt,
                    optional,
                )
            }
            (SCRYPT, [salt, n, r, p, optional @ ..]) => {
                let costs = [n.number()?, r.number()?, p.number()?];
                budget.scrypt(costs)?;
                (KdfFunction::Scrypt { costs }, salt, optional)
            }
            _ => return Err(DAMAGED.into()),
        };
        let length = optional.iter().find(|field| field.tag == INTEGER);
        let key_bytes = length.map(|field| field.number()).transpose()?.map(|bytes| bytes as usize);
        Ok(Self { function, salt: salt.content, key_bytes })
    }

    pub(super) fn derive(&self, password: &[u8], length: usize) -> Result<SecretBytes> {
        let key = match self.function {
            KdfFunction::Pbkdf2 { hash, iterations } => {
                strongroom_crypto::pbkdf2(hash, password, self.salt, iterations, length)
            }
            KdfFunction::Scrypt { costs } => key_file::scrypt(password, self.salt, costs, length),
        };
        Ok(key.map_err(|_| DAMAGED)?)
    }
}

/// The key derivation of RFC 7292, appendix B.2.
pub(super) struct Pkcs12Kdf<'a> {
    pub(super) hash: Hash,
    pub(super) salt: &'a [u8],
    pub(super) iterations: u32,
}

impl Pkcs12Kdf<'_> {
    /// `password` is one of [`pkcs12_encodings`].
    pub(super) fn derive(
        &self,
        password: &[u8],
        purpose: Pkcs12KeyType,
        length: usize,
    ) -> Result<SecretBytes> {
        let derive = match self.hash {
            Hash::Md5 => derive_key::<Md5>,
            Hash::Sha1 => derive_key::<Sha1>,
            Hash::Sha224 => derive_key::<Sha224>,
            Hash::Sha256 => derive_key::<Sha256>,
            Hash::Sha384 => derive_key::<Sha384>,
            Hash::Sha512 => derive_key::<Sha512>,
            Hash::Sha512_224 => derive_key::<Sha512_224>,
            Hash::Sha512_256 => derive_key::<Sha512_256>,
            Hash::Sha3_224 => derive_key::<Sha3_224>,
            Hash::Sha3_256 => derive_key::<Sha3_256>,
            Hash::Sha3_384 => derive_key::<Sha3_384>,
            Hash::Sha3_512 => derive_key::<Sha3_512>,
        };
        let key = derive(password, self.salt, purpose, self.iterations.cast_signed(), length);
        Ok(key.map_err(|_| DAMAGED)?.into())
    }
}

/// The bytes that tools make of a password for [`Pkcs12Kdf`], the standard's form first.
pub(super) fn pkcs12_encodings(password: &[u8]) -> Vec<Zeroizing<Vec<u8>>> {
    let terminated = Zeroizing::new([password, &[0]].concat());
    let mut encodings = vec![utf16(&terminated)];
    if password.is_empty() {
        // GnuTLS's --null-password and .NET leave the terminator out.
        encodings.push(Zeroizing::default());
    } else if !password.is_ascii() {
        // OpenSSL before 1.1.0 took each byte for a character.
        encodings.push(Zeroizing::new(terminated.iter().flat_map(|&byte| [0, byte]).collect()));
    }
    encodings
}

/// Big-endian. The conversion of the crate `pkcs12` refuses surrogate pairs, which OpenSSL and Java accept.
pub(super) fn utf16(password: &[u8]) -> Zeroizing<Vec<u8>> {
    let text = Zeroizing::new(String::from_utf8_lossy(password).into_owned());
    let mut utf16 = Zeroizing::new(Vec::with_capacity(2 * text.len()));
    utf16.extend(text.encode_utf16().flat_map(u16::to_be_bytes));
    utf16
}

/// The hash that an AlgorithmIdentifier names, directly or by its HMAC.
pub(super) fn hash_of(algorithm: BerElement<'_>) -> Result<Hash> {
    let wanted = algorithm.identifier()?;
    let row = HASHES.iter().find(|(_, plain, hmac)| *plain == wanted || *hmac == wanted);
    row.map(|(hash, ..)| *hash).ok_or_else(|| unsupported_algorithm(&wanted))
}

/// The hash of the parts, one after the other.
pub(super) fn digest(hash: Hash, parts: &[&[u8]]) -> SecretBytes {
    let mut hasher = Hasher::new(hash);
    parts.iter().for_each(|part| hasher.update(part));
    hasher.finish().into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_derivation_and_their_sum_are_limited() {
        let mut budget = WorkBudget(FILE_ITERATIONS_MAX);
        let count = |der: &'static [u8]| BerElement::parse(der).unwrap();
        assert!(budget.iterations(count(b"\x02\x04\x00\x98\x96\x81")).is_err());
        assert!(budget.iterations(count(b"\x02\x01\x00")).is_err());
        assert!(budget.bcrypt_rounds(2_001).is_err());
        for costs in [[1 << 19, 8, 1], [2, 1, 1 << 22], [1 << 14, 8, 100], [u64::MAX; 3]] {
            assert!(budget.scrypt(costs).is_err(), "{costs:?}");
        }
        for _ in 0..4 {
            assert_eq!(budget.iterations(count(b"\x02\x04\x00\x98\x96\x80")).unwrap(), 10_000_000);
        }
        budget.bcrypt_rounds(2_000).unwrap();
        assert!(budget.scrypt([2, 1, 1]).unwrap_err().to_string().contains("in all"));
    }
}
