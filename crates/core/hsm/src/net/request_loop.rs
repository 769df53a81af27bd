//! The life of one connection: requests in, replies out, in order, on one thread.
//!
//! The replies to a batch leave in one write. No reply waits for a request that is not short.

use std::convert::Infallible;
use std::io;
use std::time::{Duration, Instant};

use strongroom_wire::frame::{BYTES_KEPT, FrameError, FrameMessage};
use strongroom_wire::limits::FRAME_BYTES_MAX;
use strongroom_wire::message::Pace;
use strongroom_wire::read_buffer::ReadBuffer;
use strongroom_wire::spin::SpinBudget;
use strongroom_wire::write_buffer::WriteBuffer;

use crate::net::link::Link;
use crate::os::panics::{catch_panic, log_location};

/// The message in the reply to a frame that is not a request.
pub(crate) const MALFORMED_REQUEST: &str =
    "cannot decode the request; check the port and that both sides' versions match";

/// Answers the requests on a port.
pub(crate) trait RequestHandler {
    type Request: FrameMessage;
    type Reply: FrameMessage;

    /// The payload's length that is allowed now, in bytes.
    fn frame_bytes_max(&self) -> usize;

    /// How long the next request may take to come; `None` if it may take for ever.
    fn idle_timeout(&self) -> Option<Duration>;

    /// Called after each read. All requests that are handled until the next call were sent before this one.
    fn after_read(&mut self) {}

    /// Called before each request. `false` closes the connection without running it.
    fn begin_request(&self) -> bool {
        true
    }

    fn handle(&mut self, request: Self::Request) -> Self::Reply;

    /// Adds a reply to the next write.
    fn encode(reply: Self::Reply, outgoing: &mut WriteBuffer) -> Result<(), FrameError> {
        outgoing.push(&reply, FRAME_BYTES_MAX)
    }

    /// How the peer waits for the reply.
    fn pace(_request: &Self::Request) -> Pace {
        Pace::Plain
    }

    /// Answers a malformed payload.
    fn malformed(&self) -> Self::Reply;

    /// The number that a request's reply repeats, if the protocol has one.
    fn sequence(_request: &Self::Request) -> u64 {
        0
    }

    /// The last reply of a connection whose request has caused a panic. `None` closes it without one.
    fn panicked(&self, _sequence: u64, _message: String) -> Option<Self::Reply> {
        None
    }

    /// Whether the connection ends after the answer.
    fn is_over(&self) -> bool {
        false
    }
}

