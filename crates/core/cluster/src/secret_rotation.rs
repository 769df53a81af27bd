//! How the cluster's secrets are rotated.
//!
//! The leader puts new secrets into the log, and every HSM opens and stores them. Secrets leave an HSM only sealed to a
//! member.
//!
//! When a member has gone, the leader makes new ones, seals a copy to each HSM that is left, and puts them into the log
//! ([`Command::RotateSecrets`]). Every HSM opens its own copy while it applies that entry, and keeps it before it opens
//! a later one. Only members can open anything in the log or a snapshot.

use std::sync::Arc;

use strongroom_crypto::sealing::seal_to;
use strongroom_store::{ClusterSecrets, RootSecrets, RotationReason};
use strongroom_vault::{Command, Entry, Replicator};

use crate::Error;

/// The HPKE `info` of a rotation's copies; the epoch is the associated data.
const ROTATION: &[u8] = b"strongroom rotation 1";

/// Opens this HSM's copy of new secrets and keeps them, durably. Ignores an epoch that it already has.
///
/// # Errors
/// If the copy is not for this HSM or of another epoch, adds a cluster key above `generation_max`, or cannot be kept.
pub fn take_rotation(
    secrets: &RootSecrets,
    epoch: u64,
    generation_max: Option<u64>,
    sealed: &[u8],
) -> Result<(), Error> {
    let opened = secrets.sealing_key.open(ROTATION, &epoch.to_be_bytes(), sealed)?;
    let newer = ClusterSecrets::from_bytes(opened.as_bytes())?;
    if newer.epoch() != epoch {
        return Err(Error::Secrets(format!(
            "the secrets sent for epoch {epoch} belong to a different epoch"
        )));
    }
    // A backup's secrets are read after its state, so a restored cluster may be ahead already.
    let (generation, present) = (newer.generation(), secrets.cluster()?.generation());
    if generation_max.is_some_and(|max| generation > max.max(present)) {
        return Err(Error::Secrets(format!(
            "the secrets sent for epoch {epoch} have a cluster key of the future generation {generation}. The member that \
             sent them may be compromised: restore an earlier backup onto other servers"
        )));
    }
    secrets.add_epoch(newer)?;
    Ok(())
}

/// Makes new secrets if they are due. Every HSM has one; the leader's acts.
pub struct SecretRotator {
    replicator: Arc<dyn Replicator>,
    secrets: Arc<RootSecrets>,
}

impl SecretRotator {
    /// Creates one HSM's custodian.
    #[must_use]
    pub fn new(replicator: Arc<dyn Replicator>, secrets: Arc<RootSecrets>) -> Self {
        Self { replicator, secrets }
    }

    /// Rotates the secrets if a member that knew them has gone, or a cluster key is missing. Returns whether it did.
    ///
    /// # Errors
    /// If the cluster did not commit the new secrets. Try again.
    pub fn rotate_if_due(&self) -> Result<bool, Error> {
        let due = self.replicator.leads() && self.is_due()?;
        // A removed HSM ends at the first entry that it can't open. If the majority still needed it, as of two HSMs, no
        // change could ever be committed again.
        if due && !self.replicator.counts_on_removed_member() { self.rotate() } else { Ok(false) }
    }

    fn is_due(&self) -> Result<bool, Error> {
        let state = self.replicator.state().read();
        // A rotation that was proposed before the generation rose clears the flag, and lacks the new key.
        Ok(state.rotation_due() || state.generation() > self.secrets.cluster()?.generation())
    }

