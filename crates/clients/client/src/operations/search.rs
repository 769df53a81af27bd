//! Searches for objects, page by page.

use strongroom_wire::{
    limits::FIND_HANDLES_MAX,
    message::{FindObjects, FoundReply, Template},
};

use super::Call;

/// A search and its position. The HSM keeps no state for it.
pub struct Search {
    template: Template,
    /// The attributes to fetch with each object, as CKA_ numbers. You may change them between pages.
    pub kinds: Vec<u64>,
    /// The last handle seen; `None` after the last page.
    after: Option<u64>,
}

impl Search {
    /// Searches for the objects that have all attributes of `template`.
    #[must_use]
    pub fn new(template: Template) -> Self {
        Self { template, kinds: Vec::new(), after: Some(0) }
    }

    /// Also fetches these attributes of each object.
    #[must_use]
    pub fn with_attributes(self, kinds: Vec<u64>) -> Self {
        Self { kinds, ..self }
    }

    /// Fetches the next page. Returns `None`, without a request, after the last page or an error.
    ///
    /// # Errors
    /// As [`Call::find_objects`].
    pub fn next_page<C: Call>(&mut self, hsm: C) -> Result<Option<FoundReply>, C::Error> {
        let Some(after) = self.after.take() else { return Ok(None) };
        let page = hsm.find_objects(FindObjects {
            template: Some(self.template.clone()),
            after,
            max: FIND_HANDLES_MAX as u32,
            kinds: self.kinds.clone(),
        })?;
        // A page that makes no progress is the last one.
        self.after = page.handles.last().copied().filter(|&last| page.more && last > after);
        Ok(Some(page))
    }
}
