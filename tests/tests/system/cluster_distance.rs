//! One of three HSMs is 200 ms away. The firewall sends its peer connections through a proxy that delays them.

use std::io::{Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::mpsc;
use std::thread;
use std::time::{Duration, Instant};

use strongroom_tests::{Load, Network, Region, kill_hard, logged_in, stop};

const ROUND_TRIP: Duration = Duration::from_millis(200);
const PEER_PORT: u16 = 2225;
const PROXY_PORT: u16 = 3225;
const FAR: usize = 2;

#[test]
#[ignore = "needs root for a network namespace: cargo xtask test --full --system"]
fn a_distant_member_joins_stays_current_and_carries_on_with_one_other() {
    let network = Network::of_its_own();
    let mut region = Region::cluster("distance", 3);
    let addresses = [0, 1, 2].map(|hsm| region.address_of(hsm));
    region.resize(2);
    for address in &addresses {
        delay(address);
    }
    for near in &addresses[..FAR] {
        network.divert(near, &addresses[FAR], PEER_PORT, PROXY_PORT);
        network.divert(&addresses[FAR], near, PEER_PORT, PROXY_PORT);
    }
    region.resize(3);
    assert_eq!(region.address_of(FAR), addresses[FAR]);
    // After a restart, its start-up check has to hear the others.
    stop(region.process_of(FAR));
    region.start();
    region.wait_until_equal();
    let leader = region.leader();
    assert_ne!(leader, FAR);

    // This program is on the far side: it has no other HSM.
    addresses[..FAR].iter().for_each(|near| network.cut_clients(near));
    let module = logged_in(&region.config_beginning_at(FAR), region.variable("CLOUDHSM_PIN"));
    let report = Load::on(&module).run(|load| {
        load.everybody_goes_on();
        assert_eq!(region.leader(), leader);
        kill_hard(region.process_of(leader));
        load.everybody_goes_on();
    });
    report.assert_nobody_noticed();
    module.finalize().expect("C_Finalize");
}

/// Forwards [`PROXY_PORT`] of an address to its [`PEER_PORT`], for as long as the process lives.
fn delay(address: &str) {
    let listener = TcpListener::bind((address, PROXY_PORT)).expect("the proxy's port");
    let address = address.to_owned();
    thread::spawn(move || {
        for caller in listener.incoming().flatten() {
            let Ok(callee) = TcpStream::connect((address.as_str(), PEER_PORT)) else { continue };
            // TCP's handshake would have taken a round trip.
            copy_late(&caller, &callee, Instant::now() + ROUND_TRIP);
            copy_late(&callee, &caller, Instant::now());
        }
    });
}

fn copy_late(from: &TcpStream, to: &TcpStream, not_before: Instant) {
    let [mut from, mut to] = [from, to].map(|stream| stream.try_clone().expect("a socket"));
    to.set_nodelay(true).expect("a TCP socket");
    let (sender, on_the_way) = mpsc::channel();
    thread::spawn(move || {
        let mut bytes = vec![0; 64 * 1024];
        while let Ok(length @ 1..) = from.read(&mut bytes) {
            let arrival = Instant::now().max(not_before) + ROUND_TRIP / 2;
            let _ = sender.send((arrival, bytes[..length].to_vec()));
        }
    });
    thread::spawn(move || {
        for (arrival, bytes) in on_the_way {
            thread::sleep(arrival.saturating_duration_since(Instant::now()));
            if to.write_all(&bytes).is_err() {
                break;
            }
        }
        let _ = to.shutdown(Shutdown::Both);
    });
}
