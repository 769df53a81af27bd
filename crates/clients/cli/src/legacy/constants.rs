//! The numbers that the older tools have for attributes (CloudHSM User Guide, "Key attribute
//! reference").

use cryptoki_sys::*;

use crate::attributes::{to_hex, ulong};
use crate::error::{Result, usage};
use crate::key::KeyAttributes;

/// All attributes of a key, in one word.
pub(crate) const ALL: u64 = 512;

/// How a value is shown.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum DisplayFormat {
    /// One byte.
    Flag,
    /// A small number, in one byte's digits.
    Byte,
    /// A number in four bytes' digits.
    Number,
    /// Text.
    Text,
    /// Bytes.
    Bytes,
}

/// One attribute.
#[derive(Debug)]
pub(crate) struct AttributeConstant {
    /// `OBJ_ATTR_…`
    pub(crate) name: &'static str,
    /// The tools' number.
    pub(crate) number: u64,
    /// PKCS#11's number.
    pub(crate) cka: u64,
    form: DisplayFormat,
}

const fn row(name: &'static str, number: u64, cka: u64, form: DisplayFormat) -> AttributeConstant {
    AttributeConstant { name, number, cka, form }
}

/// In the order of the guide's table.
pub(crate) static CONSTANTS: &[AttributeConstant] = &[
    row("OBJ_ATTR_CLASS", 0, CKA_CLASS, DisplayFormat::Byte),
    row("OBJ_ATTR_TOKEN", 1, CKA_TOKEN, DisplayFormat::Flag),
    row("OBJ_ATTR_PRIVATE", 2, CKA_PRIVATE, DisplayFormat::Flag),
    row("OBJ_ATTR_LABEL", 3, CKA_LABEL, DisplayFormat::Text),
    row("OBJ_ATTR_TRUSTED", 134, CKA_TRUSTED, DisplayFormat::Flag),
    row("OBJ_ATTR_KEY_TYPE", 256, CKA_KEY_TYPE, DisplayFormat::Byte),
    row("OBJ_ATTR_ID", 258, CKA_ID, DisplayFormat::Bytes),
    row("OBJ_ATTR_SENSITIVE", 259, CKA_SENSITIVE, DisplayFormat::Flag),
    row("OBJ_ATTR_ENCRYPT", 260, CKA_ENCRYPT, DisplayFormat::Flag),
    row("OBJ_ATTR_DECRYPT", 261, CKA_DECRYPT, DisplayFormat::Flag),
    row("OBJ_ATTR_WRAP", 262, CKA_WRAP, DisplayFormat::Flag),
    row("OBJ_ATTR_UNWRAP", 263, CKA_UNWRAP, DisplayFormat::Flag),
    row("OBJ_ATTR_SIGN", 264, CKA_SIGN, DisplayFormat::Flag),
    row("OBJ_ATTR_VERIFY", 266, CKA_VERIFY, DisplayFormat::Flag),
    row("OBJ_ATTR_DERIVE", 268, CKA_DERIVE, DisplayFormat::Flag),
    row("OBJ_ATTR_MODULUS", 288, CKA_MODULUS, DisplayFormat::Bytes),
    row("OBJ_ATTR_MODULUS_BITS", 289, CKA_MODULUS_BITS, DisplayFormat::Number),
    row("OBJ_ATTR_PUBLIC_EXPONENT", 290, CKA_PUBLIC_EXPONENT, DisplayFormat::Bytes),
    row("OBJ_ATTR_VALUE_LEN", 353, CKA_VALUE_LEN, DisplayFormat::Number),
    row("OBJ_ATTR_EXTRACTABLE", 354, CKA_EXTRACTABLE, DisplayFormat::Flag),
    row("OBJ_ATTR_LOCAL", 355, CKA_LOCAL, DisplayFormat::Flag),
    row("OBJ_ATTR_NEVER_EXTRACTABLE", 356, CKA_NEVER_EXTRACTABLE, DisplayFormat::Flag),
    row("OBJ_ATTR_ALWAYS_SENSITIVE", 357, CKA_ALWAYS_SENSITIVE, DisplayFormat::Flag),
    row("OBJ_ATTR_DESTROYABLE", 370, CKA_DESTROYABLE, DisplayFormat::Flag),
    row("OBJ_ATTR_KCV", 371, CKA_CHECK_VALUE, DisplayFormat::Bytes),
    row("OBJ_ATTR_WRAP_WITH_TRUSTED", 528, CKA_WRAP_WITH_TRUSTED, DisplayFormat::Flag),
    row("OBJ_ATTR_WRAP_TEMPLATE", 1_073_742_353, CKA_WRAP_TEMPLATE, DisplayFormat::Bytes),
    row("OBJ_ATTR_UNWRAP_TEMPLATE", 1_073_742_354, CKA_UNWRAP_TEMPLATE, DisplayFormat::Bytes),
];

