//! `configure-cli`, `configure-pkcs11`, …: one tool under the names that CloudHSM users know.
//!
//! In: options. Out: the client configuration file, which all of Strongroom's clients read. With
//! `-a` it connects to each HSM, checks the chain up to the customer's CA, and records the cluster
//! key, which the clients pin from then on. Nothing is written unless all of it succeeded.
//!
//! - `options`, `ignored_options`: the command line. `sdk3`: the older tool, `configure`.
//! - `config_path`: which file to write.
//! - `control_plane`: looks up a cluster's HSMs.

mod config_path;
mod control_plane;
mod ignored_options;
mod options;
mod sdk3;

use std::ffi::OsString;
use std::io::Write as _;
use std::path::Path;
use std::process::ExitCode;

use clap::{CommandFactory, FromArgMatches};
use strongroom_client::config::{
    ClusterFlag, ConfigDocument, ConnectTarget, Environment, ServerAddress,
};
use strongroom_client::trust::PeerIdentity;

use crate::error::Error;
pub use control_plane::ControlPlane;
use options::{ClusterCommand, ClusterOptions, Options};
use sdk3::Sdk3Options;

/// Runs the tool under the name `name`.
pub(crate) fn main(name: &'static str, argv: Vec<OsString>) -> ExitCode {
    let environment = Environment::current();
    let result = match name {
        "configure" => parse::<Sdk3Options>(name, argv)
            .map(|options| sdk3::run(&options, &environment, &probe)),
        _ => parse::<Options>(name, argv).map(|options| run(&options, &environment, &probe)),
    };
    match result {
        Ok(Ok(report)) => {
            // The file is written: whether anybody reads the report does not matter.
            let _ = std::io::stdout().write_all(report.as_bytes());
            ExitCode::SUCCESS
        }
        Ok(Err(error)) => {
            eprintln!("{name}: {error}");
            ExitCode::FAILURE
        }
        Err(error) => {
            let _ = error.print();
            if error.use_stderr() { ExitCode::FAILURE } else { ExitCode::SUCCESS }
        }
    }
}

fn parse<T: CommandFactory + FromArgMatches>(
    name: &'static str,
    argv: Vec<OsString>,
) -> Result<T, clap::Error> {
    let matches = T::command().name(name).bin_name(name).try_get_matches_from(argv)?;
    T::from_arg_matches(&matches)
}

/// Asks one HSM who it is: connects as the document says, and checks its chain.
type HsmProbe<'a> =
    &'a dyn Fn(&ConfigDocument, &ServerAddress) -> Result<PeerIdentity, strongroom_client::Error>;

fn probe(
    document: &ConfigDocument,
    server: &ServerAddress,
) -> Result<PeerIdentity, strongroom_client::Error> {
    match document.config()?.target {
        ConnectTarget::Cluster(cluster) => strongroom_client::identify_cluster(&cluster, server),
        _ => Err(strongroom_client::Error::Config("the configuration lists no cluster".into())),
    }
}

/// Edits the configuration and tells what was done.
fn run(options: &Options, environment: &Environment, probe: HsmProbe<'_>) -> Result<String, Error> {
    let path = match &options.config {
        Some(path) => path.clone(),
        None => config_path::find(environment)?,
    };
    let mut document = ConfigDocument::open(&path)?;
    let before = document.clone();
    let mut report = options.ignored.report();
    match &options.command {
        None => {
            if document.clusters().len() > 1 {
                let id = options.cluster.cluster_id.as_deref().ok_or_else(|| {
                    Error::usage("Several clusters are configured: choose one with --cluster-id")
                })?;
                document.add_cluster(id)?;
            }
            apply(options, &mut document)?;
            configure_cluster(&options.cluster, &mut document, probe, &mut report)?;
        }
        Some(ClusterCommand::AddCluster(cluster)) => {
            let id = cluster.cluster_id.as_deref();
            let id = id.ok_or_else(|| Error::usage("add-cluster needs --cluster-id"))?;
            document.add_cluster(id)?;
            configure_cluster(cluster, &mut document, probe, &mut report)?;
        }
        Some(ClusterCommand::RemoveCluster { cluster_id }) => {
            if !document.remove_cluster(cluster_id) {
                return Err(Error::usage(format!("Cluster {cluster_id} is not configured")));
            }
            report += &format!("Removed:     {cluster_id}\n");
        }
    }
    if let Some(replaced) = document.keep_replaced(&before)? {
        report += &format!("Replaced:    {replaced}\n");
    }
    // Clients stop at the first file that they find, so do not create an empty one.
    if document != before || path.exists() {
        document.save()?;
        report += &format!("Written:     {}\n", path.display());
    }
    Ok(report)
}

