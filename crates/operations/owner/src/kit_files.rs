//! Opens a kit with its passphrase or with its holders' shares, and saves a new one.

use std::path::Path;

use strongroom_provisioner::kit::{
    KitFile, RecoveryKit, SplitFile, SplitKit, protect_memory, share_path,
};
use strongroom_provisioner::{Error, Progress, Result, bail, usage};

use crate::{OwnerPrompts, OwnerSecret, ShareSource};

/// Opens the kit in `file`, which may be a share. It asks for no passphrase unless the files are enough.
pub fn open(file: &Path, secret: OwnerSecret, prompts: &dyn OwnerPrompts) -> Result<RecoveryKit> {
    if !file.exists() {
        return Err(missing(file));
    }
    protect_memory()?;
    let mut sources = prompts.shares(secret, file);
    let split = match KitFile::read(file)? {
        KitFile::Whole(_) if !sources.is_empty() => bail!(
            "{} has one passphrase and no holders: give it as --kit alone. `strongroom kit split` splits it",
            file.display()
        ),
        KitFile::Whole(sealed) => {
            return RecoveryKit::from_whole(file, &sealed, &prompts.secret(secret, false)?);
        }
        KitFile::Split(split) => split,
    };
    if !split.holder.is_empty() && sources.iter().all(|it| it.file != file) {
        sources.push(ShareSource {
            file: file.to_owned(),
            passphrase_file: prompts.secret_file(secret).map(Path::to_owned),
        });
    }
    let open = |(source, share): (ShareSource, SplitFile)| {
        share
            .open(&prompts.share_passphrase(&share.holder, &source)?)
            .map_err(Error::file(&source.file))
    };
    let shares: Vec<_> = collect_shares(file, &split.kit, sources, prompts)?
        .into_iter()
        .map(open)
        .collect::<Result<_>>()?;
    RecoveryKit::from_shares(file, &split.kit, &shares)
}

/// The files of as many different holders as the kit needs.
fn collect_shares(
    file: &Path,
    kit: &SplitKit,
    given: Vec<ShareSource>,
    prompts: &dyn OwnerPrompts,
) -> Result<Vec<(ShareSource, SplitFile)>> {
    let (mut given, mut found) = (given.into_iter(), Vec::<(ShareSource, SplitFile)>::new());
    while found.len() < kit.holders.threshold as usize {
        let Some(source) = given.next().or_else(|| prompts.another_share(&kit.holders)) else {
            bail!(
                "the recovery kit needs {}, and has {}: add --share FILE for each",
                kit.holders,
                found.len()
            );
        };
        let share = read_share(&source.file)?;
        if share.kit != *kit {
            bail!(
                "{} and {} are not from the same split of the same kit: `strongroom kit check` shows each",
                source.file.display(),
                file.display()
            );
        }
        if found.iter().all(|(_, other)| other.holder != share.holder) {
            found.push((source, share));
        }
    }
    Ok(found)
}

/// Reads a holder's file.
pub fn read_share(file: &Path) -> Result<SplitFile> {
    match KitFile::read(file)? {
        KitFile::Split(share) if !share.holder.is_empty() => Ok(share),
        _ => bail!("{} is a recovery kit, and not a holder's share", file.display()),
    }
}

/// Writes a kit for its holders, and reads it back.
pub fn save(
    kit: &RecoveryKit,
    file: &Path,
    prompts: &dyn OwnerPrompts,
    progress: &Progress,
) -> Result {
    let passphrases = prompts.new_passphrases()?;
    // Two commands that write one kit at once would mix their shares. Not every medium has locks.
    let dir = file.parent().filter(|it| !it.as_os_str().is_empty()).unwrap_or(".".as_ref());
    let lock = std::fs::File::open(dir).map_err(Error::file(dir))?;
    let _ = lock.lock();
    if file.exists() {
        bail!("{} exists: choose another name for the new kit", file.display());
    }
    kit.save(file, passphrases)?;
    progress.step(format_args!("{} written", file.display()));
    for name in &kit.holders().names {
        progress.step(format_args!(
            "{} written: give it to {name}, and keep no copy",
            share_path(file, name).display()
        ));
    }
    Ok(())
}

pub(crate) fn missing(file: &Path) -> Error {
    usage!(
        "this command needs the recovery kit, and {} does not exist: name your copy with --kit, or its shares with --share",
        file.display()
    )
}
