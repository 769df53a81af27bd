//! A tree view of ASN.1, over the BER reader of `der`. NSS and Bouncy Castle write PKCS#12 with indefinite lengths and
//! nested strings in pieces, which that crate's own types refuse.

use der::asn1::{AnyRef, ObjectIdentifier};
use der::{Decode as _, EncodingRules, Reader as _, SliceReader};
use zeroize::Zeroizing;

use crate::Result;

pub(super) const INTEGER: u8 = 0x02;
pub(super) const BIT_STRING: u8 = 0x03;
pub(super) const OCTET_STRING: u8 = 0x04;
pub(super) const OBJECT_IDENTIFIER: u8 = 0x06;
pub(super) const SEQUENCE: u8 = 0x30;
pub(super) const CONTEXT_0: u8 = 0xa0;
const CONSTRUCTED: u8 = 0x20;
const INDEFINITE: u8 = 0x80;
const END_OF_CONTENTS: &[u8] = &[0, 0];
const DEPTH_MAX: usize = 24;
pub(super) const DAMAGED: &str = "it is damaged or cut short: copy it again, as a binary file";

#[derive(Clone, Copy)]
pub(super) struct BerElement<'a> {
    pub(super) tag: u8,
    pub(super) content: &'a [u8],
    /// With tag and length.
    pub(super) encoded: &'a [u8],
}

impl<'a> BerElement<'a> {
    /// The element at the start of `bytes`.
    pub(super) fn parse(bytes: &'a [u8]) -> Result<Self> {
        Ok(Self::decode(bytes).map_err(|_| DAMAGED)?)
    }

    fn decode(bytes: &'a [u8]) -> der::Result<Self> {
        let mut reader = SliceReader::new_with_encoding_rules(bytes, EncodingRules::Ber)?;
        let mut content = AnyRef::decode(&mut reader)?.value();
        if bytes[1] == INDEFINITE {
            content = content.strip_suffix(END_OF_CONTENTS).unwrap_or(content);
        }
        Ok(Self { tag: bytes[0], content, encoded: &bytes[..reader.position().try_into()?] })
    }

    pub(super) fn children(self) -> Result<Vec<Self>> {
        let (mut rest, mut children) = (self.content, Vec::new());
        while !rest.is_empty() {
            let child = Self::parse(rest)?;
            rest = &rest[child.encoded.len()..];
            children.push(child);
        }
        Ok(children)
    }

    pub(super) fn child(self, index: usize) -> Result<Self> {
        Ok(*self.children()?.get(index).ok_or(DAMAGED)?)
    }

    /// The object identifier that begins a sequence and says what the rest is, with dots.
    pub(super) fn identifier(self) -> Result<String> {
        self.child(0)?.object_identifier()
    }

    pub(super) fn object_identifier(self) -> Result<String> {
        let identifier = ObjectIdentifier::from_bytes(self.content).ok();
        Ok(identifier.filter(|_| self.tag == OBJECT_IDENTIFIER).ok_or(DAMAGED)?.to_string())
    }

    pub(super) fn number(self) -> Result<u64> {
        Ok(u64::from_der(self.encoded).map_err(|_| DAMAGED)?)
    }

    /// A string's bytes, joined from its pieces. It looks through explicit tags too.
    pub(super) fn octets(self) -> Result<Zeroizing<Vec<u8>>> {
        let mut joined = Zeroizing::new(Vec::with_capacity(self.content.len()));
        self.append_to(&mut joined, DEPTH_MAX)?;
        Ok(joined)
    }

    fn append_to(self, joined: &mut Vec<u8>, depth_left: usize) -> Result<()> {
        if self.tag & CONSTRUCTED == 0 {
            joined.extend(self.content);
            return Ok(());
        }
        let depth_left = depth_left.checked_sub(1).ok_or(DAMAGED)?;
        self.children()?.iter().try_for_each(|piece| piece.append_to(joined, depth_left))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn pieces_are_joined_and_endless_nesting_is_refused() {
        let string = BerElement::parse(b"\x24\x80\x04\x02\0\0\x24\x80\x04\x01c\0\0\0\0").unwrap();
        assert_eq!(*string.octets().unwrap(), b"\0\0c");
        assert!(BerElement::parse(&[0x24, 0x80].repeat(100_000)).is_err());
    }

    proptest! {
        #[test]
        fn no_length_makes_it_panic(bytes in prop::collection::vec(prop::sample::select(&[0, 1, 2, 4, 0x30, 0x80, 0x84, 0xff_u8][..]), 0..24)) {
            let _ = BerElement::parse(&bytes).map(|element| (element.octets(), element.identifier(), element.number()));
        }
    }
}
