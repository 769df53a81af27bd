//! Deleted keys, from all pages of their list.

use strongroom_wire::message::{DeletedKeyInfo, DeletedKeysReply, ListDeletedKeys};

/// All deleted keys that `request` selects. `list` sends one request.
///
/// # Errors
/// Those of `list`.
pub fn read_deleted_keys<E>(
    mut request: ListDeletedKeys,
    mut list: impl FnMut(ListDeletedKeys) -> Result<DeletedKeysReply, E>,
) -> Result<Vec<DeletedKeyInfo>, E> {
    let mut keys = Vec::new();
    loop {
        let page = list(request.clone())?;
        keys.extend(page.keys);
        match keys.last().filter(|last| page.more && last.id > request.after) {
            Some(last) => request.after = last.id,
            None => return Ok(keys),
        }
    }
}
