//! The provisioner of a control plane: clusters, and HSMs as processes on this machine and, by their agents,
//! on others.
//!
//! Each cluster is a folder like `up`'s. The provisioner writes the desired state into `region.json`, then runs `up`'s
//! idempotent steps. It only observes the cluster that `up` made.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::net::{IpAddr, SocketAddr, TcpListener};
use std::path::PathBuf;
use std::process::Child;
use std::sync::{Arc, Mutex, PoisonError};

use rcgen::PublicKeyData as _;
use strongroom_control::request::ClusterRequest;
use strongroom_control::{
    ClusterHealth, ClusterQuota, ExistingCluster, HsmHealth, HsmPlacement, HsmSettings, JoinPolicy,
    OwnerCertificates, PlacementConstraints, PlacementError, ProvisionError, Provisioner,
    RemovalOutcome, stop_point,
};
use strongroom_hsm::check_owner_certificates;
use strongroom_seal::write_atomically;
use strongroom_wire::admin::{HsmState, StatusReply};
use strongroom_wire::message::ClusterPhase;
use strongroom_wire::{PORT_ADMINISTRATION, PORT_CLIENTS, PORT_PEERS};

use crate::administration::Administration;
use crate::error::Error;
use crate::host::{HostWatch, errands, place_on};
use crate::region::{Description, HsmDescription, Leaving, Region};
use crate::running::Running;
use crate::seal::SealArgument;
use crate::steps::Steps;
use crate::{clusters, fleet, members, owner, private_folder, remembered};

/// Ten times the longest silence of a running member.
const HEARD_LATELY_MS: u64 = 10_000;

/// Runs the HSMs of a control plane.
pub(crate) struct Machine {
    region: Region,
    port_offset: u16,
    /// The folder of the region's backup key, if its HSMs have one.
    pub(crate) fleet: Option<PathBuf>,
    /// The seal of this machine's HSMs.
    seal: SealArgument,
    /// How many HSMs may run on this machine.
    here_max: usize,
    /// The other machines.
    hosts: Arc<HostWatch>,
    /// The HSMs that this process started and must reap.
    children: Mutex<Vec<Child>>,
    /// Each impaired HSM's problem at the last check, by id.
    impaired: Mutex<BTreeMap<String, String>>,
}

pub(crate) type Result<T> = std::result::Result<T, ProvisionError>;

/// Only an HSM's own refusal is final. Other errors may pass.
pub(crate) fn failure(error: Error) -> ProvisionError {
    match error {
        Error::Refused(words) => ProvisionError::Refused(words),
        other => ProvisionError::Later(other.to_string()),
    }
}

pub(crate) fn later(error: Error) -> ProvisionError {
    match error {
        Error::HostAway { .. } => ProvisionError::Away(error.to_string()),
        other => ProvisionError::Later(other.to_string()),
    }
}

/// Gives existing HSMs this seal from their next start on.
fn seal_with(region: &Region, seal: &SealArgument) -> std::result::Result<(), Error> {
    if *seal == SealArgument::File {
        return Ok(());
    }
    let clusters = region.made_clusters()?.into_iter();
    for (cluster, description) in clusters.filter(|(_, description)| description.seal != *seal) {
        cluster.describe(&Description { seal: seal.clone(), ..description })?;
    }
    Ok(())
}

impl Machine {
    pub(crate) fn new(region: &Region, settings: HsmSettings, seal: SealArgument) -> Self {
        let HsmSettings { port_offset, fleet, here_max, host_lost } = settings;
        let hosts = HostWatch::start(region.hosts(), host_lost);
        let (region, children) = (region.clone(), Mutex::default());
        if let Err(e) = seal_with(&region, &seal) {
            tracing::error!("existing HSMs keep their old seal: {e}");
        }
        Self {
            region,
            port_offset,
            fleet,
            seal,
            here_max,
            hosts,
            children,
            impaired: Mutex::default(),
        }
    }

    /// Keeps a child HSM, to reap it later.
    pub(crate) fn adopt_child(&self, child: Child) {
        self.children.lock().unwrap_or_else(PoisonError::into_inner).push(child);
    }

