//! The bags of a PKCS#12 file (RFC 7292).

use cryptoki_sys::*;
use strongroom_crypto::{Key, SecretBytes};

use super::ber::{BerElement, DAMAGED};
use super::{KeyFileReader, pbe};
use crate::Result;
use crate::object::UNSUPPORTED;

const DATA: &str = "1.2.840.113549.1.7.1";
const ENCRYPTED_DATA: &str = "1.2.840.113549.1.7.6";
const KEY_BAG: &str = "1.2.840.113549.1.12.10.1.1";
const SHROUDED_KEY_BAG: &str = "1.2.840.113549.1.12.10.1.2";
const CERTIFICATE_BAG: &str = "1.2.840.113549.1.12.10.1.3";
const SECRET_BAG: &str = "1.2.840.113549.1.12.10.1.5";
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
        let safes = pfx.child(1)?.child(1)?.octets()?;
        if let Ok(mac) = pfx.child(2) {
            self.passwords.unlock(&self.source, |password| {
                Ok(pbe::mac_matches(mac, &safes, password)?.then_some(()))
            })?;
        }
        for safe in BerElement::parse(&safes)?.children()? {
            let bags = self.open_safe(safe)?;
            for bag in BerElement::parse(bags.as_bytes())?.children()? {
                let name = friendly_name(bag);
                if let Err(error) = self.bag(bag, name.as_deref()) {
                    self.inventory.add(self.object(name.as_deref()), |_, _| Err(error));
                }
            }
        }
        Ok(())
    }

    fn open_safe(&mut self, safe: BerElement<'_>) -> Result<SecretBytes> {
        let content = safe.child(1)?.child(0)?;
        match safe.identifier()?.as_str() {
            DATA => Ok(SecretBytes::copied(&content.octets()?)),
            ENCRYPTED_DATA => {
                let info = content.child(1)?;
                let (algorithm, data) = (info.child(1)?, info.child(2)?.octets()?);
                self.passwords
                    .unlock(&self.source, |password| pbe::decrypt(algorithm, &data, password))
            }
            other => Err(pbe::unsupported(other)),
        }
    }

    fn bag(&mut self, bag: BerElement<'_>, name: Option<&str>) -> Result<()> {
        let value = bag.child(1)?.child(0)?;
        match bag.identifier()?.as_str() {
            KEY_BAG => self.private_key(value.encoded, name),
            SHROUDED_KEY_BAG => {
                let key = self.decrypt_key(value)?;
                self.private_key(key.as_bytes(), name)
            }
            CERTIFICATE_BAG => self.certificate(&value.child(1)?.octets()?, name),
            SECRET_BAG => self.java_secret_key(&value.child(1)?.octets()?, name),
            other => Err(format!(
                "it has a PKCS#12 bag of type {other}, which is neither a key nor a certificate"
            )
            .into()),
        }
    }

    /// Java stores a secret key in the form of an encrypted private key.
    fn java_secret_key(&mut self, encrypted: &[u8], name: Option<&str>) -> Result<()> {
        let plain = self.decrypt_key(BerElement::parse(encrypted)?)?;
        let info = BerElement::parse(plain.as_bytes())?;
        let cipher = &[CKA_ENCRYPT, CKA_DECRYPT];
        let (key_type, uses) = match info.child(1)?.identifier()?.as_str() {
            aes if aes.starts_with("2.16.840.1.101.3.4.1") => (CKK_AES, cipher),
            "1.3.14.3.2.17" => (CKK_DES3, cipher),
            hmac if hmac.starts_with("1.2.840.113549.2.") => {
                (CKK_GENERIC_SECRET, &[CKA_SIGN, CKA_VERIFY])
            }
            _ => return Err(UNSUPPORTED.into()),
        };
        let key = Key::from_secret(key_type, info.child(2)?.content.to_vec())?;
        self.add_key(&key, Some(name.ok_or(DAMAGED)?), uses);
        Ok(())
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
