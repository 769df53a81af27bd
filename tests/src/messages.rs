//! The words of the product's messages that several tests look for, shared with the tests in Python.

const TABLE: &str = include_str!("../clients/messages.py");

/// The words of this name in `tests/clients/messages.py`.
///
/// # Panics
/// If there is no such name.
#[must_use]
pub fn message(name: &str) -> &'static str {
    let words =
        |line: &'static str| line.strip_prefix(name)?.strip_prefix(" = \"")?.strip_suffix('"');
    TABLE.lines().find_map(words).unwrap_or_else(|| panic!("messages.py has no {name}"))
}
