//! Parameters that are one of a few choices, which OpenSSL's callers give by a number or by a name.

use std::ffi::CStr;

use crate::abi::param::{InputParams, ParamValue};

/// The row that a parameter names by its name or by its number.
pub(crate) fn named<T: Copy>(
    rows: &[(T, i64, &CStr)],
    given: InputParams<'_>,
    parameter: &CStr,
) -> Option<T> {
    let (name, number) = (given.text(parameter), number(given, parameter));
    let row = rows.iter().find(|(_, its_number, its_name)| {
        Some(*its_number) == number || name.is_some_and(|name| its_name.to_str() == Ok(name))
    });
    row.map(|row| row.0)
}

/// A number, which may come as text: OpenSSL's commands pass on what was typed.
pub(crate) fn number(given: InputParams<'_>, parameter: &CStr) -> Option<i64> {
    given.int(parameter).or_else(|| given.text(parameter)?.parse().ok())
}

/// A row as OpenSSL asks for it.
pub(crate) fn to_param<T: PartialEq>(
    rows: &[(T, i64, &'static CStr)],
    wanted: T,
) -> Option<ParamValue<'static>> {
    let (_, number, name) = rows.iter().find(|row| row.0 == wanted)?;
    Some(ParamValue::Choice(*number, name))
}