/// The trust anchors, and the addresses and identities of the HSMs.
fn configure_cluster(
    options: &ClusterOptions,
    document: &mut ConfigDocument,
    probe: HsmProbe<'_>,
    report: &mut String,
) -> Result<(), Error> {
    if let Some(path) = &options.hsm_ca_cert {
        // A client may run in any folder.
        document.set_hsm_ca_file(&path.canonicalize().map_err(Error::file(path))?);
    }
    let inner =
        options.client_cert_hsm_tls_file.as_ref().zip(options.client_key_hsm_tls_file.as_ref());
    let outer =
        options.server_client_cert_file.as_ref().zip(options.server_client_key_file.as_ref());
    if let Some((certificate, key)) = inner.or(outer) {
        let whole = |path: &std::path::PathBuf| path.canonicalize().map_err(Error::file(path));
        document.set_client_certificate(&whole(certificate)?, &whole(key)?);
    }
    if !options.cluster_key.is_empty() {
        document.set_cluster_keys(&options.cluster_key);
    }
    let expected = options.cluster_id.as_deref();
    let mut certified_id = None;
    let servers = match (&options.address[..], expected) {
        ([], None) => return Ok(()),
        ([], Some(cluster_id)) => {
            let (region, endpoint) = (options.region.as_deref(), options.endpoint.as_deref());
            let found = control_plane::find_cluster(cluster_id, region, endpoint)?;
            certified_id = found.certified_id;
            found.servers
        }
        (given, _) => given.to_vec(),
    };
    // A file that follows successor keys goes on doing so, and gets a pin only if it had one.
    let (had_sequence, had_pin) = match document.config().map(|config| config.target) {
        Ok(ConnectTarget::Cluster(old)) => {
            (old.cluster_key_sequence.is_some(), !old.cluster_keys.is_empty())
        }
        _ => (false, false),
    };
    document.set_certified_id(certified_id.as_deref());
    let Some(identity) = bootstrap(options, (&servers, expected), document, probe, report)? else {
        return Ok(());
    };
    let sequence = identity.claims.sequence.filter(|_| had_sequence);
    document.set_cluster_key_sequence(sequence);
    if options.cluster_key.is_empty() && (had_pin || sequence.is_none()) {
        document.set_cluster_keys(&[identity.cluster_key]);
    }
    // A restored cluster goes by its own id, whatever its certificate says.
    let id = expected.unwrap_or(identity.known_cluster_id());
    document.set_cluster_ids(id, &identity.cluster_id);
    *report += &format!("Cluster:     {id}\nCluster key: {}\n", identity.cluster_key_hex());
    if let Some(sequence) = sequence {
        *report += &format!("Sequence:    {sequence}\n");
    }
    Ok(())
}

/// Everything that needs no connection.
fn apply(options: &Options, document: &mut ConfigDocument) -> Result<(), Error> {
    for (on, off, switch) in [
        (
            options.disable_key_availability_check,
            options.enable_key_availability_check,
            ClusterFlag::DisableKeyAvailabilityCheck,
        ),
        (
            options.enable_validate_key_at_init,
            options.disable_validate_key_at_init,
            ClusterFlag::ValidateKeyAtInit,
        ),
        (
            options.enable_clear_key_extraction_in_software,
            options.disable_clear_key_extraction_in_software,
            ClusterFlag::ClearKeyExtraction,
        ),
    ] {
        if on || off {
            document.set_option(switch, on);
        }
    }
    if let Some(mode) = options.default_retry_mode {
        document.set_retry_mode(mode.into());
    }
    if let Some(kind) = options.log_type {
        document.set_log_terminal(kind == options::LogType::Term);
    }
    if let Some(file) = &options.log_file {
        document.set_log_file(&absolute(file)?);
    }
    if let Some(level) = options.log_level {
        document.set_log_level(level.into());
    }
    if let Some(rotation) = options.log_rotation {
        document.set_log_rotation(rotation.into());
    }
    Ok(())
}

