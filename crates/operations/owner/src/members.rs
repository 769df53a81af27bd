//! Changes of a cluster's servers. These only say which members there should be; the reconciler adds and removes them.

use strongroom_files::pem;
use strongroom_pki::calendar;
use strongroom_provisioner::admin::impairment;
use strongroom_provisioner::certificates::resign;
use strongroom_provisioner::directory::{
    ClusterDescription, HsmDescription, OwnerDir, PendingRemoval, ServerLocation,
};
use strongroom_provisioner::driver::server_protocol::ServerRequest;
use strongroom_provisioner::driver::{self, ServerConnection, ServerIdentity};
use strongroom_provisioner::kit::certificates::CLUSTER_DAYS;
use strongroom_provisioner::operations::remove;
use strongroom_provisioner::reconcile::servers;
use strongroom_provisioner::reconcile::{Reconciler, members, mismatches};
use strongroom_provisioner::{Error, Progress, Result, bail, usage};
use strongroom_wire::admin::{HsmState, StatusReply};

use crate::claim::{self, VerifiedServer};
use crate::{OwnerPrompts, OwnerSession, directory, gateways};

/// Adds servers. One that is a member already is known by this name from now on.
pub fn add(
    session: &OwnerSession,
    locations: &[ServerLocation],
    prompts: &dyn OwnerPrompts,
    progress: &Progress,
) -> Result {
    let owner_dir = &session.dir;
    let mut description = owner_dir.description()?;
    claim::check_locations(locations.iter())?;
    for location in locations {
        enrol(session, &mut description, location, None, prompts, progress)?;
    }
    finish(session, &mut description, prompts, progress)?;
    // Other members that are down are only reported, but these were asked for.
    for hsm in description.hsms.iter().filter(|hsm| locations.iter().any(|it| hsm.is_on(it))) {
        if let Err(error) = driver::status(owner_dir, hsm) {
            let (name, option) = (hsm.name(), owner_dir.dir_option());
            bail!("{error}\nIf its data is lost, run `strongroom replace {name}{option}`");
        }
    }
    Ok(())
}

/// Replaces the server `old`, a name or an HSM's id, by `new`, or by a new machine of the same name. With `force`, the
/// cluster takes no receipt from it and gets a new key.
pub fn replace(
    session: &OwnerSession,
    (old, new): (&str, Option<&ServerLocation>),
    force: bool,
    prompts: &dyn OwnerPrompts,
    progress: &Progress,
) -> Result {
    let owner_dir = &session.dir;
    let mut description = owner_dir.description()?;
    let Some(old) = description.find_hsm(old).cloned() else {
        return finish_replacement(session, (old, new), force, prompts, progress);
    };
    let new = new.or(old.location()).ok_or_else(|| Error::unknown_hsm(&old.hsm_id))?.clone();
    let identity = ServerConnection::open(owner_dir, &new)?.identity;
    let is_same_machine = identity == ServerIdentity::Claimed(old.hsm_id.clone());
    if !is_same_machine {
        check_is_no_member(owner_dir, &description, &old, &identity)?;
    }
    let is_distrusted = force || old.leaving.as_ref().is_some_and(|leaving| leaving.distrusted);
    let is_healthy = !is_distrusted && is_healthy(owner_dir, &old);
    if is_same_machine && is_healthy && old.leaving.is_none() {
        progress.step(format_args!("{new} runs {} and is healthy, so it stays", old.hsm_id));
        return add(session, &[new], prompts, progress);
    }
    let enrol_new = |description: &mut ClusterDescription| {
        enrol(session, description, &new, Some(&old.hsm_id), prompts, progress)?;
        finish(session, description, prompts, progress)
    };
    if is_healthy && !is_same_machine {
        // It can give a receipt for its secrets, and the cluster is never short of a member.
        enrol_new(&mut description)?;
        return remove::leave(owner_dir, &old.hsm_id, false, Some(&session.kit), progress);
    }
    if description.hsms.len() == 1 {
        bail!(
            "{} is the only server. If it works, add another with `strongroom add` first. If it is lost, only a \
             backup has its keys: use `strongroom restore`",
            old.whereabouts()
        );
    }
    let call = |request| ServerConnection::open(owner_dir, &new)?.call_for_info(&request);
    if is_same_machine && !call(ServerRequest::Describe)?.is_version_0_3() {
        call(ServerRequest::CheckSeal)
            .map_err(|e| usage!("{e}\nNothing was changed: the new HSM needs a seal first."))?;
    }
    let leaving = PendingRemoval { force: true, distrusted: force, successor: None };
    description.mark_for_removal(&old.hsm_id, leaving);
    if is_same_machine {
        // It takes a token again only once it is erased.
        owner_dir.save_description(&description)?;
        finish(session, &mut description, prompts, progress)?;
    }
    enrol_new(&mut description)
}

