//! The symmetric ciphertext (docs/spec/kms.md). Users keep these for ever: never change format 1.

use std::collections::BTreeMap;

use strongroom_aws::encoding::uuid_text;
use strongroom_aws::input::Input;
use strongroom_files::from_hex;

use crate::error::{Result, bail, invalid_ciphertext};

const FORMAT: u8 = 1;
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

/// A key's UUID.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct KeyId(pub(crate) [u8; 16]);

impl KeyId {
    pub(crate) fn parse(text: &str) -> Option<Self> {
        from_hex(&text.replace('-', "")).map(Self).filter(|id| id.to_string() == text)
    }
}

impl std::fmt::Display for KeyId {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&uuid_text(&self.0))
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
            let (key, rest) = ciphertext.strip_prefix(&[FORMAT])?.split_first_chunk()?;
            let (material, rest) = rest.split_first_chunk()?;
            Some((Self { key: KeyId(*key), material: u32::from_be_bytes(*material) }, rest))
        };
        split().ok_or_else(invalid_ciphertext)
    }

    /// The header's bytes, then `rest`.
    pub(crate) fn join(self, rest: &[u8]) -> Vec<u8> {
        [&[FORMAT], &self.key.0[..], &self.material.to_be_bytes(), rest].concat()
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
        for other in
            ["1234ABCD-12ab-34cd-56ef-1234567890ab", "1234abcd12ab34cd56ef1234567890ab", "ü", ""]
        {
            assert_eq!(KeyId::parse(other), None);
        }
    }
}