/// Names the HSMs and asks each who it is. It drops an earlier cluster's pin and sequence. With `--cluster-key` it
/// requires that key, and only reports a silent HSM.
fn bootstrap(
    options: &ClusterOptions,
    (servers, expected): (&[ServerAddress], Option<&str>),
    document: &mut ConfigDocument,
    probe: HsmProbe<'_>,
    report: &mut String,
) -> Result<Option<PeerIdentity>, Error> {
    document.set_servers(servers);
    let pinned = !options.cluster_key.is_empty();
    if !pinned {
        document.set_cluster_keys(&[]);
    }
    document.set_cluster_key_sequence(None);
    // The certificate check refuses an HSM of another cluster.
    document.set_cluster_id(expected);
    let mut known: Option<PeerIdentity> = None;
    for server in servers {
        let identity = match probe(document, server) {
            Ok(identity) => identity,
            Err(error @ strongroom_client::Error::Connection(_)) if pinned => {
                *report += &format!("Not reached: {error}\n");
                continue;
            }
            Err(error) => return Err(error.into()),
        };
        match &known {
            // During a key change, several pinned keys are valid.
            Some(first) if !pinned && first.cluster_key != identity.cluster_key => {
                return Err(Error::usage(format!(
                    "The HSMs have different cluster keys: {server} belongs to {}, but the previous addresses \
                     belong to {}",
                    identity.cluster_id, first.cluster_id
                )));
            }
            Some(first)
                if expected.is_none()
                    && first.known_cluster_id() != identity.known_cluster_id() =>
            {
                return Err(Error::usage(format!(
                    "The HSMs are in different clusters: {server} belongs to {}, but the previous addresses belong to {}",
                    identity.known_cluster_id(),
                    first.known_cluster_id()
                )));
            }
            _ => {
                *report += &format!("HSM:         {} at {server}\n", identity.hsm_id);
                known = Some(identity);
            }
        }
    }
    Ok(known)
}

fn absolute(path: &Path) -> Result<std::path::PathBuf, Error> {
    std::path::absolute(path).map_err(Error::file(path))
}

#[cfg(test)]
mod tests {
    use clap::Parser as _;
    use strongroom_pki::ClusterClaims;

    use super::*;

    fn identity(key: u8) -> PeerIdentity {
        PeerIdentity {
            cluster_id: format!("cluster-{key}"),
            api_cluster_id: None,
            hsm_id: "hsm-1".into(),
            cluster_key: [key; 32],
            claims: ClusterClaims { sequence: Some(key.into()), ..ClusterClaims::default() },
            cluster_certificate: Vec::new(),
        }
    }

    struct Folder(std::path::PathBuf);

    impl Folder {
        fn new(name: &str) -> Self {
            let path =
                std::env::temp_dir().join(format!("configure-{name}-{}", std::process::id()));
            std::fs::create_dir_all(&path).unwrap();
            std::fs::write(path.join("customerCA.crt"), "a certificate").unwrap();
            Self(path)
        }

        fn configure(&self, options: &str, probe: HsmProbe<'_>) -> Result<String, Error> {
            let ca = self.0.join("customerCA.crt").display().to_string();
            let file = self.0.join("client.json").display().to_string();
            let args: Vec<String> = format!("configure-cli {options} --config {file}")
                .split_whitespace()
                .map(|word| word.replace("CA", &ca))
                .collect();
            let options = Options::try_parse_from(args).map_err(|e| Error::usage(e.to_string()))?;
            run(&options, &Environment::default(), probe)
        }

        fn json(&self) -> serde_json::Value {
            let text = std::fs::read_to_string(self.0.join("client.json")).unwrap();
            serde_json::from_str(&text).unwrap()
        }
    }

    impl Drop for Folder {
        fn drop(&mut self) {
            let _ = std::fs::remove_dir_all(&self.0);
        }
    }

