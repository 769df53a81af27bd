//! What a command does to people's rights, and what it makes final. Approvers sign this with the operation.
//!
//! [`State::effects`](crate::State::effects) computes it from the plans that `apply` carries out. From level 5 on a request keeps
//! its hash, and is refused if the command has other effects by the time that it runs. So what is listed here is part of the
//! log's format, but the words for it are not.

use std::collections::BTreeSet;

use aws_lc_rs::digest::{Context, SHA256};

use crate::rules::{KeyPolicy, Rules};
use crate::{AttributeFlags, Handle, codec};

/// One effect of a command.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Effect {
    /// What changes.
    pub change: Change,
    /// For which key; 0 for none, or for one that gets its handle later.
    pub key: Handle,
}

/// What an effect changes.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Change {
    /// The user of this name gains a right.
    Gains(String, Right),
    /// The user loses it.
    Loses(String, Right),
    /// Whoever knows this user's new password can register a key, and so vote as that user.
    ExposesVote(String),
    /// The key, or without one the admins' highest quorum, needs `required` of only `left` approvers.
    Weakens {
        /// The quorum's value.
        required: u32,
        /// The approvers who remain.
        left: u32,
    },
    /// The key gets these quorum values.
    Quorums {
        /// For changes.
        manage: u32,
        /// For uses.
        usage: u32,
    },
    /// The key gets this policy.
    Policy(Box<KeyPolicy>),
    /// These attributes of the key become true, and those false.
    Attributes {
        /// They become true.
        set: AttributeFlags,
        /// They become false.
        cleared: AttributeFlags,
    },
    /// The key's owner can no longer change its policy.
    Permanent,
    /// The command applies to this many versions and other parts of the key.
    AllParts(usize),
    /// The key is deleted, and kept for this long.
    Kept {
        /// The waiting period.
        seconds: u64,
        /// Whether other deletions can't displace it.
        is_protected: bool,
    },
    /// The key is destroyed.
    Destroyed,
}

/// What a user may do.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Right {
    /// To vote among the admins with this public key.
    AdminVote(Vec<u8>),
    /// A crypto user votes with this public key, for the keys that it owns or shares.
    SigningKey(Vec<u8>),
    /// To vote for a key: with this public key as a named approver, or if it is empty with the user's own.
    KeyVote(Vec<u8>),
    /// To own a key.
    Ownership,
    /// To use a key.
    Use,
}

/// The effects that a request was filed with.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ApprovedEffects {
    /// See [`ApprovedEffects::new`].
    pub hash: [u8; 32],
    /// The next free handle at that time.
    pub next_handle: Handle,
}

impl ApprovedEffects {
    /// The hash leaves out the weakened quorums of newer keys. Otherwise any user could prevent an admin's deletion, by making keys
    /// that name the admin. It also leaves out which signing keys end, or that admin could by replacing theirs.
    #[must_use]
    pub fn new(effects: &BTreeSet<Effect>, next_handle: Handle) -> Self {
        let mut context = Context::new(&SHA256);
        for Effect { change, key } in effects {
            let is_newer = *key >= next_handle && matches!(change, Change::Weakens { .. });
            if is_newer
                || matches!(change, Change::Loses(_, Right::AdminVote(_) | Right::SigningKey(_)))
            {
                continue;
            }
            let ([kind, one, other], name, bytes) = change.fields();
            for number in [key.0, kind, one, other, name.len() as u64, bytes.len() as u64] {
                context.update(&number.to_be_bytes());
            }
            context.update(name.as_bytes());
            context.update(&bytes);
        }
        let mut hash = [0; 32];
        hash.copy_from_slice(context.finish().as_ref());
        Self { hash, next_handle }
    }
}

impl Change {
    /// Its kind and its values, for the hash.
    fn fields(&self) -> ([u64; 3], &str, Vec<u8>) {
        let numbers = |kind, one: u64, other: u64| ([kind, one, other], "", Vec::new());
        match self {
            Self::Gains(name, right) | Self::Loses(name, right) => {
                let (number, public_key) = match right {
                    Right::AdminVote(key) => (1, key.clone()),
                    Right::SigningKey(key) => (2, key.clone()),
                    Right::KeyVote(key) => (3, key.clone()),
                    Right::Ownership => (4, Vec::new()),
                    Right::Use => (5, Vec::new()),
                };
                ([1, number, matches!(self, Self::Gains(..)).into()], name, public_key)
            }
            Self::ExposesVote(name) => ([2, 0, 0], name, Vec::new()),
            Self::Weakens { required, left } => numbers(3, (*required).into(), (*left).into()),
            Self::Quorums { manage, usage } => numbers(4, (*manage).into(), (*usage).into()),
            Self::Policy(policy) => (
                [5, 0, 0],
                "",
                codec::encode_rules(&Rules { policy: (**policy).clone(), ..Rules::default() }),
            ),
            Self::Attributes { set, cleared } => numbers(6, set.0.into(), cleared.0.into()),
            Self::Permanent => numbers(7, 0, 0),
            Self::AllParts(count) => numbers(8, *count as u64, 0),
            Self::Kept { seconds, is_protected } => numbers(9, *seconds, (*is_protected).into()),
            Self::Destroyed => numbers(10, 0, 0),
        }
    }
}
