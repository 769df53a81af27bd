//! `strongroom renew --reclaim`: the owner says that this is the right one of the clusters with its id.
//!
//! Clients follow the highest sequence that they have seen, so the cluster's key is signed again with a higher one.

use std::collections::BTreeSet;

use strongroom_pki::{ClusterClaims, calendar};
use strongroom_provisioner::driver::server_protocol::ServerRequest;
use strongroom_provisioner::driver::{Driver as _, ServerClient};
use strongroom_provisioner::reconcile::servers;
use strongroom_provisioner::{Progress, Result, bail};
use strongroom_wire::backup::DivergedBackup;

use crate::OwnerSession;

/// A sequence is a time of signing, and can never be lowered. One beyond this is a typing error.
const YEARS_AHEAD_MAX: u64 = 100;

/// Signs above `above` and above the clusters whose backups the servers see, and ends the warning about those backups.
pub fn run(session: &OwnerSession, above: Option<u64>, progress: &Progress) -> Result {
    let OwnerSession { dir: owner_dir, kit } = session;
    if above > Some(calendar::now() + YEARS_AHEAD_MAX * 365 * calendar::DAY_SECONDS) {
        bail!("--above is too large: give the number from the client's message");
    }
    let description = owner_dir.description()?;
    let found: Vec<_> = ServerClient::all(owner_dir, &description)
        .map(|it| (DivergedBackups::of(&it), it))
        .collect();
    let sequence = |backup: &DivergedBackup| {
        let certificate = servers::verify_cluster_certificate(
            owner_dir,
            kit.cluster_id(),
            &backup.cluster_certificate,
        );
        ClusterClaims::of(&certificate.ok()?).sequence
    };
    let known =
        found.iter().flat_map(|(backups, _)| &backups.present).filter_map(sequence).chain(above);
    // An unknown cluster may have been signed within this second.
    let floor = known.fold(calendar::now(), u64::max);
    servers::certify_newest_key(owner_dir, &description, kit, progress)?;
    let sequence = servers::raise_sequence(owner_dir, &description, kit, floor)?;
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
                "! another cluster has a new backup, {name}: see `strongroom status{}`",
                owner_dir.dir_option()
            )),
        }
    }
    Ok(())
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
