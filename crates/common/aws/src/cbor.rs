//! Smithy RPC v2: documents as CBOR (RFC 8949), as much as the protocol uses.
//!
//! The decoder never allocates for a claimed length, and it limits nesting.

use std::collections::BTreeSet;

use crate::document::{DEPTH_MAX, Document};

const UNSIGNED: u8 = 0;
const NEGATIVE: u8 = 1;
const TEXT: u8 = 3;
const LIST: u8 = 4;
const MAP: u8 = 5;
const TAG: u8 = 6;
const SIMPLE: u8 = 7;
/// "Epoch-based date/time", RFC 8949, 3.4.2.
const TAG_TIME: u64 = 1;
const BREAK: u8 = 0xff;

/// Decodes a request's body. An empty body has no members.
///
/// # Errors
/// The body is malformed.
pub fn decode(bytes: &[u8]) -> Result<Document, String> {
    if bytes.is_empty() {
        return Ok(Document::Map(Vec::new()));
    }
    let mut reader = CborReader { bytes };
    let document = reader.document(0)?;
    if reader.bytes.is_empty() {
        Ok(document)
    } else {
        Err("unexpected bytes after the CBOR value".to_owned())
    }
}

struct CborReader<'a> {
    bytes: &'a [u8],
}

/// The head of an item: its major type and its argument, `None` if the length is not given.
struct ItemHeader {
    major: u8,
    info: u8,
    argument: Option<u64>,
}

impl<'a> CborReader<'a> {
    fn take(&mut self, count: usize) -> Result<&'a [u8], String> {
        let (taken, rest) =
            self.bytes.split_at_checked(count).ok_or("the CBOR data is truncated")?;
        self.bytes = rest;
        Ok(taken)
    }

    fn head(&mut self) -> Result<ItemHeader, String> {
        let first = self.take(1)?[0];
        let (major, info) = (first >> 5, first & 0x1f);
        let argument = match info {
            0..=23 => Some(u64::from(info)),
            24..=27 => {
                let bytes = self.take(1 << (info - 24))?;
                Some(bytes.iter().fold(0, |value, byte| value << 8 | u64::from(*byte)))
            }
            31 if matches!(major, TEXT | LIST | MAP) => None,
            _ => return Err("invalid length of a CBOR item".to_owned()),
        };
        Ok(ItemHeader { major, info, argument })
    }

    fn at_break(&mut self) -> bool {
        let found = self.bytes.first() == Some(&BREAK);
        if found {
            self.bytes = &self.bytes[1..];
        }
        found
    }

    fn document(&mut self, depth: usize) -> Result<Document, String> {
        if depth > DEPTH_MAX {
            return Err(format!("more than {DEPTH_MAX} levels of nesting"));
        }
        let head = self.head()?;
        match (head.major, head.argument) {
            (UNSIGNED, Some(number)) => integer(number).map(Document::Integer),
            (NEGATIVE, Some(number)) => Ok(Document::Integer(-1 - integer(number)?)),
            (TEXT, length) => self.text(length).map(Document::Text),
            (LIST, length) => self.list(length, depth),
            (MAP, length) => self.map(length, depth),
            (TAG, Some(TAG_TIME)) => match self.document(depth + 1)? {
                Document::Integer(seconds) => Ok(Document::Time(milliseconds(seconds as f64))),
                Document::Float(seconds) => Ok(Document::Time(milliseconds(seconds))),
                _ => Err("a CBOR timestamp is not a number".to_owned()),
            },
            (SIMPLE, Some(bits)) => match head.info {
                20 => Ok(Document::Bool(false)),
                21 => Ok(Document::Bool(true)),
                22 | 23 => Ok(Document::Null),
                26 => Ok(Document::Float(f32::from_bits(bits as u32).into())),
                27 => Ok(Document::Float(f64::from_bits(bits))),
                _ => Err("unsupported CBOR simple value".to_owned()),
            },
            _ => Err(format!("unsupported CBOR item of major type {}", head.major)),
        }
    }

    fn text(&mut self, length: Option<u64>) -> Result<String, String> {
        if let Some(length) = length {
            return self.chunk(length).map(str::to_owned);
        }
        let mut text = String::new();
        while !self.at_break() {
            let ItemHeader { major: TEXT, argument: Some(length), .. } = self.head()? else {
                return Err("a chunk of a CBOR string is not a string".to_owned());
            };
            text.push_str(self.chunk(length)?);
        }
        Ok(text)
    }

    fn chunk(&mut self, length: u64) -> Result<&'a str, String> {
        let bytes = self.take(size(length)?)?;
        std::str::from_utf8(bytes).map_err(|_| "a CBOR string is not valid UTF-8".to_owned())
    }

    fn list(&mut self, length: Option<u64>, depth: usize) -> Result<Document, String> {
        let mut values = Vec::new();
        while self.has_more(length, values.len()) {
            values.push(self.document(depth + 1)?);
        }
        Ok(Document::List(values))
    }

    fn map(&mut self, length: Option<u64>, depth: usize) -> Result<Document, String> {
        let (mut members, mut names) = (Vec::new(), BTreeSet::new());
        while self.has_more(length, members.len()) {
            let Document::Text(name) = self.document(depth + 1)? else {
                return Err("a CBOR map key is not a string".to_owned());
            };
            if !names.insert(name.clone()) {
                return Err("duplicate key in a CBOR map".to_owned());
            }
            members.push((name, self.document(depth + 1)?));
        }
        Ok(Document::Map(members))
    }

    fn has_more(&mut self, length: Option<u64>, so_far: usize) -> bool {
        match length {
            Some(length) => (so_far as u64) < length,
            None => !self.at_break(),
        }
    }
}

