//! No tool replaces one cluster's configuration with another's in silence.

use std::{
    fs,
    path::{Path, PathBuf},
};

use super::{ConfigDocument, ServerAddress};
use crate::Error;

impl ConfigDocument {
    /// Call this before you save a document that was opened as `before`. If it no longer names the same cluster, or
    /// any of the same HSMs, this copies the old file aside and returns a sentence for the user.
    ///
    /// # Errors
    /// [`Error::Config`] if the file is a region's own and would lose that region's cluster, or if the copy fails.
    pub fn keep_replaced(&self, before: &Self) -> Result<Option<String>, Error> {
        let (path, now) = (self.path(), self.clusters());
        let lost: Vec<String> =
            before.clusters().into_iter().filter(|id| !now.contains(id)).collect();
        if let Some(own) = region_cluster(path).filter(|own| lost.contains(own)) {
            return Err(Error::Config(format!(
                "cannot remove {own} from {}: it belongs to the region of `strongroom up`. Nothing was changed. \
                 Use your own file: `export STRONGROOM_CONFIG=$PWD/cluster.json`, or pass --config",
                path.display()
            )));
        }
        // A restored cluster may have its source's id and key: then only the addresses tell them apart.
        let (old, new) = (before.servers(), self.servers());
        let moved =
            now.len() < 2 && !old.is_empty() && !old.iter().any(|server| new.contains(server));
        let what = if !lost.is_empty() {
            lost.join(", ")
        } else if moved {
            old.iter().map(ServerAddress::to_string).collect::<Vec<_>>().join(", ")
        } else if before.is_local() && !self.is_local() {
            "a local HSM".to_owned()
        } else {
            return Ok(None);
        };
        Ok(Some(format!(
            "the configuration of {what}; a copy is in {}",
            copy_aside(path)?.display()
        )))
    }
}

/// Copies a file to the first free one of `FILE.1.old`, `FILE.2.old`, …
///
/// # Errors
/// [`Error::Config`] if the copy fails.
pub fn copy_aside(path: &Path) -> Result<PathBuf, Error> {
    let mut names = (1..u32::MAX).map(|number| path.with_added_extension(format!("{number}.old")));
    let copy = names.find(|name| name.symlink_metadata().is_err()).unwrap_or_default();
    fs::copy(path, &copy).map_err(|e| Error::in_file(&copy, e))?;
    Ok(copy)
}

/// The cluster of the region whose `client.json` this is.
fn region_cluster(path: &Path) -> Option<String> {
    let path = path.canonicalize().ok().filter(|path| path.ends_with("client.json"))?;
    let region =
        strongroom_files::read(&path.with_file_name("region.json"), strongroom_files::json::value);
    Some(region.ok()?["cluster_id"].as_str()?.to_owned())
}
