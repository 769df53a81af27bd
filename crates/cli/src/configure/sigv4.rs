//! Signing one request to the control plane by AWS Signature Version 4.
//!
//! In: an access key out of the environment or the AWS credentials file, and a request. Out: its Authorization header.
//! The secret key is wiped, and appears in no error.

use std::path::PathBuf;

use aws_lc_rs::digest::{SHA256, digest};
use aws_lc_rs::hmac::{HMAC_SHA256, Key, sign};
use strongroom_files::hex;
use zeroize::Zeroizing;

/// The name under which the service's requests are signed.
const SERVICE: &str = "cloudhsm";

/// An access key.
pub(super) struct Credentials {
    pub(super) access_key_id: String,
    pub(super) secret_access_key: Zeroizing<String>,
    pub(super) session_token: Option<Zeroizing<String>>,
}

impl Credentials {
    /// Reads `AWS_ACCESS_KEY_ID` and the related variables, else the profile of the shared credentials file.
    pub(super) fn find() -> Option<Self> {
        let variable = |name: &str| std::env::var(name).ok().filter(|value| !value.is_empty());
        if let (Some(access_key_id), Some(secret)) =
            (variable("AWS_ACCESS_KEY_ID"), variable("AWS_SECRET_ACCESS_KEY"))
        {
            return Some(Self {
                access_key_id,
                secret_access_key: Zeroizing::new(secret),
                session_token: variable("AWS_SESSION_TOKEN").map(Zeroizing::new),
            });
        }
        let file = variable("AWS_SHARED_CREDENTIALS_FILE")
            .map(PathBuf::from)
            .or_else(|| Some(PathBuf::from(variable("HOME")?).join(".aws/credentials")))?;
        let text = strongroom_files::read(&file, strongroom_files::text::decode).ok()?;
        let profile = variable("AWS_PROFILE").unwrap_or_else(|| "default".to_owned());
        Self::in_profile(&text, &profile)
    }

    fn in_profile(text: &str, profile: &str) -> Option<Self> {
        let value = |name: &str| super::control_plane::setting(text, profile, name);
        Some(Self {
            access_key_id: value("aws_access_key_id")?.to_owned(),
            secret_access_key: Zeroizing::new(value("aws_secret_access_key")?.to_owned()),
            session_token: value("aws_session_token").map(|token| Zeroizing::new(token.to_owned())),
        })
    }
}

/// A request to sign.
pub(super) struct Unsigned<'a> {
    pub(super) host: &'a str,
    pub(super) target: &'a str,
    pub(super) content_type: &'a str,
    pub(super) region: &'a str,
    /// `20261124T150321Z`
    pub(super) time: &'a str,
    pub(super) body: &'a [u8],
}

/// The headers that a request needs beside its own, in the order of their names.
pub(super) fn headers(
    request: &Unsigned<'_>,
    credentials: &Credentials,
) -> Vec<(&'static str, Zeroizing<String>)> {
    let plain = |text: &str| Zeroizing::new(text.to_owned());
    let mut signed = vec![
        ("content-type", plain(request.content_type)),
        ("host", plain(request.host)),
        ("x-amz-date", plain(request.time)),
    ];
    if let Some(token) = &credentials.session_token {
        signed.push(("x-amz-security-token", token.clone()));
    }
    signed.push(("x-amz-target", plain(request.target)));

    let names = signed.iter().map(|(name, _)| *name).collect::<Vec<_>>().join(";");
    let lines: Vec<Zeroizing<String>> = signed
        .iter()
        .map(|(name, value)| Zeroizing::new(format!("{name}:{}\n", value.as_str())))
        .collect();
    let lines = Zeroizing::new(lines.iter().map(|line| line.as_str()).collect::<String>());
    let canonical = Zeroizing::new(format!(
        "POST\n/\n\n{}\n{names}\n{}",
        lines.as_str(),
        hex(digest(&SHA256, request.body).as_ref())
    ));
    let day = request.time.split('T').next().unwrap_or_default();
    let scope = format!("{day}/{}/{SERVICE}/aws4_request", request.region);
    let to_sign = format!(
        "AWS4-HMAC-SHA256\n{}\n{scope}\n{}",
        request.time,
        hex(digest(&SHA256, canonical.as_bytes()).as_ref())
    );
    let key = signing_key(&credentials.secret_access_key, day, request.region, SERVICE);
    let signature = hex(sign(&key, to_sign.as_bytes()).as_ref());
    let authorization = format!(
        "AWS4-HMAC-SHA256 Credential={}/{scope}, SignedHeaders={names}, Signature={signature}",
        credentials.access_key_id
    );
    signed.insert(0, ("authorization", plain(&authorization)));
    signed
}

