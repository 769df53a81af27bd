//! Three HSMs behind TCP proxies: a load balancer, or a long way.

use std::{
    io::{Read, Write},
    net::{Shutdown, SocketAddr, TcpListener, TcpStream},
    sync::{Arc, Mutex, mpsc},
    thread,
    time::Duration,
};

use strongroom_client::{Client, Config, config::ServerAddress};
use strongroom_wire::message::{GenerateKey, Operation, TopologyHsm, TopologyReply};

use crate::load_balancer::{Cluster, HSM_IDS, pki, random, willing};

/// Forwards connections to `targets` in turn, and holds back what these send for `delay`.
fn proxy(targets: Vec<SocketAddr>, delay: Duration) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    thread::spawn(move || {
        for (caller, target) in listener.incoming().flatten().zip(targets.iter().cycle()) {
            if let Ok(callee) = TcpStream::connect(target) {
                copy(&caller, &callee, Duration::ZERO);
                copy(&callee, &caller, delay);
            }
        }
    });
    address
}

fn copy(from: &TcpStream, to: &TcpStream, delay: Duration) {
    let [mut from, mut to] = [from, to].map(|stream| stream.try_clone().unwrap());
    to.set_nodelay(true).unwrap();
    thread::spawn(move || {
        let mut bytes = vec![0; 64 * 1024];
        while let Ok(length @ 1..) = from.read(&mut bytes) {
            thread::sleep(delay);
            if to.write_all(&bytes[..length]).is_err() {
                break;
            }
        }
        let _ = to.shutdown(Shutdown::Both);
    });
}

/// Opens a client of `address`, in a cluster that lists its HSMs at `listed`.
fn open(cluster: &Cluster, address: SocketAddr, listed: [SocketAddr; 3]) -> Client {
    let hsms = HSM_IDS.iter().zip(listed).map(|(id, at)| TopologyHsm {
        hsm_id: (*id).into(),
        address: at.ip().to_string(),
        port: at.port().into(),
        ..TopologyHsm::default()
    });
    cluster.common.set_topology(TopologyReply { version: 2, hsms: hsms.collect() });
    let server = ServerAddress::new(address.ip().to_string(), address.port());
    let mut config = Config::cluster(pki().file("ca"), vec![server]);
    // Long, so that the time-out never ends a test's wait.
    config.retry_timeout = Duration::from_secs(120);
    Client::open(config, "test").unwrap()
}

/// A client behind a round-robin balancer, and the socket at which the HSMs are listed. That one never answers.
fn balanced(cluster: &Cluster) -> (Client, TcpListener) {
    let balancer = proxy(cluster.hsms.iter().map(|hsm| hsm.address()).collect(), Duration::ZERO);
    let unreachable = TcpListener::bind("127.0.0.1:0").unwrap();
    unreachable.set_nonblocking(true).unwrap();
    (open(cluster, balancer, [unreachable.local_addr().unwrap(); 3]), unreachable)
}

#[test]
fn behind_a_balancer_dead_and_frozen_hsms_are_left_without_trying_listed_addresses() {
    let cluster = Cluster::new(|_, _, operation| willing(operation));
    let (client, unreachable) = balanced(&cluster);
    let first = cluster.home(&client);
    cluster.hsms[first].freeze();
    let second = cluster.home(&client);
    cluster.hsms[second].die();
    assert_eq!(cluster.home(&client), 3 - first - second);
    assert!(unreachable.accept().is_err());
}

#[test]
fn behind_a_balancer_pings_go_to_the_hsm_that_has_the_request() {
    let (release, released) = mpsc::channel::<()>();
    let (released, busy) = (Mutex::new(released), Arc::new(Mutex::new(Vec::new())));
    let asked = Arc::clone(&busy);
    let cluster = Cluster::new(move |number, _, operation| {
        if matches!(operation, Operation::GenerateKey(_)) {
            asked.lock().unwrap().push(number);
            let _ = released.lock().unwrap().recv();
        }
        willing(operation)
    });
    let (client, _unreachable) = balanced(&cluster);
    let pinged = || {
        let is_pinged = |hsm: &usize| cluster.hsms[*hsm].seen().iter().any(|r| r.name == "Ping");
        (0..3).filter(is_pinged).collect::<Vec<usize>>()
    };
    thread::scope(|scope| {
        let caller = scope.spawn(|| client.call(0, Operation::GenerateKey(GenerateKey::default())));
        while pinged().is_empty() {
            thread::sleep(Duration::from_millis(5));
        }
        drop(release);
        caller.join().unwrap().unwrap();
    });
    // On a busy machine a ping may be late, and the request may move.
    let (pinged, busy) = (pinged(), busy.lock().unwrap());
    assert!(pinged.iter().all(|hsm| busy.contains(hsm)), "pinged {pinged:?}, busy {busy:?}");
}

#[test]
fn distant_hsms_get_each_request_once_and_no_new_connections() {
    let cluster = Cluster::new(|_, _, operation| willing(operation));
    let far = |hsm: usize| proxy(vec![cluster.hsms[hsm].address()], Duration::from_millis(200));
    let listed = [0, 1, 2].map(far);
    let client = open(&cluster, listed[0], listed);
    for _ in 0..6 {
        client.call(0, random()).unwrap();
    }
    assert_eq!(cluster.requests("Random").len(), 6);
    // At most one for requests and one for pings.
    for hsm in &cluster.hsms {
        assert!(hsm.seen().iter().all(|seen| seen.connection < 2), "{:?}", hsm.seen());
    }
}
