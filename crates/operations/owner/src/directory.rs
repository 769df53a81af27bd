//! The owner's directory. The cluster's own member list is the truth: this is a copy, which the kit can rebuild.

use std::path::Path;

use strongroom_description::{ClusterDescription, HsmDescription, ServerLocation};
use strongroom_kit::RecoveryKit;
use strongroom_kit::callers::{Caller, CallerRole};
use strongroom_pki::Certificate;
use strongroom_planner::membership::{self, RefreshOutcome};
use strongroom_planner::{Observation, RefusalReason, is_set_up_unfinished, mismatches};
use strongroom_provisioner::certificates::{expiry, parse_certificate};
use strongroom_provisioner::directory::{OwnerDir, SetupLock, create_private_dir};
use strongroom_provisioner::driver;
use strongroom_provisioner::operations::renew::report_certificate;
use strongroom_provisioner::{Error, Progress, Result, bail};
use strongroom_seal::write_atomically;
use zeroize::Zeroizing;

use strongroom_wire::cure;

use crate::observer::{self, Observer};
use crate::{OwnerPrompts, OwnerSecret, OwnerSession, client_file, cluster_key, kit_files};

const SHARED_ROLES: [CallerRole; 2] = [CallerRole::Operator, CallerRole::Viewer];

/// Opens the recovery kit of this directory.
pub fn open_kit(
    owner_dir: &OwnerDir,
    file: &Path,
    prompts: &dyn OwnerPrompts,
) -> Result<OwnerSession> {
    let session =
        OwnerSession::new(owner_dir, kit_files::open(file, OwnerSecret::Passphrase, prompts)?)?;
    if is_of_former_kit(owner_dir, &session.kit, file)? {
        // Another copy of the directory has rotated the kit, or that command was interrupted.
        let statuses = driver::statuses(&session.dir, &owner_dir.description()?.hsms);
        if statuses.iter().all(Result::is_err) {
            bail!(
                "no server accepts the new kit {}{}",
                file.display(),
                driver::failure_lines(&statuses)
            );
        }
        write_certificates(&session, false)?;
    }
    Ok(session)
}

/// Whether the directory is still under one of the kit's predecessors.
///
/// # Errors
/// If it is another cluster's, or under a kit that this one does not know.
pub fn is_of_former_kit(owner_dir: &OwnerDir, kit: &RecoveryKit, file: &Path) -> Result<bool> {
    let Some(found) = owner_dir.find()? else { return Ok(false) };
    let (file, dir) = (file.display(), owner_dir.dir().display());
    if found.cluster_id != kit.cluster_id() {
        bail!(
            "{file} is the kit of {}, but {dir} is the directory of {}",
            kit.cluster_id(),
            found.cluster_id
        );
    }
    let Ok(customer_ca) = parse_certificate(&owner_dir.customer_ca().certificate) else {
        return Ok(false);
    };
    if kit.kit_of(&customer_ca).is_none() && owner_dir.former_customer_cas().exists() {
        bail!(
            "`strongroom kit rotate` has replaced the kit {file}: name the new one with --kit or --share"
        );
    }
    Ok(kit.predecessor().is_some_and(|former| former.kit_of(&customer_ca).is_some()))
}

/// Whether this is the directory of the kit's cluster, and has had another kit since.
pub(crate) fn has_replaced(owner_dir: &OwnerDir, kit: &RecoveryKit) -> bool {
    let former = expiry::read_chain(&owner_dir.former_customer_cas());
    former.iter().any(|it| kit.has_ca(it))
}

/// Writes the kit's public certificates, and shared identities for an operator and a viewer, unless the directory is one
/// person's. It replaces those that are revoked or another kit's, and with `renew` all.
pub(crate) fn write_certificates(session: &OwnerSession, renew: bool) -> Result {
    let OwnerSession { dir: owner_dir, kit } = session;
    if owner_dir.is_dry_run() {
        return Ok(());
    }
    let hsms = owner_dir.find()?.map(|it| it.hsms).unwrap_or_default();
    let joined: Vec<_> =
        hsms.into_iter().filter(|it| it.server.as_ref().is_some_and(|it| it.has_joined)).collect();
    let settings =
        driver::statuses(owner_dir, &joined).into_iter().flatten().filter_map(|it| it.ownership);
    let shared_id = settings.max_by_key(|it| it.version).map(|it| it.shared_id);
    let is_shared = !is_personal(owner_dir);
    for role in SHARED_ROLES.into_iter().filter(|_| is_shared) {
        let stored = stored_caller(owner_dir, role)
            .filter(|(_, it)| it.issuer == kit.customer_ca().certificate.subject);
        let stored_id = stored.map(|(caller, _)| caller.shared_id);
        let shared_id = shared_id.or(stored_id).unwrap_or_default();
        if renew || stored_id != Some(shared_id) {
            write_caller(owner_dir, kit, &Caller::shared(role, shared_id))?;
        }
    }
    write_authorities(owner_dir, kit)
}

