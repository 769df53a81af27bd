//! The protocol between a control plane and a host's agent: one line of JSON each way, on a connection of its own under
//! TLS with both sides' certificates.

use std::net::IpAddr;

use serde::{Deserialize, Serialize};
use strongroom_console::HostReport;
use zeroize::{Zeroize, ZeroizeOnDrop};

use crate::Error;
use crate::directory::{ClusterDescription, HsmDescription};

/// Bytes of a line: the longest has two certificates.
pub const LINE_BYTES_MAX: u64 = 64 * 1024;

/// A request of the control plane. Each can be repeated.
#[derive(Serialize, Deserialize)]
pub enum AgentRequest {
    /// Enrols the host. It is the only request that a stranger may send.
    Enrol(EnrolmentSecret),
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
    /// Answer to [`AgentRequest::Enrol`] and [`AgentRequest::Capacity`].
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

/// The error for a reply of the wrong kind.
pub fn unexpected_reply(host: &str) -> Error {
    Error::Host {
        host: host.to_owned(),
        problem:
            "its agent sent an unexpected reply; check that both machines run the same version"
                .to_owned(),
    }
}
