//! An HTTP/1.1 server with a limit on connections, sizes and waits.

mod threads;

use std::convert::Infallible;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use http_body_util::{BodyExt, LengthLimitError, Limited};
use hyper::body::{Body, Bytes, Incoming};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{HeaderMap, Request, Response};
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Semaphore, watch};
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;

use crate::error::{ApiError, ErrorCode};
pub use threads::BlockingPool;

/// The longest wait for a handshake, for a request's headers, and for its body.
pub const READ_TIMEOUT: Duration = Duration::from_secs(20);
/// The first line and the headers.
const HEAD_BYTES_MAX: usize = 32 * 1024;
/// How long answers under way may take after the signal to stop.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a caller may go on sending a request that was refused.
const LINGER: Duration = Duration::from_secs(2);
/// How much of such a request is read and thrown away.
const LINGER_BYTES_MAX: u64 = 16 * 1024 * 1024;

/// One listening port.
pub struct HttpServer {
    /// The bound socket.
    pub listener: TcpListener,
    /// `None` for plain HTTP.
    pub tls: Option<TlsAcceptor>,
    /// Further connections wait to be accepted.
    pub connections_max: u32,
    /// For a handler that calls [`BlockingPool::blocking`].
    pub threads: Option<Arc<BlockingPool>>,
}

impl HttpServer {
    /// Answers requests by `handle`, until `stop` is true or its sender is dropped.
    pub async fn serve<H, F, B>(self, handle: H, stop: watch::Receiver<bool>)
    where
        H: Fn(Request<Incoming>, SocketAddr) -> F + Clone + Send + Sync + 'static,
        F: Future<Output = Response<B>> + Send + 'static,
        B: Body<Data = Bytes, Error = Infallible> + Send + 'static,
    {
        self.serve_admitted(move |_| Some(handle.clone()), stop).await;
    }

    /// The same with a handler for each connection. A connection for which `admit` has none is closed.
    pub async fn serve_admitted<A, H, F, B>(self, admit: A, stop: watch::Receiver<bool>)
    where
        A: Fn(SocketAddr) -> Option<H> + Clone + Send + 'static,
        H: Fn(Request<Incoming>, SocketAddr) -> F + Send + Sync + 'static,
        F: Future<Output = Response<B>> + Send + 'static,
        B: Body<Data = Bytes, Error = Infallible> + Send + 'static,
    {
        let (tls, its_stop) = (self.tls.clone(), stop.clone());
        let serve = move |stream, from| {
            let (handle, stop, tls) = (admit(from), its_stop.clone(), tls.clone());
            async move {
                let Some(handle) = handle else { return };
                let handle = move |request| handle(request, from);
                match tls {
                    None => connection(stream, handle, stop).await,
                    Some(tls) => {
                        if let Some(stream) = handshake(&tls, stream, from).await {
                            connection(stream, handle, stop).await;
                        }
                    }
                }
            }
        };
        self.accept(serve, stop).await;
    }

    /// The same for another protocol: `serve` gets each connection, and does its TLS handshake.
    pub async fn accept<S, F>(self, serve: S, mut stop: watch::Receiver<bool>)
    where
        S: Fn(TcpStream, SocketAddr) -> F + Clone + Send + 'static,
        F: Future<Output = ()> + Send + 'static,
    {
        let permits = Arc::new(Semaphore::new(self.connections_max as usize));
        loop {
            let Ok(place) = Arc::clone(&permits).acquire_owned().await else { return };
            let accepted = tokio::select! {
                accepted = self.listener.accept() => accepted,
                () = stopped(&mut stop) => break,
            };
            let (stream, from) = match accepted {
                Ok(accepted) => accepted,
                Err(e) => {
                    tracing::warn!("accepting a connection failed: {e}");
                    // If descriptors ran out, other connections have to close first.
                    tokio::time::sleep(Duration::from_millis(50)).await;
                    continue;
                }
            };
            let _ = stream.set_nodelay(true);
            let serve = serve.clone();
            let serve = move |stream| async move {
                serve(stream, from).await;
                drop(place);
            };
            match &self.threads {
                Some(threads) => threads.spawn(stream, serve, stop.clone()),
                None => drop(tokio::spawn(serve(stream))),
            }
        }
        let _ = timeout(SHUTDOWN_TIMEOUT, permits.acquire_many(self.connections_max)).await;
    }
}