/// Why a connection ended.
#[derive(Debug, thiserror::Error)]
pub(crate) enum CloseReason {
    /// The peer closed it, or the HSM stops.
    #[error("closed")]
    Closed,
    /// The peer sent a frame that is too long, or vanished, or was too slow.
    #[error(transparent)]
    Frame(#[from] FrameError),
    /// A request made us panic: this connection ends, the HSM does not.
    #[error("internal error: a request handler panicked; please report this bug")]
    Bug,
}

impl From<io::Error> for CloseReason {
    fn from(error: io::Error) -> Self {
        Self::Frame(error.into())
    }
}

/// Serves a connection until it ends. `received` holds the bytes that came with the handshake; the first request must
/// be whole by `deadline`, if there is one.
pub(crate) fn serve<S: RequestHandler>(
    link: &mut impl Link,
    service: &mut S,
    received: ReadBuffer,
    deadline: Option<Instant>,
) -> CloseReason {
    let Err(ending) = run(link, service, received, deadline);
    link.close();
    ending
}

fn run<S: RequestHandler>(
    link: &mut impl Link,
    service: &mut S,
    mut received: ReadBuffer,
    mut deadline: Option<Instant>,
) -> Result<Infallible, CloseReason> {
    let mut outgoing = WriteBuffer::default();
    let mut spin = SpinBudget::default();
    loop {
        let (reply, pace) = match received.message(service.frame_bytes_max()) {
            Ok(None) if link.receive(&mut received, deadline)? => {
                service.after_read();
                continue;
            }
            Ok(None) => return Err(CloseReason::Closed),
            Ok(Some(_)) if !service.begin_request() => return Err(CloseReason::Closed),
            Ok(Some(request)) => {
                let pace = S::pace(&request);
                if pace != Pace::Batched {
                    outgoing.flush(|frames| link.send(frames))?;
                }
                let sequence = S::sequence(&request);
                match catch_panic(|| service.handle(request)) {
                    Ok(reply) => (reply, pace),
                    Err(panic) => {
                        if let Some(reply) =
                            service.panicked(sequence, format!("{panic}; {}", log_location()))
                        {
                            S::encode(reply, &mut outgoing)?;
                            outgoing.flush(|frames| link.send(frames))?;
                        }
                        return Err(CloseReason::Bug);
                    }
                }
            }
            Err(FrameError::Malformed(_)) => (service.malformed(), Pace::Plain),
            Err(e) => return Err(e.into()),
        };
        deadline = service.idle_timeout().map(|timeout| Instant::now() + timeout);
        S::encode(reply, &mut outgoing)?;
        let more_of_batch = pace == Pace::Batched && !received.is_empty();
        let holds = more_of_batch && outgoing.bytes() < BYTES_KEPT && !service.is_over();
        let sent = if holds { Ok(()) } else { outgoing.flush(|frames| link.send(frames)) };
        // A self-test has failed, so no result can be trusted.
        if let Some(name) = strongroom_crypto::broken() {
            tracing::error!("the {name} failed: this HSM is exiting");
            let _until_the_exit = crate::data_dir::zeroise::exclude_zeroisation();
            std::process::exit(1);
        }
        sent?;
        if service.is_over() {
            return Err(CloseReason::Closed);
        }
        // A peer with a deadline is a stranger, and gets no processor time for nothing.
        if pace == Pace::Spinning && deadline.is_none() && received.is_empty() {
            let begun = Instant::now();
            if spin.pays(begun) {
                let is_open = SpinBudget::wait(begun, || link.try_receive(&mut received));
                if is_open.transpose()? == Some(false) {
                    return Err(CloseReason::Closed);
                }
                service.after_read();
                spin.book(begun, Instant::now());
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io::{Read, Write};
    use std::os::unix::net::UnixStream;
    use std::sync::Arc;
    use std::time::Duration;

    use strongroom_wire::frame;
    use strongroom_wire::message::{Operation, Ping, Reply, Request};

    use super::*;
    use crate::net::link::{Socket, UnixLink};

    /// Answers with the request's sequence; panics at 13; allows 64 bytes; waits this long for the next.
    struct Echo(Option<Duration>);

    impl RequestHandler for Echo {
        type Request = Request;
        type Reply = Reply;

        fn frame_bytes_max(&self) -> usize {
            64
        }

        fn idle_timeout(&self) -> Option<Duration> {
            self.0
        }

        fn handle(&mut self, request: Request) -> Reply {
            assert_ne!(request.sequence, 13, "as a bug would");
            Reply { sequence: request.sequence, ..Reply::default() }
        }

        fn pace(request: &Request) -> Pace {
            request.pace()
        }

        fn malformed(&self) -> Reply {
            Reply { status: 7, ..Reply::default() }
        }
    }

    fn far() -> Instant {
        Instant::now() + Duration::from_secs(60)
    }

    /// Serves one end until it ends, while `peer` has the other.
    fn with_peer(deadline: Instant, peer: impl FnOnce(UnixStream) + Send + 'static) -> CloseReason {
        serve_peer(Echo(None), deadline, peer)
    }

    fn serve_peer(
        mut service: Echo,
        deadline: Instant,
        peer: impl FnOnce(UnixStream) + Send + 'static,
    ) -> CloseReason {
        let (ours, theirs) = UnixStream::pair().unwrap();
        let peer = std::thread::spawn(move || peer(theirs));
        let mut link = UnixLink::new(Arc::new(Socket::Unix(ours)));
        let ending = serve(&mut link, &mut service, ReadBuffer::default(), Some(deadline));
        drop(link);
        peer.join().unwrap();
        ending
    }

    fn request(sequence: u64) -> Vec<u8> {
        let request =
            Request { sequence, operation: Some(Operation::Ping(Ping {})), ..Request::default() };
        let mut bytes = Vec::new();
        frame::encode(&request, &mut bytes, 64).unwrap();
        bytes
    }

    fn answer(peer: &mut UnixStream) -> Reply {
        frame::read(peer, 64).unwrap()
    }

    #[test]
    fn requests_sent_at_once_are_answered_in_order() {
        let ending = with_peer(far(), |mut peer| {
            peer.write_all(&[request(1), request(2), request(3)].concat()).unwrap();
            assert_eq!([1, 2, 3], [(); 3].map(|()| answer(&mut peer).sequence));
        });
        assert!(matches!(ending, CloseReason::Closed), "{ending}");
    }

    #[test]
    fn a_batchs_replies_wait_for_each_other_and_for_nothing_else() {
        // Request 13 never gets its reply, so the peer gets only those that did not wait for it.
        for (last, answered) in [(Pace::Plain, true), (Pace::Batched, false)] {
            with_peer(far(), move |mut peer| {
                let mut frames = WriteBuffer::default();
                for (sequence, pace) in [(1, Pace::Batched), (13, last)] {
                    frames
                        .push(&Request { sequence, pace: pace.into(), ..Request::default() }, 64)
                        .unwrap();
                }
                frames.flush(|frames| peer.write_all(&frames[0])).unwrap();
                assert_eq!(frame::read::<Reply>(&mut peer, 64).is_ok(), answered);
            });
        }
    }

    #[test]
    fn what_came_with_the_handshake_is_the_first_request() {
        let (ours, mut theirs) = UnixStream::pair().unwrap();
        let mut received = ReadBuffer::default();
        received.extend(&request(5));
        let server = std::thread::spawn(move || {
            let mut link = UnixLink::new(Arc::new(Socket::Unix(ours)));
            serve(&mut link, &mut Echo(None), received, Some(far()))
        });
        assert_eq!(answer(&mut theirs).sequence, 5);
        drop(theirs);
        assert!(matches!(server.join().unwrap(), CloseReason::Closed));
    }

    #[test]
    fn a_request_that_panics_ends_its_connection_only() {
        let ending = with_peer(far(), |mut peer| {
            peer.write_all(&[request(1), request(13)].concat()).unwrap();
            assert_eq!(answer(&mut peer).sequence, 1);
            assert_eq!(peer.read(&mut [0]).unwrap(), 0);
        });
        assert!(matches!(ending, CloseReason::Bug), "{ending}");
    }

    #[test]
    fn a_payload_that_is_no_message_is_answered() {
        let ending = with_peer(far(), |mut peer| {
            peer.write_all(b"\0\0\0\x01\xff").unwrap();
            assert_eq!(answer(&mut peer).status, 7);
            peer.write_all(&request(2)).unwrap();
            assert_eq!(answer(&mut peer).sequence, 2);
        });
        assert!(matches!(ending, CloseReason::Closed), "{ending}");
    }

    #[test]
    fn a_frame_over_the_limit_ends_the_connection() {
        let ending = with_peer(far(), |mut peer| {
            peer.write_all(&[0, 0, 0, 65]).unwrap();
            assert_eq!(peer.read(&mut [0]).unwrap(), 0);
        });
        assert!(matches!(ending, CloseReason::Frame(FrameError::TooLong { .. })), "{ending}");
    }

    #[test]
    fn a_peer_that_sends_no_whole_request_in_time_is_dropped() {
        let soon = Instant::now() + Duration::from_millis(20);
        let ending = with_peer(soon, |mut peer| {
            peer.write_all(&request(1)[..3]).unwrap();
            assert_eq!(peer.read(&mut [0]).unwrap(), 0);
        });
        match ending {
            CloseReason::Frame(FrameError::Io(e)) => assert_eq!(e.kind(), io::ErrorKind::TimedOut),
            other => panic!("{other}"),
        }
    }
    #[test]
    fn a_stranger_who_asks_no_more_is_dropped() {
        let service = Echo(Some(Duration::from_millis(20)));
        let ending = serve_peer(service, far(), |mut peer| {
            peer.write_all(&request(1)).unwrap();
            assert_eq!(answer(&mut peer).sequence, 1);
            assert_eq!(peer.read(&mut [0]).unwrap(), 0);
        });
        match ending {
            CloseReason::Frame(FrameError::Io(e)) => assert_eq!(e.kind(), io::ErrorKind::TimedOut),
            other => panic!("{other}"),
        }
    }
}
