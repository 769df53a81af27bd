//! A client of the control plane's API, and the look-up of a cluster's HSMs (DescribeClusters) for `--cluster-id`.
//!
//! The response decides nothing about trust: the HSM at each address is checked against the customer's CA, as always.

use std::net::IpAddr;
use std::time::Duration;

use serde_json::{Value, json};
use strongroom_aws::credentials::{CredentialProvider, Credentials, FallbackSource};
use strongroom_aws::http_client::{self, HttpSettings};
use strongroom_aws::sigv4::SecretAccessKey;
use strongroom_aws::{env_var, profile};
use strongroom_client::config::ServerAddress;
use strongroom_pki::{Certificate, calendar};
use ureq::Agent;
use ureq::http::{Request, StatusCode, Uri};

use crate::error::Error;

/// The timeout for connecting, and for the response to begin.
const TIMEOUT: Duration = Duration::from_secs(10);
/// Far above the size of 28 HSMs with certificates.
const RESPONSE_BYTES_MAX: u64 = 1024 * 1024;

/// A control plane, and an access key for it.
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
    /// A message, if the control plane refuses or does not respond.
    pub fn call(&self, operation: &str, input: &Value) -> Result<Value, String> {
        let (id, secret) =
            (self.access_key_id.to_owned(), SecretAccessKey::of(self.secret_access_key));
        let credentials = Credentials { id, secret, token: None };
        call(self.endpoint, self.region, &credentials, operation, input).map_err(|e| e.to_string())
    }
}

/// The addresses of a cluster's HSMs.
pub(super) struct ClusterAddresses {
    /// With the port for clients.
    pub(super) servers: Vec<ServerAddress>,
    /// For a restored cluster: the original cluster's id, which its certificate carries.
    pub(super) certified_id: Option<String>,
}

/// Looks up a cluster's HSMs. Region and endpoint default to those of AWS's tools.
pub(super) fn find_cluster(
    cluster_id: &str,
    region: Option<&str>,
    endpoint: Option<&str>,
) -> Result<ClusterAddresses, Error> {
    let endpoint = endpoint.map(str::to_owned).or_else(|| env_var("AWS_ENDPOINT_URL_CLOUDHSM_V2"));
    let endpoint = endpoint.ok_or_else(|| {
        Error::usage(
            "No control plane endpoint is set. Pass --endpoint, or set AWS_ENDPOINT_URL_CLOUDHSM_V2",
        )
    })?;
    let provider = CredentialProvider::new(None, FallbackSource::SharedFile, &env_var);
    // The message is that of CloudHSM's tools.
    let credentials = provider.credentials().map_err(|e| {
        let cause = if e.kind() == std::io::ErrorKind::NotFound { String::new() } else { format!(" ({e})") };
        Error::usage(format!(
            "No credentials in the property bag: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY{cause}"
        ))
    })?;
    let region = region.map_or_else(|| profile::region(&env_var), str::to_owned);
    let filter = json!({ "Filters": { "clusterIds": [cluster_id] } });
    addresses(&call(&endpoint, &region, &credentials, "DescribeClusters", &filter)?, cluster_id)
}

fn call(
    endpoint: &str,
    region: &str,
    credentials: &Credentials,
    operation: &str,
    input: &Value,
) -> Result<Value, Error> {
    let body = input.to_string();
    let request = Request::post(parse_endpoint(endpoint)?)
        .header("content-type", "application/x-amz-json-1.1")
        .header("x-amz-target", format!("BaldrApiService.{operation}"))
        .body(());
    let (mut head, ()) = request.map_err(|e| Error::usage(e.to_string()))?.into_parts();
    let signed = credentials.sign(calendar::now(), &mut head, body.as_bytes(), region, "cloudhsm");
    signed.map_err(|e| Error::usage(e.to_string()))?;

    // No proxy: the control plane is on this machine or its network.
    let http = HttpSettings::for_aws(&env_var).map_err(|e| Error::usage(e.to_string()))?;
    let config = http.without_proxy(3 * TIMEOUT).user_agent("");
    let config = config.timeout_connect(Some(TIMEOUT)).timeout_recv_response(Some(TIMEOUT));
    let failed = |e| {
        Error::Connection(format!("The request to the control plane at {endpoint} failed: {e}"))
    };
    let response = Agent::from(config.build()).run(Request::from_parts(head, body));
    let (head, body) = response.map_err(failed)?.into_parts();
    let body = body.into_with_config().limit(RESPONSE_BYTES_MAX).read_to_vec().map_err(failed)?;
    let output: Value = serde_json::from_slice(&body).map_err(|_| invalid_response())?;
    if head.status != StatusCode::OK {
        let kind = output["__type"].as_str().unwrap_or(head.status.as_str());
        let message = output["Message"].as_str().or(output["message"].as_str()).unwrap_or_default();
        return Err(Error::usage(format!("{operation}: {kind}: {message}")));
    }
    Ok(output)
}

