//! `strongroom restore`: a cluster on empty servers, from one backup file.
//!
//! This machine opens only that file's key, and seals it to the first server's HSM. The HSM checks the whole backup and
//! reports what is in it. Only if that is the owner's, and the owner agrees, does it restore. The cluster then makes a
//! new key, because the lost machines had the old one.

use std::net::IpAddr;
use std::path::PathBuf;

use ipnet::IpNet;
use serde::{Deserialize, Serialize};
use strongroom_crypto::SecretBytes;
use strongroom_files::{hex, pem};
use strongroom_hsm::{BackupDescription, describe_backup, open_backup_file_key, open_backup_key};
use strongroom_pki::{Certificate, ClusterClaims, calendar};
use strongroom_provisioner::admin::BackupTransfer;
use strongroom_provisioner::directory::{
    ClusterDescription, GatewayKind, HsmDescription, OwnerDir, read_json, write_json,
};
use strongroom_provisioner::driver::server_protocol::ServerRequest;
use strongroom_provisioner::driver::{self, Driver as _, ServerClient};
use strongroom_provisioner::kit::{RecoveryKit, protect_memory};
use strongroom_provisioner::operations::drill::backup_age;
use strongroom_provisioner::reconcile::servers;
use strongroom_provisioner::reconcile::{Reconciler, members::connect_to_leader};
use strongroom_provisioner::{Error, Progress, Result, bail, certificates, usage};
use strongroom_wire::admin::HsmState;
use strongroom_wire::backup::{BackupContents, SuccessorOptions};

use crate::init::{self, NewClusterSettings};
use crate::{OwnerPrompts, OwnerSession, claim, directory, members, options};

const RECORD_FILE: &str = "restored.json";

/// What only `restore` is asked for.
pub struct RestoreSettings {
    /// The backup.
    pub file: PathBuf,
    /// For a backup of `up` or of a control plane: the directory of that region's backup key.
    pub backup_key_dir: Option<PathBuf>,
    /// For the same: its customerCA's certificate, which the backup must be under.
    pub former_ca: Option<PathBuf>,
    /// Make a new kit even for a backup that has one.
    pub new_kit: bool,
    /// Empty the backup's security group.
    pub clear_security_group: bool,
}

/// What a directory's cluster was restored from.
#[derive(Serialize, Deserialize)]
struct RestoreRecord {
    /// The salt of the backup's header, in hexadecimal digits.
    backup: String,
    /// Whether a security group came back with it.
    has_security_group: bool,
}

/// Restores a backup, or finishes that.
pub fn run(
    owner_dir: &OwnerDir,
    cluster: &NewClusterSettings,
    settings: &RestoreSettings,
    prompts: &dyn OwnerPrompts,
    progress: &Progress,
) -> Result {
    protect_memory()?;
    let header = describe_backup(&settings.file).map_err(Error::file(&settings.file))?;
    former_ca(settings, &header)?;
    let (session, mut description) =
        match directory::earlier_attempt(owner_dir, &cluster.kit_file, &cluster.servers)? {
            Some(found) => {
                if is_running(&found) {
                    check_repeated(owner_dir, &found, settings, &header)?;
                }
                let (session, description) = init::resume(owner_dir, cluster, prompts, progress)?;
                check_key_options(&session.kit, settings, &header)?;
                (session, description)
            }
            None => begin(owner_dir, cluster, settings, &header, prompts, progress)?,
        };
    let owner_dir = &session.dir;
    let mut reconciler = Reconciler::new(owner_dir, progress, false);
    reconciler.start(&description)?;
    if reconciler.check().is_err() && is_running(&description) {
        bail!(
            "{} is the directory of a cluster that has lost servers. To restore onto empty ones, give a new --dir and \
             --kit",
            owner_dir.dir().display()
        );
    }
    reconciler.check()?;
    let first = description.hsms.first().ok_or_else(|| usage!("name at least one server"))?.clone();
    if !is_running(&description) && driver::status(owner_dir, &first)?.state() == HsmState::Waiting
    {
        restore_on(&session, &mut description, &first, settings, &header, prompts, progress)?;
    } else {
        check_repeated(owner_dir, &description, settings, &header)?;
        progress.step(format_args!(
            "! the servers were restored from {} before, and keep their changes since then",
            settings.file.display()
        ));
    }
    // The others join only a cluster whose certificate is under the kit.
    servers::certify_newest_key(owner_dir, &description, &session.kit, progress)?;
    members::reconcile(&session, &mut description, progress)?;
    for kind in GatewayKind::ALL {
        if description
            .gateways(kind)
            .as_ref()
            .is_some_and(|gateways| gateways.generation == 0 && header.kit)
        {
            // The restore has begun one new generation.
            let generation = connect_to_leader(owner_dir, &description.hsms)?.1.generation - 1;
            description.gateways(kind).get_or_insert_default().generation = generation;
        }
    }
    init::complete(&session, &mut description, cluster, None, prompts, progress)?;
    options::check_passwords(owner_dir, prompts)
}

