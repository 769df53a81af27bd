//! The protocol between a control plane and a host's agent: one line of JSON each way, on a connection of its own under
//! TLS with both sides' certificates.

use std::net::IpAddr;

use serde::{Deserialize, Serialize};
use strongroom_description::{ClusterDescription, HsmDescription};
use strongroom_monitoring::HostReport;
use zeroize::{Zeroize, ZeroizeOnDrop};

/// Bytes of a line: the longest has two certificates.
pub const LINE_BYTES_MAX: u64 = 64 * 1024;

/// A request of the control plane. Each can be repeated.
#[derive(Serialize, Deserialize)]
#[allow(clippy::large_enum_variant, reason = "there is one at a time")]
pub enum AgentRequest {
    /// Enrols the host. It is the only request that a stranger may send.
    Enrol(EnrolmentSecret),
    /// Gives the region's backup key to a host that has none. It is accepted only right after an enrolment.
    GiveBackupKey(BackupKeyFiles),
    /// Asks for the host's capacity.
    #[serde(rename = "Offer")]
    Capacity,
    /// Starts an HSM.
    Start {
        /// Its cluster's description, without HSMs.
        cluster: ClusterDescription,
        /// The HSM.
        hsm: HsmDescription,
        /// Its provisioner's certificate, PEM.
        provisioner: String,
        /// How far its disk had come: an encoded `DiskPosition`, or nothing.
        #[serde(rename = "remembered", default)]
        position: Vec<u8>,
    },
    /// Has the agent restart an HSM from now on, if it runs. Released agents don't know this request.
    Supervise {
        /// Its cluster's description, without HSMs.
        cluster: ClusterDescription,
        /// The HSM.
        hsm: HsmDescription,
    },
    /// Asks for an HSM's state.
    #[serde(rename = "Look")]
    Status(HsmDescription),
    /// Asks for an HSM's disk and the end of its log.
    Report(HsmDescription),
    /// Stops an HSM cleanly, and keeps its data.
    Stop(HsmDescription),
    /// Ends an HSM, and removes its data.
    Erase(HsmDescription),
}

/// An agent's reply.
#[derive(Serialize, Deserialize)]
pub enum AgentReply {
    /// Answer to [`AgentRequest::Enrol`], [`AgentRequest::GiveBackupKey`] and [`AgentRequest::Capacity`].
    #[serde(rename = "Offer")]
    Capacity(HostCapacity),
    /// To [`AgentRequest::Report`].
    Report(HostReport),
    /// To all others.
    Hsm(HsmFiles),
    /// It was not done, and why.
    Refused(String),
}

/// A host's capacity.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HostCapacity {
    /// Availability zone.
    pub zone: String,
    /// The addresses that they can listen on.
    pub addresses: Vec<IpAddr>,
    /// How many can run.
    pub hsms_max: usize,
    /// Its backup key. Released agents don't report it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backup_key: Option<HostBackupKey>,
    /// The ids of the HSMs that its agent keeps running. Released agents don't report them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub supervised: Option<Vec<String>>,
}

/// What a host has of a backup key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum HostBackupKey {
    /// Its agent runs without `--fleet`.
    NoDirectory,
    /// That directory has no key.
    Missing,
    /// The fingerprint of the key there.
    Present(String),
}

/// The two files of a backup key's directory, in hex. Together they are the key.
#[derive(Serialize, Deserialize, Zeroize, ZeroizeOnDrop)]
pub struct BackupKeyFiles {
    /// The sealed key.
    pub sealed: String,
    /// The key that opens it.
    pub seal: String,
}

/// The files of an HSM's directory that the provisioner needs.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct HsmFiles {
    /// Whether it ran when this was asked.
    pub ran: bool,
    /// Its certificate for port 2224, PEM; none if it has no data.
    pub device_certificate: Option<String>,
    /// Its record of destroying its secrets.
    pub zeroised: Option<Vec<u8>>,
}

/// An enrolment token's secret.
#[derive(Serialize, Deserialize, Zeroize, ZeroizeOnDrop)]
pub struct EnrolmentSecret(pub String);