/// Replacing a server by another member would only shrink the cluster. An interrupted `replace` may have added it, though.
fn check_is_no_member(
    owner_dir: &OwnerDir,
    description: &ClusterDescription,
    old: &HsmDescription,
    new: &ServerIdentity,
) -> Result {
    let ServerIdentity::Claimed(hsm_id) = new else { return Ok(()) };
    let server = description.hsm(hsm_id).ok().and_then(|hsm| hsm.server.as_ref());
    match server {
        Some(server) if server.has_joined && server.replaces.as_ref() != Some(&old.hsm_id) => {
            bail!(
                "{} is a member already, so it can't replace {name}. Name an empty server, or shrink the cluster with \
             `strongroom leave {name}{}`",
                server.location,
                owner_dir.dir_option(),
                name = old.name(),
            )
        }
        _ => Ok(()),
    }
}

/// `old` is not in the description: an interrupted `replace` or a `recover` may have removed it.
fn finish_replacement(
    session: &OwnerSession,
    (old, new): (&str, Option<&ServerLocation>),
    force: bool,
    prompts: &dyn OwnerPrompts,
    progress: &Progress,
) -> Result {
    let owner_dir = &session.dir;
    let description = owner_dir.description()?;
    let departed = description.find_departed(old);
    let Some((departed, new)) = departed.and_then(|hsm| Some((hsm, new.or(hsm.location())?)))
    else {
        bail!(
            "the cluster has no server {old}. `strongroom status{option}` lists them, and `strongroom add \
             SERVER{option}` adds one",
            option = owner_dir.dir_option()
        );
    };
    remove::report_departed(owner_dir, departed, force, progress)?;
    add(session, std::slice::from_ref(new), prompts, progress)
}

/// Whether it works, or only waits to join.
fn is_healthy(owner_dir: &OwnerDir, hsm: &HsmDescription) -> bool {
    let has_joined = hsm.server.as_ref().is_some_and(|server| server.has_joined);
    match driver::status(owner_dir, hsm) {
        Ok(status) if has_joined => {
            matches!(status.state(), HsmState::Serving | HsmState::CatchingUp)
                && impairment(owner_dir, &status).is_none()
        }
        Ok(_) => true,
        // Its HSM is not started yet.
        Err(error) => !has_joined && matches!(error, Error::Server { .. }),
    }
}

/// Puts a server into the description, and claims it. `replaces` is the id of the HSM whose place it takes.
fn enrol(
    session: &OwnerSession,
    description: &mut ClusterDescription,
    location: &ServerLocation,
    replaces: Option<&String>,
    prompts: &dyn OwnerPrompts,
    progress: &Progress,
) -> Result {
    let owner_dir = &session.dir;
    let mut connection = ServerConnection::open(owner_dir, location)?;
    let claimed_for = match &connection.identity {
        ServerIdentity::Claimed(hsm_id) => Some(hsm_id.clone()),
        ServerIdentity::Unclaimed => None,
    };
    let is_this = |hsm: &HsmDescription| Some(&hsm.hsm_id) == claimed_for.as_ref();
    let has_joined =
        |hsm: &HsmDescription| hsm.server.as_ref().is_some_and(|server| server.has_joined);
    let note_predecessor = |hsm: &mut HsmDescription| {
        if let (Some(server), Some(old)) = (&mut hsm.server, replaces) {
            server.replaces = Some(old.clone());
        }
    };
    // An interrupted command may have left an HSM here that never joined.
    description.hsms.retain(|hsm| is_this(hsm) || has_joined(hsm) || !hsm.is_on(location));
    let staying = description.staying();
    if let Some(hsm) = staying.iter().find(|hsm| hsm.is_on(location) && !is_this(hsm)) {
        bail!(
            "the cluster has {} on {location}, but another server answers there now: if the old one is lost, run \
             `strongroom replace {location}{}`",
            hsm.hsm_id,
            owner_dir.dir_option()
        );
    }
    let others = staying.iter().filter(|hsm| !is_this(hsm)).filter_map(HsmDescription::location);
    claim::check_locations(others.chain([location]))?;

    if let Some(known) = description.hsms.iter_mut().find(|hsm| is_this(hsm)) {
        if known.leaving.is_some() {
            bail!(
                "the removal of {location} is not finished. Run `strongroom leave {location}{}`, and then add it again",
                owner_dir.dir_option()
            );
        }
        connection.call(&ServerRequest::Rename(location.name.clone()))?;
        note_predecessor(known);
        if let Some(server) = known.server.as_mut().filter(|server| server.location != *location) {
            progress.step(format_args!(
                "{} has moved from {} to {location}",
                known.hsm_id, server.location
            ));
            (server.location, known.address) = (location.clone(), connection.address);
        }
        return owner_dir.save_description(description);
    }
    if let Some(hsm_id) = claimed_for {
        // A removed server's certificate admits it to nothing: it must prove a token like any other.
        connection.call(&ServerRequest::Erase { force: false }).map_err(|error| {
            let is_serving = |status: &StatusReply| status.state() == HsmState::Serving;
            let own = driver::statuses(owner_dir, &description.hsms);
            if own.iter().flatten().any(is_serving) {
                return error;
            }
            let cure = mismatches::replaced_servers_cure(owner_dir);
            usage!("{location} runs {hsm_id}, which this directory does not know. {cure}")
        })?;
        progress.step(format_args!("{location} erased: its {hsm_id} is no longer a member"));
    }
    // Without a majority it could not join, and a claimed server can't take a backup either.
    members::connect_to_leader(owner_dir, &description.staying())?;
    let server = VerifiedServer::verify(owner_dir, location, prompts)?;
    server.confirm(prompts)?;
    let mut hsm = server.new_hsm()?;
    note_predecessor(&mut hsm);
    description.hsms.push(hsm.clone());
    owner_dir.save_description(description)?;
    server.claim(session, description, &hsm.hsm_id, progress)
}

