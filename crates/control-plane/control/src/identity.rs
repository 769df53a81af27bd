//! The region's hardware certificates. With them an owner checks, before signing, that a cluster's key came from an HSM
//! of this region.
//!
//! Two roots, as AWS has its own and the manufacturer's; the hardware's key has a certificate under each, and signs the
//! HSM's certificate over the cluster's key. The region's operator holds all of them, so they are no defence against
//! the operator. The owner's enrolment of hosts is (`SECURITY.md`).

use std::path::Path;

use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, IsCa, Issuer, KeyPair,
    KeyUsagePurpose,
};
use strongroom_kit::csr::ClusterRequest;
use strongroom_seal::write_atomically;
use zeroize::Zeroizing;

use crate::error::Error;

const FIRST_YEAR: i32 = 2020;
const LAST_YEAR: i32 = 2049;
const ROOT_NAME: &str = "Strongroom region root";
const MANUFACTURER_NAME: &str = "Strongroom manufacturer root";
const HARDWARE_NAME: &str = "Strongroom HSM hardware";

/// The hardware certificates and their signing key.
pub(crate) struct HardwareIdentity {
    hardware: Issuer<'static, KeyPair>,
    /// PEM, under the region's root.
    pub(crate) region_hardware: String,
    /// PEM, under the manufacturer's root.
    pub(crate) manufacturer_hardware: String,
}

impl HardwareIdentity {
    /// Reads them from a folder, or makes them there.
    ///
    /// # Errors
    /// If a file does not read, or cannot be made.
    pub(crate) fn open(folder: &Path) -> Result<Self, Error> {
        std::fs::create_dir_all(folder).map_err(Error::io(folder.display().to_string()))?;
        let region_root = root(folder, "region-root", ROOT_NAME)?;
        let manufacturer_root = root(folder, "manufacturer-root", MANUFACTURER_NAME)?;
        let key = key(&folder.join("hardware.key"), &folder.join("hardware-region.crt"))?;
        let certificate = |file: &str, root: &Issuer<'static, KeyPair>| {
            let sign = || ca(HARDWARE_NAME, Some(0)).signed_by(&key, root).map_err(making);
            kept(&folder.join(file), || Ok(sign()?.pem()))
        };
        let region_hardware = certificate("hardware-region.crt", &region_root)?;
        let manufacturer_hardware = certificate("hardware-manufacturer.crt", &manufacturer_root)?;
        let hardware = Issuer::new(ca(HARDWARE_NAME, Some(0)), key);
        Ok(Self { hardware, region_hardware, manufacturer_hardware })
    }

    /// The certificate of an HSM over the key that its cluster asks to have signed, PEM.
    ///
    /// # Errors
    /// If the request does not parse.
    pub(crate) fn attest(&self, hsm_id: &str, request: &str) -> Result<String, Error> {
        let request = ClusterRequest::from_pem(request).map_err(Error::Identity)?;
        let mut params = named(hsm_id);
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.use_authority_key_identifier_extension = true;
        let signed = params.signed_by(&request.key, &self.hardware);
        Ok(signed.map_err(making)?.pem())
    }
}

/// A root: its certificate is for everybody, as a file beside its key.
fn root(folder: &Path, file: &str, name: &str) -> Result<Issuer<'static, KeyPair>, Error> {
    let certificate = folder.join(format!("{file}.crt"));
    let key = key(&folder.join(format!("{file}.key")), &certificate)?;
    kept(&certificate, || Ok(ca(name, None).self_signed(&key).map_err(making)?.pem()))?;
    Ok(Issuer::new(ca(name, None), key))
}

/// Refuses to make a new key while its public half is there: others rely on that.
///
/// # Errors
/// If the key is missing and its public half is not.
pub(crate) fn check_not_lost(key: &Path, public: &Path) -> Result<(), Error> {
    if key.exists() || !public.exists() {
        return Ok(());
    }
    let (key, public) = (key.display(), public.display());
    Err(Error::Identity(format!(
        "{key} is missing: put it back. To create a new key instead, remove {public} and the files beside it \
         that the old key signed"
    )))
}

fn key(path: &Path, certificate: &Path) -> Result<KeyPair, Error> {
    check_not_lost(path, certificate)?;
    let pem = kept(path, || {
        Ok(KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).map_err(making)?.serialize_pem())
    })?;
    KeyPair::from_pem(&Zeroizing::new(pem)).map_err(making)
}

/// Reads a file, or creates it if it is missing.
fn kept(path: &Path, make: impl FnOnce() -> Result<String, Error>) -> Result<String, Error> {
    match std::fs::read_to_string(path) {
        Ok(text) => Ok(text),
        Err(e) if e.kind() == std::io::ErrorKind::NotFound => {
            let text = make()?;
            write_atomically(path, text.as_bytes())?;
            Ok(text)
        }
        Err(e) => Err(Error::io(path.display().to_string())(e)),
    }
}

fn ca(name: &str, path_length: Option<u8>) -> CertificateParams {
    let mut params = named(name);
    let below = path_length.map_or(BasicConstraints::Unconstrained, BasicConstraints::Constrained);
    params.is_ca = IsCa::Ca(below);
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign];
    params
}

fn named(common_name: &str) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::OrganizationName, "Strongroom");
    params.distinguished_name.push(DnType::CommonName, common_name);
    params.not_before = rcgen::date_time_ymd(FIRST_YEAR, 1, 1);
    params.not_after = rcgen::date_time_ymd(LAST_YEAR, 12, 31);
    params
}

fn making(error: rcgen::Error) -> Error {
    Error::Identity(error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::cluster_request;

    #[test]
    fn the_certificates_stay_the_same_and_attest_the_requests_key() {
        let dir = tempfile::tempdir().unwrap();
        let first = HardwareIdentity::open(dir.path()).unwrap();
        let again = HardwareIdentity::open(dir.path()).unwrap();
        assert_eq!(first.region_hardware, again.region_hardware);
        assert_eq!(first.manufacturer_hardware, again.manufacturer_hardware);
        let request = cluster_request("cluster-abcdefghijk");
        assert!(again.attest("hsm-abcdefghijk", &request).unwrap().contains("BEGIN CERTIFICATE"));
        assert!(again.attest("hsm-abcdefghijk", "no request").is_err());
    }
}
