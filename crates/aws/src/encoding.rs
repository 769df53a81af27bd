//! Text encodings for requests, signatures and names.

/// Encodes each byte as %XX, except letters, digits, `-._~` (RFC 3986) and those in `also`.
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

/// Decodes a name or value of a form.
///
/// # Errors
/// An escape is malformed, or the result is not UTF-8.
pub fn form_value(text: &str) -> Result<String, String> {
    let mut bytes = Vec::with_capacity(text.len());
    let mut rest = text.bytes();
    while let Some(byte) = rest.next() {
        bytes.push(match byte {
            b'+' => b' ',
            b'%' => {
                let digit = |byte: Option<u8>| char::from(byte?).to_digit(16);
                let (high, low) = (digit(rest.next()), digit(rest.next()));
                let byte = high.zip(low).map(|(high, low)| (high << 4 | low) as u8);
                byte.ok_or("an escape is not two digits")?
            }
            byte => byte,
        });
    }
    String::from_utf8(bytes).map_err(|_| "a value is not UTF-8".to_owned())
}

/// A UUID of version 4.
pub fn uuid(mut random: [u8; 16]) -> String {
    random[6] = random[6] & 0x0f | 0x40;
    random[8] = random[8] & 0x3f | 0x80;
    uuid_text(&random)
}

/// The usual spelling of any UUID.
pub fn uuid_text(bytes: &[u8; 16]) -> String {
    let digits = strongroom_files::hex(bytes);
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
