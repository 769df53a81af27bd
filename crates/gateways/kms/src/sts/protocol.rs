//! STS's query protocol: a form comes in, and XML goes out.

use std::collections::BTreeMap;

use strongroom_aws::document::{Document, DocumentBuilder};
use strongroom_aws::encoding::form_value;
use strongroom_aws::xml;

use crate::error::{ApiError, ErrorCode, Result};
use crate::events::RequestEvent;

pub(crate) const INVALID_ACTION: ErrorCode = ErrorCode::Other("InvalidAction", 400);
pub(crate) const NAME_CHARS: &str = "+=,.@_-";

/// Whether a request to the KMS API's port is meant for STS.
pub(crate) fn is_sts(headers: &hyper::HeaderMap) -> bool {
    let content_type = headers.get(hyper::header::CONTENT_TYPE);
    !headers.contains_key("x-amz-target")
        && content_type
            .is_some_and(|it| it.as_bytes().starts_with(b"application/x-www-form-urlencoded"))
}

/// A form's fields as strings. None of the members that are read here is nested.
pub(crate) fn decode_form(body: &[u8]) -> Result<Document> {
    let field = |pair: &str| {
        let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
        Ok((form_value(name)?, Document::Text(form_value(value)?)))
    };
    let fields: std::result::Result<BTreeMap<_, _>, String> =
        String::from_utf8_lossy(body).split('&').map(field).collect();
    let fields = fields.map_err(|e| ApiError::invalid(format!("The form is malformed: {e}.")))?;
    Ok(Document::Map(fields.into_iter().collect()))
}

pub(crate) fn refusal(error: &ApiError) -> (&'static str, u16, Document) {
    let (name, status) = match error.code {
        ErrorCode::InvalidRequest => ("ValidationError", 400),
        code => code.common(),
    };
    let body = DocumentBuilder::default().text("Code", name).text("Message", &error.message);
    (name, status, body.done())
}

pub(crate) fn encode(event: &RequestEvent, status: u16, body: &Document) -> Vec<u8> {
    let (namespace, members) = (xml::STS_NAMESPACE, elements(body));
    match status {
        200 => xml::response(namespace, event.name, &members, &event.id),
        _ => xml::error_response(namespace, status, &members, &event.id),
    }
}

/// The outputs here have only strings and structures.
fn elements(document: &Document) -> String {
    match document {
        Document::Text(text) => xml::escaped(text),
        Document::Map(members) => {
            let element =
                |(name, value): &(String, _)| format!("<{name}>{}</{name}>", elements(value));
            members.iter().map(element).collect()
        }
        _ => String::new(),
    }
}