    /// Records an HSM's place in the cluster's description, and for a new HSM whether it joins or founds the cluster.
    pub(crate) fn describe_place(
        &self,
        region: &Region,
        description: &mut Description,
        place: &HsmPlacement,
        policy: JoinPolicy,
        joins: bool,
    ) -> Result<()> {
        let mark = clusters::parked_mark(region);
        if mark.exists() {
            fs::remove_file(&mark).map_err(|e| later(Error::file(&mark)(e)))?;
        }
        let before = description.clone();
        description.owner_admits = policy == JoinPolicy::Owner;
        description.fleet.clone_from(&self.fleet);
        match description.hsms.iter_mut().find(|hsm| hsm.hsm_id == place.hsm_id) {
            // A parked HSM comes back, perhaps elsewhere; or an attempt is repeated.
            Some(hsm) => {
                hsm.address = place.address;
                hsm.address_v6 = place.address_v6;
                hsm.zone.clone_from(&place.zone);
            }
            None => description.hsms.push(self.new_hsm(place, joins)?),
        }
        if *description != before {
            region.describe(description).map_err(later)?;
        }
        Ok(())
    }

    fn new_hsm(&self, place: &HsmPlacement, joins: bool) -> Result<HsmDescription> {
        let host = self.hosts.of(place.address).map_err(later)?;
        if host.is_none() && self.here_max == 0 {
            return Err(ProvisionError::Later(format!(
                "no host has the address {}",
                place.address
            )));
        }
        Ok(HsmDescription {
            hsm_id: place.hsm_id.clone(),
            address: place.address,
            address_v6: place.address_v6,
            port_offset: place.port_offset,
            zone: place.zone.clone(),
            joins,
            witness: false,
            host,
            leaving: None,
        })
    }

    /// The folder of a cluster of the control plane.
    pub(crate) fn folder(&self, cluster_id: &str) -> Region {
        Region::at(&self.region.control().join("clusters").join(cluster_id))
    }

    /// A cluster's folder, `up`'s too.
    pub(crate) fn any_folder(&self, cluster_id: &str) -> Region {
        match self.region.find() {
            Ok(Some(description)) if description.cluster_id == cluster_id => self.region.clone(),
            _ => self.folder(cluster_id),
        }
    }

    /// Makes a cluster match its description.
    fn settle(&self, region: &Region, description: &mut Description) -> Result<()> {
        let mut running = Running::default();
        let mut steps = Steps::silent();
        let started = running.start(region, description, false, &mut steps);
        let settled = started.and_then(|()| running.settle(region, description, false, &mut steps));
        let mut children = self.children.lock().unwrap_or_else(PoisonError::into_inner);
        children.extend(running.children.into_iter().map(|(_, child)| child));
        settled.map_err(later)
    }

    /// Whether an HSM could listen at an address of this machine.
    fn is_free(&self, address: IpAddr) -> bool {
        [PORT_CLIENTS, PORT_ADMINISTRATION, PORT_PEERS].into_iter().all(|port| {
            let port = port.saturating_add(self.port_offset);
            TcpListener::bind(SocketAddr::new(address, port)).is_ok()
        })
    }

    /// Forgets processes that have ended.
    fn reap(&self) {
        let mut children = self.children.lock().unwrap_or_else(PoisonError::into_inner);
        children.retain_mut(|child| matches!(child.try_wait(), Ok(None)));
    }

    fn restart_all(&self, region: &Region, cluster_id: &str) -> Result<()> {
        for hsm in region.description().map_err(later)?.serving() {
            self.restart_hsm(cluster_id, &hsm.hsm_id)?;
        }
        Ok(())
    }

    /// An HSM of the cluster that answers.
    pub(crate) fn one_of(&self, region: &Region) -> Result<(Administration, StatusReply)> {
        let hsms = region.description().map_err(later)?.serving();
        let mut why = ProvisionError::Later("the cluster has no HSM".to_owned());
        for hsm in &hsms {
            let answers = Administration::connect(region, hsm).and_then(|mut administration| {
                let status = administration.status()?;
                Ok((administration, status))
            });
            match answers {
                Ok((administration, status)) if status.state() == HsmState::Serving => {
                    return Ok((administration, status));
                }
                Ok((_, status)) => {
                    why = ProvisionError::Later(format!(
                        "{} is {}",
                        hsm.hsm_id,
                        members::word(status.state())
                    ));
                }
                Err(e) => why = later(e),
            }
        }
        Err(why)
    }
}