    fn nobody(
        _: &ConfigDocument,
        _: &ServerAddress,
    ) -> Result<PeerIdentity, strongroom_client::Error> {
        Err(strongroom_client::Error::Connection("refused".into()))
    }

    #[test]
    fn the_address_is_recorded_with_the_cluster_key_that_was_met() {
        let folder = Folder::new("address");
        let report = folder
            .configure("-a 127.0.1.10 127.0.2.10:3223 --hsm-ca-cert CA", &|_, _| Ok(identity(7)))
            .ok()
            .unwrap();
        assert!(report.contains("cluster-7") && report.contains(&"07".repeat(32)), "{report}");
        let json = folder.json();
        assert_eq!(json["cluster_key"], "07".repeat(32));
        let cluster = &json["clusters"][0]["cluster"];
        assert_eq!(cluster["servers"][0]["hostname"], "127.0.1.10");
        assert_eq!(cluster["servers"][0]["port"], 2223);
        assert_eq!(cluster["servers"][1]["port"], 3223);
        assert!(cluster["hsm_ca_file"].as_str().unwrap().ends_with("customerCA.crt"));
    }

    #[test]
    fn workload_credential_is_kept() {
        for member in ["login_token_file", "login_key_file"] {
            let folder = Folder::new(member);
            let configure = |options| folder.configure(options, &|_, _| Ok(identity(7))).unwrap();
            configure("-a 127.0.1.10 --hsm-ca-cert CA");
            let mut json = folder.json();
            json["clusters"][0]["cluster"][member] = "/run/credential".into();
            std::fs::write(folder.0.join("client.json"), json.to_string()).unwrap();
            configure("-a 127.0.2.10 --log-level debug");
            assert_eq!(folder.json()["clusters"][0]["cluster"][member], "/run/credential");
        }
    }

    #[test]
    fn a_self_contained_file_keeps_its_ca_and_goes_on_following_the_sequence() {
        let folder = Folder::new("self-contained");
        let mut document = ConfigDocument::new(folder.0.join("client.json"));
        document.set_hsm_ca("PEM");
        document.set_servers(&[ServerAddress::new("hsm1.example", 2223)]);
        document.set_cluster_key_sequence(Some(5));
        document.save().unwrap();

        folder.configure("-a 127.0.1.10", &|_, _| Ok(identity(7))).ok().unwrap();
        let json = folder.json();
        assert_eq!(json["clusters"][0]["cluster"]["hsm_ca"], "PEM");
        assert_eq!(json["cluster_key_sequence"], 7);
        assert!(json["cluster_key"].is_null());

        let without_claims = PeerIdentity { claims: ClusterClaims::default(), ..identity(8) };
        let probe = |_: &ConfigDocument, _: &ServerAddress| Ok(without_claims.clone());
        folder.configure("-a 127.0.2.10 --hsm-ca-cert CA", &probe).ok().unwrap();
        let json = folder.json();
        let cluster = &json["clusters"][0]["cluster"];
        assert!(cluster["hsm_ca"].is_null() && cluster["hsm_ca_file"].is_string());
        assert!(json["cluster_key_sequence"].is_null());
        assert_eq!(json["cluster_key"], "08".repeat(32));
    }

    #[test]
    fn nothing_is_written_where_an_hsm_cannot_be_trusted_or_reached() {
        let folder = Folder::new("nothing");
        assert!(folder.configure("-a 127.0.1.10 --hsm-ca-cert CA", &nobody).is_err());
        let split = |_: &ConfigDocument, server: &ServerAddress| {
            Ok(identity(if server.hostname == "127.0.1.10" { 1 } else { 2 }))
        };
        assert!(folder.configure("-a 127.0.1.10 127.0.2.10 --hsm-ca-cert CA", &split).is_err());
        assert!(!folder.0.join("client.json").exists());
    }

