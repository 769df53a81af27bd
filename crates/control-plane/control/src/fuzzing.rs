//! Entry points for the fuzz targets: a request to the region's API.

use strongroom_aws::document::Document;

use crate::query;
use crate::server::operation::RequestHead;

/// The input of a POST request that names an operation. `headers` are X-Amz-Target, Content-Type and smithy-protocol.
#[must_use]
pub fn request(path: &str, headers: [Option<&str>; 3], body: &[u8]) -> Option<Document> {
    let [target, content_type, smithy] = headers;
    let action = query::action(body);
    let head = RequestHead { method: "POST", path, target, content_type, smithy, action };
    head.operation().ok()?;
    head.protocol().decode(body).ok()
}

/// A form of the query protocol.
#[must_use]
pub fn form(body: &[u8]) -> Option<Document> {
    query::decode(body).ok()
}