/// Whether the servers have formed their cluster.
fn is_running(description: &ClusterDescription) -> bool {
    description.hsms.iter().any(|hsm| hsm.server.as_ref().is_some_and(|it| it.has_joined))
}

/// Servers that have a cluster restore nothing. So this must be the command that has restored them.
fn check_repeated(
    owner_dir: &OwnerDir,
    found: &ClusterDescription,
    settings: &RestoreSettings,
    header: &BackupDescription,
) -> Result {
    let (dir, file) = (owner_dir.dir().display(), settings.file.display());
    match read_json::<RestoreRecord>(&owner_dir.dir().join(RECORD_FILE))? {
        Some(record) if record.backup == hex(&header.salt) => {
            if settings.clear_security_group && record.has_security_group {
                bail!(
                    "{file} was restored without --clear-security-group: leave that out, and run `cloudhsm-cli cluster \
                     security-group set --networks any`"
                );
            }
            Ok(())
        }
        // Version 0.3.0 began this restore, and wrote no record.
        None if !is_running(found) && found.cluster_id == header.cluster_id => Ok(()),
        _ => Err(usage!(
            "{file} was not restored: {dir} is the directory of {}, whose servers have their keys already. A restore \
             needs empty servers, a new --dir and --kit. `strongroom backup compare {file}{}` shows what it would change",
            found.cluster_id,
            owner_dir.dir_option()
        )),
    }
}

/// Refuses the options for a backup without a kit, if the kit is this backup's.
fn check_key_options(
    kit: &RecoveryKit,
    settings: &RestoreSettings,
    header: &BackupDescription,
) -> Result {
    let owner = Certificate::from_der(&header.trust_anchor).map_err(Error::file(&settings.file))?;
    let given =
        [("--new-kit", settings.new_kit), ("--backup-key-dir", settings.backup_key_dir.is_some())];
    match given.into_iter().find(|(_, is_given)| *is_given && is_kits_ca(kit, &owner)) {
        Some((option, _)) => Err(usage!(
            "the recovery kit opens {}, and the cluster keeps that kit: leave {option} out",
            settings.file.display()
        )),
        None => Ok(()),
    }
}

/// Checks the kit, the file's key and all servers before it writes or changes anything.
fn begin(
    owner_dir: &OwnerDir,
    cluster: &NewClusterSettings,
    settings: &RestoreSettings,
    header: &BackupDescription,
    prompts: &dyn OwnerPrompts,
    progress: &Progress,
) -> Result<(OwnerSession, ClusterDescription)> {
    let makes_kit = !cluster.kit_file.exists() && (!header.kit || settings.new_kit);
    let session = if makes_kit {
        let former = former_ca(settings, header)?.public_key_sha256();
        OwnerSession::new(
            owner_dir,
            RecoveryKit::generate(&header.cluster_id, cluster.server_names(), Some(former))?,
        )?
    } else {
        directory::open_kit(owner_dir, &cluster.kit_file, prompts)?
    };
    check_key_options(&session.kit, settings, header)?;
    file_key(&session.kit, settings, header)?;
    let servers = claim::verify_all(&session.dir, &cluster.servers, prompts)?;
    progress.step(format_args!("all {} servers have proved their token", servers.len()));
    let mut description = ClusterDescription::new(&header.cluster_id, header.fips);
    description.hsms = servers.iter().map(claim::VerifiedServer::new_hsm).collect::<Result<_>>()?;
    directory::create(
        &session,
        &description,
        makes_kit.then_some(&*cluster.kit_file),
        prompts,
        progress,
    )?;
    for (server, hsm) in servers.iter().zip(&description.hsms) {
        server.claim(&session, &description, &hsm.hsm_id, progress)?;
    }
    Ok((session, description))
}

