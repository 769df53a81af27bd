//! A grant: it allows one principal some operations with one key.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use prost::Message;
use strongroom_crypto::Hash;
use strongroom_files::{from_hex, hex};

use crate::ciphertext::{EncryptionContext, KeyId};
use crate::cluster::RecordValue;
use crate::error::{ApiError, INVALID_GRANT_TOKEN, Result};

pub(crate) const GRANTS: &str = "grant/";

/// The record `grant/KEY/ID`. Its parent is its key.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Grant {
    #[prost(string, tag = "1")]
    pub(crate) grantee: String,
    #[prost(string, tag = "2")]
    pub(crate) retiring: String,
    #[prost(string, tag = "3")]
    pub(crate) name: String,
    /// Empty if the grant has a `source`.
    #[prost(string, repeated, tag = "4")]
    pub(crate) operations: Vec<String>,
    /// The encryption context must be just this.
    #[prost(message, optional, tag = "5")]
    pub(crate) equals: Option<ContextPairs>,
    /// The encryption context must contain this.
    #[prost(message, optional, tag = "6")]
    pub(crate) subset: Option<ContextPairs>,
    #[prost(uint64, tag = "7")]
    pub(crate) created_ms: u64,
    #[prost(message, optional, tag = "8")]
    pub(crate) source: Option<SourceConstraint>,
    /// Whether the grantee was given as `GranteeServicePrincipal`.
    #[prost(bool, tag = "9")]
    pub(crate) is_grantee_service: bool,
    /// Whether the retiring principal was given as `RetiringServicePrincipal`.
    #[prost(bool, tag = "10")]
    pub(crate) is_retiring_service: bool,
}

/// The constraint `SourceArn`. Only AWS's services make requests on behalf of a resource, so no request here meets it.
///
/// The operations are in here because version 0.2.0 ignores this member. It must see a grant that allows nothing.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct SourceConstraint {
    #[prost(string, tag = "1")]
    pub(crate) arn: String,
    #[prost(string, repeated, tag = "2")]
    pub(crate) operations: Vec<String>,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct ContextPairs {
    #[prost(btree_map = "string, string", tag = "1")]
    pub(crate) pairs: BTreeMap<String, String>,
}

impl ContextPairs {
    /// As at AWS, names ignore case and values don't. `dept=HR` must not pass because `Dept=IT` stands beside it.
    fn are_in(&self, context: &EncryptionContext<'_>) -> bool {
        let named = |name: &str| {
            let name = name.to_lowercase();
            context.iter().filter(move |(key, _)| key.to_lowercase() == name)
        };
        let is_wanted = |key: &str, value: &str| self.pairs.get(key).is_some_and(|it| it == value);
        self.pairs.iter().all(|(name, wanted)| {
            named(name).any(|(_, value)| value == wanted)
                && named(name).all(|(key, value)| value == wanted || is_wanted(key, value))
        })
    }
}

impl RecordValue for Grant {
    type Derived = ();
}

impl Grant {
    /// The start of the names of a grantee's grants for a key. An id begins with a hash of the grantee, so that a
    /// request reads only its caller's grants.
    pub(crate) fn prefix(key: KeyId, grantee: &str) -> String {
        format!("{GRANTS}{key}/{}", hex(&Hash::Sha256.digest(grantee.as_bytes())[..8]))
    }

    /// The record's name. Grants with the same name and parameters get the same one.
    pub(crate) fn record_name(&self, key: KeyId) -> Result<String> {
        let salt = if self.name.is_empty() { crate::random()? } else { key.bytes };
        let parameters = Self { created_ms: 0, ..self.clone() }.encode_to_vec();
        Ok(Self::prefix(key, &self.grantee)
            + &hex(&Hash::Sha256.digest(&[&salt, &parameters[..]].concat())[..24]))
    }

    /// The operations as CreateGrant got them.
    pub(crate) fn listed_operations(&self) -> &[String] {
        self.source.as_ref().map_or(&self.operations, |source| &source.operations)
    }

    /// Whether it allows an operation to a request that has no source. `SourceArn` does not constrain RetireGrant.
    pub(crate) fn lists(&self, operation: &str) -> bool {
        (self.source.is_none() || operation == "RetireGrant")
            && self.listed_operations().iter().any(|listed| listed == operation)
    }

    /// Whether a context meets the constraints.
    pub(crate) fn admits(&self, context: &EncryptionContext<'_>) -> bool {
        self.subset.as_ref().is_none_or(|wanted| wanted.are_in(context))
            && self
                .equals
                .as_ref()
                .is_none_or(|wanted| wanted.pairs.len() == context.len() && wanted.are_in(context))
    }

    /// Whether `child` allows nothing that this grant does not allow.
    pub(crate) fn covers(&self, child: &Self) -> bool {
        let least =
            child.equals.as_ref().or(child.subset.as_ref()).into_iter().flat_map(|it| &it.pairs);
        child.listed_operations().iter().all(|operation| self.lists(operation))
            && (self.equals.is_none() || child.equals.is_some())
            && self.admits(&least.map(|(key, value)| (key.as_str(), value.as_str())).collect())
    }
}

/// A new token that names a grant. It is no secret and gives no right: grants hold at once without it.
pub(crate) fn token(record_name: &str) -> Result<String> {
    Ok(URL_SAFE_NO_PAD.encode(format!("{record_name}/{}", hex(&crate::random::<8>()?))))
}

/// The key and the grant id that a token names.
pub(crate) fn open_token(token: &str) -> Result<(KeyId, String)> {
    let open = || {
        let text = String::from_utf8(URL_SAFE_NO_PAD.decode(token).ok()?).ok()?;
        let mut parts = text.strip_prefix(GRANTS)?.split('/');
        Some((KeyId::parse(parts.next()?)?, parts.next().filter(|id| is_id(id))?.to_owned()))
    };
    open().ok_or_else(|| {
        ApiError::new(
            INVALID_GRANT_TOKEN,
            "The grant token is invalid: use one that CreateGrant returned.",
        )
    })
}

pub(crate) fn is_id(text: &str) -> bool {
    from_hex::<[u8; 32]>(text).is_some()
}
