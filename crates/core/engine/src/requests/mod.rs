//! Quorum requests. [`strongroom_vault::requests`] has the model.
//!
//! An operation that comes with a [`RequestIntent`] runs as always, up to the point where it needs a quorum. There it
//! spends the request that was filed for the same arguments, or files one and fails.
//!
//! - `arguments`: what a request binds of an operation, and which parts approvers don't get.
//! - `statement`: the bytes that approvers sign.
//! - `effects`: the words for what the operation does to rights and votes.
//! - `management`: the operations that list and decide requests, and name approvers.

mod arguments;
mod effects;
mod management;
mod statement;

use std::collections::BTreeSet;

use prost::Message as _;
use strongroom_vault::guard::{AttackGuard, is_enforced};
use strongroom_vault::level::HAS_QUORUM_REQUESTS;
use strongroom_vault::limits::REQUESTS_PER_USER_MAX;
use strongroom_vault::requests::{QuorumRequest, QuorumScope, RequestCommand};
use strongroom_vault::{Command, Handle, Outcome, Refusal};
use strongroom_wire::limits::{REQUEST_REASON_BYTES_MAX, REQUEST_SECONDS_MAX};
use strongroom_wire::message::{Operation, PROGRAM_DETAIL, RequestIntent, RequestStatement, Retry};

use self::arguments::BoundArguments;
use crate::connection::Connection;
use crate::error::{Error, bail};
use crate::keys::objects::VisibleObject;

/// A running operation that may file or spend a request.
pub(crate) struct RequestedOperation {
    intent: RequestIntent,
    arguments: BoundArguments,
    /// Quorums that it will need after its first.
    later_quorums: BTreeSet<QuorumScope>,
    /// The quorums of the request that it has spent.
    granted: BTreeSet<QuorumScope>,
    /// For the statement.
    details: Vec<String>,
}

impl RequestedOperation {
    /// Announces a quorum, so that one request covers all that the operation needs.
    pub(crate) fn expect_quorum(&mut self, scope: QuorumScope) {
        self.later_quorums.insert(scope);
    }

    /// Binds the request to what a sealed input holds, so that a new run with the same content finds it.
    pub(crate) fn bind_content(&mut self, content: Vec<u8>) {
        self.arguments.bind_content(content);
    }

    /// Tells approvers about an argument that they can't read.
    pub(crate) fn add_detail(&mut self, detail: String) {
        self.details.push(detail);
    }
}

impl Connection {
    /// Notes the arguments of an operation that came with an intent, before it consumes them.
    pub(crate) fn begin_requested(
        &mut self,
        intent: RequestIntent,
        operation: &mut Operation,
    ) -> Result<(), Error> {
        if !operation.spec().can_be_requested()
            || !self.request.approvals.is_empty()
            || self.login().is_none()
        {
            return Ok(());
        }
        if intent.reason.len() > REQUEST_REASON_BYTES_MAX
            || intent.lifetime_seconds > REQUEST_SECONDS_MAX
        {
            bail!(
                "a request's reason can have up to 512 bytes, and it can be valid for up to 30 days"
            );
        }
        self.leave_batch()?;
        self.read_barrier()?;
        // Approvers approve signing keys, and not only names.
        let mut access = self.request.access.take();
        if let Some(access) = &mut access {
            self.add_registered_keys(&mut access.approvers)?;
        }
        if let Operation::SetApprovers(set) = operation {
            self.add_approver_keys(set)?;
        }
        let arguments = BoundArguments::of(operation, access.clone())?;
        self.request.access = access;
        let (later_quorums, granted, details) = Default::default();
        self.request.requested = Some(Box::new(RequestedOperation {
            intent,
            arguments,
            later_quorums,
            granted,
            details,
        }));
        Ok(())
    }

    /// Spends the running operation's request for a use of a key, or finds that it has.
    pub(crate) fn use_request(&mut self, scope: QuorumScope) -> Result<(), Error> {
        let requested = self.requested()?;
        if requested.granted.contains(&scope) {
            return Ok(());
        }
        if !requested.granted.is_empty() {
            // Such as another version of the key, which the approvers have not seen.
            return Err(scope.service.lacking().into());
        }
        let scopes = BTreeSet::from_iter(requested.later_quorums.iter().copied().chain([scope]));
        let command = self.under_request(
            &scopes,
            Command::UseKey { handle: scope.key, service: scope.service },
        )?;
        self.step(self.actor(), command)?;
        self.requested()?.granted = scopes;
        Ok(())
    }

