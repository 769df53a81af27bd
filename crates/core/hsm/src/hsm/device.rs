//! This HSM as a device: the certificate that ports 2224 and 2225 show, and its signed statement.

use std::net::{IpAddr, Ipv6Addr};
use std::path::Path;

use strongroom_store::RootSecrets;
use strongroom_vault::{LEVEL, Member, NodeId};
use strongroom_wire::admin::{DeviceStatement, SignedDevice};

use crate::Error;
use crate::certificates::{
    CertificateRole, P256Key, certified, device_certificate, pem_certificate, public_key_of,
};
use crate::data_dir::DEVICE_CERTIFICATE_FILE;
use crate::hsm::device_statement::sign_statement;
use crate::net::peers::DeviceIdentity;

/// An HSM's configured address and zone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct DeviceLocation {
    /// The address at which others reach it.
    pub(crate) address: IpAddr,
    /// The address that it listens on, and calls from. It may be a wildcard.
    pub(crate) listen: IpAddr,
    /// Its server's name; empty if it is not a server's HSM.
    pub(crate) name: String,
    /// An additional IPv6 address.
    pub(crate) address_v6: Option<Ipv6Addr>,
    pub(crate) port_offset: u16,
    /// Availability zone; may be empty.
    pub(crate) zone: String,
}

impl DeviceLocation {
    /// The addresses that serve clients.
    pub(crate) fn addresses(&self) -> Vec<IpAddr> {
        let v6 = self.address_v6.map(IpAddr::V6);
        [Some(self.address), v6].into_iter().flatten().collect()
    }
}

/// This HSM as a device.
pub(crate) struct Device {
    pub(crate) hsm_id: String,
    pub(crate) location: DeviceLocation,
    /// Whether it only votes.
    pub(crate) witness: bool,
    key: P256Key,
    certificate: Vec<u8>,
    pub(crate) identity: DeviceIdentity,
    sealing_key: Vec<u8>,
}

impl Device {
    /// Loads the certificate that the provisioner pins. Creates it if the folder has none for this device key.
    ///
    /// # Errors
    /// If it cannot be made or written.
    pub(crate) fn load(
        folder: &Path,
        secrets: &RootSecrets,
        location: DeviceLocation,
        witness: bool,
    ) -> Result<Self, Error> {
        let pkcs8 = secrets.device_key.as_bytes();
        let key = P256Key::from_pkcs8("device signing key", pkcs8)?;
        let path = folder.join(DEVICE_CERTIFICATE_FILE);
        let certificate = match stored_certificate(&path, &key) {
            Some(certificate) => certificate,
            None => {
                let pem = device_certificate(&key, &secrets.hsm_id)?;
                strongroom_seal::write_atomically(&path, pem.as_bytes())?;
                pem_certificate(CertificateRole::Device, &pem)?
            }
        };
        let certified = certified(vec![certificate.clone().into()], pkcs8)?;
        let identity = DeviceIdentity::new(certified)?;
        let sealing_key =
            if witness { Vec::new() } else { secrets.sealing_key.public_key().to_vec() };
        let hsm_id = secrets.hsm_id.clone();
        Ok(Self { hsm_id, location, witness, key, certificate, identity, sealing_key })
    }

    /// Its signed self-description.
    ///
    /// # Errors
    /// If the backend fails.
    pub(crate) fn statement(&self) -> Result<SignedDevice, Error> {
        let statement = DeviceStatement {
            hsm_id: self.hsm_id.clone(),
            address: self.location.address.to_string(),
            port_offset: self.location.port_offset.into(),
            zone: self.location.zone.clone(),
            witness: self.witness,
            device_certificate: self.certificate.clone(),
            sealing_key: self.sealing_key.clone(),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            address_v6: self.location.address_v6.map(|v6| v6.to_string()).unwrap_or_default(),
            level: LEVEL,
            name: self.location.name.clone(),
        };
        Ok(sign_statement(&statement, &self.key)?)
    }

    /// Itself as a member that has no number yet.
    pub(crate) fn as_member(&self) -> Member {
        Member {
            node: NodeId(0),
            hsm_id: self.hsm_id.clone(),
            witness: self.witness,
            address: self.location.address.to_string(),
            address_v6: self.location.address_v6,
            port_offset: self.location.port_offset,
            zone: self.location.zone.clone(),
            device_key: self.key.public_key(),
            sealing_key: self.sealing_key.clone(),
            level: LEVEL,
            name: self.location.name.clone(),
        }
    }
}

/// The certificate of an earlier start, if it is over this device's key.
fn stored_certificate(path: &Path, key: &P256Key) -> Option<Vec<u8>> {
    let pem = std::fs::read_to_string(path).ok()?;
    let certificate = pem_certificate(CertificateRole::Device, &pem).ok()?;
    public_key_of(&certificate)
        .is_ok_and(|public_key| public_key == key.public_key())
        .then_some(certificate)
}
