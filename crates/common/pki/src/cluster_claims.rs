//! What the owner states in a cluster's certificate, beyond its name and key.
//!
//! The claims are URIs in subjectAltName. That extension must not be critical: then released clients, which know no
//! claims, accept the certificate.

use strongroom_files::{from_hex, hex};

use crate::Certificate;

const SEQUENCE: &str = "urn:strongroom:sequence:";
const BACKUP_KEY: &str = "urn:strongroom:backup-key:";

/// The owner's claims in a cluster's certificate. They count only once its chain is verified.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ClusterClaims {
    /// Grows with each new key of the cluster. Clients refuse a lower one than they have seen.
    pub sequence: Option<u64>,
    /// SHA-256 of the public key that backups are sealed to.
    pub backup_key_sha256: Option<[u8; 32]>,
}

impl ClusterClaims {
    /// A certificate's claims. One that is malformed or repeated counts as absent.
    #[must_use]
    pub fn of(certificate: &Certificate) -> Self {
        Self::from_uris(&certificate.uris)
    }

    /// The URIs for subjectAltName.
    #[must_use]
    pub fn to_uris(&self) -> Vec<String> {
        let sequence = self.sequence.map(|sequence| format!("{SEQUENCE}{sequence}"));
        let backup_key = self.backup_key_sha256.map(|key| format!("{BACKUP_KEY}{}", hex(&key)));
        sequence.into_iter().chain(backup_key).collect()
    }

    fn from_uris(uris: &[String]) -> Self {
        let only = |prefix: &str| {
            let mut values = uris.iter().filter_map(|uri| uri.strip_prefix(prefix));
            values.next().filter(|_| values.next().is_none())
        };
        // `parse` alone would take a plus sign.
        let digits = only(SEQUENCE).filter(|text| text.bytes().all(|byte| byte.is_ascii_digit()));
        Self {
            sequence: digits.and_then(|digits| digits.parse().ok()),
            backup_key_sha256: only(BACKUP_KEY).and_then(from_hex),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cluster_claims_survive_their_uris() {
        let claims =
            ClusterClaims { sequence: Some(u64::MAX), backup_key_sha256: Some([0xab; 32]) };
        let uris = [
            "urn:strongroom:sequence:18446744073709551615".to_owned(),
            format!("urn:strongroom:backup-key:{}", "ab".repeat(32)),
        ];
        assert_eq!(claims.to_uris(), uris);
        assert_eq!(ClusterClaims::from_uris(&uris), claims);
        assert!(ClusterClaims::default().to_uris().is_empty());
    }

    #[test]
    fn malformed_or_repeated_cluster_claims_are_absent() {
        let key = format!("{BACKUP_KEY}{}", "ab".repeat(32));
        let only_key = ClusterClaims { sequence: None, backup_key_sha256: Some([0xab; 32]) };
        let too_large = "18446744073709551616";
        for values in [&[""][..], &["+1"], &["-1"], &["1 "], &[too_large], &["1", "1"], &["x", "1"]]
        {
            let sequences = values.iter().map(|value| format!("{SEQUENCE}{value}"));
            let uris: Vec<String> = sequences.chain([key.clone()]).collect();
            assert_eq!(ClusterClaims::from_uris(&uris), only_key, "{values:?}");
        }
        for uris in [vec![key.clone(), key.clone()], vec![format!("{key}ab")]] {
            assert_eq!(ClusterClaims::from_uris(&uris), ClusterClaims::default());
        }
    }
}
