//! The console's answer, before it becomes HTTP.

use std::io::Read;

use hyper::StatusCode;
use maud::Markup;
use strongroom_aws::error::{ApiError, ErrorCode};

use crate::view::layout::Page;

pub(crate) enum Reply {
    Html(StatusCode, Markup),
    /// A page without its frame, for the script of a live page.
    Update(Page),
    Asset {
        content_type: &'static str,
        text: &'static str,
    },
    Download(Download),
    Redirect {
        to: String,
        set_cookie: Option<String>,
    },
}

/// A file to save. It is streamed, since an audit log can have gigabytes.
pub(crate) struct Download {
    pub(crate) name: String,
    pub(crate) bytes: u64,
    pub(crate) content: Box<dyn Read + Send>,
}

impl Download {
    pub(crate) fn text(name: &str, text: String) -> Self {
        Self {
            name: name.to_owned(),
            bytes: text.len() as u64,
            content: Box::new(std::io::Cursor::new(text)),
        }
    }
}

/// A refusal or failure, with a message for the viewer.
pub(crate) struct PageError {
    pub(crate) status: StatusCode,
    pub(crate) message: String,
}

pub(crate) type Result<T> = std::result::Result<T, PageError>;

impl PageError {
    pub(crate) fn new(status: StatusCode, message: impl Into<String>) -> Self {
        Self { status, message: message.into() }
    }

    pub(crate) fn invalid(message: impl Into<String>) -> Self {
        Self::new(StatusCode::BAD_REQUEST, message)
    }

    pub(crate) fn not_found(what: &str) -> Self {
        Self::new(StatusCode::NOT_FOUND, format!("There is no such {what}."))
    }

    /// Logs the cause, which is not for the viewer.
    pub(crate) fn internal(cause: impl std::fmt::Display) -> Self {
        tracing::error!("a console request failed: {cause}");
        Self::new(
            StatusCode::INTERNAL_SERVER_ERROR,
            "Internal error in the console. See the log of the program that serves it.",
        )
    }
}

impl From<ApiError> for PageError {
    fn from(error: ApiError) -> Self {
        let status = match error.code {
            ErrorCode::ResourceNotFound | ErrorCode::Other("ResourceNotFoundException", _) => {
                StatusCode::NOT_FOUND
            }
            code => StatusCode::from_u16(code.common().1).unwrap_or(StatusCode::BAD_REQUEST),
        };
        Self::new(status, error.message)
    }
}
