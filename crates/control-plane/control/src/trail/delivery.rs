//! Events as files, in CloudTrail's layout, with signed digest files that name them and one another:
//!
//! ```text
//! AWSLogs/ACCOUNT/CloudTrail/REGION/YYYY/MM/DD/ACCOUNT_CloudTrail_REGION_….json.gz
//! AWSLogs/ACCOUNT/CloudTrail-Digest/REGION/YYYY/MM/DD/ACCOUNT_CloudTrail-Digest_REGION_….json.gz
//!                                                       … the same with .signature behind
//! ```
//!
//! A file is a row first, in the transaction that takes its events off the list. If the process dies before it writes
//! the file, the next one does, and no event is in two files or in none.

use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use flate2::Compression;
use flate2::read::GzDecoder;
use flate2::write::GzEncoder;
use serde_json::{Value, json};
use strongroom_aws::encoding::sha256_hex;
use strongroom_aws::s3::Bucket;
use strongroom_files::hex;
use strongroom_pki::calendar::{DAY_SECONDS, basic_time, date};
use strongroom_seal::write_atomically;

use super::key::TrailKey;
use super::record::time;
use super::{BUCKET, TRAIL};
use crate::error::Error;
use crate::history::{DigestRow, HistoryDatabase, LogFile, PendingFile, TrailEvent};
use crate::ids;
use crate::lock;

/// The most events in one file.
const EVENTS_MAX: usize = 2_000;
/// The suffix of a digest's signature file.
const SIGNATURE: &str = ".signature";
const HOUR_S: u64 = 3_600;

/// Writes the files.
pub(crate) struct TrailDelivery {
    history: Arc<HistoryDatabase>,
    region: String,
    folder: PathBuf,
    bucket: Option<Bucket>,
    key_file: PathBuf,
    /// Made when it is first needed: that takes a moment.
    key: Mutex<Option<Arc<TrailKey>>>,
}

impl TrailDelivery {
    pub(crate) fn new(
        history: Arc<HistoryDatabase>,
        region: &str,
        (folder, bucket): (PathBuf, Option<Bucket>),
        key_file: PathBuf,
    ) -> Self {
        Self { history, region: region.to_owned(), folder, bucket, key_file, key: Mutex::default() }
    }

    /// The bucket's name and prefix. Without a bucket the files still name one, so you can check them in any bucket of
    /// that name.
    pub(crate) fn bucket(&self) -> (&str, &str) {
        self.bucket.as_ref().map_or((BUCKET, ""), |bucket| (bucket.name(), bucket.prefix()))
    }

    /// A file's name as an object.
    fn object(&self, path: &str) -> String {
        match self.bucket() {
            (_, "") => path.to_owned(),
            (_, prefix) => format!("{prefix}/{path}"),
        }
    }

    /// The key that signs the digests.
    ///
    /// # Errors
    /// If it does not read, and cannot be made.
    pub(crate) fn key(&self) -> Result<Arc<TrailKey>, Error> {
        let mut key = lock(&self.key);
        if let Some(key) = &*key {
            return Ok(Arc::clone(key));
        }
        let made = Arc::new(TrailKey::open(&self.key_file)?);
        *key = Some(Arc::clone(&made));
        Ok(made)
    }

    /// Writes an account's undelivered events into files.
    ///
    /// # Errors
    /// If the history or the folder fails.
    pub(crate) fn deliver(&self, account: &str, now_s: u64) -> Result<(), Error> {
        loop {
            let unique = hex(&ids::random::<8>()?);
            let minute = basic_time(now_s);
            let name = format!(
                "{account}_CloudTrail_{}_{}Z_{unique}.json.gz",
                self.region,
                &minute[..minute.len() - 3]
            );
            let path = format!("{}/{name}", self.place(account, "CloudTrail", now_s));
            let count = self.history.change(|db| {
                let events = TrailEvent::undelivered(db, account, EVENTS_MAX)?;
                let times = || events.iter().map(|found| found.event.time_ms);
                let (Some(oldest_ms), Some(newest_ms)) = (times().min(), times().max()) else {
                    return Ok::<_, Error>(0);
                };
                let records: Vec<&Value> = events.iter().map(|found| &found.event.record).collect();
                let text = json!({ "Records": records }).to_string();
                let hash = sha256_hex(text.as_bytes());
                LogFile { path: path.clone(), hash, oldest_ms, newest_ms }.insert(db, account)?;
                PendingFile { path, body: packed(text.as_bytes())? }.insert(db)?;
                TrailEvent::delivered(db, &events)?;
                Ok(events.len())
            })?;
            self.write()?;
            if count < EVENTS_MAX {
                return Ok(());
            }
        }
    }

