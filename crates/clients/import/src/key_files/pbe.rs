//! Password-based encryption: PKCS#5 (RFC 8018), PKCS#12's own schemes (RFC 7292), Java's two, and OpenSSL's for PEM.
//!
//! aws-lc's PKCS#12 reader stops at a second key and skips secret keys, and Java's key stores have both. It does not
//! export its parts, and the crate `pkcs5` decrypts only PBES2. So this file puts the schemes together from library
//! hashes, key derivations and ciphers.

use pkcs12::kdf::Pkcs12KeyType;
use strongroom_crypto::{Hash, SecretBytes};

use super::ber::{BerElement, DAMAGED, SEQUENCE};
use super::cipher::FileCipher;
use super::kdf::{self, Pkcs5Kdf, Pkcs12Kdf, WorkBudget};
use super::unsupported_algorithm;
use crate::Result;

const PBES2: &str = "1.2.840.113549.1.5.13";
const RC2_CBC: &str = "1.2.840.113549.3.2";
const JKS: &str = "1.3.6.1.4.1.42.2.17.1.1";
pub(super) const JCEKS: &str = "1.3.6.1.4.1.42.2.19.1";

/// The schemes whose parameters are a salt and an iteration count: identifier, key derivation, cipher.
const SALTED_SCHEMES: [(&str, SaltedKdf, &str); 11] = [
    ("1.2.840.113549.1.5.3", SaltedKdf::Pbkdf1(Hash::Md5), "DES-CBC"),
    ("1.2.840.113549.1.5.6", SaltedKdf::Pbkdf1(Hash::Md5), "RC2-64-CBC"),
    ("1.2.840.113549.1.5.10", SaltedKdf::Pbkdf1(Hash::Sha1), "DES-CBC"),
    ("1.2.840.113549.1.5.11", SaltedKdf::Pbkdf1(Hash::Sha1), "RC2-64-CBC"),
    ("1.2.840.113549.1.12.1.1", SaltedKdf::Pkcs12, "RC4"),
    ("1.2.840.113549.1.12.1.2", SaltedKdf::Pkcs12, "RC4-40"),
    ("1.2.840.113549.1.12.1.3", SaltedKdf::Pkcs12, "DES-EDE3-CBC"),
    ("1.2.840.113549.1.12.1.4", SaltedKdf::Pkcs12, "DES-EDE-CBC"),
    ("1.2.840.113549.1.12.1.5", SaltedKdf::Pkcs12, "RC2-CBC"),
    ("1.2.840.113549.1.12.1.6", SaltedKdf::Pkcs12, "RC2-40-CBC"),
    (JCEKS, SaltedKdf::Jceks, "DES-EDE3-CBC"),
];

#[derive(Clone, Copy)]
pub(super) enum SaltedKdf {
    Pbkdf1(Hash),
    Pkcs12,
    Jceks,
}

/// A scheme with its parameters. Parsing it pays for its work, so each password can then be tried.
pub(super) enum EncryptionScheme<'a> {
    Pbes2 { kdf: Pkcs5Kdf<'a>, cipher: FileCipher, iv: &'a [u8] },
    Salted { kdf: SaltedKdf, cipher: FileCipher, salt: &'a [u8], iterations: u32 },
    TraditionalPem { cipher: FileCipher, iv: Vec<u8> },
    Jks,
}

impl<'a> EncryptionScheme<'a> {
    /// From an AlgorithmIdentifier.
    pub(super) fn parse(algorithm: BerElement<'a>, budget: &mut WorkBudget) -> Result<Self> {
        match algorithm.identifier()?.as_str() {
            PBES2 => Self::pbes2(algorithm.child(1)?, budget),
            JKS => Ok(Self::Jks),
            other => Self::salted(other, algorithm.child(1), budget),
        }
    }

    /// An unknown scheme is reported before missing parameters: it may need none.
    pub(super) fn salted(
        identifier: &str,
        parameters: Result<BerElement<'a>>,
        budget: &mut WorkBudget,
    ) -> Result<Self> {
        let (kdf, cipher) = SALTED_SCHEMES
            .iter()
            .find(|(known, ..)| *known == identifier)
            .and_then(|&(_, kdf, cipher)| Some((kdf, FileCipher::find(cipher)?)))
            .ok_or_else(|| unsupported_algorithm(identifier))?;
        let parameters = parameters?;
        let (salt, iterations) =
            (parameters.child(0)?.content, budget.iterations(parameters.child(1)?)?);
        Ok(Self::Salted { kdf, cipher, salt, iterations })
    }

    /// From the header `DEK-Info`.
    pub(super) fn traditional_pem(dek_info: &str) -> Result<Self> {
        let damaged = "its DEK-Info line is damaged: copy it again";
        let (name, iv) = dek_info.split_once(',').ok_or(damaged)?;
        let cipher = FileCipher::find(name).ok_or_else(|| unsupported_algorithm(name))?;
        let iv = strongroom_files::from_hex(iv).filter(|iv: &Vec<u8>| iv.len() == cipher.iv_bytes);
        Ok(Self::TraditionalPem { cipher, iv: iv.ok_or(damaged)? })
    }

