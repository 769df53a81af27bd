//! HTTP/1.1: connections in, whole requests of bounded size to the front, answers out.

use std::convert::Infallible;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use http_body_util::{BodyExt, Full, LengthLimitError, Limited};
use hyper::body::{Body, Bytes, Incoming};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Request, Response};
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Semaphore, watch};

use super::{Answer, Arrived, BODY_BYTES_MAX, Front};
use crate::api_error::{ApiError, Code};

/// Connections at a time; more wait to be taken.
const CONNECTIONS_MAX: usize = 256;
/// For the headers of a request, and for its body.
const PATIENCE: Duration = Duration::from_secs(20);
/// The first line and the headers.
const HEAD_BYTES_MAX: usize = 32 * 1024;
/// For answers under way, once the region is told to stop.
const STOP_PATIENCE: Duration = Duration::from_secs(5);

/// Serves until `stop` says so.
pub(crate) async fn serve(
    listener: TcpListener,
    front: Arc<Front>,
    mut stop: watch::Receiver<bool>,
) {
    let places = Arc::new(Semaphore::new(CONNECTIONS_MAX));
    loop {
        let Ok(place) = Arc::clone(&places).acquire_owned().await else { return };
        let accepted = tokio::select! {
            accepted = listener.accept() => accepted,
            () = told(&mut stop) => break,
        };
        match accepted {
            Ok((stream, from)) => {
                let front = Arc::clone(&front);
                let stop = stop.clone();
                tokio::spawn(async move {
                    connection(stream, from, front, stop).await;
                    drop(place);
                });
            }
            Err(e) => {
                tracing::warn!("accepting a connection failed: {e}");
                // Out of descriptors, say: others have to close first.
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
        }
    }
    let all = places.acquire_many(CONNECTIONS_MAX as u32);
    let _ = tokio::time::timeout(STOP_PATIENCE, all).await;
}

/// Waits until it is time to stop.
async fn told(stop: &mut watch::Receiver<bool>) {
    // A dropped sender also means stop.
    let _ = stop.wait_for(|stop| *stop).await;
}

async fn connection(
    stream: TcpStream,
    from: SocketAddr,
    front: Arc<Front>,
    mut stop: watch::Receiver<bool>,
) {
    let _ = stream.set_nodelay(true);
    let service = service_fn(move |request| {
        let front = Arc::clone(&front);
        async move { Ok::<_, Infallible>(handle(request, from, front).await) }
    });
    let mut builder = http1::Builder::new();
    // A client that has said everything and closed its half still gets its answer.
    builder.half_close(true);
    builder.timer(TokioTimer::new()).header_read_timeout(PATIENCE).max_buf_size(HEAD_BYTES_MAX);
    let mut connection = std::pin::pin!(builder.serve_connection(TokioIo::new(stream), service));
    let ended = tokio::select! {
        ended = connection.as_mut() => ended,
        () = told(&mut stop) => {
            connection.as_mut().graceful_shutdown();
            connection.await
        }
    };
    if let Err(e) = ended {
        tracing::debug!(%from, "a connection ends: {e}");
    }
}

async fn handle(
    request: Request<Incoming>,
    from: SocketAddr,
    front: Arc<Front>,
) -> Response<Full<Bytes>> {
    let (parts, body) = request.into_parts();
    let headers = parts.headers.iter();
    let mut arrived = Arrived {
        from: from.ip(),
        method: parts.method.as_str().to_owned(),
        path: parts.uri.path().to_owned(),
        query: parts.uri.query().unwrap_or_default().to_owned(),
        headers: headers
            .map(|(name, value)| (name.as_str().to_owned(), value.as_bytes().to_vec()))
            .collect(),
        body: Vec::new(),
    };
    match read(body).await {
        Ok(body) => arrived.body = body,
        Err(error) => {
            let answer = Answer::refusal(arrived.head().protocol(), error);
            // What else comes is not read, so nothing can follow it on this connection.
            let mut response = response(answer);
            response.headers_mut().insert("connection", "close".parse().expect("a header's value"));
            return response;
        }
    }
    if let Some((status, text)) = front.scrapes.answer(&arrived, (front.clock)()) {
        let response = Response::builder()
            .status(status)
            .header("content-type", "text/plain; version=0.0.4; charset=utf-8");
        return response.body(Full::new(Bytes::from(text))).expect("headers of plain text");
    }
    // The state is on a disk, and waits for it.
    let protocol = arrived.head().protocol();
    let answered = tokio::task::spawn_blocking(move || front.answer(&arrived)).await;
    let bug = |_| {
        let failure =
            ApiError::new(Code::InternalFailure, "The control plane has a bug; its log has more.");
        Answer::refusal(protocol, failure)
    };
    response(answered.unwrap_or_else(bug))
}

/// The whole body, where it is not too large and does not take too long.
async fn read(body: Incoming) -> Result<Vec<u8>, ApiError> {
    let too_large = || ApiError::new(Code::RequestEntityTooLarge, "Request size limit exceeded.");
    if body.size_hint().lower() > BODY_BYTES_MAX as u64 {
        return Err(too_large());
    }
    match tokio::time::timeout(PATIENCE, Limited::new(body, BODY_BYTES_MAX).collect()).await {
        Ok(Ok(collected)) => Ok(collected.to_bytes().to_vec()),
        Ok(Err(e)) if e.is::<LengthLimitError>() => Err(too_large()),
        Ok(Err(_)) => {
            Err(ApiError::new(Code::MalformedHttpRequest, "The request's body ends too early."))
        }
        Err(_) => Err(ApiError::new(Code::RequestTimeout, "The request's body timed out.")),
    }
}

fn response(answer: Answer) -> Response<Full<Bytes>> {
    let mut builder = Response::builder()
        .status(answer.status)
        .header("content-type", answer.protocol.content_type())
        .header("x-amzn-requestid", answer.request_id);
    if let Some(error) = answer.query_error {
        builder = builder.header("x-amzn-query-error", error);
    }
    if answer.protocol == super::Protocol::Cbor {
        builder = builder.header("smithy-protocol", "rpc-v2-cbor");
    }
    builder.body(Full::new(Bytes::from(answer.body))).expect("headers of plain text")
}
