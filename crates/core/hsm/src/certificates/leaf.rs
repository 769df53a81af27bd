//! The leaf certificate of one start, which clients see on port 2223.
//!
//! It is encoded here rather than by rcgen because the issuer's name must be the cluster
//! certificate's subject byte for byte, however the owner's CA chose to encode that.

use std::net::IpAddr;
use std::str::FromStr;
use std::time::{Duration, SystemTime};

use aws_lc_rs::encoding::{AsDer as _, PublicKeyX509Der};
use aws_lc_rs::signature::{ECDSA_P256_SHA256_ASN1_SIGNING, EcdsaKeyPair, KeyPair as _};
use der::asn1::{BitString, Ia5String, ObjectIdentifier, OctetString};
use der::{Decode, Encode, Sequence};
use rcgen::SigningKey as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer};
use rustls::sign::CertifiedKey;
use strongroom_attestation::{ATTESTATION_KEY_USAGE, Claim, KeyClaims};
use strongroom_pki::HsmName;
use x509_cert::Certificate;
use x509_cert::certificate::Version;
use x509_cert::ext::pkix::name::GeneralName;
use x509_cert::ext::pkix::{
    BasicConstraints, ExtendedKeyUsage, KeyUsage, KeyUsages, SubjectAltName,
};
use x509_cert::ext::{Extension, Extensions};
use x509_cert::name::Name;
use x509_cert::serial_number::SerialNumber;
use x509_cert::spki::{AlgorithmIdentifierOwned, SubjectPublicKeyInfoOwned};
use x509_cert::time::{Time, Validity};

use super::CertificateError;
use super::key::P256Key;

/// ecdsa-with-SHA256 (RFC 5758, section 3.2).
const ECDSA_SHA256: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.10045.4.3.2");
/// id-kp-serverAuth (RFC 5280, section 4.2.1.12).
const SERVER_AUTH: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.3.6.1.5.5.7.3.1");

/// How long a leaf is valid. Housekeeping replaces it after half of that.
const VALIDITY: Duration = Duration::from_secs(14 * 24 * 3600);
/// 2020-01-01 to 2099-12-31: the validity of an audit certificate, as of other non-server certificates.
const AUDIT_FROM_SECONDS: u64 = 1_577_836_800;
const AUDIT_UNTIL_SECONDS: u64 = 4_102_358_400;
/// Clocks of clients may be behind by this much.
const CLOCK_TOLERANCE: Duration = Duration::from_secs(3600);

/// A leaf's content.
#[derive(Clone, Debug)]
pub(crate) struct LeafContent {
    /// `cluster-…`.
    pub(crate) cluster_id: String,
    /// `hsm-…`.
    pub(crate) hsm_id: String,
    /// The HSM's addresses; an audit certificate has none.
    pub(crate) addresses: Vec<IpAddr>,
}

impl LeafContent {
    /// The renewal time of a leaf issued at `now`.
    pub(crate) fn renewal(now: SystemTime) -> SystemTime {
        now + VALIDITY / 2
    }

    /// A leaf over a fresh key, under the cluster's certificate.
    ///
    /// # Errors
    /// If it cannot be made.
    pub(crate) fn issue(
        &self,
        cluster_key: &P256Key,
        cluster_certificate: &[u8],
        now: SystemTime,
    ) -> Result<CertifiedKey, CertificateError> {
        let key =
            EcdsaKeyPair::generate(&ECDSA_P256_SHA256_ASN1_SIGNING).map_err(creation_error)?;
        let public_key: PublicKeyX509Der<'_> = key.public_key().as_der().map_err(creation_error)?;
        let validity = (now - CLOCK_TOLERANCE, now + VALIDITY);
        let extensions = self.extensions().map_err(creation_error)?;
        let leaf = self.certify(
            cluster_key,
            cluster_certificate,
            public_key.as_ref(),
            validity,
            extensions,
        )?;
        let chain = vec![leaf.into(), cluster_certificate.to_vec().into()];
        let pkcs8 = key.to_pkcs8v1().map_err(creation_error)?;
        certified(chain, pkcs8.as_ref()).map_err(creation_error)
    }

