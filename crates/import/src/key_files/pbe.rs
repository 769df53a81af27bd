//! Password-based decryption and MACs: PBES2 (RFC 8018) and PKCS#12's own schemes (RFC 7292).
//!
//! aws-lc's PKCS#12 reader stops at a second key and skips secret keys, and Java's key stores have both. It does not
//! export its parts, so this file puts the schemes together from library key derivations and ciphers.

use std::num::NonZeroU32;

use aws_lc_rs::{hmac, pbkdf2};
use cbc::cipher::block_padding::Pkcs7;
use cbc::cipher::{BlockDecryptMut as _, InnerIvInit as _};
use cryptoki_sys::{CKK_AES, CKK_DES3};
use pkcs12::kdf::{Pkcs12KeyType as Purpose, derive_key};
use sha1::Sha1;
use sha2::{Sha256, Sha384, Sha512};
use strongroom_crypto::SecretBytes;
use zeroize::Zeroizing;

use super::ber::{BerElement, DAMAGED, SEQUENCE};
use crate::{Error, Result, decrypt_cbc};

const PBES2: &str = "1.2.840.113549.1.5.13";
const PBKDF2: &str = "1.2.840.113549.1.5.12";
const SHA1_3DES: &str = "1.2.840.113549.1.12.1.3";
const SHA1_RC2_128: &str = "1.2.840.113549.1.12.1.5";
const SHA1_RC2_40: &str = "1.2.840.113549.1.12.1.6";
/// NSS writes 600,000. A damaged count must not keep us busy for hours.
const ITERATIONS_MAX: u32 = 10_000_000;

/// RFC 7292, appendix B.2, with one hash: password, salt, purpose, iterations, length.
type Kdf = fn(&[u8], &[u8], Purpose, i32, usize) -> der::Result<Vec<u8>>;

/// Opens an EncryptedPrivateKeyInfo (RFC 5208). A wrong password gives `None`.
pub(super) fn decrypt_key(info: BerElement<'_>, password: &[u8]) -> Result<Option<SecretBytes>> {
    decrypt(info.child(0)?, &info.child(1)?.octets()?, password)
}

/// Decrypts an ASN.1 sequence. A wrong password gives `None`.
pub(super) fn decrypt(
    algorithm: BerElement<'_>,
    data: &[u8],
    password: &[u8],
) -> Result<Option<SecretBytes>> {
    let parameters = algorithm.child(1)?;
    let legacy = |purpose, length| -> Result<SecretBytes> {
        let (salt, count) = (parameters.child(0)?.content, iterations(parameters.child(1)?)?);
        derive(derive_key::<Sha1>, password, salt, count, purpose, length)
    };
    let plain = match algorithm.identifier()?.as_str() {
        PBES2 => pbes2(parameters.child(0)?, parameters.child(1)?, data, password)?,
        SHA1_3DES => {
            let (key, iv) = (legacy(Purpose::EncryptionKey, 24)?, legacy(Purpose::Iv, 8)?);
            decrypt_cbc(CKK_DES3, key.as_bytes(), iv.as_bytes(), data)
        }
        SHA1_RC2_128 => rc2(&legacy(Purpose::EncryptionKey, 16)?, &legacy(Purpose::Iv, 8)?, data),
        SHA1_RC2_40 => rc2(&legacy(Purpose::EncryptionKey, 5)?, &legacy(Purpose::Iv, 8)?, data),
        other => return Err(unsupported(other)),
    };
    // One wrong password in 256 gives a valid padding.
    Ok(plain.filter(|plain| {
        BerElement::parse(plain.as_bytes())
            .is_ok_and(|whole| whole.tag == SEQUENCE && whole.encoded.len() == plain.len())
    }))
}

