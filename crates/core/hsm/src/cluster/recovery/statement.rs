//! The recovery statement and its authorised signers.
//!
//! A statement says all that the signers decide: which HSMs the cluster goes on with, how far each of them has come,
//! and which are given up. It is valid once, on the survivor that has come furthest, as long as nothing has happened
//! there since.

use std::collections::BTreeSet;

use prost::Message;
use strongroom_pki::{Certificate, verify_message};
use strongroom_vault::State;
use strongroom_wire::admin::RecoverySignature;
use strongroom_wire::limits::{
    MEMBERS_MAX, RECOVERY_SIGNATURE_BYTES_MAX, RECOVERY_SIGNATURES_MAX,
    RECOVERY_STATEMENT_BYTES_MAX,
};
use strongroom_wire::peer::LogId;

/// A statement's prefix, so that a signature over it is of no use elsewhere.
const CONTEXT: &[u8] = b"strongroom recovery 1\0";

/// Why a recovery is refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum RecoveryError {
    #[error("cannot read the recovery statement: it is malformed or from another version")]
    NoStatement,
    #[error("the recovery statement {0}; request a new one")]
    Stale(&'static str),
    #[error(
        "nobody can approve a recovery: the cluster has neither recovery keys nor a customerCA"
    )]
    NoAuthority,
    #[error("only {given} of the {needed} required signatures are present and valid")]
    Signatures { given: usize, needed: usize },
    #[error("{0}")]
    NotNow(String),
}

/// A survivor's own report.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct SurvivorReport {
    /// Raft's number.
    #[prost(uint64, tag = "1")]
    pub(crate) node: u64,
    /// `hsm-…`.
    #[prost(string, tag = "2")]
    pub(crate) hsm_id: String,
    /// SHA-256 of its device key's SubjectPublicKeyInfo.
    #[prost(bytes = "vec", tag = "3")]
    pub(crate) device_key: Vec<u8>,
    /// Its last Raft entry.
    #[prost(message, optional, tag = "4")]
    pub(crate) last: Option<LogId>,
    /// The last of the vault's entries that it has applied.
    #[prost(uint64, tag = "5")]
    pub(crate) applied: u64,
    /// That entry's time, in milliseconds since 1970.
    #[prost(uint64, tag = "6")]
    pub(crate) applied_ms: u64,
    /// The newest of the vault's entries that a client said it had seen.
    #[prost(uint64, tag = "7")]
    pub(crate) seen: u64,
    /// How long it had been without a majority, in milliseconds.
    #[prost(uint64, tag = "8")]
    pub(crate) cut_off_ms: u64,
}

/// The decision that the signers approve.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct RecoveryPlan {
    /// `cluster-…`.
    #[prost(string, tag = "1")]
    pub(crate) cluster_id: String,
    /// The fence from then on.
    #[prost(uint64, tag = "2")]
    pub(crate) fence: u64,
    /// The remaining members. The first is the most advanced: it restarts the cluster, and the others follow.
    #[prost(message, repeated, tag = "3")]
    pub(crate) survivors: Vec<SurvivorReport>,
    /// `hsm-…` of those that are given up.
    #[prost(string, repeated, tag = "4")]
    pub(crate) given_up: Vec<String>,
    /// When it was made, in milliseconds since 1970.
    #[prost(uint64, tag = "5")]
    pub(crate) made_ms: u64,
}

impl RecoveryPlan {
    /// The bytes to sign.
    pub(crate) fn to_bytes(&self) -> Vec<u8> {
        [CONTEXT, &self.encode_to_vec()].concat()
    }

    /// # Errors
    /// [`RecoveryError::NoStatement`].
    pub(crate) fn parse(bytes: &[u8]) -> Result<Self, RecoveryError> {
        let encoded = bytes
            .strip_prefix(CONTEXT)
            .filter(|encoded| encoded.len() <= RECOVERY_STATEMENT_BYTES_MAX)
            .ok_or(RecoveryError::NoStatement)?;
        let statement = Self::decode(encoded).map_err(|_| RecoveryError::NoStatement)?;
        let survivors = &statement.survivors;
        let complete = |survivor: &SurvivorReport| survivor.device_key.len() == 32;
        let within = (1..=MEMBERS_MAX).contains(&survivors.len())
            && statement.given_up.len() <= MEMBERS_MAX
            && survivors.iter().all(complete);
        if within { Ok(statement) } else { Err(RecoveryError::NoStatement) }
    }

