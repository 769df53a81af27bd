//! A region's directory that was moved or copied: the paths in its files move along.
//!
//! The paths stay absolute, because clients and the previous release read these files from any working directory.

use std::path::{Path, PathBuf};

use serde_json::Value;

use super::{Region, create_private_dir, read_json, write_json};
use crate::{Error, Result};

/// Rewrites the paths that lead into the region's former directory. Returns that directory if the region has moved.
///
/// # Errors
/// If a file can't be written. The next call goes on.
pub fn update_paths(region: &Region) -> Result<Option<PathBuf>> {
    let (here, marker) = (region.dir(), place_file(region));
    let before = match read_json::<PathBuf>(&marker)? {
        Some(before) => before,
        None => {
            let before = dir_of_0_1_0_region(region)?.unwrap_or_else(|| here.to_owned());
            create_private_dir(&region.markers_dir())?;
            write_json(&marker, &before)?;
            before
        }
    };
    if before.canonicalize().ok() == here.canonicalize().ok() {
        return Ok(None);
    }
    let made = region.api_clusters()?.into_iter().map(|(cluster, _)| cluster.dir().to_owned());
    for folder in made.chain([here.to_owned(), region.control()]) {
        for file in ["region.json", "client.json"].map(|name| folder.join(name)) {
            // A file that does not parse is left to its own reader, which mends it or names the fault.
            if let Ok(Some(mut value)) = read_json::<Value>(&file)
                && rewrite(&mut value, &before, here)
            {
                let mode = file.metadata().map_err(Error::file(&file))?.permissions();
                write_json(&file, &value)?;
                std::fs::set_permissions(&file, mode).map_err(Error::file(&file))?;
            }
        }
    }
    write_json(&marker, &here)?;
    Ok(Some(before))
}

/// The directory in which the region was last started.
pub(super) fn last_place(region: &Region) -> Option<Region> {
    read_json::<PathBuf>(&place_file(region)).ok()?.map(|dir| Region::at(&dir))
}

fn place_file(region: &Region) -> PathBuf {
    region.markers_dir().join("place.json")
}

/// 0.1.0 noted no place, but kept the backup key and customerCA side by side in it.
fn dir_of_0_1_0_region(region: &Region) -> Result<Option<PathBuf>> {
    let fleet = region.find()?.and_then(|description| description.backup_key_dir);
    let client = std::fs::read_to_string(region.client_config()).unwrap_or_default();
    let has_owner = |place: &&Path| {
        client.contains(&*Region::at(place).customer_ca().certificate.to_string_lossy())
    };
    Ok(fleet.as_deref().and_then(Path::parent).filter(has_owner).map(Path::to_owned))
}

/// Returns whether anything has changed.
fn rewrite(value: &mut Value, from: &Path, to: &Path) -> bool {
    let each = |changed: bool, value: &mut Value| changed | rewrite(value, from, to);
    match value {
        Value::Array(values) => values.iter_mut().fold(false, each),
        Value::Object(members) => members.values_mut().fold(false, each),
        Value::String(text) => {
            let Ok(rest) = Path::new(text).strip_prefix(from) else { return false };
            *text = to.join(rest).display().to_string();
            true
        }
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_paths_inside_the_region_move() {
        let mut value = json!({ "a": ["/srv/old/fleet", "/srv/older/fleet"], "b": { "c": "/srv/old/x", "d": 1 } });
        assert!(rewrite(&mut value, Path::new("/srv/old"), Path::new("/new")));
        assert_eq!(
            value,
            json!({ "a": ["/new/fleet", "/srv/older/fleet"], "b": { "c": "/new/x", "d": 1 } })
        );
    }
}
