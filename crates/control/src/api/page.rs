//! Paging. Only this region can make a page token, and it is valid only for the same request and account.

use strongroom_aws::document::DocumentBuilder;
use strongroom_aws::input::Input;
use strongroom_aws::page::PageTokenCodec;

use super::{ApiCall, Result};
use crate::api_error::ApiError;
use crate::state::StateDatabase;

/// The requested part of a list.
pub(super) struct PageRequest<'a> {
    tokens: PageTokenCodec<'a>,
    pub(super) size: usize,
    /// The previous page's last item.
    pub(super) after: Option<String>,
}

impl<'a> PageRequest<'a> {
    /// Reads the paging members of a call's input.
    ///
    /// # Errors
    /// The token belongs to another request.
    pub(super) fn of(
        state: &'a StateDatabase,
        call: &ApiCall<'_>,
        input: Input<'_>,
        size_max: i64,
    ) -> Result<Self> {
        let size = input.count("MaxResults", size_max)?.unwrap_or(size_max as usize);
        let mut filters = input.filters(&[
            "clusterIds",
            "vpcIds",
            "states",
            "backupIds",
            "sourceBackupIds",
            "neverExpires",
        ])?;
        filters.sort_unstable();
        let resource = input.text("ResourceId")?;
        let asked = (&call.caller.account, call.operation, resource, &filters);
        let question = format!("{asked:?}").into_bytes();
        let tokens = PageTokenCodec { key: state.token_key(), question };
        let mut page = Self { tokens, size, after: None };
        if let Some(token) = input.text("NextToken")? {
            let bad = || ApiError::invalid("The NextToken is not valid for this request.");
            page.after = Some(page.tokens.open(token).ok_or_else(bad)?);
        }
        Ok(page)
    }

    /// Cuts a page from a list, and adds the next token to the output. Items are sorted by name, so paging survives a
    /// deleted item.
    pub(super) fn cut<T>(
        &self,
        items: Vec<T>,
        name: impl Fn(&T) -> String,
        out: DocumentBuilder,
    ) -> (Vec<T>, DocumentBuilder) {
        let is_later = |item: &T| self.after.as_ref().is_none_or(|after| name(item) > *after);
        self.end(items.into_iter().filter(is_later).collect(), name, out)
    }

    /// The same for a list that already begins after the previous page.
    pub(super) fn end<T>(
        &self,
        mut items: Vec<T>,
        name: impl Fn(&T) -> String,
        out: DocumentBuilder,
    ) -> (Vec<T>, DocumentBuilder) {
        let more = items.len() > self.size;
        items.truncate(self.size);
        match items.last() {
            Some(last) if more => {
                let token = self.tokens.seal(&name(last));
                (items, out.text("NextToken", token))
            }
            _ => (items, out),
        }
    }
}
