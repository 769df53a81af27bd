//! The owner's directory. The cluster's own member list is the truth: this is a copy, which the kit can rebuild.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::path::Path;

use strongroom_pki::Certificate;
use strongroom_provisioner::admin::state_text;
use strongroom_provisioner::certificates::parse_certificate;
use strongroom_provisioner::directory::{
    ClusterDescription, GatewayKind, OwnerDir, ServerLocation, create_private_dir,
};
use strongroom_provisioner::driver::{self, ServerConnection, ServerIdentity};
use strongroom_provisioner::kit::RecoveryKit;
use strongroom_provisioner::kit::callers::{Caller, CallerRole};
use strongroom_provisioner::message_kinds::ServerFailure;
use strongroom_provisioner::reconcile::mismatches;
use strongroom_provisioner::reconcile::servers;
use strongroom_provisioner::{Error, Progress, Result, bail};
use strongroom_seal::write_atomically;
use strongroom_wire::admin::{HsmState, MemberStatus, StatusReply};
use zeroize::Zeroizing;

use crate::{OwnerPrompts, OwnerSecret, OwnerSession, claim, gateways, kit_files, options};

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

/// Writes the kit's public certificates, and shared identities for an operator and a viewer, unless the directory is one
/// person's. It replaces those that are revoked or another kit's, and with `renew` all.
pub(crate) fn write_certificates(session: &OwnerSession, renew: bool) -> Result {
    let OwnerSession { dir: owner_dir, kit } = session;
    let hsms = owner_dir.find()?.map(|it| it.hsms).unwrap_or_default();
    let joined: Vec<_> =
        hsms.into_iter().filter(|it| it.server.as_ref().is_some_and(|it| it.has_joined)).collect();
    let settings =
        driver::statuses(owner_dir, &joined).into_iter().flatten().filter_map(|it| it.ownership);
    let shared_id = settings.max_by_key(|it| it.version).map(|it| it.shared_id);
    let is_personal = CallerRole::STORED
        .iter()
        .filter_map(|role| stored_caller(owner_dir, *role))
        .any(|(it, _)| it.name.is_some());
    for role in [CallerRole::Operator, CallerRole::Viewer].into_iter().filter(|_| !is_personal) {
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

/// The result of [`refresh`].
pub enum RefreshOutcome {
    /// Most of the directory's servers agree on the members.
    Confirmed,
    /// Too few of them respond.
    Unconfirmed,
    /// Besides, one of them lists servers that the directory lacks. The text names the cure.
    Outdated(String),
}

/// Updates the description from the cluster: another copy of this directory may have changed the members.
pub fn refresh(owner_dir: &OwnerDir) -> Result<RefreshOutcome> {
    let found = owner_dir.description()?;
    let joined =
        found.hsms.iter().filter_map(|hsm| hsm.server.as_ref()).filter(|server| server.has_joined);
    let locations: Vec<_> = joined.map(|server| server.location.clone()).collect();
    let mut description = found.clone();
    let statuses = own_statuses(owner_dir, &mut description, &locations);
    let is_refusal =
        |it: &&Error| matches!(it, Error::Server { kind: ServerFailure::CallerRevoked, .. });
    if statuses.iter().all(Result::is_err)
        && let Some(refusal) = statuses.iter().filter_map(|it| it.as_ref().err()).find(is_refusal)
    {
        // Otherwise commands would suggest the cures for lost servers.
        bail!("{refusal}");
    }
    let Some(members) = majority_members(&statuses) else {
        let mut responses = statuses.iter().flatten();
        let problem =
            responses.find_map(|it| mismatches::unknown_servers(owner_dir, &found.hsms, it));
        return Ok(problem.map_or(RefreshOutcome::Unconfirmed, RefreshOutcome::Outdated));
    };
    adopt_members(&mut description, &members, &locations);
    if description != found {
        owner_dir.save_description(&description)?;
    }
    Ok(RefreshOutcome::Confirmed)
}

/// Updates the description from the servers that the owner names, if its own can't confirm the members.
fn refresh_from(owner_dir: &OwnerDir, named: &[ServerLocation]) -> Result<ClusterDescription> {
    // The stored credential may be revoked. The kit replaces it later.
    let is_confirmed = matches!(refresh(owner_dir), Ok(RefreshOutcome::Confirmed));
    let mut description = owner_dir.description()?;
    if !is_confirmed
        && let Some(members) = majority_members(&own_statuses(owner_dir, &mut description, named))
    {
        adopt_members(&mut description, &members, named);
        owner_dir.save_description(&description)?;
    }
    Ok(description)
}

/// Makes the directory anew from the kit and the running servers. Without `named`, it asks those that the kit names.
pub fn rebuild(session: &OwnerSession, named: &[ServerLocation], progress: &Progress) -> Result {
    let owner_dir = &session.dir;
    let kit = &session.kit;
    let from_kit = || kit.first_servers().iter().filter_map(|server| server.parse().ok()).collect();
    let locations: Vec<ServerLocation> = if named.is_empty() { from_kit() } else { named.to_vec() };
    create_private_dir(owner_dir.dir())?;
    let statuses = member_statuses(owner_dir, &locations);
    let Some(members) = majority_members(&statuses) else {
        let names: Vec<_> = locations.iter().map(ToString::to_string).collect();
        bail!(
            "cannot rebuild {dir}: no majority of {names} responds as members of {cluster}. If its servers have other \
             names now, run `strongroom init SERVER… --kit KIT{option}` with those. If they are lost, use `strongroom \
             restore`. A new cluster needs a new kit{failures}",
            failures = driver::failure_lines(&statuses),
            dir = owner_dir.dir().display(),
            names = names.join(", "),
            cluster = kit.cluster_id(),
            option = owner_dir.dir_option(),
        );
    };
    let mut description = ClusterDescription::new(kit.cluster_id(), false);
    adopt_members(&mut description, &members, &locations);
    let infos = gateways::describe_servers(owner_dir, &description);
    description.fips = infos.iter().any(|info| info.fips);
    for kind in GatewayKind::ALL {
        *description.gateways(kind) = gateways::newest(&infos, kind);
    }
    write_certificates(session, false)?;
    let is_rotating =
        |it: &StatusReply| it.ownership.as_ref().is_some_and(|it| it.former_identity.is_some());
    if statuses.iter().flatten().any(|it| is_rotating(it) && !it.leader.is_empty()) {
        // The laptop may have been lost in `kit rotate`, before the new kit has signed anything.
        servers::certify_newest_key(owner_dir, &description, kit, progress)?;
    }
    if let Err(e) = servers::write_client_config(owner_dir, &description, progress) {
        // `recover` needs the directory exactly when there is no majority.
        let Error::NoLeader(_) = e else { return Err(e) };
        progress.step("! client.json is not written, because the cluster has no leader");
    }
    owner_dir.save_description(&description)?;
    // Only the members know which shared certificates are valid.
    write_certificates(session, false)?;
    let names: Vec<_> = description.hsms.iter().map(|hsm| hsm.whereabouts()).collect();
    progress.step(format_args!(
        "{} rebuilt: {} on {}",
        owner_dir.dir().display(),
        kit.cluster_id(),
        names.join(", ")
    ));
    Ok(())
}

/// As [`member_statuses`], but only of the description's lineage: a name may lead to a successor or a predecessor.
/// Records that lineage if it is unknown and one of the description's HSMs responds.
fn own_statuses(
    owner_dir: &OwnerDir,
    description: &mut ClusterDescription,
    locations: &[ServerLocation],
) -> Vec<Result<StatusReply>> {
    let statuses = member_statuses(owner_dir, locations);
    let own = statuses.iter().flatten().filter(|status| description.hsm(&status.hsm_id).is_ok());
    // One that is still joining reports 0.
    description.lineage_id = description.lineage_id.or(own.map(StatusReply::lineage_id).max());
    let check = |status: StatusReply| {
        if status.lineage_id() != description.lineage_id.unwrap_or_default() {
            bail!("{} is of another lineage", status.hsm_id);
        }
        Ok(status)
    };
    statuses.into_iter().map(|status| status.and_then(check)).collect()
}

/// The status of each server's HSM, if that is a member.
fn member_statuses(owner_dir: &OwnerDir, locations: &[ServerLocation]) -> Vec<Result<StatusReply>> {
    let ask = |location: &ServerLocation| {
        let ServerConnection { identity: ServerIdentity::Claimed(hsm_id), address, .. } =
            ServerConnection::open(owner_dir, location)?
        else {
            bail!("the server {location} is empty");
        };
        let status = driver::status(owner_dir, &claim::describe(hsm_id, location, address))?;
        if matches!(status.state(), HsmState::Waiting | HsmState::Retired) {
            bail!("the HSM of {location} is {}", state_text(status.state()));
        }
        Ok(status)
    };
    driver::in_parallel(locations, ask)
}

/// The member list that most of the asked servers report. A removed server keeps its certificate and can say anything,
/// but counts only once, under however many names it answers.
fn majority_members(statuses: &[Result<StatusReply>]) -> Option<Vec<MemberStatus>> {
    let mut votes = BTreeMap::<Vec<(String, String)>, BTreeSet<&str>>::new();
    for status in statuses.iter().flatten() {
        let list = status
            .members
            .iter()
            .map(|member| (member.hsm_id.clone(), member.name.clone()))
            .collect();
        let voters = votes.entry(list).or_default();
        voters.insert(&status.hsm_id);
        if voters.len() * 2 > statuses.len() {
            return Some(status.members.clone());
        }
    }
    None
}

/// HSMs that are yet to join or to leave stay in the description.
fn adopt_members(
    description: &mut ClusterDescription,
    members: &[MemberStatus],
    known: &[ServerLocation],
) {
    description.retain_hsms(|hsm| {
        members.iter().any(|member| member.hsm_id == hsm.hsm_id)
            || hsm.leaving.is_some()
            || hsm.server.as_ref().is_some_and(|server| !server.has_joined)
    });
    // A member without a name has been removed, and is about to lose its vote.
    for member in members.iter().filter(|member| !member.name.is_empty()) {
        let address = member.address.parse().unwrap_or(Ipv4Addr::UNSPECIFIED.into());
        if description.hsm(&member.hsm_id).is_err() {
            let via = known
                .iter()
                .find(|location| location.name == member.name)
                .and_then(|location| location.via.clone());
            description.hsms.push(claim::describe(
                member.hsm_id.clone(),
                &ServerLocation { via, ..ServerLocation::of_member(member) },
                address,
            ));
        }
        for hsm in description.hsms.iter_mut().filter(|hsm| hsm.hsm_id == member.hsm_id) {
            (hsm.address, hsm.zone) = (address, member.zone.clone());
            hsm.server.iter_mut().for_each(|server| server.has_joined = true);
            if member.is_released {
                hsm.leaving.get_or_insert_default();
            }
        }
    }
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

/// The description that an earlier `init` or `restore` on these servers has left, if it got as far as its kit.
pub(crate) fn earlier_attempt(
    owner_dir: &OwnerDir,
    kit_file: &Path,
    locations: &[ServerLocation],
) -> Result<Option<ClusterDescription>> {
    owner_dir.check_not_server()?;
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
    // Even under known names, the HSMs may be new ones.
    let found = refresh_from(owner_dir, locations)?;
    if let Some(other) =
        locations.iter().find(|location| !found.hsms.iter().any(|hsm| hsm.is_on(location)))
    {
        return Err(options::not_a_member(owner_dir, &found, other));
    }
    Ok(Some(found))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn adopting_members_drops_only_those_that_had_joined() {
        let hsm = |id: &str, has_joined| {
            let mut hsm =
                claim::describe(id.to_owned(), &id.parse().unwrap(), [10, 0, 0, 1].into());
            hsm.server.as_mut().unwrap().has_joined = has_joined;
            hsm
        };
        let member = |id: &str| MemberStatus {
            hsm_id: id.into(),
            name: id.into(),
            address: "10.0.0.2".into(),
            ..MemberStatus::default()
        };
        let hsms = vec![hsm("stays", true), hsm("removed", true), hsm("pending", false)];
        let mut description = ClusterDescription { hsms, ..ClusterDescription::default() };
        adopt_members(&mut description, &[member("stays"), member("added")], &[]);
        let found: Vec<_> =
            description.hsms.iter().map(|hsm| format!("{} {}", hsm.hsm_id, hsm.address)).collect();
        assert_eq!(found, ["stays 10.0.0.2", "pending 10.0.0.1", "added 10.0.0.2"]);
    }
}
