//! Files with one line for each request.

use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::PathBuf;
use std::sync::Mutex;

use strongroom_pki::calendar::basic_time;

use crate::lock;

const FILE_BYTES_MAX: u64 = 16 * 1024 * 1024;
const HOUR_MS: u64 = 3_600_000;

/// A folder of event files. Each gateway writes its own, and starts a new one every hour or 16 MiB.
pub struct EventFiles {
    folder: PathBuf,
    /// The start of the files' names.
    prefix: String,
    bytes_max: Option<u64>,
    open: Mutex<Option<OpenFile>>,
}

struct OpenFile {
    file: File,
    hour: u64,
    bytes: u64,
}

impl EventFiles {
    /// Makes the folder. With `bytes_max`, the oldest files are deleted when all together have more.
    ///
    /// # Errors
    /// If no file can be made there.
    pub fn open(folder: PathBuf, protocol: &str, bytes_max: Option<u64>) -> io::Result<Self> {
        DirBuilder::new().recursive(true).mode(0o700).create(&folder)?;
        let files = Self {
            folder: std::path::absolute(folder)?,
            prefix: format!("{protocol}-"),
            bytes_max,
            open: Mutex::new(None),
        };
        files.append(&[], crate::now_ms())?;
        Ok(files)
    }

    /// Writes a line before its request is answered, so that a killed gateway loses none.
    pub(crate) fn append(&self, line: &[u8], now_ms: u64) -> io::Result<()> {
        let mut open = lock(&self.open);
        let open = match &mut *open {
            Some(open) if open.hour >= now_ms / HOUR_MS && open.bytes < FILE_BYTES_MAX => open,
            other => other.insert(self.next_file(now_ms)?),
        };
        // On a full disk, no half line stays behind.
        open.file.write_all(line).inspect_err(|_| drop(open.file.set_len(open.bytes)))?;
        open.bytes += line.len() as u64;
        Ok(())
    }

    fn next_file(&self, now_ms: u64) -> io::Result<OpenFile> {
        if let Some(bytes_max) = self.bytes_max {
            self.prune(bytes_max)?;
        }
        let own = strongroom_files::hex(&crate::random::<4>().unwrap_or_default());
        let path =
            self.folder.join(format!("{}{}-{own}.jsonl", self.prefix, basic_time(now_ms / 1000)));
        let file = OpenOptions::new().append(true).create_new(true).mode(0o600).open(path)?;
        Ok(OpenFile { file, hour: now_ms / HOUR_MS, bytes: 0 })
    }

    fn prune(&self, bytes_max: u64) -> io::Result<()> {
        let is_ours = |name: &str| name.starts_with(&self.prefix) && name.ends_with(".jsonl");
        let mut files: Vec<_> = fs::read_dir(&self.folder)?
            .flatten()
            .filter(|it| it.file_name().to_str().is_some_and(is_ours))
            .collect();
        files.sort_by_key(fs::DirEntry::file_name);
        let mut bytes = 0;
        for file in files.iter().rev() {
            bytes += file.metadata().map_or(0, |it| it.len());
            if bytes > bytes_max {
                // Another gateway may have deleted it.
                let _ = fs::remove_file(file.path());
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oldest_event_files_go_and_other_files_stay() {
        let folder = tempfile::tempdir().unwrap();
        fs::write(folder.path().join("a-note"), "of the owner").unwrap();
        let files = EventFiles::open(folder.path().to_owned(), "kms", Some(6)).unwrap();
        for (hour, line) in (1..).zip(["one\n", "two\n", "six\n"]) {
            files.append(line.as_bytes(), crate::now_ms() + hour * HOUR_MS).unwrap();
        }
        let left = fs::read_dir(folder.path())
            .unwrap()
            .map(|file| fs::read_to_string(file.unwrap().path()).unwrap());
        let mut left: Vec<String> = left.collect();
        left.sort();
        assert_eq!(left, ["of the owner", "six\n", "two\n"]);
    }
}
