//! What a control plane asks of the agent of a host: one line of JSON each way, on a connection of its own
//! under TLS with both sides' certificates.

use std::net::IpAddr;

use serde::{Deserialize, Serialize};
use zeroize::{Zeroize, ZeroizeOnDrop};

use crate::region::{Description, HsmDescription};

/// Bytes of a line: the longest has two certificates.
pub(super) const LINE_BYTES_MAX: u64 = 64 * 1024;

/// A question or an order. Each can be repeated.
#[derive(Serialize, Deserialize)]
pub(crate) enum Request {
    /// Be my host from now on: the only one that a stranger is heard with.
    Enrol(Secret),
    /// What can run on you?
    Offer,
    /// Have an HSM run.
    Start {
        /// Its cluster's, without HSMs.
        cluster: Description,
        hsm: HsmDescription,
        /// The certificate of whom it takes orders from, PEM.
        provisioner: String,
        /// How far its disk had come: an encoded `DiskPosition`, or nothing.
        #[serde(default)]
        remembered: Vec<u8>,
    },
    /// How does an HSM's process do?
    Look(HsmDescription),
    /// Stop an HSM in order, and keep its data.
    Stop(HsmDescription),
    /// End an HSM, and remove its data.
    Erase(HsmDescription),
}

/// An answer.
#[derive(Serialize, Deserialize)]
pub(crate) enum Reply {
    /// To [`Request::Enrol`] and [`Request::Offer`].
    Offer(Offer),
    /// To all others.
    Hsm(HsmPapers),
    /// It was not done, and why.
    Refused(String),
}

/// What a host has for HSMs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Offer {
    /// Availability zone.
    pub(crate) zone: String,
    /// Where they can listen.
    pub(crate) addresses: Vec<IpAddr>,
    /// How many can run.
    pub(crate) hsms_max: usize,
}

/// What the provisioner needs of an HSM's folder.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct HsmPapers {
    /// Whether it ran when this was asked.
    pub(crate) ran: bool,
    /// What it shows on port 2224, PEM; none where it has no data.
    pub(crate) device_certificate: Option<String>,
    /// Its word that it has destroyed its secrets.
    pub(crate) zeroised: Option<Vec<u8>>,
}

/// What a token proves.
#[derive(Serialize, Deserialize, Zeroize, ZeroizeOnDrop)]
pub(crate) struct Secret(pub(super) String);
