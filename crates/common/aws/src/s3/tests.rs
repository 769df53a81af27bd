//! The bucket against a mock server; `s3.py` of the system tests has a real one.

use super::*;
use crate::mock_server::{MockServer, ok};

fn settings(endpoint: &str) -> BucketSettings {
    BucketSettings {
        name: "backups".to_owned(),
        prefix: "/of/hsms/".to_owned(),
        region: None,
        addressing_style: None,
        endpoint: Some(endpoint.to_owned()),
        access_key_id: Some("AKIA".to_owned()),
        secret_access_key: Some(SecretAccessKey::of("secret")),
        session_token: None,
    }
}

fn bucket(server: &MockServer) -> Bucket {
    Bucket::open(&settings(&server.url()), &|_| None).unwrap()
}

#[test]
fn a_list_has_all_its_pages_and_a_busy_server_is_asked_again() {
    let page = |key: &str, more: &str| {
        ok(&format!("<R><Contents><Key>of/hsms/new/{key}</Key><Size>7</Size></Contents>{more}</R>"))
    };
    let server = MockServer::start(vec![
        (503, "<Error><Code>SlowDown</Code></Error>".to_owned()),
        page("a", "<NextContinuationToken>to+b</NextContinuationToken>"),
        page("b", ""),
    ]);
    assert_eq!(bucket(&server).list("new").unwrap(), [("a".to_owned(), 7), ("b".to_owned(), 7)]);
    let requests = server.requests();
    assert!(
        requests[1]
            .starts_with("GET /backups?delimiter=%2F&list-type=2&prefix=of%2Fhsms%2Fnew%2F ")
    );
    assert!(requests[2].contains("?continuation-token=to%2Bb&delimiter"), "{requests:?}");
}

#[test]
fn the_buckets_region_is_followed_and_a_request_timeout_is_retried() {
    let error = |code: &str| (400, format!("<Error><Code>{code}</Code></Error>"));
    let responses =
        vec![(301, String::new()), error("RequestTimeout"), ok(""), error("InvalidArgument")];
    let server = MockServer::start(responses);
    let bucket = bucket(&server);
    bucket.write("one", b"x", &[]).unwrap();
    assert!(bucket.read("one").unwrap_err().to_string().contains("InvalidArgument"));
    let signed_for_paris: Vec<_> =
        server.requests().iter().map(|it| it.contains("/eu-west-3/s3/")).collect();
    assert_eq!(signed_for_paris, [false, true, true, true]);
}

#[test]
fn a_large_file_goes_up_in_parts_and_one_that_fails_leaves_none() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("backup");
    std::fs::write(&file, vec![b'x'; PART_BYTES as usize + 1]).unwrap();
    let begun = ok("<R><UploadId>it</UploadId></R>");

    let server = MockServer::start(vec![begun.clone(), ok(""), ok(""), ok("<R/>")]);
    bucket(&server).put("one", &file).unwrap();
    let requests = server.requests();
    assert!(
        requests[2].starts_with("PUT /backups/of/hsms/one?partNumber=2&uploadId=it "),
        "{}",
        requests[2]
    );
    assert!(
        requests[3].contains("<PartNumber>2</PartNumber><ETag>&quot;tag&quot;</ETag>"),
        "{}",
        requests[3]
    );

    // printf x | openssl md5 -binary | base64
    assert!(requests[2].contains("content-md5: ndTkYSaMgDT1yFZOFVxnpg=="), "{}", requests[2]);

    let failed = ok("<Error><Code>InternalError</Code></Error>");
    let server = MockServer::start(vec![begun, ok(""), ok(""), failed, (204, String::new())]);
    let message = bucket(&server).put("one", &file).unwrap_err().to_string();
    assert!(message.contains("InternalError"), "{message}");
    assert!(server.requests()[4].starts_with("DELETE /backups/of/hsms/one?uploadId=it "));
}

#[test]
fn what_is_not_there_is_removed_and_a_refusal_names_its_reason() {
    let missing = (404, "<Error><Code>NoSuchKey</Code></Error>".to_owned());
    let denied = "<Error><Code>AccessDenied</Code><Message>no &amp; no</Message></Error>";
    let server = MockServer::start(vec![missing.clone(), missing, (403, denied.to_owned())]);
    let bucket = bucket(&server);
    bucket.remove("one").unwrap();
    assert_eq!(bucket.read("one").unwrap_err().kind(), io::ErrorKind::NotFound);
    let message = bucket.read("one").unwrap_err().to_string();
    assert_eq!(
        message,
        "GET of/hsms/one: 403 AccessDenied no & no. The credentials need s3:GetObject there"
    );
}

#[test]
fn settings_that_make_no_sense_are_refused_at_once() {
    let open = |settings: &BucketSettings| Bucket::open(settings, &|_| None).map(drop).unwrap_err();
    assert!(open(&settings("s3.example")).to_string().contains("https://"));
    let half = BucketSettings { secret_access_key: None, ..settings("http://s3.example") };
    assert!(open(&half).to_string().contains("give both"));
    let prefix = "a//b".to_owned();
    assert!(
        open(&BucketSettings { prefix, ..settings("http://s3.example") })
            .to_string()
            .contains("a//b")
    );
}

#[test]
fn the_region_files_endpoint_key_and_token_win_over_the_environments() {
    let other = MockServer::start(vec![ok("")]);
    let variable = |name: &str| match name {
        "AWS_ENDPOINT_URL_S3" | "AWS_ENDPOINT_URL" => Some(other.url()),
        "AWS_ACCESS_KEY_ID" | "AWS_SECRET_ACCESS_KEY" | "AWS_SESSION_TOKEN" => {
            Some("of-the-shell".to_owned())
        }
        _ => None,
    };
    for token in [None, Some("of-the-file")] {
        let server = MockServer::start(vec![ok("")]);
        let settings = BucketSettings {
            session_token: token.map(SecretAccessKey::of),
            ..settings(&server.url())
        };
        Bucket::open(&settings, &variable).unwrap().write("one", b"", &[]).unwrap();
        let requests = &server.requests()[0];
        assert!(
            requests.contains("Credential=AKIA/") && !requests.contains("of-the-shell"),
            "{requests}"
        );
        assert_eq!(requests.contains("x-amz-security-token: of-the-file"), token.is_some());
    }
}
