//! The certificates that a recovery kit signs, and their checks.
//!
//! ```text
//! customerCA ─┬ the cluster's, a CA      with the key's sequence, and the hash of the kit's backup key
//!             ├ a server's               proves it to callers on port 2226
//!             └ a caller's               for port 2226; see [`super::callers`]
//! KMS CA ────── a gateway's
//! ```
//! Only the cluster's is a CA, so no other can pose as a cluster to a client or in a backup.

use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose, PublicKeyData, SanType,
};
use strongroom_crypto::Hash;
use strongroom_files::pem;
use strongroom_pki::chain::{self, ChainProfile};
use strongroom_pki::{Certificate, ClusterClaims, calendar};

use super::RecoveryKit;
use crate::csr::{ClusterRequest, P256PublicKey, distinguished_name};
use crate::{Error, Result};

/// The lifetime of a cluster's certificate, and of a server's.
pub const CLUSTER_DAYS: u32 = 3652;
/// A kit never changes, so its CAs outlive any cluster.
const CA_DAYS: u32 = 50 * 365;
/// Apple's systems refuse a TLS server's certificate that is valid for more than 825 days.
const GATEWAY_DAYS: u32 = 820;
/// Certificates are valid from this many days ago, in case a machine's clock is behind.
const BACKDATED_DAYS: u64 = 2;
/// A server's common name is this and its HSM's id.
const SERVER_PREFIX: &str = "Strongroom server ";

/// The id of the HSM that a server was claimed for, if `customer_ca` has signed this certificate for a server.
///
/// Its dates do not count: the owner needs to reach a server in order to renew anything.
pub fn claimed_hsm_id(certificate: &Certificate, customer_ca: &Certificate) -> Option<String> {
    chain::verify(ChainProfile::TlsServer, customer_ca, &[certificate], None).ok()?;
    certificate.common_name()?.strip_prefix(SERVER_PREFIX).map(str::to_owned)
}

/// A self-signed CA with its key.
pub struct CertificateAuthority {
    /// Its certificate.
    pub certificate: Certificate,
    /// Its key.
    pub key: KeyPair,
}

/// A new certificate with its key.
pub struct IssuedIdentity {
    /// PEM.
    pub certificate: String,
    /// Its key.
    pub key: KeyPair,
}

impl CertificateAuthority {
    pub(crate) fn generate(common_name: &str) -> Result<Self> {
        let params = ca_params(common_name, CA_DAYS)?;
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).map_err(failed)?;
        let certificate = params.self_signed(&key).map_err(failed)?;
        Ok(Self { certificate: Certificate::from_der(certificate.der()).map_err(failed)?, key })
    }

    /// Its certificate, PEM.
    pub fn pem(&self) -> String {
        pem::encode("CERTIFICATE", self.certificate.der())
    }

    /// Signs a statement. Returns the public key, SubjectPublicKeyInfo in DER, and the ECDSA signature in DER.
    pub fn sign_message(&self, message: &[u8]) -> Result<(Vec<u8>, Vec<u8>)> {
        Ok((
            self.key.subject_public_key_info(),
            rcgen::SigningKey::sign(&self.key, message).map_err(failed)?,
        ))
    }

    /// A signer with its name and key.
    pub fn issuer(&self) -> Result<Issuer<'static, &KeyPair>> {
        let mut params = CertificateParams::default();
        params.distinguished_name =
            distinguished_name(&self.certificate.subject).map_err(failed)?;
        Ok(Issuer::new(params, &self.key))
    }

    fn sign(&self, mut params: CertificateParams, key: &impl PublicKeyData) -> Result<String> {
        params.use_authority_key_identifier_extension = true;
        Ok(params.signed_by(key, &self.issuer()?).map_err(failed)?.pem())
    }

    pub(crate) fn issue(&self, params: CertificateParams) -> Result<IssuedIdentity> {
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).map_err(failed)?;
        Ok(IssuedIdentity { certificate: self.sign(params, &key)?, key })
    }
}

impl RecoveryKit {
    /// Certifies the key of a cluster's request, PEM. Its sequence is the time, and above `last_sequence`: a restore
    /// takes a cluster's own counters back, and clients refuse a sequence below one that they have seen.
    ///
    /// Nothing but the key is taken from the request, or a server could have any name signed as a CA.
    pub fn sign_cluster(&self, request: &str, last_sequence: u64) -> Result<String> {
        self.sign_cluster_key(
            &ClusterRequest::from_pem(request).map_err(failed)?.key,
            last_sequence,
        )
    }

    /// Certifies the key of one of this kit's cluster certificates again, with a sequence above `last_sequence`.
    pub fn sign_cluster_again(
        &self,
        certificate: &Certificate,
        last_sequence: u64,
    ) -> Result<String> {
        let profile = ChainProfile::Cluster { cluster_id: &self.cluster_id };
        chain::verify(profile, &self.customer_ca.certificate, &[certificate], None)
            .map_err(|e| failed(e.fault))?;
        self.sign_cluster_key(
            &P256PublicKey::from_info(&certificate.public_key).map_err(failed)?,
            last_sequence,
        )
    }