/// A TLS handshake within the time limit.
pub async fn handshake(
    tls: &TlsAcceptor,
    stream: TcpStream,
    from: SocketAddr,
) -> Option<TlsStream<TcpStream>> {
    let accepted = timeout(READ_TIMEOUT, tls.accept(stream)).await.ok()?;
    accepted.inspect_err(|e| tracing::debug!(%from, "a TLS handshake failed: {e}")).ok()
}

/// Reads what a caller still sends. Closing with unread data resets the connection: a caller who sends too much would never see the refusal.
pub async fn linger(stream: impl AsyncRead + Unpin) {
    let mut stream = stream.take(LINGER_BYTES_MAX);
    let mut unread = vec![0; HEAD_BYTES_MAX];
    let _ =
        timeout(LINGER, async { while matches!(stream.read(&mut unread).await, Ok(1..)) {} }).await;
}

/// Waits until it is time to stop.
pub async fn stopped(stop: &mut watch::Receiver<bool>) {
    // A dropped sender also means stop.
    let _ = stop.wait_for(|stop| *stop).await;
}

async fn connection<F, B>(
    mut stream: impl AsyncRead + AsyncWrite + Unpin,
    handle: impl Fn(Request<Incoming>) -> F,
    mut stop: watch::Receiver<bool>,
) where
    F: Future<Output = Response<B>>,
    B: Body<Data = Bytes, Error = Infallible> + 'static,
{
    let service = service_fn(move |request| {
        let response = handle(request);
        async move { Ok::<_, Infallible>(response.await) }
    });
    let mut builder = http1::Builder::new();
    // A client that has sent its request and closed its half still gets its answer.
    builder.half_close(true);
    builder.timer(TokioTimer::new()).header_read_timeout(READ_TIMEOUT).max_buf_size(HEAD_BYTES_MAX);
    let ended = {
        let mut connection =
            std::pin::pin!(builder.serve_connection(TokioIo::new(&mut stream), service));
        tokio::select! {
            ended = connection.as_mut() => ended,
            () = stopped(&mut stop) => {
                connection.as_mut().graceful_shutdown();
                let _ = connection.await;
                return;
            }
        }
    };
    if let Err(e) = ended {
        return tracing::debug!("a connection failed: {e}");
    }
    linger(stream).await;
}

/// A request's headers, as signatures cover them.
#[must_use]
pub fn headers(headers: &HeaderMap) -> Vec<(&str, &[u8])> {
    headers.iter().map(|(name, value)| (name.as_str(), value.as_bytes())).collect()
}

/// Reads a whole body.
///
/// # Errors
/// If it is too large, too slow or cut off. The answer must then close the connection.
pub async fn read_body(body: Incoming, bytes_max: usize) -> Result<Vec<u8>, ApiError> {
    let too_large =
        || ApiError::new(ErrorCode::RequestEntityTooLarge, "Request size limit exceeded.");
    if body.size_hint().lower() > bytes_max as u64 {
        return Err(too_large());
    }
    match timeout(READ_TIMEOUT, Limited::new(body, bytes_max).collect()).await {
        Ok(Ok(collected)) => Ok(collected.to_bytes().to_vec()),
        Ok(Err(e)) if e.is::<LengthLimitError>() => Err(too_large()),
        Ok(Err(_)) => {
            Err(ApiError::new(ErrorCode::MalformedHttpRequest, "The request body is truncated."))
        }
        Err(_) => {
            Err(ApiError::new(ErrorCode::RequestTimeout, "Timed out reading the request body."))
        }
    }
}
