//! Bytes as hexadecimal digits, in constant time: some are keys.

/// Two lower-case digits for each byte.
#[must_use]
pub fn hex(bytes: &[u8]) -> String {
    base16ct::lower::encode_string(bytes)
}

/// Pairs of digits in either case, as a `Vec` or as an array of exactly that length.
#[must_use]
pub fn from_hex<T: TryFrom<Vec<u8>>>(text: &str) -> Option<T> {
    base16ct::mixed::decode_vec(text).ok()?.try_into().ok()
}
