//! The one table of condition keys: their types, and their values in a request.

use std::borrow::Cow;

use strongroom_pki::calendar;

use super::AccessRequest;
use crate::operations::WRAPPING_ALGORITHMS;
use crate::spec::{KeyUsage, ORIGINS, SPECS, UNSUPPORTED_SPECS};

/// The request parameter of `kms:ScheduleKeyDeletionPendingWindowInDays`.
pub(crate) const PENDING_WINDOW: &str = "ScheduleKeyDeletionPendingWindowInDays";
/// The request parameter of `kms:WrappingAlgorithm`.
pub(crate) const WRAPPING_ALGORITHM: &str = "WrappingAlgorithm";

/// A condition key whose value the gateway knows. Names in it are in lower case.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum ConditionKey {
    EncryptionContext(String),
    ResourceTag(String),
    EncryptionContextKeys,
    Account,
    PrincipalArn,
    KeySpec,
    KeyUsage,
    ViaService,
    GrantIsForAwsResource,
    KeyOrigin,
    RequestAlias,
    ResourceAliases,
    Algorithm(KeyUsage),
    WrappingAlgorithm,
    PendingWindow,
    SecureTransport,
    SourceIp,
    CurrentTime,
    EpochTime,
    UserName,
}

impl ConditionKey {
    /// Names ignore case.
    pub(super) fn parse(name: &str) -> Option<Self> {
        let name = name.to_lowercase();
        if name.contains("${") {
            return None;
        }
        if let Some(name) = name.strip_prefix("kms:encryptioncontext:") {
            return Some(Self::EncryptionContext(name.to_owned()));
        }
        if let Some(name) = name.strip_prefix("aws:resourcetag/") {
            return Some(Self::ResourceTag(name.to_owned()));
        }
        Some(match name.as_str() {
            "kms:encryptioncontextkeys" => Self::EncryptionContextKeys,
            "kms:calleraccount" | "aws:principalaccount" => Self::Account,
            "aws:principalarn" => Self::PrincipalArn,
            "kms:keyspec" => Self::KeySpec,
            "kms:keyusage" => Self::KeyUsage,
            "kms:viaservice" => Self::ViaService,
            "kms:grantisforawsresource" => Self::GrantIsForAwsResource,
            "kms:keyorigin" => Self::KeyOrigin,
            "kms:requestalias" => Self::RequestAlias,
            "kms:resourcealiases" => Self::ResourceAliases,
            "kms:encryptionalgorithm" => Self::Algorithm(KeyUsage::Encrypt),
            "kms:signingalgorithm" => Self::Algorithm(KeyUsage::Sign),
            "kms:macalgorithm" => Self::Algorithm(KeyUsage::Mac),
            "kms:keyagreementalgorithm" => Self::Algorithm(KeyUsage::Agree),
            "kms:encapsulationalgorithm" => Self::Algorithm(KeyUsage::Encapsulate),
            "kms:wrappingalgorithm" => Self::WrappingAlgorithm,
            "kms:schedulekeydeletionpendingwindowindays" => Self::PendingWindow,
            "aws:securetransport" => Self::SecureTransport,
            "aws:sourceip" => Self::SourceIp,
            "aws:currenttime" => Self::CurrentTime,
            "aws:epochtime" => Self::EpochTime,
            "aws:username" => Self::UserName,
            _ => return None,
        })
    }

    /// Whether version 0.2.0 knew it. Any other key made a condition deny.
    pub(super) fn was_known_to_0_2_0(&self) -> bool {
        matches!(
            self,
            Self::EncryptionContext(_)
                | Self::ResourceTag(_)
                | Self::EncryptionContextKeys
                | Self::Account
                | Self::PrincipalArn
                | Self::KeySpec
                | Self::KeyUsage
                | Self::ViaService
                | Self::GrantIsForAwsResource
        )
    }

    /// Whether its value follows from the principal and the key's record alone.
    pub(super) fn is_same_in_all_requests(&self) -> bool {
        matches!(
            self,
            Self::ResourceTag(_)
                | Self::Account
                | Self::PrincipalArn
                | Self::KeySpec
                | Self::KeyUsage
                | Self::ViaService
                | Self::GrantIsForAwsResource
                | Self::KeyOrigin
                | Self::UserName
        )
    }

    /// Whether it is meant to have several values.
    pub(super) fn is_multivalued(&self) -> bool {
        matches!(self, Self::EncryptionContextKeys | Self::ResourceAliases)
    }

    /// Whether a request can lack it. `kms:GrantIsForAWSResource` is false here, and absent or true at AWS.
    pub(super) fn can_be_absent(&self) -> bool {
        !matches!(
            self,
            Self::Account
                | Self::PrincipalArn
                | Self::KeySpec
                | Self::KeyUsage
                | Self::KeyOrigin
                | Self::SecureTransport
                | Self::CurrentTime
                | Self::EpochTime
        )
    }

