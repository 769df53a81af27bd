//! `strongroom init`: from started servers to a cluster that has signed.

use std::net::{TcpStream, ToSocketAddrs as _};
use std::path::PathBuf;
use std::thread;
use std::time::{Duration, Instant};

use aws_lc_rs::signature::{ECDSA_P256_SHA256_FIXED, UnparsedPublicKey};
use strongroom_client::pkcs11::{
    CKA_EC_PARAMS, CKA_EC_POINT, CKA_SIGN, CKA_VERIFY, CKM_EC_KEY_PAIR_GEN, CKM_ECDSA,
};
use strongroom_client::{Call as _, Client};
use strongroom_crypto::{Curve, Hash};
use strongroom_hsm::new_hsm_id;
use strongroom_provisioner::directory::{
    ClusterDescription, GatewayDescription, GatewayKind, Login, OwnerDir, ServerLocation,
};
use strongroom_provisioner::driver::crashes::with_crashes;
use strongroom_provisioner::kit::{RecoveryKit, protect_memory};
use strongroom_provisioner::reconcile::users::{self, ADMIN, CRYPTO_USER};
use strongroom_provisioner::reconcile::{client_config, servers};
use strongroom_provisioner::{Error, Progress, Result, usage};
use strongroom_seal::write_atomically;
use strongroom_wire::PORT_SUPERVISOR;
use strongroom_wire::message::{
    Attribute, ClusterPhase, GenerateKeyPair, Mechanism, Role, Sign, Template,
};

use crate::gateways::KmsAccountSettings;
use crate::{
    OwnerPrompts, OwnerSecret, OwnerSession, PROGRAM, backups, claim, directory, gateways, members,
    options,
};

const DONE_FILE: &str = "init-done";
const SERVERS_START_TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(500);
const MESSAGE: &[u8] = b"Signed by a key that only its HSM knows.";
/// An uncompressed point of P-256.
const POINT_BYTES: usize = 65;

/// What `init` and `restore` have in common.
pub struct NewClusterSettings {
    /// The servers. The first begins the cluster.
    pub servers: Vec<ServerLocation>,
    /// The recovery kit's file.
    pub kit_file: PathBuf,
    /// The gateways that each server gets, with more names for their certificates.
    pub gateways: Vec<(GatewayKind, Vec<String>)>,
    /// Whether `client.json` pins the cluster's key.
    pub pin: bool,
}

/// What only `init` is asked for.
pub struct InitSettings {
    /// Whether the cluster is in FIPS mode; `None` for no.
    pub fips: Option<bool>,
    /// The account of its KMS gateways.
    pub kms_account: KmsAccountSettings,
}

/// Sets a cluster up, or finishes that. With a kit and no directory, it rebuilds the directory instead.
pub fn run(
    owner_dir: &OwnerDir,
    cluster: &NewClusterSettings,
    settings: &InitSettings,
    prompts: &dyn OwnerPrompts,
    progress: &Progress,
) -> Result {
    protect_memory()?;
    let earlier = directory::earlier_attempt(owner_dir, &cluster.kit_file, &cluster.servers)?;
    let (session, mut description) = match &earlier {
        None if cluster.kit_file.exists() => {
            return rebuild(owner_dir, cluster, settings, prompts, progress);
        }
        None => begin(owner_dir, cluster, settings.fips == Some(true), prompts, progress)?,
        Some(found) => {
            options::check_mode(found, settings.fips)?;
            resume(owner_dir, cluster, prompts, progress)?
        }
    };
    let owner_dir = &session.dir;
    members::reconcile(&session, &mut description, progress)?;
    let mut finish = || {
        create_users(owner_dir, &description, prompts, progress)?;
        if earlier.is_some() {
            options::check_passwords(owner_dir, prompts)?;
        }
        complete(
            &session,
            &mut description,
            cluster,
            Some(&settings.kms_account),
            prompts,
            progress,
        )?;
        options::check_kms_account(&session, &settings.kms_account)?;
        sign_and_verify(owner_dir, prompts)
    };
    finish().map_err(|error| with_crashes(owner_dir, &description.hsms, error))?;
    progress.step(format_args!("{CRYPTO_USER} has signed, and the signature is verified"));
    Ok(())
}

/// Rebuilds a lost directory. Without further options that needs no leader.
fn rebuild(
    owner_dir: &OwnerDir,
    cluster: &NewClusterSettings,
    settings: &InitSettings,
    prompts: &dyn OwnerPrompts,
    progress: &Progress,
) -> Result {
    let session = directory::open_kit(owner_dir, &cluster.kit_file, prompts)?;
    let owner_dir = &session.dir;
    directory::rebuild(&session, &cluster.servers, progress)?;
    let mut description = owner_dir.description()?;
    options::check_servers(owner_dir, &description, &cluster.servers)?;
    options::check_mode(&description, settings.fips)?;
    if cluster.pin {
        servers::pin_cluster_key(owner_dir, &description)?;
    }
    options::check_passwords(owner_dir, prompts)?;
    if options::missing_gateway(&description, cluster).is_some() {
        set_up_gateways(
            &session,
            &mut description,
            cluster,
            Some(&settings.kms_account),
            prompts,
            progress,
        )?;
    }
    options::check_kms_account(&session, &settings.kms_account)
}