    /// Puts the survivor that has come furthest first: by Raft's own order, in which an entry of a later
    /// term stands above any of an earlier one.
    pub(crate) fn put_newest_first(&mut self) {
        self.survivors.sort_by_key(|survivor| {
            let last = survivor.last.unwrap_or_default();
            (std::cmp::Reverse((last.term, last.index)), survivor.node)
        });
    }

    /// Checks that its cluster, fence and members match this state.
    ///
    /// # Errors
    /// [`RecoveryError::Stale`].
    pub(crate) fn check_state(&self, state: &State) -> Result<(), RecoveryError> {
        if self.cluster_id != state.cluster_id() {
            return Err(RecoveryError::Stale("is for another cluster"));
        }
        if Some(self.fence) != state.fence().checked_add(1) {
            return Err(RecoveryError::Stale("belongs to another recovery of this cluster"));
        }
        let mut named = BTreeSet::new();
        for survivor in &self.survivors {
            let member = state.members().find(|member| member.node.0 == survivor.node);
            let same = |member: &strongroom_vault::Member| {
                member.hsm_id == survivor.hsm_id
                    && member.fingerprint().as_slice() == survivor.device_key
            };
            if !member.is_some_and(same) || !named.insert(survivor.hsm_id.clone()) {
                return Err(RecoveryError::Stale("names a survivor that is not a member"));
            }
        }
        named.extend(self.given_up.iter().cloned());
        let members: BTreeSet<_> = state.members().map(|member| member.hsm_id.clone()).collect();
        if named == members {
            Ok(())
        } else {
            Err(RecoveryError::Stale("does not match the cluster's current members"))
        }
    }

    /// The statement as lines for people.
    pub(crate) fn explanation(&self) -> Vec<String> {
        let Some(newest) = self.survivors.first() else { return Vec::new() };
        let mut lines = vec![format!(
            "{} restarts the cluster and {} other HSMs rejoin it; {} HSMs are removed permanently: {}",
            newest.hsm_id,
            self.survivors.len() - 1,
            self.given_up.len(),
            self.given_up.join(", ")
        )];
        lines.extend(self.survivors.iter().map(|survivor| {
            let last = survivor.last.unwrap_or_default();
            format!(
                "{}: last entry {} of term {}, change {} applied, stamped {} ms after 1970",
                survivor.hsm_id, last.index, last.term, survivor.applied, survivor.applied_ms
            )
        }));
        lines.extend(self.missing());
        lines
    }

    /// The changes that could be missing afterwards.
    fn missing(&self) -> Vec<String> {
        let Some(newest) = self.survivors.first() else { return Vec::new() };
        let next = newest.applied.saturating_add(1);
        // An HSM counts its time without a majority only from its last start.
        let mut lines = vec![format!(
            "changes from number {next} on may be missing, if only the lost HSMs had them. The survivors last reached a \
             majority at least {} ms ago, and their last change is {} ms old",
            self.survivors.iter().map(|survivor| survivor.cut_off_ms).min().unwrap_or(0),
            self.made_ms.saturating_sub(newest.applied_ms)
        )];
        let seen = self.survivors.iter().map(|survivor| survivor.seen).max().unwrap_or(0);
        lines.push(if seen > newest.applied {
            format!(
                "clients have seen changes up to {seen}: changes {next} to {seen} are lost unless {} has them",
                newest.hsm_id
            )
        } else {
            format!("no client has told these HSMs of a change after number {}", newest.applied)
        });
        lines
    }
}

/// The keys that may approve a recovery.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct RecoveryAuthority {
    /// SubjectPublicKeyInfo, DER.
    keys: Vec<Vec<u8>>,
    /// How many of them must sign.
    pub(crate) threshold: u32,
}

impl RecoveryAuthority {
    /// The recovery keys that admins have set, else customerCA.
    ///
    /// # Errors
    /// [`RecoveryError::NoAuthority`].
    pub(crate) fn of(state: &State) -> Result<Self, RecoveryError> {
        if let (keys @ [_, ..], threshold) = state.recovery_keys() {
            return Ok(Self { keys: keys.to_vec(), threshold });
        }
        let anchor = state.trust_anchor().ok_or(RecoveryError::NoAuthority)?;
        let anchor = Certificate::from_der(anchor).map_err(|_| RecoveryError::NoAuthority)?;
        Ok(Self { keys: vec![anchor.public_key], threshold: 1 })
    }

