//! Reads the end of another process's log file.

use std::fs::File;
use std::io::{self, Read as _, Seek as _, SeekFrom};
use std::path::Path;

/// Even with every byte escaped, this fits into an agent's answer.
const TAIL_BYTES: u64 = 8 * 1024;
/// A panic is often followed by the errors that it causes.
const ERRORS_MAX: usize = 3;

/// The last whole lines of a log.
///
/// # Errors
/// If it can't be read.
pub fn log_tail(path: &Path) -> io::Result<String> {
    tail_from(path, 0)
}

/// "its log PATH ends with: …", if the last lines of a log are errors. A process that was stopped logs that last.
#[must_use]
pub fn final_errors(path: &Path) -> Option<String> {
    let tail = log_tail(path).ok()?;
    let is_error = |line: &&str| {
        line.contains(" ERROR ")
            || line.contains(r#""level":"error""#)
            || line.starts_with("strongroom: ")
    };
    let mut errors: Vec<_> = tail.lines().rev().take_while(is_error).take(ERRORS_MAX).collect();
    errors.reverse();
    (!errors.is_empty())
        .then(|| format!("its log {} ends with: {}", path.display(), errors.join(" | ")))
}

/// The last whole lines after an offset at which a line begins.
pub(crate) fn tail_from(path: &Path, offset: u64) -> io::Result<String> {
    let (mut file, mut bytes) = (File::open(path)?, Vec::new());
    let start = file.metadata()?.len().saturating_sub(TAIL_BYTES).max(offset);
    file.seek(SeekFrom::Start(start))?;
    file.take(TAIL_BYTES).read_to_end(&mut bytes)?;
    Ok(String::from_utf8_lossy(&bytes)
        .split_inclusive('\n')
        .skip(usize::from(start > offset))
        .collect())
}
