//! A client's inputs: its configuration, its owner's CA, an HSM's certificates.

use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use strongroom_client::config::{
    ClusterFlag, ConfigDocument, ConnectTarget, Environment, LogLevel, LogRotation, RetryMode,
    ServerAddress,
};
use strongroom_client::trust::TrustAnchor;
use strongroom_client::{Config, Error};

use crate::certificates::{ca, cluster, pem, signed_part};
use crate::fixed;
use crate::input::{Fields, framed, frames};

/// A chain against a good anchor. First a byte that says what the rest is: 0, certificates in frames,
/// leaf first; 1, a leaf's signed part, which the cluster signs; 2, a cluster certificate's, which
/// customerCA signs.
///
/// Without the keys, only the issued certificates pass.
pub(super) fn chain(data: &[u8]) -> bool {
    let mut fields = Fields(data);
    let kind = fields.byte();
    let rest = fields.rest();
    let certificates: Vec<Vec<u8>> = match kind {
        1 => vec![cluster().certificate(rest), fixed::CLUSTER.to_vec()],
        2 => vec![fixed::LEAF.to_vec(), ca().certificate(rest)],
        _ => frames(rest).map(<[u8]>::to_vec).collect(),
    };
    let [leaf, rest @ ..] = &certificates[..] else { return false };
    let rest: Vec<&[u8]> = rest.iter().map(Vec::as_slice).collect();
    let Ok(identity) = anchor().check(leaf, &rest, fixed::NOW) else { return false };
    assert_eq!(identity.cluster_id, fixed::CLUSTER_ID);
    if !matches!(kind, 1 | 2) {
        assert_eq!(signed_part(leaf), signed_part(fixed::LEAF), "a forged leaf");
        assert_eq!(signed_part(rest[0]), signed_part(fixed::CLUSTER), "a forged cluster");
    }
    true
}

pub(super) fn chain_seeds() -> Vec<Vec<u8>> {
    let chain = |certificates: &[&[u8]]| [&[0][..], &framed(certificates)].concat();
    let part = |kind, der| [&[kind][..], signed_part(der).expect("a certificate")].concat();
    vec![
        chain(&[fixed::LEAF, fixed::CLUSTER]),
        chain(&[fixed::LEAF, fixed::RSA_CLUSTER]),
        chain(&[fixed::LEAF, fixed::CLUSTER, fixed::CA]),
        chain(&[fixed::LEAF]),
        part(1, fixed::LEAF),
        part(2, fixed::CLUSTER),
        part(2, fixed::RSA_CLUSTER),
    ]
}

fn anchor() -> &'static TrustAnchor {
    static ANCHOR: OnceLock<TrustAnchor> = OnceLock::new();
    ANCHOR.get_or_init(|| open_anchor(&pem(fixed::CA)).expect("a good anchor"))
}

/// The anchor in a PEM text.
///
/// # Errors
/// As [`TrustAnchor::open`].
pub(super) fn open_anchor(pem: &str) -> Result<TrustAnchor, Error> {
    let path = written("customerCA.crt", pem.as_bytes());
    let config = Config::cluster(path, vec![ServerAddress::new("127.0.0.1", 2223)]);
    match &config.target {
        ConnectTarget::Cluster(cluster) => TrustAnchor::open(cluster),
        _ => unreachable!("a cluster was configured"),
    }
}

/// Writes a file that only this process uses.
fn written(name: &str, content: &[u8]) -> PathBuf {
    static FOLDER: OnceLock<tempfile::TempDir> = OnceLock::new();
    let folder = FOLDER.get_or_init(|| tempfile::tempdir().expect("a temporary folder"));
    let path = folder.path().join(name);
    // A file that is truncated and rewritten waits for the disk on some file systems.
    let _ = std::fs::remove_file(&path);
    std::fs::write(&path, content).expect("a temporary file");
    path
}

