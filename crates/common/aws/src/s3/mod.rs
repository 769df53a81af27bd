//! The client of a bucket on S3 or a compatible server. It stores backups, which only HSMs can open, the trail's files
//! and archived audit logs.
//!
//! - [`Bucket`]: the operations on objects.
//! - `address`: its URL.
//! - `request`: sends one signed request, with retries.
//! - `listing`: collects the pages of a list.
//! - `environment`: the variables that apply to a bucket.

mod address;
mod environment;
#[doc(hidden)]
pub mod fuzzing;
mod listing;
mod request;

use std::fs::File;
use std::io::{self, Read, Write};
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};

use serde::Deserialize;

use crate::credentials::{CredentialProvider, Credentials, FallbackSource};
use crate::http_client::HttpSettings;
use crate::profile::{AwsProfile, DEFAULT_REGION};
use crate::sigv4::SecretAccessKey;
use crate::{Environment, xml};
use address::BucketAddress;
pub use environment::{ENV_CALLER, environment};
use listing::ObjectListing;
use request::{S3Client, S3Request, error_field};

/// A larger file is uploaded and downloaded in parts of this size: S3 wants 5 MiB at least.
const PART_BYTES: u64 = 8 << 20;
/// Asks S3 to encrypt each new object, which some buckets demand: `AES256`, `aws:kms`, or `aws:kms:KEY`.
const ENCRYPTION_VARIABLE: &str = "STRONGROOM_S3_ENCRYPTION";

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
    /// `virtual` puts the bucket's name in the host name, and `path` in the path. `auto` is `virtual` at AWS only.
    #[serde(default)]
    addressing_style: Option<String>,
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
                format!("{self:?}: give both `access_key_id` and `secret_access_key`, or neither"),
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
    client: S3Client,
    name: String,
    prefix: String,
    encryption_headers: Vec<(String, String)>,
    has_warned_of_versions: AtomicBool,
}

impl Bucket {
    /// The bucket at `s3://NAME/PREFIX`, with region, endpoint and credentials from AWS's variables and profile.
    ///
    /// # Errors
    /// The address or a variable is invalid.
    pub fn at(url: &str) -> io::Result<Self> {
        Self::at_with(url, &environment("", |_| false))
    }

    /// The same with other variables than this process's.
    pub(crate) fn at_with(url: &str, env: Environment<'_>) -> io::Result<Self> {
        let path =
            url.strip_prefix("s3://").filter(|path| !path.is_empty() && !path.starts_with('/'));
        let path = path.ok_or_else(|| {
            io::Error::other(format!("invalid bucket URL `{url}`: expected s3://NAME/PREFIX"))
        })?;
        let (name, prefix) = path.split_once('/').unwrap_or((path, ""));
        let settings = BucketSettings {
            name: name.into(),
            prefix: prefix.into(),
            ..BucketSettings::default()
        };
        Self::open(&settings, env)
    }

    /// Sends no request yet. The settings win over the environment.
    ///
    /// # Errors
    /// The settings are invalid.
    pub fn open(settings: &BucketSettings, env: Environment<'_>) -> io::Result<Self> {
        let profile = AwsProfile::current(env);
        let region = settings
            .region
            .clone()
            .or_else(|| env("AWS_REGION"))
            .or_else(|| env("AWS_DEFAULT_REGION"))
            .or_else(|| profile.setting("region"))
            .unwrap_or_else(|| DEFAULT_REGION.to_owned());
        let endpoint = settings
            .endpoint
            .clone()
            .or_else(|| env("AWS_ENDPOINT_URL_S3"))
            .or_else(|| env("AWS_ENDPOINT_URL"))
            .map_or_else(|| profile.service_endpoint("s3"), |url| Ok(Some(url)))?
            .or_else(|| profile.setting("endpoint_url"));
        let http = HttpSettings::for_aws(env)?;
        let provider = CredentialProvider::new(
            settings.credentials()?,
            FallbackSource::Role { region: &region, http: &http },
            env,
        );
        let prefix = settings.prefix.trim_matches('/').to_owned();
        if prefix.split('/').any(|part| [".", ".."].contains(&part)) || prefix.contains("//") {
            let problem =
                format!("invalid bucket prefix `{prefix}`: no segment may be empty, `.` or `..`");
            return Err(io::Error::new(io::ErrorKind::InvalidInput, problem));
        }
        let address = BucketAddress {
            bucket: settings.name.clone(),
            endpoint,
            style: settings
                .addressing_style
                .clone()
                .or_else(|| profile.setting("addressing_style")),
            is_fips: profile.uses_fips_endpoint(env),
        };
        let client = S3Client::new(address, region, provider, http)?;
        Ok(Self {
            client,
            name: settings.name.clone(),
            prefix,
            encryption_headers: encryption_headers(env(ENCRYPTION_VARIABLE).as_deref())?,
            has_warned_of_versions: false.into(),
        })
    }

