//! Which objects are one key: its versions, their public halves and certificates, and what a gateway's record holds.
//!
//! A key is identified by the handle that its first version has, or had. [`State::key_of`](crate::State::key_of) and
//! [`State::key_parts`](crate::State::key_parts) are the only answer to what belongs to it.
//!
//! Versions and records know their key at every level. From level 5 on, a public key or a certificate has a [`KeyLink`]. If it is
//! made in one entry with a private key, it belongs to that one. Any other is linked by [`best_match`].
//! The order in which the two are imported does not matter.

use cryptoki_sys::{CKO_CERTIFICATE, CKO_PRIVATE_KEY, CKO_PUBLIC_KEY};

use crate::{AttributeFlags, Handle, Object, ObjectId, ObjectMetadata, Role, UserId};

/// The first half of the SHA-256 of a SubjectPublicKeyInfo.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct PublicKeyHash(pub [u8; 16]);

/// What ties a private key, a public key or a certificate to the others.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct KeyLink {
    /// Equal for a private key's version, its public halves and its certificates.
    pub public_key: PublicKeyHash,
    /// A private key's is `Pending` or `Unlinked`.
    pub state: LinkState,
}

/// Whether an object belongs to a private key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum LinkState {
    /// Not decided yet, because some objects' public keys were unknown.
    Pending,
    /// It belongs to no other object.
    Unlinked,
    /// Several private keys match it equally well.
    Ambiguous,
    /// It matches this key best. A copy of the key that matches better takes it over.
    Inferred(Handle),
    /// It was made together with a version of this key.
    Created(Handle),
}

/// A change to a whole key (from level 5 on).
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum KeyCommand {
    /// Stores the public keys of older objects. Once all are known, it also links the next pending objects (`System`).
    Link {
        /// At most [`crate::limits::LINKS_PER_ENTRY_MAX`]. Objects that are gone are skipped.
        public_keys: Vec<(Handle, ObjectId, PublicKeyHash)>,
    },
    /// As [`crate::Command::SetMeta`]. For the latest version, it also restricts all others.
    Restrict {
        /// The object.
        handle: Handle,
        /// The object's version that the proposer saw.
        version: u64,
        /// The new metadata.
        meta: ObjectMetadata,
        /// The [restrictions](AttributeFlags::restrictions) that were asked for, even if the object had them already.
        restrictions: AttributeFlags,
    },
    /// Shares all live versions with a user (their owner).
    Share {
        /// The latest version.
        handle: Handle,
        /// The user's name.
        name: String,
        /// The user's role.
        role: Role,
    },
    /// Deletes all versions, with their public halves and certificates (their owner).
    Delete {
        /// The latest version.
        handle: Handle,
    },
}

/// The result of [`best_match`].
#[derive(Clone, Copy, Debug)]
pub enum BestMatch<'a> {
    /// There is no candidate.
    None,
    /// Several match equally well.
    Ambiguous,
    /// This private key.
    One(&'a Object),
}

/// The rule by which a public key or a certificate finds its private key.
///
/// The `candidates` are its owner's private keys with the same whole public key. CKA_ID and label tell copies apart, and then
/// whether a copy is live or deleted like `part` itself.
pub fn best_match<'a>(
    part: &ObjectMetadata,
    candidates: impl Iterator<Item = (&'a Object, bool)>,
) -> BestMatch<'a> {
    let (mut best, mut highest) = (BestMatch::None, None);
    for (private, has_same_liveness) in candidates {
        let rank = Some((shared_names(part, &private.meta), has_same_liveness));
        if rank > highest {
            (best, highest) = (BestMatch::One(private), rank);
        } else if rank == highest {
            best = BestMatch::Ambiguous;
        }
    }
    best
}

/// How many of CKA_ID and label two objects have in common.
pub(crate) fn shared_names(one: &ObjectMetadata, other: &ObjectMetadata) -> usize {
    let names = [(&one.cka_id, &other.cka_id), (&one.label, &other.label)];
    names.iter().filter(|(one, other)| !one.is_empty() && one == other).count()
}

/// Whether an object of this class has a [`KeyLink`] from level 5 on.
#[must_use]
pub fn has_public_key(meta: &ObjectMetadata) -> bool {
    matches!(meta.class, CKO_PRIVATE_KEY | CKO_PUBLIC_KEY | CKO_CERTIFICATE)
}

impl PublicKeyHash {
    /// Stands for a public key that can't be read. It matches nothing.
    pub const UNREADABLE: Self = Self([0; 16]);

    /// The hash of a SubjectPublicKeyInfo.
    #[must_use]
    pub fn of(public_key_info: &[u8]) -> Self {
        let digest = aws_lc_rs::digest::digest(&aws_lc_rs::digest::SHA256, public_key_info);
        digest.as_ref().first_chunk().copied().map_or(Self::UNREADABLE, Self)
    }
}

