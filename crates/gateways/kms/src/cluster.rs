//! The way to the HSMs, with KMS's errors.

use strongroom_gateway::ClusterError;
pub(crate) use strongroom_gateway::{
    Plaintext, Protocol, Record, RecordFilter, RecordSource, RecordValue, TemplateBuilder, held,
};

use crate::error::{self, ApiError, ErrorCode};
use crate::last_usage::UsageTracker;

pub(crate) type Cluster = strongroom_gateway::Cluster<KmsProtocol>;
pub(crate) type Attempt<'a> = strongroom_gateway::Attempt<'a, KmsProtocol>;

pub(crate) struct KmsProtocol {
    /// Uses of keys that may not be in the records yet.
    pub(crate) usage: UsageTracker,
}

impl Default for KmsProtocol {
    fn default() -> Self {
        Self { usage: UsageTracker::new() }
    }
}

impl Protocol for KmsProtocol {
    const NAME: &str = "KMS";
    type Error = ApiError;

    fn error(cause: ClusterError) -> ApiError {
        match cause {
            ClusterError::Hsm(error) => error::of_hsm(&error),
            ClusterError::Contention => ApiError::new(
                ErrorCode::Throttling,
                "Too many concurrent changes to this resource. Try again.",
            ),
            ClusterError::Unexpected(problem) => error::internal(problem),
        }
    }

    fn message(error: &ApiError) -> &str {
        &error.message
    }
}
