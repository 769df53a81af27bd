//! `strongroom kit rotate`: the cluster gets a new recovery kit while it serves.
//!
//! 1. The new kit is stored and read back. It contains the old one.
//! 2. One entry, which the old kit signs, names the new kit and begins a new generation of the cluster's secrets. Each
//!    server follows by itself. Until [`finish`], clients of the old kit are shown the old certificate.
//! 3. The rest is what follows the loss of a server, and each of its steps can be repeated.

use std::path::Path;
use std::time::{Duration, Instant};

use strongroom_client::Config;
use strongroom_provisioner::admin::ownership_of;
use strongroom_provisioner::directory::{GatewayKind, HsmDescription, OwnerDir, shell_quote};
use strongroom_provisioner::driver::{self, ServerClient};
use strongroom_provisioner::kit::RecoveryKit;
use strongroom_provisioner::reconcile::members::connect_to_leader;
use strongroom_provisioner::reconcile::{client_config, servers};
use strongroom_provisioner::{Error, Progress, Result, bail, usage};
use strongroom_seal::write_atomically;
use strongroom_wire::admin::StatusReply;
use strongroom_wire::health::ProblemKind;
use strongroom_wire::ownership::{FormerIdentity, KitRotation};
use zeroize::Zeroizing;

use crate::{
    OwnerPrompts, OwnerSecret, OwnerSession, backups, directory, gateways, kit_files, members,
};

/// The time for all servers to notice the new kit.
const FOLLOW_TIMEOUT: Duration = Duration::from_secs(15);
const POLL_INTERVAL: Duration = Duration::from_millis(100);
const KMIP_CA_FILE: &str = "kmip-ca.crt";

/// The KMIP gateways' CA. Its record is the gateway's business, so the caller provides this.
pub trait KmipAuthority: Sized {
    /// Logs in as the gateways' user.
    fn open(config: Config, pin: Zeroizing<String>) -> Result<Self>;

    /// Makes a new CA, unless a call with this id has. Returns whether it did.
    fn prepare(&self, rotation_id: &str) -> Result<bool>;

    /// Replaces the CA by that one.
    fn activate(&self) -> Result;

    /// The certificates that clients must trust, PEM.
    fn certificates(&self) -> Result<String>;
}

/// Replaces the kit in `old_file` by a new one in `new_file`, or goes on with that.
pub fn begin<K: KmipAuthority>(
    owner_dir: &OwnerDir,
    (old_file, new_file): (&Path, &Path),
    prompts: &dyn OwnerPrompts,
    progress: &Progress,
) -> Result {
    let kit = match new_file.exists() {
        true => reopen(owner_dir, (old_file, new_file), prompts)?,
        false => create(owner_dir, (old_file, new_file), prompts, progress)?,
    };
    let session = OwnerSession::new(owner_dir, kit)?;
    let statuses =
        || Ok::<_, Error>(driver::statuses(&session.dir, &owner_dir.description()?.hsms));
    let committed = match statuses()?.iter().any(Result::is_ok) {
        true => Ok(()),
        false => commit(owner_dir, &session.kit, progress),
    };
    // After a failure too: the entry of this or of a killed command may be committed all the same.
    let deadline = Instant::now() + FOLLOW_TIMEOUT;
    while statuses()?.iter().any(Result::is_err) && Instant::now() < deadline {
        std::thread::sleep(POLL_INTERVAL);
    }
    if statuses()?.iter().all(Result::is_err) {
        committed.map_err(|e| {
            usage!("{e}\nKeep both kits until you know which one the cluster obeys.")
        })?;
    }
    if ownership_of(&leader_status(&session.dir)?)?.former_identity.is_none() {
        bail!(
            "the rotation to {} is finished. For another one, give that kit, and a new name as --out",
            new_file.display()
        );
    }
    complete::<K>(&session, prompts, progress)?;
    let (option, kit) = (owner_dir.dir_option(), shell_quote(&new_file.to_string_lossy()));
    progress.line(format_args!("  strongroom kit rotate --finish{option} --kit {kit}"));
    Ok(())
}

fn create(
    owner_dir: &OwnerDir,
    (old_file, new_file): (&Path, &Path),
    prompts: &dyn OwnerPrompts,
    progress: &Progress,
) -> Result<RecoveryKit> {
    let old = kit_files::open(old_file, OwnerSecret::OriginalPassphrase, prompts)?;
    let holders = prompts.new_holders(old.holders())?;
    directory::is_of_former_kit(owner_dir, &old, old_file)?;
    let old = OwnerSession::new(owner_dir, old)?;
    directory::refresh(&old.dir)?;
    let generation = gateways::password_generation(&check_ready(&old.dir)?);
    directory::write_certificates(&old, false)?;
    let hsms = owner_dir.description()?.hsms;
    let names = hsms.iter().filter_map(HsmDescription::location).map(ToString::to_string).collect();
    let kit = old.kit.into_successor(names, generation)?.held_by(holders);
    kit_files::save(&kit, new_file, prompts, progress).map(|()| kit)
}

