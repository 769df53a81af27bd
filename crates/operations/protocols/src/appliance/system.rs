//! An image's kernel and the age of its packages, which deploy/appliance/build_image.py records.

use std::fs;

use strongroom_description::ApplianceSystem;
use strongroom_pki::calendar;

/// From an image's `os-release`. Images of version 0.5.0 have no time.
pub fn system_of(kernel: &str, os_release: &str) -> ApplianceSystem {
    let time = os_release.lines().find_map(|line| line.strip_prefix("PACKAGES_TIME="));
    ApplianceSystem {
        kernel: kernel.trim_matches(['\0', '\n']).to_owned(),
        packages_time: time.and_then(|it| it.parse().ok()),
    }
}

/// That of this machine.
pub fn running_system() -> Option<ApplianceSystem> {
    let kernel = fs::read_to_string("/proc/sys/kernel/osrelease").ok()?;
    Some(system_of(&kernel, &fs::read_to_string("/etc/os-release").unwrap_or_default()))
}

/// `kernel 6.12.1, packages of 2026-12-30`.
pub fn describe_system(system: &ApplianceSystem) -> String {
    let date = packages_date(system).map(|it| format!(", packages of {it}"));
    format!("kernel {}{}", system.kernel, date.unwrap_or_default())
}

/// `2026-12-30`.
pub fn packages_date(system: &ApplianceSystem) -> Option<String> {
    let time = calendar::extended_time(system.packages_time?.min(u32::MAX.into()));
    Some(time.split('T').next()?.to_owned())
}