/// The owner that a new kit takes over from: as given, or else as the backup says.
fn former_ca(settings: &RestoreSettings, header: &BackupDescription) -> Result<Certificate> {
    let named = Certificate::from_der(&header.trust_anchor).map_err(Error::file(&settings.file))?;
    match &settings.former_ca {
        Some(file) if certificates::parse_certificate(file)?.public_key != named.public_key => {
            Err(usage!(
                "{} is not a backup of a cluster under {}",
                settings.file.display(),
                file.display()
            ))
        }
        _ => Ok(named),
    }
}

/// The file's key; `None` if key holders have to give the HSM their shares.
fn file_key(
    kit: &RecoveryKit,
    settings: &RestoreSettings,
    header: &BackupDescription,
) -> Result<Option<SecretBytes>> {
    let (file, name) = (&settings.file, settings.file.display());
    let owner = Certificate::from_der(&header.trust_anchor).map_err(Error::file(file))?;
    if header.cluster_id != kit.cluster_id() || !(kit.succeeds(&owner) || is_kits_ca(kit, &owner)) {
        bail!(
            "{name} is a backup of {} under another owner, and this is the kit of {}. Give that cluster's kit; for a \
             backup of `up` or of a control plane, leave --kit out",
            header.cluster_id,
            kit.cluster_id()
        );
    }
    let open = |key| open_backup_file_key(file, key).map_err(Error::file(file));
    if is_kits_ca(kit, &owner) {
        let altered = || {
            Error::InvalidBackup(format!(
                "the recovery kit does not open {name}: the file is damaged or altered"
            ))
        };
        return open(kit.backup_key())?.ok_or_else(altered).map(Some);
    }
    match &settings.backup_key_dir {
        Some(dir) => {
            let other = || {
                Error::InvalidBackup(format!(
                    "the backup key in {} does not open {name}: it is another region's",
                    dir.display()
                ))
            };
            open(&open_backup_key(dir)?)?.ok_or_else(other).map(Some)
        }
        None if header.domain.is_some() => Ok(None),
        None => Err(usage!(
            "{name} needs its region's backup key: add --backup-key-dir, by default that region's DIR/fleet"
        )),
    }
}

fn is_kits_ca(kit: &RecoveryKit, certificate: &Certificate) -> bool {
    certificate.public_key == kit.customer_ca().certificate.public_key
}