fn parse_endpoint(endpoint: &str) -> Result<Uri, Error> {
    let uri = http_client::parse_endpoint(endpoint).map_err(Error::usage)?;
    if uri.path() != "/" || uri.query().is_some() {
        return Err(Error::usage(format!("invalid endpoint `{endpoint}`: remove its path")));
    }
    Ok(uri)
}

fn invalid_response() -> Error {
    Error::Connection(
        "The control plane's response was not understood: check that the endpoint is a control plane"
            .into(),
    )
}

/// Reads DescribeClusters' output.
fn addresses(output: &Value, cluster_id: &str) -> Result<ClusterAddresses, Error> {
    let clusters = output["Clusters"].as_array().ok_or_else(invalid_response)?;
    let cluster = clusters.iter().find(|cluster| cluster["ClusterId"] == cluster_id);
    let cluster =
        cluster.ok_or_else(|| Error::usage(format!("There is no cluster {cluster_id}")))?;
    let hsms = cluster["Hsms"].as_array().map(Vec::as_slice).unwrap_or_default();
    let servers: Vec<ServerAddress> = hsms
        .iter()
        .filter(|hsm| !matches!(hsm["State"].as_str(), Some("DELETED" | "DELETE_IN_PROGRESS")))
        .filter_map(|hsm| hsm["EniIp"].as_str().or(hsm["EniIpV6"].as_str()))
        .filter_map(|address| address.parse::<IpAddr>().ok())
        .map(|address| ServerAddress::new(address.to_string(), strongroom_wire::PORT_CLIENTS))
        .collect();
    if servers.is_empty() {
        return Err(Error::usage(format!("Cluster {cluster_id} has no HSMs")));
    }
    Ok(ClusterAddresses { servers, certified_id: certified_id(cluster, cluster_id) })
}

/// The id in the cluster's certificate, if that differs from its own.
fn certified_id(cluster: &Value, cluster_id: &str) -> Option<String> {
    let certificate = cluster["Certificates"]["ClusterCertificate"].as_str();
    let der = certificate.and_then(|pem| strongroom_files::pem::certificate(pem.as_bytes()).ok());
    let certificate = der.and_then(|der| Certificate::from_der(&der).ok());
    let certificate = certificate.filter(|found| !found.has_common_name(cluster_id))?;
    certificate.common_name().map(str::to_owned)
}

#[cfg(test)]
mod tests {
    use std::io::{Read as _, Write as _};
    use std::net::TcpListener;
    use std::thread;

    use strongroom_aws::sigv4;

    use super::*;