/// Whether the directory has one person's credential instead of the shared identities.
fn is_personal(owner_dir: &OwnerDir) -> bool {
    CallerRole::STORED
        .iter()
        .filter_map(|role| stored_caller(owner_dir, *role))
        .any(|(it, _)| it.name.is_some())
}

pub(crate) fn stored_caller(
    owner_dir: &OwnerDir,
    role: CallerRole,
) -> Option<(Caller, Certificate)> {
    let certificate = parse_certificate(&owner_dir.caller(role).certificate).ok()?;
    Some((Caller::of(&certificate)?, certificate))
}

pub(crate) fn write_caller(owner_dir: &OwnerDir, kit: &RecoveryKit, caller: &Caller) -> Result {
    let (files, identity) = (owner_dir.caller(caller.role), kit.issue_caller(caller)?);
    write_atomically(&files.key, Zeroizing::new(identity.key.serialize_pem()).as_bytes())?;
    Ok(write_atomically(&files.certificate, identity.certificate.as_bytes())?)
}

/// customerCA comes last: it says which kit the directory is under.
pub(crate) fn write_authorities(owner_dir: &OwnerDir, kit: &RecoveryKit) -> Result {
    let former: String = kit.with_predecessors().skip(1).map(|it| it.customer_ca().pem()).collect();
    if !former.is_empty() {
        write_atomically(&owner_dir.former_customer_cas(), former.as_bytes())?;
    }
    write_atomically(&owner_dir.kms_ca(), kit.kms_ca().pem().as_bytes())?;
    Ok(write_atomically(&owner_dir.customer_ca().certificate, kit.customer_ca().pem().as_bytes())?)
}

/// For `renew`: replaces the shared identities, and names the owner in the audit log.
pub(crate) fn renew_certificates(session: &OwnerSession, progress: &Progress) -> Result {
    write_certificates(session, true)?;
    if !is_personal(&session.dir) {
        for role in SHARED_ROLES {
            let file = session.dir.caller(role).certificate;
            let expires = parse_certificate(&file)?.expires();
            report_certificate(progress, &file.to_string_lossy(), true, expires);
        }
        progress.step(format_args!(
            "operator.crt and viewer.crt renewed; older copies stay valid until they expire, or {}",
            cure!(session.dir, "credential revoke shared")
        ));
    }
    session.record_command("renew")
}

/// Observes these servers once. `unstored` stands for a description that the directory does not have.
pub(crate) fn observe(
    owner_dir: &OwnerDir,
    unstored: &ClusterDescription,
    locations: &[ServerLocation],
) -> Result<Observation> {
    Observer::default().observe(
        (owner_dir, None),
        observer::directory(owner_dir, unstored)?,
        locations,
    )
}

/// Updates the description from the cluster: another copy of this directory may have changed the members.
pub fn refresh(owner_dir: &OwnerDir) -> Result<RefreshOutcome> {
    let found = owner_dir.description()?;
    let joined =
        found.hsms.iter().filter_map(|hsm| hsm.server.as_ref()).filter(|server| server.has_joined);
    let locations: Vec<_> = joined.map(|server| server.location.clone()).collect();
    let (description, outcome) =
        membership::refresh(&observe(owner_dir, &found, &locations)?).map_err(Error::Plan)?;
    if description != found {
        owner_dir.save_description(&description)?;
    }
    Ok(outcome)
}

