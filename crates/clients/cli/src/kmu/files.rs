//! Files that the tool reads and writes. A key in the clear goes into a new file of mode 0600, or into
//! one that nobody else can read.

use std::io::Write as _;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use crate::attributes::from_hex;
use crate::commands::files::small;
use crate::error::{Error, Result, usage};
use crate::key_file;

/// Writes a file; `mode` holds if it is new, and for a secret (0600) in any case.
pub(super) fn write(path: &Path, bytes: &[u8], mode: u32) -> Result<()> {
    key_file::create(path, mode)
        .and_then(|mut file| {
            if mode == 0o600 {
                file.set_permissions(std::fs::Permissions::from_mode(mode))?;
            }
            file.write_all(bytes)
        })
        .map_err(Error::file(path))
}

/// The RSA modulus in a file: in hexadecimal digits, as `getAttribute -a 288` and `openssl rsa -modulus` write it, or
/// as it is.
pub(super) fn modulus(path: &Path) -> Result<Vec<u8>> {
    let bytes = small(path)?;
    let decoded = strongroom_files::text::decode(&bytes);
    let text: String = decoded.iter().flat_map(|text| text.split_whitespace()).collect();
    let digits = ["OBJ_ATTR_MODULUS", "Modulus=", "0x"]
        .iter()
        .fold(text.as_str(), |text, before| text.strip_prefix(before).unwrap_or(text));
    let value = match digits {
        "" if decoded.is_err() => bytes.to_vec(),
        digits => from_hex(&format!("0x{digits}")).unwrap_or_else(|| bytes.to_vec()),
    };
    // A number from DER has a leading sign byte.
    let zeros = value.iter().take_while(|byte| **byte == 0).count();
    match &value[zeros..] {
        [] => Err(usage!("{} holds no modulus", path.display())),
        modulus => Ok(modulus.to_vec()),
    }
}