    #[test]
    fn a_known_cluster_key_needs_no_connection_now() {
        let folder = Folder::new("pinned");
        let pin = "ab".repeat(32);
        let options = format!("-a 127.0.1.10 --hsm-ca-cert CA --cluster-key {pin}");
        let report = folder.configure(&options, &nobody).ok().unwrap();
        assert!(report.contains("Not reached"), "{report}");
        assert_eq!(folder.json()["cluster_key"], pin);
        // Another cluster's answer is refused by the client, which has the pin by then.
        let refused = |document: &ConfigDocument, _: &ServerAddress| {
            assert!(document.to_json().contains(&"ab".repeat(32)));
            Err(strongroom_client::Error::Trust("cluster key".into()))
        };
        assert!(folder.configure(&options, &refused).is_err());
    }

    #[test]
    fn options_change_what_they_name_and_leave_the_rest() {
        let folder = Folder::new("options");
        folder.configure("-a 127.0.1.10 --hsm-ca-cert CA", &|_, _| Ok(identity(7))).ok().unwrap();
        folder
            .configure(
                "--disable-key-availability-check --disable-validate-key-at-init \
                 --default-retry-mode off --log-type file --log-file /var/log/s.log \
                 --log-level debug --log-rotation hourly",
                &nobody,
            )
            .ok()
            .unwrap();
        let json = folder.json();
        assert_eq!(json["cluster_key"], "07".repeat(32));
        let options = &json["clusters"][0]["cluster"]["options"];
        assert_eq!(options["disable_key_availability_check"], true);
        assert_eq!(options["validate_key_at_init"], false);
        assert_eq!(options["default_retry_mode"], "off");
        assert_eq!(json["logging"]["log_file"], "/var/log/s.log");
        assert_eq!(json["logging"]["log_level"], "debug");
        assert_eq!(json["logging"]["log_interval"], "hourly");
        folder.configure("--enable-key-availability-check", &nobody).ok().unwrap();
        let json = folder.json();
        assert_eq!(
            json["clusters"][0]["cluster"]["options"]["disable_key_availability_check"],
            false
        );
    }

    #[test]
    fn clusters_are_added_and_removed_each_with_its_pins() {
        let folder = Folder::new("several");
        let met = |document: &ConfigDocument, server: &ServerAddress| {
            // The document has the requested id by now, and the certificate is checked against it.
            let key = u8::from(server.hostname == "127.0.2.10") + 1;
            assert!(document.to_json().contains(&format!("cluster-{key}")) || key == 1);
            Ok(identity(key))
        };
        folder.configure("-a 127.0.1.10 --hsm-ca-cert CA", &met).ok().unwrap();
        let add = "add-cluster --cluster-id cluster-2 -a 127.0.2.10 --hsm-ca-cert CA";
        let report = folder.configure(add, &met).ok().unwrap();
        assert!(report.contains("Cluster:     cluster-2\n"), "{report}");
        let json = folder.json();
        for (at, key) in [(0, "01"), (1, "02")] {
            let cluster = &json["clusters"][at]["cluster"];
            assert_eq!(cluster["cluster_id"], format!("cluster-{}", at + 1));
            assert_eq!(cluster["cluster_key"], key.repeat(32));
        }
        assert_eq!(json.get("cluster_id"), None);
        // With several clusters, an option must name one.
        assert!(folder.configure("--default-retry-mode off", &met).is_err());
        let remove = "remove-cluster --cluster-id cluster-1";
        assert!(folder.configure(remove, &met).ok().unwrap().contains("Removed:     cluster-1\n"));
        assert!(folder.configure(remove, &met).is_err());
        let json = folder.json();
        assert_eq!(json["clusters"].as_array().unwrap().len(), 1);
        assert_eq!(json["clusters"][0]["cluster"]["cluster_id"], "cluster-2");
        assert!(folder.configure("add-cluster -a 127.0.2.10", &met).is_err(), "it has no id");
    }

    #[test]
    fn a_cluster_by_its_id_needs_a_control_plane_to_ask() {
        let folder = Folder::new("by-id");
        let asked = folder
            .configure("--cluster-id cluster-1 --endpoint not-a-url --hsm-ca-cert CA", &nobody);
        assert!(asked.is_err());
        assert!(folder.configure("--region eu-central-1", &nobody).is_err(), "of which cluster?");
        assert!(!folder.0.join("client.json").exists());
    }