impl Provisioner for Machine {
    fn create_cluster(&self, cluster_id: &str, fips: bool) -> Result<()> {
        let region = self.folder(cluster_id);
        let make = || {
            private_folder::make(region.dir())?;
            owner::make_provisioner(&region.provisioner())?;
            if region.find()?.is_none() {
                let (cluster_id, seal) = (cluster_id.to_owned(), self.seal.clone());
                region.describe(&Description {
                    cluster_id,
                    fips,
                    seal,
                    ..Description::default()
                })?;
            }
            Ok(())
        };
        make().map_err(later)
    }

    fn add_hsm(&self, cluster_id: &str, place: &HsmPlacement, policy: JoinPolicy) -> Result<()> {
        let region = self.folder(cluster_id);
        let mut description = region.description().map_err(later)?;
        let joins = !description.hsms.is_empty();
        self.describe_place(&region, &mut description, place, policy, joins)?;
        stop_point("add-hsm:described");
        self.settle(&region, &mut description)?;
        let added = description.hsms.iter().find(|hsm| hsm.hsm_id == place.hsm_id);
        let status = added.map(|hsm| Administration::connect(&region, hsm)?.status());
        match status {
            Some(Ok(status)) if status.state() == HsmState::Serving => Ok(()),
            Some(Ok(status)) => {
                Err(ProvisionError::Later(members::word(status.state()).to_owned()))
            }
            Some(Err(e)) => Err(later(e)),
            None => Err(ProvisionError::Later("it has left meanwhile".to_owned())),
        }
    }

    fn restart_hsm(&self, cluster_id: &str, hsm_id: &str) -> Result<()> {
        let region = self.folder(cluster_id);
        let description = region.description().map_err(later)?;
        let hsms: Vec<_> =
            description.hsms.iter().filter(|hsm| hsm.hsm_id == hsm_id).cloned().collect();
        for started in fleet::start(&region, &description, &hsms, false) {
            if let fleet::Started::Now(child) = started.map_err(later)? {
                self.children.lock().unwrap_or_else(PoisonError::into_inner).push(child);
            }
        }
        Ok(())
    }

    fn replace_hsm(&self, cluster_id: &str, old: &str, new: &HsmPlacement) -> Result<()> {
        let region = self.folder(cluster_id);
        let mut description = region.description().map_err(later)?;
        let is_new = description.hsms.iter().all(|hsm| hsm.hsm_id != new.hsm_id);
        if let Some(hsm) = description.hsms.iter_mut().find(|hsm| hsm.hsm_id == old) {
            let stays = hsm.address == new.address;
            let successor = stays.then(|| new.hsm_id.clone());
            // A lost HSM can't give a receipt.
            hsm.leaving = Some(Leaving { force: true, successor });
            if !stays && is_new {
                description.hsms.push(self.new_hsm(new, true)?);
            }
            region.describe(&description).map_err(later)?;
        }
        stop_point("replace-hsm:described");
        self.settle(&region, &mut description)
    }

    fn remove_hsm(&self, cluster_id: &str, hsm_id: &str) -> Result<RemovalOutcome> {
        let region = self.folder(cluster_id);
        let mut description = region.description().map_err(later)?;
        let staying = description.staying();
        let Some(hsm) = description.hsms.iter_mut().find(|hsm| hsm.hsm_id == hsm_id) else {
            return Ok(RemovalOutcome::Gone);
        };
        if staying.iter().all(|other| other.hsm_id == hsm_id) {
            let hsm = hsm.clone();
            let mut stopped = fleet::stop(&region, &[hsm]);
            stopped.pop().transpose().map_err(later)?;
            self.reap();
            self.mark_parked(cluster_id)?;
            return Ok(RemovalOutcome::Parked);
        }
        let force = match Administration::connect(&region, hsm).and_then(|mut hsm| hsm.status()) {
            Ok(status) => match status.state() {
                HsmState::Serving => false,
                HsmState::Waiting | HsmState::Retired => true,
                // Its vote may be needed for its own removal, so it has to be in touch again first.
                state => {
                    // After `down`, the tasks that restart the others wait behind this one.
                    let _ = self.restart_all(&region, cluster_id);
                    return Err(ProvisionError::Later(members::word(state).to_owned()));
                }
            },
            // Force the removal only if it does not start again.
            Err(_) => match self.restart_hsm(cluster_id, hsm_id) {
                Ok(()) => {
                    return Err(ProvisionError::Later(
                        "it is started, to leave by itself".to_owned(),
                    ));
                }
                Err(ProvisionError::Away(words)) if !self.hosts.has_lost(hsm.host.as_deref()) => {
                    return Err(ProvisionError::Later(words));
                }
                Err(_) => true,
            },
        };
        hsm.leaving = Some(Leaving { force, successor: None });
        region.describe(&description).map_err(later)?;
        stop_point("remove-hsm:described");
        self.settle(&region, &mut description)?;
        self.reap();
        Ok(RemovalOutcome::Gone)
    }

