//! Who calls an emulator. It takes the access key's id from the request, and checks no signature.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use prost::Message;
use strongroom_aws::error::shown;
use strongroom_aws::sigv4::{self, Request};

use crate::account::Account;
use crate::cluster::Attempt;
use crate::credential::{Authenticator, UserRights};
use crate::error::Result;
use crate::events::RequestEvent;
use crate::request_context::Caller;

/// The user of all access keys that are not registered.
const DEFAULT_USER: &str = "emulator";

/// The content of a session token. It is not signed, since an emulator believes any claim.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Session {
    /// The temporary access key that the token belongs to.
    #[prost(string, tag = "1")]
    pub(crate) access_key: String,
    /// The access key whose rights the session has.
    #[prost(string, tag = "2")]
    pub(super) source_key: String,
    /// Empty unless a role was assumed.
    #[prost(string, tag = "3")]
    pub(super) role_arn: String,
    #[prost(string, tag = "4")]
    pub(super) name: String,
}

impl Session {
    pub(crate) fn token(&self) -> String {
        URL_SAFE_NO_PAD.encode(self.encode_to_vec())
    }

    /// A request's session. A foreign token, or one of another access key, is ignored.
    pub(crate) fn of(request: &Request<'_>) -> Self {
        let access_key = sigv4::claimed_key(request).unwrap_or_default();
        let token = request.text("x-amz-security-token");
        let bytes = token.and_then(|token| URL_SAFE_NO_PAD.decode(token).ok());
        let session = bytes.and_then(|bytes| Self::decode(&bytes[..]).ok());
        session.filter(|session| session.access_key == access_key).unwrap_or_else(|| Self {
            access_key: access_key.to_owned(),
            source_key: access_key.to_owned(),
            ..Self::default()
        })
    }
}

/// The caller of one request.
pub(crate) struct Identity {
    pub(crate) caller: Caller,
    pub(super) session: Session,
}

impl Identity {
    /// Finds the caller, and counts the request towards its rate.
    pub(crate) fn admit(
        authenticator: &Authenticator,
        attempt: &Attempt<'_>,
        account: &Account,
        request: &Request<'_>,
        event: &RequestEvent,
    ) -> Result<Self> {
        let session = Session::of(request);
        let (rate_key, user, rights) = match authenticator.record(attempt, &session.source_key)? {
            Some(key) => (&*session.source_key, key.value.user.clone(), key.value.rights()),
            // They share one rate, or the limiter would grow with each invented id.
            None => ("", DEFAULT_USER.to_owned(), UserRights::Full),
        };
        authenticator.count(attempt, &shown(&session.access_key), rate_key, event)?;
        let arn = match &*session.role_arn {
            "" => account.principal("user/") + &user,
            role => account.in_partition(role).into_owned(),
        };
        Ok(Self { caller: Caller::new(arn, rights), session })
    }
}