    /// Whether a statement's signatures are enough.
    ///
    /// # Errors
    /// [`RecoveryError::Signatures`].
    pub(crate) fn check(
        &self,
        statement: &[u8],
        signatures: &[RecoverySignature],
    ) -> Result<(), RecoveryError> {
        let right = |signature: &&RecoverySignature| {
            signature.signature.len() <= RECOVERY_SIGNATURE_BYTES_MAX
                && self.keys.contains(&signature.key)
                && verify_message(&signature.key, statement, &signature.signature).is_ok()
        };
        // Count each key once.
        let signers: BTreeSet<&[u8]> = signatures
            .iter()
            .take(RECOVERY_SIGNATURES_MAX)
            .filter(right)
            .map(|signature| signature.key.as_slice())
            .collect();
        let (given, needed) = (signers.len(), self.threshold as usize);
        if needed > 0 && given >= needed {
            Ok(())
        } else {
            Err(RecoveryError::Signatures { given, needed })
        }
    }
}

#[cfg(test)]
mod tests {
    use rcgen::SigningKey as _;
    use strongroom_vault::{Command, Endorsement, JoinPolicy, Member, Personality};

    use super::*;
    use crate::certificates::{P256Key, local_owner};
    use crate::service::testing::apply;

    const CLUSTER: &str = "cluster-abcdefghijk";

    fn member(number: u8) -> Member {
        Member {
            hsm_id: format!("hsm-{number}"),
            address: format!("127.0.1.{number}"),
            device_key: vec![number; 91],
            sealing_key: vec![number; 8],
            ..Member::default()
        }
    }

    /// Three members, and the owner's customerCA.
    fn cluster() -> State {
        let mut state = State::new();
        apply(
            &mut state,
            Command::CreateCluster {
                masking_domain: [1; 16],
                cluster_id: CLUSTER.to_owned(),
                personality: Personality::CloudHsm,
                join_policy: JoinPolicy::Automatic,
            },
        );
        for number in 1..=3 {
            apply(
                &mut state,
                Command::AddMember {
                    member: member(number),
                    endorsement: Endorsement::Provisioner,
                    replaces: None,
                },
            );
        }
        state
    }

    fn survivor(number: u8, term: u64, index: u64) -> SurvivorReport {
        SurvivorReport {
            node: number.into(),
            hsm_id: format!("hsm-{number}"),
            device_key: member(number).fingerprint().to_vec(),
            last: Some(LogId { term, leader: 1, index }),
            applied: index / 2,
            cut_off_ms: 5_000,
            ..SurvivorReport::default()
        }
    }

    fn statement() -> RecoveryPlan {
        RecoveryPlan {
            cluster_id: CLUSTER.to_owned(),
            fence: 1,
            survivors: vec![survivor(1, 3, 10)],
            given_up: vec!["hsm-2".to_owned(), "hsm-3".to_owned()],
            made_ms: 1,
        }
    }

    #[test]
    fn a_statement_is_read_as_it_was_written_and_nothing_else_is_one() {
        let bytes = statement().to_bytes();
        assert_eq!(RecoveryPlan::parse(&bytes).unwrap(), statement());
        assert_eq!(RecoveryPlan::parse(&bytes[1..]), Err(RecoveryError::NoStatement));
        let nobody = RecoveryPlan { survivors: Vec::new(), ..statement() };
        assert_eq!(RecoveryPlan::parse(&nobody.to_bytes()), Err(RecoveryError::NoStatement));
        let long = [CONTEXT, &vec![0; RECOVERY_STATEMENT_BYTES_MAX + 1]].concat();
        assert_eq!(RecoveryPlan::parse(&long), Err(RecoveryError::NoStatement));
    }

    #[test]
    fn the_survivor_with_the_newest_log_goes_first_and_a_later_term_counts_above_length() {
        let survivors = vec![survivor(1, 3, 10), survivor(2, 4, 8), survivor(3, 4, 7)];
        let mut statement = RecoveryPlan { survivors, given_up: Vec::new(), ..statement() };
        statement.put_newest_first();
        let order: Vec<_> = statement.survivors.iter().map(|survivor| survivor.node).collect();
        assert_eq!(order, [2, 3, 1]);
    }

