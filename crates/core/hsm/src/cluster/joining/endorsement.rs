//! The owner's approval that an HSM may join: join policy `owner`.
//!
//! ```text
//! customerCA
//!   └ join certificate, CN "Strongroom join key": the owner makes it once
//!       └ host certificate: the owner makes one for each host that it enrols   (may be left out)
//!           └ certificate over the HSM's device key
//! ```
//! Only its name marks a join certificate. customerCA may be a general CA, and neither its server certificates nor the
//! cluster's may admit HSMs.

use std::time::{SystemTime, UNIX_EPOCH};

use strongroom_pki::Certificate;
use strongroom_pki::chain::{ChainError, ChainProfile, verify};
use strongroom_wire::limits::CERTIFICATE_BYTES_MAX;

/// Why an endorsement is refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum EndorsementError {
    #[error(
        "the join policy is `owner`, and the request has no certificates for the new HSM: give the \
         join certificate, then the host's, then the device's"
    )]
    Missing,
    #[error("the cluster has no owner yet, so nobody can endorse an HSM: initialise it first")]
    NoOwner,
    #[error("certificate {0} of the endorsement {1}")]
    Certificate(usize, String),
}

impl EndorsementError {
    /// The message. Rules about appliances demand an endorsement under any join policy.
    pub(crate) fn describe(&self, has_appliance_rules: bool) -> String {
        match self {
            Self::Missing if has_appliance_rules => {
                "a cluster with appliances needs the recovery kit for a new HSM, under any join policy: run `strongroom add`".to_owned()
            }
            _ => self.to_string(),
        }
    }
}

