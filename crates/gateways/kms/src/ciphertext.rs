//! The symmetric ciphertext (docs/spec/kms.md). Users keep these for ever: never change format 1.

use std::collections::BTreeMap;

use strongroom_aws::encoding::uuid_text;
use strongroom_aws::input::Input;
use strongroom_crypto::Hash;
use strongroom_files::{from_hex, hex};

use crate::account::is_word;
use crate::error::{Result, bail, invalid_ciphertext};

const FORMAT: u8 = 1;
/// The same layout, for a key whose id begins with `mrk-`.
const MULTI_REGION_FORMAT: u8 = 2;
const MULTI_REGION_PREFIX: &str = "mrk-";
const UUID_CHARACTERS: usize = 36;
/// The external key store's limit on associated data. AWS names none for KMS.
const CONTEXT_BYTES_MAX: usize = 8192;

/// An encryption context, in the order of its keys' bytes.
pub(crate) type EncryptionContext<'a> = BTreeMap<&'a str, &'a str>;

/// Reads a request's context; an absent one is empty.
pub(crate) fn context<'a>(input: Input<'a>, member: &str) -> Result<EncryptionContext<'a>> {
    let context = input.map(member)?.unwrap_or_default();
    if context.iter().map(|(key, value)| 4 + key.len() + value.len()).sum::<usize>()
        > CONTEXT_BYTES_MAX
    {
        bail!(
            "{member} is too large: the limit is {CONTEXT_BYTES_MAX} bytes, counting keys, values and 4 bytes per \
             pair."
        );
    }
    Ok(context)
}

/// A key's id: a UUID, or for a multi-Region key `mrk-` and 32 hexadecimal digits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct KeyId {
    pub(crate) bytes: [u8; 16],
    pub(crate) is_multi_region: bool,
}

impl KeyId {
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let digits = text.strip_prefix(MULTI_REGION_PREFIX);
        let bytes = match digits {
            Some(digits) => from_hex(digits)?,
            None => {
                let mut groups = text.split('-');
                let groups = [8, 4, 4, 4, 12].map(|length| {
                    groups.next().filter(|it| it.len() == length).unwrap_or_default()
                });
                from_hex(&groups.concat()).filter(|_| text.len() == UUID_CHARACTERS)?
            }
        };
        let is_lower_case = !text.bytes().any(|it| it.is_ascii_uppercase());
        is_lower_case.then_some(Self { bytes, is_multi_region: digits.is_some() })
    }

    /// Also takes an emulator's free-form id. In ciphertexts and grants, the start of its hash stands for it.
    pub(crate) fn parse_free_form(text: &str) -> Option<Self> {
        Self::parse(text).or_else(|| {
            let bytes = *Hash::Sha256.digest(text.as_bytes()).first_chunk()?;
            is_word(text, 64, "_-").then_some(Self { bytes, is_multi_region: false })
        })
    }
}

impl std::fmt::Display for KeyId {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        if self.is_multi_region {
            write!(f, "{MULTI_REGION_PREFIX}{}", hex(&self.bytes))
        } else {
            f.write_str(&uuid_text(&self.bytes))
        }
    }
}

/// The part of a ciphertext that names its key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct CiphertextHeader {
    pub(crate) key: KeyId,
    /// The number of the key's material.
    pub(crate) material: u32,
}

impl CiphertextHeader {
    /// Returns the header, and the part that the HSM made.
    pub(crate) fn split(ciphertext: &[u8]) -> Result<(Self, &[u8])> {
        let split = || {
            let [format @ (FORMAT | MULTI_REGION_FORMAT), rest @ ..] = ciphertext else {
                return None;
            };
            let (bytes, rest) = rest.split_first_chunk()?;
            let key = KeyId { bytes: *bytes, is_multi_region: *format == MULTI_REGION_FORMAT };
            let (material, rest) = rest.split_first_chunk()?;
            Some((Self { key, material: u32::from_be_bytes(*material) }, rest))
        };
        split().ok_or_else(invalid_ciphertext)
    }

    /// The header's bytes, then `rest`.
    pub(crate) fn join(self, rest: &[u8]) -> Vec<u8> {
        let format = if self.key.is_multi_region { MULTI_REGION_FORMAT } else { FORMAT };
        [&[format], &self.key.bytes[..], &self.material.to_be_bytes(), rest].concat()
    }

    /// Each key and value has its length before it, or `{"ab": "c"}` would open `{"a": "bc"}`.
    pub(crate) fn associated_data(self, context: &EncryptionContext<'_>) -> Vec<u8> {
        let mut data = self.join(&[]);
        for text in context.iter().flat_map(|(key, value)| [key, value]) {
            data.extend_from_slice(&(text.len() as u16).to_be_bytes());
            data.extend_from_slice(text.as_bytes());
        }
        data
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_header_reads_back_and_a_cut_one_does_not() {
        let key = KeyId::parse("1234abcd-12ab-34cd-56ef-1234567890ab").unwrap();
        let header = CiphertextHeader { key, material: 2 };
        let bytes = header.join(b"rest");
        assert_eq!(CiphertextHeader::split(&bytes), Ok((header, &b"rest"[..])));
        assert!((0..21).all(|length| CiphertextHeader::split(&bytes[..length]).is_err()));
    }

    #[test]
    fn a_key_id_has_one_spelling() {
        for other in [
            "1234ABCD-12ab-34cd-56ef-1234567890ab",
            "1234abcd12ab34cd56ef1234567890ab",
            "mrk-1234abcd-12ab-34cd-56ef-1234567890ab",
            "1234abcd-12ab-34cd-56ef-1234567890ab-",
            "1234abc-d12ab-34cd-56ef-1234567890ab",
            "mrk-1234ABCD12ab34cd56ef1234567890ab",
            "ü",
            "",
        ] {
            assert_eq!(KeyId::parse(other), None);
        }
    }
}
