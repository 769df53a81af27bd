//! A target's minimised corpus, `fuzz/corpus/NAME.cases`: each case after its length, in four big-endian bytes.
//!
//! It is one file, because all targets together have thousands of cases.

use std::io;
use std::path::PathBuf;

use crate::{Target, corpus_dir};

fn path(target: &Target) -> PathBuf {
    corpus_dir().join(target.name).with_extension("cases")
}

/// A target without the file has no cases.
///
/// # Errors
/// If the file can't be read, or is cut short.
pub fn read(target: &Target) -> io::Result<Vec<Vec<u8>>> {
    let bytes = match std::fs::read(path(target)) {
        Err(e) if e.kind() == io::ErrorKind::NotFound => Vec::new(),
        other => other?,
    };
    let (mut rest, mut cases) = (&bytes[..], Vec::new());
    while !rest.is_empty() {
        let parts = rest
            .split_first_chunk()
            .and_then(|(length, rest)| rest.split_at_checked(u32::from_be_bytes(*length) as usize));
        let (case, after) = parts.ok_or(io::ErrorKind::UnexpectedEof)?;
        cases.push(case.to_vec());
        rest = after;
    }
    Ok(cases)
}

/// Replaces the cases. They are sorted, so that similar ones compress well.
///
/// # Errors
/// If the file can't be written.
pub fn write(target: &Target, mut cases: Vec<Vec<u8>>) -> io::Result<()> {
    cases.sort();
    let mut bytes = Vec::new();
    for case in cases {
        bytes.extend(u32::try_from(case.len()).map_err(io::Error::other)?.to_be_bytes());
        bytes.extend(case);
    }
    std::fs::write(path(target), bytes)
}
