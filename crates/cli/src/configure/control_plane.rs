//! Asking the control plane where a cluster's HSMs are (DescribeClusters), for `--cluster-id`.
//!
//! In: a cluster's id, region and endpoint. Out: the addresses of its HSMs. The answer decides nothing
//! about trust: the HSM at each address is checked against the customer's CA, as always. Plain HTTP
//! only: the endpoint is `strongroom control` on this machine or network.

use std::io::{Read as _, Write as _};
use std::net::{IpAddr, TcpStream, ToSocketAddrs as _};
use std::path::PathBuf;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use serde_json::{Value, json};
use strongroom_client::config::ServerAddress;
use strongroom_pki::{Certificate, calendar};
use zeroize::Zeroizing;

use super::sigv4::{self, Credentials, Unsigned};
use crate::error::Error;

const SERVICE: &str = "BaldrApiService";
const CONTENT_TYPE: &str = "application/x-amz-json-1.1";
const REGION_DEFAULT: &str = "us-east-1";
/// The time-out for connecting and for each read.
const PATIENCE: Duration = Duration::from_secs(10);
/// The size limit of an answer, far above that of 28 HSMs with certificates.
const ANSWER_BYTES_MAX: u64 = 1024 * 1024;

/// A cluster, and the control plane to ask.
pub(super) struct ClusterQuery<'a> {
    pub(super) cluster_id: &'a str,
    pub(super) region: Option<&'a str>,
    pub(super) endpoint: Option<&'a str>,
}

/// The addresses of a cluster's HSMs.
pub(super) struct ClusterAddresses {
    /// Their addresses, with the port of clients.
    pub(super) servers: Vec<ServerAddress>,
    /// For a restored cluster: the original cluster's id, which its certificate carries.
    pub(super) certified_id: Option<String>,
}

/// A control plane, and a key to it.
pub struct ControlPlane<'a> {
    /// Its URL.
    pub endpoint: &'a str,
    /// Its region's name.
    pub region: &'a str,
    /// The access key's id.
    pub access_key_id: &'a str,
    /// The access key's secret.
    pub secret_access_key: &'a str,
}

impl ControlPlane<'_> {
    /// Calls an operation and returns its output.
    ///
    /// # Errors
    /// A message, if the control plane refuses or does not answer.
    pub fn call(&self, operation: &str, input: &Value) -> Result<Value, String> {
        let credentials = Credentials {
            access_key_id: self.access_key_id.to_owned(),
            secret_access_key: Zeroizing::new(self.secret_access_key.to_owned()),
            session_token: None,
        };
        ask(self.endpoint, self.region, &credentials, operation, input).map_err(|e| e.to_string())
    }
}

/// The addresses of the cluster's HSMs.
pub(super) fn servers(question: &ClusterQuery<'_>) -> Result<ClusterAddresses, Error> {
    let endpoint = match question.endpoint.map(str::to_owned) {
        Some(endpoint) => endpoint,
        None => variable("AWS_ENDPOINT_URL_CLOUDHSM_V2").ok_or_else(|| {
            Error::usage(
                "No control plane is known. Give --endpoint, or set AWS_ENDPOINT_URL_CLOUDHSM_V2",
            )
        })?,
    };
    // The message is that of CloudHSM's tools.
    let credentials = Credentials::find().ok_or_else(|| {
        Error::usage(
            "No credentials in the property bag: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY",
        )
    })?;
    let region = question.region.map_or_else(region, str::to_owned);
    let filter = json!({ "Filters": { "clusterIds": [question.cluster_id] } });
    let answer = ask(&endpoint, &region, &credentials, "DescribeClusters", &filter)?;
    found(&answer, question.cluster_id)
}

fn ask(
    endpoint: &str,
    region: &str,
    credentials: &Credentials,
    operation: &str,
    input: &Value,
) -> Result<Value, Error> {
    let body = input.to_string();
    let authority = authority(endpoint)?;
    let time = time(SystemTime::now());
    let unsigned = Unsigned {
        host: authority,
        target: &format!("{SERVICE}.{operation}"),
        content_type: CONTENT_TYPE,
        region,
        time: &time,
        body: body.as_bytes(),
    };
    read(&post(authority, &sigv4::headers(&unsigned, credentials), &body)?, operation)
}

/// `host:port` of an `http://` URL.
fn authority(endpoint: &str) -> Result<&str, Error> {
    let rest = endpoint.strip_prefix("http://").ok_or_else(|| {
        Error::usage(format!("{endpoint}: the endpoint is an http:// URL of a control plane"))
    })?;
    match rest.split('/').collect::<Vec<_>>().as_slice() {
        [authority] | [authority, ""] if !authority.is_empty() => Ok(*authority),
        _ => Err(Error::usage(format!("{endpoint}: an endpoint has a host, and no path"))),
    }
}

