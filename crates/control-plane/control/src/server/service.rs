//! The services of AWS that answer on the region's endpoint.

use super::operation::Protocol;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AwsService {
    CloudHsm,
    CloudTrail,
    /// CloudWatch Logs.
    Logs,
    CloudWatch,
    /// The Security Token Service.
    Sts,
}

impl AwsService {
    /// The one that a request names: before the operation's name in X-Amz-Target, and in the path of
    /// RPC v2.
    pub(super) fn named(target: &str) -> Option<Self> {
        // Some SDKs write CloudTrail's with its package.
        let target = target.strip_prefix("com.amazonaws.cloudtrail.v20131101.").unwrap_or(target);
        match target {
            "BaldrApiService" => Some(Self::CloudHsm),
            "CloudTrail_20131101" => Some(Self::CloudTrail),
            "Logs_20140328" => Some(Self::Logs),
            "GraniteServiceVersion20100801" => Some(Self::CloudWatch),
            _ => None,
        }
    }

    /// The service of a form, which names only its action.
    pub(crate) fn of_action(action: &str) -> Self {
        let is_sts =
            ["GetCallerIdentity", "GetSessionToken", "GetFederationToken"].contains(&action);
        if is_sts || action.starts_with("AssumeRole") { Self::Sts } else { Self::CloudWatch }
    }

    /// The version of AWS JSON that it speaks.
    pub(super) fn json(self) -> Protocol {
        match self {
            Self::CloudWatch => Protocol::Json10,
            Self::CloudHsm | Self::CloudTrail | Self::Logs | Self::Sts => Protocol::Json,
        }
    }

    /// Its name in a signature's scope.
    pub(crate) fn signed_for(self) -> &'static str {
        match self {
            Self::CloudHsm => "cloudhsm",
            Self::CloudTrail => "cloudtrail",
            Self::Logs => "logs",
            Self::CloudWatch => "monitoring",
            Self::Sts => "sts",
        }
    }

    /// Its name in events.
    pub(crate) fn source(self) -> String {
        format!("{}.amazonaws.com", self.signed_for())
    }
}
