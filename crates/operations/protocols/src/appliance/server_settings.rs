//! The one list of an ordinary server's options and variables that an appliance's owner may set as text.
//!
//! What names a path, a program or a seal is not here, because it could lead to the keys.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use crate::server::PORT_MONITORING;

/// The values, by the names in [`SERVER_SETTINGS`].
pub type SettingValues = BTreeMap<String, String>;

/// One option of `appliance set`.
pub struct ServerSetting {
    /// Without its dashes.
    pub name: &'static str,
    /// `None` for the option of `strongroom server` with this name.
    pub variable: Option<SettingVariable>,
}

/// A variable that an ordinary server reads.
pub struct SettingVariable {
    /// In the environment.
    pub name: &'static str,
    /// The value's name in the help.
    pub value_name: &'static str,
    /// For `--help`.
    pub help: &'static str,
}

/// The setting that members neither inherit nor share.
pub const ADVERTISE: &str = "advertise";

/// All of them.
pub const SERVER_SETTINGS: [ServerSetting; 13] = [
    option("backup-every"),
    option("backup-keep"),
    option("backup-budget"),
    option("audit-to"),
    option("audit-every"),
    option("seal-check-every"),
    option(ADVERTISE),
    option("metrics"),
    option("peers"),
    variable(
        "s3-encryption",
        "STRONGROOM_S3_ENCRYPTION",
        "KIND",
        "The encryption that the bucket demands: AES256, aws:kms or aws:kms:KEY",
    ),
    variable(
        "proxy",
        "ALL_PROXY",
        "URL",
        "A proxy for the bucket and for issuers' keys, without a password",
    ),
    variable(
        "no-proxy",
        "NO_PROXY",
        "HOSTS",
        "The hosts and domains that need no proxy, with commas between them",
    ),
    variable(
        "log-level",
        "STRONGROOM_LOG",
        "LEVEL",
        "The level of the log: off, error, warn, info, debug or trace",
    ),
];

const VALUE_BYTES_MAX: usize = 512;
const LOG_LEVELS: [&str; 6] = ["off", "error", "warn", "info", "debug", "trace"];

const fn option(name: &'static str) -> ServerSetting {
    ServerSetting { name, variable: None }
}

const fn variable(
    name: &'static str,
    variable: &'static str,
    value_name: &'static str,
    help: &'static str,
) -> ServerSetting {
    ServerSetting { name, variable: Some(SettingVariable { name: variable, value_name, help }) }
}

/// Checks what an appliance demands beyond the options' own syntax. A server that can't start would lock it.
pub(super) fn check(values: &SettingValues) -> Result<(), &'static str> {
    let is_free_port = |address: SocketAddr| {
        let ip = address.ip();
        address.is_ipv4()
            && (ip.is_loopback() || ip.is_unspecified())
            && address.port() >= PORT_MONITORING
    };
    for (name, value) in values {
        let is_word =
            value.len() <= VALUE_BYTES_MAX && value.bytes().all(|it| it.is_ascii_graphic());
        return Err(match name.as_str() {
            name if SERVER_SETTINGS.iter().all(|it| it.name != name) => {
                "this appliance lacks one of the settings: replace it with a newer image"
            }
            _ if !is_word => "a setting must be a short word without spaces",
            "audit-to" if !value.starts_with("s3://") => {
                "an appliance's audit archive would be lost with its machine: give --audit-to s3://BUCKET/PREFIX"
            }
            "metrics" if !value.parse().is_ok_and(is_free_port) => {
                "on an appliance, --metrics must be 0.0.0.0 or 127.0.0.1 with a port from 9226 on"
            }
            "proxy" if value.contains('@') => "--proxy must be a URL without a user or password",
            "log-level" if !LOG_LEVELS.contains(&value.as_str()) => {
                "--log-level must be off, error, warn, info, debug or trace"
            }
            _ => continue,
        });
    }
    Ok(())
}

/// The arguments for `strongroom server`.
pub fn arguments(values: &SettingValues) -> impl Iterator<Item = String> {
    let options = SERVER_SETTINGS.iter().filter(|it| it.variable.is_none());
    options.filter_map(|it| Some(format!("--{}={}", it.name, values.get(it.name)?)))
}

/// The variables for it.
pub fn variables(values: &SettingValues) -> impl Iterator<Item = (&'static str, &str)> {
    SERVER_SETTINGS
        .iter()
        .filter_map(|it| Some((it.variable.as_ref()?.name, &**values.get(it.name)?)))
}

/// Those among lines `NAME=VALUE` that the list has.
pub fn allowed_variables(lines: &str) -> impl Iterator<Item = (&str, &str)> {
    lines.lines().filter_map(|line| line.split_once('=')).filter(|(name, value)| {
        let mut known = SERVER_SETTINGS.iter().filter_map(|it| it.variable.as_ref());
        known.any(|it| it.name == *name) && !value.contains('\0')
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_outside_the_list_are_refused() {
        for (name, value) in [
            ("seal", "file"),
            ("audit-to", "/data"),
            ("metrics", "192.0.2.1:9300"),
            ("metrics", "0.0.0.0:2226"),
            ("peers", "a\nLD_PRELOAD=b"),
            ("proxy", "http://user:password@proxy"),
        ] {
            assert!(check(&[(name.to_owned(), value.to_owned())].into()).is_err(), "{name}");
        }
        let lines = "LD_PRELOAD=/data/a\nSTRONGROOM_LOG=debug\nNO_PROXY=\0\n";
        assert_eq!(Vec::from_iter(allowed_variables(lines)), [("STRONGROOM_LOG", "debug")]);
    }
}
