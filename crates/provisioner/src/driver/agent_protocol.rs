//! The protocol between a control plane and a host's agent: one line of JSON each way, on a connection of its own under
//! TLS with both sides' certificates.

use std::net::IpAddr;

use serde::{Deserialize, Serialize};
use strongroom_console::HostReport;
use zeroize::{Zeroize, ZeroizeOnDrop};

use crate::region::{Description, HsmDescription};

/// Bytes of a line: the longest has two certificates.
pub(super) const LINE_BYTES_MAX: u64 = 64 * 1024;

/// A question or an order. Each can be repeated.
#[derive(Serialize, Deserialize)]
pub(crate) enum Request {
    /// Enrols the host. It is the only request that a stranger may send.
    Enrol(Secret),
    /// Asks for the host's capacity.
    Offer,
    /// Starts an HSM.
    Start {
        /// Its cluster's description, without HSMs.
        cluster: Description,
        hsm: HsmDescription,
        /// Its provisioner's certificate, PEM.
        provisioner: String,
        /// How far its disk had come: an encoded `DiskPosition`, or nothing.
        #[serde(default)]
        remembered: Vec<u8>,
    },
    /// Asks for an HSM's state.
    Look(HsmDescription),
    /// Asks for an HSM's disk and the end of its log.
    Report(HsmDescription),
    /// Stops an HSM cleanly, and keeps its data.
    Stop(HsmDescription),
    /// Ends an HSM, and removes its data.
    Erase(HsmDescription),
}

/// An answer.
#[derive(Serialize, Deserialize)]
pub(crate) enum Reply {
    /// Answer to [`Request::Enrol`] and [`Request::Offer`].
    Offer(Offer),
    /// To [`Request::Report`].
    Report(HostReport),
    /// To all others.
    Hsm(HsmPapers),
    /// It was not done, and why.
    Refused(String),
}

/// A host's capacity.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Offer {
    /// Availability zone.
    pub(crate) zone: String,
    /// The addresses that they can listen on.
    pub(crate) addresses: Vec<IpAddr>,
    /// How many can run.
    pub(crate) hsms_max: usize,
}

/// The files of an HSM's folder that the provisioner needs.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct HsmPapers {
    /// Whether it ran when this was asked.
    pub(crate) ran: bool,
    /// Its certificate for port 2224, PEM; none if it has no data.
    pub(crate) device_certificate: Option<String>,
    /// Its record of destroying its secrets.
    pub(crate) zeroised: Option<Vec<u8>>,
}

/// An enrolment token's secret.
#[derive(Serialize, Deserialize, Zeroize, ZeroizeOnDrop)]
pub(crate) struct Secret(pub(super) String);
