//! Signed requests through the API server, and bytes through a port.

use std::io::{Read, Write};
use std::net::{Shutdown, TcpStream};

use strongroom_aws::document::DocumentBuilder;
use strongroom_aws::sigv4::{SignedRequest, Signer};
use strongroom_aws::{cbor, json};

use super::*;
use crate::history::HistoryDatabase;
use crate::identity::HardwareIdentity;
use crate::metrics::LatestReadings;
use crate::observer::HsmReadings;
use crate::provisioner::Provisioner;
use crate::state::StateDatabase;
use crate::testing::{FakeProvisioner, REGION_FILE};
use crate::trail::TrailDelivery;
use crate::worker::WorkSignal;

const NOW: u64 = 1_795_532_400;

fn api_server(file: &str) -> Arc<ApiServer> {
    let folder = tempfile::tempdir().unwrap();
    let file = Arc::new(RegionFile::parse(file.as_bytes()).unwrap());
    let state = Arc::new(StateDatabase::in_memory(&file.region));
    let identity = Arc::new(HardwareIdentity::open(folder.path()).unwrap());
    let provisioner: Arc<dyn Provisioner> = Arc::new(FakeProvisioner::default());
    let history = Arc::new(HistoryDatabase::in_memory());
    let trail = Trail::new(Arc::clone(&history), &file.region).unwrap();
    let delivery = TrailDelivery::new(
        Arc::clone(&history),
        &file.region,
        (folder.path().join("trail"), None),
        folder.path().join("trail.key"),
    );
    let monitoring = MonitoringApi {
        state: Arc::clone(&state),
        file: Arc::clone(&file),
        history,
        delivery: Arc::new(delivery),
    };
    let latest = Arc::new(LatestReadings::default());
    latest.note(
        ("cluster-abcdefghijk", "hsm-abcdefghijk"),
        Some(HsmReadings::default()),
        None,
        NOW * 1_000,
    );
    let metrics_endpoint = MetricsEndpoint::open(&folder.path().join("token"), latest).unwrap();
    let wake = WorkSignal::default();
    let api =
        Api { state, file, identity, provisioner, store: None, wake, console: Err(String::new()) };
    Arc::new(ApiServer::new(api, monitoring, trail, metrics_endpoint, || NOW * 1_000))
}

fn signer() -> Signer<'static> {
    Signer {
        key: "AKIDEXAMPLE000000000",
        secret: "wJalrXUtnFEMI/K7MDENG+bPxRfiCYEXAMPLEKEY",
        region: "sr-central-1",
        service: "cloudhsm",
        time: NOW,
        unsigned: &[],
    }
}

fn http_request(sent: SignedRequest) -> HttpRequest {
    let SignedRequest { path, query, headers, body } = sent;
    let from = [127, 0, 0, 1].into();
    HttpRequest { from, method: "POST".to_owned(), path, query, headers, body }
}

fn by_json(operation: &str, body: &[u8]) -> HttpRequest {
    let target = format!("BaldrApiService.{operation}");
    let headers = [
        ("content-type", "application/x-amz-json-1.1"),
        ("host", "127.0.0.1:8550"),
        ("x-amz-target", target.as_str()),
    ];
    http_request(signer().sign("/", &headers, body))
}

fn by_cbor(operation: &str, body: &[u8]) -> HttpRequest {
    let path = format!("/service/BaldrApiService/operation/{operation}");
    let headers = [
        ("content-type", "application/cbor"),
        ("host", "127.0.0.1:8550"),
        ("smithy-protocol", "rpc-v2-cbor"),
    ];
    http_request(signer().sign(&path, &headers, body))
}