    #[test]
    fn the_tool_of_sdk_3_writes_both_configurations() {
        let folder = Folder::new("sdk3");
        let config = folder.0.join("client.json").display().to_string();
        let ca = folder.0.join("customerCA.crt").display().to_string();
        let run = |args: &[&str]| {
            let args = [&["configure", "--config", &config], args].concat();
            let options = Sdk3Options::try_parse_from(args).unwrap();
            sdk3::run(&options, &Environment::default(), &|_, _| Ok(identity(7)))
        };
        assert!(run(&["-m"]).is_err(), "no HSM is known");
        let report = run(&["-a", "127.0.1.10", "--hsm-ca-cert", &ca, "-m"]).ok().unwrap();
        assert!(report.contains("client.json") && report.contains("cloudhsm_mgmt_util.cfg"));
        run(&["--cmu", "127.0.2.10"]).ok().unwrap();
        let text = std::fs::read_to_string(folder.0.join("cloudhsm_mgmt_util.cfg")).unwrap();
        let json: serde_json::Value = serde_json::from_str(&text).unwrap();
        assert_eq!(json["servers"][0]["hostname"], "127.0.2.10");
        assert_eq!(json["servers"][1]["hostname"], "127.0.1.10");
    }

    #[test]
    fn options_for_what_is_always_so_are_taken_and_told() {
        let folder = Folder::new("settled");
        let options = "--disable-certificate-storage --enable-ecdh-without-kdf \
                       --enable-ecdsa-with-weak-hash-function";
        let report = folder.configure(options, &nobody).ok().unwrap();
        assert_eq!(report.matches("No effect:   --").count(), 3, "{report}");
        assert!(
            !folder.0.join("client.json").exists(),
            "an empty file would be an error to clients"
        );
        let with_address = format!("-a 127.0.1.10 --hsm-ca-cert CA {options}");
        let report = folder.configure(&with_address, &|_, _| Ok(identity(7))).ok().unwrap();
        assert!(report.contains("--enable-ecdh-without-kdf: ") && report.contains("Written:"));
        // Once there is a file, it is written as ever.
        let again = folder.configure("--enable-certificate-storage", &nobody).ok().unwrap();
        assert!(again.contains("Written:"), "{again}");
    }

    #[test]
    fn the_certificate_of_either_connection_is_the_clients() {
        let folder = Folder::new("either");
        for name in ["outer.pem", "outer.key", "inner.pem", "inner.key"] {
            std::fs::write(folder.0.join(name), "").unwrap();
        }
        let options = |outer: &str, inner: &str| {
            let file = |name: &str| folder.0.join(name).display().to_string();
            let outer = format!(
                "--{outer}-cert-file {} --{outer}-key-file {}",
                file("outer.pem"),
                file("outer.key")
            );
            let inner = format!(
                "--{inner}-cert-hsm-tls-file {} --{inner}-key-hsm-tls-file {}",
                file("inner.pem"),
                file("inner.key")
            );
            [outer, inner]
        };
        let [outer, inner] = options("server-client", "client");
        for (given, wanted) in [(outer.clone(), "outer"), (format!("{outer} {inner}"), "inner")] {
            folder.configure(&given, &nobody).ok().unwrap();
            let json = folder.json();
            let cluster = &json["clusters"][0]["cluster"];
            let members = ["client_cert_hsm_tls_file", "client_key_hsm_tls_file"];
            for (name, end) in members.iter().zip(["pem", "key"]) {
                let path = cluster[name].as_str().unwrap();
                assert!(path.ends_with(&format!("{wanted}.{end}")), "{path}");
            }
        }
        assert!(folder.configure("--server-client-cert-file CA", &nobody).is_err(), "and its key?");
    }

    #[test]
    fn opposite_options_and_half_addresses_are_refused() {
        let folder = Folder::new("refused");
        for bad in [
            "--enable-key-availability-check --disable-key-availability-check",
            "--enable-ecdh-without-kdf --disable-ecdh-without-kdf",
            "--cluster-key abcd",
            "-a 127.0.1.10:99999",
            "--log-level loud",
        ] {
            assert!(folder.configure(bad, &nobody).is_err(), "{bad}");
        }
    }
}