    /// A certificate over `key` (SubjectPublicKeyInfo) under the cluster's certificate. All three are DER.
    fn certify(
        &self,
        cluster_key: &P256Key,
        cluster_certificate: &[u8],
        key: &[u8],
        validity: (SystemTime, SystemTime),
        extensions: Extensions,
    ) -> Result<Vec<u8>, CertificateError> {
        let issuer = Certificate::from_der(cluster_certificate).map_err(creation_error)?;
        let issuer = issuer.tbs_certificate().subject().clone();
        sign(cluster_key, self.tbs(issuer, key, validity, extensions).map_err(creation_error)?)
    }

    fn tbs(
        &self,
        issuer: Name,
        key: &[u8],
        (not_before, not_after): (SystemTime, SystemTime),
        extensions: Extensions,
    ) -> Result<LeafTbs, der::Error> {
        let mut serial = [0; 16];
        aws_lc_rs::rand::fill(&mut serial).map_err(|_| der::Error::from(der::ErrorKind::Failed))?;
        // RFC 5280, section 4.1.2.2: "The serial number MUST be a positive integer".
        serial[0] = (serial[0] & 0x7f) | 0x40;
        Ok(LeafTbs {
            version: Version::V3,
            serial_number: SerialNumber::new(&serial)?,
            signature: ecdsa_sha256(),
            issuer,
            validity: Validity::new(Time::try_from(not_before)?, Time::try_from(not_after)?),
            subject: Name::from_str(&format!("CN={},O=Strongroom", self.hsm_id))?,
            subject_public_key_info: SubjectPublicKeyInfoOwned::from_der(key)?,
            extensions,
        })
    }

    fn name(&self) -> HsmName {
        HsmName { cluster_id: self.cluster_id.clone(), hsm_id: self.hsm_id.clone() }
    }

    fn extensions(&self) -> Result<Extensions, der::Error> {
        let name = self.name();
        let mut names =
            vec![GeneralName::UniformResourceIdentifier(Ia5String::new(&name.to_string())?)];
        for address in &self.addresses {
            names.push(GeneralName::IpAddress(match address {
                IpAddr::V4(address) => OctetString::new(address.octets())?,
                IpAddr::V6(address) => OctetString::new(address.octets())?,
            }));
        }
        let constraints = BasicConstraints { ca: false, path_len_constraint: None };
        let usage = KeyUsage(KeyUsages::DigitalSignature.into());
        Ok(vec![
            extension("2.5.29.19", true, &constraints)?,
            extension("2.5.29.15", true, &usage)?,
            extension("2.5.29.37", false, &ExtendedKeyUsage(vec![SERVER_AUTH]))?,
            extension("2.5.29.17", false, &SubjectAltName(names))?,
        ])
    }

    /// Certifies the HSM's audit key (SubjectPublicKeyInfo, DER). The certificate is long-lived, since logs are checked
    /// for years. No client accepts its name as a server's.
    ///
    /// # Errors
    /// If it cannot be made.
    pub(crate) fn issue_for_audit(
        &self,
        cluster_key: &P256Key,
        cluster_certificate: &[u8],
        audit_key: &[u8],
    ) -> Result<Vec<u8>, CertificateError> {
        let extensions = self.signer_extensions("audit").map_err(creation_error)?;
        self.certify(cluster_key, cluster_certificate, audit_key, lasting(), extensions)
    }

    /// Evidence, as DER. A one-time key signs it, so the cluster's key never signs what a user has chosen.
    pub(crate) fn attest(
        &self,
        cluster_key: &P256Key,
        cluster_certificate: &[u8],
        mut claims: KeyClaims,
    ) -> Result<Vec<u8>, CertificateError> {
        let key = P256Key::generate("attestation key")?;
        let mut extensions = self.signer_extensions("attestation").map_err(creation_error)?;
        extensions.push(
            extension("2.5.29.37", true, &ExtendedKeyUsage(vec![ATTESTATION_KEY_USAGE]))
                .map_err(creation_error)?,
        );
        let public_key = key.public_key();
        let certificate =
            self.certify(cluster_key, cluster_certificate, &public_key, lasting(), extensions)?;
        claims.public_key(Claim::AK_SPKI, &public_key);
        let claims = claims.to_der().map_err(creation_error)?;
        let signature = key.sign(&claims).map_err(creation_error)?;
        strongroom_attestation::assemble(&claims, &signature, &certificate, cluster_certificate)
            .map_err(creation_error)
    }