    /// Rotates the secrets; `false` if this HSM does not have the present ones yet.
    ///
    /// # Errors
    /// If the new ones were not agreed on.
    pub fn rotate(&self) -> Result<bool, Error> {
        let state = self.replicator.state().read();
        let present = self.secrets.cluster()?;
        if present.epoch() != state.secrets_epoch() {
            return Ok(false);
        }
        let generation = state.generation();
        let reason = if state.distrusts_unsigned_key() {
            RotationReason::Planted { generation }
        } else if generation > present.generation() {
            RotationReason::Exposed { generation }
        } else {
            RotationReason::Routine
        };
        // The HSMs that hold secrets, with their sealing keys.
        let holders = state.members().filter(|member| !member.witness);
        let holders: Vec<_> =
            holders.map(|member| (member.node, member.sealing_key.clone())).collect();
        drop(state);

        let next = present.next(reason)?;
        let (epoch, plaintext) = (next.epoch(), next.to_bytes());
        let sealed = holders.iter().map(|(node, key)| {
            let copy = seal_to(key, ROTATION, &epoch.to_be_bytes(), plaintext.as_bytes())?;
            Ok((*node, copy))
        });
        let sealed = sealed.collect::<Result<_, Error>>()?;
        propose(&*self.replicator, Command::RotateSecrets { epoch, sealed })?;
        tracing::info!(epoch, generation = next.generation(), "the cluster has new secrets");
        Ok(true)
    }
}

/// Proposes a system entry. It is not retried, so it has no idempotency key. The leader stamps it.
fn propose(replicator: &dyn Replicator, command: Command) -> Result<(), Error> {
    let entry = Entry::of_system(command);
    let committed = replicator.propose(entry).map_err(Error::not_now)?;
    committed.result.map(drop).map_err(Error::not_now)
}

#[cfg(test)]
mod tests {
    use std::sync::Mutex;

    use strongroom_crypto::sealing::SealingKeyPair;
    use strongroom_vault::{
        CommittedEntry, Endorsement, JoinPolicy, LogIndex, Member, NodeId, ObjectId, Personality,
        ReplicationError, SharedState, State,
    };

    use super::*;

    /// An in-memory cluster that applies each proposal at once.
    struct Cluster {
        state: SharedState,
        leads: bool,
        /// Copies by epoch and node, as they went into the log.
        rotated: Mutex<Vec<(u64, NodeId, Vec<u8>)>>,
    }

    impl Replicator for Cluster {
        fn propose(&self, entry: Entry) -> Result<CommittedEntry, ReplicationError> {
            if let Command::RotateSecrets { epoch, sealed } = &entry.command {
                let copies = sealed.iter().map(|(node, copy)| (*epoch, *node, copy.clone()));
                self.rotated.lock().unwrap().extend(copies);
            }
            let mut state = self.state.write();
            let index = LogIndex(state.applied().0 + 1);
            let (result, _) = state.apply(index, entry);
            drop(state);
            self.state.publish(index);
            Ok(CommittedEntry { index, result })
        }

        fn read_barrier(&self) -> Result<LogIndex, ReplicationError> {
            Ok(self.state.durable())
        }

        fn state(&self) -> &SharedState {
            &self.state
        }

        fn blob(&self, _: ObjectId) -> Result<Option<Vec<u8>>, ReplicationError> {
            Ok(None)
        }

        fn leads(&self) -> bool {
            self.leads
        }
    }

    fn member(number: u8, secrets: &RootSecrets) -> Member {
        Member {
            hsm_id: secrets.hsm_id.clone(),
            address: format!("127.0.1.{number}"),
            device_key: vec![number; 91],
            sealing_key: secrets.sealing_key.public_key().to_vec(),
            ..Member::default()
        }
    }