    fn sign_cluster_key(&self, key: &P256PublicKey, last_sequence: u64) -> Result<String> {
        let claims = ClusterClaims {
            sequence: Some(calendar::now().max(last_sequence.saturating_add(1))),
            backup_key_sha256: Hash::Sha256.digest(self.backup_key.public_key()).try_into().ok(),
        };
        let mut params = params(&self.cluster_id, CLUSTER_DAYS)?;
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign];
        for uri in claims.to_uris() {
            params.subject_alt_names.push(SanType::URI(uri.try_into().map_err(failed)?));
        }
        self.customer_ca.sign(params, key)
    }

    /// Certifies the key of a server's own certificate for one HSM id. Returns PEM.
    ///
    /// `uri` says what the owner has verified about an appliance. Nothing but the key is taken from `shown`.
    pub fn sign_server(
        &self,
        shown: &Certificate,
        hsm_id: &str,
        uri: Option<String>,
    ) -> Result<String> {
        let key = P256PublicKey::from_info(&shown.public_key).map_err(failed)?;
        let name = format!("{SERVER_PREFIX}{hsm_id}");
        let mut params = leaf(&name, CLUSTER_DAYS, ExtendedKeyUsagePurpose::ServerAuth)?;
        if let Some(uri) = uri {
            params.subject_alt_names.push(SanType::URI(uri.try_into().map_err(failed)?));
        }
        self.customer_ca.sign(params, &key)
    }

    /// A new TLS identity for a KMS gateway with these DNS names or IP addresses.
    pub fn issue_gateway(&self, hosts: Vec<String>) -> Result<IssuedIdentity> {
        let mut params = leaf("Strongroom KMS", GATEWAY_DAYS, ExtendedKeyUsagePurpose::ServerAuth)?;
        params.subject_alt_names = CertificateParams::new(hosts).map_err(failed)?.subject_alt_names;
        self.kms_ca.issue(params)
    }

    /// The KMS CA's certificate under its predecessor, PEM. A gateway that sends it serves the clients of both.
    pub fn kms_cross_certificate(&self) -> Result<String> {
        let Some(former) = self.predecessor() else { return Ok(String::new()) };
        let name = self.kms_ca.certificate.common_name().unwrap_or_default();
        former.kms_ca.sign(ca_params(name, GATEWAY_DAYS)?, &self.kms_ca.key)
    }
}

fn ca_params(common_name: &str, days: u32) -> Result<CertificateParams> {
    let mut params = params(common_name, days)?;
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    Ok(params)
}

pub(crate) fn leaf(
    common_name: &str,
    days: u32,
    usage: ExtendedKeyUsagePurpose,
) -> Result<CertificateParams> {
    let mut params = params(common_name, days)?;
    params.is_ca = IsCa::ExplicitNoCa;
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    params.extended_key_usages = vec![usage];
    Ok(params)
}

fn params(common_name: &str, days: u32) -> Result<CertificateParams> {
    let date = |days_since_1970| {
        let (year, month, day) = calendar::date(days_since_1970);
        Ok::<_, Error>(rcgen::date_time_ymd(
            year.try_into().map_err(failed)?,
            month.try_into().map_err(failed)?,
            day.try_into().map_err(failed)?,
        ))
    };
    let today = calendar::now() / calendar::DAY_SECONDS;
    let mut params = CertificateParams::default();
    params.distinguished_name = rcgen::DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, common_name);
    params.not_before = date(today.saturating_sub(BACKDATED_DAYS))?;
    params.not_after = date(today + u64::from(days))?;
    Ok(params)
}

fn failed(problem: impl std::fmt::Display) -> Error {
    Error::Certificate { what: "cannot sign with the recovery kit", problem: problem.to_string() }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::callers::{Caller, CallerRole};

    fn kit() -> RecoveryKit {
        RecoveryKit::generate("cluster-abcdefghijk", Vec::new(), None).unwrap()
    }

    fn parse(certificate: &str) -> Certificate {
        Certificate::from_der(&pem::certificate(certificate.as_bytes()).unwrap()).unwrap()
    }

    #[test]
    fn role_needs_an_unexpired_caller_certificate_of_this_kit() {
        let (kit, other, now) = (kit(), kit(), calendar::now());
        let role = |certificate: &Certificate, now| {
            Caller::verify(
                certificate.der(),
                &kit.customer_ca().certificate,
                &Default::default(),
                now,
            )
            .ok()
            .map(|it| it.role)
        };
        let operator =
            parse(&kit.issue_caller(&Caller::shared(CallerRole::Operator, 0)).unwrap().certificate);
        assert_eq!(role(&operator, now), Some(CallerRole::Operator));
        assert_eq!(role(&operator, now + 401 * calendar::DAY_SECONDS), None);
        assert_eq!(
            role(
                &parse(
                    &other.issue_caller(&Caller::shared(CallerRole::Owner, 0)).unwrap().certificate
                ),
                now
            ),
            None
        );
        assert_eq!(role(&parse(&kit.sign_server(&operator, "hsm-1", None).unwrap()), now), None);
    }

    #[test]
    fn only_a_server_certificate_of_this_kit_names_an_hsm() {
        let (kit, other) = (kit(), kit());
        let viewer =
            parse(&kit.issue_caller(&Caller::shared(CallerRole::Viewer, 0)).unwrap().certificate);
        let id = |certificate| claimed_hsm_id(&certificate, &kit.customer_ca().certificate);
        assert_eq!(
            id(parse(&kit.sign_server(&viewer, "hsm-1", None).unwrap())).as_deref(),
            Some("hsm-1")
        );
        assert_eq!(id(parse(&other.sign_server(&viewer, "hsm-1", None).unwrap())), None);
        assert_eq!(id(viewer), None);
    }
}
