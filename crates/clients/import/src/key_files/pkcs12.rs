//! The MAC and the bags of a PKCS#12 file (RFC 7292).

use cryptoki_sys::*;
use pkcs12::kdf::Pkcs12KeyType;
use strongroom_crypto::{Hash, SecretBytes, key_file};

use super::ber::{BerElement, DAMAGED};
use super::kdf::{self, Pkcs5Kdf, Pkcs12Kdf, WorkBudget};
use super::pbe::{self, EncryptionScheme};
use super::{FileFormat, KeyFileReader, private_key, unsupported_algorithm};
use crate::object::UNSUPPORTED;
use crate::{Error, Result};

const DATA: &str = "1.2.840.113549.1.7.1";
const ENCRYPTED_DATA: &str = "1.2.840.113549.1.7.6";
const KEY_BAG: &str = "1.2.840.113549.1.12.10.1.1";
const SHROUDED_KEY_BAG: &str = "1.2.840.113549.1.12.10.1.2";
const CERTIFICATE_BAG: &str = "1.2.840.113549.1.12.10.1.3";
const CRL_BAG: &str = "1.2.840.113549.1.12.10.1.4";
const SECRET_BAG: &str = "1.2.840.113549.1.12.10.1.5";
const NESTED_BAGS: &str = "1.2.840.113549.1.12.10.1.6";
const PBMAC1: &str = "1.2.840.113549.1.5.14";
const NESTING_MAX: usize = 8;
const FRIENDLY_NAME: &str = "1.2.840.113549.1.9.20";

/// Whether the file begins as a PFX does, with version 3. A file that is cut short does too.
pub(super) fn is_one(file: &[u8]) -> bool {
    let [0x30, length, rest @ ..] = file else { return false };
    rest.get(usize::from(length.saturating_sub(0x80))..)
        .is_some_and(|content| content.starts_with(&[2, 1, 3, 0x30]))
}

impl KeyFileReader<'_> {
    pub(super) fn pkcs12(&mut self, file: &[u8]) -> Result<()> {
        let pfx = BerElement::parse(file)?;
        if pfx.child(1)?.identifier()? != DATA {
            return Err("it is a PKCS#12 file with a signature in place of a password, which OpenSSL can't read either: export it again with a password".into());
        }
        let safes = pfx.child(1)?.child(1)?.octets()?;
        if let Ok(mac) = pfx.child(2) {
            let mac = Pkcs12Mac::parse(mac, &mut self.budget)?;
            self.passwords.unlock(&self.source, |password| {
                Ok(mac.matches(&safes, password)?.then_some(()))
            })?;
        }
        for safe in BerElement::parse(&safes)?.children()? {
            let bags = self.open_safe(safe)?;
            self.bags(BerElement::parse(bags.as_bytes())?, 0)?;
        }
        Ok(())
    }

    fn open_safe(&mut self, safe: BerElement<'_>) -> Result<SecretBytes> {
        let content = safe.child(1)?.child(0)?;
        match safe.identifier()?.as_str() {
            DATA => Ok(SecretBytes::copied(&content.octets()?)),
            ENCRYPTED_DATA => {
                let info = content.child(1)?;
                let scheme = EncryptionScheme::parse(info.child(1)?, &mut self.budget)?;
                self.decrypt(&scheme, &info.child(2)?.octets()?, None, pbe::is_sequence)
            }
            other => Err(unsupported_algorithm(other)),
        }
    }

    fn bags(&mut self, bags: BerElement<'_>, depth: usize) -> Result<()> {
        for bag in bags.children()? {
            let name = friendly_name(bag);
            if let Err(error) = self.bag(bag, name.as_deref(), depth) {
                self.refuse_entry(name.as_deref(), FileFormat::Pkcs12.explain(error));
            }
        }
        Ok(())
    }

    fn bag(&mut self, bag: BerElement<'_>, name: Option<&str>, depth: usize) -> Result<()> {
        let value = bag.child(1)?.child(0)?;
        match bag.identifier()?.as_str() {
            KEY_BAG => self.private_key(private_key::parse(value.encoded)?, name),
            SHROUDED_KEY_BAG => self.encrypted_key(value, name),
            CERTIFICATE_BAG => self.certificate(&value.child(1)?.octets()?, name),
            CRL_BAG => Ok(()),
            SECRET_BAG if value.identifier()? == SHROUDED_KEY_BAG => {
                self.java_secret_key(&value.child(1)?.octets()?, name)
            }
            NESTED_BAGS if depth < NESTING_MAX => self.bags(value, depth + 1),
            other => Err(format!(
                "it has a PKCS#12 bag of type {other}, which is neither a key nor a certificate"
            )
            .into()),
        }
    }

    /// Java stores a secret key in the form of an encrypted private key.
    fn java_secret_key(&mut self, encrypted: &[u8], name: Option<&str>) -> Result<()> {
        let plain = self.decrypt_key(BerElement::parse(encrypted)?, name)?;
        let info = BerElement::parse(plain.as_bytes())?;
        let key_type = match info.child(1)?.identifier()?.as_str() {
            aes if aes.starts_with("2.16.840.1.101.3.4.1") => CKK_AES,
            "1.3.14.3.2.17" | "1.2.840.113549.3.7" => CKK_DES3,
            _ if kdf::hash_of(info.child(1)?).is_ok() => CKK_GENERIC_SECRET,
            _ => return Err(UNSUPPORTED.into()),
        };
        self.secret_key(key_type, info.child(2)?.content, name.ok_or(DAMAGED)?)
    }
}

