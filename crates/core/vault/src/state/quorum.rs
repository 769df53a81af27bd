//! Quorum values and tokens, access to shared keys, and trust anchors of client certificates.

use std::collections::{BTreeMap, BTreeSet};

use super::State;
use crate::quorum::{self, QuorumValues, Service, Token, TokenTimeouts};
use crate::requests::QuorumRequest;
use crate::rules::Rules;
use crate::{Handle, KeyPermissions, UserId};

/// Quorum values, token lifetimes, and the number of the next one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct QuorumRecord {
    pub(crate) values: QuorumValues,
    pub(crate) timeouts: TokenTimeouts,
    pub(crate) next_token: u32,
    /// The number of the newest request; 0 before the first.
    pub(crate) last_request: u32,
    pub(crate) enforces_requests: bool,
}

impl Default for QuorumRecord {
    fn default() -> Self {
        let (values, timeouts) = (QuorumValues::default(), TokenTimeouts::default());
        Self { values, timeouts, next_token: 1, last_request: 0, enforces_requests: false }
    }
}

/// The mTLS settings.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct MtlsRecord {
    /// PEM, by number.
    pub(crate) anchors: BTreeMap<u32, String>,
    pub(crate) next: u32,
    pub(crate) enforced: bool,
}

impl Default for MtlsRecord {
    fn default() -> Self {
        Self { anchors: BTreeMap::new(), next: 1, enforced: false }
    }
}

/// Quorum tokens and values; `None` until something was set.
#[derive(Default)]
pub(crate) struct QuorumState {
    pub(crate) record: Option<QuorumRecord>,
    pub(crate) tokens: BTreeMap<u32, Token>,
    pub(crate) requests: BTreeMap<u32, QuorumRequest>,
}

/// Access to the keys that are not their owner's alone.
#[derive(Default)]
pub(crate) struct PermissionTable {
    by_handle: BTreeMap<Handle, KeyPermissions>,
    shared_with: BTreeMap<UserId, BTreeSet<Handle>>,
    /// How many of the keys have a quorum.
    quorum_keys: usize,
}

impl PermissionTable {
    pub(crate) fn get(&self, handle: Handle) -> Option<&KeyPermissions> {
        self.by_handle.get(&handle)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (Handle, &KeyPermissions)> {
        self.by_handle.iter().map(|(&handle, access)| (handle, access))
    }

    pub(crate) fn has_quorum_keys(&self) -> bool {
        self.quorum_keys > 0
    }

    /// The keys that are shared with a user.
    pub(crate) fn shared_with(&self, user: UserId) -> impl Iterator<Item = Handle> {
        self.shared_with.get(&user).into_iter().flatten().copied()
    }

    pub(crate) fn put(&mut self, handle: Handle, access: KeyPermissions) {
        self.remove(handle);
        for user in &access.shared {
            self.shared_with.entry(*user).or_default().insert(handle);
        }
        self.quorum_keys += usize::from(access.highest_quorum() > 1);
        self.by_handle.insert(handle, access);
    }

    pub(crate) fn remove(&mut self, handle: Handle) -> bool {
        let Some(old) = self.by_handle.remove(&handle) else { return false };
        self.quorum_keys -= usize::from(old.highest_quorum() > 1);
        for user in &old.shared {
            if let Some(handles) = self.shared_with.get_mut(user) {
                handles.remove(&handle);
                if handles.is_empty() {
                    self.shared_with.remove(user);
                }
            }
        }
        true
    }
}

impl State {
    /// The number of admins that each service needs.
    #[must_use]
    pub fn quorum_values(&self) -> QuorumValues {
        self.quorum.record.unwrap_or_default().values
    }

    /// The tokens' lifetimes.
    #[must_use]
    pub fn token_timeouts(&self) -> TokenTimeouts {
        self.quorum.record.unwrap_or_default().timeouts
    }

    /// The valid tokens, by number.
    pub fn quorum_tokens(&self) -> impl Iterator<Item = &Token> {
        self.quorum.tokens.values().filter(|token| !self.is_expired(token))
    }

    /// The number of approvals that a token needs.
    #[must_use]
    pub fn approvals_required(&self, service: Service, key: Handle) -> u32 {
        let values = self.quorum_values();
        let access = self.accesses.get(key);
        match service {
            Service::User => values.user,
            Service::Quorum => values.quorum,
            Service::Cluster => values.cluster,
            Service::KeyUsage => access.map_or(0, |access| access.use_quorum),
            // Otherwise the owner alone could export the key, or add approvers.
            Service::KeyManagement if self.has_dual_control() => {
                access.map_or(0, KeyPermissions::highest_quorum)
            }
            Service::KeyManagement => access.map_or(0, |access| access.manage_quorum),
            Service::Registration | Service::Login => 1,
        }
    }

    /// Whether a use or a change of this key needs approvals.
    #[must_use]
    pub fn needs_quorum(&self, service: Service, key: Handle) -> bool {
        self.approvals_required(service, key) > 1
    }

    /// Whether this key has a quorum or a policy.
    #[must_use]
    pub fn is_guarded(&self, key: Handle) -> bool {
        [Service::KeyUsage, Service::KeyManagement].iter().any(|by| self.needs_quorum(*by, key))
            || self.rules(key).is_some_and(Rules::has_policy)
    }

    /// The bytes that a token's approvers sign; `None` if its user is gone.
    #[must_use]
    pub fn approval_data(&self, token: &Token) -> Option<[u8; quorum::APPROVAL_DATA_BYTES]> {
        let user = &self.user(token.user)?.name;
        let about = (token.service, token.id, token.key);
        Some(quorum::approval_data(about, &token.nonce, user, token.created_ms / 1000))
    }

    pub(crate) fn is_expired(&self, token: &Token) -> bool {
        let age_ms = self.time_ms().saturating_sub(token.created_ms);
        age_ms > u64::from(self.token_timeouts().generated) * 1000
    }

    /// The users who share a key, and its quorum values; `None` for a key that is its owner's alone.
    #[must_use]
    pub fn access(&self, handle: Handle) -> Option<&KeyPermissions> {
        self.accesses.get(handle)
    }

    /// The keys that are shared with a user, by handle.
    pub fn shared_with(&self, user: UserId) -> impl Iterator<Item = Handle> {
        self.accesses.shared_with(user)
    }

    /// Whether a user has ever given or received a key by a transfer.
    #[must_use]
    pub fn is_transfer_party(&self, user: UserId) -> bool {
        self.topology.as_ref().is_some_and(|topology| topology.transfer_parties.contains(&user))
    }

    /// Trust anchors of client certificates: number and PEM.
    pub fn trust_anchors(&self) -> impl Iterator<Item = (u32, &str)> {
        let anchors = self.mtls.iter().flat_map(|mtls| &mtls.anchors);
        anchors.map(|(&reference, pem)| (reference, &**pem))
    }

    /// Whether clients must have a certificate.
    #[must_use]
    pub fn mtls_enforced(&self) -> bool {
        self.mtls.as_ref().is_some_and(|mtls| mtls.enforced)
    }
}