/// An anchor: 0, a file's content; 1, the DER inside its PEM; 2, the signed part, which customerCA signs itself.
pub(super) fn anchor_file(data: &[u8]) -> bool {
    let mut fields = Fields(data);
    let kind = fields.byte();
    let rest = fields.rest();
    let text = match kind {
        1 => pem(rest),
        2 => pem(&ca().certificate(rest)),
        _ => String::from_utf8_lossy(rest).into_owned(),
    };
    let Ok(anchor) = open_anchor(&text) else { return false };
    // The mutated anchor may or may not match the chain.
    let _ = anchor.check(fixed::LEAF, &[fixed::CLUSTER], fixed::NOW);
    true
}

pub(super) fn anchor_file_seeds() -> Vec<Vec<u8>> {
    let text = format!("Certificate:\n    Data:\n{}\n", pem(fixed::CA));
    let signed = signed_part(fixed::CA).expect("a certificate");
    vec![
        [&[0][..], text.as_bytes()].concat(),
        [&[0][..], pem(fixed::RSA_CA).as_bytes()].concat(),
        [&[1][..], fixed::CA].concat(),
        [&[1][..], fixed::RSA_CA].concat(),
        [&[2][..], signed].concat(),
    ]
}

/// A configuration file, read by a program and edited by the configure tools.
pub(super) fn config(data: &[u8]) -> bool {
    let path = written("client.json", data);
    let config = Config::read(&path);
    let Ok(mut document) = ConfigDocument::open(&path) else {
        assert!(config.is_err(), "what cannot be edited cannot be used");
        return false;
    };
    let usable = config.is_ok();
    let text = strongroom_files::text::decode(data).expect("the document has opened");
    assert_eq!(Config::parse(&text, &path).is_ok(), usable);
    // Of several clusters, a document describes the first.
    let first = Config::parse_for(&text, &path, document.clusters().first().map(String::as_str));
    let slots = Config::load_slots_from(&Environment { config: Some(path), ..Default::default() });
    assert!(first.is_ok() || slots.is_err(), "a slot for a cluster that is refused");
    assert_eq!(settings(document.config()), settings(first), "reading writes nothing else");
    edit(&mut document);
    assert_eq!(
        document.servers(),
        [ServerAddress::new("::1", 1), ServerAddress::new("10.0.0.9", 2223)]
    );
    let again = ConfigDocument::open(written("edited.json", document.to_json().as_bytes()));
    assert_eq!(again.map(|again| again.to_json()).ok(), Some(document.to_json()));
    // Other keys may still be wrong: then the file stays refused.
    let _ = document.config();
    usable
}

/// A configuration without its warnings: a document drops the repeated members that some of them name.
fn settings(config: Result<Config, Error>) -> Option<Config> {
    let mut config = config.ok()?;
    config.ignored.clear();
    Some(config)
}

/// Everything that the configure tools do.
fn edit(document: &mut ConfigDocument) {
    document.set_servers(&[ServerAddress::new("10.0.0.1", 2223), ServerAddress::new("::1", 1)]);
    document.add_server(&ServerAddress::new("10.0.0.9", 2223));
    document.remove_server(&ServerAddress::new("10.0.0.1", 2223));
    document.set_hsm_ca_file(Path::new("customerCA.crt"));
    document.set_option(ClusterFlag::DisableKeyAvailabilityCheck, true);
    document.set_option(ClusterFlag::ValidateKeyAtInit, false);
    document.set_retry_mode(RetryMode::Off);
    document.set_log_terminal(true);
    document.set_log_file(Path::new("run.log"));
    document.set_log_level(LogLevel::Debug);
    document.set_log_rotation(LogRotation::Hourly);
    document.set_cluster_keys(&[[7; 32]]);
    document.set_cluster_id(None);
    document.set_personality(None);
}

