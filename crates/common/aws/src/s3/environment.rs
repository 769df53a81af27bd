//! The environment as a bucket's client sees it: without the values of `strongroom env`.
//!
//! That command sets AWS's variables for a region's own API. A control plane that starts in such a shell must not take
//! them for S3's access key, region or token service.

use crate::{Environment, env_var};

/// The variable in which `strongroom env` notes the access key and the region that it set, as `ID@REGION`.
pub const ENV_CALLER: &str = "STRONGROOM_API_CALLER";

/// This process's environment, without the values for the API of the region with this name and these access keys.
pub fn environment(
    region: &str,
    is_region_key: impl Fn(&str) -> bool,
) -> impl Fn(&str) -> Option<String> {
    move |name| unless_for_own_api(name, region, &is_region_key, &env_var)
}

fn unless_for_own_api(
    name: &str,
    region: &str,
    is_region_key: &dyn Fn(&str) -> bool,
    env: Environment<'_>,
) -> Option<String> {
    let value = env(name)?;
    let Some(api) = env("AWS_ENDPOINT_URL_CLOUDHSM_V2") else { return Some(value) };
    let caller = env(ENV_CALLER).unwrap_or_default();
    let (key, region) = caller.split_once('@').unwrap_or(("", region));
    let is_ours = match name {
        "AWS_ACCESS_KEY_ID" | "AWS_SECRET_ACCESS_KEY" => {
            env("AWS_ACCESS_KEY_ID").is_some_and(|id| id == key || is_region_key(&id))
        }
        "AWS_REGION" | "AWS_DEFAULT_REGION" => value == region,
        _ => value == api,
    };
    (!is_ours).then_some(value)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    #[test]
    fn a_bucket_sees_only_what_the_operator_set() {
        let is_region_key = |id: &str| id == "AKIDEXAMPLE000000000";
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
            let seen = unless_for_own_api(name, "sr-central-1", &is_region_key, &|name| {
                set.get(name).map(|it| (*it).to_owned())
            });
            assert_eq!(seen.is_some(), is_seen, "{name}={value}");
        }
    }
}