/// The key of one day, region and service.
fn signing_key(secret: &str, day: &str, region: &str, service: &str) -> Key {
    let first = Zeroizing::new(format!("AWS4{secret}"));
    let mut key = Key::new(HMAC_SHA256, first.as_bytes());
    for part in [day, region, service, "aws4_request"] {
        key = Key::new(HMAC_SHA256, sign(&key, part.as_bytes()).as_ref());
    }
    key
}

#[cfg(test)]
mod tests {
    use super::*;

    fn credentials() -> Credentials {
        Credentials {
            access_key_id: "AKIDEXAMPLE".into(),
            secret_access_key: Zeroizing::new("wJalrXUtnFEMI/K7MDENG+bPxRfiCYEXAMPLEKEY".into()),
            session_token: None,
        }
    }

    /// AWS's guide, "Deriving the signing key", and its example's string to sign.
    #[test]
    fn the_signature_is_the_one_of_awss_example() {
        let secret = credentials().secret_access_key;
        let key = signing_key(&secret, "20150830", "us-east-1", "iam");
        let to_sign = "AWS4-HMAC-SHA256\n20150830T123600Z\n20150830/us-east-1/iam/aws4_request\n\
                       f536975d06c0309214f805bb90ccff089219ecd68b2577efef23edd43b7e1a59";
        assert_eq!(
            hex(sign(&key, to_sign.as_bytes()).as_ref()),
            "5d672d79c15b13162d9279b0855cfba6789a8edb4c82c400e06b5924a6f2b5d7"
        );
    }

    #[test]
    fn the_headers_that_are_signed_are_named_and_the_secret_is_not_among_them() {
        let mut credentials = credentials();
        credentials.session_token = Some(Zeroizing::new("a-token".into()));
        let request = Unsigned {
            host: "127.0.0.1:8550",
            target: "BaldrApiService.DescribeClusters",
            content_type: "application/x-amz-json-1.1",
            region: "us-east-1",
            time: "20261124T150321Z",
            body: b"{}",
        };
        let headers = headers(&request, &credentials);
        let names: Vec<_> = headers.iter().map(|(name, _)| *name).collect();
        assert_eq!(names[0], "authorization");
        assert_eq!(
            names[1..].join(";"),
            "content-type;host;x-amz-date;x-amz-security-token;x-amz-target"
        );
        let authorization = headers[0].1.as_str();
        assert!(
            authorization
                .contains("Credential=AKIDEXAMPLE/20261124/us-east-1/cloudhsm/aws4_request, ")
        );
        assert!(authorization.contains(&format!("SignedHeaders={}, ", names[1..].join(";"))));
        for (_, value) in &headers {
            assert!(!value.contains("wJalrXUtnFEMI"));
        }
    }

    #[test]
    fn a_profile_is_read_by_its_name() {
        let text = "[default]\naws_access_key_id = A\naws_secret_access_key = B\n\n[work]\n\
                    aws_access_key_id=C\n# no secret\n";
        let found = Credentials::in_profile(text, "default").unwrap();
        assert_eq!((found.access_key_id.as_str(), found.secret_access_key.as_str()), ("A", "B"));
        assert!(Credentials::in_profile(text, "work").is_none());
        assert!(Credentials::in_profile(text, "other").is_none());
    }
}
