//! Replaces an exported file without losing records. An earlier export may be their only copy: the HSM may have pruned
//! them, begun a new chain, or returned to an older disk.

use std::fs::{self, File};
use std::io::{self, BufRead as _, BufReader, ErrorKind, Read as _};
use std::path::{Path, PathBuf};

/// Moves `new` to `path`, durably. If the file there has other records, it becomes `PATH.N`, which is returned.
pub(crate) fn replace(path: &Path, new: &Path) -> io::Result<Option<PathBuf>> {
    let mut kept = None;
    // A file that can't be read is kept too.
    if path.is_file() && !continues(new, path).unwrap_or(false) {
        fs::rename(path, kept.insert(unused_name(path)?))?;
    }
    fs::rename(new, path)?;
    match File::open(path.with_file_name("."))?.sync_all() {
        // Some network file systems can't sync a directory.
        Err(e) if ![ErrorKind::InvalidInput, ErrorKind::Unsupported].contains(&e.kind()) => Err(e),
        _ => Ok(kept),
    }
}

/// Whether `new` begins with all records of `old`.
fn continues(new: &Path, old: &Path) -> io::Result<bool> {
    let records = |path| {
        let mut file = BufReader::new(File::open(path)?);
        file.skip_until(b'\n').map(|_| file)
    };
    let (mut new, mut old, mut found) = (records(new)?, records(old)?, Vec::new());
    loop {
        let expected = old.fill_buf()?;
        found.clear();
        new.by_ref().take(expected.len() as u64).read_to_end(&mut found)?;
        if expected.is_empty() || found != expected {
            return Ok(expected.is_empty());
        }
        old.consume(found.len());
    }
}

/// The name does not end in `.audit`, so that `*.audit` still selects one file for each HSM.
fn unused_name(path: &Path) -> io::Result<PathBuf> {
    let mut number = 1u64;
    loop {
        let name = path.with_added_extension(number.to_string());
        match name.symlink_metadata() {
            Ok(_) => number += 1,
            Err(e) if e.kind() == ErrorKind::NotFound => return Ok(name),
            Err(e) => return Err(e),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_is_kept_unless_the_new_one_has_all_its_records() {
        let dir = tempfile::tempdir().unwrap();
        let (path, new) = (dir.path().join("a.audit"), dir.path().join("a.audit.new"));
        let long = "1 a\n".repeat(10_000);
        let mut previous = String::new();
        for (case, records, kept_as) in [
            ("first", long.clone(), None),
            ("same", long.clone(), None),
            ("longer", format!("{long}2 b\n"), None),
            ("diverged", format!("{long}2 c\n3 d\n"), Some("a.audit.1")),
            ("shorter", format!("{long}2 c\n"), Some("a.audit.2")),
            ("pruned", "3 d\n".to_owned(), Some("a.audit.3")),
        ] {
            let content = format!("header {case}\n{records}");
            fs::write(&new, &content).unwrap();
            let kept = replace(&path, &new).unwrap();
            assert_eq!(kept, kept_as.map(|it| dir.path().join(it)), "{case}");
            assert!(kept.is_none_or(|it| fs::read_to_string(it).unwrap() == previous), "{case}");
            assert_eq!(fs::read_to_string(&path).unwrap(), content, "{case}");
            previous = content;
        }
    }
}
