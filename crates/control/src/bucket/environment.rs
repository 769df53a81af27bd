//! The environment as a bucket's client sees it: without the values of `strongroom env`.
//!
//! That command sets AWS's variables for a region's own API. A control plane that starts in such a shell must not take
//! them for S3's access key, region or token service.

use std::ffi::OsString;
use std::path::Path;

use crate::region_file::RegionFile;

/// The variable in which `strongroom env` notes the access key and the region that it set, as `ID@REGION`.
pub const ENV_CALLER: &str = "STRONGROOM_API_CALLER";

/// Looks a variable up.
pub(crate) type Environment<'a> = &'a dyn Fn(&str) -> Option<String>;

/// This process's environment.
pub(crate) fn environment(file: Option<&RegionFile>) -> impl Fn(&str) -> Option<String> {
    move |name| {
        foreign(name, file, &|name| std::env::var(name).ok().filter(|value| !value.is_empty()))
    }
}

/// The variables that the control plane of this region file needs to reach other servers: the proxy settings, and AWS's
/// variables if it has a bucket.
#[must_use]
pub fn outbound_variables(region_file: &Path) -> Vec<(OsString, OsString)> {
    let file = RegionFile::read(region_file).ok();
    let (has_bucket, for_bucket) =
        (file.as_ref().is_some_and(has_bucket), environment(file.as_ref()));
    let is_needed = |name: &str| {
        name.to_ascii_uppercase().ends_with("_PROXY")
            || (has_bucket && name.starts_with("AWS_") && for_bucket(name).is_some())
    };
    std::env::vars_os().filter(|(name, _)| name.to_str().is_some_and(is_needed)).collect()
}

fn has_bucket(file: &RegionFile) -> bool {
    file.trail_bucket.is_some()
        || file.backups.as_ref().is_some_and(|backups| {
            backups.bucket.is_some() || backups.regions.iter().any(|region| region.bucket.is_some())
        })
}

fn foreign(name: &str, file: Option<&RegionFile>, variable: Environment<'_>) -> Option<String> {
    let value = variable(name)?;
    let Some(api) = variable("AWS_ENDPOINT_URL_CLOUDHSM_V2") else { return Some(value) };
    let caller = variable(ENV_CALLER).unwrap_or_default();
    let (key, region) =
        caller.split_once('@').unwrap_or(("", file.map_or("", |file| &file.region)));
    let is_ours = match name {
        "AWS_ACCESS_KEY_ID" | "AWS_SECRET_ACCESS_KEY" => variable("AWS_ACCESS_KEY_ID")
            .is_some_and(|id| id == key || file.is_some_and(|file| file.access_key(&id).is_some())),
        "AWS_REGION" | "AWS_DEFAULT_REGION" => value == region,
        _ => value == api,
    };
    (!is_ours).then_some(value)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use crate::testing::REGION_FILE;

    #[test]
    fn a_bucket_sees_only_what_the_operator_set() {
        let file = RegionFile::parse(REGION_FILE.as_bytes()).unwrap();
        for (name, value, is_seen) in [
            ("AWS_ACCESS_KEY_ID", "AKIAOFANOTHERREGION", false),
            ("AWS_ACCESS_KEY_ID", "AKIDEXAMPLE000000000", false),
            ("AWS_ACCESS_KEY_ID", "AKIAFORS3", true),
            ("AWS_REGION", "sr-west-1", false),
            ("AWS_REGION", "eu-central-1", true),
            ("AWS_ENDPOINT_URL_STS", "http://api.example", false),
            ("AWS_ENDPOINT_URL_S3", "http://s3.example", true),
        ] {
            let set = BTreeMap::from([
                ("AWS_ENDPOINT_URL_CLOUDHSM_V2", "http://api.example"),
                (ENV_CALLER, "AKIAOFANOTHERREGION@sr-west-1"),
                (name, value),
            ]);
            let seen = foreign(name, Some(&file), &|name| set.get(name).map(|it| (*it).to_owned()));
            assert_eq!(seen.is_some(), is_seen, "{name}={value}");
        }
    }
}