    /// Three HSMs of one cluster, the first of which leads.
    fn cluster(leads: bool) -> (Arc<Cluster>, Vec<Arc<RootSecrets>>) {
        let shared = ClusterSecrets::generate().unwrap();
        let cluster = Arc::new(Cluster {
            state: SharedState::new(State::new()),
            leads,
            rotated: Mutex::default(),
        });
        propose(
            &*cluster,
            Command::CreateCluster {
                masking_domain: shared.masking_domain,
                cluster_id: "cluster-test".to_owned(),
                personality: Personality::CloudHsm,
                join_policy: JoinPolicy::Automatic,
            },
        )
        .unwrap();
        let secrets = (1..=3).map(|number| {
            let secrets = RootSecrets::generate_alone(format!("hsm-{number}")).unwrap();
            let secrets = Arc::new(secrets.with_cluster(shared.clone()));
            let add = Command::AddMember {
                member: member(number, &secrets),
                endorsement: Endorsement::Provisioner,
                replaces: None,
            };
            propose(&*cluster, add).unwrap();
            secrets
        });
        let secrets = secrets.collect();
        (cluster, secrets)
    }

    fn take(cluster: &Cluster, secrets: &RootSecrets, node: u64) {
        for (epoch, _, copy) in
            cluster.rotated.lock().unwrap().iter().filter(|(_, to, _)| *to == NodeId(node))
        {
            take_rotation(secrets, *epoch, Some(cluster.state.read().generation()), copy).unwrap();
        }
    }

    #[test]
    fn after_a_removal_without_a_receipt_all_who_are_left_have_new_keys_and_who_went_has_none() {
        let (cluster, hsms) = cluster(true);
        let rotator = SecretRotator::new(cluster.clone(), hsms[0].clone());
        assert!(!rotator.rotate_if_due().unwrap());
        propose(&*cluster, Command::RemoveMember { node: NodeId(3), receipt: false }).unwrap();
        assert!(rotator.rotate_if_due().unwrap());
        assert!(!rotator.rotate_if_due().unwrap());

        take(&cluster, &hsms[0], 1);
        take(&cluster, &hsms[1], 2);
        let [one, two] = [0, 1].map(|at| hsms[at].cluster().unwrap());
        assert!(one.to_bytes().ct_eq(two.to_bytes().as_bytes()));
        assert_eq!((one.epoch(), one.generation()), (2, 2));
        assert!(one.ticket.at(1).is_none() && one.masking.at(1).is_some());

        for (epoch, _, copy) in cluster.rotated.lock().unwrap().iter() {
            assert!(take_rotation(&hsms[2], *epoch, None, copy).is_err());
        }
        assert_eq!(hsms[2].cluster().unwrap().epoch(), 1);
    }

    #[test]
    fn after_a_graceful_leave_logins_go_on_and_the_cluster_key_stays() {
        let (cluster, hsms) = cluster(true);
        propose(&*cluster, Command::RemoveMember { node: NodeId(2), receipt: true }).unwrap();
        assert!(SecretRotator::new(cluster.clone(), hsms[0].clone()).rotate_if_due().unwrap());
        take(&cluster, &hsms[2], 3);
        let left = hsms[2].cluster().unwrap();
        assert_eq!((left.epoch(), left.generation()), (2, 1));
        assert!(left.ticket.at(1).is_some());
    }

    #[test]
    fn two_removals_before_a_rotation_give_one_key_of_the_newest_generation() {
        let (cluster, hsms) = cluster(true);
        for node in [2, 3] {
            propose(&*cluster, Command::RemoveMember { node: NodeId(node), receipt: false })
                .unwrap();
        }
        assert!(SecretRotator::new(cluster.clone(), hsms[0].clone()).rotate_if_due().unwrap());
        take(&cluster, &hsms[0], 1);
        assert_eq!(hsms[0].cluster().unwrap().generation(), 3);
        assert_eq!(cluster.state.read().generation(), 3);
    }

    #[test]
    fn only_a_leader_with_the_present_secrets_makes_new_ones() {
        let (follower, hsms) = cluster(false);
        propose(&*follower, Command::RemoveMember { node: NodeId(3), receipt: true }).unwrap();
        assert!(!SecretRotator::new(follower, hsms[0].clone()).rotate_if_due().unwrap());

        let (leader, hsms) = cluster(true);
        let rotator = SecretRotator::new(leader.clone(), hsms[0].clone());
        assert!(rotator.rotate().unwrap());
        // The entry is applied, and this HSM has not taken its copy yet.
        assert!(!rotator.rotate().unwrap());
        take(&leader, &hsms[0], 1);
        assert!(rotator.rotate().unwrap());
    }