fn post(
    authority: &str,
    headers: &[(&str, Zeroizing<String>)],
    body: &str,
) -> Result<Vec<u8>, Error> {
    let failed = |error: std::io::Error| {
        Error::Connection(format!("The control plane at {authority} does not answer: {error}"))
    };
    let with_port = match authority.rsplit_once(':') {
        Some((_, port)) if port.bytes().all(|b| b.is_ascii_digit()) => authority.to_owned(),
        _ => format!("{authority}:80"),
    };
    let address = with_port.to_socket_addrs().map_err(failed)?.next();
    let address = address.ok_or_else(|| failed(std::io::ErrorKind::NotFound.into()))?;
    let mut socket = TcpStream::connect_timeout(&address, PATIENCE).map_err(failed)?;
    socket.set_read_timeout(Some(PATIENCE)).map_err(failed)?;
    socket.set_write_timeout(Some(PATIENCE)).map_err(failed)?;
    let mut request = Zeroizing::new(String::with_capacity(4096 + body.len()));
    request.push_str("POST / HTTP/1.1\r\n");
    for (name, value) in headers {
        for part in [name, ": ", value.as_str(), "\r\n"] {
            request.push_str(part);
        }
    }
    request.push_str(&format!("content-length: {}\r\nconnection: close\r\n\r\n{body}", body.len()));
    socket.write_all(request.as_bytes()).map_err(failed)?;
    let mut answer = Vec::new();
    socket.take(ANSWER_BYTES_MAX).read_to_end(&mut answer).map_err(failed)?;
    Ok(answer)
}

fn odd() -> Error {
    Error::Connection("The control plane's answer was not understood".into())
}

/// The output in an HTTP answer.
fn read(answer: &[u8], operation: &str) -> Result<Value, Error> {
    let split = answer.windows(4).position(|window| window == b"\r\n\r\n").ok_or_else(odd)?;
    let head = std::str::from_utf8(&answer[..split]).map_err(|_| odd())?;
    let status = head.split_whitespace().nth(1).ok_or_else(odd)?;
    let body = &answer[split + 4..];
    let chunked = head
        .lines()
        .any(|line| line.to_ascii_lowercase().replace(' ', "") == "transfer-encoding:chunked");
    let body = if chunked { dechunked(body).ok_or_else(odd)? } else { body.to_vec() };
    let body: Value = serde_json::from_slice(&body).map_err(|_| odd())?;
    if status != "200" {
        let kind = body["__type"].as_str().unwrap_or("an error");
        let message = body["Message"].as_str().or(body["message"].as_str()).unwrap_or_default();
        return Err(Error::usage(format!("{operation}: {kind}: {message}")));
    }
    Ok(body)
}

/// The servers of a cluster that DescribeClusters has described.
fn found(body: &Value, cluster_id: &str) -> Result<ClusterAddresses, Error> {
    let clusters = body["Clusters"].as_array().ok_or_else(odd)?;
    let cluster = clusters.iter().find(|cluster| cluster["ClusterId"] == cluster_id);
    let cluster =
        cluster.ok_or_else(|| Error::usage(format!("There is no cluster {cluster_id}")))?;
    let hsms = cluster["Hsms"].as_array().map(Vec::as_slice).unwrap_or_default();
    let addresses = hsms
        .iter()
        .filter(|hsm| !matches!(hsm["State"].as_str(), Some("DELETED" | "DELETE_IN_PROGRESS")))
        .filter_map(|hsm| hsm["EniIp"].as_str().or(hsm["EniIpV6"].as_str()))
        .filter_map(|address| address.parse::<IpAddr>().ok());
    let servers: Vec<ServerAddress> = addresses
        .map(|address| ServerAddress::new(address.to_string(), strongroom_wire::PORT_CLIENTS))
        .collect();
    match servers.is_empty() {
        true => Err(Error::usage(format!("Cluster {cluster_id} has no HSMs"))),
        false => Ok(ClusterAddresses { servers, certified_id: other_id(cluster, cluster_id) }),
    }
}

fn other_id(cluster: &Value, cluster_id: &str) -> Option<String> {
    let certificate = cluster["Certificates"]["ClusterCertificate"].as_str();
    let der = certificate.and_then(|pem| strongroom_files::pem::certificate(pem.as_bytes()).ok());
    let certificate = der.and_then(|der| Certificate::from_der(&der).ok());
    let certificate = certificate.filter(|found| !found.has_common_name(cluster_id))?;
    certificate.common_name().map(str::to_owned)
}

/// A body in chunks (RFC 9112, 7.1).
fn dechunked(mut body: &[u8]) -> Option<Vec<u8>> {
    let mut whole = Vec::new();
    loop {
        let end = body.windows(2).position(|window| window == b"\r\n")?;
        let size = std::str::from_utf8(&body[..end]).ok()?.split(';').next()?;
        let size = usize::from_str_radix(size.trim(), 16).ok()?;
        body = &body[end + 2..];
        if size == 0 {
            return Some(whole);
        }
        whole.extend_from_slice(body.get(..size)?);
        body = body.get(size..)?.strip_prefix(b"\r\n")?;
    }
}

