//! The ciphers of password-protected files, by OpenSSL's names and by object identifier: AES, ARIA, Blowfish,
//! Camellia, DES, 3DES, RC2 and RC4.

use aria::{Aria128, Aria192, Aria256};
use blowfish::Blowfish;
use camellia::{Camellia128, Camellia192, Camellia256};
use cbc::cipher::block_padding::{NoPadding, Padding as _, Pkcs7};
use cbc::cipher::{BlockCipherDecrypt, BlockModeDecrypt as _, InnerIvInit as _, KeyInit};
use cryptoki_sys::*;
use strongroom_crypto::{Params, SecretBytes, key_file};

use self::CipherAlgorithm::{Aes, Cbc, Des, Rc2, Rc4};
use crate::decrypt;

#[derive(Clone, Copy)]
pub(super) struct FileCipher {
    algorithm: CipherAlgorithm,
    pub(super) key_bytes: usize,
    pub(super) iv_bytes: usize,
}

#[derive(Clone, Copy)]
enum CipherAlgorithm {
    /// In the mode of this mechanism.
    Aes(u64),
    /// Single or triple, by the key's length.
    Des,
    /// With this many effective key bits.
    Rc2(usize),
    Rc4,
    /// A cipher that aws-lc lacks.
    Cbc(Decrypt),
}

/// Key, IV, data.
type Decrypt = fn(&[u8], &[u8], &[u8]) -> Option<SecretBytes>;

/// Name, object identifier if PBES2 has one, algorithm, bytes of the key and of the IV.
#[rustfmt::skip] // one row each
const CIPHERS: [(&str, &str, CipherAlgorithm, usize, usize); 27] = [
    ("AES-128-CBC", "2.16.840.1.101.3.4.1.2", Aes(CKM_AES_CBC), 16, 16),
    ("AES-192-CBC", "2.16.840.1.101.3.4.1.22", Aes(CKM_AES_CBC), 24, 16),
    ("AES-256-CBC", "2.16.840.1.101.3.4.1.42", Aes(CKM_AES_CBC), 32, 16),
    ("AES-128-OFB", "2.16.840.1.101.3.4.1.3", Aes(CKM_AES_OFB), 16, 16),
    ("AES-192-OFB", "2.16.840.1.101.3.4.1.23", Aes(CKM_AES_OFB), 24, 16),
    ("AES-256-OFB", "2.16.840.1.101.3.4.1.43", Aes(CKM_AES_OFB), 32, 16),
    ("AES-128-CFB", "2.16.840.1.101.3.4.1.4", Aes(CKM_AES_CFB128), 16, 16),
    ("AES-192-CFB", "2.16.840.1.101.3.4.1.24", Aes(CKM_AES_CFB128), 24, 16),
    ("AES-256-CFB", "2.16.840.1.101.3.4.1.44", Aes(CKM_AES_CFB128), 32, 16),
    ("AES-128-CTR", "", Aes(CKM_AES_CTR), 16, 16),
    ("AES-192-CTR", "", Aes(CKM_AES_CTR), 24, 16),
    ("AES-256-CTR", "", Aes(CKM_AES_CTR), 32, 16),
    ("ARIA-128-CBC", "1.2.410.200046.1.1.2", Cbc(keyed_cbc::<Aria128>), 16, 16),
    ("ARIA-192-CBC", "1.2.410.200046.1.1.7", Cbc(keyed_cbc::<Aria192>), 24, 16),
    ("ARIA-256-CBC", "1.2.410.200046.1.1.12", Cbc(keyed_cbc::<Aria256>), 32, 16),
    ("BF-CBC", "1.3.6.1.4.1.3029.1.2", Cbc(keyed_cbc::<Blowfish>), 16, 8),
    ("CAMELLIA-128-CBC", "1.2.392.200011.61.1.1.1.2", Cbc(keyed_cbc::<Camellia128>), 16, 16),
    ("CAMELLIA-192-CBC", "1.2.392.200011.61.1.1.1.3", Cbc(keyed_cbc::<Camellia192>), 24, 16),
    ("CAMELLIA-256-CBC", "1.2.392.200011.61.1.1.1.4", Cbc(keyed_cbc::<Camellia256>), 32, 16),
    ("DES-CBC", "1.3.14.3.2.7", Des, 8, 8),
    ("DES-EDE-CBC", "", Des, 16, 8),
    ("DES-EDE3-CBC", "1.2.840.113549.3.7", Des, 24, 8),
    ("RC2-40-CBC", "", Rc2(40), 5, 8),
    ("RC2-64-CBC", "", Rc2(64), 8, 8),
    ("RC2-CBC", "", Rc2(128), 16, 8),
    ("RC4-40", "", Rc4, 5, 0),
    ("RC4", "", Rc4, 16, 0),
];

impl FileCipher {
    /// The cipher with this name or object identifier.
    pub(super) fn find(wanted: &str) -> Option<Self> {
        let &(.., algorithm, key_bytes, iv_bytes) =
            CIPHERS.iter().find(|(name, identifier, ..)| {
                name.eq_ignore_ascii_case(wanted) || !wanted.is_empty() && *identifier == wanted
            })?;
        Some(Self { algorithm, key_bytes, iv_bytes })
    }

    /// `None` beyond the ranges of RFC 2268.
    pub(super) fn rc2(key_bytes: usize, effective_bits: usize) -> Option<Self> {
        ((1..=128).contains(&key_bytes) && (1..=1024).contains(&effective_bits)).then_some(Self {
            algorithm: Rc2(effective_bits),
            key_bytes,
            iv_bytes: 8,
        })
    }

    /// Leaves any padding in the result.
    pub(super) fn decrypt(self, key: &[u8], iv: &[u8], data: &[u8]) -> Option<SecretBytes> {
        match self.algorithm {
            Aes(mode) => decrypt(CKK_AES, key, mode, &Params::Iv(iv), data),
            Des => key_file::decrypt_des_cbc(key, iv, data).ok(),
            Rc2(bits) => cbc(rc2::Rc2::new_with_eff_key_len(key, bits), iv, data),
            Rc4 => key_file::decrypt_rc4(key, data).ok(),
            Cbc(function) => function(key, iv, data),
        }
    }

    /// Removes the PKCS#7 padding that CBC mode needs. A wrong key mostly gives `None`.
    pub(super) fn decrypt_padded(self, key: &[u8], iv: &[u8], data: &[u8]) -> Option<SecretBytes> {
        let mut plain = self.decrypt(key, iv, data)?;
        if matches!(self.algorithm, Aes(CKM_AES_CBC) | Des | Rc2(_) | Cbc(_)) {
            let last_block = plain.len().checked_sub(self.iv_bytes)?;
            let kept = Pkcs7::raw_unpad(&plain.as_bytes()[last_block..]).ok()?.len();
            plain.truncate(last_block + kept);
        }
        Some(plain)
    }
}

fn keyed_cbc<C: BlockCipherDecrypt + KeyInit>(
    key: &[u8],
    iv: &[u8],
    data: &[u8],
) -> Option<SecretBytes> {
    cbc(C::new_from_slice(key).ok()?, iv, data)
}

fn cbc(cipher: impl BlockCipherDecrypt, iv: &[u8], data: &[u8]) -> Option<SecretBytes> {
    let mode = cbc::Decryptor::inner_iv_slice_init(cipher, iv).ok()?;
    let mut buffer = SecretBytes::copied(data);
    mode.decrypt_padded::<NoPadding>(buffer.as_mut_bytes()).ok()?;
    Some(buffer)
}
