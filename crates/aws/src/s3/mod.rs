//! A bucket on S3 or a compatible server: for backups, which only HSMs can open, and for the trail.
//!
//! - `request`: one request, signed, sent again if that may help.
//! - `credentials`: the access key, if the settings have none.
//! - `environment`: the variables that apply to it.

mod credentials;
mod environment;
mod request;

use std::fs::File;
use std::io::{self, Read, Write};
use std::path::Path;

use serde::Deserialize;

use crate::sigv4::SecretAccessKey;
use crate::xml;
use credentials::{CredentialProvider, Credentials};
pub use environment::{ENV_CALLER, Environment, environment};
use request::{S3Endpoint, S3Request};

/// A larger backup goes up and down in pieces of this size: S3 wants 5 MiB at least.
const PIECE_BYTES: u64 = 8 << 20;

/// A bucket's location and credentials.
#[derive(Clone, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct BucketSettings {
    name: String,
    /// The prefix of its objects' names.
    #[serde(default)]
    prefix: String,
    /// The bucket's region, such as `eu-central-1`.
    #[serde(default)]
    region: Option<String>,
    /// The URL of a server other than AWS's.
    #[serde(default)]
    endpoint: Option<String>,
    /// Defaults to the environment's, or the machine's role.
    #[serde(default)]
    access_key_id: Option<String>,
    #[serde(default)]
    secret_access_key: Option<SecretAccessKey>,
    /// For a temporary access key.
    #[serde(default)]
    session_token: Option<SecretAccessKey>,
}

impl BucketSettings {
    fn credentials(&self) -> io::Result<Option<Credentials>> {
        match (
            self.access_key_id.clone(),
            self.secret_access_key.clone(),
            self.session_token.clone(),
        ) {
            (Some(id), Some(secret), token) => Ok(Some(Credentials { id, secret, token })),
            (None, None, None) => Ok(None),
            _ => Err(io::Error::new(
                io::ErrorKind::InvalidInput,
                format!(
                    "{self:?}: give both `access_key_id` and `secret_access_key`, or no key at all"
                ),
            )),
        }
    }
}

impl std::fmt::Debug for BucketSettings {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "s3://{}/{}", self.name, self.prefix)
    }
}

/// A bucket's client.
pub struct Bucket {
    service: S3Endpoint,
    name: String,
    prefix: String,
}

impl Bucket {
    /// The bucket at `s3://NAME/PREFIX`, with region, endpoint and credentials from AWS's variables.
    ///
    /// # Errors
    /// The address or a variable is invalid.
    pub fn at(url: &str) -> io::Result<Self> {
        let path = url
            .strip_prefix("s3://")
            .ok_or_else(|| io::Error::other("give a bucket as s3://NAME/PREFIX"))?;
        let (name, prefix) = path.split_once('/').unwrap_or((path, ""));
        let settings = BucketSettings {
            name: name.into(),
            prefix: prefix.into(),
            ..BucketSettings::default()
        };
        Self::open(&settings, &environment("", |_| false))
    }

    /// Sends no request yet. The settings win over the environment.
    ///
    /// # Errors
    /// The settings are invalid.
    pub fn open(settings: &BucketSettings, variable: Environment<'_>) -> io::Result<Self> {
        let region = settings
            .region
            .clone()
            .or_else(|| variable("AWS_REGION"))
            .or_else(|| variable("AWS_DEFAULT_REGION"))
            .unwrap_or_else(|| "us-east-1".to_owned());
        let endpoint = settings
            .endpoint
            .clone()
            .or_else(|| variable("AWS_ENDPOINT_URL_S3"))
            .or_else(|| variable("AWS_ENDPOINT_URL"))
            .unwrap_or_else(|| format!("https://s3.{region}.amazonaws.com"));
        let provider = CredentialProvider::find(settings.credentials()?, &region, variable);
        let prefix = settings.prefix.trim_matches('/').to_owned();
        if prefix.split('/').any(|part| [".", ".."].contains(&part)) || prefix.contains("//") {
            let problem = format!("the prefix `{prefix}` has an empty part, `.` or `..`");
            return Err(io::Error::new(io::ErrorKind::InvalidInput, problem));
        }
        let service = S3Endpoint::new(&endpoint, &settings.name, region, provider)?;
        Ok(Self { service, name: settings.name.clone(), prefix })
    }

    /// The bucket's name.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The prefix of its objects' names; may be empty.
    pub fn prefix(&self) -> &str {
        &self.prefix
    }

    /// Uploads a file, replacing any object of that name.
    pub fn put(&self, name: &str, file: &Path) -> io::Result<()> {
        let (mut file, key) = (File::open(file)?, self.key(name));
        if file.metadata()?.len() <= PIECE_BYTES {
            return self.write(name, next_piece(&mut file)?);
        }
        let begun = self.service.ask(&S3Request::post(&key, &[("uploads", "")], b""))?;
        let upload = xml::element(&begun.text(), "UploadId")
            .ok_or_else(|| io::Error::other("the bucket returned no UploadId"))?;
        let sent = self.put_pieces(&key, &upload, &mut file);
        if sent.is_err() {
            // An unfinished upload costs its owner money.
            let _ = self.service.ask(&S3Request::delete(&key, &[("uploadId", &upload)]));
        }
        sent
    }