    /// All values that it can have here or at AWS, if they are few.
    pub(super) fn domain(&self) -> Option<Vec<String>> {
        let names: Vec<&str> = match self {
            Self::KeySpec => SPECS.iter().map(|(name, _)| *name).chain(UNSUPPORTED_SPECS).collect(),
            Self::KeyUsage => KeyUsage::ALL.map(KeyUsage::name).to_vec(),
            Self::KeyOrigin => ORIGINS.to_vec(),
            Self::Algorithm(usage) => [usage.algorithm_names(), vec!["SM2PKE", "SM2DSA"]].concat(),
            Self::WrappingAlgorithm => {
                [&WRAPPING_ALGORITHMS[..], &["RSAES_PKCS1_V1_5", "SM2PKE"]].concat()
            }
            Self::SecureTransport | Self::GrantIsForAwsResource => vec!["true", "false"],
            Self::PendingWindow => return Some((7..=30).map(|days| days.to_string()).collect()),
            _ => return None,
        };
        Some(names.into_iter().map(str::to_owned).collect())
    }

    /// The request's values.
    pub(super) fn values<'a>(&self, request: &AccessRequest<'a>) -> Vec<Cow<'a, str>> {
        let context = request.context.into_iter().flatten();
        let parameter = |name: &str| {
            request.parameter.filter(|(given, _)| *given == name).map(|(_, value)| value)
        };
        let values: Vec<&'a str> = match self {
            Self::EncryptionContext(name) => context
                .filter(|(key, _)| key.to_lowercase() == *name)
                .map(|(_, value)| *value)
                .collect(),
            Self::ResourceTag(name) => {
                let tags = request.key.tags.iter().filter(|(key, _)| key.to_lowercase() == *name);
                tags.map(|(_, value)| value.as_str()).collect()
            }
            Self::EncryptionContextKeys => context.map(|(key, _)| *key).collect(),
            Self::Account => vec![request.account],
            Self::PrincipalArn => vec![request.caller],
            Self::KeySpec => vec![&request.key.spec],
            Self::KeyUsage => vec![&request.key.usage],
            // No service of AWS calls here for a user.
            Self::ViaService => Vec::new(),
            Self::GrantIsForAwsResource => vec!["false"],
            Self::KeyOrigin => vec![request.key.origin()],
            Self::RequestAlias => request.request_alias.into_iter().collect(),
            Self::ResourceAliases => request.aliases.iter().map(String::as_str).collect(),
            Self::Algorithm(usage) => parameter(usage.member()).into_iter().collect(),
            Self::WrappingAlgorithm => parameter(WRAPPING_ALGORITHM).into_iter().collect(),
            Self::PendingWindow => parameter(PENDING_WINDOW).into_iter().collect(),
            Self::SecureTransport => vec![if request.is_secure { "true" } else { "false" }],
            Self::SourceIp => request.source_ip.into_iter().collect(),
            Self::UserName => {
                request.caller.split_once(":user/").map(|it| it.1).into_iter().collect()
            }
            Self::CurrentTime => {
                return vec![calendar::extended_time(request.time_ms / 1000).into()];
            }
            Self::EpochTime => return vec![(request.time_ms / 1000).to_string().into()],
        };
        values.into_iter().map(Cow::Borrowed).collect()
    }
}

/// Whether AWS has this key, which the gateway does not know. Policies that were written for AWS have them, so they are
/// no typing errors.
pub(super) fn exists_at_aws(name: &str) -> bool {
    const OF_AWS: &str = "assumedroot calledvia calledviafirst calledvialast chatbotsourcearn \
        ec2instancesourceprivateipv4 ec2instancesourcevpc federatedprovider multifactorauthage multifactorauthpresent \
        principalisawsservice principalorgid principalorgpaths principalservicename principalservicenameslist \
        principaltag/ principaltype referer requestedregion requesttag/ resourceaccount resourceorgid resourceorgpaths \
        sourceaccount sourcearn sourceidentity sourceorgid sourceorgpaths sourceowner sourcevpc sourcevpcarn sourcevpce \
        tagkeys tokenissuetime useragent userid viaawsservice vpceaccount vpceorgid vpceorgpaths vpcsourceip";
    const OF_KMS: &str = "bypasspolicylockoutsafetycheck customermasterkeyspec customermasterkeyusage datakeypairspec \
        expirationmodel grantconstraintsourcearn grantconstrainttype granteeprincipal granteeserviceprincipal \
        grantoperations messagetype multiregion multiregionkeytype primaryregion recipientattestation: \
        reencryptonsamekey replicaregion retiringprincipal retiringserviceprincipal rotationperiodindays \
        trailingdayswithoutkeyusage validto wrappingkeyspec";
    let name = name.to_lowercase();
    let is_in = |list: &str, name: &str| {
        let is_named =
            |known: &str| name == known || (known.ends_with(['/', ':']) && name.starts_with(known));
        list.split(' ').any(is_named)
    };
    match name.split_once(':') {
        Some(("aws", name)) => is_in(OF_AWS, name),
        Some(("kms", name)) => is_in(OF_KMS, name),
        // An identity provider's keys begin with its host name, as in `cognito-identity.amazonaws.com:sub`.
        Some((provider, _)) if provider.contains('.') => {
            !provider.starts_with("kms.") && !provider.starts_with("aws.")
        }
        Some((service, _)) => ["ec2", "iam", "lambda", "s3", "saml", "sts"].contains(&service),
        None => false,
    }
}