/// Whether [`mark_done`] was called. Repeating [`run`] later would need the kit, and try a password that may have changed.
pub fn is_marked_done(owner_dir: &OwnerDir) -> bool {
    owner_dir.dir().join(DONE_FILE).exists()
}

/// Waits a while for servers that start at the same time as this command. [`run`] reports those that stay away.
pub fn wait_for_servers(servers: &[ServerLocation], progress: &Progress) {
    let deadline = Instant::now() + SERVERS_START_TIMEOUT;
    for server in servers {
        let is_listening = || {
            let found = (server.host(), server.port(PORT_SUPERVISOR)).to_socket_addrs();
            found
                .into_iter()
                .flatten()
                .any(|it| TcpStream::connect_timeout(&it, POLL_INTERVAL).is_ok())
        };
        if !is_listening() {
            progress.step(format_args!("waiting for {server}"));
            while Instant::now() < deadline && !is_listening() {
                thread::sleep(POLL_INTERVAL);
            }
        }
    }
}

/// Notes in the directory that [`run`] has finished.
pub fn mark_done(owner_dir: &OwnerDir) -> Result {
    Ok(write_atomically(&owner_dir.dir().join(DONE_FILE), b"")?)
}

/// Checks all servers and secrets before it writes or changes anything.
fn begin(
    owner_dir: &OwnerDir,
    cluster: &NewClusterSettings,
    fips: bool,
    prompts: &dyn OwnerPrompts,
    progress: &Progress,
) -> Result<(OwnerSession, ClusterDescription)> {
    let cluster_id = new_cluster_id()?;
    let session = OwnerSession::new(
        owner_dir,
        RecoveryKit::generate(&cluster_id, cluster.server_names(), None)?
            .held_by(prompts.new_holders(&Default::default())?),
    )?;
    let owner_dir = &session.dir;
    let servers = claim::verify_all(owner_dir, &cluster.servers, prompts)?;
    prompts.new_passphrases()?;
    for secret in [OwnerSecret::AdminPassword, OwnerSecret::UserPassword] {
        prompts.secret(secret, true)?;
    }
    progress.step(format_args!("all {} servers have proved their token", servers.len()));
    let mut description = ClusterDescription::new(&cluster_id, fips);
    description.hsms = servers.iter().map(claim::VerifiedServer::new_hsm).collect::<Result<_>>()?;
    description.hsms.iter_mut().take(1).for_each(|founder| founder.joins = false);
    directory::create(&session, &description, Some(&cluster.kit_file), prompts, progress)?;
    for (server, hsm) in servers.iter().zip(&description.hsms) {
        server.claim(&session, &description, &hsm.hsm_id, progress)?;
    }
    Ok((session, description))
}

pub(crate) fn new_cluster_id() -> Result<String> {
    Ok(new_hsm_id()?.replacen("hsm-", "cluster-", 1))
}

/// Goes on where an interrupted `init` or `restore` has stopped.
pub(crate) fn resume(
    owner_dir: &OwnerDir,
    cluster: &NewClusterSettings,
    prompts: &dyn OwnerPrompts,
    progress: &Progress,
) -> Result<(OwnerSession, ClusterDescription)> {
    let session = directory::open_kit(owner_dir, &cluster.kit_file, prompts)?;
    let owner_dir = &session.dir;
    directory::write_certificates(&session, false)?;
    directory::refresh(owner_dir)?;
    let description = owner_dir.description()?;
    progress.step(format_args!("continuing with {}", description.cluster_id));
    claim::claim_remaining(&session, &description, prompts, progress)?;
    Ok((session, description))
}

/// The last steps of `init` and `restore`: the pin, the gateways, and a first backup.
pub(crate) fn complete(
    session: &OwnerSession,
    description: &mut ClusterDescription,
    cluster: &NewClusterSettings,
    account: Option<&KmsAccountSettings>,
    prompts: &dyn OwnerPrompts,
    progress: &Progress,
) -> Result {
    let owner_dir = &session.dir;
    if cluster.pin {
        servers::pin_cluster_key(owner_dir, description)?;
    }
    // A backup may have revoked the shared certificates.
    directory::write_certificates(session, false)?;
    session.record_holders()?;
    set_up_gateways(session, description, cluster, account, prompts, progress)?;
    let stored = backups::create(owner_dir, |failure| progress.step(format_args!("! {failure}")));
    let stored = stored.map_err(|error| {
        let next = "The cluster runs, but has no backup. Fix the cause, then repeat this command.";
        Error::Multiple(vec![error.to_string(), next.to_owned()])
    })?;
    for made in stored {
        progress.step(format_args!(
            "{} stored the backup {}",
            made.servers.join(", "),
            made.backup.location
        ));
    }
    Ok(())
}

