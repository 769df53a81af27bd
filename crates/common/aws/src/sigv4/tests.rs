//! Published requests, and those that an attacker would send.

use aws_lc_rs::digest::{SHA256, digest};
use strongroom_files::hex;

use super::*;

const SECRET: &str = "wJalrXUtnFEMI/K7MDENG+bPxRfiCYEXAMPLEKEY";
const KEY: &str = "AKIDEXAMPLE000000000";
const REGION: &str = "sr-central-1";
const SERVICE: &str = "cloudhsm";
const TARGET: &str = "BaldrApiService.DescribeClusters";

impl SignedRequest {
    fn header(&mut self, name: &str) -> &mut Vec<u8> {
        &mut self.headers.iter_mut().find(|(known, _)| known == name).unwrap().1
    }

    fn verified(&self, now: u64) -> Result<String, ApiError> {
        let secret = SecretAccessKey::of(SECRET);
        let request = Request {
            method: "POST",
            path: &self.path,
            query: &self.query,
            headers: &borrow_headers(&self.headers),
            body: &self.body,
        };
        verify(&request, REGION, SERVICE, now, |id| (id == KEY).then_some(&secret))
    }

    fn refused(&self, now: u64) -> ErrorCode {
        self.verified(now).expect_err("it is refused").code
    }
}

impl Signer<'_> {
    fn usual(time: u64) -> Self {
        Signer { key: KEY, secret: SECRET, region: REGION, service: SERVICE, time, unsigned: &[] }
    }
}

const NOW: u64 = 1_795_532_400;
const HEADERS: [(&str, &str); 3] = [
    ("content-type", "application/x-amz-json-1.1"),
    ("host", "127.0.0.1:8550"),
    ("x-amz-target", TARGET),
];

fn signed() -> SignedRequest {
    Signer::usual(NOW).sign("/", &HEADERS, b"{}")
}

#[test]
fn awss_published_example_verifies() {
    // AWS's test suite for Signature Version 4, "post-vanilla".
    const SIGNATURE: &str = "5da7c1a2acd57cee7505fc6676e4e544621c30862966e37dddb68e92efbe5d6b";
    let headers = [
        ("host".to_owned(), b"example.amazonaws.com".to_vec()),
        ("x-amz-date".to_owned(), b"20150830T123600Z".to_vec()),
    ];
    let request = Request {
        method: "POST",
        path: "/",
        query: "",
        headers: &borrow_headers(&headers),
        body: b"",
    };
    let canonical = canonical_request(&request, "service", &["host", "x-amz-date"]);
    let canonical = hex(digest(&SHA256, canonical.as_bytes()).as_ref());
    let scope = "20150830/us-east-1/service/aws4_request";
    let to_sign = format!("{ALGORITHM}\n20150830T123600Z\n{scope}\n{canonical}");
    let secret = "wJalrXUtnFEMI/K7MDENG+bPxRfiCYEXAMPLEKEY";
    let mut key = hmac::Key::new(hmac::HMAC_SHA256, format!("AWS4{secret}").as_bytes());
    for part in ["20150830", "us-east-1", "service", TERMINATOR] {
        key = hmac::Key::new(hmac::HMAC_SHA256, hmac::sign(&key, part.as_bytes()).as_ref());
    }
    assert_eq!(hex(hmac::sign(&key, to_sign.as_bytes()).as_ref()), SIGNATURE);

    let (region, service) = ("us-east-1", "service");
    let signer = Signer { region, service, ..Signer::usual(1_440_938_160) };
    assert!(signer.authorization(&request).ends_with(SIGNATURE));
}

#[test]
fn a_signed_request_is_its_access_keys() {
    assert_eq!(signed().verified(NOW), Ok(KEY.to_owned()));
}

#[test]
fn a_request_counts_for_five_minutes_before_and_after_and_may_be_sent_again_within_them() {
    let sent = signed();
    for now in [NOW, NOW, NOW - WINDOW_SECONDS, NOW + WINDOW_SECONDS] {
        assert!(sent.verified(now).is_ok());
    }
    for now in [NOW - WINDOW_SECONDS - 1, NOW + WINDOW_SECONDS + 1, NOW + 86_400] {
        let error = sent.verified(now).unwrap_err();
        assert_eq!(error.code, ErrorCode::InvalidSignature);
        let says = ["Signature expired: ", "Signature not yet current: "];
        assert!(says.iter().any(|says| error.message.starts_with(says)), "{}", error.message);
    }
}

