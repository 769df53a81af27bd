//! Parameters that are one of a few choices, which OpenSSL's callers give by a number or by a word.

use std::ffi::CStr;

use crate::abi::param::{InputParams, ParamValue};

/// The row that a parameter names by its word or by its number.
pub(crate) fn named<T: Copy>(
    rows: &[(T, i64, &CStr)],
    given: InputParams<'_>,
    parameter: &CStr,
) -> Option<T> {
    let (word, number) = (given.text(parameter), number(given, parameter));
    let row = rows.iter().find(|(_, its_number, its_word)| {
        Some(*its_number) == number || word.is_some_and(|word| its_word.to_str() == Ok(word))
    });
    row.map(|row| row.0)
}

/// A number, which may come as text: OpenSSL's commands pass on what was typed.
pub(crate) fn number(given: InputParams<'_>, parameter: &CStr) -> Option<i64> {
    given.int(parameter).or_else(|| given.text(parameter)?.parse().ok())
}

/// A row as OpenSSL asks for it.
pub(crate) fn word<T: PartialEq>(
    rows: &[(T, i64, &'static CStr)],
    wanted: T,
) -> Option<ParamValue<'static>> {
    let (_, number, word) = rows.iter().find(|row| row.0 == wanted)?;
    Some(ParamValue::Word(*number, word))
}