#[test]
fn both_protocols_say_the_same() {
    let api_server = api_server(REGION_FILE);
    let json = api_server.answer(&by_json("DescribeClusters", b"{}"));
    let cbor = api_server.answer(&by_cbor("DescribeClusters", b"\xa0"));
    assert_eq!((json.status, cbor.status), (200, 200));
    assert_eq!(json::decode(&json.body), cbor::decode(&cbor.body));
    let failing = br#"{"ClusterId":"cluster-abcdefghijk"}"#;
    let json = api_server.answer(&by_json("DeleteCluster", failing));
    let input = DocumentBuilder::default().text("ClusterId", "cluster-abcdefghijk").done();
    let cbor = api_server.answer(&by_cbor("DeleteCluster", &cbor::encode(&input)));
    assert_eq!((json.status, cbor.status), (400, 400));
    assert_eq!(json::decode(&json.body), cbor::decode(&cbor.body));
    let body = String::from_utf8(json.body).unwrap();
    assert!(
        body.starts_with(r#"{"__type":"CloudHsmResourceNotFoundException","Message":""#),
        "{body}"
    );
}

#[test]
fn an_errors_text_in_cbor_is_spelled_as_its_model_spells_it() {
    let path = "/service/GraniteServiceVersion20100801/operation/GetMetricStatistics";
    let headers = [("host", "127.0.0.1:8550"), ("smithy-protocol", "rpc-v2-cbor")];
    let metrics =
        http_request(Signer { service: "monitoring", ..signer() }.sign(path, &headers, b""));
    for (request, member) in [(metrics, "message"), (by_cbor("DeleteCluster", b""), "Message")] {
        let error = cbor::decode(&api_server(REGION_FILE).answer(&request).body).unwrap();
        assert!(error.member(member).is_some(), "{error:?}");
    }
}

#[test]
fn bad_bodies_are_refused_in_the_protocol_of_the_request() {
    let api_server = api_server(REGION_FILE);
    let deep = "[".repeat(50_000);
    for body in [b"{".as_slice(), b"[]", b"\xff", deep.as_bytes()] {
        let answer = api_server.answer(&by_json("DescribeClusters", body));
        assert_eq!((answer.status, answer.protocol), (400, Protocol::Json));
        assert!(String::from_utf8(answer.body).unwrap().contains("SerializationException"));
    }
    for body in [b"\xbf".as_slice(), b"\x80", b"\xff", &[0x81; 50_000]] {
        let answer = api_server.answer(&by_cbor("DescribeClusters", body));
        assert_eq!((answer.status, answer.protocol), (400, Protocol::Cbor));
    }
}

#[test]
fn a_target_that_was_changed_on_the_way_does_nothing() {
    let api_server = api_server(REGION_FILE);
    let mut http_request = by_json("DescribeClusters", b"{}");
    let target = http_request.headers.iter_mut().find(|(name, _)| name == "x-amz-target").unwrap();
    target.1 = b"BaldrApiService.DeleteCluster".to_vec();
    assert_eq!(api_server.answer(&http_request).status, 403);
    let mut moved = by_cbor("DescribeClusters", b"");
    moved.path = "/service/BaldrApiService/operation/DeleteCluster".to_owned();
    assert_eq!(api_server.answer(&moved).status, 403);
}

#[test]
fn a_key_that_calls_too_often_is_throttled_and_strangers_do_not_count() {
    let api_server = api_server(&REGION_FILE.replace(r#""burst": 100"#, r#""burst": 2"#));
    let mut stranger = by_json("DescribeClusters", b"{}");
    stranger.body.push(b' ');
    (0..5).for_each(|_| assert_eq!(api_server.answer(&stranger).status, 403));
    let codes: Vec<u16> =
        (0..3).map(|_| api_server.answer(&by_json("DescribeClusters", b"{}")).status).collect();
    assert_eq!(codes, [200, 200, 400]);
    let throttled = api_server.answer(&by_json("DescribeClusters", b"{}")).body;
    assert!(String::from_utf8(throttled).unwrap().contains("ThrottlingException"));
}

/// A port that serves until the runtime is dropped.
fn served() -> (tokio::runtime::Runtime, std::net::SocketAddr) {
    let runtime =
        tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
    let listener = runtime.block_on(tokio::net::TcpListener::bind("127.0.0.1:0")).unwrap();
    let address = listener.local_addr().unwrap();
    let (stop, stopped) = tokio::sync::watch::channel(false);
    let api_server = api_server(REGION_FILE);
    runtime.spawn(async move {
        let _stop = stop;
        serve(listener, api_server, stopped).await;
    });
    (runtime, address)
}

/// Sends bytes and returns the answer. Repeats the last part until the server stops reading.
fn exchange(
    address: std::net::SocketAddr,
    head: &str,
    part: &[u8],
    parts: usize,
) -> (String, usize) {
    let mut stream = TcpStream::connect(address).unwrap();
    stream.write_all(head.as_bytes()).unwrap();
    let taken = (0..parts).take_while(|_| stream.write_all(part).is_ok()).count();
    let _ = stream.shutdown(Shutdown::Write);
    let mut answer = Vec::new();
    // A connection that was closed while more came is reset, after its answer or before.
    let mut buffer = [0; 4096];
    while let Ok(count @ 1..) = stream.read(&mut buffer) {
        answer.extend_from_slice(&buffer[..count]);
    }
    (String::from_utf8_lossy(&answer).into_owned(), taken)
}

#[test]
fn a_body_that_is_too_large_is_not_taken_in() {
    let (_runtime, address) = served();
    let head = "POST / HTTP/1.1\r\nhost: a\r\ncontent-length: 104857600\r\n\r\n";
    let (answer, _) = exchange(address, head, b"", 0);
    assert!(answer.starts_with("HTTP/1.1 413 "), "{answer}");
    assert!(answer.contains("RequestEntityTooLargeException"), "{answer}");
    // Without a length, and for as long as somebody takes it: 100 MB in all.
    let head = "POST / HTTP/1.1\r\nhost: a\r\ntransfer-encoding: chunked\r\n\r\n";
    let chunk = [b"10000\r\n".as_slice(), &[b'a'; 0x10000], b"\r\n"].concat();
    let (answer, taken) = exchange(address, head, &chunk, 1600);
    assert!(taken < 1600, "all of it was taken");
    assert!(answer.is_empty() || answer.starts_with("HTTP/1.1 413 "), "{answer}");
}

#[test]
fn whatever_comes_the_port_serves_on() {
    let (_runtime, address) = served();
    for head in [
        "\r\n\r\n",
        "GET / HTTP/1.1\r\nhost: a\r\nconnection: close\r\n\r\n",
        "\u{16}\u{3}\u{1}\0\u{5}",
        "POST /",
    ] {
        exchange(address, head, b"", 0);
    }
    let long = format!("POST / HTTP/1.1\r\nhost: a\r\nx: {}\r\n\r\n", "a".repeat(100_000));
    let (answer, _) = exchange(address, &long, b"", 0);
    assert!(!answer.starts_with("HTTP/1.1 2"), "{answer}");
    let head = "POST / HTTP/1.1\r\nhost: a\r\nconnection: close\r\nx-amz-target: BaldrApiService.ListTags\r\n\
                content-type: application/x-amz-json-1.1\r\ncontent-length: 2\r\n\r\n{}";
    let (answer, _) = exchange(address, head, b"", 0);
    assert!(answer.starts_with("HTTP/1.1 403 "), "{answer}");
    assert!(answer.contains("x-amzn-requestid: "), "{answer}");
    assert!(answer.contains("MissingAuthenticationTokenException"), "{answer}");
}

#[test]
fn prometheus_is_answered_with_its_token_alone() {
    let (_runtime, address) = served();
    let head =
        "GET /metrics HTTP/1.1\r\nhost: a\r\nconnection: close\r\nauthorization: Bearer x\r\n\r\n";
    let (answer, _) = exchange(address, head, b"", 0);
    assert!(answer.starts_with("HTTP/1.1 401 "), "{answer}");
    let api_server = api_server(REGION_FILE);
    let scrape = |token: &str| {
        let headers = vec![("authorization".to_owned(), format!("Bearer {token}").into_bytes())];
        let (from, body, query) = ([127, 0, 0, 1].into(), Vec::new(), String::new());
        let (method, path) = ("GET".to_owned(), "/metrics".to_owned());
        let http_request = HttpRequest { from, method, path, query, headers, body };
        api_server.metrics_endpoint.answer(&http_request, NOW * 1_000).unwrap()
    };
    assert_eq!(scrape("").0, 401);
    let (status, text) = scrape(api_server.metrics_endpoint.token());
    assert_eq!(status, 200);
    let up = r#"strongroom_hsm_up{cluster_id="cluster-abcdefghijk",hsm_id="hsm-abcdefghijk"} 1"#;
    assert!(text.contains(up), "{text}");
}