    fn pbes2(parameters: BerElement<'a>, budget: &mut WorkBudget) -> Result<Self> {
        let (kdf, encryption) =
            (Pkcs5Kdf::parse(parameters.child(0)?, budget)?, parameters.child(1)?);
        let (cipher, iv) = match encryption.identifier()?.as_str() {
            RC2_CBC => {
                // RFC 8018, appendix B.2.3.
                let (bits, iv) = match encryption.child(1)?.children()?[..] {
                    [iv] => (32, iv),
                    [version, iv] => match version.number()? {
                        160 => (40, iv),
                        120 => (64, iv),
                        58 => (128, iv),
                        bits @ 256.. => (bits as usize, iv),
                        _ => return Err(unsupported_algorithm(RC2_CBC)),
                    },
                    _ => return Err(DAMAGED.into()),
                };
                (FileCipher::rc2(kdf.key_bytes.unwrap_or(bits / 8), bits).ok_or(DAMAGED)?, iv)
            }
            other => {
                let cipher = FileCipher::find(other).ok_or_else(|| unsupported_algorithm(other))?;
                (cipher, encryption.child(1)?)
            }
        };
        if iv.content.len() != cipher.iv_bytes {
            return Err(DAMAGED.into());
        }
        Ok(Self::Pbes2 { kdf, cipher, iv: iv.content })
    }

    /// The plaintext, if `is_plausible` accepts it: one wrong password in 256 gives a valid padding.
    pub(super) fn decrypt(
        &self,
        data: &[u8],
        password: &[u8],
        is_plausible: fn(&[u8]) -> bool,
    ) -> Result<Option<SecretBytes>> {
        let plausible =
            |plain: Option<SecretBytes>| plain.filter(|plain| is_plausible(plain.as_bytes()));
        let open = |cipher: FileCipher, key: &[u8], iv: &[u8]| {
            plausible(cipher.decrypt_padded(key, iv, data))
        };
        Ok(match *self {
            Self::Pbes2 { ref kdf, cipher, iv } => {
                open(cipher, kdf.derive(password, cipher.key_bytes)?.as_bytes(), iv)
            }
            Self::Salted { kdf: SaltedKdf::Pbkdf1(hash), cipher, salt, iterations } => {
                let first = kdf::digest(hash, &[password, salt]);
                let last = (1..iterations).fold(first, |it, _| kdf::digest(hash, &[it.as_bytes()]));
                open(cipher, &last.as_bytes()[..8], &last.as_bytes()[8..16])
            }
            Self::Salted { kdf: SaltedKdf::Pkcs12, cipher, salt, iterations } => {
                let kdf = Pkcs12Kdf { hash: Hash::Sha1, salt, iterations };
                for password in kdf::pkcs12_encodings(password) {
                    let key =
                        kdf.derive(&password, Pkcs12KeyType::EncryptionKey, cipher.key_bytes)?;
                    let iv = kdf.derive(&password, Pkcs12KeyType::Iv, cipher.iv_bytes)?;
                    if let Some(plain) = open(cipher, key.as_bytes(), iv.as_bytes()) {
                        return Ok(Some(plain));
                    }
                }
                None
            }
            Self::Salted { kdf: SaltedKdf::Jceks, cipher, salt, iterations } => {
                let derived = jceks_key_and_iv(password, salt, iterations)?;
                let (key, iv) = derived.as_bytes().split_at(cipher.key_bytes);
                open(cipher, key, iv)
            }
            Self::TraditionalPem { cipher, ref iv } => {
                // EVP_BytesToKey with MD5 and one iteration. No key is longer than two hashes.
                let salt = iv.get(..8).ok_or(DAMAGED)?;
                let first = kdf::digest(Hash::Md5, &[password, salt]);
                let second = kdf::digest(Hash::Md5, &[first.as_bytes(), password, salt]);
                let key = SecretBytes::new([first.as_bytes(), second.as_bytes()].concat());
                open(cipher, &key.as_bytes()[..cipher.key_bytes], iv)
            }
            Self::Jks => plausible(decrypt_jks(data, password)?),
        })
    }
}

/// Whether `plain` is exactly one ASN.1 sequence.
pub(super) fn is_sequence(plain: &[u8]) -> bool {
    BerElement::parse(plain).is_ok_and(|whole| {
        whole.tag == SEQUENCE && whole.encoded.len() == plain.len() && whole.children().is_ok()
    })
}

/// Java's PBEWithMD5AndTripleDES: each half of the salt is hashed with the password, again and again.
fn jceks_key_and_iv(password: &[u8], salt: &[u8], iterations: u32) -> Result<SecretBytes> {
    let (&[mut first, second], []) = salt.as_chunks::<4>() else { return Err(DAMAGED.into()) };
    if first == second {
        first.reverse();
    }
    let [first, second] = [first, second].map(|half| {
        (0..iterations).fold(SecretBytes::copied(&half), |it, _| {
            kdf::digest(Hash::Md5, &[it.as_bytes(), password])
        })
    });
    Ok([first.as_bytes(), second.as_bytes()].concat().into())
}

/// The data is a salt, the key XOR a chain of SHA-1 hashes, and a SHA-1 of password and key.
fn decrypt_jks(data: &[u8], password: &[u8]) -> Result<Option<SecretBytes>> {
    let (salt, rest) = data.split_first_chunk::<20>().ok_or(DAMAGED)?;
    let (encrypted, check) = rest.split_last_chunk::<20>().ok_or(DAMAGED)?;
    let password = kdf::utf16(password);
    let (mut plain, mut mask) = (SecretBytes::copied(encrypted), SecretBytes::copied(salt));
    for block in plain.as_mut_bytes().chunks_mut(salt.len()) {
        mask = kdf::digest(Hash::Sha1, &[&password, mask.as_bytes()]);
        block.iter_mut().zip(mask.as_bytes()).for_each(|(byte, mask)| *byte ^= mask);
    }
    Ok(kdf::digest(Hash::Sha1, &[&password, plain.as_bytes()]).ct_eq(check).then_some(plain))
}
