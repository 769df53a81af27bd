//! Small parts that several pages share.

use maud::{Markup, Render, html};

use crate::inspector::StatusLevel;

/// A tone renders as its CSS class.
impl Render for StatusLevel {
    fn render_to(&self, buffer: &mut String) {
        buffer.push_str(match self {
            Self::Good => "good",
            Self::Neutral => "neutral",
            Self::Warning => "warning",
            Self::Bad => "bad",
        });
    }
}

pub(crate) fn heading(title: &str, subtitle: impl Render) -> Markup {
    html! { hgroup { h1 { (title) } p { (subtitle) } } }
}

/// The page's main news. Screen readers announce it when it changes.
pub(crate) fn banner(tone: StatusLevel, headline: &str, detail: impl Render) -> Markup {
    html! { div.banner.(tone) role="status" { (icon(tone)) div { strong { (headline) } p { (detail) } } } }
}

pub(crate) fn badge(tone: StatusLevel, text: impl Render) -> Markup {
    html! { span.badge.(tone) { (icon(tone)) span { (text) } } }
}

/// Each tone has its own shape, so that nothing depends on colour alone.
fn icon(tone: StatusLevel) -> Markup {
    let sign = match tone {
        StatusLevel::Good => "M6 10.3l2.8 2.8 5.2-5.8",
        StatusLevel::Neutral => "M6 10h0M10 10h0M14 10h0",
        StatusLevel::Warning => "M10 5.5v5M10 14.2h0",
        StatusLevel::Bad => "M7 7l6 6M13 7l-6 6",
    };
    html! { svg.icon viewBox="0 0 20 20" aria-hidden="true" { circle cx="10" cy="10" r="10" {} path d=(sign) {} } }
}

/// One row of a `dl.facts`.
pub(crate) fn fact(name: &str, value: impl Render) -> Markup {
    html! { div { dt { (name) } dd { (value) } } }
}

/// Commands for a terminal. People run them unread, so never put a name or tag into one.
pub(crate) fn commands(lines: &[&str]) -> Markup {
    html! { div.commands { pre { (lines.join("\n")) } button.needs-script type="button" data-copy { "Copy" } } }
}

/// Hexadecimal digits in groups, for comparing by eye. A copy has no spaces.
pub(crate) fn fingerprint(bytes: &[u8]) -> Markup {
    html! { p.fingerprint { @for group in bytes.chunks(4) { span { (strongroom_files::hex(group)) } } } }
}

/// Something that is under way.
pub(crate) fn waiting(text: &str) -> Markup {
    html! { p { (badge(StatusLevel::Neutral, text)) span.without-script { " Reload the page to see the result." } } }
}
