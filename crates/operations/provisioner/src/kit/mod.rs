//! The recovery kit of a cluster of servers: the owner's keys, in one file under a passphrase.
//!
//! It never changes after it is written, so copies that are kept offline stay good. It never reaches a server. The file
//! is a sealed blob (`docs/spec/sealing.md`) in PEM, so that it survives a printer or a password manager.
//!
//! [`certificates`] has all that its CAs sign.

pub mod certificates;

use std::fmt;
use std::path::Path;

use rcgen::KeyPair;
use serde::{Deserialize, Serialize};
use strongroom_crypto::sealing::SealingKeyPair;
use strongroom_crypto::{SecretBytes, memory, symmetric};
use strongroom_files::{from_hex, hex, pem};
use strongroom_pki::Certificate;
use strongroom_seal::{PassphraseSeal, Seal as _, write_atomically};
use zeroize::{Zeroize, ZeroizeOnDrop, Zeroizing};

use self::certificates::CertificateAuthority;
use crate::directory::GatewayKind;
use crate::{Error, Result};

const PEM_LABEL: &str = "STRONGROOM RECOVERY KIT";
const FORMAT: u32 = 1;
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
}

impl RecoveryKit {
    /// New keys for a cluster that begins on these servers.
    pub fn generate(
        cluster_id: &str,
        servers: Vec<String>,
        former_owner: Option<[u8; 32]>,
    ) -> Result<Self> {
        let mut gateway_secret = SecretBytes::zeroed(32);
        strongroom_crypto::random(gateway_secret.as_mut_bytes()).map_err(Error::other)?;
        Ok(Self {
            cluster_id: cluster_id.to_owned(),
            servers,
            former_owner,
            customer_ca: CertificateAuthority::generate(&format!("customerCA of {cluster_id}"))?,
            kms_ca: CertificateAuthority::generate(&format!("KMS CA of {cluster_id}"))?,
            backup_key: SealingKeyPair::generate().map_err(Error::other)?,
            gateway_secret,
        })
    }

    /// Writes it, encrypted.
    pub fn save(&self, path: &Path, passphrase: SecretBytes) -> Result {
        let contents = KitContents {
            format: FORMAT,
            cluster_id: self.cluster_id.clone(),
            servers: self.servers.clone(),
            former_owner: self.former_owner,
            ca_certificate: self.customer_ca.pem(),
            ca_key: self.customer_ca.key.serialize_pem(),
            kms_ca_certificate: self.kms_ca.pem(),
            kms_ca_key: self.kms_ca.key.serialize_pem(),
            backup_key: hex(self.backup_key.to_secret_bytes().as_bytes()),
            gateway_secret: hex(self.gateway_secret.as_bytes()),
        };
        let plaintext = Zeroizing::new(serde_json::to_vec(&contents).map_err(Error::file(path))?);
        let sealed = PassphraseSeal::new(passphrase)?.seal(&plaintext)?;
        Ok(write_atomically(path, pem::encode(PEM_LABEL, &sealed).as_bytes())?)
    }

    /// Reads a kit. It asks for the passphrase only if the file is one.
    ///
    /// # Errors
    /// If the file is no kit, is damaged, or has another passphrase.
    pub fn open(path: &Path, passphrase: impl FnOnce() -> Result<SecretBytes>) -> Result<Self> {
        let sealed = strongroom_files::read(path, |file| pem::one(file, &[PEM_LABEL]))
            .map_err(|e| Error::file(path)(format!("cannot read the recovery kit: {e}")))?;
        let plaintext = PassphraseSeal::new(passphrase()?)?.open(&sealed).map_err(|e| match e {
            strongroom_seal::Error::WrongPassphrase => {
                Error::file(path)("the passphrase of the recovery kit is wrong")
            }
            e @ strongroom_seal::Error::Damaged(_) => {
                Error::file(path)(format!("the recovery kit is {e}; use another copy"))
            }
            e => Error::file(path)(format!("cannot open the recovery kit: {e}")),
        })?;
        Self::parse(plaintext.as_bytes(), path)
    }

    /// Whether this file is a kit, which no command may overwrite.
    pub fn is_in_file(path: &Path) -> bool {
        path.is_file() && strongroom_files::read(path, |file| pem::one(file, &[PEM_LABEL])).is_ok()
    }

    fn parse(plaintext: &[u8], path: &Path) -> Result<Self> {
        #[derive(Deserialize)]
        struct KitHeader {
            format: u32,
        }
        // A parser's message could quote a key.
        let malformed = |part: &str| {
            Error::file(path)(format!("cannot parse the recovery kit's {part}: use another copy"))
        };
        let version: KitHeader =
            serde_json::from_slice(plaintext).map_err(|_| malformed("format number"))?;
        if version.format != FORMAT {
            return Err(Error::file(path)(
                "a newer version wrote this recovery kit: upgrade this program",
            ));
        }
        let contents: KitContents =
            serde_json::from_slice(plaintext).map_err(|_| malformed("contents"))?;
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
        })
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

/// For a process that holds a kit or a token: it is never dumped, wipes what it frees, and is locked in memory if its
/// limit allows.
pub fn protect_memory() -> Result {
    memory::harden_process().map_err(Error::io("cannot harden the process"))?;
    memory::wipe_freed_blocks();
    if let Err(e) = memory::lock_all() {
        tracing::debug!("memory is not locked: {e}");
    }
    Ok(())
}

impl fmt::Debug for RecoveryKit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "RecoveryKit({})", self.cluster_id)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_another_format_is_blamed_on_a_newer_version() {
        let error = |json: &str| {
            RecoveryKit::parse(json.as_bytes(), Path::new("kit")).unwrap_err().to_string()
        };
        assert!(error(r#"{"format":2}"#).contains("a newer version"));
        assert!(error(r#"{"format":1}"#).contains("cannot parse the recovery kit's contents"));
    }

    #[test]
    fn kit_opens_only_with_its_passphrase_also_after_windows_saved_it() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("recovery-kit");
        let passphrase = |text: &'static str| move || Ok(SecretBytes::copied(text.as_bytes()));
        let kit = RecoveryKit::generate("cluster-abcdefghijk", vec!["hsm1".into()], None).unwrap();
        kit.save(&path, passphrase("right")().unwrap()).unwrap();
        let text = std::fs::read_to_string(&path).unwrap();
        std::fs::write(&path, format!("\u{feff}{}", text.replace('\n', "\r\n"))).unwrap();

        let opened = RecoveryKit::open(&path, passphrase("right")).unwrap();
        assert_eq!(opened.backup_key().public_key(), kit.backup_key().public_key());
        assert_eq!(opened.customer_ca().pem(), kit.customer_ca().pem());
        assert_eq!(
            opened.gateway_password(GatewayKind::Kms, 2),
            kit.gateway_password(GatewayKind::Kms, 2)
        );
        assert_ne!(
            opened.gateway_password(GatewayKind::Kms, 3),
            kit.gateway_password(GatewayKind::Kms, 2)
        );
        assert_ne!(
            kit.gateway_password(GatewayKind::Kmip, 2),
            kit.gateway_password(GatewayKind::Kms, 2)
        );
        let refusal = RecoveryKit::open(&path, passphrase("wrong")).unwrap_err();
        assert!(refusal.to_string().contains("passphrase of the recovery kit is wrong"));
    }
}
