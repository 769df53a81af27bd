//! Entry points for the fuzz targets: a browser's forms and cookies.

use crate::form::Form;

/// Parses a query string or a form, and returns the link to its second page.
#[must_use]
pub fn form_link(text: &str) -> Option<String> {
    let form = Form::parse(text).ok()?;
    std::hint::black_box(form.text("page"));
    Some(form.link_with("page", "2"))
}

/// The cookie of this name in a Cookie header.
#[must_use]
pub fn cookie<'a>(header: &'a str, name: &str) -> Option<&'a str> {
    crate::router::cookie_value(header, name)
}