    #[test]
    fn a_copy_of_another_epoch_or_for_another_hsm_is_not_taken() {
        let secrets = RootSecrets::generate().unwrap();
        let next = secrets.cluster().unwrap().next(RotationReason::Routine).unwrap().to_bytes();
        let copy = |key: &[u8], epoch: u64| {
            seal_to(key, ROTATION, &epoch.to_be_bytes(), next.as_bytes()).unwrap()
        };
        let key = secrets.sealing_key.public_key();
        assert!(take_rotation(&secrets, 3, None, &copy(key, 3)).is_err());
        assert!(take_rotation(&secrets, 2, None, &copy(key, 3)).is_err());
        let other = SealingKeyPair::generate().unwrap();
        assert!(take_rotation(&secrets, 2, None, &copy(other.public_key(), 2)).is_err());
        take_rotation(&secrets, 2, None, &copy(key, 2)).unwrap();
    }

    #[test]
    fn generation_that_a_rotation_has_missed_gets_its_key() {
        let (cluster, hsms) = cluster(true);
        let late = hsms[0].cluster().unwrap().next(RotationReason::Routine).unwrap().to_bytes();
        propose(&*cluster, Command::RemoveMember { node: NodeId(3), receipt: false }).unwrap();
        let copy = |(hsm, node): (&Arc<RootSecrets>, u64)| {
            let key = hsm.sealing_key.public_key();
            (NodeId(node), seal_to(key, ROTATION, &2_u64.to_be_bytes(), late.as_bytes()).unwrap())
        };
        let sealed = hsms.iter().zip(1..=2).map(copy).collect();
        propose(&*cluster, Command::RotateSecrets { epoch: 2, sealed }).unwrap();
        take(&cluster, &hsms[0], 1);
        assert!(!cluster.state.read().rotation_due());

        let rotator = SecretRotator::new(cluster.clone(), hsms[0].clone());
        assert!(rotator.rotate_if_due().unwrap());
        take(&cluster, &hsms[0], 1);
        assert_eq!(hsms[0].cluster().unwrap().generation(), 2);
        assert!(!rotator.rotate_if_due().unwrap());
    }

    #[test]
    fn planted_cluster_keys_are_replaced() {
        let exposed = |generation| RotationReason::Exposed { generation };
        let planted =
            ClusterSecrets::generate().unwrap().next(exposed(2)).unwrap().next(exposed(3)).unwrap();
        let next = planted.next(RotationReason::Planted { generation: 2 }).unwrap();
        assert_eq!((next.generation(), next.cluster_key(1)), (2, planted.cluster_key(1)));
        assert_ne!(next.cluster_key(2), planted.cluster_key(2));
    }

    #[test]
    fn cluster_key_of_a_future_generation_is_not_taken() {
        let secrets = RootSecrets::generate().unwrap();
        let take = |reason, generation_max| {
            let next = secrets.cluster().unwrap().next(reason).unwrap();
            let (key, epoch) = (secrets.sealing_key.public_key(), next.epoch());
            let copy = seal_to(key, ROTATION, &epoch.to_be_bytes(), next.to_bytes().as_bytes());
            take_rotation(&secrets, epoch, Some(generation_max), &copy.unwrap())
        };
        let exposed = RotationReason::Exposed { generation: 2 };
        assert!(take(exposed, 1).unwrap_err().to_string().contains("future generation 2"));
        assert_eq!(secrets.cluster().unwrap().epoch(), 1);
        take(exposed, 2).unwrap();
        take(RotationReason::Routine, 1).expect("it adds no key");
    }
}