fn reopen(
    owner_dir: &OwnerDir,
    (old_file, new_file): (&Path, &Path),
    prompts: &dyn OwnerPrompts,
) -> Result<RecoveryKit> {
    let name = new_file.display();
    let failed = |problem: &dyn std::fmt::Display| {
        usage!(
            "{name} exists, but this command cannot go on with it: {problem}. To go on, put its shares back beside it; for a new rotation, choose another --out"
        )
    };
    let kit =
        kit_files::open(new_file, OwnerSecret::Passphrase, prompts).map_err(|e| failed(&e))?;
    let old = kit_files::open(old_file, OwnerSecret::OriginalPassphrase, prompts)
        .map_err(|e| usage!("{e}\nIf the cluster has taken the new kit already, `strongroom renew` with that one goes on."))?;
    if kit.predecessor().map(RecoveryKit::id) != Some(old.id()) {
        return Err(failed(&format!("`kit rotate` did not make it from {}", old_file.display())));
    }
    if *kit.holders() != prompts.new_holders(kit.holders())? {
        return Err(failed(&format!("it needs {}", kit.holders())));
    }
    directory::is_of_former_kit(owner_dir, &kit, new_file).map(|_| kit)
}

/// Each server needs a certificate from the new kit, and its gateways a new password. Returns the leader's status.
fn check_ready(owner_dir: &OwnerDir) -> Result<StatusReply> {
    let statuses = driver::statuses(owner_dir, &owner_dir.description()?.hsms);
    if statuses.iter().any(Result::is_err) {
        bail!(
            "a new kit needs all servers: start, replace or remove those that fail{}",
            driver::failure_lines(&statuses)
        );
    }
    let status = leader_status(owner_dir)?;
    if ownership_of(&status)?.former_identity.is_some() {
        bail!(
            "the last rotation is not finished: run `strongroom kit rotate --finish{}` first",
            owner_dir.dir_option()
        );
    }
    Ok(status)
}

/// The step after which the old kit no longer counts.
fn commit(owner_dir: &OwnerDir, kit: &RecoveryKit, progress: &Progress) -> Result {
    let old = kit.predecessor().ok_or_else(|| usage!("this kit replaces no other"))?;
    let owner_dir = &owner_dir.as_owner(old)?;
    directory::refresh(owner_dir)?;
    check_ready(owner_dir)?;
    let description = owner_dir.description()?;
    servers::certify_newest_key(owner_dir, &description, old, progress)?;
    let sign = |hsm: &HsmDescription| {
        let server =
            ServerClient::of(owner_dir, hsm).ok_or_else(|| Error::unknown_hsm(&hsm.hsm_id))?;
        kit.sign_server(&server.open()?.certificate, &hsm.hsm_id)
    };
    let anchor = |kit: &RecoveryKit| kit.customer_ca().certificate.der().to_vec();
    let (mut leader, status) = connect_to_leader(owner_dir, &description.hsms)?;
    let mut ownership = ownership_of(&status)?;
    let ended: Vec<_> =
        ownership.credentials.drain(..).map(|it| format!("{} ({})", it.name, it.role)).collect();
    (ownership.holders, ownership.threshold) =
        (kit.holders().names.clone(), kit.holders().threshold);
    ownership.former_identity = Some(FormerIdentity {
        certificate: status.cluster_certificate,
        generation: status.generation,
    });
    ownership.rotation = Some(KitRotation {
        trust_anchor: anchor(kit),
        backup_key: kit.backup_key().public_key().to_vec(),
        server_certificates: description.hsms.iter().map(sign).collect::<Result<_>>()?,
        former_anchors: old.with_predecessors().map(anchor).collect(),
    });
    if !ended.is_empty() {
        progress.step(format_args!(
            "! these credentials end with the old kit, so add them again: {}",
            ended.join(", ")
        ));
    }
    leader.set_ownership(old, ownership, format!("rotate-kit {}", kit.id()))?;
    progress.step("the cluster has taken the new kit");
    Ok(())
}

