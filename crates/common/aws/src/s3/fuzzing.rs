//! Entry points for the fuzz targets: what a bucket's server can send.

use super::listing::ObjectListing;
use super::request::{S3Request, S3Response};

/// The objects of a list whose server sends this page for ever. `None` if the client gives up.
#[must_use]
pub fn list(page: &str, directory: &str, after: &str) -> Option<Vec<(String, u64)>> {
    let mut listing = ObjectListing::new(directory, after);
    while listing.add_page(page).ok()?.is_some() {}
    Some(listing.objects)
}

/// The error's text for a refusal, and the region that the client would move to.
#[must_use]
pub fn refusal(status: u16, body: &[u8]) -> (String, Option<String>) {
    let response = S3Response::new(status, body);
    std::hint::black_box(response.is_transient());
    (response.to_error(&S3Request::get("key", &[])).to_string(), response.region())
}
