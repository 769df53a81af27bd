//! A relay on loopback between a client and one HSM, which delays the bytes and counts the round trips.

use std::io::{self, Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering::SeqCst};
use std::thread;
use std::time::Duration;

use serde_json::{Value, json};

/// Its threads end with the process.
pub struct CountingRelay {
    round_trips: Arc<AtomicU32>,
}

impl CountingRelay {
    /// Relays to the first server of the client configuration `direct`, and writes `relayed`, which names the relay.
    ///
    /// # Panics
    /// If `direct` is not a configuration as `strongroom up` writes it.
    #[must_use]
    pub fn start(direct: &Path, relayed: &Path, round_trip: Duration) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
        let mut config: Value =
            serde_json::from_slice(&std::fs::read(direct).expect("a file")).expect("JSON");
        let servers = &mut config["clusters"][0]["cluster"]["servers"];
        let hsm = format!(
            "{}:{}",
            servers[0]["hostname"].as_str().expect("a server"),
            servers[0]["port"]
        );
        let port = listener.local_addr().expect("an address").port();
        *servers = json!([{ "hostname": "127.0.0.1", "port": port, "enable": true }]);
        std::fs::write(relayed, config.to_string()).expect("a writable file");

        let round_trips = Arc::new(AtomicU32::new(0));
        let counter = Arc::clone(&round_trips);
        thread::spawn(move || {
            for client in listener.incoming().flatten() {
                let (hsm, counter) = (hsm.clone(), Arc::clone(&counter));
                thread::spawn(move || relay(&client, &hsm, round_trip, &counter));
            }
        });
        Self { round_trips }
    }

    /// The result of `call`, and the round trips that ended during it.
    pub fn count<T>(&self, call: impl FnOnce() -> T) -> (T, u32) {
        let before = self.round_trips.load(SeqCst);
        let result = call();
        (result, self.round_trips.load(SeqCst) - before)
    }
}

fn relay(
    client: &TcpStream,
    hsm: &str,
    round_trip: Duration,
    counter: &AtomicU32,
) -> io::Result<()> {
    // TCP's handshake would cross a real link too.
    counter.fetch_add(1, SeqCst);
    thread::sleep(round_trip);
    let (hsm, has_asked) = (TcpStream::connect(hsm)?, AtomicBool::new(false));
    thread::scope(|scope| {
        scope.spawn(|| forward(client, &hsm, round_trip / 2, || has_asked.store(true, SeqCst)));
        forward(&hsm, client, round_trip / 2, || {
            counter.fetch_add(has_asked.swap(false, SeqCst).into(), SeqCst);
        })
    })
}

fn forward(
    mut from: &TcpStream,
    mut to: &TcpStream,
    delay: Duration,
    on_data: impl Fn(),
) -> io::Result<()> {
    to.set_nodelay(true)?;
    let mut buffer = vec![0; 64 * 1024];
    while let Ok(bytes @ 1..) = from.read(&mut buffer) {
        on_data();
        thread::sleep(delay);
        to.write_all(&buffer[..bytes])?;
    }
    to.shutdown(Shutdown::Both)
}