    fn put_pieces(&self, key: &str, upload: &str, file: &mut File) -> io::Result<()> {
        let mut parts = String::new();
        for number in 1_u32.. {
            let piece = next_piece(file)?;
            if piece.is_empty() {
                break;
            }
            let of_upload = [("partNumber", &*number.to_string()), ("uploadId", upload)];
            let tag = self.service.ask(&S3Request::put(key, &of_upload, &piece))?.tag;
            let tag = xml::escaped(&tag.unwrap_or_default());
            parts += &format!("<Part><PartNumber>{number}</PartNumber><ETag>{tag}</ETag></Part>");
        }
        let end = format!("<CompleteMultipartUpload>{parts}</CompleteMultipartUpload>");
        let ended =
            self.service.ask(&S3Request::post(key, &[("uploadId", upload)], end.as_bytes()))?;
        // The server may report an error in a successful response.
        match xml::element(&ended.text(), "Code") {
            Some(code) => Err(io::Error::other(format!("the upload failed to complete: {code}"))),
            None => Ok(()),
        }
    }

    /// Puts some bytes there.
    pub fn write(&self, name: &str, bytes: Vec<u8>) -> io::Result<()> {
        self.service.ask(&S3Request::put(&self.key(name), &[], &bytes)).map(drop)
    }

    /// The same, with metadata: names and values.
    pub fn write_with(
        &self,
        name: &str,
        bytes: Vec<u8>,
        metadata: [(&'static str, String); 2],
    ) -> io::Result<()> {
        let metadata = metadata.map(|(name, value)| (format!("x-amz-meta-{name}"), value));
        let key = self.key(name);
        self.service.ask(&S3Request::put(&key, &[], &bytes).with(&metadata)).map(drop)
    }

    /// A small object.
    pub fn read(&self, name: &str) -> io::Result<Vec<u8>> {
        Ok(self.service.ask(&S3Request::get(&self.key(name), &[]))?.body)
    }

    /// Writes an object into a file, and the file to the disk.
    pub fn get(&self, name: &str, to: &Path) -> io::Result<()> {
        let key = self.key(name);
        let mut file = File::create(to)?;
        let size = self.service.ask(&S3Request::head(&key))?.length;
        let size = size.ok_or_else(|| io::Error::other(format!("{name} has no length")))?;
        let mut begin = 0;
        while begin < size {
            let end = size.min(begin + PIECE_BYTES);
            let range = [("range".to_owned(), format!("bytes={begin}-{}", end - 1))];
            let piece = self.service.ask(&S3Request::get(&key, &[]).with(&range))?.body;
            if piece.len() as u64 != end - begin {
                return Err(io::Error::other(format!(
                    "{name}: the bucket returned the wrong range"
                )));
            }
            file.write_all(&piece)?;
            begin = end;
        }
        file.sync_all()
    }

    /// Deletes an object. A missing one is not an error.
    ///
    /// A bucket with versioning or Object Lock keeps the old version. Its owner chose that to protect backups from
    /// whoever has our credentials, so we only say so.
    pub fn remove(&self, name: &str) -> io::Result<()> {
        let key = self.key(name);
        match self.service.ask(&S3Request::delete(&key, &[])) {
            Ok(answer) if answer.is_delete_marker => tracing::warn!(
                "the bucket keeps {key} as a noncurrent version, with the keys in it: expire such versions with a \
                 lifecycle rule"
            ),
            Err(e) if e.kind() != io::ErrorKind::NotFound => return Err(e),
            _ => {}
        }
        Ok(())
    }

    /// The objects in a folder: their relative names and sizes.
    pub fn list(&self, folder: &str) -> io::Result<Vec<(String, u64)>> {
        let folder = format!("{}/", self.key(folder));
        let mut found = Vec::new();
        let mut next = None;
        loop {
            let mut query = vec![("delimiter", "/"), ("list-type", "2"), ("prefix", &*folder)];
            query.extend(next.as_deref().map(|next| ("continuation-token", next)));
            let page = self.service.ask(&S3Request::get("", &query))?.text();
            for object in xml::elements(&page, "Contents") {
                let (key, size) = (xml::element(object, "Key"), xml::element(object, "Size"));
                let name = key.and_then(|key| Some(key.strip_prefix(&folder)?.to_owned()));
                let size = size.and_then(|size| size.parse().ok());
                // A folder that somebody has made by hand is an object without a name in it.
                found.extend(name.filter(|name| !name.is_empty()).zip(size));
            }
            next = xml::element(&page, "NextContinuationToken");
            if next.is_none() {
                return Ok(found);
            }
        }
    }

    fn key(&self, name: &str) -> String {
        if self.prefix.is_empty() { name.to_owned() } else { format!("{}/{name}", self.prefix) }
    }
}

/// The next part to upload; empty at the end of the file.
fn next_piece(file: &mut File) -> io::Result<Vec<u8>> {
    let mut piece = Vec::new();
    file.take(PIECE_BYTES).read_to_end(&mut piece)?;
    Ok(piece)
}

#[cfg(test)]
mod tests;
