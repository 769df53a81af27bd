//! The bucket against a server that gives prepared answers; `s3.py` of the whole system's tests has a real one.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::TcpListener;
use std::sync::{Arc, Mutex};

use super::*;

/// A status and a body.
pub(super) type Prepared = (u16, String);

/// HTTP on a port of its own, until all prepared answers are given.
pub(super) struct Server {
    address: String,
    asked: Arc<Mutex<Vec<String>>>,
}

pub(super) fn ok(body: &str) -> Prepared {
    (200, body.to_owned())
}

impl Server {
    pub(super) fn answering(answers: Vec<Prepared>) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let asked = Arc::new(Mutex::new(Vec::new()));
        let heard = Arc::clone(&asked);
        std::thread::spawn(move || {
            for (status, body) in answers {
                let (mut socket, _) = listener.accept().unwrap();
                let mut reader = BufReader::new(socket.try_clone().unwrap());
                let (mut text, mut length) = (String::new(), 0);
                while !text.ends_with("\r\n\r\n") {
                    let mut line = String::new();
                    reader.read_line(&mut line).unwrap();
                    if let Some(value) = line.to_lowercase().strip_prefix("content-length:") {
                        length = value.trim().parse().unwrap();
                    }
                    text += &line;
                }
                let mut sent = vec![0; length];
                reader.read_exact(&mut sent).unwrap();
                heard.lock().unwrap().push(text + &String::from_utf8_lossy(&sent));
                let length = body.len();
                write!(
                    socket,
                    "HTTP/1.1 {status} It\r\netag: \"tag\"\r\nconnection: close\r\ncontent-length: {length}\r\n\r\n{body}"
                )
                .unwrap();
            }
        });
        Self { address, asked }
    }

    pub(super) fn url(&self) -> String {
        format!("http://{}", self.address)
    }

    /// The requests so far.
    pub(super) fn asked(&self) -> Vec<String> {
        self.asked.lock().unwrap().clone()
    }
}

fn settings(endpoint: &str) -> BucketSettings {
    BucketSettings {
        name: "backups".to_owned(),
        prefix: "/of/hsms/".to_owned(),
        region: None,
        endpoint: Some(endpoint.to_owned()),
        access_key_id: Some("AKIA".to_owned()),
        secret_access_key: Some(SecretAccessKey::of("secret")),
        session_token: None,
    }
}

fn bucket(server: &Server) -> Bucket {
    Bucket::open(&settings(&server.url()), &|_| None).unwrap()
}

#[test]
fn a_list_has_all_its_pages_and_a_busy_server_is_asked_again() {
    let page = |key: &str, more: &str| {
        ok(&format!("<R><Contents><Key>of/hsms/new/{key}</Key><Size>7</Size></Contents>{more}</R>"))
    };
    let server = Server::answering(vec![
        (503, "<Error><Code>SlowDown</Code></Error>".to_owned()),
        page("a", "<NextContinuationToken>to+b</NextContinuationToken>"),
        page("b", ""),
    ]);
    assert_eq!(bucket(&server).list("new").unwrap(), [("a".to_owned(), 7), ("b".to_owned(), 7)]);
    let asked = server.asked();
    assert!(
        asked[1].starts_with("GET /backups?delimiter=%2F&list-type=2&prefix=of%2Fhsms%2Fnew%2F ")
    );
    assert!(asked[2].contains("?continuation-token=to%2Bb&delimiter"), "{asked:?}");
}

#[test]
fn a_large_file_goes_up_in_pieces_and_one_that_fails_leaves_none() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("backup");
    std::fs::write(&file, vec![b'x'; PIECE_BYTES as usize + 1]).unwrap();
    let begun = ok("<R><UploadId>it</UploadId></R>");

    let server = Server::answering(vec![begun.clone(), ok(""), ok(""), ok("<R/>")]);
    bucket(&server).put("one", &file).unwrap();
    let asked = server.asked();
    assert!(
        asked[2].starts_with("PUT /backups/of/hsms/one?partNumber=2&uploadId=it "),
        "{}",
        asked[2]
    );
    assert!(
        asked[3].contains("<PartNumber>2</PartNumber><ETag>&quot;tag&quot;</ETag>"),
        "{}",
        asked[3]
    );

    // printf x | openssl md5 -binary | base64
    assert!(asked[2].contains("content-md5: ndTkYSaMgDT1yFZOFVxnpg=="), "{}", asked[2]);

    let failed = ok("<Error><Code>InternalError</Code></Error>");
    let server = Server::answering(vec![begun, ok(""), ok(""), failed, (204, String::new())]);
    let said = bucket(&server).put("one", &file).unwrap_err().to_string();
    assert!(said.contains("InternalError"), "{said}");
    assert!(server.asked()[4].starts_with("DELETE /backups/of/hsms/one?uploadId=it "));
}

#[test]
fn what_is_not_there_is_removed_and_a_refusal_names_its_reason() {
    let missing = (404, "<Error><Code>NoSuchKey</Code></Error>".to_owned());
    let denied = "<Error><Code>AccessDenied</Code><Message>no &amp; no</Message></Error>";
    let server = Server::answering(vec![missing.clone(), missing, (403, denied.to_owned())]);
    let bucket = bucket(&server);
    bucket.remove("one").unwrap();
    assert_eq!(bucket.read("one").unwrap_err().kind(), io::ErrorKind::NotFound);
    let said = bucket.read("one").unwrap_err().to_string();
    assert_eq!(said, "GET of/hsms/one: 403 AccessDenied no & no");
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
    let other = Server::answering(vec![ok("")]);
    let variable = |name: &str| match name {
        "AWS_ENDPOINT_URL_S3" | "AWS_ENDPOINT_URL" => Some(other.url()),
        "AWS_ACCESS_KEY_ID" | "AWS_SECRET_ACCESS_KEY" | "AWS_SESSION_TOKEN" => {
            Some("of-the-shell".to_owned())
        }
        _ => None,
    };
    for token in [None, Some("of-the-file")] {
        let server = Server::answering(vec![ok("")]);
        let settings = BucketSettings {
            session_token: token.map(SecretAccessKey::of),
            ..settings(&server.url())
        };
        Bucket::open(&settings, &variable).unwrap().write("one", Vec::new()).unwrap();
        let asked = &server.asked()[0];
        assert!(asked.contains("Credential=AKIA/") && !asked.contains("of-the-shell"), "{asked}");
        assert_eq!(asked.contains("x-amz-security-token: of-the-file"), token.is_some());
    }
}
