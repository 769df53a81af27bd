//! What a server reports of itself, on port 2226 and in its certificate.

use std::collections::BTreeMap;
use std::net::IpAddr;

use serde::{Deserialize, Serialize};

use crate::GatewayKind;

const IDENTITY_URI: &str = "urn:strongroom:appliance:";

/// A server's state.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct ServerInfo {
    /// Whether its cluster is in FIPS mode.
    pub fips: bool,
    /// Its HSM's device certificate, PEM; none before the first start.
    pub device_certificate: Option<String>,
    /// Its HSM's record of destroying its secrets.
    pub zeroised: Option<Vec<u8>>,
    /// The caller's address, as the server sees it.
    pub caller: Option<IpAddr>,
    /// Its gateways.
    pub gateways: Vec<GatewayInfo>,
    /// Why it can't store backups or audit logs, with the cure. Version 0.3.0 does not say.
    #[serde(default)]
    pub unwritable: Vec<String>,
    /// Its program's version. Version 0.3.0 does not say.
    #[serde(default)]
    pub version: String,
    /// As in its claim.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub founds: bool,
    /// Whether it is an appliance with stored settings that only a restart will apply.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_pending_settings: bool,
    /// An appliance's summary of its stored settings.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub settings: BTreeMap<String, String>,
    /// What an appliance runs. Version 0.5.0 does not say.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub system: Option<ApplianceSystem>,
    /// Why none of an appliance's time servers answers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub time_failure: Option<String>,
}

/// The system in an appliance's image.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ApplianceSystem {
    /// The kernel's release.
    pub kernel: String,
    /// When Debian made the newest of its packages, in seconds since 1970.
    pub packages_time: Option<u64>,
}

impl ServerInfo {
    /// Whether it knows the request `ReadLog`.
    pub fn keeps_log(&self) -> bool {
        !self.is_version_0_3() && !self.version.starts_with("0.4.")
    }

    /// Whether it is of the first version that had servers.
    pub fn is_version_0_3(&self) -> bool {
        self.version.is_empty()
    }
}

/// What a server's gateway was given.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GatewayInfo {
    /// Which gateway.
    pub kind: GatewayKind,
    /// The generation of its password.
    pub generation: u64,
    /// The names in its TLS certificate, its server's first.
    pub names: Vec<String>,
    /// One more: the address by which the owner reaches the server, if not by its name.
    pub via: Option<String>,
    /// When that certificate expires, in seconds since 1970. A KMIP gateway renews its own.
    pub expires: Option<u64>,
    /// Whether the owner has enrolled its key. Otherwise it logs in by password.
    #[serde(default)]
    pub has_key: bool,
}

/// What the owner has verified before certifying a server's key. Both are SHA-256 in lower-case hexadecimal digits.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ApplianceIdentity {
    /// The id of the image that it runs.
    pub image: String,
    /// The hash of its TPM's endorsement key.
    pub machine: String,
}

impl ApplianceIdentity {
    /// The one among the URIs of a server's certificate. It counts only if customerCA has signed that.
    pub fn among(uris: &[String]) -> Option<Self> {
        let claim = uris.iter().find_map(|uri| uri.strip_prefix(IDENTITY_URI))?;
        let (image, machine) = claim.split_once(':')?;
        let digest = |digits: &str| {
            (digits.len() == 64 && digits.bytes().all(|it| it.is_ascii_hexdigit()))
                .then(|| digits.to_ascii_lowercase())
        };
        Some(Self { image: digest(image)?, machine: digest(machine)? })
    }

    /// Its form in subjectAltName.
    pub fn to_uri(&self) -> String {
        format!("{IDENTITY_URI}{}:{}", self.image, self.machine)
    }
}