    #[cfg(test)]
    pub(crate) fn url(&self, key: &str) -> String {
        self.client.url(key)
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
        if file.metadata()?.len() <= PART_BYTES {
            return self.write(name, &next_part(&mut file)?, &[]);
        }
        let upload = self.start_upload(&key)?;
        let sent = self.put_parts(&key, &upload, &mut file);
        if sent.is_err() {
            self.abort_upload(&key, &upload);
        }
        sent
    }

    /// Checks that an object of this name could be uploaded. It starts an upload and aborts it, because a bucket with
    /// versioning or Object Lock would keep a test object.
    pub fn check_writable(&self, name: &str) -> io::Result<()> {
        let key = self.key(name);
        self.abort_upload(&key, &self.start_upload(&key)?);
        Ok(())
    }

    /// Returns the upload's id.
    fn start_upload(&self, key: &str) -> io::Result<String> {
        let created = self.client.send(
            &S3Request::post(key, &[("uploads", "")], b"").with_headers(&self.encryption_headers),
        )?;
        xml::element(&created.text(), "UploadId").ok_or_else(|| {
            io::Error::other("cannot start a multipart upload: S3 returned no UploadId")
        })
    }

    /// An unfinished upload costs its owner money.
    fn abort_upload(&self, key: &str, upload: &str) {
        let _ = self.client.send(&S3Request::delete(key, &[("uploadId", upload)]));
    }

    fn put_parts(&self, key: &str, upload: &str, file: &mut File) -> io::Result<()> {
        let mut list = String::new();
        for number in 1_u32.. {
            let part = next_part(file)?;
            if part.is_empty() {
                break;
            }
            let of_upload = [("partNumber", &*number.to_string()), ("uploadId", upload)];
            let tag = self.client.send(&S3Request::put(key, &of_upload, &part))?.etag;
            let tag = xml::escaped(&tag.unwrap_or_default());
            list += &format!("<Part><PartNumber>{number}</PartNumber><ETag>{tag}</ETag></Part>");
        }
        let body = format!("<CompleteMultipartUpload>{list}</CompleteMultipartUpload>");
        let completed =
            self.client.send(&S3Request::post(key, &[("uploadId", upload)], body.as_bytes()))?;
        // The server may report an error in a successful response.
        match error_field(&completed.text(), "Code") {
            Some(code) => Err(io::Error::other(format!("the upload failed to complete: {code}"))),
            None => Ok(()),
        }
    }

    /// Uploads a small object, with the names and values of its metadata.
    pub fn write(&self, name: &str, bytes: &[u8], metadata: &[(&str, &str)]) -> io::Result<()> {
        let header = |(name, value): &(&str, &str)| (format!("x-amz-meta-{name}"), (*value).into());
        let (key, headers) = (
            self.key(name),
            Vec::from_iter(metadata.iter().map(header).chain(self.encryption_headers.clone())),
        );
        self.client.send(&S3Request::put(&key, &[], bytes).with_headers(&headers)).map(drop)
    }

    /// Downloads a small object.
    pub fn read(&self, name: &str) -> io::Result<Vec<u8>> {
        Ok(self.client.send(&S3Request::get(&self.key(name), &[]))?.body)
    }

    /// Downloads the beginning of an object that is not empty.
    pub fn read_head(&self, name: &str, bytes_max: u64) -> io::Result<Vec<u8>> {
        let range = [("range".to_owned(), format!("bytes=0-{}", bytes_max.saturating_sub(1)))];
        Ok(self.client.send(&S3Request::get(&self.key(name), &[]).with_headers(&range))?.body)
    }

