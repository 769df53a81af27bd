//! A kit's files: one under a passphrase, or one for each holder. They are PEM, so that they survive a printer.

use std::path::{Path, PathBuf};

use strongroom_crypto::SecretBytes;
use strongroom_files::{pem, text};
use strongroom_seal::write_atomically;

use super::split::{self, OpenedShare, SplitFile, SplitKit};
use super::{RecoveryKit, armor, passphrase};
use crate::{Error, Result, bail};

const WHOLE_LABEL: &str = "STRONGROOM RECOVERY KIT";
const WHOLE_KIT: &str = "the recovery kit";

/// A file before it is decrypted.
pub enum KitFile {
    /// A sealed blob (`docs/spec/log.md`).
    Whole(Vec<u8>),
    /// A split kit, perhaps with a share.
    Split(SplitFile),
}

impl KitFile {
    /// Reads any of a kit's files.
    pub fn read(path: &Path) -> Result<Self> {
        let parsed =
            strongroom_files::read(path, |file| Ok(Self::parse(file))).map_err(|e| e.to_string());
        parsed.flatten().map_err(|e| Error::file(path)(format!("cannot read {WHOLE_KIT}: {e}")))
    }

    /// Parses its contents.
    pub fn parse(file: &[u8]) -> Result<Self, String> {
        // As version 0.3.0 reads it, which skips another kit in a comment. `armor` names the loss of plus signs.
        if let Ok(sealed) = pem::one(file, &[WHOLE_LABEL])
            && sealed.starts_with(b"SRSEAL")
            && file.contains(&b'+')
        {
            return Ok(Self::Whole(sealed.to_vec()));
        }
        // Notes around it may be in any encoding.
        let text = text::decode(file)
            .unwrap_or_else(|_| String::from_utf8_lossy(file).into_owned().into());
        let bytes = if file.starts_with(b"SRSEAL") { file.to_vec() } else { armor::decode(&text)? };
        match bytes.strip_prefix(split::MAGIC) {
            Some(rest) => SplitFile::parse(rest)
                .map(Self::Split)
                .ok_or_else(|| "it is damaged: use another copy".into()),
            None => Ok(Self::Whole(bytes)),
        }
    }

    /// The holder whose share it has.
    pub fn holder(&self) -> Option<&str> {
        let Self::Split(file) = self else { return None };
        Some(file.holder.as_str()).filter(|it| !it.is_empty())
    }

    /// Replaces the file `path`, which this was read from, by one with another passphrase.
    pub fn change_passphrase<E: From<Error>>(
        &self,
        path: &Path,
        old: &SecretBytes,
        new: impl FnOnce() -> Result<SecretBytes, E>,
    ) -> Result<(), E> {
        let changed = match self {
            Self::Whole(sealed) => {
                let plaintext =
                    passphrase::open(old, sealed, WHOLE_KIT).map_err(Error::file(path))?;
                Self::Whole(passphrase::seal(&new()?, plaintext.as_bytes()).map_err(Error::Write)?)
            }
            Self::Split(file) => {
                let share = file.open(old).map_err(Error::file(path))?;
                Self::Split(file.kit.file_with_share(&share, &new()?)?)
            }
        };
        // A link may lead to the medium that has the kit.
        Ok(changed.write(&path.canonicalize().map_err(Error::file(path))?)?)
    }

    fn write(&self, path: &Path) -> Result {
        // `write_atomically` uses FILE.new, a name that people also give to a new kit.
        let staged = path.with_added_extension(format!("{}~", std::process::id()));
        let text = match self {
            Self::Whole(sealed) => pem::encode(WHOLE_LABEL, sealed),
            Self::Split(file) if file.holder.is_empty() => {
                pem::encode("STRONGROOM SPLIT KIT", &file.to_bytes())
            }
            Self::Split(file) => pem::encode("STRONGROOM KIT SHARE", &file.to_bytes()),
        };
        write_atomically(&staged, text.as_bytes())?;
        rename_durably(&staged, path)
    }
}

/// Where a holder's share is written, for the kit `path`.
pub fn share_path(path: &Path, holder: &str) -> PathBuf {
    path.with_added_extension(format!("{holder}.share"))
}

impl RecoveryKit {
    /// Writes it, and reads it back. `passphrases` has one for each holder, or else one. `path` comes last, so its
    /// existence shows that all shares are written.
    pub fn save(&self, path: &Path, passphrases: &[SecretBytes]) -> Result {
        let plaintext = self.to_plaintext()?;
        let stored = match passphrases {
            [only] => {
                KitFile::Whole(passphrase::seal(only, &plaintext)?).write(path)?;
                let KitFile::Whole(sealed) = KitFile::read(path)? else {
                    return Err(overwritten(path));
                };
                Self::from_whole(path, &sealed, only)?
            }
            _ => self.save_split(path, &plaintext, passphrases)?,
        };
        if stored.id() == self.id() { Ok(()) } else { Err(overwritten(path)) }
    }

