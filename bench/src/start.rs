//! From nothing to the first signature: `strongroom up`, `strongroom init`, and the on-demand local HSM.

use std::net::TcpStream;
use std::process::Stdio;
use std::time::{Duration, Instant};

use strongroom_tests::{ByHand, LocalToken, Region, Scratch, program, unused_networks};

/// Seconds of each of `rounds` cold starts.
#[derive(Default)]
pub(crate) struct Starts {
    /// `strongroom up`, to its end (the first signature is verified before).
    pub(crate) up: Vec<f64>,
    /// `strongroom init` on three started servers, to its end, likewise.
    pub(crate) init: Vec<f64>,
    /// One process that finds no HSM running: it starts one, logs in and signs.
    pub(crate) on_demand: Vec<f64>,
    /// The same process with the HSM still running, which gives the tool's own time.
    pub(crate) running: Vec<f64>,
}

pub(crate) fn measure(rounds: usize) -> Starts {
    let mut starts = Starts::default();
    for _ in 0..rounds {
        let begin = Instant::now();
        let region = Region::up("bench-up");
        starts.up.push(begin.elapsed().as_secs_f64());
        drop(region);
        starts.init.push(time_init());

        let token = LocalToken::initialised("bench-local");
        token
            .logged_in()
            .args(["--keypairgen", "--key-type", "EC:prime256v1", "--id", "01", "--label", "k"])
            .ok();
        let data = token.scratch.write("data", [7; 32]);
        let sign = || {
            let begin = Instant::now();
            token
                .logged_in()
                .args(["--sign", "-m", "ECDSA", "--id", "01", "--input-file"])
                .arg(&data)
                .arg("--output-file")
                .arg(token.scratch.file("signature"))
                .ok();
            begin.elapsed().as_secs_f64()
        };
        token.stop();
        starts.on_demand.push(sign());
        starts.running.push(sign());
    }
    starts
}

fn time_init() -> f64 {
    let scratch = Scratch::new("bench-init");
    scratch.write("token", "the token of the benchmark's three servers");
    scratch.write("password", "a benchmark's password");
    let [network, ..] = unused_networks();
    let addresses = [1, 2, 3].map(|host| format!("{network}.{host}"));
    let _servers = addresses.each_ref().map(|address| start_server(&scratch, address));

    let begin = Instant::now();
    program("strongroom")
        .dir(scratch.path())
        .arg("init")
        .args(&addresses)
        .args(["--dir", "prod", "--token-file", "token", "--passphrase-file", "password"])
        .args(["--admin-password-file", "password", "--user-password-file", "password"])
        .ok();
    begin.elapsed().as_secs_f64()
}

/// Returns when the server listens.
fn start_server(scratch: &Scratch, address: &str) -> ByHand {
    let mut command = program("strongroom")
        .dir(scratch.path())
        .args(["server", "--dir", address, "--listen", address, "--token-file", "token"])
        .into_command();
    let mut server = ByHand(command.stderr(Stdio::null()).spawn().expect("a server"));
    while TcpStream::connect((address, 2226)).is_err() {
        assert!(matches!(server.0.try_wait(), Ok(None)), "the server on {address} has exited");
        std::thread::sleep(Duration::from_millis(20));
    }
    server
}