impl KeyLink {
    /// The link of an object whose key is not decided yet.
    #[must_use]
    pub fn pending(public_key: PublicKeyHash) -> Self {
        let is_readable = public_key != PublicKeyHash::UNREADABLE;
        Self {
            public_key,
            state: if is_readable { LinkState::Pending } else { LinkState::Unlinked },
        }
    }
}

impl Object {
    /// The key of a linked public half or certificate.
    #[must_use]
    pub fn linked_key(&self) -> Option<Handle> {
        match self.link?.state {
            LinkState::Inferred(key) | LinkState::Created(key) => Some(key),
            LinkState::Pending | LinkState::Unlinked | LinkState::Ambiguous => None,
        }
    }

    /// Whether it is a public key that belongs to a private key.
    #[must_use]
    pub fn is_public_half(&self) -> bool {
        self.meta.class == CKO_PUBLIC_KEY && self.linked_key().is_some()
    }

    /// The hash of its public key, if that is known.
    #[must_use]
    pub fn public_key(&self) -> Option<PublicKeyHash> {
        self.link.map(|link| link.public_key).filter(|hash| *hash != PublicKeyHash::UNREADABLE)
    }

    /// Whether it is a public key or a certificate that several private keys match.
    #[must_use]
    pub fn is_ambiguous(&self) -> bool {
        self.link.is_some_and(|link| link.state == LinkState::Ambiguous)
    }

    /// The groups under which the object is indexed.
    pub(crate) fn link_groups(&self) -> impl Iterator<Item = LinkGroup> + use<> {
        let by_public_key = self.public_key().map(|hash| match self.meta.class {
            CKO_PRIVATE_KEY => LinkGroup::PrivateKeys(self.owner, hash),
            _ => LinkGroup::PublicParts(self.owner, hash),
        });
        let by_state = match self.link.map(|link| link.state) {
            None => has_public_key(&self.meta).then_some(LinkGroup::Unidentified),
            Some(LinkState::Pending) => Some(LinkGroup::Pending),
            Some(LinkState::Unlinked) => None,
            Some(LinkState::Ambiguous) => Some(LinkGroup::Ambiguous),
            Some(LinkState::Inferred(key) | LinkState::Created(key)) => {
                Some(LinkGroup::Linked(key, self.meta.class))
            }
        };
        by_public_key.into_iter().chain(by_state)
    }
}

/// A set of objects that the live and the deleted tables can list without a scan.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum LinkGroup {
    /// Those whose public key is not known yet.
    Unidentified,
    Pending,
    Ambiguous,
    /// An owner's private keys with one public key.
    PrivateKeys(UserId, PublicKeyHash),
    /// An owner's public keys and certificates with one public key.
    PublicParts(UserId, PublicKeyHash),
    /// A key's public halves or certificates, by class.
    Linked(Handle, u64),
}

impl AttributeFlags {
    /// The attributes that take a right away when they become true.
    const RESTRICT_WHEN_SET: Self = Self(Self::SENSITIVE.0 | Self::WRAP_WITH_TRUSTED.0);
    /// Those that do when they become false.
    const RESTRICT_WHEN_CLEAR: Self =
        Self(Self::EXTRACTABLE.0 | Self::MODIFIABLE.0 | Self::COPYABLE.0 | Self::USAGES.0);
    /// The attributes that allow a use.
    pub(crate) const USAGES: Self = Self(
        Self::ENCRYPT.0
            | Self::DECRYPT.0
            | Self::SIGN.0
            | Self::VERIFY.0
            | Self::SIGN_RECOVER.0
            | Self::VERIFY_RECOVER.0
            | Self::WRAP.0
            | Self::UNWRAP.0
            | Self::DERIVE.0
            | Self::ENCAPSULATE.0
            | Self::DECAPSULATE.0,
    );

    /// The attributes whose present value withholds a right.
    #[must_use]
    pub fn restrictions(self) -> Self {
        Self((self.0 & Self::RESTRICT_WHEN_SET.0) | (!self.0 & Self::RESTRICT_WHEN_CLEAR.0))
    }

    /// The same attributes with these restrictions added.
    #[must_use]
    pub fn restricted(self, restrictions: Self) -> Self {
        let set = restrictions.0 & Self::RESTRICT_WHEN_SET.0;
        Self((self.0 | set) & !(restrictions.0 & Self::RESTRICT_WHEN_CLEAR.0))
    }
}

impl KeyCommand {
    /// The version that the command names.
    #[must_use]
    pub fn handle(&self) -> Option<Handle> {
        match self {
            Self::Link { .. } => None,
            Self::Restrict { handle, .. }
            | Self::Share { handle, .. }
            | Self::Delete { handle } => Some(*handle),
        }
    }
}

impl From<KeyCommand> for crate::Command {
    fn from(command: KeyCommand) -> Self {
        Self::WholeKey(Box::new(command))
    }
}