    fn signer_extensions(&self, purpose: &str) -> Result<Extensions, der::Error> {
        let uri = Ia5String::new(&format!("{}/{purpose}", self.name()))?;
        let names = SubjectAltName(vec![GeneralName::UniformResourceIdentifier(uri)]);
        let constraints = BasicConstraints { ca: false, path_len_constraint: None };
        let usage = KeyUsage(KeyUsages::DigitalSignature.into());
        Ok(vec![
            extension("2.5.29.19", true, &constraints)?,
            extension("2.5.29.15", true, &usage)?,
            extension("2.5.29.17", false, &names)?,
        ])
    }
}

/// The certificate, DER.
fn sign(cluster_key: &P256Key, tbs_certificate: LeafTbs) -> Result<Vec<u8>, CertificateError> {
    let signed_part = tbs_certificate.to_der().map_err(creation_error)?;
    let signature = cluster_key.sign(&signed_part).map_err(creation_error)?;
    let certificate = LeafCertificate {
        tbs_certificate,
        signature_algorithm: ecdsa_sha256(),
        signature: BitString::from_bytes(&signature).map_err(creation_error)?,
    };
    certificate.to_der().map_err(creation_error)
}

/// A chain with its private key as rustls takes it.
pub(crate) fn certified(
    chain: Vec<CertificateDer<'static>>,
    pkcs8: &[u8],
) -> Result<CertifiedKey, rustls::Error> {
    // Borrowed, so that no copy of the key stays on the heap.
    let key = PrivateKeyDer::Pkcs8(PrivatePkcs8KeyDer::from(pkcs8));
    let key = rustls::crypto::aws_lc_rs::sign::any_ecdsa_type(&key)?;
    Ok(CertifiedKey::new(chain, key))
}

/// TBSCertificate of a leaf (RFC 5280, section 4.1): no unique identifiers, always extensions.
#[derive(Sequence)]
struct LeafTbs {
    #[asn1(context_specific = "0", tag_mode = "EXPLICIT")]
    version: Version,
    serial_number: SerialNumber,
    signature: AlgorithmIdentifierOwned,
    issuer: Name,
    validity: Validity,
    subject: Name,
    subject_public_key_info: SubjectPublicKeyInfoOwned,
    #[asn1(context_specific = "3", tag_mode = "EXPLICIT")]
    extensions: Extensions,
}

/// Certificate (RFC 5280, section 4.1).
#[derive(Sequence)]
struct LeafCertificate {
    tbs_certificate: LeafTbs,
    signature_algorithm: AlgorithmIdentifierOwned,
    signature: BitString,
}

/// RFC 5758, section 3.2: "the encoding MUST omit the parameters field".
fn ecdsa_sha256() -> AlgorithmIdentifierOwned {
    AlgorithmIdentifierOwned { oid: ECDSA_SHA256, parameters: None }
}

/// The validity of a certificate that is not a server's.
fn lasting() -> (SystemTime, SystemTime) {
    let at = |seconds| SystemTime::UNIX_EPOCH + Duration::from_secs(seconds);
    (at(AUDIT_FROM_SECONDS), at(AUDIT_UNTIL_SECONDS))
}

fn extension(oid: &str, critical: bool, value: &impl Encode) -> Result<Extension, der::Error> {
    Ok(Extension {
        extn_id: ObjectIdentifier::new(oid)?,
        critical,
        extn_value: OctetString::new(value.to_der()?)?,
    })
}

fn creation_error(error: impl std::fmt::Display) -> CertificateError {
    CertificateError::Making { what: "leaf certificate", problem: error.to_string() }
}
