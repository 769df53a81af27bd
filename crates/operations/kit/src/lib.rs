//! The recovery kit of a cluster of servers: the owner's keys. It never reaches a server.
//!
//! Its keys never change, so copies that are kept offline stay good. A rotation makes a new kit, which contains the
//! old one for its backups.
//!
//! [`certificates`] has all that its CAs sign, and [`callers`] the certificates of people. `file` stores it, under one
//! `passphrase` or `split` among holders, and `armor` reads that text.

#![forbid(unsafe_code)]

mod armor;
pub mod callers;
pub mod certificates;
pub mod csr;
mod error;
mod file;
mod passphrase;
pub mod resign;
mod split;
pub mod verification;

use std::fmt;
use std::path::Path;

use rcgen::KeyPair;
use serde::{Deserialize, Serialize};
use strongroom_crypto::sealing::SealingKeyPair;
use strongroom_crypto::{SecretBytes, memory, symmetric};
use strongroom_description::GatewayKind;
use strongroom_files::{from_hex, hex, pem};
use strongroom_pki::Certificate;
use strongroom_wire::ownership::KitOrigin;
use zeroize::{Zeroize, ZeroizeOnDrop, Zeroizing};

use self::certificates::CertificateAuthority;
use self::error::bail;
pub use self::error::{Error, Result};
pub use self::file::{KitFile, share_path};
pub use self::split::{KitHolders, OpenedShare, SplitFile, SplitKit};

const FORMAT: u32 = 1;
const FORMAT_WITH_PREDECESSOR: u32 = 2;
/// 96 bits as 24 hexadecimal digits: a password has at most 32 characters.
const GATEWAY_PASSWORD_BYTES: usize = 12;

/// An opened recovery kit.
pub struct RecoveryKit {
    cluster_id: String,
    /// The servers that the cluster began on, as the owner has named them.
    servers: Vec<String>,
    /// For a cluster that has moved onto servers: the SHA-256 of its former customerCA's key.
    former_owner: Option<[u8; 32]>,
    customer_ca: CertificateAuthority,
    /// Signs the KMS gateways' TLS certificates. AWS's SDKs trust it for any host, so it must not be customerCA.
    kms_ca: CertificateAuthority,
    backup_key: SealingKeyPair,
    /// The gateways' passwords are derived from it.
    gateway_secret: SecretBytes,
    predecessor: Option<Box<RecoveryKit>>,
    /// The last generation of the gateways' passwords under the predecessor.
    last_former_generation: u64,
    holders: KitHolders,
    origin: KitOrigin,
    /// The holders who are present for this command.
    opened_by: Vec<String>,
}

/// The kit's plaintext, as JSON. Certificates and keys are PEM; the other secrets are hexadecimal.
#[derive(Serialize, Deserialize, Zeroize, ZeroizeOnDrop)]
struct KitContents {
    format: u32,
    cluster_id: String,
    servers: Vec<String>,
    former_owner: Option<[u8; 32]>,
    ca_certificate: String,
    ca_key: String,
    kms_ca_certificate: String,
    kms_ca_key: String,
    backup_key: String,
    gateway_secret: String,
    /// It wipes itself.
    #[zeroize(skip)]
    predecessor: Option<Box<KitContents>>,
    #[serde(default)]
    last_former_generation: u64,
    /// A [`KitOrigin`]. Version 0.4.0 drops it when it splits a kit.
    #[serde(default)]
    origin: i32,
}

impl RecoveryKit {
    /// New keys for a cluster that begins on these servers.
    pub fn generate(
        cluster_id: &str,
        servers: Vec<String>,
        former_owner: Option<[u8; 32]>,
    ) -> Result<Self> {
        Self::generate_numbered(cluster_id, servers, former_owner, 1)
    }

