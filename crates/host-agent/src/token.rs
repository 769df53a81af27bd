//! Enrolment tokens. A token holds the agent's address and fingerprint, and a one-time secret that is valid for some
//! minutes. The first caller with that secret becomes its control plane.

use std::net::SocketAddr;
use std::path::Path;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use aws_lc_rs::constant_time::verify_slices_are_equal;
use aws_lc_rs::digest::{SHA256, digest};
use serde::{Deserialize, Serialize};
use strongroom_files::hex;
use zeroize::{Zeroize, ZeroizeOnDrop, Zeroizing};

use super::agent::{LISTEN, identity};
use super::messages::Secret;
use crate::error::Error;
use crate::region::{read_json, write_json};
use crate::{owner, pinned};

const FILE: &str = "token.json";
const SECRET_BYTES: usize = 32;
const COUNTS: Duration = Duration::from_secs(15 * 60);

/// The agent's record of a token.
#[derive(Serialize, Deserialize)]
struct Issued {
    /// SHA-256 of the secret.
    hash: Vec<u8>,
    /// Seconds since 1970.
    until: u64,
}

/// A token that was read.
#[derive(Zeroize, ZeroizeOnDrop)]
pub(super) struct Token {
    #[zeroize(skip)]
    pub(super) address: SocketAddr,
    pub(super) fingerprint: String,
    pub(super) secret: String,
}

/// Issues a token for the agent in this folder, replacing any earlier one.
///
/// # Errors
/// If no agent has run there.
pub(super) fn issue(folder: &Path) -> Result<Zeroizing<String>, Error> {
    let address: Option<SocketAddr> = read_json(&folder.join(LISTEN))?;
    let address = address.ok_or_else(|| {
        let folder = folder.display();
        Error::Usage(format!("no agent has run in {folder}: `strongroom host run` first"))
    })?;
    let mut bytes = Zeroizing::new([0; SECRET_BYTES]);
    aws_lc_rs::rand::fill(&mut *bytes)
        .map_err(|_| Error::Usage("the system gives no random bytes".to_owned()))?;
    let secret = Zeroizing::new(hex(&*bytes));
    let issued = Issued { hash: hash(&secret), until: now() + COUNTS.as_secs() };
    write_json(&folder.join(FILE), &issued)?;
    let certificate = owner::read_certificate(&identity(folder).certificate)?;
    let fingerprint = pinned::fingerprint(&certificate);
    Ok(Zeroizing::new(format!("{address}/{fingerprint}/{}", &*secret)))
}

/// Spends the current token if the secret matches. Returns whether it did.
///
/// # Errors
/// If the agent's folder can't be changed.
pub(super) fn redeem(folder: &Path, secret: &Secret) -> Result<bool, Error> {
    let file = folder.join(FILE);
    let Some(issued) = read_json::<Issued>(&file)? else { return Ok(false) };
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

impl Token {
    /// # Errors
    /// If it is malformed.
    pub(super) fn parse(text: &str) -> Result<Self, Error> {
        let mut parts = text.trim().split('/');
        let mut next = || parts.next().unwrap_or_default().to_owned();
        let (address, fingerprint, secret) = (next(), next(), next());
        match address.parse() {
            Ok(address) if secret.len() == 2 * SECRET_BYTES => {
                Ok(Self { address, fingerprint, secret })
            }
            _ => Err(Error::Usage(
                "this is not a token: `strongroom host token` on the host prints one".to_owned(),
            )),
        }
    }
}

fn hash(secret: &str) -> Vec<u8> {
    digest(&SHA256, secret.as_bytes()).as_ref().to_vec()
}

fn now() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_counts_once_for_some_minutes_and_only_the_newest() {
        let dir = tempfile::tempdir().unwrap();
        assert!(issue(dir.path()).is_err(), "there is no agent");
        owner::make_identity(&identity(dir.path()), "agent").unwrap();
        let address: SocketAddr = "10.0.1.9:2226".parse().unwrap();
        write_json(&dir.path().join(LISTEN), &address).unwrap();

        let older = Token::parse(&issue(dir.path()).unwrap()).unwrap();
        let newer = Token::parse(&issue(dir.path()).unwrap()).unwrap();
        assert_eq!(newer.address, address);
        let redeems = |token: &Token| redeem(dir.path(), &Secret(token.secret.clone())).unwrap();
        assert!(!redeems(&older));
        assert!(redeems(&newer));
        assert!(!redeems(&newer), "it has counted");

        let late = Token::parse(&issue(dir.path()).unwrap()).unwrap();
        let file = dir.path().join(FILE);
        let issued: Issued = read_json(&file).unwrap().unwrap();
        write_json(&file, &Issued { until: now() - 1, ..issued }).unwrap();
        assert!(!redeems(&late));
        assert!(Token::parse("10.0.1.9:2226/abc/def").is_err());
    }
}
