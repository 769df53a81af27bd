//! SoftHSM2's object file: a generation count, then records of attribute type, kind and value.
//! All integers have 8 bytes and are big-endian.

use strongroom_vault::attributes::{Attribute, encode_template};

const BOOLEAN: u64 = 1;
const NUMBER: u64 = 2;
const BYTES: u64 = 3;
const TEMPLATE: u64 = 4;
const MECHANISMS: u64 = 5;

pub(crate) struct AttributeRecord {
    /// In the wire's form.
    pub(super) attribute: Attribute,
    /// In a private object, only byte strings are encrypted.
    pub(super) is_bytes: bool,
}

/// `None` if the file is damaged.
pub(crate) fn parse(mut file: &[u8]) -> Option<Vec<AttributeRecord>> {
    let _generation = number(&mut file)?;
    records(file, false)
}

fn records(mut input: &[u8], is_nested: bool) -> Option<Vec<AttributeRecord>> {
    let mut found = Vec::new();
    let input = &mut input;
    while !input.is_empty() {
        let (kind, form) = (number(input)?, number(input)?);
        let attribute = match form {
            BOOLEAN => Attribute::boolean(kind, *input.split_off_first()? != 0),
            NUMBER => Attribute::number(kind, number(input)?),
            BYTES => Attribute::new(kind, counted(input, 1)?),
            TEMPLATE if !is_nested => {
                let inner = records(counted(input, 1)?, true)?;
                let inner: Vec<_> = inner.into_iter().map(|record| record.attribute).collect();
                Attribute::new(kind, encode_template(&inner))
            }
            MECHANISMS => {
                let mut numbers = counted(input, 8)?.to_vec();
                numbers.chunks_mut(8).for_each(<[u8]>::reverse);
                Attribute::new(kind, numbers)
            }
            _ => return None,
        };
        found.push(AttributeRecord { attribute, is_bytes: form == BYTES });
    }
    Some(found)
}

fn number(input: &mut &[u8]) -> Option<u64> {
    input.split_off(..8)?.try_into().ok().map(u64::from_be_bytes)
}

fn counted<'a>(input: &mut &'a [u8], item_bytes: usize) -> Option<&'a [u8]> {
    let count = usize::try_from(number(input)?).ok()?;
    input.split_off(..count.checked_mul(item_bytes)?)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn no_length_makes_it_panic(words in prop::collection::vec(prop_oneof![0..6_u64, Just(24), Just(u64::MAX)], 0..12)) {
            super::parse(&words.into_iter().flat_map(u64::to_be_bytes).collect::<Vec<_>>());
        }
    }
}