    /// Signs the files delivered since the last digest: every hour, even if there are none, and with `now` at once if
    /// there are any.
    ///
    /// # Errors
    /// As [`TrailDelivery::deliver`], or if the key fails.
    pub(crate) fn sign(&self, account: &str, now_s: u64, now: bool) -> Result<(), Error> {
        let (before, files) = self.history.read(|db| {
            let files = LogFile::of_account(db, account)?;
            Ok::<_, Error>((DigestRow::of_account(db, account)?, files))
        })?;
        let is_new = before.as_ref().is_none_or(|before| now_s > before.end_s);
        // A new bucket or prefix gets a new chain: `validate-logs` would report the previous digest as deleted.
        let before = before.filter(|before| !self.is_for_another_place(&before.path));
        let since = before.as_ref().map(|before| before.end_s);
        let is_due = since.is_none_or(|since| now_s >= since + HOUR_S);
        // The chain begins with the first events.
        if !is_new || !(is_due || now) || (files.is_empty() && (now || since.is_none())) {
            return Ok(());
        }
        if before.is_none() {
            self.send_again(&files)?;
        }
        let oldest = files.iter().map(|file| file.oldest_ms).min();
        let newest = files.iter().map(|file| file.newest_ms).max();
        let start_s = since.or(oldest.map(|ms| ms / 1000)).unwrap_or(now_s);
        let key = self.key()?;
        let end = seconds(now_s);
        let name = format!(
            "{account}_CloudTrail-Digest_{0}_{TRAIL}_{0}_{1}.json.gz",
            self.region,
            basic_time(now_s)
        );
        let path = format!("{}/{name}", self.place(account, "CloudTrail-Digest", now_s));
        let (bucket, _) = self.bucket();
        let file = |file: &LogFile| {
            json!({
                "s3Bucket": bucket,
                "s3Object": self.object(&file.path),
                "hashValue": file.hash,
                "hashAlgorithm": "SHA-256",
                "newestEventTime": time(file.newest_ms),
                "oldestEventTime": time(file.oldest_ms),
            })
        };
        let text = json!({
            "awsAccountId": account,
            "digestStartTime": seconds(start_s),
            "digestEndTime": end,
            "digestS3Bucket": bucket,
            "digestS3Object": self.object(&path),
            "digestPublicKeyFingerprint": key.fingerprint(),
            "digestSignatureAlgorithm": "SHA256withRSA",
            "newestEventTime": newest.map(time),
            "oldestEventTime": oldest.map(time),
            "previousDigestS3Bucket": before.as_ref().map(|_| bucket),
            "previousDigestS3Object": before.as_ref().map(|before| self.object(&before.path)),
            "previousDigestHashValue": before.as_ref().map(|before| &before.hash),
            "previousDigestHashAlgorithm": before.as_ref().map(|_| "SHA-256"),
            "previousDigestSignature": before.as_ref().map(|before| &before.signature),
            "logFiles": files.iter().map(file).collect::<Vec<_>>(),
        })
        .to_string();
        let hash = sha256_hex(text.as_bytes());
        let previous = before.as_ref().map_or("null", |before| before.signature.as_str());
        let signature =
            key.sign(&format!("{end}\n{bucket}/{}\n{hash}\n{previous}", self.object(&path)))?;
        let body = packed(text.as_bytes())?;
        self.history.change(|db| {
            let signed = format!("{path}{SIGNATURE}");
            PendingFile { path: path.clone(), body }.insert(db)?;
            PendingFile { path: signed, body: signature.clone().into_bytes() }.insert(db)?;
            DigestRow { path, hash, signature, end_s: now_s }.keep(db, account)
        })?;
        self.write()
    }

    /// Whether a digest in the folder names another bucket or prefix than the current one.
    fn is_for_another_place(&self, path: &str) -> bool {
        let Ok(packed) = std::fs::read(self.folder.join(path)) else { return false };
        serde_json::from_reader(GzDecoder::new(&*packed)).is_ok_and(|digest: Value| {
            digest["digestS3Bucket"] != self.bucket().0
                || digest["digestS3Object"] != self.object(path)
        })
    }