pub(super) fn config_seeds() -> Vec<Vec<u8>> {
    let mut edited = ConfigDocument::new("client.json");
    edit(&mut edited);
    let full = r#"{"clusters":[{"type":"hsm1","cluster":{"hsm_ca_file":"ca.crt",
        "servers":[{"hostname":"10.0.1.10","port":2223,"enable":true},{"hostname":"h","enable":false}],
        "options":{"disable_key_availability_check":true,"default_retry_mode":"standard"}}}],
        "logging":{"log_type":"file","log_file":"l","log_level":"info","log_interval":"daily"},
        "personality":"cloudhsm","cluster_id":"cluster-7kzqyl3m2ab","patience_ms":10000,
        "cluster_key":"00:01:02:03:04:05:06:07:08:09:0a:0b:0c:0d:0e:0f:10:11:12:13:14:15:16:17:18:19:1a:1b:1c:1d:1e:1f",
        "answer_timeout_ms":60000,"unknown":[1.5e300,null,"\ud83d\ude00"]}"#;
    let local = r#"{"local":{"dir":"/var/lib/strongroom"},"personality":"token"}"#;
    let slots = r#"{"local":{"dir":"d","slots":2},"approval_wait":"none","logging":{},"zone":"a","zone":"b"}"#;
    let pin = "07".repeat(32);
    let several = format!(
        r#"{{"clusters":[{{"cluster":{{"cluster_id":"cluster-1","hsm_ca":"PEM","servers":[{{"hostname":"a"}}],
        "cluster_key":["{pin}","{pin}"],"cluster_key_sequence":2,"lineage_id":1,"certified_id":"cluster-0",
        "client_cert_hsm_tls_file":"c","client_key_hsm_tls_file":"k","login_key_file":"l",
        "options":{{"enable_clear_key_extraction_in_software":true}}}}}},
        {{"cluster":{{"cluster_id":"cluster-2","hsm_ca_file":"ca.crt","servers":[{{"hostname":"b"}}]}}}}],
        "approval_wait":"10m"}}"#
    );
    let valid = [&edited.to_json(), full, local, slots, &several].map(str::to_owned);
    valid.into_iter().chain(refused_configs()).map(String::into_bytes).collect()
}

/// Each breaks one rule. Mutations rarely add a member with a known name, or empty a list.
fn refused_configs() -> Vec<String> {
    let cluster = |members: &str| format!(r#"{{"clusters":[{{"cluster":{{{members}}}}}]}}"#);
    let with_server = |members| cluster(&format!(r#""servers":[{{"hostname":"a"}}],{members}"#));
    vec![
        r#"{"clusters":[]}"#.into(),
        r#"{"clusters":[],"local":{}}"#.into(),
        r#"{"local":{"dir":""}}"#.into(),
        r#"{"local":{"dir":"d"},"approval_wait":"31d"}"#.into(),
        cluster(r#""servers":[]"#),
        cluster(r#""servers":[{"hostname":""}]"#),
        cluster(&format!(r#""servers":[{}]"#, ["{}"; 65].join(","))),
        with_server(r#""hsm_ca":"PEM","hsm_ca_file":"ca.crt""#),
        with_server(r#""hsm_ca":"PEM","client_key_hsm_tls_file":"k""#),
        with_server(r#""hsm_ca":"PEM","cluster_key":[]"#),
    ]
}

/// SoftHSM2's configuration file.
pub(super) fn softhsm2_conf(data: &[u8]) -> bool {
    strongroom_files::softhsm2::SoftHsm2Settings::parse(data).is_ok_and(|settings| {
        assert!(settings.umask <= 0o777);
        settings.token_dir.is_some()
    })
}

pub(super) fn softhsm2_conf_seeds() -> Vec<Vec<u8>> {
    let file = "# tokens\ndirectories.tokendir = /t\nobjectstore.umask = 0007\nslots.removable = true\n\
                slots.mechanisms = -CKM_ECDSA,CKM_EDDSA\n";
    vec![file.into()]
}