    /// A command under the approved request for the running operation.
    ///
    /// # Errors
    /// [`Error::Pending`] if the request lacks approvals, or was only just filed.
    pub(crate) fn under_request(
        &mut self,
        scopes: &BTreeSet<QuorumScope>,
        command: Command,
    ) -> Result<Command, Error> {
        self.require_level(HAS_QUORUM_REQUESTS)?;
        let keys = self.argument_keys()?;
        let found = self.matching_request(scopes, &keys)?;
        if self.requested()?.intent.only_finds {
            let Some((request, missing)) = found else {
                return Err(Refusal::no_such_request(0).into());
            };
            return Err(Error::Pending { id: request.id, missing });
        }
        let Some((request, missing)) = found else {
            let terms = self.new_terms(scopes, &keys, &command)?;
            self.displace_programs_request()?;
            // Without the operation's sequence: a retry must not take the filing for the operation itself.
            let Outcome::RequestFiled(id) =
                self.step(self.actor(), RequestCommand::File(terms).into())?
            else {
                return Err(Error::Bug("expected the request's number"));
            };
            let missing = self.read_state(|state| {
                state.quorum_request(id).map_or(0, |it| state.missing_approvals(it))
            });
            return Err(Error::Pending { id, missing });
        };
        request.check_not_denied()?;
        self.check_requested_password(&request)?;
        self.view(|state, who| Ok(state.check_effects(who, &request, &command)?))?;
        if missing > 0 && is_enforced(AttackGuard::RequestApprovals) {
            return Err(Error::Pending { id: request.id, missing });
        }
        let arguments_hash = self.requested()?.arguments.hash(&request.terms.salt, &keys);
        Ok(Command::Requested { id: request.id, arguments_hash, command: Box::new(command) })
    }

    /// At the user's limit, cancels its oldest request that a program has filed, if possible one that nobody has signed.
    /// A program that was killed can't do that.
    fn displace_programs_request(&mut self) -> Result<(), Error> {
        let displaced = self.view(|state, who| {
            let own = Vec::from_iter(
                state.quorum_requests().filter(|it| who.user() == Some(it.requester)),
            );
            // The vault displaces a denied one.
            let is_full =
                own.len() >= REQUESTS_PER_USER_MAX && own.iter().all(|it| it.denied_by.is_none());
            let of_programs = own.into_iter().filter(|it| is_full && is_of_program(it));
            Ok(of_programs.min_by_key(|it| (!it.signed_by.is_empty(), it.id)).map(|it| it.id))
        })?;
        match displaced.map(|id| self.step(self.actor(), RequestCommand::Cancel(id).into())) {
            // Another call may have displaced the same one. The filing then says that the user is at its limit.
            Some(Err(error)) if error.retry() != Retry::Never => Err(error),
            _ => Ok(()),
        }
    }

    /// Whether the running operation was filed as a request before.
    pub(crate) fn has_filed_request(&mut self) -> Result<bool, Error> {
        if self.request.requested.is_none() {
            return Ok(false);
        }
        let keys = self.argument_keys()?;
        Ok(self.matching_request(&BTreeSet::new(), &keys)?.is_some())
    }

    /// The user's request for the running operation that lacks the fewest approvals, and their number.
    fn matching_request(
        &mut self,
        scopes: &BTreeSet<QuorumScope>,
        keys: &[VisibleObject],
    ) -> Result<Option<(QuorumRequest, u32)>, Error> {
        let RequestIntent { id: wanted, only_finds, .. } = self.requested()?.intent;
        let now_ms = (self.engine.clock)();
        let mut candidates = self.view(|state, who| {
            let own = state.quorum_requests().filter(|it| {
                (who.user() == Some(it.requester) || !is_enforced(AttackGuard::RequestRequester))
                    && wanted.is_none_or(|id| id == it.id)
                    && (!only_finds || it.denied_by.is_none() && is_of_program(it))
                    && now_ms.max(state.time_ms()) < it.terms.expires_ms
            });
            Ok(Vec::from_iter(own.map(|it| (it.clone(), state.missing_approvals(it)))))
        })?;
        let arguments = &self.requested()?.arguments;
        candidates.retain(|(QuorumRequest { terms, .. }, _)| {
            (scopes.is_subset(&terms.scopes)
                && arguments.hash(&terms.salt, keys) == terms.arguments_hash)
                || !is_enforced(AttackGuard::RequestArguments)
        });
        Ok(candidates
            .into_iter()
            .min_by_key(|(request, missing)| (request.denied_by.is_some(), *missing)))
    }

    fn check_requested_password(&mut self, request: &QuorumRequest) -> Result<(), Error> {
        let password = self.request.requested.as_ref().map(|it| &it.arguments.password);
        if let (Some(verifier), Some(password)) = (&request.terms.password, password)
            && !self.engine.passwords.permit(self.user_id())?.matches(password, verifier)?
        {
            let id = request.id;
            bail!(
                "request {id} is for another password: give that one, or run `quorum request cancel {id}` first"
            );
        }
        Ok(())
    }

    /// The keys that the running operation names. A request is bound to them, and not just to their handles.
    fn argument_keys(&mut self) -> Result<Vec<VisibleObject>, Error> {
        let handles = self.requested()?.arguments.handles.clone();
        handles.into_iter().map(|handle| self.object(Handle(handle))).collect()
    }

    fn requested(&mut self) -> Result<&mut RequestedOperation, Error> {
        self.request
            .requested
            .as_deref_mut()
            .ok_or(Error::Bug("the operation came without a request"))
    }
}

fn is_of_program(request: &QuorumRequest) -> bool {
    let statement = RequestStatement::decode(&*request.terms.statement);
    statement.is_ok_and(|it| it.details.iter().any(|detail| detail == PROGRAM_DETAIL))
}
