//! Files that name HSM keys on one machine, since labels need not be unique. They are in the folder `keys` beside the
//! configuration, and the file's name is the key's. `cloudhsm-cli key generate-file` writes them; the CNG key storage
//! provider reads them.

use std::fmt::Write as _;
use std::path::{Path, PathBuf};

const FOLDER: &str = "keys";
const LINE: &str = "key-reference=0x";

/// The folder of key names for this configuration file.
#[must_use]
pub fn folder(config: &Path) -> PathBuf {
    config.with_file_name(FOLDER)
}

/// The file for a name. A byte that some file system forbids becomes `%` and two digits.
#[must_use]
pub fn file(folder: &Path, name: &str) -> PathBuf {
    let mut file = String::new();
    for byte in name.bytes() {
        match byte {
            b'a'..=b'z' | b'A'..=b'Z' | b'0'..=b'9' | b'-' | b'_' => file.push(byte.into()),
            // Writing to a String has no error.
            _ => drop(write!(file, "%{byte:02x}")),
        }
    }
    folder.join(file)
}

/// The file's content.
#[must_use]
pub fn content(handle: u64) -> String {
    format!("{LINE}{handle:016x}\n")
}

/// The handle of a named key; `None` if no file names it.
#[must_use]
pub fn find(folder: &Path, name: &str) -> Option<u64> {
    let text = strongroom_files::read(&file(folder, name), strongroom_files::text::decode).ok()?;
    u64::from_str_radix(text.trim().strip_prefix(LINE)?, 16).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_of_any_letters_is_one_file_and_found_again() {
        let folder = std::env::temp_dir().join(format!("named-keys-{}", std::process::id()));
        std::fs::create_dir_all(&folder).unwrap();
        for (handle, name) in (0x68_0001..).zip(["tls", "../tls", "a b", "schlüssel", "%2e", "."])
        {
            let file = file(&folder, name);
            assert_eq!(file.parent(), Some(&*folder));
            std::fs::write(file, content(handle)).unwrap();
            assert_eq!(find(&folder, name), Some(handle), "{name}");
        }
        assert_eq!(std::fs::read_dir(&folder).unwrap().count(), 6);
        assert_eq!(find(&folder, "other"), None);
        std::fs::remove_dir_all(&folder).unwrap();
    }
}
