//! Enrolment tokens. A token holds the agent's address and fingerprint, and a one-time secret that is valid for some
//! minutes. The first caller with that secret becomes its control plane.

use std::path::Path;
use std::time::Duration;

use aws_lc_rs::constant_time::verify_slices_are_equal;
use aws_lc_rs::digest::{SHA256, digest};
use serde::{Deserialize, Serialize};
use strongroom_files::hex;
use strongroom_pki::calendar::now;
use strongroom_protocols::agent::EnrolmentSecret;
use strongroom_provisioner::certificates::pinned_tls;
use strongroom_provisioner::directory::{KeyFiles, read_json, write_json};
use strongroom_provisioner::{Error, Result, bail, certificates, usage};
use zeroize::{Zeroize, ZeroizeOnDrop, Zeroizing};

pub(crate) const LISTEN: &str = "listen.json";
const FILE: &str = "token.json";
const SECRET_BYTES: usize = 32;
const LIFETIME: Duration = Duration::from_secs(15 * 60);

/// The agent's record of a token.
#[derive(Serialize, Deserialize)]
struct TokenRecord {
    /// SHA-256 of the secret.
    hash: Vec<u8>,
    /// Seconds since 1970.
    until: u64,
}

/// A token that was read.
#[derive(Zeroize, ZeroizeOnDrop)]
pub(crate) struct EnrolmentToken {
    /// `IP:PORT` or `NAME:PORT`.
    pub address: String,
    pub fingerprint: String,
    pub secret: String,
}

/// Issues a token for the agent in this directory, replacing any earlier one.
///
/// # Errors
/// If no agent has run there.
pub fn issue(dir: &Path) -> Result<Zeroizing<String>> {
    let address: Option<String> = read_json(&dir.join(LISTEN))?;
    let address = address.ok_or_else(|| {
        let dir = dir.display();
        usage!("no agent has run in {dir}: start `strongroom host run` first")
    })?;
    let mut bytes = Zeroizing::new([0; SECRET_BYTES]);
    strongroom_crypto::random(&mut *bytes).map_err(Error::other)?;
    let secret = Zeroizing::new(hex(&*bytes));
    let issued = TokenRecord { hash: hash(&secret), until: now() + LIFETIME.as_secs() };
    write_json(&dir.join(FILE), &issued)?;
    let certificate = certificates::read_certificate(&identity(dir).certificate)?;
    let fingerprint = pinned_tls::fingerprint(&certificate);
    Ok(Zeroizing::new(format!("{address}/{fingerprint}/{}", *secret)))
}

/// Spends the current token if the secret matches. Returns whether it did.
///
/// # Errors
/// If the agent's directory can't be changed.
pub(crate) fn redeem(dir: &Path, secret: &EnrolmentSecret) -> Result<bool> {
    let file = dir.join(FILE);
    let Some(issued) = read_json::<TokenRecord>(&file)? else { return Ok(false) };
    let is_right = verify_slices_are_equal(&hash(&secret.0), &issued.hash).is_ok();
    if !is_right || issued.until < now() {
        return Ok(false);
    }
    // If two callers race, only one removes it.
    match std::fs::remove_file(&file) {
        Ok(()) => Ok(true),
        Err(e) if e.kind() == std::io::ErrorKind::NotFound => Ok(false),
        Err(e) => Err(Error::file(&file)(e)),
    }
}

impl EnrolmentToken {
    pub(crate) fn parse(text: &str) -> Result<Self> {
        let mut parts = text.trim().split('/');
        let mut next = || parts.next().unwrap_or_default().to_owned();
        let (address, fingerprint, secret) = (next(), next(), next());
        let has_port =
            address.rsplit_once(':').is_some_and(|(_, port)| port.parse::<u16>().is_ok());
        if !has_port || secret.len() != 2 * SECRET_BYTES {
            bail!("invalid enrolment token: run `strongroom host token` on the host to get one");
        }
        Ok(Self { address, fingerprint, secret })
    }
}

fn hash(secret: &str) -> Vec<u8> {
    digest(&SHA256, secret.as_bytes()).as_ref().to_vec()
}

/// The agent's key and certificate.
pub(crate) fn identity(dir: &Path) -> KeyFiles {
    KeyFiles::new(dir, "agent")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_newest_token_is_valid_once_until_it_expires() {
        let dir = tempfile::tempdir().unwrap();
        assert!(issue(dir.path()).is_err(), "there is no agent");
        certificates::create_identity(&identity(dir.path()), "agent").unwrap();
        let address = "rack-1.example:2226";
        write_json(&dir.path().join(LISTEN), &address).unwrap();

        let older = EnrolmentToken::parse(&issue(dir.path()).unwrap()).unwrap();
        let newer = EnrolmentToken::parse(&issue(dir.path()).unwrap()).unwrap();
        assert_eq!(newer.address, address);
        let redeems = |token: &EnrolmentToken| {
            redeem(dir.path(), &EnrolmentSecret(token.secret.clone())).unwrap()
        };
        assert!(!redeems(&older));
        assert!(redeems(&newer));
        assert!(!redeems(&newer), "it has counted");

        let late = EnrolmentToken::parse(&issue(dir.path()).unwrap()).unwrap();
        let file = dir.path().join(FILE);
        let issued: TokenRecord = read_json(&file).unwrap().unwrap();
        write_json(&file, &TokenRecord { until: now() - 1, ..issued }).unwrap();
        assert!(!redeems(&late));
        assert!(EnrolmentToken::parse("10.0.1.9:2226/abc/def").is_err());
    }
}
