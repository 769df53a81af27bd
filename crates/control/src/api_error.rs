//! What a caller is told when a request fails: AWS's names, status codes and words.

use crate::document::{Document, Members};
use crate::front::operation::Protocol;
use crate::state::DatabaseError;

/// A refusal, as it is sent.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct ApiError {
    pub(crate) code: Code,
    pub(crate) message: String,
}

/// The model's errors, then those that all of AWS's services share.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Code {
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
    /// What only another service than CloudHSM has: its name and status.
    Other(&'static str, u16),
}

impl Code {
    /// The shape's name, and the status: 400 for what the model blames on the client, 500 for what
    /// it does not; the shared ones as AWS's list of common errors has them.
    pub(crate) fn name_and_status(self) -> (&'static str, u16) {
        match self {
            Self::AccessDenied => ("CloudHsmAccessDeniedException", 400),
            Self::InternalFailure => ("CloudHsmInternalFailureException", 500),
            Self::InvalidRequest => ("CloudHsmInvalidRequestException", 400),
            Self::ResourceLimitExceeded => ("CloudHsmResourceLimitExceededException", 400),
            Self::ResourceNotFound => ("CloudHsmResourceNotFoundException", 400),
            Self::Service => ("CloudHsmServiceException", 400),
            Self::Tag => ("CloudHsmTagException", 400),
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
    pub(crate) fn new(code: Code, message: impl Into<String>) -> Self {
        Self { code, message: message.into() }
    }

    pub(crate) fn invalid(message: impl Into<String>) -> Self {
        Self::new(Code::InvalidRequest, message)
    }

    pub(crate) fn not_found(message: impl Into<String>) -> Self {
        Self::new(Code::ResourceNotFound, message)
    }

    pub(crate) fn document(&self, protocol: Protocol) -> Document {
        let (name, _) = self.code.name_and_status();
        // JSON readers take both spellings. Go's CBOR reader takes only the model's, and `message` for an error that
        // the model lacks.
        let is_capital = name.starts_with("CloudHsm") || name == "InternalServiceFault";
        let member = if is_capital || protocol != Protocol::Cbor { "Message" } else { "message" };
        Members::default().text("__type", name).text(member, self.message.as_str()).done()
    }
}

impl From<DatabaseError> for ApiError {
    fn from(error: DatabaseError) -> Self {
        tracing::error!("the region's state: {error}");
        Self::new(Code::InternalFailure, "The region's state cannot be read or written now.")
    }
}

impl From<rusqlite::Error> for ApiError {
    fn from(error: rusqlite::Error) -> Self {
        tracing::error!("the region's history: {error}");
        Self::new(Code::InternalFailure, "The region's history cannot be read or written now.")
    }
}
