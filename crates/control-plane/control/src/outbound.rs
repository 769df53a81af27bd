//! The environment variables with which the control plane reaches other servers.

use std::ffi::OsString;
use std::path::Path;

use strongroom_aws::s3;

use crate::region_file::RegionFile;

/// The proxy settings, and AWS's variables if this region file has a bucket.
#[must_use]
pub fn outbound_variables(region_file: &Path) -> Vec<(OsString, OsString)> {
    let file = RegionFile::read(region_file).ok().filter(has_bucket);
    let for_bucket = file.as_ref().map(s3_environment);
    let is_needed = |name: &str| {
        name.to_ascii_uppercase().ends_with("_PROXY")
            || (name.starts_with("AWS_")
                && for_bucket.as_ref().is_some_and(|env| env(name).is_some()))
    };
    std::env::vars_os().filter(|(name, _)| name.to_str().is_some_and(is_needed)).collect()
}

/// The environment without the values that are meant for this region's own API.
pub(crate) fn s3_environment(file: &RegionFile) -> impl Fn(&str) -> Option<String> {
    s3::environment(&file.region, |id| file.access_key(id).is_some())
}

fn has_bucket(file: &RegionFile) -> bool {
    file.trail_bucket.is_some()
        || file.backups.as_ref().is_some_and(|backups| {
            backups.bucket.is_some() || backups.regions.iter().any(|region| region.bucket.is_some())
        })
}
