//! Small files that commands read: signatures, wrapped keys, certificates, keys, tokens.

use std::io::Read as _;
use std::path::{Path, PathBuf};

use serde_json::Value;
use strongroom_crypto::{Hash, Hasher};
use strongroom_files::{ParseError, json, key, pem};
use zeroize::Zeroizing;

use crate::error::{Error, Result, bail, usage};
use crate::grammar::Base64Bytes;

/// Anything bigger is the wrong file.
const SMALL_FILE_BYTES_MAX: usize = 64 * 1024;

/// Reads a small file with one of the readers of `strongroom_files`.
pub(crate) fn read<T>(
    path: &Path,
    reader: impl FnOnce(&[u8]) -> Result<T, ParseError>,
) -> Result<T> {
    reader(&small(path)?).map_err(|why| Error::file(path)(why.into()))
}

/// A small file, byte for byte.
pub(crate) fn small(path: &Path) -> Result<Zeroizing<Vec<u8>>> {
    let bytes = strongroom_files::read(path, |file| Ok(Zeroizing::new(file.to_vec())));
    let bytes = bytes.map_err(Error::file(path))?;
    if bytes.len() > SMALL_FILE_BYTES_MAX {
        bail!("{} is too big: the limit is 64 KiB", path.display());
    }
    Ok(bytes)
}

/// Fails if a file can't be written. It leaves the file as it is, or absent.
pub(super) fn check_writable(path: &Path) -> Result<()> {
    let mut options = std::fs::File::options();
    let checked = match options.write(true).create_new(true).open(path) {
        Ok(_) => std::fs::remove_file(path),
        Err(error) if error.kind() == std::io::ErrorKind::AlreadyExists => {
            match path.is_file() || path.is_dir() {
                true => options.create_new(false).open(path).map(drop),
                false => Ok(()),
            }
        }
        Err(error) => Err(error),
    };
    checked.map_err(Error::file(path))
}

/// Keeps other commands from changing a file, until the result is dropped.
pub(super) fn lock(path: &Path) -> Result<std::fs::File> {
    // Opening a named pipe would take its only writer.
    if path.exists() && !path.is_file() {
        bail!("{} is not a regular file: save it as one first", path.display());
    }
    // NFS locks only a file that is open for writing.
    let writable = std::fs::File::options().read(true).write(true).open(path);
    let file = writable.or_else(|_| std::fs::File::open(path)).map_err(Error::file(path))?;
    // A removable disk may have no locks, and has one user.
    let _ = file.lock();
    Ok(file)
}

/// A signature or a wrapped key, as bytes or in Base64.
pub(crate) fn binary(path: &Path) -> Result<Vec<u8>> {
    Ok(read(path, pem::binary)?.to_vec())
}

/// The digest of a file of any size.
pub(crate) fn digest(path: &Path, hash: Hash) -> Result<Vec<u8>> {
    let mut hasher = Hasher::new(hash);
    for_each_block(path, |block| hasher.update(block))?;
    Ok(hasher.finish())
}

/// A file's bytes. `too_long` says why a longer one is refused.
pub(super) fn at_most(path: &Path, bytes_max: usize, too_long: &str) -> Result<Vec<u8>> {
    let (file, mut data) = (std::fs::File::open(path).map_err(Error::file(path))?, Vec::new());
    file.take(bytes_max as u64 + 1).read_to_end(&mut data).map_err(Error::file(path))?;
    if data.len() > bytes_max {
        return Err(usage!("{} is too big: {too_long}", path.display()));
    }
    Ok(data)
}

/// Passes a file of any size to `consume`.
pub(super) fn for_each_block(path: &Path, mut consume: impl FnMut(&[u8])) -> Result<()> {
    let mut file = std::fs::File::open(path).map_err(Error::file(path))?;
    let mut block = vec![0; 64 * 1024];
    loop {
        match file.read(&mut block).map_err(Error::file(path))? {
            0 => return Ok(()),
            length => consume(&block[..length]),
        }
    }
}

/// The value of `option`, or else the content of the file that `option-path` names.
pub(super) fn bytes_or_base64(
    given: &Option<Base64Bytes>,
    path: &Option<PathBuf>,
    option: &str,
) -> Result<Vec<u8>> {
    match (given, path) {
        (Some(given), _) => Ok(given.0.clone()),
        (None, Some(path)) => binary(path),
        (None, None) => Err(usage!("Give {option} or {option}-path")),
    }
}

/// A public key, as SubjectPublicKeyInfo.
pub(crate) fn public_key(path: &Path) -> Result<Vec<u8>> {
    read(path, key::public)
}

/// Certificates, in the form that an HSM takes.
pub(crate) fn certificates(path: &Path) -> Result<String> {
    read(path, pem::strict_certificates)
}

/// A JSON object with the members `outer`, whose lists hold objects with the members `inner`. Warns of others.
pub(crate) fn object(path: &Path, outer: &[&str], inner: &[&str]) -> Result<Value> {
    let (object, ignored) = read(path, |file| {
        let (object, _) = json::parse::<Value>(file)?;
        let mut ignored = json::unknown(&object, "", outer)?;
        for list in outer {
            for (at, item) in object[list].as_array().into_iter().flatten().enumerate() {
                ignored.extend(json::unknown(item, &format!("{list}[{at}]"), inner)?);
            }
        }
        Ok((object, ignored))
    })?;
    ignored.iter().for_each(|member| eprintln!("warning: {}: {member}", path.display()));
    Ok(object)
}
