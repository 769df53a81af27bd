//! `strongroom renew --reclaim`: the owner says that this is the right one of the clusters with its id.
//!
//! Clients follow the highest sequence that they have seen, so the cluster's key is signed again with a higher one.

use std::collections::BTreeSet;

use strongroom_files::pem;
use strongroom_pki::{ClusterClaims, calendar};
use strongroom_protocols::server::ServerRequest;
use strongroom_provisioner::driver::{Driver as _, ServerClient};
use strongroom_provisioner::{Error, Progress, Result, bail};
use strongroom_wire::backup::DivergedBackup;
use strongroom_wire::cure;
use strongroom_wire::ownership::Ownership;

use crate::{OwnerSession, cluster_key};

/// A sequence is a time of signing, and can never be lowered. One beyond this is a typing error.
const YEARS_AHEAD_MAX: u64 = 100;

/// Checks `--above`, before anything is changed.
pub fn check_above(above: Option<u64>) -> Result {
    if above > Some(calendar::now() + YEARS_AHEAD_MAX * 365 * calendar::DAY_SECONDS) {
        bail!("--above is too large: give the number from the client's message");
    }
    Ok(())
}

/// Signs above `above` and above the clusters whose backups the servers see, and ends the warning about those backups.
pub(crate) fn run(session: &OwnerSession, above: Option<u64>, progress: &Progress) -> Result {
    let OwnerSession { dir: owner_dir, kit } = session;
    let description = owner_dir.description()?;
    let found: Vec<_> = ServerClient::all(owner_dir, &description)
        .map(|it| (DivergedBackups::of(&it), it))
        .collect();
    let sequence = |backup: &DivergedBackup| {
        let mut kits = kit.with_predecessors();
        ClusterClaims::of(
            &kits.find_map(|kit| cluster_key::verify(kit, &backup.cluster_certificate).ok())?,
        )
        .sequence
    };
    let known =
        found.iter().flat_map(|(backups, _)| &backups.present).filter_map(sequence).chain(above);
    // An unknown cluster may have been signed within this second.
    let floor = known.fold(calendar::now(), u64::max);
    let sequence = cluster_key::raise_sequence(owner_dir, &description, kit, floor)?;
    raise_former_sequence(session, floor)?;
    progress.step(format_args!(
        "the cluster's key signed with the sequence {sequence}: a client that reaches this cluster refuses the others from then on"
    ));
    let reported: BTreeSet<_> =
        found.iter().flat_map(|(it, _)| &it.reported).map(|it| it.name.clone()).collect();
    for (_, server) in found.iter().filter(|(it, _)| !it.present.is_empty()) {
        server.call(&ServerRequest::DismissBackups(reported.iter().cloned().collect()))?;
    }
    let present: BTreeSet<_> =
        found.iter().flat_map(|(it, _)| &it.present).map(|it| &it.name).collect();
    for name in present {
        match reported.contains(name) {
            true => progress.step(format_args!("`status` stops warning of {name}; the file stays")),
            false => progress.step(format_args!(
                "! another cluster has a new backup, {name}: see {}",
                cure!(owner_dir, "status")
            )),
        }
    }
    Ok(())
}

/// Until a rotation is finished, clients of the former kit are shown its certificate, which needs the sequence too.
fn raise_former_sequence(session: &OwnerSession, floor: u64) -> Result {
    let Some(former_kit) = session.kit.predecessor() else { return Ok(()) };
    let raise = |ownership: &mut Ownership| {
        let Some(former) = &mut ownership.former_identity else { return Ok(()) };
        let present = cluster_key::verify(former_kit, &former.certificate)?;
        let last = ClusterClaims::of(&present).sequence.unwrap_or_default().max(floor);
        let signed = former_kit.sign_cluster_again(&present, last)?;
        former.certificate = pem::certificate(signed.as_bytes()).map_err(Error::other)?;
        Ok(())
    };
    session.change_ownership("reclaim-former-clients".to_owned(), raise).map(drop)
}

/// Those at one server's destination.
struct DivergedBackups {
    /// What `status` can have shown the owner. Only these are dismissed.
    reported: Vec<DivergedBackup>,
    present: Vec<DivergedBackup>,
}

impl DivergedBackups {
    /// A server that is down is reported elsewhere.
    fn of(server: &ServerClient<'_>) -> Self {
        let ask = || {
            let status = server.connect().and_then(|mut it| it.status());
            status.ok().and_then(|it| it.backups).unwrap_or_default().diverged
        };
        let reported = ask();
        // It makes the server look at its destination, however long that takes.
        let _ = server.open().and_then(|mut it| it.call(&ServerRequest::ListBackups));
        Self { reported, present: ask() }
    }
}
