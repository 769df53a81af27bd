//! A TCP load balancer in front of a region's HSMs. TLS passes through it.

use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::time::Duration;
use std::{io, thread};

use strongroom_provisioner::directory::Region;
use strongroom_provisioner::{Error, Result};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// Without a free descriptor, `accept` fails again at once.
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// Listens, and serves until the process ends. A connection lasts only while an HSM keeps it, so their limits hold here too.
pub(super) fn start(region: &Region, listen: SocketAddr) -> Result {
    let listener =
        TcpListener::bind(listen).map_err(Error::io(format!("cannot listen on {listen}")))?;
    let region = region.clone();
    let serve = move || {
        for (turn, client) in listener.incoming().enumerate() {
            if let Err(e) = client.and_then(|client| forward(client, &region, turn)) {
                tracing::warn!("cannot pass a connection on {listen} to an HSM: {e}");
                thread::sleep(RETRY_PAUSE);
            }
        }
    };
    // The main thread installs the signal handlers later.
    strongroom_hsm::with_signals_blocked(|| thread::Builder::new().spawn(serve).map(drop))
        .map_err(Error::io("cannot start a thread"))
}

/// Round robin. If no HSM runs, the client is disconnected, and tries again.
fn forward(client: TcpStream, region: &Region, turn: usize) -> io::Result<()> {
    // `replace` and `leave` change the list.
    let hsms = region.description().map(|it| it.serving()).unwrap_or_default();
    let mut in_turn = hsms.iter().cycle().skip(turn % hsms.len().max(1)).take(hsms.len());
    let Some(hsm) = in_turn
        .find_map(|hsm| TcpStream::connect_timeout(&hsm.client_address(), CONNECT_TIMEOUT).ok())
    else {
        return Ok(());
    };
    for (from, to) in [(hsm.try_clone()?, client.try_clone()?), (client, hsm)] {
        to.set_nodelay(true)?;
        thread::Builder::new().spawn(move || {
            // Either side's end or error ends the connection, which wakes the other thread.
            let _ = io::copy(&mut &from, &mut &to);
            let _ = to.shutdown(Shutdown::Both);
        })?;
    }
    Ok(())
}
