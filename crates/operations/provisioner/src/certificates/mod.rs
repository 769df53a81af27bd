//! Certificates and keys in a region's directory: customerCA and what it signs, and the identities of processes.
//!
//! Only a region of `up` has customerCA's key here. For servers it is in the recovery kit. Otherwise the owner signs elsewhere, with a key that no HSM's
//! host sees; `docs/spec/wire.md` has the `openssl` commands.

pub mod expiry;
pub mod pinned_tls;

use std::net::IpAddr;
use std::path::Path;

use crate::bail;
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose, PublicKeyData, SanType, SigningKey,
};
use rustls::pki_types::CertificateDer;
use strongroom_files::{key, pem};
use strongroom_kit::RecoveryKit;
use strongroom_kit::csr::{ClusterRequest, P256PublicKey, distinguished_name};
use strongroom_pki::Certificate;
use strongroom_seal::write_atomically;
use zeroize::Zeroizing;

use crate::directory::{ClusterDir, KeyFiles, read_file};
use crate::{Error, Result};
use strongroom_wire::cure::DeploymentMode;

/// The validity of a trial region's certificates.
const FIRST_YEAR: i32 = 2020;
const LAST_YEAR: i32 = 2049;
/// The name of a join endorsement in errors.
const ENDORSEMENT: &str = "cannot certify the joining HSM";

/// Makes the provisioner's key and certificate, if they are missing.
pub fn create_provisioner_identity(files: &KeyFiles) -> Result {
    create_identity(files, "Strongroom provisioner")
}

/// Makes the key and certificate that a process is known by, if they are missing.
pub fn create_identity(files: &KeyFiles, common_name: &str) -> Result {
    let mut params = params_named(common_name);
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    create_self_signed(files, "cannot create this process's certificate", &params)
}

/// Makes a TLS server's certificate for an address, in place of an older one. It is self-signed: a key under customerCA
/// could pose as a cluster.
pub fn create_server_certificate(files: &KeyFiles, common_name: &str, address: IpAddr) -> Result {
    const WHAT: &str = "TLS certificate";
    let mut params = params_named(common_name);
    params.subject_alt_names = vec![
        SanType::IpAddress(address),
        SanType::DnsName("localhost".try_into().map_err(creating(WHAT))?),
    ];
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
    if files.certificate.exists() {
        std::fs::remove_file(&files.certificate).map_err(Error::file(&files.certificate))?;
    }
    create_self_signed(files, WHAT, &params)
}

/// Makes customerCA, if it is missing.
pub(crate) fn create_customer_ca(files: &KeyFiles) -> Result {
    create_self_signed(files, "customerCA", &customer_ca())
}

/// Signs a cluster's request with customerCA. Gives the cluster's certificate, PEM.
///
/// # Errors
/// If the request does not parse, or a file does not read.
pub(crate) fn sign_cluster(files: &KeyFiles, request: &str) -> Result<String> {
    const WHAT: &str = "cluster certificate";
    let request = ClusterRequest::from_pem(request)
        .map_err(|problem| Error::Certificate { what: WHAT, problem })?;
    let mut params = CertificateParams::default();
    params.distinguished_name = request.name;
    validity(&mut params);
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign];
    params.use_authority_key_identifier_extension = true;
    let issuer = Issuer::new(customer_ca(), read_key(&files.key)?);
    Ok(params.signed_by(&request.key, &issuer).map_err(creating(WHAT))?.pem())
}

/// The pin of a PEM certificate's key.
///
/// # Errors
/// If it is not a certificate.
pub fn key_of(certificate: &str) -> Result<[u8; 32], Error> {
    let bad = |problem: String| Error::Certificate { what: "cluster certificate", problem };
    let der = pem::certificate(certificate.as_bytes()).map_err(|e| bad(e.to_string()))?;
    let certificate = Certificate::from_der(&der).map_err(|e| bad(e.to_string()))?;
    Ok(certificate.public_key_sha256())
}

/// SHA-256 of the key of a device certificate, DER. Members identify an HSM by it.
pub(crate) fn key_of_device(certificate: &[u8]) -> Result<[u8; 32], Error> {
    let certificate = Certificate::from_der(certificate).map_err(|e| Error::Certificate {
        what: "an HSM's device certificate",
        problem: e.to_string(),
    })?;
    Ok(certificate.public_key_sha256())
}

