//! An entry's result, as it is remembered for retries and sent to peers.

use super::entry::{user_from, user_to};
use super::{Error, messages, open_format, rules, seal_format};
use crate::limits::{OBJECTS_PER_ENTRY_MAX, RECORD_BYTES_MAX};
use crate::{Handle, LoginId, NodeId, Outcome, Refusal, UserId};
use messages::ReplyKind;

/// A result as bytes.
#[must_use]
pub fn encode_result(result: &Result<Outcome, Refusal>) -> Vec<u8> {
    let answer = match result {
        Err(refusal) => ReplyKind::Refused(messages::RefusalMessage {
            ckr: refusal.ckr,
            message: refusal.message.clone(),
        }),
        Ok(Outcome::Done) => ReplyKind::Done(messages::EmptyReply {}),
        Ok(Outcome::Created(handles)) => ReplyKind::Created(messages::NumberList {
            numbers: handles.iter().map(|handle| handle.0).collect(),
        }),
        Ok(Outcome::LoginCharged { user }) => {
            ReplyKind::LoginCharged(messages::LoginCharged { user: user.as_ref().map(user_to) })
        }
        Ok(Outcome::LoginOpened(login)) => ReplyKind::LoginOpened(login.0),
        Ok(Outcome::UserCreated(user)) => ReplyKind::UserCreated(user.0),
        Ok(Outcome::MemberAdded(node)) => ReplyKind::MemberAdded(node.0),
        Ok(Outcome::TokenGenerated(data)) => ReplyKind::TokenGenerated(data.clone()),
        Ok(Outcome::TrustAnchorRegistered(reference)) => {
            ReplyKind::TrustAnchorRegistered(*reference)
        }
        Ok(Outcome::RequestFiled(id)) => ReplyKind::RequestFiled(*id),
        Ok(Outcome::Leased { uses, until_ms }) => {
            ReplyKind::Leased(rules::LeasedUses { uses: *uses, until_ms: *until_ms })
        }
    };
    seal_format(&messages::Reply { answer: Some(answer) })
}

/// A result from bytes.
///
/// # Errors
/// If [`encode_result`] could not have written the bytes.
pub fn decode_result(bytes: &[u8]) -> Result<Result<Outcome, Refusal>, Error> {
    let message: messages::Reply = open_format(bytes, RECORD_BYTES_MAX)?;
    let outcome = match message.answer.ok_or(Error::Malformed)? {
        ReplyKind::Refused(refused) => {
            return Ok(Err(Refusal { ckr: refused.ckr, message: refused.message }));
        }
        ReplyKind::Done(_) => Outcome::Done,
        ReplyKind::Created(created) => {
            if created.numbers.len() > OBJECTS_PER_ENTRY_MAX {
                return Err(Error::Invalid("handles"));
            }
            Outcome::Created(created.numbers.into_iter().map(Handle).collect())
        }
        ReplyKind::LoginCharged(charged) => {
            Outcome::LoginCharged { user: charged.user.map(user_from).transpose()? }
        }
        ReplyKind::LoginOpened(login) => Outcome::LoginOpened(LoginId(login)),
        ReplyKind::UserCreated(user) => Outcome::UserCreated(UserId(user)),
        ReplyKind::MemberAdded(node) => Outcome::MemberAdded(NodeId(node)),
        ReplyKind::RequestFiled(id) => Outcome::RequestFiled(id),
        ReplyKind::TokenGenerated(data) => Outcome::TokenGenerated(data),
        ReplyKind::TrustAnchorRegistered(reference) => Outcome::TrustAnchorRegistered(reference),
        ReplyKind::Leased(rules::LeasedUses { uses, until_ms }) => {
            Outcome::Leased { uses, until_ms }
        }
    };
    Ok(Ok(outcome))
}
