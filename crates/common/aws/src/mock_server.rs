//! For tests: an HTTP server on loopback that sends prepared responses.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::TcpListener;
use std::sync::{Arc, Mutex};

/// A status and a body. Status 301 says that the bucket is in `eu-west-3`.
pub(crate) type MockResponse = (u16, String);

/// HTTP on a port of its own, until all prepared responses are given.
pub(crate) struct MockServer {
    address: String,
    requests: Arc<Mutex<Vec<String>>>,
}

pub(crate) fn ok(body: &str) -> MockResponse {
    (200, body.to_owned())
}

impl MockServer {
    pub(crate) fn start(responses: Vec<MockResponse>) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let requests = Arc::new(Mutex::new(Vec::new()));
        let received = Arc::clone(&requests);
        std::thread::spawn(move || {
            for (status, body) in responses {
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
                received.lock().unwrap().push(text + &String::from_utf8_lossy(&sent));
                let length = body.len();
                let region = if status == 301 { "x-amz-bucket-region: eu-west-3\r\n" } else { "" };
                write!(
                    socket,
                    "HTTP/1.1 {status} It\r\n{region}etag: \"tag\"\r\nconnection: close\r\ncontent-length: {length}\r\n\r\n{body}"
                )
                .unwrap();
            }
        });
        Self { address, requests }
    }

    pub(crate) fn url(&self) -> String {
        format!("http://{}", self.address)
    }

    /// The requests so far.
    pub(crate) fn requests(&self) -> Vec<String> {
        self.requests.lock().unwrap().clone()
    }
}
