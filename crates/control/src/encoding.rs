//! Bytes as text, as requests, their signatures and names want it.

/// Each byte but letters, digits, `-._~` (RFC 3986) and those of `also` as %XX.
pub(crate) fn percent(text: &str, also: &[u8]) -> String {
    let mut encoded = String::with_capacity(text.len());
    for byte in text.bytes() {
        if byte.is_ascii_alphanumeric() || b"-._~".contains(&byte) || also.contains(&byte) {
            encoded.push(char::from(byte));
        } else {
            encoded += &format!("%{byte:02X}");
        }
    }
    encoded
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_encoded_once_and_keep_their_folders() {
        assert_eq!(percent("a b/ü+~", b"/"), "a%20b/%C3%BC%2B~");
        assert_eq!(percent("a/b", b""), "a%2Fb");
    }
}