impl AttributeConstant {
    /// The row of a number, as it is typed.
    pub(crate) fn find(number: &str) -> Result<&'static Self> {
        let known = number.parse().ok();
        CONSTANTS
            .iter()
            .find(|row| Some(row.number) == known)
            .ok_or_else(|| usage!("{number} is not an attribute's number: see listAttributes"))
    }

    /// Parses typed text into PKCS#11's form.
    pub(crate) fn parse(&self, text: &str) -> Result<Vec<u8>> {
        let wrong = || usage!("{}: '{text}' is not a valid value", self.name);
        match self.form {
            DisplayFormat::Flag => match text {
                "0" => Ok(vec![0]),
                "1" => Ok(vec![1]),
                _ => Err(wrong()),
            },
            DisplayFormat::Byte | DisplayFormat::Number => {
                text.parse().map(ulong).map_err(|_| wrong())
            }
            DisplayFormat::Text => Ok(text.as_bytes().to_vec()),
            DisplayFormat::Bytes => {
                Ok(crate::attributes::from_hex(text).unwrap_or_else(|| text.as_bytes().to_vec()))
            }
        }
    }

    /// A key's value as it is shown; `None` if the key has none.
    pub(crate) fn show(&self, key: &KeyAttributes) -> Option<String> {
        let value = key.value(self.cka)?;
        let number = || <[u8; 8]>::try_from(value).ok().map(u64::from_le_bytes);
        Some(match self.form {
            DisplayFormat::Flag => format!("0x{:02x}", value.first().copied().unwrap_or(0)),
            DisplayFormat::Byte => format!("0x{:02x}", number()?),
            DisplayFormat::Number => format!("0x{:08x}", number()?),
            DisplayFormat::Text => String::from_utf8_lossy(value).into_owned(),
            DisplayFormat::Bytes if value.is_empty() => String::new(),
            DisplayFormat::Bytes => to_hex(value),
        })
    }

    /// The length of a value as the tools count it, in bytes.
    pub(crate) fn length(&self, key: &KeyAttributes) -> usize {
        match self.form {
            DisplayFormat::Byte | DisplayFormat::Number => 4,
            _ => key.value(self.cka).map_or(0, <[u8]>::len),
        }
    }
}

/// The list that both tools print.
pub(crate) fn list() -> String {
    let rows = CONSTANTS.iter().map(|row| (row.name, row.number)).chain([("OBJ_ATTR_ALL", ALL)]);
    let rows = rows.map(|(name, number)| format!("      {name:<32}= {number}\n"));
    format!(
        "\nDescription\n===========\nThe following are all of the possible attribute values for \
         getAttribute.\n\n{}",
        rows.collect::<String>()
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_the_guides_and_each_stands_once() {
        let numbers: Vec<u64> = CONSTANTS.iter().map(|row| row.number).collect();
        assert_eq!(
            numbers,
            [
                0,
                1,
                2,
                3,
                134,
                256,
                258,
                259,
                260,
                261,
                262,
                263,
                264,
                266,
                268,
                288,
                289,
                290,
                353,
                354,
                355,
                356,
                357,
                370,
                371,
                528,
                1_073_742_353,
                1_073_742_354
            ]
        );
        assert!(list().contains("OBJ_ATTR_WRAP_WITH_TRUSTED      = 528\n"));
        assert!(AttributeConstant::find("134").is_ok() && AttributeConstant::find("5").is_err());
        assert!(AttributeConstant::find("trusted").is_err());
    }

    #[test]
    fn a_flag_is_0_or_1() {
        let trusted = AttributeConstant::find("134").ok().unwrap();
        assert_eq!(trusted.parse("1").ok(), Some(vec![1]));
        assert!(trusted.parse("true").is_err());
    }
}