/// Makes the directory anew from the kit and the running servers. Without `named`, it asks those that the kit names.
pub fn rebuild(session: &OwnerSession, named: &[ServerLocation], progress: &Progress) -> Result {
    let OwnerSession { dir: owner_dir, kit } = session;
    let from_kit = || kit.first_servers().iter().filter_map(|server| server.parse().ok()).collect();
    let locations: Vec<ServerLocation> = if named.is_empty() { from_kit() } else { named.to_vec() };
    let state = observe(owner_dir, &ClusterDescription::new(kit.cluster_id(), false), &locations)?;
    let description = membership::rebuild(&state, &locations).map_err(Error::Plan)?;
    let members: Vec<_> = description.locations().cloned().collect();
    let state = observe(owner_dir, &description, &members)?;
    let description = membership::with_settings(&state, description);
    let names: Vec<_> = description.hsms.iter().map(HsmDescription::whereabouts).collect();
    let (dir, names) = (owner_dir.dir().display(), names.join(", "));
    if owner_dir.is_dry_run() {
        progress
            .line(format_args!("{dir} would be rebuilt first: {} on {names}", kit.cluster_id()));
        return owner_dir.save_description(&description);
    }
    create_private_dir(owner_dir.dir())?;
    write_certificates(session, false)?;
    let certificate = state.leader().map(|it| &it.status.cluster_certificate);
    if certificate.is_some_and(|it| cluster_key::verify(kit, it).is_err()) {
        // The laptop was lost in `kit rotate` or `restore`, before this kit has signed anything.
        cluster_key::certify_newest_key(owner_dir, &description, kit, progress)?;
    }
    match client_file::write(owner_dir, &description, progress) {
        // `recover` needs the directory exactly when there is no majority.
        Err(Error::NoLeader(_)) => {
            progress.step("! client.json is not written, because the cluster has no leader")
        }
        written => drop(written?),
    }
    owner_dir.save_description(&description)?;
    // Only the members know which shared certificates are valid.
    write_certificates(session, false)?;
    progress.step(format_args!("{dir} rebuilt: {} on {names}", kit.cluster_id()));
    Ok(())
}

/// Writes what must be on disk before a server is claimed. The description comes first: a kit without one means a lost
/// directory, and never begins a second cluster.
pub(crate) fn create(
    session: &OwnerSession,
    description: &ClusterDescription,
    new_kit: Option<&Path>,
    prompts: &dyn OwnerPrompts,
    progress: &Progress,
) -> Result {
    let owner_dir = &session.dir;
    new_kit.map(|_| prompts.new_passphrases()).transpose()?;
    create_private_dir(owner_dir.dir())?;
    let _lock = owner_dir.lock_for_changes(progress)?;
    if owner_dir.find()?.is_some() && owner_dir.customer_ca().certificate.exists() {
        bail!(
            "another command has just begun a cluster in {}: wait for its end",
            owner_dir.dir().display()
        );
    }
    owner_dir.save_description(description)?;
    new_kit.map(|file| kit_files::save(&session.kit, file, prompts, progress)).transpose()?;
    write_certificates(session, false)
}

/// Makes `init` and `restore` take turns in one directory.
pub(crate) fn lock_for_setup(
    owner_dir: &OwnerDir,
    progress: &Progress,
) -> Result<Option<SetupLock>> {
    owner_dir.check_not_server()?;
    (!owner_dir.is_dry_run()).then(|| owner_dir.lock_for_setup(progress)).transpose()
}

/// The description that an earlier `init` or `restore` on these servers has left, if it got as far as its kit.
pub(crate) fn earlier_attempt(
    owner_dir: &OwnerDir,
    kit_file: &Path,
    locations: &[ServerLocation],
) -> Result<Option<ClusterDescription>> {
    let Some(found) = owner_dir.find()? else {
        if owner_dir.region().control().exists() {
            bail!("{} belongs to a control plane: choose a new --dir", owner_dir.dir().display());
        }
        return Ok(None);
    };
    let dir = owner_dir.dir().display();
    if !found.has_servers() {
        bail!("{dir} is a region of `strongroom up`: choose a new --dir");
    }
    if !kit_file.exists() && !owner_dir.customer_ca().certificate.exists() {
        return Ok(None);
    }
    // The stored credential may be revoked. The kit replaces it later.
    let is_confirmed = matches!(refresh(owner_dir), Ok(RefreshOutcome::Confirmed));
    let mut state = observe(owner_dir, &found, locations)?;
    // Even under known names, the HSMs may be new ones.
    if !is_confirmed && let Some(description) = membership::refresh_from(&state, locations) {
        owner_dir.save_description(&description)?;
        state.directory.description = description;
    }
    let is_unfinished = state.leader().is_some_and(|it| is_set_up_unfinished(&it.status));
    match locations
        .iter()
        .find(|location| !state.description().hsms.iter().any(|hsm| hsm.is_on(location)))
    {
        Some(other) if !is_unfinished => Err(Error::Plan(
            RefusalReason::UnknownServer.with(mismatches::not_a_member(&state, other)),
        )),
        _ => Ok(Some(state.directory.description)),
    }
}