/// Checks certificates from the join certificate down to one over `device_key`
/// (SubjectPublicKeyInfo), under the owner's `trust_anchor` (DER).
///
/// # Errors
/// The first check that fails.
pub(crate) fn check_endorsement(
    chain: &[Vec<u8>],
    trust_anchor: Option<&[u8]>,
    device_key: &[u8],
    now: SystemTime,
) -> Result<(), EndorsementError> {
    if !(2..=3).contains(&chain.len()) {
        return Err(EndorsementError::Missing);
    }
    let anchor = trust_anchor.ok_or(EndorsementError::NoOwner)?;
    let anchor = Certificate::from_der(anchor).map_err(|_| EndorsementError::NoOwner)?;
    let now = now.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
    let parse = |(depth, der): (usize, &Vec<u8>)| match der.len() {
        ..=CERTIFICATE_BYTES_MAX => Certificate::from_der(der)
            .map_err(|e| EndorsementError::Certificate(depth, e.to_string())),
        _ => Err(EndorsementError::Certificate(depth, "is too long".to_owned())),
    };
    let chain = (1..).zip(chain).map(parse).collect::<Result<Vec<_>, _>>()?;
    verify(ChainProfile::Endorsement, &anchor, &chain.iter().collect::<Vec<_>>(), Some(now))
        .map_err(|ChainError { depth, fault }| match depth {
            0 => {
                EndorsementError::Certificate(1, format!("is issued by a customerCA that {fault}"))
            }
            _ => EndorsementError::Certificate(depth, fault.to_string()),
        })?;
    if chain.last().is_some_and(|device| device.public_key != device_key) {
        let problem = "does not certify the new HSM's device key".to_owned();
        return Err(EndorsementError::Certificate(chain.len(), problem));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use rcgen::{
        BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair, KeyUsagePurpose,
    };
    use strongroom_pki::chain::JOIN_NAME;

    use super::*;

    struct Signed {
        der: Vec<u8>,
        params: CertificateParams,
        key: KeyPair,
    }

    fn params(name: &str, ca: Option<BasicConstraints>) -> CertificateParams {
        let mut params = CertificateParams::default();
        params.distinguished_name = rcgen::DistinguishedName::new();
        params.distinguished_name.push(DnType::CommonName, name);
        params.not_before = rcgen::date_time_ymd(2020, 1, 1);
        params.not_after = rcgen::date_time_ymd(2099, 1, 1);
        if let Some(constraints) = ca {
            params.is_ca = IsCa::Ca(constraints);
            params.key_usages = vec![KeyUsagePurpose::KeyCertSign];
        }
        params
    }

    fn ca() -> Option<BasicConstraints> {
        Some(BasicConstraints::Unconstrained)
    }

    fn root() -> Signed {
        let (params, key) =
            (params("Owner", ca()), KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap());
        Signed { der: params.self_signed(&key).unwrap().der().to_vec(), params, key }
    }

    fn under(issuer: &Signed, params: CertificateParams) -> Signed {
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
        let signer = Issuer::from_params(&issuer.params, &issuer.key);
        Signed { der: params.signed_by(&key, &signer).unwrap().der().to_vec(), params, key }
    }

    fn check(root: &Signed, chain: &[&Signed]) -> Result<(), EndorsementError> {
        use rcgen::PublicKeyData;
        let device = chain.last().unwrap().key.subject_public_key_info();
        let chain: Vec<_> = chain.iter().map(|signed| signed.der.clone()).collect();
        check_endorsement(&chain, Some(&root.der), &device, SystemTime::now())
    }

    fn fails_at(place: usize, result: Result<(), EndorsementError>) {
        match result {
            Err(EndorsementError::Certificate(at, _)) => assert_eq!(at, place),
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn the_owners_join_key_lets_in_a_device_and_an_enrolled_hosts_devices() {
        let root = root();
        let join = under(&root, params(JOIN_NAME, ca()));
        let device = under(&join, params("hsm-abcdefghijk", None));
        assert_eq!(check(&root, &[&join, &device]), Ok(()));
        let host = under(&join, params("host-1", ca()));
        let device = under(&host, params("hsm-abcdefghijk", None));
        assert_eq!(check(&root, &[&join, &host, &device]), Ok(()));
    }

    #[test]
    fn no_other_certificate_of_the_owner_lets_anything_in() {
        let root = root();
        let cluster = under(&root, params("cluster-abcdefghijk", ca()));
        let device = under(&cluster, params("hsm-abcdefghijk", None));
        fails_at(1, check(&root, &[&cluster, &device]));
        let alone = under(&root, params(JOIN_NAME, None));
        assert_eq!(check(&root, &[&alone]), Err(EndorsementError::Missing));
        let leaf = under(&root, params(JOIN_NAME, None));
        let device = under(&leaf, params("hsm-abcdefghijk", None));
        fails_at(1, check(&root, &[&leaf, &device]));
    }

    #[test]
    fn another_owners_join_key_lets_nothing_in() {
        let (owner, stranger) = (root(), root());
        let join = under(&stranger, params(JOIN_NAME, ca()));
        let device = under(&join, params("hsm-abcdefghijk", None));
        fails_at(1, check(&owner, &[&join, &device]));
    }

    #[test]
    fn a_chain_for_another_device_does_not_count() {
        let root = root();
        let join = under(&root, params(JOIN_NAME, ca()));
        let device = under(&join, params("hsm-abcdefghijk", None));
        let chain = [join.der, device.der];
        let result = check_endorsement(&chain, Some(&root.der), b"other", SystemTime::now());
        fails_at(2, result);
    }

    #[test]
    fn a_join_certificate_that_allows_no_host_below_it_allows_none() {
        let root = root();
        let join = under(&root, params(JOIN_NAME, Some(BasicConstraints::Constrained(0))));
        let host = under(&join, params("host-1", ca()));
        let device = under(&host, params("hsm-abcdefghijk", None));
        fails_at(1, check(&root, &[&join, &host, &device]));
        let device = under(&join, params("hsm-abcdefghijk", None));
        assert_eq!(check(&root, &[&join, &device]), Ok(()));
    }

    #[test]
    fn missing_endorsement_names_appliances_only_under_their_rules() {
        assert!(EndorsementError::Missing.describe(true).contains("appliances"));
        assert!(!EndorsementError::Missing.describe(false).contains("appliances"));
    }
}
