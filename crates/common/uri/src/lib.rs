//! The URIs that people write into settings: that of a key in a PKCS#11 token, and that of an HTTP server.
//!
//! It only parses them. `token` finds the key, and `aws` calls the server.

#![forbid(unsafe_code)]

mod key_uri;

use http::Uri;

pub use self::key_uri::KeyUri;

/// Parses a server's URL.
///
/// # Errors
/// A message, if it is not an HTTP or HTTPS URL with a host.
pub fn parse_endpoint(url: &str) -> Result<Uri, String> {
    let is_http = |uri: &Uri| matches!(uri.scheme_str(), Some("http" | "https"));
    url.parse().ok().filter(is_http).ok_or_else(|| {
        format!("invalid endpoint `{url}`: expected a URL that begins with https:// or http://")
    })
}