/// Checks PKCS#12's MacData.
pub(super) fn mac_matches(mac: BerElement<'_>, data: &[u8], password: &[u8]) -> Result<bool> {
    let (digest_info, salt) = (mac.child(0)?, mac.child(1)?.content);
    let (algorithm, kdf): (_, Kdf) = match digest_info.child(0)?.identifier()?.as_str() {
        "1.3.14.3.2.26" => (hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY, derive_key::<Sha1>),
        "2.16.840.1.101.3.4.2.1" => (hmac::HMAC_SHA256, derive_key::<Sha256>),
        "2.16.840.1.101.3.4.2.2" => (hmac::HMAC_SHA384, derive_key::<Sha384>),
        "2.16.840.1.101.3.4.2.3" => (hmac::HMAC_SHA512, derive_key::<Sha512>),
        other => return Err(unsupported(other)),
    };
    let count = mac.child(2).map_or(Ok(NonZeroU32::MIN), iterations)?;
    let key = derive(kdf, password, salt, count, Purpose::Mac, algorithm.tag_len())?;
    let key = hmac::Key::new(algorithm, key.as_bytes());
    Ok(hmac::verify(&key, data, digest_info.child(1)?.content).is_ok())
}

fn pbes2(
    kdf: BerElement<'_>,
    cipher: BerElement<'_>,
    data: &[u8],
    password: &[u8],
) -> Result<Option<SecretBytes>> {
    let parameters = match kdf.identifier()?.as_str() {
        PBKDF2 => kdf.child(1)?,
        other => return Err(unsupported(other)),
    };
    let prf = parameters.children()?.into_iter().find(|field| field.tag == SEQUENCE);
    let prf = match prf.map(BerElement::identifier).transpose()?.as_deref() {
        None | Some("1.2.840.113549.2.7") => pbkdf2::PBKDF2_HMAC_SHA1,
        Some("1.2.840.113549.2.9") => pbkdf2::PBKDF2_HMAC_SHA256,
        Some("1.2.840.113549.2.10") => pbkdf2::PBKDF2_HMAC_SHA384,
        Some("1.2.840.113549.2.11") => pbkdf2::PBKDF2_HMAC_SHA512,
        Some(other) => return Err(unsupported(other)),
    };
    let (key_type, key_bytes) = match cipher.identifier()?.as_str() {
        "2.16.840.1.101.3.4.1.2" => (CKK_AES, 16),
        "2.16.840.1.101.3.4.1.22" => (CKK_AES, 24),
        "2.16.840.1.101.3.4.1.42" => (CKK_AES, 32),
        "1.2.840.113549.3.7" => (CKK_DES3, 24),
        other => return Err(unsupported(other)),
    };
    let mut key = SecretBytes::zeroed(key_bytes);
    let (count, salt) = (iterations(parameters.child(1)?)?, parameters.child(0)?.content);
    pbkdf2::derive(prf, count, salt, password, key.as_mut_bytes());
    Ok(decrypt_cbc(key_type, key.as_bytes(), cipher.child(1)?.content, data))
}

/// OpenSSL before 3.0 and older Java encrypt a file's certificates with RC2.
fn rc2(key: &SecretBytes, iv: &SecretBytes, data: &[u8]) -> Option<SecretBytes> {
    let cipher = rc2::Rc2::new_with_eff_key_len(key.as_bytes(), 8 * key.len());
    let mode = cbc::Decryptor::inner_iv_slice_init(cipher, iv.as_bytes()).ok()?;
    let mut buffer = SecretBytes::copied(data);
    mode.decrypt_padded_mut::<Pkcs7>(buffer.as_mut_bytes()).ok().map(SecretBytes::copied)
}

/// The password goes in as UTF-16, as OpenSSL and Java have it. The library's own conversion refuses surrogate pairs.
fn derive(
    kdf: Kdf,
    password: &[u8],
    salt: &[u8],
    count: NonZeroU32,
    purpose: Purpose,
    length: usize,
) -> Result<SecretBytes> {
    let text = Zeroizing::new(String::from_utf8_lossy(password).into_owned());
    let mut utf16 = Zeroizing::new(Vec::with_capacity(2 * text.len() + 2));
    utf16.extend(text.encode_utf16().chain([0]).flat_map(u16::to_be_bytes));
    Ok(kdf(&utf16, salt, purpose, count.get().cast_signed(), length).map_err(|_| DAMAGED)?.into())
}

fn iterations(count: BerElement<'_>) -> Result<NonZeroU32> {
    let count = NonZeroU32::new(count.number()?).filter(|count| count.get() <= ITERATIONS_MAX);
    Ok(count.ok_or("its iteration count is not between 1 and 10,000,000: export it again")?)
}

pub(super) fn unsupported(identifier: &str) -> Error {
    format!("it uses the algorithm {identifier}, which the importer does not support: export it again with OpenSSL 3's defaults").into()
}