/// Adds the gateways that the options ask for. Existing ones keep their names unless others are given.
fn set_up_gateways(
    session: &OwnerSession,
    description: &mut ClusterDescription,
    cluster: &NewClusterSettings,
    account: Option<&KmsAccountSettings>,
    prompts: &dyn OwnerPrompts,
    progress: &Progress,
) -> Result {
    let owner_dir = &session.dir;
    for (kind, names) in &cluster.gateways {
        let gateways = description.gateways(*kind).get_or_insert_with(GatewayDescription::default);
        if !names.is_empty() {
            gateways.names.clone_from(names);
        }
    }
    let is_first = description.kms.as_ref().is_some_and(|gateways| gateways.generation == 0);
    gateways::reconcile(session, description, account.filter(|_| is_first), prompts, progress)?;
    // Or the next `renew` would go back to the former names.
    owner_dir.save_description(description)
}

impl NewClusterSettings {
    pub(crate) fn server_names(&self) -> Vec<String> {
        self.servers.iter().map(ToString::to_string).collect()
    }
}

fn create_users(
    owner_dir: &OwnerDir,
    description: &ClusterDescription,
    prompts: &dyn OwnerPrompts,
    progress: &Progress,
) -> Result {
    let (mut leader, status) = strongroom_provisioner::reconcile::members::connect_to_leader(
        owner_dir,
        &description.hsms,
    )?;
    if status.phase() != ClusterPhase::Active {
        leader.activate(prompts.secret(OwnerSecret::AdminPassword, true)?.as_bytes())?;
        progress.step(format_args!("cluster activated: `{ADMIN}` has a password"));
    }
    let client = Client::open(client_config::read(owner_dir)?, PROGRAM)?;
    if users::has_user(&client, CRYPTO_USER)? {
        return Ok(());
    }
    let password = String::from_utf8(prompts.secret(OwnerSecret::UserPassword, true)?.into_plain());
    let password =
        password.map_err(|_| usage!("the password of {CRYPTO_USER} is not valid UTF-8"))?;
    client.login(
        ADMIN,
        Role::Admin,
        prompts.secret(OwnerSecret::AdminPassword, false)?.as_bytes(),
    )?;
    users::create(&client, &Login { user: CRYPTO_USER.to_owned(), password })?;
    progress.step(format_args!("crypto user `{CRYPTO_USER}` created"));
    Ok(client.logout()?)
}

/// Signs with a session key as an application would, and verifies here. It leaves no key behind.
fn sign_and_verify(owner_dir: &OwnerDir, prompts: &dyn OwnerPrompts) -> Result {
    let client = Client::open(client_config::read(owner_dir)?, PROGRAM)?;
    client.login(
        CRYPTO_USER,
        Role::CryptoUser,
        prompts.secret(OwnerSecret::UserPassword, false)?.as_bytes(),
    )?;
    let session = client.session(1);
    let mechanism = |kind| Some(Mechanism { kind, parameter: None });
    let template = |attributes: &[(u64, &[u8])]| {
        let attributes =
            attributes.iter().map(|&(kind, value)| Attribute { kind, value: value.to_vec() });
        Some(Template { attributes: attributes.collect() })
    };
    let pair = session.generate_key_pair(GenerateKeyPair {
        mechanism: mechanism(CKM_EC_KEY_PAIR_GEN),
        public_template: template(&[(CKA_EC_PARAMS, Curve::P256.params()), (CKA_VERIFY, &[1])]),
        private_template: template(&[(CKA_SIGN, &[1])]),
    })?;
    let data = Hash::Sha256.digest(MESSAGE);
    let signature = session.sign(Sign {
        handle: pair.private_handle,
        mechanism: mechanism(CKM_ECDSA),
        data,
        prehashed: false,
    })?;
    let attributes = session.get_attributes(pair.public_handle, vec![CKA_EC_POINT])?;
    client.logout()?;
    // CKA_EC_POINT is an OCTET STRING around the point.
    let point = attributes.first().and_then(|point| point.value.last_chunk::<POINT_BYTES>());
    point
        .and_then(|point| {
            UnparsedPublicKey::new(&ECDSA_P256_SHA256_FIXED, point).verify(MESSAGE, &signature).ok()
        })
        .ok_or_else(|| Error::Program {
            program: "the test signature",
            problem: "it does not verify".to_owned(),
        })
}
