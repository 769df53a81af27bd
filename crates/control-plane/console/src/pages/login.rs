//! The pages that need no session: signing in, and errors.

use hyper::StatusCode;
use maud::{Markup, html};

use crate::reply::PageError;
use crate::view::layout::bare;
use crate::view::widgets::commands;

/// Opening the link spends nothing, so a program that previews links does no harm.
pub(crate) fn sign_in(code: Option<&str>, has_control_plane: bool) -> Markup {
    let content = html! {
        @if let Some(code) = code {
            @if has_control_plane {
                p { "This link opens the console with the permissions of the access key that created it." }
            } @else {
                p { "This link opens a read-only view of your cluster." }
            }
            form method="post" action="/sign-in" {
                input type="hidden" name="code" value=(code);
                button.primary autofocus { "Sign in" }
            }
        } @else {
            (how_to_sign_in())
        }
    };
    bare("Sign in", &content)
}

pub(crate) fn problem(problem: &PageError) -> Markup {
    if problem.status == StatusCode::UNAUTHORIZED {
        return bare("Sign in", &html! { p { strong { (problem.message) } } (how_to_sign_in()) });
    }
    let title = problem.status.canonical_reason().unwrap_or("Error");
    bare(title, &html! { p { (problem.message) } a.button href="/" { "Back to the console" } })
}

fn how_to_sign_in() -> Markup {
    html! {
        p { "Run this on the console's machine, and open the link that it prints:" }
        (commands(&["strongroom console"]))
        p.hint { "For a cluster of servers, add its directory with " code { "--dir" } "." }
        p.hint { "A link works once, for one minute. The console never asks for a password." }
    }
}
