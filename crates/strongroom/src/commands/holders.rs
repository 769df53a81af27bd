//! The options that name the holders of a new kit, and the shares of an existing one.

use std::convert::Infallible;
use std::path::{Path, PathBuf};

use clap::Args;
use strongroom_crypto::SecretBytes;
use strongroom_kit::{KitHolders, share_path};
use strongroom_owner::{OwnerSecret, ShareSource};
use strongroom_provisioner::{Result, bail};

use super::prompts::read_secret;

#[derive(Args, Clone, Default)]
pub(crate) struct HolderOptions {
    /// A person who gets a share of the new kit. Repeat it for each. FILE has their passphrase [default: ask]
    #[arg(long, value_name = "NAME[=FILE]", requires = "threshold", value_parser = with_passphrase_file)]
    holder: Vec<(String, Option<PathBuf>)>,
    /// How many holders it takes to open the new kit
    #[arg(long, value_name = "M", requires = "holder")]
    threshold: Option<u32>,
    /// Give the new kit one passphrase, although the present one has holders
    #[arg(long, conflicts_with_all = ["holder", "threshold"])]
    no_holders: bool,
}

impl HolderOptions {
    pub(super) fn is_given(&self) -> bool {
        self.no_holders || !self.holder.is_empty()
    }

    /// A forgotten option must not end the dual control of `original`.
    pub(super) fn checked(&self, original: &KitHolders) -> Result<KitHolders> {
        match self.threshold {
            Some(threshold) => Ok(KitHolders::new(
                self.holder.iter().map(|(name, _)| name.clone()).collect(),
                threshold,
            )?),
            None if self.no_holders || original.names.is_empty() => Ok(KitHolders::default()),
            None => bail!(
                "the kit needs {original}: name the new one's with --holder and --threshold, or add --no-holders"
            ),
        }
    }

    /// Their shares of the kit in `file`. Those that are still in place come first.
    pub(super) fn shares(&self, file: &Path) -> Vec<ShareSource> {
        let share = |(name, passphrase_file): &(String, Option<PathBuf>)| ShareSource {
            file: share_path(file, name),
            passphrase_file: passphrase_file.clone(),
        };
        let mut shares: Vec<_> = self.holder.iter().map(share).collect();
        shares.sort_by_key(|it| !it.file.exists());
        shares
    }

    pub(super) fn read_passphrases(&self) -> Result<Vec<SecretBytes>> {
        let mut passphrases: Vec<SecretBytes> = Vec::new();
        for (name, file) in &self.holder {
            let (what, option) =
                (format!("passphrase of {name}"), format!("--holder {name}=PASSPHRASE_FILE"));
            let passphrase =
                read_secret(OwnerSecret::Passphrase, true, file.as_deref(), (&what, &option))?;
            if passphrases.iter().any(|other| other.ct_eq(passphrase.as_bytes())) {
                bail!("two holders have the same passphrase: each needs a new one of their own");
            }
            passphrases.push(passphrase);
        }
        Ok(passphrases)
    }
}

/// Parses `--share`.
pub(super) fn share_source(text: &str) -> Result<ShareSource, Infallible> {
    let (file, passphrase_file) = if Path::new(text).exists() {
        (text.to_owned(), None)
    } else {
        with_passphrase_file(text)?
    };
    Ok(ShareSource { file: file.into(), passphrase_file })
}

fn with_passphrase_file(text: &str) -> Result<(String, Option<PathBuf>), Infallible> {
    Ok(text
        .split_once('=')
        .map_or((text.to_owned(), None), |(name, file)| (name.to_owned(), Some(file.into()))))
}
