//! Text encodings for requests, signatures and names.

use std::borrow::Cow;

use aws_lc_rs::digest::{SHA256, digest};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};

/// Everything but RFC 3986's unreserved characters.
const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');
const RESERVED_IN_PATH: &AsciiSet = &RESERVED.remove(b'/');

/// Encodes one component of a URL.
pub fn percent_encode(text: &str) -> Cow<'_, str> {
    utf8_percent_encode(text, RESERVED).into()
}

/// Encodes a path, and keeps its slashes.
pub fn percent_encode_path(text: &str) -> Cow<'_, str> {
    utf8_percent_encode(text, RESERVED_IN_PATH).into()
}

/// Decodes a name or value of a form.
///
/// # Errors
/// An escape is malformed, or the result is not UTF-8.
pub fn form_value(text: &str) -> Result<String, String> {
    // The library would let a malformed escape through.
    let is_escape = |rest: &str| rest.bytes().take(2).filter(u8::is_ascii_hexdigit).count() == 2;
    if !text.split('%').skip(1).all(is_escape) {
        return Err("% must be followed by two hexadecimal digits".to_owned());
    }
    let text = text.replace('+', " ");
    let decoded = percent_decode_str(&text).decode_utf8();
    decoded.map(Cow::into_owned).map_err(|_| "a form value is not valid UTF-8".to_owned())
}

/// The SHA-256 of some bytes, in hexadecimal.
pub fn sha256_hex(bytes: &[u8]) -> String {
    strongroom_files::hex(digest(&SHA256, bytes).as_ref())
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
    fn only_paths_keep_their_slashes() {
        assert_eq!(percent_encode_path("a b/ü+~"), "a%20b/%C3%BC%2B~");
        assert_eq!(percent_encode("a/b"), "a%2Fb");
    }

    #[test]
    fn form_values_are_decoded_strictly() {
        assert_eq!(form_value("a+b%2b%C3%BC%2520").unwrap(), "a b+ü%20");
        for bad in ["%", "%f", "%zz", "%%41", "%4ü", "%ff"] {
            assert!(form_value(bad).is_err(), "{bad}");
        }
    }
}
