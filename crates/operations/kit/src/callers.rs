//! The certificates of those who call port 2226: the owner, named credentials, and the shared ones of a directory.
//!
//! The common name is the role. A named credential has another common name than version 0.3.0 knows, because that version
//! could not revoke it. URIs in subjectAltName carry the name, or a shared certificate's id.

use std::fmt;

use rcgen::{ExtendedKeyUsagePurpose, SanType};
use strongroom_pki::Certificate;
use strongroom_pki::chain::{self, ChainProfile};
use strongroom_wire::ownership::{NamedCredential, Ownership};

use super::RecoveryKit;
use super::certificates::{IssuedIdentity, leaf};
use crate::{Error, Result, bail};

/// Stands for the certificates without a person's name.
pub const SHARED: &str = "shared";
const NAME_URI: &str = "urn:strongroom:caller:";
const SHARED_ID_URI: &str = "urn:strongroom:shared:";
const NAME_CHARS_MAX: usize = 48;
const CREDENTIAL_DAYS: u32 = 400;
/// The owner's is made in memory for one command.
const OWNER_DAYS: u32 = 2;

/// What a caller may do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CallerRole {
    /// Reads the state, as all roles do.
    Viewer,
    /// Makes backups, restarts servers, and lets one leave. It can't reach a key.
    Operator,
    /// Gets the gateways' passwords, to manage KMS access keys and KMIP clients.
    Gateways,
    /// Has the recovery kit, and may do everything.
    Owner,
}

impl CallerRole {
    /// The roles whose key a directory can have, in the order of preference.
    pub const STORED: [Self; 3] = [Self::Operator, Self::Gateways, Self::Viewer];

    /// As in messages and file names.
    pub fn name(self) -> &'static str {
        match self {
            Self::Viewer => "viewer",
            Self::Operator => "operator",
            Self::Gateways => "gateways",
            Self::Owner => "owner",
        }
    }

    /// Whether it may do what `required` may.
    pub fn includes(self, required: Self) -> bool {
        self == required || self == Self::Owner || required == Self::Viewer
    }

    fn common_name(self, is_named: bool) -> String {
        format!("Strongroom {}{}", if is_named { "named " } else { "" }, self.name())
    }
}

/// What a certificate says about its holder.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Caller {
    /// Its role.
    pub role: CallerRole,
    /// A credential's name, or the people who have opened the kit.
    pub name: Option<String>,
    /// For a shared certificate: which set it is of.
    pub shared_id: u64,
}

/// Why a server does not accept a certificate.
#[derive(Debug, thiserror::Error)]
pub enum CallerError {
    /// It is malformed, expired, or not this kit's.
    #[error(
        "the caller's certificate {0}: check both clocks, or run `strongroom renew` with the recovery kit; a named \
         credential needs `strongroom credential add`"
    )]
    Invalid(String),
    /// The cluster no longer lists it. Version 0.4.0 recognises this by the end of the message.
    #[error(
        "the credential {0} is revoked: the owner issues a new one with `strongroom credential add`"
    )]
    Revoked(Caller),
}

impl Caller {
    /// One without a name.
    pub fn shared(role: CallerRole, shared_id: u64) -> Self {
        Self { role, name: None, shared_id }
    }

    /// Reads a certificate without verifying it.
    pub fn of(certificate: &Certificate) -> Option<Self> {
        let claim = |prefix| certificate.uris.iter().find_map(|uri| uri.strip_prefix(prefix));
        let name = claim(NAME_URI).map(str::to_owned);
        let has_role = |role: &CallerRole| {
            certificate
                .has_common_name(&role.common_name(name.is_some() && *role != CallerRole::Owner))
        };
        let role = CallerRole::STORED.into_iter().chain([CallerRole::Owner]).find(has_role)?;
        Some(Self {
            role,
            name,
            shared_id: claim(SHARED_ID_URI).map_or(Some(0), |it| it.parse().ok())?,
        })
    }

    /// Verifies a TLS client's certificate at `now`, in seconds since 1970.
    pub fn verify(
        certificate: &[u8],
        customer_ca: &Certificate,
        ownership: &Ownership,
        now: u64,
    ) -> Result<Self, CallerError> {
        let invalid = |fault: &dyn fmt::Display| CallerError::Invalid(fault.to_string());
        let certificate = Certificate::from_der(certificate)
            .map_err(|e| invalid(&format!("is malformed: {e}")))?;
        chain::verify(ChainProfile::TlsClient, customer_ca, &[&certificate], Some(now))
            .map_err(|e| invalid(&e.fault))?;
        let caller = Self::of(&certificate).ok_or_else(|| invalid(&"names no role"))?;
        let is_valid = match (caller.role, &caller.name) {
            (CallerRole::Owner, _) => true,
            (_, Some(_)) => ownership.credentials.contains(&caller.entry(&certificate)),
            (_, None) => caller.shared_id == ownership.shared_id,
        };
        if !is_valid {
            return Err(CallerError::Revoked(caller));
        }
        Ok(caller)
    }

    /// How the cluster lists a named credential with this certificate.
    pub fn entry(&self, certificate: &Certificate) -> NamedCredential {
        NamedCredential {
            name: self.name.clone().unwrap_or_default(),
            role: self.role.name().to_owned(),
            key_sha256: certificate.public_key_sha256().to_vec(),
            expires: certificate.expires(),
        }
    }
}

/// As in the audit log: `operator:bob`.
impl fmt::Display for Caller {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.role.name(), self.name.as_deref().unwrap_or(SHARED))
    }
}

impl RecoveryKit {
    /// A new identity for a caller.
    pub fn issue_caller(&self, caller: &Caller) -> Result<IssuedIdentity> {
        let is_owner = caller.role == CallerRole::Owner;
        let name = caller.role.common_name(caller.name.is_some() && !is_owner);
        let mut params = leaf(
            &name,
            if is_owner { OWNER_DAYS } else { CREDENTIAL_DAYS },
            ExtendedKeyUsagePurpose::ClientAuth,
        )?;
        let uri = match &caller.name {
            Some(name) => format!("{NAME_URI}{name}"),
            None => format!("{SHARED_ID_URI}{}", caller.shared_id),
        };
        params.subject_alt_names.push(SanType::URI(uri.try_into().map_err(Error::other)?));
        self.customer_ca.issue(params)
    }

    /// The holders who have opened it. For a kit with one passphrase, that is `kit/` and this machine's user.
    pub fn owner(&self) -> Caller {
        let name = if self.opened_by.is_empty() {
            let user = ["SUDO_USER", "USER", "LOGNAME"]
                .into_iter()
                .flat_map(std::env::var)
                .map(|it| it.to_ascii_lowercase())
                .find(|it| check_name(it).is_ok());
            format!(
                "kit/{}",
                user.unwrap_or_else(|| rustix::process::getuid().as_raw().to_string())
            )
        } else {
            self.opened_by.join("+")
        };
        Caller { role: CallerRole::Owner, name: Some(name), shared_id: 0 }
    }
}

/// Checks the name of a holder or credential, which becomes a part of file names and URIs.
pub fn check_name(name: &str) -> Result {
    let is_allowed =
        |it: char| it.is_ascii_lowercase() || it.is_ascii_digit() || "._-@".contains(it);
    if name == SHARED
        || name.len() > NAME_CHARS_MAX
        || !name.starts_with(char::is_alphanumeric)
        || !name.chars().all(is_allowed)
    {
        bail!(
            "invalid name {name:?}: use up to {NAME_CHARS_MAX} lower-case letters, digits and ._-@, beginning with a letter or \
             digit, and not `{SHARED}`"
        );
    }
    Ok(())
}