    /// Verifiers find an issuer by its name, so each kit's CAs have their own.
    fn generate_numbered(
        cluster_id: &str,
        servers: Vec<String>,
        former_owner: Option<[u8; 32]>,
        number: usize,
    ) -> Result<Self> {
        let mut gateway_secret = SecretBytes::zeroed(32);
        strongroom_crypto::random(gateway_secret.as_mut_bytes()).map_err(Error::other)?;
        let suffix = if number > 1 { format!(" {number}") } else { String::new() };
        Ok(Self {
            cluster_id: cluster_id.to_owned(),
            servers,
            former_owner,
            customer_ca: CertificateAuthority::generate(&format!(
                "customerCA{suffix} of {cluster_id}"
            ))?,
            kms_ca: CertificateAuthority::generate(&format!("KMS CA{suffix} of {cluster_id}"))?,
            backup_key: SealingKeyPair::generate().map_err(Error::other)?,
            gateway_secret,
            predecessor: None,
            last_former_generation: 0,
            origin: KitOrigin::Original,
            holders: KitHolders::default(),
            opened_by: Vec::new(),
        })
    }

    /// A new kit that contains this one. `generation` is that of the gateways' present passwords.
    pub fn successor(&self, servers: Vec<String>, generation: u64) -> Result<Self> {
        let new = Self::generate_numbered(
            &self.cluster_id,
            servers,
            self.former_owner,
            self.with_predecessors().count() + 1,
        )?;
        let former = Self::from_contents(&self.contents(), Path::new("the former kit"))?;
        Ok(Self { predecessor: Some(Box::new(former)), last_former_generation: generation, ..new })
    }

    /// A new kit, to be saved for these holders.
    pub fn held_by(self, holders: KitHolders) -> Self {
        let opened_by =
            if self.opened_by.is_empty() { holders.names.clone() } else { self.opened_by.clone() };
        Self { holders, opened_by, ..self }
    }

    /// The same keys for other holders. The files that they came from still work.
    pub fn split_among(self, holders: KitHolders) -> Self {
        Self { origin: KitOrigin::Split, ..self.held_by(holders) }
    }

    /// Whether its keys were generated for its present holders.
    pub fn origin(&self) -> KitOrigin {
        self.origin
    }

    fn to_plaintext(&self) -> Result<Zeroizing<Vec<u8>>> {
        serde_json::to_vec(&self.contents()).map(Zeroizing::new).map_err(Error::other)
    }

    fn contents(&self) -> KitContents {
        KitContents {
            format: if self.predecessor.is_some() { FORMAT_WITH_PREDECESSOR } else { FORMAT },
            cluster_id: self.cluster_id.clone(),
            servers: self.servers.clone(),
            former_owner: self.former_owner,
            ca_certificate: self.customer_ca.pem(),
            ca_key: self.customer_ca.key.serialize_pem(),
            kms_ca_certificate: self.kms_ca.pem(),
            kms_ca_key: self.kms_ca.key.serialize_pem(),
            backup_key: hex(self.backup_key.to_secret_bytes().as_bytes()),
            gateway_secret: hex(self.gateway_secret.as_bytes()),
            predecessor: self.predecessor.as_ref().map(|it| Box::new(it.contents())),
            last_former_generation: self.last_former_generation,
            origin: self.origin.into(),
        }
    }

    fn parse(plaintext: &[u8], path: &Path) -> Result<Self> {
        #[derive(Deserialize)]
        struct KitHeader {
            format: u32,
        }
        let malformed = |part| malformed(path, part);
        let version: KitHeader =
            serde_json::from_slice(plaintext).map_err(|_| malformed("format number"))?;
        if ![FORMAT, FORMAT_WITH_PREDECESSOR].contains(&version.format) {
            return Err(Error::file(path)(
                "a newer version wrote this recovery kit: upgrade this program",
            ));
        }
        let contents: KitContents =
            serde_json::from_slice(plaintext).map_err(|_| malformed("contents"))?;
        Self::from_contents(&contents, path)
    }

