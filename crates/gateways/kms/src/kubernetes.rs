//! Kubernetes' KMS v2 plugin: three unary gRPC calls on a UNIX socket.
//!
//! The socket's mode is the authentication. The plugin calls as `role/kubernetes`, with an encryption context of its
//! own, so it opens no other ciphertext of the account.

use std::convert::Infallible;
use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::{FileTypeExt as _, MetadataExt as _, PermissionsExt as _};
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use http_body_util::{BodyExt as _, Full};
use hyper::body::{Body, Bytes, Incoming};
use hyper::header::{CONTENT_TYPE, HeaderValue};
use hyper::server::conn::http2;
use hyper::service::service_fn;
use hyper::{HeaderMap, Request, Response};
use hyper_util::rt::{TokioExecutor, TokioIo};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use prost::Message;
use strongroom_aws::document::{Document, DocumentBuilder};
use strongroom_aws::error::shown;
use strongroom_aws::http::{read_body, stopped};
use tokio::sync::watch;

use crate::cluster::RecordSource;
use crate::credential::UserRights;
use crate::error::{
    self, ApiError, DEPENDENCY_TIMEOUT, Error, ErrorCode, INTERNAL, INVALID_CIPHERTEXT, Result,
    bail,
};
use crate::events::RequestEvent;
use crate::key::{ALIASES, Alias};
use crate::operations::encryption::AuthorizedCipher;
use crate::request_context::{Caller, RequestContext};
use crate::server::Gateway;

/// The principal as which the plugin calls.
pub(crate) const ROLE: &str = "role/kubernetes";
const BODY_BYTES_MAX: usize = 64 * 1024;
/// Kubernetes takes ciphertexts of up to 1 KiB.
const PLAINTEXT_BYTES_MAX: usize = 512;
/// What is percent-encoded in a `grpc-message`.
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'-')
    .remove(b'.')
    .remove(b'_')
    .remove(b'~')
    .remove(b' ')
    .remove(b':')
    .remove(b'/');

/// EncryptRequest, DecryptRequest and DecryptResponse; with the key's id for the `uid`, EncryptResponse too.
#[derive(PartialEq, Message)]
#[prost(skip_debug)]
pub(crate) struct Payload {
    #[prost(bytes = "vec", tag = "1")]
    data: Vec<u8>,
    #[prost(string, tag = "2")]
    id: String,
}

#[derive(PartialEq, Message)]
struct StatusResponse {
    #[prost(string, tag = "1")]
    version: String,
    #[prost(string, tag = "2")]
    healthz: String,
    #[prost(string, tag = "3")]
    key_id: String,
}

/// Checks that the key encrypts, and takes the socket. A killed plugin leaves its socket behind.
pub(crate) fn bind(
    gateway: &Gateway,
    path: &Path,
    key: &str,
) -> std::result::Result<UnixListener, Error> {
    status(gateway, key)
        .map_err(|e| Error(format!("cannot use the KMS key for Kubernetes: {}", e.message)))?;
    let bind = || {
        let is_socket = fs::symlink_metadata(path).is_ok_and(|it| it.file_type().is_socket());
        if is_socket
            && UnixStream::connect(path)
                .is_err_and(|e| e.kind() == io::ErrorKind::ConnectionRefused)
        {
            fs::remove_file(path)?;
        }
        let listener = UnixListener::bind(path)?;
        fs::set_permissions(path, Permissions::from_mode(0o600)).map(|()| listener)
    };
    bind().map_err(|e| Error(format!("can't listen on {}: {e}", path.display())))
}

pub(crate) async fn serve(
    gateway: Arc<Gateway>,
    listener: tokio::net::UnixListener,
    key: Arc<str>,
    mut stop: watch::Receiver<bool>,
) {
    let owner = listener
        .local_addr()
        .ok()
        .and_then(|address| Some(fs::metadata(address.as_pathname()?).ok()?.uid()));
    loop {
        let accepted = tokio::select! {
            accepted = listener.accept() => accepted,
            () = stopped(&mut stop) => return,
        };
        // Another user may have connected before the socket had its mode.
        let is_allowed = |uid| uid == 0 || Some(uid) == owner;
        match accepted {
            Ok((stream, _)) if stream.peer_cred().is_ok_and(|peer| is_allowed(peer.uid())) => {
                let (gateway, key) = (Arc::clone(&gateway), Arc::clone(&key));
                let service = service_fn(move |request| {
                    handle(Arc::clone(&gateway), Arc::clone(&key), request)
                });
                tokio::spawn(
                    http2::Builder::new(TokioExecutor::new())
                        .serve_connection(TokioIo::new(stream), service),
                );
            }
            _ => tokio::time::sleep(Duration::from_millis(50)).await,
        }
    }
}

/// One gRPC call: a message behind a flag and a length, and the status in the trailers.
async fn handle(
    gateway: Arc<Gateway>,
    key: Arc<str>,
    request: Request<Incoming>,
) -> std::result::Result<Response<impl Body<Data = Bytes, Error = Infallible>>, Infallible> {
    let (head, body) = request.into_parts();
    let body = read_body(body, BODY_BYTES_MAX).await;
    let answered =
        tokio::task::spawn_blocking(move || answer(&gateway, &key, head.uri.path(), &body?)).await;
    let mut trailers = HeaderMap::new();
    let (status, body) = match answered.map_err(error::internal).flatten() {
        Ok(message) => (0, frame(&message)),
        Err(error) => {
            if let Ok(message) = utf8_percent_encode(&error.message, ESCAPED).to_string().parse() {
                trailers.insert("grpc-message", message);
            }
            (grpc_status(error.code), Vec::new())
        }
    };
    trailers.insert("grpc-status", status.into());
    let mut response =
        Response::new(Full::from(body).with_trailers(std::future::ready(Some(Ok(trailers)))));
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/grpc"));
    Ok(response)
}

