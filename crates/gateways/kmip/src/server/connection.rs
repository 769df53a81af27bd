//! One client's connection: the handshake, then message after message.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use rustix::net::sockopt;
use strongroom_aws::http::{BlockingPool, READ_TIMEOUT, linger, stopped};
use strongroom_gateway::lock;
use strongroom_pki::Certificate;
use strongroom_wire::limits::KMIP_CLIENT_CONNECTIONS_MAX;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;

use super::{Gateway, RemoteClient};
use crate::batch::{self, OperationRequest, REQUEST_BYTES_MAX};
use crate::clients::fingerprint;
use crate::error::{Error, Result, ResultReason, bail, quoted};
use crate::protocol::{tag, ttlv};

/// How often an idle connection is checked. One that is not known to be a client's gets [`READ_TIMEOUT`] instead.
const IDLE_CHECK_INTERVAL: Duration = Duration::from_secs(3600);
/// A client with more connections may be leaking them, so it loses the idle ones.
const IDLE_CONNECTIONS_PER_CLIENT_MAX: usize = 32;
const KEEPALIVE_IDLE: Duration = Duration::from_secs(60);
/// A longer message is read only after the certificate was looked up. A shorter one's operation does that anyway.
const UNAUTHENTICATED_BYTES_MAX: usize = 4096;

#[derive(Clone)]
pub(super) struct ConnectionHandler {
    pub(super) gateway: Arc<Gateway>,
    pub(super) tls: TlsAcceptor,
    pub(super) threads: Arc<BlockingPool>,
    pub(super) stop: watch::Receiver<bool>,
}

impl ConnectionHandler {
    pub(super) async fn serve(self, stream: TcpStream, address: SocketAddr) {
        let Some(slot) = self.gateway.monitor.connections.open(address.ip()) else { return };
        let Some(mut stream) = self.handshake(stream, address).await else { return };
        let Some([certificate, ..]) = stream.get_ref().1.peer_certificates() else { return };
        let remote = Arc::new(RemoteClient {
            address,
            fingerprint: fingerprint(certificate),
            common_name: Certificate::from_der(certificate)
                .map(|it| quoted(it.common_name().unwrap_or_default()))
                .unwrap_or_default(),
            is_known: AtomicBool::new(false),
            slot,
            is_over_share: AtomicBool::new(false),
        });
        let slot = ConnectionSlot::take(&self.gateway, &remote.fingerprint);
        let report = |error: &Error| self.gateway.refusals.request_failed(&remote, error);
        let mut stop = self.stop.clone();
        loop {
            let message = tokio::select! {
                message = self.read_message(&mut stream, &remote) => message,
                () = stopped(&mut stop) => None,
            };
            let (response, goes_on) = match message {
                None => break,
                Some(Err(error)) => {
                    report(&error);
                    (batch::refusal(&error), false)
                }
                Some(Ok(content)) if slot.is_over_limit => {
                    let refuse = |_: &OperationRequest<'_>| {
                        bail!(
                            GeneralFailure,
                            "this client has {KMIP_CLIENT_CONNECTIONS_MAX} connections open: close some"
                        )
                    };
                    (batch::answer(&content, report, refuse), false)
                }
                Some(Ok(content)) => {
                    let (gateway, remote) = (Arc::clone(&self.gateway), Arc::clone(&remote));
                    let answered =
                        self.threads.blocking(move || answer(&gateway, &remote, &content)).await;
                    answered.unwrap_or_else(|| (batch::refusal(&panicked()), false))
                }
            };
            let written = timeout(READ_TIMEOUT, async {
                stream.write_all(&response).await.and(stream.flush().await)
            })
            .await;
            if !matches!(written, Ok(Ok(()))) {
                return;
            }
            if !goes_on || remote.is_over_share.load(Ordering::Relaxed) {
                break;
            }
        }
        drop(slot);
        let _ = timeout(READ_TIMEOUT, stream.shutdown()).await;
        // A gateway that stops has dropped the sender.
        if self.stop.has_changed().is_ok() {
            linger(stream).await;
        }
    }

    async fn handshake(
        &self,
        stream: TcpStream,
        address: SocketAddr,
    ) -> Option<TlsStream<TcpStream>> {
        // Probes find a peer that has vanished, and keep firewalls from dropping an idle connection.
        let _ = sockopt::set_socket_keepalive(&stream, true)
            .and(sockopt::set_tcp_keepidle(&stream, KEEPALIVE_IDLE));
        // A load balancer's health check sends nothing, and is no refused client.
        let mut has_begun = false;
        let accepted = timeout(READ_TIMEOUT, async {
            has_begun = stream.peek(&mut [0]).await? > 0;
            self.tls.accept(stream).await
        });
        let accepted = accepted.await.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()));
        if has_begun && let Err(error) = &accepted {
            self.gateway.refusals.handshake_failed(address, error);
        }
        accepted.ok()
    }

    /// The content of the next Request Message; `None` if the connection has ended or timed out.
    async fn read_message(
        &self,
        stream: &mut (impl AsyncRead + Unpin),
        remote: &Arc<RemoteClient>,
    ) -> Option<Result<Vec<u8>>> {
        let is_known = || remote.is_known.load(Ordering::Relaxed);
        let mut header = [0; ttlv::HEADER_BYTES];
        let mut read = std::pin::pin!(stream.read_exact(&mut header));
        loop {
            match timeout(if is_known() { IDLE_CHECK_INTERVAL } else { READ_TIMEOUT }, &mut read)
                .await
            {
                Ok(Ok(_)) => break,
                Err(_) if self.may_stay_idle(remote).await => {}
                _ => return None,
            }
        }
        let invalid = |message| Some(Err(Error::new(ResultReason::InvalidMessage, message)));
        let (tag::REQUEST_MESSAGE, 1, length) = ttlv::header(header) else {
            return invalid("this port takes only Request Messages in binary TTLV");
        };
        if length > REQUEST_BYTES_MAX {
            return invalid("the message is larger than 1 MiB");
        }
        if length > UNAUTHENTICATED_BYTES_MAX
            && !is_known()
            && let Err(error) = self.authenticate(remote).await
        {
            return Some(Err(error));
        }
        // It grows with what arrives, not with what the header claims.
        let mut content = Vec::with_capacity(length.min(4096));
        timeout(READ_TIMEOUT, stream.take(length as u64).read_to_end(&mut content))
            .await
            .ok()?
            .ok()?;
        (content.len() == length).then_some(Ok(content))
    }

    /// Percona's MySQL keeps one connection, and does not repeat a call that finds it closed.
    async fn may_stay_idle(&self, remote: &Arc<RemoteClient>) -> bool {
        let count = lock(&self.gateway.connections).get(&remote.fingerprint).copied();
        if count > Some(IDLE_CONNECTIONS_PER_CLIENT_MAX) {
            return false;
        }
        match self.authenticate(remote).await {
            Err(error) if error.reason == ResultReason::AuthenticationNotSuccessful => {
                self.gateway.refusals.request_failed(remote, &error);
                false
            }
            // An outage of the cluster ends no client's connection.
            _ => remote.is_known.load(Ordering::Relaxed),
        }
    }

    async fn authenticate(&self, remote: &Arc<RemoteClient>) -> Result<()> {
        let (gateway, remote) = (Arc::clone(&self.gateway), Arc::clone(remote));
        let result = self.threads.blocking(move || gateway.authenticate(&remote)).await;
        result.unwrap_or_else(|| Err(panicked()))
    }
}

