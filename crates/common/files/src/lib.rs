//! The readers of every file that people bring: [`text`], and on top of it [`pem`] (with Base64 and DER),
//! [`key`], [`json`] and [`softhsm2`].
//!
//! In: bytes as an editor, PowerShell or `openssl` saved them. Out: the content, or what is wrong and how to
//! fix it. A file may hold a secret, so buffers are wiped and errors do not quote the file's text.

#![forbid(unsafe_code)]

pub mod csv;
mod hex;
pub mod json;
pub mod key;
pub mod pem;
mod pipes;
pub mod softhsm2;
mod structure;
pub mod text;

use std::fs::File;
use std::io::{self, Read as _};
use std::path::Path;

use zeroize::Zeroizing;

pub use hex::{from_hex, hex};
pub use pipes::{PipeCache, pipe_id};
pub use strongroom_escape as escape;

/// A longer file is the wrong file. A system's whole CA bundle fits.
const FILE_BYTES_MAX: u64 = 4 << 20;
/// Room for a pipe, which has no length. A buffer that grows leaves copies of a key behind.
const PIPE_BYTES: u64 = 16 << 10;

/// A problem with a file's content. The caller adds the file's name.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct ParseError(String);

impl From<ParseError> for io::Error {
    fn from(error: ParseError) -> Self {
        Self::new(io::ErrorKind::InvalidData, error)
    }
}

/// Reads a file or a pipe with one of this crate's readers, as in `read(path, pem::certificate)`.
///
/// # Errors
/// The file can't be read, is longer than 4 MiB, or the reader refuses it.
pub fn read<T>(path: &Path, reader: impl FnOnce(&[u8]) -> Result<T, ParseError>) -> io::Result<T> {
    Ok(reader(&pipes::read_once(path, || load(path))?)?)
}

fn load(path: &Path) -> io::Result<Zeroizing<Vec<u8>>> {
    let file = File::open(path)?;
    let room = file.metadata()?.len().clamp(PIPE_BYTES, FILE_BYTES_MAX) + 1;
    let mut bytes = Zeroizing::new(Vec::with_capacity(room as usize));
    if file.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes)? as u64 > FILE_BYTES_MAX {
        return Err(ParseError("it is longer than 4 MiB: is it the right file?".into()).into());
    }
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn an_endless_file_is_refused() {
        let error = read(Path::new("/dev/zero"), text::decode).unwrap_err();
        assert!(error.to_string().contains("4 MiB"));
    }

    proptest! {
        #[test]
        fn no_reader_panics(
            start in prop::sample::select(vec![&b""[..], b"\xff\xfe", b"\xfe\xff", b"\x30\x82", b"\x30\x03"]),
            middle in "(-----BEGIN |-----END |-----|CERTIFICATE|PUBLIC KEY|MAA=|[\r\n#é{\"]){0,12}",
            end in prop::collection::vec(any::<u8>(), 0..6),
        ) {
            let file = [start, middle.as_bytes(), &end].concat();
            let _ = (pem::certificate(&file), pem::binary(&file), json::value(&file));
            let _ = (key::public(&file), key::private(&file), pem::parts(&file));
        }
    }
}