/// A message behind gRPC's flag for "uncompressed" and its length.
pub(crate) fn frame(message: &[u8]) -> Vec<u8> {
    [&[0], &(message.len() as u32).to_be_bytes()[..], message].concat()
}

pub(crate) fn unframe(body: &[u8]) -> Option<Payload> {
    let (&[0, a, b, c, d], message) = body.split_first_chunk()? else { return None };
    Payload::decode(message)
        .ok()
        .filter(|_| u32::from_be_bytes([a, b, c, d]) as usize == message.len())
}

fn answer(gateway: &Gateway, key: &str, path: &str, body: &[u8]) -> Result<Vec<u8>> {
    let request = unframe(body)
        .ok_or_else(|| ApiError::invalid("The request is not one uncompressed gRPC message."))?;
    let mut event = RequestEvent { id: shown(&request.id), ..RequestEvent::begin() };
    let result = match path.strip_prefix("/v2.KeyManagementService/") {
        Some("Status") => return Ok(status(gateway, key)?.encode_to_vec()),
        Some("Encrypt") => encrypt(gateway, key, &request.data, &mut event),
        Some("Decrypt") => run(gateway, "Decrypt", None, &mut event, |ctx| {
            let (data, _) =
                AuthorizedCipher::for_ciphertext(ctx, &request.data)?.decrypt(&request.data)?;
            Ok(Payload { data, id: String::new() })
        }),
        _ => bail!(
            ErrorCode::UnknownOperation,
            "This is a KMS v2 plugin: set apiVersion v2 for the provider."
        ),
    };
    let recorded = result
        .as_ref()
        .map(|_| &Document::Null)
        .map_err(|e| (e.code.common().0, e.message.as_str()));
    gateway.record("kubernetes", &event, recorded);
    Ok(result?.encode_to_vec())
}

/// The API server asks once a minute, and can go on encrypting under the former `key_id` for three minutes.
fn status(gateway: &Gateway, key: &str) -> Result<StatusResponse> {
    let key_id = encrypt(gateway, key, b"healthz", &mut RequestEvent::begin())?.id;
    Ok(StatusResponse { version: "v2".to_owned(), healthz: "ok".to_owned(), key_id })
}

/// The key id names the material. For an alias it also has the alias's version, because an id must never come back.
fn encrypt(
    gateway: &Gateway,
    key: &str,
    plaintext: &[u8],
    event: &mut RequestEvent,
) -> Result<Payload> {
    run(gateway, "Encrypt", Some(key), event, |ctx| {
        if !(1..=PLAINTEXT_BYTES_MAX).contains(&plaintext.len()) {
            bail!("The plaintext must be 1 to {PLAINTEXT_BYTES_MAX} bytes long.");
        }
        let cipher = AuthorizedCipher::for_encryption(ctx)?;
        let alias = key.find(ALIASES).map(|start| ctx.account.record_name(&key[start..]));
        let alias = alias.map_or(Ok(None), |name| ctx.attempt.get::<Alias>(&name))?;
        let moved = alias.map(|alias| format!("/{}", alias.version)).unwrap_or_default();
        let id = format!("{}/{}{moved}", cipher.key.arn, cipher.material_id().unwrap_or_default());
        Ok(Payload { data: cipher.encrypt(plaintext)?, id })
    })
}

fn run<T>(
    gateway: &Gateway,
    operation: &'static str,
    key: Option<&str>,
    event: &mut RequestEvent,
    work: impl Fn(&RequestContext<'_>) -> Result<T>,
) -> Result<T> {
    let caller = Caller::new(gateway.account.principal(ROLE), UserRights::Use);
    let context = DocumentBuilder::default().text("kubernetes", "kms-v2").done();
    event.input =
        DocumentBuilder::default().text_if("KeyId", key).with("EncryptionContext", context).done();
    (event.name, event.principal) = (operation, caller.arn.clone().into());
    // An HSM that lags could give an older key id.
    let source = if key.is_some() { RecordSource::Fresh } else { RecordSource::Cached };
    gateway.cluster.run(source, |attempt| {
        attempt.set_caller(event.caller());
        work(&RequestContext::new(attempt, &gateway.account, &caller, event))
    })
}

fn grpc_status(code: ErrorCode) -> u16 {
    const INVALID_ARGUMENT: u16 = 3;
    const PERMISSION_DENIED: u16 = 7;
    const FAILED_PRECONDITION: u16 = 9;
    const UNIMPLEMENTED: u16 = 12;
    const UNAVAILABLE: u16 = 14;
    match code {
        ErrorCode::InvalidRequest | ErrorCode::RequestEntityTooLarge | INVALID_CIPHERTEXT => {
            INVALID_ARGUMENT
        }
        ErrorCode::AccessDenied => PERMISSION_DENIED,
        ErrorCode::UnknownOperation => UNIMPLEMENTED,
        DEPENDENCY_TIMEOUT | INTERNAL => UNAVAILABLE,
        _ => FAILED_PRECONDITION,
    }
}
