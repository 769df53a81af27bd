//! KMS's pages: `Limit` and `Marker` in, `NextMarker` and `Truncated` out.

use std::collections::BTreeMap;

use strongroom_aws::document::{Document, DocumentBuilder};
use strongroom_aws::page::PageTokenCodec;

use crate::cluster::{Record, RecordFilter, RecordValue};
use crate::error::{ApiError, INVALID_MARKER, Result};
use crate::request_context::RequestContext;

/// Every gateway must take every other's markers. A forged one only starts a list that its caller may read anyway.
const MARKER_KEY: &[u8; 32] = b"strongroom kms page marker key 1";

pub(super) struct PageRequest {
    tokens: PageTokenCodec<'static>,
    limit: usize,
    /// The name of the last item that the caller has.
    after: String,
}

impl PageRequest {
    pub(super) fn of(ctx: &RequestContext<'_>) -> Result<Self> {
        let tokens = PageTokenCodec { key: MARKER_KEY, question: ctx.action.into() };
        let invalid = || {
            ApiError::new(
                INVALID_MARKER,
                "The Marker is invalid: pass the NextMarker that this operation returned.",
            )
        };
        let marker = ctx.input.text("Marker")?;
        let after = marker.map(|marker| tokens.open(marker).ok_or_else(invalid)).transpose()?;
        let limit = ctx.input.count("Limit", 1000)?.unwrap_or(100);
        Ok(Self { tokens, limit, after: after.unwrap_or_default() })
    }

    /// The page of items that come in the order of their names.
    pub(super) fn cut(
        &self,
        member: &str,
        items: impl Iterator<Item = (String, DocumentBuilder)>,
    ) -> DocumentBuilder {
        let mut items = items.filter(|(name, _)| *name > self.after);
        let page: Vec<_> = items.by_ref().take(self.limit).collect();
        let marker = items.next().and(page.last()).map(|(name, _)| self.tokens.seal(name));
        DocumentBuilder::default()
            .list(member, page.into_iter().map(|(_, item)| item.done()))
            .with("Truncated", Document::Bool(marker.is_some()))
            .text_if("NextMarker", marker)
    }

    /// The records that fit, by their place in the list: those of this page, and one more if there is one.
    ///
    /// An emulator lists in the order of creation, as LocalStack does, and so returns all.
    pub(super) fn records<T: RecordValue>(
        &self,
        ctx: &RequestContext<'_>,
        listing: RecordFilter<'_>,
        fits: impl Fn(&Record<T>) -> bool,
        created_ms: fn(&T) -> u64,
    ) -> Result<BTreeMap<String, Record<T>>> {
        let is_by_time = ctx.account.is_emulator;
        let (after, limit) =
            if is_by_time { ("", usize::MAX) } else { (&*self.after, self.limit + 1) };
        let place = |record: &Record<T>| match is_by_time {
            true => format!("{:020}{}", created_ms(&record.value), record.name),
            false => record.name.clone(),
        };
        let records = ctx.attempt.list(RecordFilter { after, ..listing }, limit, fits)?;
        Ok(records.into_iter().map(|record| (place(&record), record)).collect())
    }

    /// The requested page of the records that fit.
    pub(super) fn of_records<T: RecordValue>(
        ctx: &RequestContext<'_>,
        member: &str,
        listing: RecordFilter<'_>,
        fits: impl Fn(&Record<T>) -> bool,
        created_ms: fn(&T) -> u64,
        show: impl Fn(&Record<T>) -> DocumentBuilder,
    ) -> Result<DocumentBuilder> {
        let page = Self::of(ctx)?;
        let records = page.records(ctx, listing, fits, created_ms)?;
        Ok(page.cut(member, records.into_iter().map(|(place, record)| (place, show(&record)))))
    }
}