    #[test]
    fn restarted_survivor_does_not_shorten_the_period_of_missing_changes() {
        let mut plan = RecoveryPlan { made_ms: 100_000, ..statement() };
        plan.survivors[0].applied_ms = 76_000;
        assert!(
            plan.missing()[0]
                .ends_with("at least 5000 ms ago, and their last change is 24000 ms old")
        );
    }

    #[test]
    fn a_statement_counts_for_the_cluster_that_it_speaks_of() {
        let state = cluster();
        statement().check_state(&state).unwrap();
        let mut stranger = survivor(1, 3, 10);
        stranger.device_key = vec![9; 32];
        let twice = vec![survivor(1, 3, 10), survivor(1, 3, 10)];
        let wrong = [
            RecoveryPlan { cluster_id: "cluster-bbbbbbbbbbb".to_owned(), ..statement() },
            RecoveryPlan { fence: 2, ..statement() },
            RecoveryPlan { fence: 0, ..statement() },
            RecoveryPlan { survivors: vec![stranger], ..statement() },
            RecoveryPlan { survivors: twice, ..statement() },
            RecoveryPlan { given_up: vec!["hsm-2".to_owned()], ..statement() },
            RecoveryPlan { given_up: vec!["hsm-2".to_owned(), "hsm-4".to_owned()], ..statement() },
        ];
        for (number, wrong) in wrong.iter().enumerate() {
            let result = wrong.check_state(&state);
            assert!(matches!(result, Err(RecoveryError::Stale(_))), "statement {number}");
        }
    }

    #[test]
    fn it_says_which_changes_could_be_missing() {
        let mut statement = statement();
        let text = statement.explanation().join("\n");
        assert!(text.contains("changes from number 6 on may be missing"), "{text}");
        assert!(text.contains("no client has told"), "{text}");
        statement.survivors[0].seen = 9;
        let text = statement.explanation().join("\n");
        assert!(
            text.contains("clients have seen changes up to 9: changes 6 to 9 are lost unless"),
            "{text}"
        );
    }

    fn sign(key: &P256Key, statement: &[u8]) -> RecoverySignature {
        RecoverySignature { key: key.public_key(), signature: key.sign(statement).unwrap() }
    }

    fn key() -> P256Key {
        P256Key::generate("key of a test").unwrap()
    }

    #[test]
    fn without_recovery_keys_only_customer_ca_decides() {
        let mut state = cluster();
        assert_eq!(RecoveryAuthority::of(&state), Err(RecoveryError::NoAuthority));
        let owner = local_owner(&key(), CLUSTER).unwrap();
        let anchor = Certificate::from_der(&owner.trust_anchor).unwrap();
        apply(
            &mut state,
            Command::InitialiseCluster {
                cluster_certificate: owner.cluster_certificate,
                trust_anchor: owner.trust_anchor,
            },
        );
        let authority = RecoveryAuthority { keys: vec![anchor.public_key], threshold: 1 };
        assert_eq!(RecoveryAuthority::of(&state), Ok(authority));
    }

    #[test]
    fn it_takes_as_many_different_recovery_keys_as_the_admins_have_said() {
        let (keys, stranger) = ([key(), key(), key()], key());
        let authority = RecoveryAuthority {
            keys: keys.iter().map(P256Key::public_key).collect(),
            threshold: 2,
        };
        let bytes = statement().to_bytes();
        let [one, two, _] = keys.each_ref().map(|key| sign(key, &bytes));
        let check = |signatures: &[RecoverySignature]| authority.check(&bytes, signatures);
        let short = |given| Err(RecoveryError::Signatures { given, needed: 2 });
        assert_eq!(check(&[one.clone(), two.clone()]), Ok(()));
        assert_eq!(check(&[]), short(0));
        assert_eq!(check(&[one.clone(), one.clone()]), short(1));
        assert_eq!(check(&[one.clone(), sign(&stranger, &bytes)]), short(1));
        let of_another = sign(&keys[1], &RecoveryPlan { fence: 2, ..statement() }.to_bytes());
        assert_eq!(check(&[one.clone(), of_another]), short(1));
        // Naming a key does not make it the signer.
        let renamed = RecoverySignature { key: two.key, ..one.clone() };
        assert_eq!(check(&[one, renamed]), short(1));
        assert!(RecoveryAuthority { keys: Vec::new(), threshold: 0 }.check(&bytes, &[]).is_err());
    }
}
