//! What runs HSMs: the control plane says what is wanted, a provisioner does it.
//!
//! Each step can be repeated, and finds done what was done before: the control plane may have been
//! killed anywhere in between.

use std::net::{IpAddr, Ipv6Addr};
use std::path::PathBuf;
use std::time::Duration;

use serde::Deserialize;

use crate::backups::Backups;
use crate::observer::Observer;
use crate::region_file::JoinPolicy;

/// Runs HSMs.
pub trait Provisioner: Backups + Observer {
    /// Makes what a cluster is kept in, whose HSMs keep FIPS mode's rules or not.
    ///
    /// # Errors
    /// Why it could not be.
    fn create_cluster(&self, cluster_id: &str, fips: bool) -> Result<(), Failure>;

    /// Has an HSM run, be a member, and serve. The first of a cluster makes the cluster.
    ///
    /// # Errors
    /// Why it does not yet.
    fn add_hsm(&self, cluster_id: &str, hsm: &HsmPlace, policy: JoinPolicy) -> Result<(), Failure>;

    /// Has an HSM run again that is a member and does not run.
    ///
    /// # Errors
    /// Why it does not; [`Failure::Away`] where its host does not answer.
    fn restart_hsm(&self, cluster_id: &str, hsm_id: &str) -> Result<(), Failure>;

    /// Has a new HSM take a member's place, at its address or elsewhere. The member need not answer any
    /// more.
    ///
    /// # Errors
    /// Why it could not be.
    fn replace_hsm(&self, cluster_id: &str, old: &str, new: &HsmPlace) -> Result<(), Failure>;

    /// Has an HSM leave its cluster and destroy its secrets. The last one of a cluster that is kept
    /// stops instead: another start finds its keys.
    ///
    /// # Errors
    /// Why it could not be.
    fn remove_hsm(&self, cluster_id: &str, hsm_id: &str) -> Result<Removed, Failure>;

    /// Notes in the cluster's folder that its last HSM is stopped on purpose, for `strongroom status`.
    ///
    /// # Errors
    /// The note can't be written.
    fn mark_parked(&self, cluster_id: &str) -> Result<(), Failure>;

    /// What ailed an HSM at the last look, if it was [`Health::Impaired`]. This is kept in memory: a full disk may
    /// keep it out of the region's state.
    fn impairment(&self, _hsm_id: &str) -> Option<String> {
        None
    }

    /// The certificate signing request of the cluster's key, PEM.
    ///
    /// # Errors
    /// If no HSM of it answers.
    fn cluster_request(&self, cluster_id: &str) -> Result<String, Failure>;

    /// Whether an owner's certificates are good for a cluster: what is wrong with them, in words.
    ///
    /// # Errors
    /// The first check that they fail.
    fn check_owner(&self, cluster_id: &str, owner: &Owner<'_>) -> Result<(), String>;

    /// Gives the cluster its owner.
    ///
    /// # Errors
    /// If the HSMs refuse, or none answers.
    fn initialise(&self, cluster_id: &str, owner: &Owner<'_>) -> Result<(), Failure>;

    /// Says how much a cluster holds from now on; what is there stays.
    ///
    /// # Errors
    /// If its HSMs have no majority, or none answers.
    fn set_quota(&self, cluster_id: &str, quota: Quota) -> Result<(), Failure>;

    /// Destroys what is left of a cluster without HSMs, keys that are kept stopped included.
    ///
    /// # Errors
    /// Why it could not be.
    fn delete_cluster(&self, cluster_id: &str) -> Result<(), Failure>;

    /// How a cluster's HSMs do, and whether it is active. An HSM that is not listed is not known.
    fn look(&self, cluster_id: &str) -> Look;

    /// Where another HSM could listen. It must answer from what it knows: a request waits for it.
    ///
    /// # Errors
    /// Why nowhere.
    fn find_place(&self, search: &Search<'_>) -> Result<IpAddr, NoPlace>;

    /// Clusters that somebody else has made here and keeps running.
    fn found(&self) -> Vec<Found>;
}

/// What the region file says of all HSMs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HsmSettings {
    /// Added to their ports.
    pub port_offset: u16,
    /// The folder with the key by which they restore one another's backups.
    pub fleet: Option<PathBuf>,
    /// How many may run on the control plane's own machine.
    pub here_max: usize,
    /// How long a host may be silent before its HSMs are replaced.
    pub host_lost: Duration,
}

/// What an HSM's place has to be.
#[derive(Clone, Copy, Debug)]
pub struct Search<'a> {
    /// Of which cluster it is.
    pub cluster_id: &'a str,
    /// `hsm-…`, where it is one that was kept: its keys are where it was.
    pub kept: Option<&'a str>,
    /// Availability zone.
    pub zone: &'a str,
    /// Addresses that would do, the best first.
    pub addresses: &'a [IpAddr],
    /// Those that the region's HSMs have.
    pub taken: &'a [IpAddr],
    /// Those of them that the cluster's have.
    pub siblings: &'a [IpAddr],
}

/// Why there is no place for another HSM.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NoPlace {
    /// No host of the zone has room.
    Full,
    /// None of the addresses is free.
    Taken,
    /// The HSM was kept on another host, which these words name.
    Elsewhere(String),
}

