//! CreateConsoleLink, which AWS does not have. Each link gets an event, as does each change in the console.
//! Viewing a page gets none.

use strongroom_aws::document::{Document, DocumentBuilder};
use strongroom_console::SignedInUser;

use super::{CallContext, Result};
use crate::api_error::ApiError;
use crate::region_file::AccessPolicy;

/// A link that signs the caller in. It must count as a read: every key may ask, and neither the state nor an event may keep
/// the answer.
pub(super) fn create_link(context: CallContext<'_>) -> Result<Document> {
    let CallContext { api, call, .. } = context;
    let sessions = api
        .console
        .as_ref()
        .map_err(|why| ApiError::invalid(format!("The console is not running: {why}.")))?;
    let viewer = SignedInUser {
        access_key: call.caller.access_key.clone(),
        user: call.caller.user.clone(),
        account: call.caller.account.clone(),
        region: api.file.region.clone(),
        may_change: call.caller.policy == AccessPolicy::Full,
    };
    Ok(DocumentBuilder::default().text("Link", sessions.invite(viewer, call.now_ms / 1000)?).done())
}
