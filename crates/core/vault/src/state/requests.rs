//! Reads quorum requests: who may approve, and whose approvals count now.

use std::collections::BTreeSet;

use crate::guard::{AttackGuard, is_enforced};
use crate::quorum::Service;
use crate::requests::{QuorumRequest, QuorumScope};
use crate::{Role, State, User, UserId};

/// How far one quorum of a request is.
#[derive(Clone, Debug)]
pub struct QuorumTally<'a> {
    /// The quorum.
    pub scope: QuorumScope,
    /// Its present value.
    pub required: u32,
    /// The approvers whose signatures count now.
    pub approved_by: Vec<&'a User>,
}

impl QuorumTally<'_> {
    /// How many more must approve.
    pub fn missing(&self) -> u32 {
        self.required.saturating_sub(u32::try_from(self.approved_by.len()).unwrap_or(u32::MAX))
    }
}

impl State {
    /// All requests, by number, also those that have expired and are not removed yet.
    pub fn quorum_requests(&self) -> impl DoubleEndedIterator<Item = &QuorumRequest> {
        self.quorum.requests.values()
    }

    /// The requests that lack approvals and can still get them, at the wall time `now_ms`.
    pub fn waiting_requests(&self, now_ms: u64) -> impl Iterator<Item = &QuorumRequest> {
        self.quorum_requests().filter(move |it| {
            it.denied_by.is_none() && now_ms < it.terms.expires_ms && self.missing_approvals(it) > 0
        })
    }

    /// A request, without a permission check.
    pub fn quorum_request(&self, id: u32) -> Option<&QuorumRequest> {
        self.quorum.requests.get(&id)
    }

    /// Whether quorum tokens are turned off.
    pub fn enforces_requests(&self) -> bool {
        self.quorum.record.is_some_and(|record| record.enforces_requests)
    }

    /// Whether requests are enforced, at a level where no sequence of one person's commands gets around them.
    pub fn has_dual_control(&self) -> bool {
        self.enforces_requests() && self.level() >= crate::level::HAS_DUAL_CONTROL
    }

    /// Whether the admins or any key have a quorum.
    pub fn has_any_quorum(&self) -> bool {
        self.quorum_values().highest() > 1 || self.accesses.has_quorum_keys()
    }

    /// Whether a user is a request's requester or one of its approvers.
    pub fn sees_request(&self, user: &User, request: &QuorumRequest) -> bool {
        request.requester == user.id || self.is_approver_of(user, request)
    }

    pub(crate) fn is_approver_of(&self, user: &User, request: &QuorumRequest) -> bool {
        request.terms.scopes.iter().any(|scope| self.may_approve(*scope, user))
    }

    /// The users who have a vote in a quorum.
    pub fn approvers(&self, scope: QuorumScope) -> impl Iterator<Item = &User> {
        self.users().filter(move |user| self.may_approve(scope, user))
    }

    pub(crate) fn may_approve(
        &self,
        QuorumScope { service, key }: QuorumScope,
        user: &User,
    ) -> bool {
        match service {
            Service::User | Service::Quorum | Service::Cluster => user.role == Role::Admin,
            Service::KeyUsage | Service::KeyManagement => {
                match self.access(key).filter(|it| it.has_named_approvers()) {
                    Some(access) => access.approvers.contains_key(&user.id),
                    None => self.object(key).is_some_and(|object| self.is_user_of(user.id, object)),
                }
            }
            Service::Registration | Service::Login => false,
        }
    }

    /// The public keys by which an approver votes in a quorum.
    pub(crate) fn voting_keys<'a>(
        &'a self,
        scope: QuorumScope,
        user: &'a User,
    ) -> impl Iterator<Item = &'a [u8]> {
        let keys = match self.access(scope.key).filter(|it| it.has_named_approvers()) {
            Some(access) if is_enforced(AttackGuard::PinnedApproverKeys) => {
                [access.approvers.get(&user.id).map(Vec::as_slice), None]
            }
            _ => [user.request_key(), user.approver()],
        };
        keys.into_iter().flatten()
    }

    /// The state of each quorum of a request. A key counts once, and so does a user.
    pub fn tallies(&self, request: &QuorumRequest) -> Vec<QuorumTally<'_>> {
        let tally = |&scope: &QuorumScope| {
            let mut unused = BTreeSet::from_iter(request.signed_by.iter().map(Vec::as_slice));
            let approved_by = self
                .approvers(scope)
                .filter(|user| self.voting_keys(scope, user).any(|key| unused.remove(key)))
                .collect();
            QuorumTally {
                scope,
                required: self.approvals_required(scope.service, scope.key).max(1),
                approved_by,
            }
        };
        request.terms.scopes.iter().map(tally).collect()
    }

    /// How many more approvals a request needs, over all its quorums.
    pub fn missing_approvals(&self, request: &QuorumRequest) -> u32 {
        self.tallies(request).iter().map(QuorumTally::missing).sum()
    }

    pub(crate) fn requests_of(&self, user: UserId) -> impl Iterator<Item = &QuorumRequest> {
        self.quorum_requests().filter(move |request| request.requester == user)
    }
}
