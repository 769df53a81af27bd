//! A kit that M of N holders open. A random key encrypts it, and is split by Shamir's scheme, as a security domain's is.
//!
//! Each holder's file has the encrypted kit too, so any M files are enough. `docs/spec/server.md` has the format.

use std::collections::BTreeSet;
use std::fmt;

use prost::Message;
use strongroom_crypto::symmetric::AeadKey;
use strongroom_crypto::{Hash, SecretBytes, shares};

use super::callers::check_name;
use super::passphrase;
use crate::{Error, Result, bail};

pub(crate) const MAGIC: &[u8] = b"SRSPLIT1";
const HOLDERS_MAX: usize = 16;
const HASH_BYTES: usize = 32;
/// The key encrypts one message.
const NONCE: [u8; 12] = [0; 12];

/// Who opens a kit. The default, with no names, is one passphrase.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct KitHolders {
    /// Their names.
    #[prost(string, repeated, tag = "1")]
    pub names: Vec<String>,
    /// How many of them it takes.
    #[prost(uint32, tag = "2")]
    pub threshold: u32,
}

impl KitHolders {
    /// Checks the names and the threshold.
    pub fn new(names: Vec<String>, threshold: u32) -> Result<Self> {
        names.iter().try_for_each(|name| check_name(name))?;
        if names.iter().collect::<BTreeSet<_>>().len() < names.len() {
            bail!("a holder is named twice");
        }
        if names.len() > HOLDERS_MAX || !(2..=names.len()).contains(&(threshold as usize)) {
            bail!("name 2 to {HOLDERS_MAX} holders, and a --threshold from 2 to their number");
        }
        Ok(Self { names, threshold })
    }
}

impl fmt::Display for KitHolders {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.names.len() {
            0 => f.write_str("one passphrase"),
            count => {
                write!(f, "{} of its {count} holders ({})", self.threshold, self.names.join(", "))
            }
        }
    }
}

/// The part that all files of a split kit have. It holds no secret.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct SplitKit {
    /// Its cluster.
    #[prost(string, tag = "1")]
    pub cluster_id: String,
    /// [`RecoveryKit::id`](super::RecoveryKit::id).
    #[prost(string, tag = "2")]
    pub kit_id: String,
    /// Its holders.
    #[prost(message, required, tag = "3")]
    pub holders: KitHolders,
    #[prost(bytes = "vec", tag = "4")]
    ciphertext: Vec<u8>,
}

/// One file of a split kit.
#[derive(Clone, Message)]
pub struct SplitFile {
    /// The encrypted kit.
    #[prost(message, required, tag = "1")]
    pub kit: SplitKit,
    /// Whose share it has; empty for the file without one.
    #[prost(string, tag = "2")]
    pub holder: String,
    /// Under the holder's passphrase: the hash of the two other fields, and the share.
    #[prost(bytes = "vec", tag = "3")]
    sealed_share: Vec<u8>,
}

/// A share whose holder has given their passphrase.
pub struct OpenedShare {
    /// That holder.
    pub holder: String,
    share: SecretBytes,
}

impl SplitKit {
    /// Encrypts a kit's plaintext. Returns a share for each holder too.
    pub(crate) fn new(
        kit: &super::RecoveryKit,
        plaintext: &[u8],
    ) -> Result<(Self, Vec<OpenedShare>)> {
        let (holders, mut key) = (kit.holders.clone(), SecretBytes::zeroed(32));
        strongroom_crypto::random(key.as_mut_bytes()).map_err(Error::other)?;
        let shares = shares::split(&key, holders.threshold as usize, holders.names.len())
            .map_err(Error::other)?;
        let shares = holders
            .names
            .iter()
            .cloned()
            .zip(shares)
            .map(|(holder, share)| OpenedShare { holder, share })
            .collect();
        let ciphertext = AeadKey::from_secret(&key).map_err(Error::other)?.seal(
            NONCE,
            &holders.encode_to_vec(),
            plaintext,
        );
        Ok((
            Self { cluster_id: kit.cluster_id.clone(), kit_id: kit.id(), holders, ciphertext },
            shares,
        ))
    }

    pub(crate) fn decrypt(
        &self,
        shares: &[OpenedShare],
    ) -> Result<SecretBytes, strongroom_crypto::Error> {
        let shares: Vec<_> =
            shares.iter().map(|it| SecretBytes::copied(it.share.as_bytes())).collect();
        AeadKey::from_secret(&shares::combine(&shares)?)?.open(
            NONCE,
            &self.holders.encode_to_vec(),
            &self.ciphertext,
        )
    }

    pub(crate) fn file_without_share(&self) -> SplitFile {
        SplitFile { kit: self.clone(), ..SplitFile::default() }
    }

    pub(crate) fn file_with_share(
        &self,
        share: &OpenedShare,
        passphrase: &SecretBytes,
    ) -> Result<SplitFile> {
        let plaintext =
            SecretBytes::new([&self.binding(&share.holder), share.share.as_bytes()].concat());
        let sealed_share = passphrase::seal(passphrase, plaintext.as_bytes())?;
        Ok(SplitFile { kit: self.clone(), holder: share.holder.clone(), sealed_share })
    }

    fn binding(&self, holder: &str) -> Vec<u8> {
        Hash::Sha256.digest(&[&self.encode_to_vec(), holder.as_bytes()].concat())
    }
}

impl SplitFile {
    /// With a checksum, so that damage is not taken for a wrong passphrase or another kit.
    pub(crate) fn to_bytes(&self) -> Vec<u8> {
        let body = self.encode_to_vec();
        [MAGIC, &Hash::Sha256.digest(&body), &body].concat()
    }

    /// Parses what follows the magic.
    pub(crate) fn parse(bytes: &[u8]) -> Option<Self> {
        let (checksum, body) = bytes.split_at_checked(HASH_BYTES)?;
        let file = Self::decode(body).ok()?;
        let holders =
            KitHolders::new(file.kit.holders.names.clone(), file.kit.holders.threshold).ok()?;
        let is_known = file.holder.is_empty() || holders.names.contains(&file.holder);
        (is_known && checksum == Hash::Sha256.digest(body)).then_some(file)
    }

    /// Decrypts the share, and checks that the rest of the file is as it was written.
    pub fn open(&self, passphrase: &SecretBytes) -> Result<OpenedShare, String> {
        let what = format!("the share of {}", self.holder);
        let plaintext = passphrase::open(passphrase, &self.sealed_share, &what)?;
        let share = plaintext.as_bytes().strip_prefix(&self.kit.binding(&self.holder)[..]);
        let share = share.ok_or_else(|| format!("{what} was altered; use another copy"))?;
        Ok(OpenedShare { holder: self.holder.clone(), share: SecretBytes::copied(share) })
    }
}
