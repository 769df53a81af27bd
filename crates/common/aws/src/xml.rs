//! The little XML that S3 and the query protocol need: escaping, the envelopes of responses, and the text of elements
//! that don't nest in themselves.

/// The namespace of STS's responses.
pub const STS_NAMESPACE: &str = "https://sts.amazonaws.com/doc/2011-06-15/";

/// The query protocol's response around the elements of an output.
pub fn response(namespace: &str, action: &str, output: &str, request_id: &str) -> Vec<u8> {
    format!(
        "<{action}Response xmlns=\"{namespace}\"><{action}Result>{output}</{action}Result>\
         <ResponseMetadata><RequestId>{request_id}</RequestId></ResponseMetadata></{action}Response>"
    )
    .into_bytes()
}

/// The query protocol's response around the elements `Code` and `Message` of an error.
pub fn error_response(namespace: &str, status: u16, error: &str, request_id: &str) -> Vec<u8> {
    let fault = if status < 500 { "Sender" } else { "Receiver" };
    format!(
        "<ErrorResponse xmlns=\"{namespace}\"><Error><Type>{fault}</Type>{error}</Error>\
         <RequestId>{request_id}</RequestId></ErrorResponse>"
    )
    .into_bytes()
}

/// The insides of all elements of this name.
pub fn elements<'a>(text: &'a str, name: &str) -> impl Iterator<Item = &'a str> {
    let (open, close) = (format!("<{name}>"), format!("</{name}>"));
    let mut rest = text;
    std::iter::from_fn(move || {
        let (_, after) = rest.split_once(&open)?;
        let (inside, after) = after.split_once(&close)?;
        rest = after;
        Some(inside)
    })
}

/// The text of the first element of this name; none if it is empty.
pub fn element(text: &str, name: &str) -> Option<String> {
    elements(text, name).next().filter(|inside| !inside.is_empty()).map(plain)
}

/// Escapes text. Control characters become U+FFFD, because XML can't hold them.
pub fn escaped(text: &str) -> String {
    let text = text.replace(|c: char| c.is_control() && !matches!(c, '\n' | '\t'), "\u{fffd}");
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;").replace('"', "&quot;")
}

fn plain(inside: &str) -> String {
    let mut text = inside.to_owned();
    // The ampersand last, or `&amp;lt;` would become `<`.
    for (name, character) in [
        ("&lt;", "<"),
        ("&gt;", ">"),
        ("&quot;", "\""),
        ("&#34;", "\""),
        ("&apos;", "'"),
        ("&#39;", "'"),
        ("&amp;", "&"),
    ] {
        text = text.replace(name, character);
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn elements_are_found_and_their_text_is_plain() {
        let text =
            "<List><Contents><Key>a&amp;lt;b</Key></Contents><Contents><Key/></Contents><Key>";
        let keys: Vec<_> =
            elements(text, "Contents").map(|inside| element(inside, "Key")).collect();
        assert_eq!(keys, [Some("a&lt;b".to_owned()), None]);
        assert_eq!(element(&format!("<E>{}</E>", escaped("<\"&\">")), "E").unwrap(), "<\"&\">");
    }
}
