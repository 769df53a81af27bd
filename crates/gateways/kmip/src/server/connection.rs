//! One client's connection: the handshake, then message after message.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use strongroom_aws::http::{BlockingPool, READ_TIMEOUT, handshake, linger, stopped};
use strongroom_gateway::lock;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;

use super::{Gateway, RemoteClient};
use crate::batch::{self, OperationRequest, REQUEST_BYTES_MAX};
use crate::clients::fingerprint;
use crate::error::{Error, Result, ResultReason, bail};
use crate::protocol::{tag, ttlv};

/// A connection that has not shown itself to be a client's gets [`READ_TIMEOUT`] instead.
const IDLE_TIMEOUT: Duration = Duration::from_secs(3600);
const CONNECTIONS_PER_CLIENT_MAX: usize = 256;

#[derive(Clone)]
pub(super) struct ConnectionHandler {
    pub(super) gateway: Arc<Gateway>,
    pub(super) tls: TlsAcceptor,
    pub(super) threads: Arc<BlockingPool>,
    pub(super) stop: watch::Receiver<bool>,
}

impl ConnectionHandler {
    pub(super) async fn serve(mut self, stream: TcpStream, address: SocketAddr) {
        let Some(mut stream) = handshake(&self.tls, stream, address).await else { return };
        let Some([certificate, ..]) = stream.get_ref().1.peer_certificates() else { return };
        let remote = Arc::new(RemoteClient { address, fingerprint: fingerprint(certificate) });
        let slot = ConnectionSlot::take(&self.gateway, &remote.fingerprint);
        let mut is_client = false;
        loop {
            let message = tokio::select! {
                message = read_message(&mut stream, if is_client { IDLE_TIMEOUT } else { READ_TIMEOUT }) => message,
                () = stopped(&mut self.stop) => None,
            };
            let (response, goes_on) = match message {
                None => break,
                Some(Err(error)) => (batch::refusal(&error), false),
                Some(Ok(content)) if slot.is_over_limit => {
                    let refuse = |_: &OperationRequest<'_>| {
                        bail!(
                            GeneralFailure,
                            "this client has {CONNECTIONS_PER_CLIENT_MAX} connections open: close some"
                        )
                    };
                    (batch::answer(&content, refuse), false)
                }
                Some(Ok(content)) => {
                    let (gateway, remote) = (Arc::clone(&self.gateway), Arc::clone(&remote));
                    let answered = self
                        .threads
                        .blocking(move || answer(&gateway, &remote, &content, is_client))
                        .await;
                    answered.unwrap_or_else(|| {
                        (
                            batch::refusal(&Error::internal(
                                "internal error: see the gateway's log",
                            )),
                            false,
                        )
                    })
                }
            };
            let written = timeout(READ_TIMEOUT, async {
                stream.write_all(&response).await.and(stream.flush().await)
            })
            .await;
            if !matches!(written, Ok(Ok(()))) {
                return;
            }
            if !goes_on {
                break;
            }
            is_client = true;
        }
        drop(slot);
        let _ = timeout(READ_TIMEOUT, stream.shutdown()).await;
        // A gateway that stops has dropped the sender.
        if self.stop.has_changed().is_ok() {
            linger(stream).await;
        }
    }
}

/// The response, and whether the connection may stay open: only a known client's does.
fn answer(
    gateway: &Gateway,
    remote: &RemoteClient,
    content: &[u8],
    was_client: bool,
) -> (Vec<u8>, bool) {
    let mut is_client = None;
    let response = batch::answer(content, |request| {
        let result = gateway.run(remote, request);
        is_client = Some(
            !matches!(&result, Err(error) if error.reason == ResultReason::AuthenticationNotSuccessful),
        );
        result
    });
    (response, is_client.unwrap_or_else(|| was_client || gateway.knows(remote)))
}

/// The content of the next Request Message; `None` if the connection has ended or timed out.
async fn read_message(
    stream: &mut (impl AsyncRead + Unpin),
    idle: Duration,
) -> Option<Result<Vec<u8>>> {
    let mut header = [0; ttlv::HEADER_BYTES];
    timeout(idle, stream.read_exact(&mut header)).await.ok()?.ok()?;
    let invalid = |message| Some(Err(Error::new(ResultReason::InvalidMessage, message)));
    let (tag::REQUEST_MESSAGE, 1, length) = ttlv::header(header) else {
        return invalid("this port takes only Request Messages in binary TTLV");
    };
    if length > REQUEST_BYTES_MAX {
        return invalid("the message is larger than 1 MiB");
    }
    // It grows with what arrives, not with what the header claims.
    let mut content = Vec::with_capacity(length.min(4096));
    timeout(READ_TIMEOUT, stream.take(length as u64).read_to_end(&mut content)).await.ok()?.ok()?;
    (content.len() == length).then_some(Ok(content))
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
            is_over_limit: count > CONNECTIONS_PER_CLIENT_MAX,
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
