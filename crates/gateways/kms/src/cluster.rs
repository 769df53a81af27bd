//! The way to the HSMs, with KMS's errors.

use strongroom_gateway::{ClusterError, RefusalKind};
pub(crate) use strongroom_gateway::{
    Plaintext, Protocol, Record, RecordFilter, RecordSource, RecordValue, TemplateBuilder, held,
};

use crate::account::split_region;
use crate::error::{self, ApiError, ErrorCode};
use crate::key::KEYS;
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

    fn refusal(error: &ApiError) -> Option<RefusalKind> {
        let (name, status) = error.code.common();
        let is_refusal =
            status < 500 && ![error::DRY_RUN, ErrorCode::Throttling].contains(&error.code);
        is_refusal.then_some(RefusalKind { name, is_denial: error.code == ErrorCode::AccessDenied })
    }

    fn is_key_record(name: &str) -> bool {
        split_region(name).1.starts_with(KEYS)
    }
}