/// The owner's endorsement of a joining HSM: DER certificates from the join key down to the device key. An enrolled
/// host signs with its key. Otherwise this makes a one-time join key, which needs customerCA's key.
///
/// # Errors
/// If neither is here, a file does not read, or the device's certificate does not parse.
pub(crate) fn endorse(
    cluster_dir: &ClusterDir,
    kit: Option<&RecoveryKit>,
    device: &[u8],
) -> Result<Vec<Vec<u8>>> {
    let device = Certificate::from_der(device)
        .map_err(|e| Error::Certificate { what: ENDORSEMENT, problem: e.to_string() })?;
    let device = P256PublicKey::from_info(&device.public_key)
        .map_err(|problem| Error::Certificate { what: ENDORSEMENT, problem })?;
    let (host, owner) = (cluster_dir.host(), cluster_dir.customer_ca());
    if host.certificate.exists() {
        let (mut chain, issuer) = enrolment_chain(&host)?;
        chain.push(certify_device(&device, &issuer)?);
        return Ok(chain);
    }
    if kit.is_none() && !owner.key.exists() {
        if cluster_dir.deployment() == DeploymentMode::Servers {
            bail!(
                "a server is waiting to join, which needs the recovery kit: repeat `strongroom add`"
            );
        }
        let host = cluster_dir.host();
        bail!(
            "cannot add an HSM: the join policy is `owner`, and customerCA.key is not here. Have the owner enrol this host \
             with the files {} and {}",
            host.certificate.display(),
            host.key.display(),
        );
    }
    let mut join = params_named(strongroom_pki::chain::JOIN_NAME);
    join.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    join.key_usages = vec![KeyUsagePurpose::KeyCertSign];
    let join_key =
        KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).map_err(creating(ENDORSEMENT))?;
    let joins = match kit {
        Some(kit) => join.signed_by(&join_key, &kit.customer_ca().issuer()?),
        None => join.signed_by(&join_key, &Issuer::new(customer_ca(), read_key(&owner.key)?)),
    };
    let joins = joins.map_err(creating(ENDORSEMENT))?;
    let hsm = certify_device(&device, &Issuer::new(join, join_key))?;
    Ok(vec![joins.der().to_vec(), hsm])
}

/// The certificates by which the owner has enrolled this host, and a signer for the last of them.
fn enrolment_chain(host: &KeyFiles) -> Result<(Vec<Vec<u8>>, Issuer<'static, KeyPair>)> {
    let bad = |problem: String| Error::file(&host.certificate)(problem);
    let chain = read_file(&host.certificate, |file| pem::certificates(file, usize::MAX))?;
    let last = chain.last().ok_or_else(|| bad("the file contains no certificate".to_owned()))?;
    let key = read_key(&host.key)?;
    let certified = Certificate::from_der(last).map_err(|e| bad(e.to_string()))?;
    if certified.public_key != key.subject_public_key_info() {
        return Err(bad(format!(
            "the last certificate in the file does not match the key in {}",
            host.key.display()
        )));
    }
    let mut host = CertificateParams::default();
    host.distinguished_name = distinguished_name(&certified.subject).map_err(bad)?;
    Ok((chain, Issuer::new(host, key)))
}

/// A certificate over an HSM's device key, DER.
fn certify_device(device: &P256PublicKey, issuer: &Issuer<'_, KeyPair>) -> Result<Vec<u8>> {
    let mut hsm = params_named("Strongroom HSM");
    hsm.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    Ok(hsm.signed_by(device, issuer).map_err(creating(ENDORSEMENT))?.der().to_vec())
}

/// Signs with a private key in a file: ECDSA in DER, or RSA in PKCS#1 v1.5. Gives the public key,
/// SubjectPublicKeyInfo in DER, and the signature.
///
/// # Errors
/// If the file holds no key of P-256, P-384 or RSA.
pub fn sign(key: &Path, message: &[u8]) -> Result<(Vec<u8>, Vec<u8>)> {
    let pair = read_key(key)?;
    let signature = pair.sign(message).map_err(Error::file(key))?;
    Ok((pair.subject_public_key_info(), signature))
}

/// A public key in a file: SubjectPublicKeyInfo in DER.
pub(crate) fn read_public_key(path: &Path) -> Result<Vec<u8>> {
    read_file(path, key::public)
}

/// A certificate in a file.
pub fn read_certificate(path: &Path) -> Result<CertificateDer<'static>> {
    Ok(read_file(path, pem::certificate)?.into())
}

/// The same, parsed.
pub fn parse_certificate(path: &Path) -> Result<Certificate> {
    Certificate::from_der(&read_certificate(path)?).map_err(Error::file(path))
}

/// A private key in a file.
pub fn read_key(path: &Path) -> Result<KeyPair> {
    let pkcs8 = read_file(path, key::private)?;
    KeyPair::try_from(pkcs8.as_slice()).map_err(Error::file(path))
}

/// Makes a self-signed certificate and its key. The certificate is written last: if it is there, both are. A key that
/// has lost its certificate stays.
fn create_self_signed(files: &KeyFiles, what: &'static str, params: &CertificateParams) -> Result {
    if files.certificate.exists() {
        return Ok(());
    }
    let key = if files.key.exists() {
        read_key(&files.key)?
    } else {
        KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).map_err(creating(what))?
    };
    let certificate = params.self_signed(&key).map_err(creating(what))?;
    write_atomically(&files.key, Zeroizing::new(key.serialize_pem()).as_bytes())?;
    Ok(write_atomically(&files.certificate, certificate.pem().as_bytes())?)
}

fn customer_ca() -> CertificateParams {
    let mut params = params_named("customerCA");
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    params
}

fn params_named(common_name: &str) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.distinguished_name = rcgen::DistinguishedName::new();
    params.distinguished_name.push(DnType::OrganizationName, "Strongroom region for development");
    params.distinguished_name.push(DnType::CommonName, common_name);
    validity(&mut params);
    params
}

fn validity(params: &mut CertificateParams) {
    params.not_before = rcgen::date_time_ymd(FIRST_YEAR, 1, 1);
    params.not_after = rcgen::date_time_ymd(LAST_YEAR, 12, 31);
}

fn creating(what: &'static str) -> impl FnOnce(rcgen::Error) -> Error {
    move |error| Error::Certificate { what, problem: error.to_string() }
}