    /// Sends the files that a chain's first digest names: they may have gone to the previous bucket.
    fn send_again(&self, files: &[LogFile]) -> Result<(), Error> {
        let Some(bucket) = &self.bucket else { return Ok(()) };
        for file in files {
            // A file that the folder has lost must not hold up the chain.
            let Ok(body) = std::fs::read(self.folder.join(&file.path)) else { continue };
            let sent = bucket.write(&file.path, &body, &[]);
            sent.map_err(Error::io(format!("s3://{}", bucket.name())))?;
        }
        Ok(())
    }

    /// Writes the pending files.
    ///
    /// # Errors
    /// If the history or the folder fails.
    pub(crate) fn write(&self) -> Result<(), Error> {
        while let Some(file) = self.history.read(PendingFile::next)? {
            let path = self.folder.join(&file.path);
            if let Some(folder) = path.parent() {
                std::fs::create_dir_all(folder).map_err(Error::io(folder.display().to_string()))?;
            }
            write_atomically(&path, &file.body)?;
            if let Some(bucket) = &self.bucket {
                self.send(bucket, &file).map_err(Error::io(format!("s3://{}", bucket.name())))?;
            }
            self.history.change(|db| file.remove(db))?;
        }
        Ok(())
    }

    /// Puts a file into the bucket; a digest with its signature, which is the object's metadata there.
    fn send(&self, bucket: &Bucket, file: &PendingFile) -> std::io::Result<()> {
        let Some(digest) = file.path.strip_suffix(SIGNATURE) else {
            let waits = file.path.contains("/CloudTrail-Digest/");
            return if waits { Ok(()) } else { bucket.write(&file.path, &file.body, &[]) };
        };
        if self.is_for_another_place(digest) {
            return Ok(());
        }
        let body = std::fs::read(self.folder.join(digest))?;
        let signature = String::from_utf8_lossy(&file.body);
        let metadata = [("signature", &*signature), ("signature-algorithm", "SHA256withRSA")];
        bucket.write(digest, &body, &metadata)
    }

    /// Removes the days before that of `oldest_s`.
    ///
    /// # Errors
    /// If the folder can't be changed.
    pub(crate) fn forget(&self, account: &str, oldest_s: u64) -> Result<(), Error> {
        let oldest = day(oldest_s);
        for kind in ["CloudTrail", "CloudTrail-Digest"] {
            let place = format!("AWSLogs/{account}/{kind}/{}", self.region);
            remove_before(&self.folder.join(place), "", &oldest)?;
        }
        Ok(())
    }

    fn place(&self, account: &str, kind: &str, now_s: u64) -> String {
        format!("AWSLogs/{account}/{kind}/{}/{}", self.region, day(now_s))
    }
}

/// `2026/12/18`
fn day(now_s: u64) -> String {
    let (year, month, day) = date(now_s / DAY_SECONDS);
    format!("{year:04}/{month:02}/{day:02}")
}

/// Formats a time as CloudTrail does, to the second.
fn seconds(now_s: u64) -> String {
    time(now_s * 1000)
}

fn packed(bytes: &[u8]) -> Result<Vec<u8>, Error> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::default());
    let written = encoder.write_all(bytes).and_then(|()| encoder.finish());
    written.map_err(Error::io("cannot compress trail events"))
}

/// Removes folders below `folder` whose names, as `YYYY/MM/DD`, are before `oldest`.
fn remove_before(folder: &Path, name: &str, oldest: &str) -> Result<(), Error> {
    let failed = |path: &Path| Error::io(path.display().to_string());
    let entries = match std::fs::read_dir(folder) {
        Err(e) if e.kind() == std::io::ErrorKind::NotFound => return Ok(()),
        entries => entries.map_err(failed(folder))?,
    };
    for entry in entries {
        let entry = entry.map_err(failed(folder))?;
        let part = entry.file_name();
        // Leave other people's files alone.
        let Some(part) = part.to_str().filter(|part| part.bytes().all(|b| b.is_ascii_digit()))
        else {
            continue;
        };
        let name = if name.is_empty() { part.to_owned() } else { format!("{name}/{part}") };
        // Dates of one form sort as text does; a month that is over is before each of its days.
        if name.as_str() < &oldest[..name.len().min(oldest.len())] {
            std::fs::remove_dir_all(entry.path()).map_err(failed(&entry.path()))?;
        } else if name.len() < oldest.len() {
            remove_before(&entry.path(), &name, oldest)?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests;