    const BODY: &str = r#"{"Clusters": [{"ClusterId": "cluster-2", "State": "ACTIVE", "Hsms": [
        {"EniIp": "127.0.1.10", "State": "ACTIVE"}, {"EniIp": "127.0.2.10", "State": "DELETED"},
        {"EniIpV6": "fd00::1", "State": "ACTIVE"}, {"EniIp": "nonsense"}]}]}"#;
    /// The first byte of a TLS handshake.
    const HANDSHAKE: u8 = 22;

    /// Calls a loopback server that sends `response`. Returns the HSMs, and the bytes that the server got.
    fn exchange(scheme: &str, response: Vec<u8>) -> (Result<Vec<ServerAddress>, String>, Vec<u8>) {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let endpoint = &format!("{scheme}://{}", listener.local_addr().unwrap());
        let server = thread::spawn(move || {
            let (mut socket, _) = listener.accept().unwrap();
            let (mut request, mut buffer) = (Vec::new(), [0; 4096]);
            while !request.ends_with(b"{}") && request.first() != Some(&HANDSHAKE) {
                let length = socket.read(&mut buffer).unwrap();
                assert!(length > 0, "the request ended early");
                request.extend(&buffer[..length]);
            }
            let _ = socket.write_all(&response);
            request
        });
        let (region, access_key_id, secret_access_key) = ("sr-west-1", "AKID", "the-secret");
        let control = ControlPlane { endpoint, region, access_key_id, secret_access_key };
        let output = control.call("DescribeClusters", &json!({}));
        let found = output.and_then(|it| addresses(&it, "cluster-2").map_err(|e| e.to_string()));
        (found.map(|found| found.servers), server.join().unwrap())
    }

    fn servers(head: &str, body: &str) -> Result<Vec<ServerAddress>, String> {
        exchange("http", format!("HTTP/1.1 {head}\r\n\r\n{body}").into()).0
    }

    #[test]
    fn addresses_of_existing_hsms_are_read() {
        let wanted = [ServerAddress::new("127.0.1.10", 2223), ServerAddress::new("fd00::1", 2223)];
        assert_eq!(servers("200 OK\r\ncontent-type: x", BODY).unwrap(), wanted);
        let (one, two) = BODY.split_at(40);
        let chunks =
            format!("{:x}\r\n{one}\r\n{:x};x=y\r\n{two}\r\n0\r\n\r\n", one.len(), two.len());
        assert_eq!(servers("200 OK\r\nTransfer-Encoding: chunked", &chunks).unwrap(), wanted);
    }

    #[test]
    fn request_passes_the_verifier() {
        let request = String::from_utf8(exchange("http", Vec::new()).1).unwrap();
        assert!(request.starts_with("POST / HTTP/1.1\r\n") && !request.contains("the-secret"));
        let headers = request.lines().filter_map(|line| line.split_once(": "));
        let headers: Vec<_> = headers.map(|(name, value)| (name, value.as_bytes())).collect();
        let request =
            sigv4::Request { method: "POST", path: "/", query: "", headers: &headers, body: b"{}" };
        assert_eq!(request.text("x-amz-target"), Some("BaldrApiService.DescribeClusters"));
        let (secret, now) = (SecretAccessKey::of("the-secret"), calendar::now());
        let key = sigv4::verify(&request, "sr-west-1", "cloudhsm", now, |_| Some(&secret));
        assert_eq!(key, Ok("AKID".to_owned()));
    }

    #[test]
    fn https_endpoint_gets_tls_and_no_plain_fallback() {
        let (servers, request) = exchange("https", format!("HTTP/1.1 200 OK\r\n\r\n{BODY}").into());
        assert_eq!(request[0], HANDSHAKE);
        assert!(servers.is_err());
    }

    #[test]
    fn service_errors_are_reported_and_invalid_responses_refused() {
        let output = servers(
            "400 Bad Request",
            r#"{"__type": "CloudHsmResourceNotFoundException", "Message": "no such cluster"}"#,
        );
        assert_eq!(
            output.unwrap_err(),
            "DescribeClusters: CloudHsmResourceNotFoundException: no such cluster"
        );
        assert_eq!(
            servers("200 OK", r#"{"Clusters": []}"#).unwrap_err(),
            "There is no cluster cluster-2"
        );
        for body in ["no JSON", "{}"] {
            assert!(servers("200 OK", body).unwrap_err().contains("not understood"), "{body}");
        }
        assert!(servers("200 OK\r\ntransfer-encoding: chunked", "5\r\nab").is_err());
        assert!(exchange("http", b"HTTP/1.1 200 OK".into()).0.is_err());
    }

    #[test]
    fn oversized_response_is_refused() {
        let padded = BODY.to_owned() + &" ".repeat(RESPONSE_BYTES_MAX as usize);
        assert!(servers("200 OK", &padded).unwrap_err().contains("limit"));
    }

    #[test]
    fn endpoint_is_a_url_without_a_path() {
        for good in ["http://127.0.0.1:8550/", "https://control.example", "http://[::1]:8550"] {
            assert!(parse_endpoint(good).is_ok(), "{good}");
        }
        for bad in ["ftp://a", "127.0.0.1", "http:///", "http://a/b", "http://a?b"] {
            assert!(parse_endpoint(bad).is_err(), "{bad}");
        }
    }
}
