//! Java's key stores JKS and JCEKS. They have the same layout, and JCEKS adds secret keys.

use cryptoki_sys::{CKK_AES, CKK_CHACHA20, CKK_DES3, CKK_GENERIC_SECRET};
use strongroom_crypto::Hash;

use super::ber::{BerElement, DAMAGED};
use super::cursor::ByteCursor;
use super::java_object::JavaObject;
use super::pbe::{self, EncryptionScheme};
use super::{FileFormat, KeyFileReader, kdf, printable, private_key, unsupported_algorithm};
use crate::Result;

pub(super) const MAGICS: [&[u8]; 2] = [b"\xfe\xed\xfe\xed", b"\xce\xce\xce\xce"];
const PRIVATE_KEY_ENTRY: u32 = 1;
const CERTIFICATE_ENTRY: u32 = 2;
const SECRET_KEY_ENTRY: u32 = 3;
/// The store's checksum has this between the password and the content.
const CHECKSUM_SEPARATOR: &[u8] = b"Mighty Aphrodite";

struct KeyStoreEntry<'a> {
    alias: String,
    key: Option<EncryptedKey<'a>>,
    /// The entry's own certificate, then its issuers.
    chain: Vec<&'a [u8]>,
}

enum EncryptedKey<'a> {
    Private(&'a [u8]),
    Secret(JavaObject<'a>),
}

impl KeyFileReader<'_> {
    pub(super) fn java_key_store(&mut self, file: &[u8]) -> Result<()> {
        let mut rest = ByteCursor(file);
        let (_magic, version, count) = (rest.u32()?, rest.u32()?, rest.u32()?);
        let entries = (0..count).map(|_| entry(&mut rest, version)).collect::<Result<Vec<_>>>()?;
        let content = &file[..file.len() - rest.0.len()];
        let checksum = rest.take(Hash::Sha1.len())?;
        self.passwords.unlock(&self.source, |password| {
            let expected =
                kdf::digest(Hash::Sha1, &[&kdf::utf16(password), CHECKSUM_SEPARATOR, content]);
            Ok(expected.ct_eq(checksum).then_some(()))
        })?;
        for entry in &entries {
            if let Err(error) = self.key_store_entry(entry) {
                self.refuse_entry(Some(&entry.alias), FileFormat::JavaKeyStore.explain(error));
            }
        }
        Ok(())
    }

    fn key_store_entry(&mut self, entry: &KeyStoreEntry<'_>) -> Result<()> {
        let alias = entry.alias.as_str();
        match &entry.key {
            Some(EncryptedKey::Private(info)) => {
                self.encrypted_key(BerElement::parse(info)?, Some(alias))?
            }
            Some(EncryptedKey::Secret(sealed)) => self.sealed_key(sealed, alias)?,
            None => {}
        }
        let mut name = Some(alias);
        entry.chain.iter().try_for_each(|der| self.certificate(der, name.take()))
    }

    /// A `SealedObject` around a `SecretKeySpec` or a `KeyRep`.
    fn sealed_key(&mut self, sealed: &JavaObject<'_>, alias: &str) -> Result<()> {
        let algorithm = String::from_utf8_lossy(sealed.field("paramsAlg")?);
        if !algorithm.eq_ignore_ascii_case("PBEWithMD5AndTripleDES") {
            return Err(unsupported_algorithm(&algorithm));
        }
        let parameters = BerElement::parse(sealed.field("encodedParams")?);
        let scheme = EncryptionScheme::salted(pbe::JCEKS, parameters, &mut self.budget)?;
        let plain = self.decrypt(
            &scheme,
            sealed.field("encryptedContent")?,
            Some(alias),
            JavaObject::is_one,
        )?;
        let key = JavaObject::read(&mut ByteCursor(plain.as_bytes()))?;
        let algorithm = String::from_utf8_lossy(key.field("algorithm")?);
        let key_type = match algorithm.to_ascii_lowercase().as_str() {
            "aes" => CKK_AES,
            "desede" | "tripledes" => CKK_DES3,
            "chacha20" => CKK_CHACHA20,
            hmac if hmac.starts_with("hmac") => CKK_GENERIC_SECRET,
            _ => return Err(private_key::unsupported(&format!("{} keys", printable(&algorithm)))),
        };
        self.secret_key(key_type, key.field("key").or_else(|_| key.field("encoded"))?, alias)
    }
}

fn entry<'a>(rest: &mut ByteCursor<'a>, version: u32) -> Result<KeyStoreEntry<'a>> {
    let (kind, alias, _date) = (rest.u32()?, rest.short_string()?, rest.take(8)?);
    let (key, certificates) = match kind {
        PRIVATE_KEY_ENTRY => (Some(EncryptedKey::Private(rest.string()?)), rest.u32()?),
        CERTIFICATE_ENTRY => (None, 1),
        SECRET_KEY_ENTRY => (Some(EncryptedKey::Secret(JavaObject::read(rest)?)), 0),
        _ => return Err(DAMAGED.into()),
    };
    let certificate = |_| {
        if version > 1 {
            let _type = rest.short_string()?;
        }
        rest.string()
    };
    let chain = (0..certificates).map(certificate).collect::<Result<_>>()?;
    Ok(KeyStoreEntry { alias: String::from_utf8_lossy(alias).into_owned(), key, chain })
}
