//! Bytes as text, as requests, their signatures and names want it.

/// Each byte but letters, digits, `-._~` (RFC 3986) and those of `also` as %XX.
pub fn percent(text: &str, also: &[u8]) -> String {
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

/// A UUID of version 4.
pub fn uuid(mut random: [u8; 16]) -> String {
    random[6] = random[6] & 0x0f | 0x40;
    random[8] = random[8] & 0x3f | 0x80;
    let digits = strongroom_files::hex(&random);
    let parts = [&digits[..8], &digits[8..12], &digits[12..16], &digits[16..20], &digits[20..]];
    parts.join("-")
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