#[test]
fn what_was_changed_after_signing_is_refused() {
    let change = |change: &dyn Fn(&mut SignedRequest)| {
        let mut sent = signed();
        change(&mut sent);
        assert_eq!(sent.refused(NOW), ErrorCode::InvalidSignature);
    };
    change(&|sent| sent.body = b"{\"MaxResults\":1}".to_vec());
    change(&|sent| sent.path = "/service/BaldrApiService/operation/DeleteCluster".to_owned());
    change(&|sent| *sent.header("x-amz-target") = b"BaldrApiService.DeleteCluster".to_vec());
    change(&|sent| *sent.header("host") = b"127.0.0.1:8551".to_vec());
    change(&|sent| *sent.header("content-type") = b"application/cbor".to_vec());
    change(&|sent| *sent.header("x-amz-date") = basic_time(NOW + 1).into_bytes());
    change(&|sent| {
        let other = String::from_utf8(sent.header("authorization").clone()).unwrap();
        *sent.header("authorization") = other.replace("host;", "").into_bytes();
    });
    change(&|sent| sent.headers.push(("x-amz-target".to_owned(), b"BaldrApiService.X".to_vec())));
    change(&|sent| sent.headers.push(("x-amz-meta".to_owned(), b"1".to_vec())));
    change(&|sent| sent.headers.retain(|(name, _)| name != "x-amz-target"));
    change(&|sent| {
        let header = sent.header("authorization");
        let last = header.last_mut().unwrap();
        *last = if *last == b'0' { b'1' } else { b'0' };
    });
}

#[test]
fn another_secret_region_service_or_day_is_refused() {
    let sign = |signer: Signer<'_>| signer.sign("/", &HEADERS, b"{}").refused(NOW);
    let usual = || Signer::usual(NOW);
    assert_eq!(
        sign(Signer { secret: "x".repeat(40).as_str(), ..usual() }),
        ErrorCode::InvalidSignature
    );
    assert_eq!(sign(Signer { region: "us-east-1", ..usual() }), ErrorCode::InvalidSignature);
    assert_eq!(sign(Signer { service: "kms", ..usual() }), ErrorCode::InvalidSignature);
    assert_eq!(
        sign(Signer { key: "AKIDOTHER00000000000", ..usual() }),
        ErrorCode::UnrecognizedClient
    );
}

#[test]
fn what_decides_about_a_request_must_be_signed() {
    for unsigned in ["x-amz-target", "host", "x-amz-date"] {
        let signer = Signer { unsigned: &[unsigned], ..Signer::usual(NOW) };
        let sent = signer.sign("/", &HEADERS, b"{}");
        assert_eq!(sent.refused(NOW), ErrorCode::InvalidSignature, "{unsigned}");
    }
    // Irrelevant headers may be unsigned, as the user agent is in SDKs.
    let more = [HEADERS.as_slice(), &[("user-agent", "aws-cli")]].concat();
    let signer = Signer { unsigned: &["user-agent"], ..Signer::usual(NOW) };
    assert!(signer.sign("/", &more, b"{}").verified(NOW).is_ok());
}

#[test]
fn a_signature_in_the_query_is_refused() {
    for query in ["X-Amz-Algorithm=AWS4-HMAC-SHA256&X-Amz-Signature=0", "x-amz-signature=0"] {
        let sent = SignedRequest { query: query.to_owned(), ..signed() };
        assert_eq!(sent.refused(NOW), ErrorCode::IncompleteSignature);
    }
    let sent = SignedRequest { query: "Action=DescribeClusters".to_owned(), ..signed() };
    assert_eq!(sent.refused(NOW), ErrorCode::MalformedHttpRequest);
}

#[test]
fn no_signature_half_a_one_and_temporary_credentials_are_refused() {
    let mut none = signed();
    none.headers.retain(|(name, _)| name != "authorization");
    assert_eq!(none.refused(NOW), ErrorCode::MissingAuthenticationToken);
    for header in [
        "AWS4-HMAC-SHA256",
        "Basic YWRtaW46YWRtaW4=",
        "AWS4-HMAC-SHA256 Credential=a",
        "AWS4-HMAC-SHA256 Credential=a/b/c/d/aws4_request, SignedHeaders=host",
        "AWS4-HMAC-SHA256 Credential=a/b/c/d, SignedHeaders=host, Signature=0",
        "AWS4-ECDSA-P256-SHA256 Credential=a/b/c/d/aws4_request, SignedHeaders=host, Signature=0",
    ] {
        let mut sent = signed();
        *sent.header("authorization") = header.as_bytes().to_vec();
        assert_eq!(sent.refused(NOW), ErrorCode::IncompleteSignature, "{header}");
    }
    let more = [HEADERS.as_slice(), &[("x-amz-security-token", "token")]].concat();
    assert_eq!(
        Signer::usual(NOW).sign("/", &more, b"{}").refused(NOW),
        ErrorCode::UnrecognizedClient
    );
}

#[test]
fn a_claimed_hash_of_the_body_must_be_its_hash() {
    let right = hex(digest(&SHA256, b"{}").as_ref());
    for (claimed, holds) in [(right.as_str(), true), ("UNSIGNED-PAYLOAD", false), ("00", false)] {
        let more = [HEADERS.as_slice(), &[("x-amz-content-sha256", claimed)]].concat();
        assert_eq!(Signer::usual(NOW).sign("/", &more, b"{}").verified(NOW).is_ok(), holds);
    }
}

#[test]
fn a_request_dated_31_february_is_refused() {
    // 3 March 2026, which 31 February would overflow into.
    let now = 1_772_539_200;
    let mut sent = Signer::usual(now).sign("/", &HEADERS, b"{}");
    *sent.header("x-amz-date") = b"20260231T120000Z".to_vec();
    assert_eq!(sent.refused(now), ErrorCode::IncompleteSignature);
}