/// Where an HSM is to run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HsmPlace {
    /// `hsm-…`
    pub hsm_id: String,
    /// Where it listens.
    pub address: IpAddr,
    /// Another one, of a cluster of network type DUALSTACK.
    pub address_v6: Option<Ipv6Addr>,
    /// Added to its ports.
    pub port_offset: u16,
    /// Availability zone.
    pub zone: String,
}

/// How much a cluster holds, by its HSM type; 0 of something is as much as an HSM can.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Quota {
    /// Keys; both halves of a pair count.
    pub keys: u32,
    /// Those of them that are halves of a pair.
    pub asymmetric_keys: u32,
    /// Users, the HSMs' own among them.
    pub users: u32,
}

/// The certificates by which an owner claims a cluster.
#[derive(Clone, Copy)]
pub struct Owner<'a> {
    /// What the cluster asked to have signed, PEM.
    pub request: &'a str,
    /// The cluster's certificate, PEM.
    pub signed_certificate: &'a str,
    /// customerCA, PEM.
    pub trust_anchor: &'a str,
}

/// How an HSM went.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Removed {
    /// Its secrets are destroyed.
    Gone,
    /// It was the last one: it is stopped, and kept for the next one.
    Parked,
}

/// How a cluster does.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Look {
    /// Each HSM that is known, with how it does.
    pub hsms: Vec<(String, Health)>,
    /// Whether an HSM says that the cluster is active: it has an admin.
    pub active: bool,
}

/// How an HSM does.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Health {
    /// It serves, or catches up, or is cut off for now.
    Well,
    /// It waits for a person, as on a full disk. Neither a restart nor a successor would help.
    Impaired(String),
    /// It does not run, or does not answer.
    Down(String),
    /// Nor does its host, which may come back.
    Away(String),
    /// It never serves again: it has destroyed its secrets, or lost them.
    Lost(String),
    /// Its host is lost, and it with it.
    Stranded(String),
}

/// A cluster that somebody else has made here.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Found {
    /// `cluster-…`
    pub cluster_id: String,
    /// Whether they keep FIPS mode's rules.
    pub fips: bool,
    /// Its HSMs.
    pub hsms: Vec<HsmPlace>,
}

/// Why a step could not be done.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Failure {
    /// Trying again helps: something does not run or answer yet.
    Later(String),
    /// It is refused; only another request changes that.
    Refused(String),
    /// The host that would have to do it does not answer.
    Away(String),
}

impl Failure {
    /// Why, in words.
    #[must_use]
    pub fn words(&self) -> &str {
        match self {
            Self::Later(words) | Self::Refused(words) | Self::Away(words) => words,
        }
    }
}
