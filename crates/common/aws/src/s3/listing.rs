//! Collects the pages of a list of objects, and stops if the server never sends a last one.

use std::collections::HashSet;
use std::io;

use strongroom_files::escape;

use crate::encoding::sha256_hex;
use crate::xml;

/// A full page has a thousand objects, but S3 may send empty ones while it skips deleted versions.
const PAGES_MAX: usize = 100_000;
/// About ten million objects.
const LIST_BYTES_MAX: usize = 1 << 30;

/// The pages so far.
pub(super) struct ObjectListing<'a> {
    directory: &'a str,
    after: &'a str,
    /// Relative names and sizes.
    pub(super) objects: Vec<(String, u64)>,
    size_bytes: usize,
    /// Hashes, because the server chooses a token's length.
    token_hashes: HashSet<String>,
}

impl<'a> ObjectListing<'a> {
    /// Keeps the objects under the prefix `directory` whose relative names sort after `after`.
    pub(super) fn new(directory: &'a str, after: &'a str) -> Self {
        Self { directory, after, objects: Vec::new(), size_bytes: 0, token_hashes: HashSet::new() }
    }

    /// Returns the token of the next page, if there is one.
    ///
    /// # Errors
    /// The server has repeated a token, or the list is too long.
    pub(super) fn add_page(&mut self, page: &str) -> io::Result<Option<String>> {
        for object in xml::elements(page, "Contents") {
            let (key, size) = (xml::element(object, "Key"), xml::element(object, "Size"));
            let name = key.and_then(|key| Some(key.strip_prefix(self.directory)?.to_owned()));
            let size = size.and_then(|size| size.parse::<u64>().ok());
            // A directory that somebody has made by hand is an object without a name in it.
            if let Some(entry) = name.filter(|name| name.as_str() > self.after).zip(size) {
                self.size_bytes += size_of::<(String, u64)>() + entry.0.len();
                self.objects.push(entry);
            }
        }
        let Some(token) = xml::element(page, "NextContinuationToken") else { return Ok(None) };
        let problem = if !self.token_hashes.insert(sha256_hex(token.as_bytes())) {
            "the server has repeated a continuation token".to_owned()
        } else if self.token_hashes.len() >= PAGES_MAX {
            format!("the list has more than {PAGES_MAX} pages")
        } else if self.size_bytes > LIST_BYTES_MAX {
            format!("the list is larger than {} MiB", LIST_BYTES_MAX >> 20)
        } else {
            return Ok(Some(token));
        };
        Err(io::Error::other(format!(
            "cannot list `{}`: {problem}. Check the endpoint, and any proxy before it",
            escape::line(self.directory)
        )))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn page(token: usize) -> String {
        format!("<NextContinuationToken>{token}</NextContinuationToken>")
    }

    #[test]
    fn repeated_token_ends_the_list() {
        let mut listing = ObjectListing::new("new/", "");
        assert_eq!(listing.add_page(&page(1)).unwrap().unwrap(), "1");
        assert_eq!(listing.add_page(&page(2)).unwrap().unwrap(), "2");
        let error = listing.add_page(&page(1)).unwrap_err().to_string();
        assert!(error.contains("repeated a continuation token"), "{error}");
    }

    #[test]
    fn endless_list_ends_at_a_limit() {
        let mut listing = ObjectListing::new("new/", "");
        let error = (0..PAGES_MAX).find_map(|token| listing.add_page(&page(token)).err());
        assert!(error.unwrap().to_string().contains("more than 100000 pages"));

        let mut listing =
            ObjectListing { size_bytes: LIST_BYTES_MAX, ..ObjectListing::new("new/", "") };
        let object = "<Contents><Key>new/a</Key><Size>7</Size></Contents>";
        let error = listing.add_page(&format!("{object}{}", page(1))).unwrap_err();
        assert!(error.to_string().contains("larger than 1024 MiB"), "{error}");
    }
}