/// Makes the cluster match the description. A member that is down is only reported; one that should join must.
pub(crate) fn reconcile(
    session: &OwnerSession,
    description: &mut ClusterDescription,
    progress: &Progress,
) -> Result {
    let owner_dir = &session.dir;
    let mut reconciler = Reconciler::new(owner_dir, progress, false).with_kit(Some(&session.kit));
    reconciler.start(description)?;
    for hsm in &description.hsms {
        match (reconciler.failure(&hsm.hsm_id), &hsm.server) {
            (Some(failure), Some(server)) if !server.has_joined => {
                let (location, option) = (&server.location, owner_dir.dir_option());
                bail!(
                    "{failure}\nIt is yet to join. Repeat this command, or give it up: `strongroom leave {location} --force{option}`"
                )
            }
            (Some(failure), _) => progress.step(format_args!("! {failure}")),
            (None, _) => {}
        }
    }
    reconciler.reconcile(description).map_err(|error| reconciler.with_crashes(description, error))
}

pub(crate) fn finish(
    session: &OwnerSession,
    description: &mut ClusterDescription,
    prompts: &dyn OwnerPrompts,
    progress: &Progress,
) -> Result {
    reconcile(session, description, progress)?;
    gateways::reconcile(session, description, None, prompts, progress)
}

/// After `recover`: forgets all servers but the survivors, and signs the cluster's new key.
pub fn keep_survivors(
    session: &OwnerSession,
    survivors: &[String],
    prompts: &dyn OwnerPrompts,
    progress: &Progress,
) -> Result {
    let owner_dir = &session.dir;
    let mut description = owner_dir.description()?;
    for hsm in &mut description.hsms {
        if survivors.contains(&hsm.hsm_id) {
            // The recovery has cancelled all departures. A suspect must still go.
            hsm.leaving.take_if(|leaving| !leaving.distrusted);
        } else {
            hsm.leaving.get_or_insert_default().force = true;
        }
    }
    description.retain_hsms(|hsm| survivors.contains(&hsm.hsm_id));
    owner_dir.save_description(&description)?;
    finish(session, &mut description, prompts, progress)
}

/// Gives the gateways a new password if a server was lost.
pub fn update_gateways(
    session: &OwnerSession,
    prompts: &dyn OwnerPrompts,
    progress: &Progress,
) -> Result {
    let owner_dir = &session.dir;
    gateways::reconcile(session, &mut owner_dir.description()?, None, prompts, progress)
}

/// Renews all that the kit has signed and that can expire, and finishes whatever an interrupted command has left.
pub fn renew(session: &OwnerSession, prompts: &dyn OwnerPrompts, progress: &Progress) -> Result {
    let owner_dir = &session.dir;
    let (kit, mut description) = (&session.kit, owner_dir.description()?);
    directory::write_certificates(session, true)?;
    progress.step("operator.crt and viewer.crt renewed; older copies stay valid until they expire, or `strongroom credential revoke shared`");
    session.record_command("renew")?;
    session.record_holders()?;
    servers::certify_newest_key(owner_dir, &description, kit, progress)?;
    let (mut leader, status) = members::connect_to_leader(owner_dir, &description.hsms)?;
    let mut certificate = servers::verify_cluster_certificate(
        owner_dir,
        kit.cluster_id(),
        &status.cluster_certificate,
    )?;
    if certificate.expiry_warning(calendar::now()).is_some() {
        certificate = resign::with_lifetime(&certificate, &kit.customer_ca().key, CLUSTER_DAYS)?;
        leader
            .initialize(pem::encode("CERTIFICATE", certificate.der()), kit.customer_ca().pem())?;
    }
    progress.step(format_args!(
        "the cluster's certificate is valid until {}",
        calendar::extended_time(certificate.expires())
    ));
    finish(session, &mut description, prompts, progress)
}