    fn mark_parked(&self, cluster_id: &str) -> Result<()> {
        let mark = clusters::parked_mark(&self.folder(cluster_id));
        write_atomically(&mark, b"").map_err(|e| later(e.into()))
    }

    fn cluster_request(&self, cluster_id: &str) -> Result<String> {
        let (mut hsm, _) = self.one_of(&self.folder(cluster_id))?;
        hsm.cluster_request().map_err(later)
    }

    fn check_owner(
        &self,
        cluster_id: &str,
        owner: &OwnerCertificates<'_>,
    ) -> std::result::Result<(), String> {
        let key = ClusterRequest::from_pem(owner.request)?.key.subject_public_key_info();
        check_owner_certificates(&key, cluster_id, owner.signed_certificate, owner.trust_anchor)
            .map_err(|e| e.to_string())
    }

    fn initialise(&self, cluster_id: &str, owner: &OwnerCertificates<'_>) -> Result<()> {
        let region = self.folder(cluster_id);
        // Before initialisation, nothing else restarts a dead HSM.
        self.restart_all(&region, cluster_id)?;
        let (mut hsm, status) = self.one_of(&region)?;
        // HSMs that join check the cluster by it.
        let anchor = region.customer_ca().certificate;
        write_atomically(&anchor, owner.trust_anchor.as_bytes()).map_err(|e| later(e.into()))?;
        if status.phase() != ClusterPhase::Uninitialized {
            // An earlier attempt succeeded, but its reply was lost.
            return Ok(());
        }
        let given = (owner.signed_certificate.to_owned(), owner.trust_anchor.to_owned());
        hsm.initialize(given.0, given.1).map_err(failure)
    }

    fn set_quota(&self, cluster_id: &str, quota: ClusterQuota) -> Result<()> {
        let region = self.folder(cluster_id);
        // A change needs a majority, and no other task starts HSMs while this one waits for it.
        self.restart_all(&region, cluster_id)?;
        let (mut hsm, _) = self.one_of(&region)?;
        hsm.set_quota(quota).map_err(later)
    }

    fn delete_cluster(&self, cluster_id: &str) -> Result<()> {
        let region = self.folder(cluster_id);
        let Some(description) = region.find().map_err(later)? else {
            // Its description goes last.
            return remove(&region);
        };
        for hsm in &description.hsms {
            fleet::end(&region, hsm).map_err(later)?;
            fleet::erase(&region, hsm).map_err(later)?;
        }
        self.reap();
        stop_point("delete-cluster:ended");
        remove(&region)
    }