/// The region that AWS's tools would take: the environment, then the configuration file, then the
/// default.
fn region() -> String {
    let in_file = || {
        let file = variable("AWS_CONFIG_FILE")
            .map(PathBuf::from)
            .or_else(|| Some(PathBuf::from(variable("HOME")?).join(".aws/config")))?;
        let text = strongroom_files::read(&file, strongroom_files::text::decode).ok()?;
        let profile = variable("AWS_PROFILE").unwrap_or_else(|| "default".to_owned());
        let found = setting(&text, &profile, "region")
            .or_else(|| setting(&text, &format!("profile {profile}"), "region"));
        found.map(str::to_owned)
    };
    variable("AWS_DEFAULT_REGION")
        .or_else(|| variable("AWS_REGION"))
        .or_else(in_file)
        .unwrap_or_else(|| REGION_DEFAULT.to_owned())
}

/// A setting in a section of a file in AWS's form.
pub(super) fn setting<'a>(text: &'a str, section: &str, name: &str) -> Option<&'a str> {
    let mut inside = false;
    for line in text.lines().map(str::trim) {
        if let Some(title) = line.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')) {
            inside = title.trim() == section;
        } else if inside
            && let Some((key, value)) = line.split_once('=')
            && key.trim() == name
        {
            return Some(value.trim());
        }
    }
    None
}

fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}

/// A time in the basic form of ISO 8601, in UTC.
fn time(now: SystemTime) -> String {
    let seconds = now.duration_since(UNIX_EPOCH).map_or(0, |since| since.as_secs());
    calendar::basic_time(seconds)
}

#[cfg(test)]
mod tests {
    use super::*;

    const BODY: &str = r#"{"Clusters": [{"ClusterId": "cluster-2", "State": "ACTIVE", "Hsms": [
        {"EniIp": "127.0.1.10", "State": "ACTIVE"}, {"EniIp": "127.0.2.10", "State": "DELETED"},
        {"EniIpV6": "fd00::1", "State": "ACTIVE"}, {"EniIp": "nonsense"}]}]}"#;

    fn answer(head: &str, body: &str) -> Result<Vec<ServerAddress>, String> {
        let text = format!("HTTP/1.1 {head}\r\n\r\n{body}");
        let body = read(text.as_bytes(), "DescribeClusters");
        let found = body.and_then(|body| found(&body, "cluster-2"));
        found.map(|found| found.servers).map_err(|error| error.to_string())
    }

    #[test]
    fn the_addresses_of_the_hsms_that_are_there_are_read() {
        let wanted = [ServerAddress::new("127.0.1.10", 2223), ServerAddress::new("fd00::1", 2223)];
        assert_eq!(answer("200 OK\r\ncontent-type: x", BODY).unwrap(), wanted);
        let (one, two) = BODY.split_at(40);
        let chunks =
            format!("{:x}\r\n{one}\r\n{:x};x=y\r\n{two}\r\n0\r\n\r\n", one.len(), two.len());
        assert_eq!(answer("200 OK\r\nTransfer-Encoding: chunked", &chunks).unwrap(), wanted);
    }

    #[test]
    fn an_error_of_the_service_is_told_and_nonsense_is_refused() {
        let said = answer(
            "400 Bad Request",
            r#"{"__type": "CloudHsmResourceNotFoundException", "Message": "no such cluster"}"#,
        );
        assert_eq!(
            said.unwrap_err(),
            "DescribeClusters: CloudHsmResourceNotFoundException: no such cluster"
        );
        assert_eq!(
            answer("200 OK", r#"{"Clusters": []}"#).unwrap_err(),
            "There is no cluster cluster-2"
        );
        for (head, body) in [
            ("200 OK", "no JSON"),
            ("200 OK", "{}"),
            ("200 OK\r\ntransfer-encoding: chunked", "5\r\nab"),
        ] {
            assert!(answer(head, body).unwrap_err().contains("not understood"), "{body}");
        }
        assert!(read(b"HTTP/1.1 200 OK", "x").is_err());
    }

    #[test]
    fn times_are_in_utc_over_leap_years() {
        for (seconds, shown) in [
            (0, "19700101T000000Z"),
            (951_782_400, "20000229T000000Z"),
            (1_440_938_160, "20150830T123600Z"),
            (1_798_675_199, "20261230T235959Z"),
            (4_107_542_400, "21000301T000000Z"),
        ] {
            assert_eq!(time(UNIX_EPOCH + Duration::from_secs(seconds)), shown);
        }
    }

    #[test]
    fn an_endpoint_is_plain_http_without_a_path() {
        assert_eq!(authority("http://127.0.0.1:8550/").ok(), Some("127.0.0.1:8550"));
        for bad in
            ["https://cloudhsmv2.eu-central-1.amazonaws.com", "127.0.0.1", "http:///", "http://a/b"]
        {
            assert!(authority(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn settings_are_read_by_section() {
        let text = "[default]\nregion = eu-central-1\n[profile work]\nregion=us-west-2\n";
        assert_eq!(setting(text, "default", "region"), Some("eu-central-1"));
        assert_eq!(setting(text, "profile work", "region"), Some("us-west-2"));
        assert_eq!(setting(text, "work", "region"), None);
    }

    proptest::proptest! {
        #[test]
        fn any_answer_is_read_or_refused(answer: Vec<u8>) {
            let _ = (read(&answer, "cluster-2"), dechunked(&answer));
        }
    }
}