fn restore_on(
    session: &OwnerSession,
    description: &mut ClusterDescription,
    first: &HsmDescription,
    settings: &RestoreSettings,
    header: &BackupDescription,
    prompts: &dyn OwnerPrompts,
    progress: &Progress,
) -> Result {
    let owner_dir = &session.dir;
    let kit = &session.kit;
    let server =
        ServerClient::of(owner_dir, first).ok_or_else(|| Error::unknown_hsm(&first.hsm_id))?;
    let file_key = file_key(kit, settings, header)?;
    if file_key.is_none() {
        check_shares(owner_dir, &server, settings)?;
    }
    let mut transfer = BackupTransfer { file_key: file_key.as_ref(), ..BackupTransfer::default() };
    let contents = server.connect()?.transfer_backup(&settings.file, &transfer)?;

    // The header's owner is the kit's CA or its predecessor, but only the contents are authentic.
    let owner = Certificate::from_der(&header.trust_anchor).map_err(Error::file(&settings.file))?;
    let is_move = !is_kits_ca(kit, &owner);
    let owner = if is_move { &owner } else { &kit.customer_ca().certificate };
    let certificate = servers::verify_backup(&contents, owner, kit.cluster_id())?;
    progress.step(format_args!("{} checked: all of its keys decrypt", settings.file.display()));
    show(&contents, header, &certificate, is_move, progress)?;
    if !settings.clear_security_group {
        check_security_group(&contents, server.call(&ServerRequest::Describe)?.caller)?;
    }
    prompts.confirm(
        "A server that once was a member can forge a backup. Is this the one that you expect?",
    )?;

    for kind in GatewayKind::ALL {
        if !is_move
            && contents.user_names.iter().any(|user| user.split(' ').next() == Some(kind.user()))
        {
            description.gateways(kind).get_or_insert_default();
            owner_dir.save_description(description)?;
        }
    }
    let trust_anchor =
        if is_move { kit.customer_ca().certificate.der().to_vec() } else { Vec::new() };
    let has_security_group = !contents.security_group.is_empty() && !settings.clear_security_group;
    let record = RestoreRecord { backup: hex(&header.salt), has_security_group };
    write_json(&owner_dir.dir().join(RECORD_FILE), &record)?;
    transfer.restore = true;
    transfer.successor = Some(SuccessorOptions {
        trust_anchor,
        clear_security_group: settings.clear_security_group,
        copy: None,
    });
    server.connect()?.transfer_backup(&settings.file, &transfer)?;
    progress.step(format_args!("restored on {}", server.location()));
    Ok(())
}

fn check_shares(
    owner_dir: &OwnerDir,
    server: &ServerClient<'_>,
    settings: &RestoreSettings,
) -> Result {
    let shares = server.connect()?.domain_key()?;
    if shares.needed > 0 && shares.given >= shares.needed {
        return Ok(());
    }
    let (file, option) = (settings.file.display(), owner_dir.dir_option());
    bail!(
        "{} waits for the key holders' shares, and has {} so far:\n  \
         strongroom backup show {file} --shares shares\n  \
         strongroom backup share{option} > hsm.pem\n  \
         (each holder seals their share to hsm.pem, as the manual's page on backups says)\n  \
         strongroom backup share SHARE…{option}\n\
         Then repeat this command. The region's backup key works too, if you have it: --backup-key-dir",
        server.location(),
        shares.given
    )
}

fn show(
    contents: &BackupContents,
    header: &BackupDescription,
    certificate: &Certificate,
    is_move: bool,
    progress: &Progress,
) -> Result {
    let line = |name: &str, value: String| progress.line(format_args!("    {name:<14}{value}"));
    line("cluster", contents.cluster_id.clone());
    line(
        "made",
        format!("{}, {} ago", calendar::extended_time(contents.made_ms / 1000), backup_age(header)),
    );
    let sequence = ClusterClaims::of(certificate).sequence;
    let signed = |sequence| format!("{sequence} (signed {})", calendar::extended_time(sequence));
    line("key sequence", sequence.map_or_else(|| "none".to_owned(), signed));
    line("users", contents.user_names.join(", "));
    line("objects", contents.objects.to_string());
    if is_move {
        let der = pem::certificate(contents.trust_anchor.as_bytes()).map_err(Error::other)?;
        line(
            "former owner",
            format!(
                "the customerCA.crt with the SHA-256 fingerprint {}",
                hex(&strongroom_crypto::Hash::Sha256.digest(&der))
            ),
        );
    }
    Ok(())
}

/// The group comes back with the backup, and would shut the owner out of a new network.
fn check_security_group(contents: &BackupContents, caller: Option<IpAddr>) -> Result {
    let group = &contents.security_group;
    let Some(caller) = caller.filter(|_| !group.is_empty()) else { return Ok(()) };
    if group
        .iter()
        .any(|network| network.parse::<IpNet>().is_ok_and(|network| network.contains(&caller)))
    {
        return Ok(());
    }
    bail!(
        "the backup's security group allows only {}, and this machine is {caller}. Add --clear-security-group, and set \
         a new one with `cloudhsm-cli cluster security-group set` afterwards",
        group.join(", ")
    )
}