/// A time before 1970, or NaN, becomes 1970.
fn milliseconds(seconds: f64) -> u64 {
    (seconds * 1000.0).round() as u64
}

fn size(length: u64) -> Result<usize, String> {
    usize::try_from(length).map_err(|_| format!("the CBOR length {length} is too large"))
}

fn integer(number: u64) -> Result<i64, String> {
    i64::try_from(number).map_err(|_| format!("the CBOR integer {number} is too large"))
}

/// A reply's body.
pub fn encode(document: &Document) -> Vec<u8> {
    let mut bytes = Vec::new();
    write(document, &mut bytes);
    bytes
}

fn write(document: &Document, out: &mut Vec<u8>) {
    match document {
        Document::Null => out.push(0xf6),
        Document::Bool(is) => out.push(if *is { 0xf5 } else { 0xf4 }),
        Document::Integer(number) => match u64::try_from(*number) {
            Ok(number) => write_head(UNSIGNED, number, out),
            Err(_) => write_head(NEGATIVE, number.unsigned_abs() - 1, out),
        },
        Document::Float(number) => write_float(*number, out),
        Document::Text(text) => {
            write_head(TEXT, text.len() as u64, out);
            out.extend_from_slice(text.as_bytes());
        }
        Document::Time(ms) => {
            write_head(TAG, TAG_TIME, out);
            write_float(*ms as f64 / 1000.0, out);
        }
        Document::List(values) => {
            write_head(LIST, values.len() as u64, out);
            values.iter().for_each(|value| write(value, out));
        }
        Document::Map(members) => {
            write_head(MAP, members.len() as u64, out);
            for (name, value) in members {
                write_head(TEXT, name.len() as u64, out);
                out.extend_from_slice(name.as_bytes());
                write(value, out);
            }
        }
    }
}

fn write_float(number: f64, out: &mut Vec<u8>) {
    out.push(SIMPLE << 5 | 27);
    out.extend_from_slice(&number.to_bits().to_be_bytes());
}

fn write_head(major: u8, argument: u64, out: &mut Vec<u8>) {
    let bytes = argument.to_be_bytes();
    let (info, length) = match argument {
        0..=23 => (bytes[7], 0),
        24..=0xff => (24, 1),
        0x100..=0xffff => (25, 2),
        0x1_0000..=0xffff_ffff => (26, 4),
        _ => (27, 8),
    };
    out.push(major << 5 | info);
    out.extend_from_slice(&bytes[8 - length..]);
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn values() -> impl Strategy<Value = Document> {
        let leaf = prop_oneof![
            Just(Document::Null),
            any::<bool>().prop_map(Document::Bool),
            any::<i64>().prop_map(Document::Integer),
            (-1e9..1e9f64).prop_map(Document::Float),
            (0..4_000_000_000_000u64).prop_map(Document::Time),
            ".{0,40}".prop_map(Document::Text),
        ];
        leaf.prop_recursive(4, 64, 8, |inner| {
            prop_oneof![
                prop::collection::vec(inner.clone(), 0..8).prop_map(Document::List),
                prop::collection::btree_map("[a-z]{1,8}", inner, 0..8)
                    .prop_map(|members| Document::Map(members.into_iter().collect())),
            ]
        })
    }

    proptest! {
        #[test]
        fn what_is_written_is_read_back(value in values()) {
            prop_assert_eq!(decode(&encode(&value)), Ok(value));
        }

        #[test]
        fn no_bytes_break_the_reader(bytes in prop::collection::vec(any::<u8>(), 0..200)) {
            let _ = decode(&bytes);
        }
    }

    #[test]
    fn lengths_that_are_not_given_are_followed_to_their_break() {
        // {_ "a": [_ (_ "b", "c")]}
        let bytes = b"\xbf\x61a\x9f\x7f\x61b\x61c\xff\xff\xff";
        let list = Document::List(vec![Document::text("bc")]);
        assert_eq!(decode(bytes), Ok(Document::Map(vec![("a".to_owned(), list)])));
    }

    #[test]
    fn bad_bytes_are_refused() {
        let bad: [&[u8]; 9] = [
            b"\xbf",                                 // a map without an end
            b"\x9b\xff\xff\xff\xff\xff\xff\xff\xff", // a list of 2^64-1
            b"\x7b\x7f\xff\xff\xff\xff\xff\xff\xff", // a text of 2^63-1
            b"\x61\xff",                             // no UTF-8
            b"\xa1\x01\x02",                         // a name that is a number
            b"\xa2\x61a\x01\x61a\x02",               // a name twice
            b"\x01\x01",                             // two values
            b"\x1c",                                 // reserved
            b"\x41a",                                // bytes: the model has none
        ];
        for bytes in bad {
            assert!(decode(bytes).is_err(), "{bytes:02x?}");
        }
        assert!(decode(&[0x81; 100_000]).is_err(), "deep");
    }

    #[test]
    fn a_time_is_tagged() {
        assert_eq!(encode(&Document::Time(1_500)), b"\xc1\xfb\x3f\xf8\0\0\0\0\0\0");
    }
}
