//! As much BER as PKCS#12 needs. NSS and Bouncy Castle write indefinite lengths and strings in pieces, which a DER
//! reader refuses.

use der::asn1::ObjectIdentifier;
use zeroize::Zeroizing;

use crate::Result;

pub(super) const INTEGER: u8 = 0x02;
pub(super) const BIT_STRING: u8 = 0x03;
pub(super) const OCTET_STRING: u8 = 0x04;
pub(super) const SEQUENCE: u8 = 0x30;
const CONSTRUCTED: u8 = 0x20;
const INDEFINITE: u8 = 0x80;
const DEPTH_MAX: usize = 24;
pub(super) const DAMAGED: &str = "it is damaged or cut short: copy it again, as a binary file";

#[derive(Clone, Copy)]
pub(super) struct Element<'a> {
    pub(super) tag: u8,
    pub(super) content: &'a [u8],
    /// With tag and length.
    pub(super) encoded: &'a [u8],
}

impl<'a> Element<'a> {
    /// The element at the start of `bytes`.
    pub(super) fn parse(mut bytes: &'a [u8]) -> Result<Self> {
        Ok(Self::take(&mut bytes, DEPTH_MAX).ok_or(DAMAGED)?)
    }

    fn take(input: &mut &'a [u8], depth_left: usize) -> Option<Self> {
        let start = *input;
        let (tag, length) = (*input.split_off_first()?, *input.split_off_first()?);
        let content = match length {
            ..INDEFINITE => input.split_off(..usize::from(length))?,
            INDEFINITE => {
                let content = *input;
                while !input.starts_with(&[0, 0]) {
                    Self::take(input, depth_left.checked_sub(1)?)?;
                }
                let length = content.len() - input.len();
                input.split_off(..2)?;
                &content[..length]
            }
            _ => {
                let length = big_endian(input.split_off(..usize::from(length - INDEFINITE))?)?;
                input.split_off(..length as usize)?
            }
        };
        Some(Self { tag, content, encoded: &start[..start.len() - input.len()] })
    }

    pub(super) fn children(self) -> Result<Vec<Self>> {
        let (mut rest, mut children) = (self.content, Vec::new());
        while !rest.is_empty() {
            children.push(Self::take(&mut rest, DEPTH_MAX).ok_or(DAMAGED)?);
        }
        Ok(children)
    }

    pub(super) fn child(self, index: usize) -> Result<Self> {
        Ok(*self.children()?.get(index).ok_or(DAMAGED)?)
    }

    /// The object identifier that begins a sequence and says what the rest is, with dots.
    pub(super) fn identifier(self) -> Result<String> {
        Ok(ObjectIdentifier::from_bytes(self.child(0)?.content).map_err(|_| DAMAGED)?.to_string())
    }

    pub(super) fn number(self) -> Result<u32> {
        Ok(big_endian(self.content).filter(|_| self.tag == INTEGER).ok_or(DAMAGED)?)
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

fn big_endian(bytes: &[u8]) -> Option<u32> {
    bytes.iter().try_fold(0_u32, |sum, &byte| Some(sum.checked_mul(256)? + u32::from(byte)))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn pieces_are_joined_and_endless_nesting_is_refused() {
        let string = Element::parse(b"\x24\x80\x04\x02\0\0\x24\x80\x04\x81\x01c\0\0\0\0").unwrap();
        assert_eq!(*string.octets().unwrap(), b"\0\0c");
        assert!(Element::parse(&[0x24, 0x80].repeat(100_000)).is_err());
    }

    proptest! {
        #[test]
        fn no_length_makes_it_panic(bytes in prop::collection::vec(prop::sample::select(&[0, 1, 2, 4, 0x30, 0x80, 0x84, 0xff_u8][..]), 0..24)) {
            let _ = Element::parse(&bytes).map(|element| (element.octets(), element.identifier(), element.number()));
        }
    }
}
