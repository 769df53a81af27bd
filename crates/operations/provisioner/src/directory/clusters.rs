//! The clusters in a directory: the one of `up`, and those that the API made. Commands find theirs here, so that they
//! work the same on both.

use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use super::{ClusterDescription, Region, read_json, write_json};
use crate::{Error, Result, usage};

/// What the control plane has failed to do for a cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ClusterProblems {
    /// Why the last backup failed.
    pub backup: Option<String>,
    /// A line for each deletion of an HSM that waits, or was refused.
    pub deletions: Vec<String>,
}

/// Every cluster with its directory; the one of `up` comes first.
///
/// # Errors
/// The directory has neither a cluster nor a control plane.
pub fn all(region: &Region) -> Result<Vec<(Region, ClusterDescription)>> {
    let own = region.find()?.map(|description| (region.clone(), description));
    if own.is_none() && !region.control().is_dir() {
        return Err(Error::NoRegion(region.dir().to_owned()));
    }
    Ok(own.into_iter().chain(region.api_clusters()?).collect())
}

/// The cluster of a command that names none: the one of `up`, or the only one.
pub fn default(region: &Region) -> Result<Region> {
    match all(region)?.as_slice() {
        [] => Err(usage!(
            "the region has no cluster yet; `aws cloudhsmv2 create-cluster` creates one"
        )),
        [(first, _), rest @ ..] if rest.is_empty() || first.dir() == region.dir() => {
            Ok(first.clone())
        }
        several => {
            let options: Vec<_> = several.iter().map(|(folder, _)| folder.dir_option()).collect();
            Err(usage!("the region has several clusters; choose one:\n{}", options.join("\n")))
        }
    }
}

/// The cluster that has this HSM, or had it.
pub fn of_hsm(region: &Region, hsm_id: &str) -> Result<Region> {
    let found = all(region)?
        .into_iter()
        .find(|(_, it)| it.find_hsm(hsm_id).is_some() || it.find_departed(hsm_id).is_some());
    found.map(|(folder, _)| folder).ok_or_else(|| Error::unknown_hsm(hsm_id))
}

/// The cluster's id in the API. A restored cluster's description has the id of the cluster that was backed up.
pub fn id(folder: &Region) -> Result<String> {
    match folder.dir().file_name().filter(|_| is_api_managed(folder)) {
        Some(name) => Ok(name.to_string_lossy().into_owned()),
        None => Ok(folder.description()?.cluster_id),
    }
}

/// Whether the control plane has created this cluster, not `up`.
pub fn is_api_managed(folder: &Region) -> bool {
    above(folder).is_some()
}

/// Tells the operator how a lost HSM gets a successor.
pub(crate) fn how_to_replace(folder: &Region, hsm_id: &str) -> String {
    if is_api_managed(folder) {
        "The control plane replaces a lost HSM if another one has the keys".to_owned()
    } else if folder.has_servers() {
        format!("`strongroom replace OLD NEW{}` replaces a lost server", folder.dir_option())
    } else {
        format!("`strongroom replace {hsm_id}{}` replaces a lost HSM", folder.dir_option())
    }
}

/// Tells the operator how to get a second HSM.
pub fn how_to_add(folder: &Region) -> String {
    if is_api_managed(folder) {
        "Add another with `aws cloudhsmv2 create-hsm` first".to_owned()
    } else if folder.has_servers() {
        format!("Add another with `strongroom add SERVER{}` first", folder.dir_option())
    } else {
        format!("Run `strongroom up --hsms 2{}` first", folder.dir_option())
    }
}

/// The region whose API made this cluster, or else the directory itself.
pub fn region_of(folder: &Region) -> Region {
    above(folder).map_or_else(|| folder.clone(), Region::at)
}

/// This file exists while `delete-hsm` has stopped the cluster's last HSM: that HSM is not meant to run.
pub fn parked_marker(folder: &Region) -> PathBuf {
    folder.dir().join("parked")
}

/// What the control plane has last failed to do for this cluster.
pub fn problems(folder: &Region) -> ClusterProblems {
    read_json(&problems_file(folder)).ok().flatten().unwrap_or_default()
}

/// Stores what [`problems`] returns.
pub fn save_problems(folder: &Region, present: &ClusterProblems) -> Result {
    if *present == problems(folder) { Ok(()) } else { write_json(&problems_file(folder), present) }
}

fn problems_file(folder: &Region) -> PathBuf {
    folder.dir().join("problems.json")
}

fn above(folder: &Region) -> Option<&Path> {
    folder.dir().parent().filter(|above| above.ends_with("control/clusters"))?.parent()?.parent()
}
