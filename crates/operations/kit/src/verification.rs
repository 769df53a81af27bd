//! Checks that a cluster's certificate, or a backup, is one owner's.

use strongroom_files::pem;
use strongroom_pki::Certificate;
use strongroom_pki::chain::{self, ChainProfile};
use strongroom_wire::backup::BackupContents;

use crate::{Error, Result};

/// A backup that [`verify_backup`] has accepted.
pub struct VerifiedBackup {
    /// Its cluster's certificate.
    pub certificate: Certificate,
    /// It was made after a rotation and before the new kit signed the cluster's key, so only the former kit vouches for it.
    pub is_signed_by_former_kit: bool,
}

/// Checks that a certificate is this cluster's under `customer_ca`, whatever its dates.
pub fn verify_cluster_certificate(
    der: &[u8],
    customer_ca: &Certificate,
    cluster_id: &str,
) -> Result<Certificate> {
    verify("the cluster's certificate is not its owner's", der, customer_ca, cluster_id)
}

/// Checks that a backup is a cluster's under `customer_ca`, which has replaced `former_ca`. Anybody can seal a backup to a
/// public key; the HSM has checked that this one holds its certificate's private key.
pub fn verify_backup(
    contents: &BackupContents,
    (customer_ca, former_ca): (&Certificate, Option<&Certificate>),
    cluster_id: &str,
) -> Result<VerifiedBackup> {
    const FORGED: &str = "the backup is forged, or another owner's";
    let der = |text: &str| pem::certificate(text.as_bytes()).map_err(|e| invalid(FORGED, e));
    let anchor =
        Certificate::from_der(&der(&contents.trust_anchor)?).map_err(|e| invalid(FORGED, e))?;
    if anchor.public_key != customer_ca.public_key || contents.cluster_id != cluster_id {
        return Err(invalid(FORGED, "it names another owner or cluster"));
    }
    let der = der(&contents.cluster_certificate)?;
    let under = |ca, is_signed_by_former_kit| {
        verify(FORGED, &der, ca, cluster_id)
            .map(|certificate| VerifiedBackup { certificate, is_signed_by_former_kit })
    };
    under(customer_ca, false)
        .or_else(|error| former_ca.and_then(|ca| under(ca, true).ok()).ok_or(error))
}

fn verify(
    what: &'static str,
    der: &[u8],
    customer_ca: &Certificate,
    cluster_id: &str,
) -> Result<Certificate> {
    let certificate = Certificate::from_der(der).map_err(|e| invalid(what, e))?;
    chain::verify(ChainProfile::Cluster { cluster_id }, customer_ca, &[&certificate], None)
        .map_err(|e| invalid(what, format_args!("its certificate {}", e.fault)))?;
    Ok(certificate)
}

fn invalid(what: &'static str, problem: impl ToString) -> Error {
    Error::Certificate { what, problem: problem.to_string() }
}

#[cfg(test)]
mod tests {
    use rcgen::{CertificateParams, DnType, KeyPair};
    use strongroom_pki::ClusterClaims;

    use super::*;
    use crate::RecoveryKit;
    use crate::callers::{Caller, CallerRole};

    const CLUSTER: &str = "cluster-abcdefghijk";

    fn request(common_name: &str) -> String {
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, common_name);
        params
            .serialize_request(&KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap())
            .unwrap()
            .pem()
            .unwrap()
    }

    fn parse(certificate: &str) -> Certificate {
        Certificate::from_der(&pem::certificate(certificate.as_bytes()).unwrap()).unwrap()
    }

    #[test]
    fn backup_needs_a_cluster_certificate_under_the_kit() {
        let [kit, stranger] =
            [(); 2].map(|()| RecoveryKit::generate(CLUSTER, Vec::new(), None).unwrap());
        let verifies = |cluster_certificate: String, owner: &RecoveryKit| {
            let (cluster_id, trust_anchor) = (CLUSTER.to_owned(), owner.customer_ca().pem());
            let contents = BackupContents {
                cluster_id,
                cluster_certificate,
                trust_anchor,
                ..BackupContents::default()
            };
            verify_backup(&contents, (&kit.customer_ca().certificate, None), CLUSTER).is_ok()
        };
        let viewer = kit.issue_caller(&Caller::shared(CallerRole::Viewer, 0)).unwrap().certificate;
        let [own, forged] =
            [&kit, &stranger].map(|kit| kit.sign_cluster(&request(CLUSTER), 0).unwrap());
        assert!(verifies(own.clone(), &kit));
        assert!(!verifies(own, &stranger));
        assert!(!verifies(forged.clone(), &stranger));
        assert!(!verifies(forged, &kit));
        assert!(!verifies(kit.sign_server(&parse(&viewer), "hsm-1", None).unwrap(), &kit));
        assert!(!verifies(viewer, &kit));
    }

    #[test]
    fn backup_from_within_a_rotation_is_marked_as_the_former_kits() {
        let former = RecoveryKit::generate(CLUSTER, Vec::new(), None).unwrap();
        let kit = former.successor(Vec::new(), 1).unwrap();
        let contents = |signer: &RecoveryKit| BackupContents {
            cluster_id: CLUSTER.to_owned(),
            cluster_certificate: signer.sign_cluster(&request(CLUSTER), 0).unwrap(),
            trust_anchor: kit.customer_ca().pem(),
            ..BackupContents::default()
        };
        let verify = |signer, former_ca| {
            let verified = verify_backup(
                &contents(signer),
                (&kit.customer_ca().certificate, former_ca),
                CLUSTER,
            );
            verified.ok().map(|it| it.is_signed_by_former_kit)
        };
        let former_ca = Some(&former.customer_ca().certificate);
        assert_eq!(
            [verify(&kit, former_ca), verify(&former, former_ca), verify(&former, None)],
            [Some(false), Some(true), None]
        );
    }

    #[test]
    fn signing_ignores_the_requested_name_and_raises_the_sequence() {
        let kit = RecoveryKit::generate(CLUSTER, Vec::new(), None).unwrap();
        let signed = parse(&kit.sign_cluster(&request(chain::JOIN_NAME), 1 << 40).unwrap());
        assert_eq!(signed.common_name(), Some(CLUSTER));
        assert_eq!(ClusterClaims::of(&signed).sequence, Some((1 << 40) + 1));
    }
}