    fn from_contents(contents: &KitContents, path: &Path) -> Result<Self> {
        let malformed = |part: &str| malformed(path, part);
        let predecessor =
            contents.predecessor.as_ref().map(|it| Self::from_contents(it, path)).transpose()?;
        let authority = |name: &str, certificate: &str, key: &str| {
            let der = pem::certificate(certificate.as_bytes()).map_err(|_| malformed(name))?;
            Ok::<_, Error>(CertificateAuthority {
                certificate: Certificate::from_der(&der).map_err(|_| malformed(name))?,
                key: KeyPair::from_pem(key).map_err(|_| malformed(name))?,
            })
        };
        let secret = |name: &str, digits: &str| {
            from_hex::<Vec<u8>>(digits).map(SecretBytes::new).ok_or_else(|| malformed(name))
        };
        let backup_key = secret("backup key", &contents.backup_key)?;
        Ok(Self {
            cluster_id: contents.cluster_id.clone(),
            servers: contents.servers.clone(),
            former_owner: contents.former_owner,
            customer_ca: authority("customerCA", &contents.ca_certificate, &contents.ca_key)?,
            kms_ca: authority("KMS CA", &contents.kms_ca_certificate, &contents.kms_ca_key)?,
            backup_key: SealingKeyPair::from_secret_bytes(backup_key.as_bytes()).map_err(|e| {
                Error::file(path)(format!("cannot load the recovery kit's backup key: {e}"))
            })?,
            gateway_secret: secret("gateway secret", &contents.gateway_secret)?,
            predecessor: predecessor.map(Box::new),
            last_former_generation: contents.last_former_generation,
            origin: KitOrigin::try_from(contents.origin).unwrap_or_default(),
            holders: KitHolders::default(),
            opened_by: Vec::new(),
        })
    }

    /// Tells a cluster's kits apart: the beginning of the hash of customerCA's key.
    pub fn id(&self) -> String {
        hex(&self.customer_ca.certificate.public_key_sha256()[..8])
    }

    /// Who can open the file that it came from.
    pub fn holders(&self) -> &KitHolders {
        &self.holders
    }

    /// The kit that this one has replaced.
    pub fn predecessor(&self) -> Option<&Self> {
        self.predecessor.as_deref()
    }

    /// This kit and all earlier ones, newest first.
    pub fn with_predecessors(&self) -> impl Iterator<Item = &Self> {
        std::iter::successors(Some(self), |kit| kit.predecessor())
    }

    /// Whether this is its customerCA.
    pub fn has_ca(&self, customer_ca: &Certificate) -> bool {
        self.customer_ca.certificate.public_key == customer_ca.public_key
    }

    /// This kit or the earlier one with that customerCA.
    pub fn kit_of(&self, customer_ca: &Certificate) -> Option<&Self> {
        self.with_predecessors().find(|kit| kit.has_ca(customer_ca))
    }

    /// The kit that has made the gateways' passwords of this generation, unless a restore has counted it again.
    pub fn kit_of_generation(&self, generation: u64) -> &Self {
        self.with_predecessors().find(|kit| generation > kit.last_former_generation).unwrap_or(self)
    }

    /// `cluster-…`.
    pub fn cluster_id(&self) -> &str {
        &self.cluster_id
    }

    /// The servers that the cluster began on.
    pub fn first_servers(&self) -> &[String] {
        &self.servers
    }

    /// Whether the cluster belonged to this CA before it moved onto servers.
    pub fn succeeds(&self, customer_ca: &Certificate) -> bool {
        self.former_owner == Some(customer_ca.public_key_sha256())
    }

    /// The owner's CA.
    pub fn customer_ca(&self) -> &CertificateAuthority {
        &self.customer_ca
    }

    /// The CA of the KMS gateways' TLS certificates.
    pub fn kms_ca(&self) -> &CertificateAuthority {
        &self.kms_ca
    }

    /// The key that the servers' backups are sealed to.
    pub fn backup_key(&self) -> &SealingKeyPair {
        &self.backup_key
    }

    /// The password of one kind of gateways while the cluster's key has this generation. A lost server knows only older ones.
    pub fn gateway_password(&self, kind: GatewayKind, generation: u64) -> Zeroizing<String> {
        let info = [
            b"strongroom gateway password ",
            &generation.to_be_bytes()[..],
            kind.command().as_bytes(),
        ]
        .concat();
        let derived = symmetric::derive(self.gateway_secret.as_bytes(), &info);
        Zeroizing::new(hex(&derived.as_bytes()[..GATEWAY_PASSWORD_BYTES]))
    }
}

/// A parser's own message could quote a key.
fn malformed(path: &Path, part: &str) -> Error {
    Error::file(path)(format!("cannot parse the recovery kit's {part}: use another copy"))
}

/// Call this before a process holds a kit or a token.
pub fn protect_memory() -> Result {
    memory::protect_process().map_err(Error::Hardening)
}

impl fmt::Debug for RecoveryKit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "RecoveryKit({})", self.cluster_id)
    }
}
