//! The errors that AWS's services share.

/// A refusal, as the caller gets it.
#[derive(Clone, Debug, PartialEq)]
pub struct ApiError {
    /// The kind.
    pub code: ErrorCode,
    /// The cause, and the cure if there is one.
    pub message: String,
    /// Whether the cause is an absent member, for which some services have a code of their own.
    pub is_missing_member: bool,
}

/// The kinds of error. A service may have its own names for the first seven.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "`Code::common` gives AWS's name of each")]
pub enum ErrorCode {
    AccessDenied,
    InternalFailure,
    InvalidRequest,
    ResourceLimitExceeded,
    ResourceNotFound,
    Service,
    Tag,
    IncompleteSignature,
    InvalidSignature,
    MissingAuthenticationToken,
    MalformedHttpRequest,
    RequestEntityTooLarge,
    RequestTimeout,
    Serialization,
    Throttling,
    UnknownOperation,
    UnrecognizedClient,
    /// An error of one service: its name and HTTP status.
    Other(&'static str, u16),
}

impl ErrorCode {
    /// The usual name and HTTP status.
    #[must_use]
    pub fn common(self) -> (&'static str, u16) {
        match self {
            Self::AccessDenied => ("AccessDeniedException", 403),
            Self::InternalFailure => ("InternalFailure", 500),
            Self::InvalidRequest => ("ValidationException", 400),
            Self::ResourceLimitExceeded => ("LimitExceededException", 400),
            Self::ResourceNotFound => ("NotFoundException", 400),
            Self::Service => ("ServiceUnavailable", 503),
            Self::Tag => ("TagException", 400),
            Self::IncompleteSignature => ("IncompleteSignature", 403),
            Self::InvalidSignature => ("InvalidSignatureException", 403),
            Self::MissingAuthenticationToken => ("MissingAuthenticationTokenException", 403),
            Self::MalformedHttpRequest => ("MalformedHttpRequestException", 400),
            Self::RequestEntityTooLarge => ("RequestEntityTooLargeException", 413),
            Self::RequestTimeout => ("RequestTimeoutException", 408),
            Self::Serialization => ("SerializationException", 400),
            // SDKs know it by its name and try again, later each time.
            Self::Throttling => ("ThrottlingException", 400),
            Self::UnknownOperation => ("UnknownOperationException", 404),
            Self::UnrecognizedClient => ("UnrecognizedClientException", 403),
            Self::Other(name, status) => (name, status),
        }
    }
}

impl ApiError {
    /// An error of any kind.
    pub fn new(code: ErrorCode, message: impl Into<String>) -> Self {
        Self { code, message: message.into(), is_missing_member: false }
    }

    /// The input breaks a rule.
    pub fn invalid(message: impl Into<String>) -> Self {
        Self::new(ErrorCode::InvalidRequest, message)
    }

    /// The service itself has failed.
    pub fn internal(message: impl Into<String>) -> Self {
        Self::new(ErrorCode::InternalFailure, message)
    }

    /// The input names something that does not exist.
    pub fn not_found(message: impl Into<String>) -> Self {
        Self::new(ErrorCode::ResourceNotFound, message)
    }
}

/// A caller's text for a message: bounded, and without control characters.
#[must_use]
pub fn shown(text: &str) -> String {
    text.chars().filter(|c| !strongroom_files::escape::is_unprintable(*c)).take(100).collect()
}