fn complete<K: KmipAuthority>(
    session: &OwnerSession,
    prompts: &dyn OwnerPrompts,
    progress: &Progress,
) -> Result {
    let owner_dir = &session.dir;
    directory::write_certificates(session, false)?;
    let mut description = owner_dir.description()?;
    servers::certify_newest_key(owner_dir, &description, &session.kit, progress)?;
    members::finish(session, &mut description, prompts, progress)?;
    let mut files = vec![owner_dir.client_config()];
    files.extend(description.kms.as_ref().map(|_| owner_dir.kms_ca()));
    if let Some(kmip) = open_kmip::<K>(session)? {
        kmip.prepare(&session.kit.id())?;
        files.push(write_kmip_ca(owner_dir, &kmip)?);
    }
    backups::create(owner_dir, |failure| progress.step(format_args!("! {failure}")))?;
    progress.step("a backup for the new kit is stored");
    let servers: Vec<_> = leader_status(owner_dir)?.members.into_iter().map(|it| it.name).collect();
    let files: Vec<_> = files.iter().map(|it| it.display().to_string()).collect();
    progress.line(format_args!(
        "Keep the new kit offline: it opens earlier backups too, and the old one opens no new backup.\n\nNext:\n  \
         Check that all its servers are yours: {}.\n  \
         Give clients the new {}. Until then they work with their old files.\n  \
         Libraries of version 0.3.0 must keep the old client.json until the last step, so upgrade them first.",
        servers.join(", "),
        files.join(", "),
    ));
    Ok(())
}

/// Stops serving clients of the former kit.
pub fn finish<K: KmipAuthority>(
    session: &OwnerSession,
    prompts: &dyn OwnerPrompts,
    progress: &Progress,
) -> Result {
    let OwnerSession { dir: owner_dir, kit } = session;
    let status = leader_status(owner_dir)?;
    let ownership = ownership_of(&status)?;
    if ownership.rotation.is_none() {
        bail!(
            "no rotation has begun: run `strongroom kit rotate --out FILE{}` first",
            owner_dir.dir_option()
        );
    }
    let is_pending = ownership.former_identity.is_some();
    let is_signed = servers::verify_cluster_certificate(
        owner_dir,
        kit.cluster_id(),
        &status.cluster_certificate,
    )
    .is_ok();
    let config = std::fs::read(owner_dir.client_config()).ok();
    servers::certify_newest_key(owner_dir, &owner_dir.description()?, kit, progress)?;
    members::finish(session, &mut owner_dir.description()?, prompts, progress)?;
    let kmip = open_kmip::<K>(session)?;
    if is_pending {
        let has_new_ca = kmip.as_ref().map_or(Ok(false), |it| it.prepare(&kit.id()))?;
        if !is_signed || has_new_ca || config != std::fs::read(owner_dir.client_config()).ok() {
            complete::<K>(session, prompts, progress)?;
            bail!(
                "the rotation is not finished, because this directory has got the new files only now: hand them out first"
            );
        }
        for status in driver::statuses(owner_dir, &owner_dir.description()?.hsms).iter().flatten() {
            status
                .problems_of(ProblemKind::KitRotationPending)
                .for_each(|it| progress.line(it.message.split(": ").next().unwrap_or_default()));
        }
        prompts
            .confirm("Clients that lack the new files will fail to connect. Do all have them?")?;
    }
    session.change_ownership("finish-kit-rotation".to_owned(), |ownership| {
        ownership.former_identity = None;
        Ok(())
    })?;
    if let Some(kmip) = &kmip {
        kmip.activate()?;
        let file = write_kmip_ca(owner_dir, kmip)?;
        progress.step(format_args!("{} now has only the new CA. KMIP clients trust the old one too until they get this file", file.display()));
    }
    gateways::restart_all(session)?;
    progress.line("The rotation is finished.");
    Ok(())
}

/// Brings the directory's file with the KMIP CAs up to date, if the cluster has ever had a new kit.
pub fn refresh_kmip_ca<K: KmipAuthority>(session: &OwnerSession) -> Result {
    if session.kit.predecessor().is_some()
        && let Some(kmip) = open_kmip::<K>(session)?
    {
        write_kmip_ca(&session.dir, &kmip)?;
    }
    Ok(())
}

fn open_kmip<K: KmipAuthority>(session: &OwnerSession) -> Result<Option<K>> {
    let open = |_| {
        K::open(
            client_config::read(&session.dir)?,
            gateways::current_pin(session, GatewayKind::Kmip)?,
        )
    };
    session.dir.description()?.kmip.map(open).transpose()
}

fn write_kmip_ca(owner_dir: &OwnerDir, kmip: &impl KmipAuthority) -> Result<std::path::PathBuf> {
    let file = owner_dir.dir().join(KMIP_CA_FILE);
    write_atomically(&file, kmip.certificates()?.as_bytes())?;
    Ok(file)
}

fn leader_status(owner_dir: &OwnerDir) -> Result<StatusReply> {
    Ok(connect_to_leader(owner_dir, &owner_dir.description()?.hsms)?.1)
}
