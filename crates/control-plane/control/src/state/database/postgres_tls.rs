//! TLS to a PostgreSQL server, as its client library wants it: a stream over rustls that says which certificate a
//! login is bound to (RFC 5929, `tls-server-end-point`), so that nobody between the two can pass the login on.

use std::convert::Infallible;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use strongroom_pki::Certificate;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio_postgres::Socket;
use tokio_postgres::tls::{ChannelBinding, MakeTlsConnect, TlsConnect, TlsStream};
use tokio_rustls::TlsConnector;

/// Makes connections under one configuration.
#[derive(Clone)]
pub(super) struct TlsConnectorFactory(pub(super) Arc<ClientConfig>);

/// A connector to one server.
pub(super) struct ServerConnector {
    connector: TlsConnector,
    server: String,
}

/// Connected.
pub(super) struct PostgresStream(tokio_rustls::client::TlsStream<Socket>);

impl MakeTlsConnect<Socket> for TlsConnectorFactory {
    type Stream = PostgresStream;
    type TlsConnect = ServerConnector;
    type Error = Infallible;

    fn make_tls_connect(&mut self, server: &str) -> Result<ServerConnector, Infallible> {
        Ok(ServerConnector { connector: Arc::clone(&self.0).into(), server: server.to_owned() })
    }
}

impl TlsConnect<Socket> for ServerConnector {
    type Stream = PostgresStream;
    type Error = io::Error;
    type Future = Pin<Box<dyn Future<Output = io::Result<PostgresStream>> + Send>>;

    fn connect(self, socket: Socket) -> Self::Future {
        Box::pin(async move {
            let server = ServerName::try_from(self.server).map_err(io::Error::other)?;
            Ok(PostgresStream(self.connector.connect(server, socket).await?))
        })
    }
}

impl TlsStream for PostgresStream {
    fn channel_binding(&self) -> ChannelBinding {
        let server = self.0.get_ref().1.peer_certificates().and_then(<[_]>::first);
        server
            .and_then(|server| Certificate::from_der(server).ok()?.end_point())
            .map_or_else(ChannelBinding::none, ChannelBinding::tls_server_end_point)
    }
}

impl AsyncRead for PostgresStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_read(context, buffer)
    }
}

impl AsyncWrite for PostgresStream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_shutdown(context)
    }
}
