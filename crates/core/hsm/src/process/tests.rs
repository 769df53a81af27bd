//! Restarts of a member, in orders that a running process can't be forced into.

use std::sync::mpsc::channel;

use strongroom_seal::SealKind;
use strongroom_vault::Personality;

use super::*;
use crate::os::stop::StopHandle;
use crate::{FirstJoinPolicy, PassphraseSource, SealConfig, SealSpec};

fn local_config(folder: &Path) -> Config {
    Config {
        folder: folder.to_owned(),
        endpoint: Endpoint::Local { idle: Duration::MAX },
        advertise: None,
        server_name: None,
        personality: Personality::Token,
        fips_mode: None,
        seal: SealConfig {
            wanted: SealSpec::of_kind(SealKind::File),
            previous: None,
            passphrase: PassphraseSource::CredentialOrPrompt,
            server_cluster_id: None,
        },
        hsm_id: None,
        cluster_id: None,
        api_cluster_id: String::new(),
        zone: String::new(),
        join: false,
        witness: false,
        join_policy: FirstJoinPolicy::Automatic,
        backup_key_dir: None,
        tamper_input: None,
        audit_bytes_max: 1 << 30,
        rollback_marker: None,
        detached: false,
    }
}

/// A cluster of one, without listeners and without confining the test's process.
fn start_unconfined(config: &Config, runtime: &Runtime) -> Arc<Hsm> {
    let folder = data_dir::open(&config.folder).unwrap();
    let (OpenedSeal { seal, protection }, loaded) = load_secrets(&config.seal, &folder).unwrap();
    let secrets = Arc::new(check_or_generate_secrets(config, &folder, seal, loaded).unwrap());
    let membership = membership(config, folder.path(), &secrets).unwrap().unwrap();
    let components = Components {
        folder,
        secrets,
        device: None,
        seal: protection,
        stop: StopHandle::disconnected(),
        started: Instant::now(),
        runtime: runtime.handle().clone(),
        new_observer,
    };
    let hsm = Hsm::new(config, components);
    create_cluster(config, &hsm, &hsm.start_member(membership).unwrap()).unwrap();
    hsm
}

#[test]
fn late_rejoin_does_not_retire_the_recovered_member() {
    let (dir, runtime) = (tempfile::tempdir().unwrap(), Runtime::new().unwrap());
    let hsm = start_unconfined(&local_config(&dir.path().join("hsm")), &runtime);
    let old = hsm.member().unwrap();
    let membership = old.membership.taking_part();
    let guard = hsm.lock_if_current(&old).unwrap();
    hsm.restart_member(guard, Some(1), membership.clone(), |_| Ok(())).unwrap();
    let recovered = hsm.member().unwrap();

    let (sender, returned) = channel();
    let rejoining = Arc::clone(&hsm);
    std::thread::spawn(move || {
        rejoin::begin(&rejoining, old, membership, "its store is damaged");
        sender.send(()).unwrap();
    });
    // Without peers, a rejoin that has started retries for ever.
    returned.recv_timeout(Duration::from_secs(60)).expect("the rejoin does not start");

    assert!(Arc::ptr_eq(&hsm.member().unwrap(), &recovered));
    recovered.node.stop();
}