    fn save_split(
        &self,
        path: &Path,
        plaintext: &[u8],
        passphrases: &[SecretBytes],
    ) -> Result<Self> {
        let (kit, shares) = SplitKit::new(self, plaintext)?;
        // Shares are a whole kit even without `path`, so only this marker shows that they may be replaced.
        let marker = path.with_added_extension("unfinished");
        let existing = shares.iter().map(|it| share_path(path, &it.holder)).find(|it| it.exists());
        if let Some(file) = existing.filter(|_| !marker.exists()) {
            bail!(
                "{} exists, and may be needed: move it away, or choose another name for the new kit",
                file.display()
            );
        }
        write_atomically(&marker, &[])?;
        let mut read_back = Vec::new();
        for (share, passphrase) in shares.iter().zip(passphrases) {
            let file = share_path(path, &share.holder);
            KitFile::Split(kit.file_with_share(share, passphrase)?).write(&file)?;
            let KitFile::Split(stored) = KitFile::read(&file)? else {
                return Err(overwritten(&file));
            };
            read_back.push(stored.open(passphrase).map_err(Error::file(&file))?);
        }
        let stored = Self::from_shares(path, &kit, &read_back)?;
        KitFile::Split(kit.file_without_share()).write(&marker)?;
        rename_durably(&marker, path).map(|()| stored)
    }

    /// Opens a [`KitFile::Whole`] that was read from `path`.
    pub fn from_whole(path: &Path, sealed: &[u8], passphrase: &SecretBytes) -> Result<Self> {
        Self::parse(
            passphrase::open(passphrase, sealed, WHOLE_KIT).map_err(Error::file(path))?.as_bytes(),
            path,
        )
    }

    /// Opens a split kit with the shares of enough holders.
    pub fn from_shares(path: &Path, kit: &SplitKit, shares: &[OpenedShare]) -> Result<Self> {
        let plaintext = kit
            .decrypt(shares)
            .map_err(|_| Error::file(path)("these shares do not open the recovery kit"))?;
        let opened_by = shares.iter().map(|it| it.holder.clone()).collect();
        Ok(Self {
            holders: kit.holders.clone(),
            opened_by,
            ..Self::parse(plaintext.as_bytes(), path)?
        })
    }

    /// Whether this file is a kit or a share, which no command may overwrite.
    pub fn is_in_file(path: &Path) -> bool {
        path.is_file() && KitFile::read(path).is_ok()
    }
}

fn rename_durably(from: &Path, to: &Path) -> Result {
    let sync_dir = |()| std::fs::File::open(to.with_file_name("."))?.sync_all();
    std::fs::rename(from, to).and_then(sync_dir).map_err(Error::file(to))
}

fn overwritten(path: &Path) -> Error {
    Error::file(path)(
        "it does not hold what was just written: check the medium, and that no other command writes there",
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::KitHolders;
    use strongroom_description::GatewayKind;

    fn secret(text: &str) -> SecretBytes {
        SecretBytes::copied(text.as_bytes())
    }

    fn kit() -> RecoveryKit {
        RecoveryKit::generate("cluster-abcdefghijk", vec!["a".into()], None).unwrap()
    }

    #[test]
    fn whole_kit_opens_only_with_its_passphrase() {
        let (dir, first) = (tempfile::tempdir().unwrap(), kit());
        let (path, password) =
            (dir.path().join("kit"), first.gateway_password(GatewayKind::Kms, 2));
        let kit = first.successor(vec![], 2).unwrap();
        kit.save(&path, &[secret("right")]).unwrap();
        let text = std::fs::read_to_string(&path).unwrap();
        assert!(
            KitFile::parse(text.replace('+', " ").as_bytes())
                .is_err_and(|it| it.contains("each +"))
        );
        std::fs::write(&path, format!("Copy from BEGIN STRONGROOM on.\n{text}")).unwrap();
        let KitFile::Whole(sealed) = KitFile::read(&path).unwrap() else { panic!() };
        assert!(
            RecoveryKit::from_whole(&path, &sealed, &secret("wrong"))
                .unwrap_err()
                .to_string()
                .contains("is wrong")
        );
        let opened = RecoveryKit::from_whole(&path, &sealed, &secret("right")).unwrap();
        assert_eq!(opened.backup_key().public_key(), kit.backup_key().public_key());
        let former = opened.kit_of_generation(2);
        assert_eq!(former.gateway_password(GatewayKind::Kms, 2), password);
        for (kit, kind, generation) in [
            (&opened, GatewayKind::Kms, 2),
            (former, GatewayKind::Kms, 3),
            (former, GatewayKind::Kmip, 2),
        ] {
            assert_ne!(kit.gateway_password(kind, generation), password);
        }
    }

    #[test]
    fn split_kit_needs_its_threshold() {
        let (dir, names) = (tempfile::tempdir().unwrap(), ["a", "b", "c", "d"]);
        let kit = kit().held_by(KitHolders::new(names.map(String::from).into(), 3).unwrap());
        let path = dir.path().join("kit");
        kit.save(&path, &names.map(secret)).unwrap();
        let read = |name| match KitFile::read(&share_path(&path, name)).unwrap() {
            KitFile::Split(file) => file,
            KitFile::Whole(_) => panic!(),
        };
        let (mut file, shares) =
            (read("a"), names.map(|name| read(name).open(&secret(name)).unwrap()));
        for count in 1..=4 {
            for some in shares.windows(count) {
                let opened = RecoveryKit::from_shares(&path, &file.kit, some);
                assert_eq!(opened.is_ok_and(|it| it.id() == kit.id()), count >= 3);
            }
        }
        file.kit.holders.threshold = 2;
        assert!(file.open(&secret("a")).is_err_and(|it| it.contains("altered")));
        assert!(kit.save(&path, &names.map(secret)).unwrap_err().to_string().contains("exists"));
    }
}