    /// Downloads an object into a file, and syncs the file.
    pub fn get(&self, name: &str, to: &Path) -> io::Result<()> {
        let key = self.key(name);
        let mut file = File::create(to)?;
        let size = self.client.send(&S3Request::head(&key))?.content_length;
        let size = size.ok_or_else(|| {
            io::Error::other(format!("cannot download {name}: S3 returned no Content-Length"))
        })?;
        let mut begin = 0;
        while begin < size {
            let end = size.min(begin + PART_BYTES);
            let range = [("range".to_owned(), format!("bytes={begin}-{}", end - 1))];
            let part = self.client.send(&S3Request::get(&key, &[]).with_headers(&range))?.body;
            if part.len() as u64 != end - begin {
                return Err(io::Error::other(format!(
                    "cannot download {name}: S3 returned the wrong byte range"
                )));
            }
            file.write_all(&part)?;
            begin = end;
        }
        file.sync_all()
    }

    /// Deletes an object. A missing one is not an error.
    ///
    /// A bucket with versioning or Object Lock keeps the old version. Its owner chose that to protect backups from
    /// whoever has our credentials, so we only say so, once.
    pub fn remove(&self, name: &str) -> io::Result<()> {
        let key = self.key(name);
        match self.client.send(&S3Request::delete(&key, &[])) {
            Ok(response)
                if response.is_delete_marker
                    && !self.has_warned_of_versions.swap(true, Ordering::Relaxed) =>
            {
                tracing::warn!(
                    "deleted {key}, but the bucket keeps it as a noncurrent version that still holds the keys; add \
                 a lifecycle rule that expires such versions"
                )
            }
            Err(e) if e.kind() != io::ErrorKind::NotFound => return Err(e),
            _ => {}
        }
        Ok(())
    }

    /// The objects in a directory: their relative names and sizes.
    pub fn list(&self, directory: &str) -> io::Result<Vec<(String, u64)>> {
        self.list_after(directory, "")
    }

    /// Those of them whose names sort after this one.
    pub fn list_after(&self, directory: &str, after: &str) -> io::Result<Vec<(String, u64)>> {
        // The empty name is the prefix itself.
        let directory =
            self.key(&format!("{directory}{}", if directory.is_empty() { "" } else { "/" }));
        let mut listing = ObjectListing::new(&directory, after);
        let (mut next, start) = (None::<String>, format!("{directory}{after}"));
        loop {
            let mut query = vec![("delimiter", "/"), ("list-type", "2"), ("prefix", &*directory)];
            query.extend(next.as_deref().map(|next| ("continuation-token", next)));
            query.extend((next.is_none() && !after.is_empty()).then_some(("start-after", &*start)));
            let page = self.client.send(&S3Request::get("", &query))?.text();
            next = listing.add_page(&page)?;
            if next.is_none() {
                return Ok(listing.objects);
            }
        }
    }

    fn key(&self, name: &str) -> String {
        if self.prefix.is_empty() { name.to_owned() } else { format!("{}/{name}", self.prefix) }
    }
}

fn encryption_headers(setting: Option<&str>) -> io::Result<Vec<(String, String)>> {
    let header =
        |suffix, value: &str| (format!("x-amz-server-side-encryption{suffix}"), value.to_owned());
    match setting.map(|it| (it, it.strip_prefix("aws:kms:"))) {
        None => Ok(Vec::new()),
        Some((scheme @ ("AES256" | "aws:kms"), _)) => Ok(vec![header("", scheme)]),
        Some((_, Some(key))) => Ok(vec![header("", "aws:kms"), header("-aws-kms-key-id", key)]),
        Some((other, None)) => Err(io::Error::new(
            io::ErrorKind::InvalidInput,
            format!(
                "invalid {ENCRYPTION_VARIABLE} `{other}`: expected AES256, aws:kms or aws:kms:KEY"
            ),
        )),
    }
}

/// The next part to upload; empty at the end of the file.
fn next_part(file: &mut File) -> io::Result<Vec<u8>> {
    let mut part = Vec::new();
    file.take(PART_BYTES).read_to_end(&mut part)?;
    Ok(part)
}

#[cfg(test)]
mod tests;
