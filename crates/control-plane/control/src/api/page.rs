//! Paging. Only this region can make a page token, and it is valid only for the same request and account.

use strongroom_aws::document::DocumentBuilder;
use strongroom_aws::page::PageTokenCodec;

use super::{CallContext, Result};
use crate::api_error::ApiError;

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
    pub(super) fn of(context: CallContext<'a>, size_max: i64) -> Result<Self> {
        let CallContext { api, call, input, .. } = context;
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
        let tokens = PageTokenCodec { key: api.state.token_key(), question };
        let mut page = Self { tokens, size, after: None };
        if let Some(token) = input.text("NextToken")? {
            let bad = || ApiError::invalid("The NextToken is not valid for this request.");
            page.after = Some(page.tokens.open(token).ok_or_else(bad)?);
        }
        Ok(page)
    }

    /// Cuts a list down to a page, and begins the output with the next token. Items are sorted by name, so paging survives a
    /// deleted item.
    pub(super) fn cut<T>(
        &self,
        items: &mut Vec<T>,
        name: impl Fn(&T) -> String,
    ) -> DocumentBuilder {
        items.retain(|item| self.after.as_ref().is_none_or(|after| name(item) > *after));
        self.end(items, name)
    }

    /// The same for a list that already begins after the previous page.
    pub(super) fn end<T>(
        &self,
        items: &mut Vec<T>,
        name: impl Fn(&T) -> String,
    ) -> DocumentBuilder {
        DocumentBuilder::default().text_if("NextToken", self.tokens.cut(items, self.size, name))
    }
}
