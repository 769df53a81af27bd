//! The two gateways, and the names by which they differ.

use serde::{Deserialize, Serialize};
use strongroom_wire::health::Problem;

/// A gateway's protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum GatewayKind {
    /// AWS's KMS API.
    Kms,
    /// KMIP.
    Kmip,
}

impl GatewayKind {
    /// Both.
    pub const ALL: [Self; 2] = [Self::Kms, Self::Kmip];

    /// Its subcommand, its option of `init`, and its directory.
    pub fn command(self) -> &'static str {
        match self {
            Self::Kms => "kms",
            Self::Kmip => "kmip",
        }
    }

    /// As in messages.
    pub fn title(self) -> &'static str {
        match self {
            Self::Kms => "the KMS gateway",
            Self::Kmip => "the KMIP gateway",
        }
    }

    /// Its crypto user. Not `kmsuser`: scripts that follow AWS's guide create that one themselves.
    pub fn user(self) -> &'static str {
        match self {
            Self::Kms => "kms_gateway",
            Self::Kmip => "kmip_gateway",
        }
    }

    /// The variable with its `user:password`.
    pub fn pin_variable(self) -> &'static str {
        match self {
            Self::Kms => "STRONGROOM_KMS_PIN",
            Self::Kmip => "STRONGROOM_KMIP_PIN",
        }
    }

    /// How a server's message begins if this gateway serves no client. "start", "answer" or "work" follows. Released
    /// versions recognise these words, so they must not change.
    pub fn failure_prefix(self) -> String {
        format!("its {} gateway does not ", self.command().to_uppercase())
    }

    /// The gateway that a server's problem reports as failed.
    pub fn failed_in(problem: &Problem) -> Option<Self> {
        let (_, own) = problem.message.strip_prefix("the server ")?.split_once(": ")?;
        Self::ALL.into_iter().find(|kind| own.starts_with(&kind.failure_prefix()))
    }
}
