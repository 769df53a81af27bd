//! The environment of the processes that Strongroom starts. They outlive the shell that started them, and must not keep
//! its secrets.

use std::ffi::{OsStr, OsString};

/// Variables for a new process.
pub type ChildEnvironment = Vec<(OsString, OsString)>;

/// The image sets this to 1, so it also holds if a pod replaces the entry point.
pub(crate) const CONTAINER_VARIABLE: &str = "STRONGROOM_CONTAINER";
const NEEDED: [&str; 9] = [
    "CREDENTIALS_DIRECTORY",
    "GLIBC_TUNABLES",
    "HOME",
    "LANG",
    "LOGNAME",
    "PATH",
    "TMPDIR",
    "TZ",
    "USER",
];
const NEEDED_PREFIXES: [&str; 8] =
    ["LC_", "LD_", "MALLOC_", "OPENSSL_", "RUST_", "SSL_CERT_", "STRONGROOM_", "XDG_"];
const PINS: [&str; 3] = ["CLOUDHSM_PIN", "STRONGROOM_KMIP_PIN", "STRONGROOM_KMS_PIN"];
const AWS_SECRETS: [&str; 4] = [
    "AWS_CONTAINER_AUTHORIZATION_TOKEN",
    "AWS_SECRET_ACCESS_KEY",
    "AWS_SECURITY_TOKEN",
    "AWS_SESSION_TOKEN",
];

/// The part of this process's environment that an HSM, a control plane or a gateway needs.
///
/// We can't know what foreign code needs. With a token's module (`loads_module`) or a preloaded library, everything
/// passes except PINs and AWS's secrets. A module gets those secrets too, unless `strongroom env` has set them.
#[must_use]
pub fn child_environment(loads_module: bool) -> ChildEnvironment {
    select(std::env::vars_os().collect(), loads_module)
}

fn select(mut variables: ChildEnvironment, loads_module: bool) -> ChildEnvironment {
    let is_set = |wanted: &str| variables.iter().any(|(name, _)| name == wanted);
    let has_foreign_code = loads_module || is_set("LD_PRELOAD");
    let may_have_aws_secrets = loads_module && !is_set("STRONGROOM_API_CALLER");
    let is_passed = |name: &OsStr| match &*name.to_string_lossy() {
        name if PINS.contains(&name) => false,
        name if AWS_SECRETS.contains(&name) => may_have_aws_secrets,
        name => {
            has_foreign_code
                || NEEDED.contains(&name)
                || NEEDED_PREFIXES.iter().any(|prefix| name.starts_with(prefix))
        }
    };
    variables.retain(|(name, _)| is_passed(name));
    variables
}

/// Whether this process runs in the container image.
#[must_use]
pub fn is_in_container() -> bool {
    std::env::var_os(CONTAINER_VARIABLE).is_some_and(|value| value == "1")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secrets_stay_behind_and_a_module_keeps_its_settings() {
        let shell = "PATH STRONGROOM_LOG CLOUDHSM_PIN STRONGROOM_KMS_PIN AWS_SECRET_ACCESS_KEY SOFTHSM2_CONF";
        for (more, loads_module, expected) in [
            ("", false, ""),
            (" LD_PRELOAD", false, " SOFTHSM2_CONF LD_PRELOAD"),
            ("", true, " AWS_SECRET_ACCESS_KEY SOFTHSM2_CONF"),
            (" STRONGROOM_API_CALLER", true, " SOFTHSM2_CONF STRONGROOM_API_CALLER"),
        ] {
            let variables = |names: String| -> ChildEnvironment {
                names.split(' ').map(|name| (name.into(), "x".into())).collect()
            };
            assert_eq!(
                select(variables(format!("{shell}{more}")), loads_module),
                variables(format!("PATH STRONGROOM_LOG{expected}"))
            );
        }
    }
}
