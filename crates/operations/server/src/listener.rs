//! Port 2226: accepts connections, and finds out who calls.
//!
//! Before a caller is authenticated, the server parses only TLS and the caller's certificate. The token's proof has a
//! fixed length.

use std::collections::BTreeSet;
use std::io::{self, Read, Write};
use std::net::{IpAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use ipnet::IpNet;
use rustls::{ServerConnection, StreamOwned};
use strongroom_description::ServerInfo;
use strongroom_kit::callers::{Caller, CallerRole};
use strongroom_pki::{Certificate, calendar};
use strongroom_protocols::deadline_stream::DeadlineStream;
use strongroom_protocols::server::{
    ClaimToken, ProverSide, ServerGreeting, ServerReply, ServerRequest, TokenProof,
    channel_binding, read_line, write_line, write_refusal,
};
use strongroom_provisioner::{Error, Result, bail};
use strongroom_wire::refusal::RefusalKind;

use crate::authorization::Peer;
use crate::claim::{ClaimRecord, ClaimState, ClaimedServer, HsmStart};
use crate::requests::{self, FollowUp};
use crate::supervisor::{ServerSupervisor, ShutdownReason};
use crate::{Appliance, lock, relay};

/// Connections that have not sent an authenticated request yet. Strangers can take these, for [`REQUEST_TIMEOUT`] each.
const PENDING_MAX: usize = 256;
/// The time for a caller to authenticate and send its request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// An authenticated caller may be silent for this long.
const IDLE_TIMEOUT: Duration = Duration::from_secs(10 * 60);
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

pub(crate) type CallerStream = StreamOwned<ServerConnection, DeadlineStream>;

/// Serves until the process ends.
pub(crate) fn serve(server: &Arc<ServerSupervisor>, listener: &TcpListener) {
    // Each pending connection holds a clone.
    let pending = Arc::new(());
    loop {
        let (socket, caller) = match listener.accept() {
            Ok((socket, caller)) => (socket, caller.ip().to_canonical()),
            Err(e) => {
                tracing::warn!("cannot accept a connection: {e}");
                thread::sleep(ACCEPT_PAUSE);
                continue;
            }
        };
        if !security_group_allows(server, caller) {
            tracing::info!(%caller, "refused a connection: the cluster's security group does not allow its address");
        } else if Arc::strong_count(&pending) > PENDING_MAX {
            tracing::warn!(%caller, "refused a connection: {PENDING_MAX} others have not authenticated yet");
        } else {
            let (server, pending) = (Arc::clone(server), Arc::clone(&pending));
            let connection = move || {
                if let Err(e) = serve_connection(&server, socket, caller, pending) {
                    tracing::debug!(%caller, "connection closed: {e}");
                }
            };
            if let Err(e) = thread::Builder::new().name("caller".to_owned()).spawn(connection) {
                tracing::warn!("refused a connection: cannot start its thread: {e}");
            }
        }
    }
}

/// While the HSM does not run, the group is unknown, and the owner must be able to see why.
fn security_group_allows(server: &ServerSupervisor, caller: IpAddr) -> bool {
    let Some(sample) = server.sample() else { return true };
    let group = &sample.status.security_group;
    group.is_empty()
        || caller.is_loopback()
        || group
            .iter()
            .any(|network| network.parse::<IpNet>().is_ok_and(|network| network.contains(&caller)))
        || sample.status.members.iter().any(|member| member.address.parse() == Ok(caller))
}

fn serve_connection(
    server: &ServerSupervisor,
    socket: TcpStream,
    caller: IpAddr,
    pending: Arc<()>,
) -> io::Result<()> {
    socket.set_nodelay(true)?;
    let local = socket.local_addr()?.ip().to_canonical();
    let ownership = lock(&server.ownership).clone();
    let tls = match &ownership {
        ClaimState::Unclaimed { tls, .. } => tls,
        ClaimState::Claimed(claimed) => &claimed.tls,
    };
    let mut connection = ServerConnection::new(Arc::clone(tls)).map_err(io::Error::other)?;
    let mut socket = DeadlineStream::new(socket, REQUEST_TIMEOUT);
    while connection.is_handshaking() {
        connection.complete_io(&mut socket)?;
    }
    let stream = StreamOwned::new(connection, socket);
    match ownership {
        ClaimState::Unclaimed { token, .. } => serve_claim(server, &token, stream, (caller, local)),
        ClaimState::Claimed(claimed) => serve_request(server, &claimed, stream, caller, pending),
    }
}

fn serve_claim(
    server: &ServerSupervisor,
    token: &Arc<ClaimToken>,
    mut stream: CallerStream,
    (claimed_from, claimed_on): (IpAddr, IpAddr),
) -> io::Result<()> {
    let appliance = server.settings.appliance.as_ref();
    if let Some(greeting) = appliance.and_then(Appliance::locked_greeting) {
        return write_line(&mut stream, &greeting);
    }
    // An erased appliance must not pass for an empty one before init has made a new volume.
    if server.is_shutting_down() || appliance.is_some_and(|it| !it.is_claimable()) {
        return Ok(());
    }
    let binding = channel_binding(&stream.conn)?;
    if !accept_token(&mut stream, token, &binding)? {
        tracing::warn!(caller = %claimed_from, "refused a claim: the caller's token is wrong");
        return Ok(());
    }
    let take_claim = |request| -> Result {
        let mut ownership = lock(&server.ownership);
        if !matches!(&*ownership, ClaimState::Unclaimed { token: current, .. } if Arc::ptr_eq(current, token))
        {
            return Err(Error::Refusing(
                RefusalKind::Conflict,
                "somebody else has just claimed it".into(),
            ));
        }
        let claim = match (request, appliance) {
            (request, Some(appliance)) => appliance.accept_claim(request)?,
            (ServerRequest::Claim(claim), None) => claim,
            _ => bail!("it has no owner yet"),
        };
        let message =
            format!("claimed as {} of {}, named {}", claim.hsm_id, claim.cluster_id, claim.name);
        let record = ClaimRecord {
            claim,
            claimed_on,
            claimed_from,
            start: HsmStart::NotYet,
            ownership: Vec::new(),
            resolved_names: BTreeSet::new(),
        };
        *ownership = ClaimState::save(&server.settings.dir, record)?;
        appliance.inspect(|it| it.note_claim());
        tracing::info!(caller = %claimed_from, "{message}");
        Ok(())
    };
    let taken = take_claim(match appliance {
        Some(appliance) => appliance.attest_and_read_request(&mut stream, &binding)?,
        None => read_line(&mut stream)?,
    });
    stream.sock.restart_timer();
    match taken {
        Ok(()) if appliance.is_some() => {
            // Its settings count from its next start.
            server.begin_shutdown();
            let replied = write_line(&mut stream, &ServerReply::Info(ServerInfo::default()));
            server.shut_down(ShutdownReason::Restart);
            replied
        }
        Ok(()) => {
            let info = ServerInfo { unwritable: server.unwritable(), ..ServerInfo::default() };
            write_line(&mut stream, &ServerReply::Info(info))
        }
        Err(error) => refuse(&mut stream, &error),
    }
}

pub(crate) fn refuse(stream: &mut impl Write, error: &Error) -> io::Result<()> {
    write_refusal(stream, &ServerReply::Refused(error.to_string()), error.refusal_kind())
}

/// An unclaimed server's authentication. It proves the token only to a caller that has proved it.
fn accept_token(
    stream: &mut (impl Read + Write),
    token: &ClaimToken,
    binding: &[u8; 32],
) -> io::Result<bool> {
    write_line(stream, &ServerGreeting::Unclaimed)?;
    let mut proof = TokenProof::default();
    stream.read_exact(&mut proof)?;
    if !token.accepts(ProverSide::Owner, binding, &proof) {
        return Ok(false);
    }
    stream.write_all(&token.prove(ProverSide::Server, binding))?;
    stream.flush().map(|()| true)
}

fn serve_request(
    server: &ServerSupervisor,
    claimed: &ClaimedServer,
    mut stream: CallerStream,
    caller: IpAddr,
    pending: Arc<()>,
) -> io::Result<()> {
    let certificate =
        stream.conn.peer_certificates().and_then(<[_]>::first).map(|der| der.to_vec());
    let peer = Peer { certificate: certificate.unwrap_or_default(), address: caller };
    if let Err(refusal) = peer.check(server, CallerRole::Viewer) {
        tracing::warn!(%caller, "refused a caller: {refusal}");
        return write_refusal(
            &mut stream,
            &ServerGreeting::Refused(refusal.to_string()),
            refusal.refusal_kind(),
        );
    }
    write_line(&mut stream, &ServerGreeting::Ready)?;
    let request = read_line(&mut stream)?;
    drop(pending);
    let socket = stream.sock.into_inner();
    socket.set_read_timeout(Some(IDLE_TIMEOUT))?;
    socket.set_write_timeout(Some(IDLE_TIMEOUT))?;
    let mut stream = StreamOwned::new(stream.conn, socket);
    let (reply, follow_up) = match requests::handle(server, claimed, &peer, request) {
        Ok(answer) => answer,
        Err(error) => return refuse(&mut stream, &error),
    };
    let replied = write_line(&mut stream, &reply);
    match follow_up {
        FollowUp::Close => replied,
        FollowUp::Relay(hsm) => {
            replied.and_then(|()| relay::run(server, claimed, &peer, &mut stream, *hsm))
        }
        FollowUp::SendFile(mut file) => {
            replied.and_then(|()| io::copy(&mut file, &mut stream)).and_then(|_| stream.flush())
        }
        FollowUp::Hold(_turn) => {
            replied?;
            while stream.read(&mut [0])? > 0 && peer.check(server, CallerRole::Operator).is_ok() {}
            Ok(())
        }
        FollowUp::Restart => {
            server.shut_down(ShutdownReason::Restart);
            replied
        }
    }
}

/// For the fuzz target: whether a server accepts these bytes as a caller's certificate, or as a token's proof.
pub fn authenticate_for_fuzzing(
    bytes: &[u8],
    customer_ca: &Certificate,
    token: &ClaimToken,
) -> bool {
    struct FuzzStream<'a>(&'a [u8]);
    impl Read for FuzzStream<'_> {
        fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
            self.0.read(into)
        }
    }
    impl Write for FuzzStream<'_> {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            Ok(bytes.len())
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }
    Caller::verify(bytes, customer_ca, &Default::default(), calendar::now()).is_ok()
        || accept_token(&mut FuzzStream(bytes), token, &[0; 32]).unwrap_or(false)
}