/// A file's MacData.
struct Pkcs12Mac<'a> {
    key: MacKeyDerivation<'a>,
    hash: Hash,
    tag: &'a [u8],
}

enum MacKeyDerivation<'a> {
    Pkcs12(Pkcs12Kdf<'a>),
    /// RFC 9579.
    Pbmac1 {
        kdf: Pkcs5Kdf<'a>,
        key_bytes: usize,
    },
}

impl<'a> Pkcs12Mac<'a> {
    fn parse(mac: BerElement<'a>, budget: &mut WorkBudget) -> Result<Self> {
        let (algorithm, tag) = (mac.child(0)?.child(0)?, mac.child(0)?.child(1)?.content);
        if algorithm.identifier()? != PBMAC1 {
            let (hash, salt) = (kdf::hash_of(algorithm)?, mac.child(1)?.content);
            let iterations = mac.child(2).map_or(Ok(1), |count| budget.iterations(count))?;
            let key = MacKeyDerivation::Pkcs12(Pkcs12Kdf { hash, salt, iterations });
            return Ok(Self { key, hash, tag });
        }
        let parameters = algorithm.child(1)?;
        let kdf = Pkcs5Kdf::parse(parameters.child(0)?, budget)?;
        // The RFC demands a length. A short key can be guessed, and a long one multiplies the work.
        let key_bytes = kdf.key_bytes.filter(|bytes| (20..=64).contains(bytes)).ok_or_else(|| {
            Error::from("its PBMAC1 has no key length of 20 to 64 bytes: if you trust the file without its MAC, convert it with `openssl pkcs12 -nomacver -in FILE -out KEY.pem`")
        })?;
        let hash = kdf::hash_of(parameters.child(1)?)?;
        Ok(Self { key: MacKeyDerivation::Pbmac1 { kdf, key_bytes }, hash, tag })
    }

    fn matches(&self, data: &[u8], password: &[u8]) -> Result<bool> {
        let is_right =
            |key: SecretBytes| key_file::hmac_matches(self.hash, key.as_bytes(), data, self.tag);
        match &self.key {
            MacKeyDerivation::Pbmac1 { kdf, key_bytes } => {
                kdf.derive(password, *key_bytes).map(is_right)
            }
            MacKeyDerivation::Pkcs12(kdf) => {
                for password in kdf::pkcs12_encodings(password) {
                    if is_right(kdf.derive(&password, Pkcs12KeyType::Mac, self.hash.len())?) {
                        return Ok(true);
                    }
                }
                Ok(false)
            }
        }
    }
}

fn friendly_name(bag: BerElement<'_>) -> Option<String> {
    let attributes = bag.child(2).and_then(BerElement::children).ok()?;
    let name = attributes
        .iter()
        .find(|attribute| attribute.identifier().is_ok_and(|kind| kind == FRIENDLY_NAME))?;
    let utf16 = name.child(1).and_then(BerElement::octets).ok()?;
    let units: Vec<u16> = utf16.as_chunks().0.iter().copied().map(u16::from_be_bytes).collect();
    Some(String::from_utf16_lossy(&units).trim_end_matches('\0').to_owned())
        .filter(|name| !name.is_empty())
}