/// The response, and whether the connection may stay open: only a known client's does.
fn answer(gateway: &Gateway, remote: &RemoteClient, content: &[u8]) -> (Vec<u8>, bool) {
    let mut is_client = None;
    let report = |error: &Error| gateway.refusals.request_failed(remote, error);
    let response = batch::answer(content, report, |request| {
        let result = gateway.run(remote, request);
        is_client = Some(
            !matches!(&result, Err(error) if error.reason == ResultReason::AuthenticationNotSuccessful),
        );
        result
    });
    (
        response,
        is_client.unwrap_or_else(|| {
            remote.is_known.load(Ordering::Relaxed) || gateway.authenticate(remote).is_ok()
        }),
    )
}

fn panicked() -> Error {
    Error::internal("internal error: see the gateway's log")
}

/// Counts one connection of a certificate while it lives.
struct ConnectionSlot {
    gateway: Arc<Gateway>,
    fingerprint: String,
    is_over_limit: bool,
}

impl ConnectionSlot {
    fn take(gateway: &Arc<Gateway>, fingerprint: &str) -> Self {
        let count = *lock(&gateway.connections)
            .entry(fingerprint.to_owned())
            .and_modify(|count| *count += 1)
            .or_insert(1);
        Self {
            gateway: Arc::clone(gateway),
            fingerprint: fingerprint.to_owned(),
            is_over_limit: count > KMIP_CLIENT_CONNECTIONS_MAX,
        }
    }
}

impl Drop for ConnectionSlot {
    fn drop(&mut self) {
        let mut connections = lock(&self.gateway.connections);
        match connections.get_mut(&self.fingerprint) {
            Some(count) if *count > 1 => *count -= 1,
            _ => drop(connections.remove(&self.fingerprint)),
        }
    }
}
