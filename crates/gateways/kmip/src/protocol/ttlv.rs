//! The binary encoding: 3 bytes of tag, 1 of type, 4 of length, and the value padded to 8 (KMIP 1.4, section 9.1).

use super::{Item, Tag, Value};
use crate::error::{Result, bail};

pub(crate) const HEADER_BYTES: usize = 8;
/// The standard's deepest message has 8 levels.
const DEPTH_MAX: usize = 16;

/// The tag, type and length of an item.
pub(crate) fn header([a, b, c, kind, length @ ..]: [u8; HEADER_BYTES]) -> (Tag, u8, usize) {
    (Tag(u32::from_be_bytes([0, a, b, c])), kind, u32::from_be_bytes(length) as usize)
}

/// Decodes the content of a structure.
pub(crate) fn decode(bytes: &[u8]) -> Result<Vec<Item>> {
    decode_at(bytes, 1)
}

fn decode_at(mut bytes: &[u8], depth: usize) -> Result<Vec<Item>> {
    if depth > DEPTH_MAX {
        bail!(InvalidMessage, "structures are nested over {DEPTH_MAX} levels deep");
    }
    let mut items = Vec::new();
    while !bytes.is_empty() {
        let Some((head, rest)) = bytes.split_first_chunk() else {
            bail!(InvalidMessage, "an item's header is cut short")
        };
        let (tag, kind, length) = header(*head);
        let Some((padded, rest)) =
            length.checked_next_multiple_of(8).and_then(|padded| rest.split_at_checked(padded))
        else {
            bail!(InvalidMessage, "{tag} is longer than the structure that holds it");
        };
        let content = &padded[..length];
        let value = if kind == 1 {
            Some(Value::Structure(decode_at(content, depth + 1)?))
        } else {
            primitive(kind, content)
        };
        let Some(value) = value else {
            bail!(InvalidMessage, "{tag} has an invalid value: type {kind}, {length} bytes")
        };
        items.push(tag.with(value));
        bytes = rest;
    }
    Ok(items)
}

fn primitive(kind: u8, content: &[u8]) -> Option<Value> {
    let four = || content.try_into().ok();
    let eight = || content.try_into().ok().map(i64::from_be_bytes);
    Some(match kind {
        2 => Value::Integer(i32::from_be_bytes(four()?)),
        3 => Value::LongInteger(eight()?),
        4 if content.len().is_multiple_of(8) => Value::BigInteger(content.to_vec()),
        5 => Value::Enumeration(u32::from_be_bytes(four()?)),
        6 => Value::Boolean(eight().filter(|number| matches!(number, 0 | 1))? == 1),
        7 => Value::Text(str::from_utf8(content).ok()?.to_owned()),
        8 => Value::Bytes(content.to_vec()),
        9 => Value::DateTime(eight()?),
        10 => Value::Interval(u32::from_be_bytes(four()?)),
        _ => return None,
    })
}

pub(crate) fn encode(item: &Item) -> Vec<u8> {
    let mut bytes = Vec::new();
    append(item, &mut bytes);
    bytes
}

/// The length of [`encode`]'s result.
pub(crate) fn encoded_length(item: &Item) -> usize {
    HEADER_BYTES
        + match &item.value {
            Value::Structure(fields) => fields.iter().map(encoded_length).sum(),
            Value::Text(text) => text.len().next_multiple_of(8),
            Value::BigInteger(bytes) | Value::Bytes(bytes) => bytes.len().next_multiple_of(8),
            _ => 8,
        }
}

fn append(Item { tag, value }: &Item, out: &mut Vec<u8>) {
    let start = out.len();
    out.extend([0; HEADER_BYTES]);
    let mut put = |kind: u8, content: &[u8]| {
        out.extend(content);
        kind
    };
    let kind = match value {
        Value::Structure(fields) => {
            fields.iter().for_each(|field| append(field, out));
            1
        }
        Value::Integer(number) => put(2, &number.to_be_bytes()),
        Value::LongInteger(number) => put(3, &number.to_be_bytes()),
        Value::BigInteger(bytes) => put(4, bytes),
        Value::Enumeration(number) => put(5, &number.to_be_bytes()),
        Value::Boolean(value) => put(6, &u64::from(*value).to_be_bytes()),
        Value::Text(text) => put(7, text.as_bytes()),
        Value::Bytes(bytes) => put(8, bytes),
        Value::DateTime(seconds) => put(9, &seconds.to_be_bytes()),
        Value::Interval(seconds) => put(10, &seconds.to_be_bytes()),
    };
    let length = out.len() - start - HEADER_BYTES;
    let header = u64::from(tag.0) << 40 | u64::from(kind) << 32 | length as u64;
    out[start..start + HEADER_BYTES].copy_from_slice(&header.to_be_bytes());
    out.resize(out.len().next_multiple_of(8), 0);
}

#[cfg(test)]
mod tests {
    use strongroom_files::from_hex;

    use super::*;

    const TAG: Tag = Tag(0x42_0020);

    /// From section 9.1.2.
    #[test]
    fn the_standards_examples_encode_and_decode() {
        let structure = [Tag(0x42_0004).enumeration(254), Tag(0x42_0005).integer(255)];
        for (item, digits) in [
            (TAG.integer(8), "42002002000000040000000800000000"),
            (
                TAG.with(Value::LongInteger(123_456_789_000_000_000)),
                "420020030000000801b69b4ba5749200",
            ),
            (
                TAG.big_integer(&from_hex::<Vec<u8>>("03fd35eb6bc2df4618080000").unwrap()),
                "42002004000000100000000003fd35eb6bc2df4618080000",
            ),
            (TAG.with(Value::Boolean(true)), "42002006000000080000000000000001"),
            (TAG.text("Hello World"), "420020070000000b48656c6c6f20576f726c640000000000"),
            (TAG.bytes([1, 2, 3]), "42002008000000030102030000000000"),
            (TAG.with(Value::DateTime(0x47da_67f8)), "42002009000000080000000047da67f8"),
            (TAG.with(Value::Interval(864_000)), "4200200a00000004000d2f0000000000"),
            (
                TAG.structure(structure),
                "42002001000000204200040500000004000000fe000000004200050200000004000000ff00000000",
            ),
        ] {
            let bytes = from_hex::<Vec<u8>>(digits).unwrap();
            assert_eq!((encode(&item), encoded_length(&item)), (bytes.clone(), bytes.len()));
            assert!(decode(&bytes).unwrap() == [item]);
        }
    }

    #[test]
    fn malformed_items_are_refused() {
        for digits in [
            "420020",
            "4200200200000004",
            "42002002000000080000000000000008",
            "42002006000000080000000000000002",
            "4200200700000001ff00000000000000",
            "4200200b000000080000000000000000",
            "42002001ffffffff",
        ] {
            assert!(decode(&from_hex::<Vec<u8>>(digits).unwrap()).is_err(), "{digits}");
        }
        let nested = |levels| (0..levels).fold(TAG.integer(1), |inner, _| TAG.structure([inner]));
        assert!(decode(&encode(&nested(DEPTH_MAX - 1))).is_ok());
        assert!(decode(&encode(&nested(DEPTH_MAX))).is_err());
    }
}