    fn look(&self, cluster_id: &str) -> ClusterHealth {
        self.reap();
        let region = self.any_folder(cluster_id);
        let Ok(description) = region.description() else { return ClusterHealth::default() };
        let mut look = ClusterHealth::default();
        let hsms = description.serving();
        let statuses = members::statuses(&region, &hsms);
        let heard = heard(&statuses);
        for (hsm, status) in hsms.iter().zip(statuses) {
            let away = match (&status, &hsm.host) {
                (Err(_), Some(host)) => errands::look(&region, hsm, host).err(),
                _ => None,
            };
            let health = match status {
                Err(_) if away.is_some() => {
                    let words = away.map(|e| e.to_string()).unwrap_or_default();
                    let is_lost = self.hosts.has_lost(hsm.host.as_deref());
                    // If the others hear it, only our route to it is broken.
                    if is_lost && !heard.contains(&hsm.hsm_id) {
                        HsmHealth::Stranded(words)
                    } else {
                        HsmHealth::Away(words)
                    }
                }
                Ok(status) => {
                    remembered::note(&region, hsm, &status);
                    look.active |= status.phase() == ClusterPhase::Active;
                    if status.leader == status.hsm_id && !status.cluster_certificate.is_empty() {
                        look.certificate = Some(status.cluster_certificate.clone());
                    }
                    match status.state() {
                        HsmState::Retired | HsmState::Waiting => HsmHealth::Lost(format!(
                            "{} is {}",
                            hsm.hsm_id,
                            members::word(status.state())
                        )),
                        _ => crate::trouble::of(&region, &status)
                            .map_or(HsmHealth::Well, HsmHealth::Impaired),
                    }
                }
                Err(_) if region.zeroised_record(hsm).exists() => {
                    HsmHealth::Lost(format!("{} has destroyed its secrets", hsm.hsm_id))
                }
                Err(_) if !region.device_certificate(hsm).exists() => {
                    HsmHealth::Lost(format!("{} has lost its data", hsm.hsm_id))
                }
                Err(e) => match fleet::disk_trouble(&region, hsm) {
                    Some(trouble) => HsmHealth::Impaired(format!("{e}: {trouble}")),
                    None => HsmHealth::Down(e.to_string()),
                },
            };
            let mut impaired = self.impaired.lock().unwrap_or_else(PoisonError::into_inner);
            match &health {
                HsmHealth::Impaired(words) => impaired.insert(hsm.hsm_id.clone(), words.clone()),
                _ => impaired.remove(&hsm.hsm_id),
            };
            look.hsms.push((hsm.hsm_id.clone(), health));
        }
        look
    }

    fn impairment(&self, hsm_id: &str) -> Option<String> {
        self.impaired.lock().unwrap_or_else(PoisonError::into_inner).get(hsm_id).cloned()
    }

    fn find_place(
        &self,
        search: &PlacementConstraints<'_>,
    ) -> std::result::Result<IpAddr, PlacementError> {
        let kept = search.kept.and_then(|kept| {
            let description = self.folder(search.cluster_id).find().ok().flatten()?;
            description.hsms.into_iter().find(|hsm| hsm.hsm_id == kept)
        });
        let hosts = self.hosts.all();
        let only = kept.as_ref().map(|hsm| hsm.host.as_deref());
        if let Some(address) = place_on(&hosts, search, only) {
            return Ok(address);
        }
        if let Some(Some(host)) = only {
            return Err(PlacementError::Elsewhere(host.to_owned()));
        }
        let is_elsewhere = |address: &IpAddr| hosts.iter().any(|host| host.has(*address));
        let here = search.taken.iter().filter(|address| !is_elsewhere(address)).count();
        if here >= self.here_max {
            return Err(PlacementError::Full);
        }
        let is_free = |address: &&IpAddr| {
            !search.taken.contains(address) && !is_elsewhere(address) && self.is_free(**address)
        };
        search.addresses.iter().find(is_free).copied().ok_or(PlacementError::Taken)
    }

    fn found(&self) -> Vec<ExistingCluster> {
        let Ok(Some(description)) = self.region.find() else { return Vec::new() };
        let place = |hsm: HsmDescription| HsmPlacement {
            hsm_id: hsm.hsm_id,
            address: hsm.address,
            address_v6: hsm.address_v6,
            port_offset: hsm.port_offset,
            zone: hsm.zone,
        };
        let hsms = description.serving().into_iter().map(place).collect();
        vec![ExistingCluster { cluster_id: description.cluster_id, fips: description.fips, hsms }]
    }
}

/// The HSMs that their cluster's leader has just heard.
fn heard(statuses: &[std::result::Result<StatusReply, Error>]) -> BTreeSet<String> {
    let members = statuses.iter().flatten().flat_map(|status| &status.members);
    let heard =
        members.filter(|member| member.last_contact_ms.is_some_and(|ms| ms < HEARD_LATELY_MS));
    heard.map(|member| member.hsm_id.clone()).collect()
}

/// Removes a cluster's folder: the keys of its HSMs' seals go with it.
fn remove(region: &Region) -> Result<()> {
    match fs::remove_dir_all(region.dir()) {
        Err(e) if e.kind() != std::io::ErrorKind::NotFound => {
            Err(ProvisionError::Later(format!("{}: {e}", region.dir().display())))
        }
        _ => Ok(()),
    }
}
