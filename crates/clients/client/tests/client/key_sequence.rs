//! A cluster whose owner signs successor keys, and clients with a self-contained `client.json`.

use std::{
    fs,
    path::PathBuf,
    sync::{
        Arc, Mutex,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use rustls::{
    ServerConfig,
    server::{ClientHello, ResolvesServerCert},
    sign::CertifiedKey,
};
use strongroom_client::{
    Client, Config, Error,
    config::{ClusterConfig, ConfigDocument, ConnectTarget, ServerAddress},
    identify,
};

use crate::{
    fake::FakeHsm,
    load_balancer::{random, willing},
    pki::{CLUSTER_ID, P256, Pki},
    tls::server_config,
};

/// Shows its chains in turn, one for each handshake, and stays with the last.
#[derive(Debug, Default)]
struct CertificateChains {
    next: Mutex<Vec<ServerConfig>>,
    handshakes: AtomicUsize,
}

impl ResolvesServerCert for CertificateChains {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        self.handshakes.fetch_add(1, Ordering::Relaxed);
        let mut next = self.next.lock().unwrap();
        let config = if next.len() > 1 { next.remove(0) } else { next[0].clone() };
        config.cert_resolver.resolve(hello)
    }
}

/// One HSM with the cluster certificates `10`, `20` and `cluster`, which has no sequence.
struct SuccessorFixture {
    pki: Pki,
    chains: Arc<CertificateChains>,
    hsm: FakeHsm,
}

impl SuccessorFixture {
    /// The HSM shows 10, and the file asks for 10.
    fn new() -> Self {
        let pki = Pki::new();
        pki.hsm("cluster-hsm", "cluster");
        for name in ["10", "20"] {
            pki.request(name, &format!("/O=Strongroom/CN={CLUSTER_ID}"), P256);
            let extensions = format!(
                "basicConstraints=critical,CA:TRUE\nsubjectAltName=URI:urn:strongroom:sequence:{name}\n"
            );
            pki.sign(name, "ca", Some(&extensions), &[]);
            pki.hsm(&format!("{name}-hsm"), name);
        }
        let chains = Arc::<CertificateChains>::default();
        let mut config = server_config(&pki, &["hsm", "cluster"]);
        config.cert_resolver = Arc::clone(&chains) as _;
        let hsm = FakeHsm::tls(config, |_, operation| willing(operation));
        let successors = Self { pki, chains, hsm };
        successors.show(&["10"]);
        successors.write(Some(10));
        successors
    }

    fn show(&self, names: &[&str]) {
        let chain = |name: &&str| server_config(&self.pki, &[&format!("{name}-hsm"), name]);
        *self.chains.next.lock().unwrap() = names.iter().map(chain).collect();
    }

    fn write(&self, sequence: Option<u64>) {
        let mut document = ConfigDocument::new(self.pki.folder.join("client.json"));
        let address = self.hsm.address();
        document.set_servers(&[ServerAddress::new(address.ip().to_string(), address.port())]);
        document.set_hsm_ca(&self.pki.folder.read("ca.crt"));
        document.set_cluster_key_sequence(sequence);
        document.save().unwrap();
    }

    fn state_dir(&self) -> PathBuf {
        self.pki.folder.join("state")
    }

    fn config(&self) -> Config {
        let mut config = Config::read(&self.pki.folder.join("client.json")).unwrap();
        cluster(&mut config).state_dir = Some(self.state_dir());
        config
    }

    /// What a new program makes of the HSM with this certificate.
    fn identify(&self, name: &str) -> Result<Option<u64>, String> {
        self.identify_with(name, self.config())
    }

    fn identify_with(&self, name: &str, mut config: Config) -> Result<Option<u64>, String> {
        self.show(&[name]);
        let cluster = cluster(&mut config);
        match identify(cluster, &cluster.servers[0]) {
            Ok(identity) => Ok(identity.claims.sequence),
            Err(Error::Trust(why)) => Err(why),
            Err(other) => panic!("{other:?}"),
        }
    }

    /// The result of a running program's call on a new connection.
    fn call(&self, client: &Client, names: &[&str]) -> Result<(), Error> {
        self.show(names);
        client.close_idle_connections();
        client.call(0, random()).map(drop)
    }
}

fn cluster(config: &mut Config) -> &mut ClusterConfig {
    let ConnectTarget::Cluster(cluster) = &mut config.target else { panic!("no cluster") };
    cluster
}

#[test]
fn a_key_sequence_below_the_configured_one_or_none_is_refused() {
    let successors = SuccessorFixture::new();
    successors.write(Some(20));
    let why = successors.identify("10").unwrap_err();
    assert!(why.contains("is 10, below the 20 that cluster_key_sequence requires"), "{why}");
    assert!(why.contains("renew --reclaim --above 20"), "{why}");
    assert!(successors.identify("cluster").unwrap_err().contains("has no sequence"));
    assert_eq!(successors.identify("20"), Ok(Some(20)));

    // A client that asks for no sequence takes any, in any order.
    successors.write(None);
    assert_eq!(successors.identify("20"), Ok(Some(20)));
    assert_eq!(successors.identify("10"), Ok(Some(10)));
    assert!(!successors.state_dir().exists());
}

#[test]
fn a_new_program_refuses_a_key_sequence_below_the_saved_one() {
    let successors = SuccessorFixture::new();
    assert_eq!(successors.identify("10"), Ok(Some(10)));
    assert_eq!(successors.identify("20"), Ok(Some(20)));
    let why = successors.identify("10").unwrap_err();
    assert!(why.contains("below the 20 that an HSM has already shown"), "{why}");

    let mut dirs = fs::read_dir(successors.state_dir().join("sequences")).unwrap();
    let dir = dirs.next().unwrap().unwrap().path();
    assert!(why.contains(dir.to_str().unwrap()), "{why}");
    // Another cluster's sequence and stray files don't count.
    fs::rename(dir.join(format!("{CLUSTER_ID}.20")), dir.join("cluster-other.20")).unwrap();
    fs::write(dir.join(format!("{CLUSTER_ID}.30~")), "30").unwrap();
    assert_eq!(successors.identify("10"), Ok(Some(10)));
}

#[test]
fn a_key_sequence_counts_only_from_an_hsm_that_passed_every_check() {
    let successors = SuccessorFixture::new();
    let mut pinned = successors.config();
    cluster(&mut pinned).cluster_keys = vec![successors.pki.pin("10")];
    assert!(successors.identify_with("20", pinned).unwrap_err().contains("pinned key"));

    let chain = ["20-hsm", "20"];
    let without_key = crate::tls::server_config_with_key(&successors.pki, &chain, "hsm");
    *successors.chains.next.lock().unwrap() = vec![without_key];
    assert!(matches!(Client::open(successors.config(), "test"), Err(Error::Trust(_))));
    assert_eq!(successors.identify("10"), Ok(Some(10)));
}

#[test]
fn a_running_program_follows_the_key_sequence_even_if_it_cannot_save_it() {
    let successors = SuccessorFixture::new();
    fs::write(successors.state_dir(), "a file in the directory's place").unwrap();
    let client = Client::open(successors.config(), "test").unwrap();
    successors.call(&client, &["20"]).unwrap();

    // The successor is being installed, and two handshakes still meet the old key.
    let before = successors.chains.handshakes.load(Ordering::Relaxed);
    successors.call(&client, &["10", "10", "20"]).unwrap();
    assert_eq!(successors.chains.handshakes.load(Ordering::Relaxed) - before, 3);

    // An open connection stays when a second one is refused.
    let last_connection = || successors.hsm.requests().last().unwrap().connection;
    let open = last_connection();
    successors.show(&["10"]);
    assert!(matches!(client.refresh(), Err(Error::Trust(why)) if why.contains("outdated")));
    client.call(0, random()).unwrap();
    assert_eq!(last_connection(), open);
}

#[test]
fn a_running_program_takes_a_higher_key_sequence_from_its_file_and_never_a_lower() {
    let successors = SuccessorFixture::new();
    let mut config = successors.config();
    config.retry_timeout = Duration::from_millis(50);
    let client = Client::open(config, "test").unwrap();
    for sequence in [Some(20), Some(10), None] {
        successors.write(sequence);
        let refusal = successors.call(&client, &["10"]);
        assert!(matches!(refusal, Err(Error::Trust(why)) if why.contains("below the 20")));
    }
    successors.call(&client, &["20"]).unwrap();
}

#[test]
fn bound_client_ignores_the_key_sequence_of_another_lineage() {
    let successors = SuccessorFixture::new();
    let mut bound = successors.config();
    cluster(&mut bound).lineage_id = Some(0);
    successors.hsm.set_lineage_id(7);
    assert!(successors.identify_with("20", bound.clone()).unwrap_err().contains("lineage"));
    assert!(!successors.state_dir().exists());

    // An application of the same user follows the successor, and saves its sequence.
    assert_eq!(successors.identify("20"), Ok(Some(20)));
    successors.hsm.set_lineage_id(0);
    assert_eq!(successors.identify_with("10", bound.clone()), Ok(Some(10)));

    // Within its own lineage it never goes back.
    assert_eq!(successors.identify_with("20", bound.clone()), Ok(Some(20)));
    assert!(successors.identify_with("10", bound).unwrap_err().contains("outdated"));
}

#[test]
fn higher_key_sequence_of_another_lineage_closes_the_open_connections() {
    let successors = SuccessorFixture::new();
    successors.hsm.set_lineage_id(7);
    let client = Client::open(successors.config(), "test").unwrap();
    let opened = successors.chains.handshakes.load(Ordering::Relaxed);
    successors.hsm.set_lineage_id(0);
    successors.show(&["20"]);
    client.refresh().unwrap();
    client.call(0, random()).unwrap();
    assert!(successors.hsm.requests().last().unwrap().connection >= opened);
}
