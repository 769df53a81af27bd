//! The operations that list and decide quorum requests, and name a key's approvers.

use prost::Message;
use strongroom_vault::level::{HAS_DUAL_CONTROL, HAS_QUORUM_REQUESTS};
use strongroom_vault::limits::NAMED_APPROVERS_MAX;
use strongroom_vault::requests::{QuorumRequest, RequestCommand};
use strongroom_vault::{NamedApprovers, QuorumTally, Refusal, State};
use strongroom_wire::limits::PAGE_BYTES_MAX;
use strongroom_wire::message::{
    ApproveRequest, DenyRequest, ListRequests, NamedApprover, Outcome, RequestInfo, RequestQuorum,
    RequestsReply, SetApprovers,
};

use crate::auth::quorum::key_access;
use crate::connection::Connection;
use crate::engine::Engine;
use crate::error::{Error, bail};

/// RSA-2048's, which is the longest.
const SIGNATURE_BYTES_MAX: usize = 256;

impl Connection {
    pub(crate) fn list_requests(&mut self, request: ListRequests) -> Result<Outcome, Error> {
        self.check_requests_exist()?;
        self.read_barrier()?;
        let now_ms = (self.engine.clock)();
        self.view(|state, who| {
            let user =
                who.user().and_then(|user| state.user(user)).ok_or_else(Error::not_logged_in)?;
            let is_wanted = |it: &&QuorumRequest| {
                now_ms.max(state.time_ms()) < it.terms.expires_ms
                    && [0, it.id].contains(&request.id)
            };
            let (mut reply, mut bytes) = (RequestsReply::default(), 0);
            for found in state.quorum_requests().filter(is_wanted) {
                if !state.sees_request(user, found) {
                    reply.others += 1;
                } else if bytes > PAGE_BYTES_MAX {
                    reply.more = true;
                } else if found.id > request.after {
                    let info = request_info(state, found, !request.without_statements);
                    bytes += info.encoded_len();
                    reply.requests.push(info);
                }
            }
            if request.id != 0 && reply.requests.is_empty() {
                return Err(Refusal::no_such_request(request.id).into());
            }
            Ok(Outcome::Requests(reply))
        })
    }

    pub(crate) fn approve_request(&mut self, request: ApproveRequest) -> Result<(), Error> {
        let ApproveRequest { id, public_key, signature } = request;
        check_lengths(&public_key, &signature)?;
        self.change_requests(RequestCommand::Approve { id, public_key, signature })
    }

    pub(crate) fn deny_request(&mut self, request: DenyRequest) -> Result<(), Error> {
        let DenyRequest { id, public_key, signature } = request;
        if signature.is_empty() || self.read_state(State::level) < HAS_DUAL_CONTROL {
            return self.change_requests(RequestCommand::Deny(id));
        }
        check_lengths(&public_key, &signature)?;
        self.change_requests(RequestCommand::DenySigned { id, public_key, signature })
    }

    pub(crate) fn set_approvers(&mut self, mut request: SetApprovers) -> Result<(), Error> {
        self.add_approver_keys(&mut request)?;
        let key = self.token_key(request.handle)?;
        let approvers = self.named_approvers(request.approvers)?;
        self.change_requests(RequestCommand::SetApprovers { key, approvers })
    }

    pub(crate) fn change_requests(&mut self, command: RequestCommand) -> Result<(), Error> {
        self.check_requests_exist()?;
        self.change(command.into()).map(drop)
    }

    fn check_requests_exist(&mut self) -> Result<(), Error> {
        self.require_cloudhsm("only CloudHSM clusters have quorum requests")?;
        self.view(|_, who| who.user().ok_or_else(Error::not_logged_in))?;
        self.require_level(HAS_QUORUM_REQUESTS)
    }

    /// Approvers by their numbers. One that is given without a public key gets the one that it has registered.
    pub(crate) fn named_approvers(
        &mut self,
        mut given: Vec<NamedApprover>,
    ) -> Result<NamedApprovers, Error> {
        self.add_registered_keys(&mut given)?;
        let by_id = |state: &State, it: NamedApprover| {
            Some((state.user_by_name(&it.user)?.id, it.public_key))
        };
        let approvers = self.read_state(|state| {
            given.into_iter().map(|it| by_id(state, it)).collect::<Option<_>>()
        });
        approvers.ok_or_else(|| Error::arguments("an approver was just deleted: try again"))
    }

    /// An approver who stays keeps its key, unless that is to be renewed: its account may have been taken over.
    pub(super) fn add_approver_keys(&mut self, request: &mut SetApprovers) -> Result<(), Error> {
        if request.approvers.len().max(request.renewed.len()) > NAMED_APPROVERS_MAX {
            bail!("a key can have up to {NAMED_APPROVERS_MAX} approvers");
        }
        let key = self.token_key(request.handle)?;
        let old = self.read_state(|state| key_access(state, key).approvers);
        let is_same = |one: &str, other: &str| one.eq_ignore_ascii_case(other);
        if let Some(name) = request
            .renewed
            .iter()
            .find(|name| request.approvers.iter().all(|it| !is_same(&it.user, name)))
        {
            bail!("cannot renew the key of {name:.32}, who is not among the approvers");
        }
        for approver in request.approvers.iter_mut().filter(|it| it.public_key.is_empty()) {
            let is_renewed = request.renewed.iter().any(|name| is_same(name, &approver.user));
            if let Some(old) =
                old.iter().find(|old| !is_renewed && is_same(&old.user, &approver.user))
            {
                approver.public_key.clone_from(&old.public_key);
            }
        }
        self.add_registered_keys(&mut request.approvers)
    }

    pub(super) fn add_registered_keys(
        &mut self,
        approvers: &mut [NamedApprover],
    ) -> Result<(), Error> {
        if approvers.is_empty() {
            return Ok(());
        }
        if approvers.len() > NAMED_APPROVERS_MAX {
            bail!("a key can have up to {NAMED_APPROVERS_MAX} approvers");
        }
        self.check_requests_exist()?;
        self.read_barrier()?;
        self.read_state(|state| {
            for NamedApprover { user: name, public_key } in approvers {
                let Some(user) = state.user_by_name(name) else {
                    bail!("the approver {name:.32} is not a user of this cluster: see `user list`");
                };
                if public_key.is_empty() {
                    let Some(key) = user.request_key() else {
                        bail!(
                            "the approver {name} has no signing key yet: have {name} run `user change-quorum \
                             token-sign register --sign-with KEY` first"
                        );
                    };
                    *public_key = key.to_vec();
                }
            }
            Ok(())
        })
    }
}

impl Engine {
    /// As the leader: removes the requests that have expired, so that the audit log has their end.
    pub(crate) fn expire_requests(&self) -> Result<(), Error> {
        let now_ms = (self.clock)();
        let expired = {
            let state = self.replicator.state().read();
            Vec::from_iter(
                state.quorum_requests().filter(|it| it.terms.expires_ms <= now_ms).map(|it| it.id),
            )
        };
        for id in expired.into_iter().take_while(|_| self.replicator.leads()) {
            self.propose_own(RequestCommand::Expire(id).into())?;
        }
        Ok(())
    }
}

fn check_lengths(public_key: &[u8], signature: &[u8]) -> Result<(), Error> {
    if public_key.len() > strongroom_vault::limits::SIGNER_KEY_BYTES_MAX
        || signature.len() > SIGNATURE_BYTES_MAX
    {
        bail!("an approver's key is RSA-2048, P-256, P-384 or Ed25519");
    }
    Ok(())
}

fn request_info(state: &State, request: &QuorumRequest, with_statement: bool) -> RequestInfo {
    let tallies = state.tallies(request);
    let quorum = |tally: &QuorumTally<'_>| RequestQuorum {
        service: tally.scope.service as i32,
        handle: tally.scope.key.0,
        required: tally.required,
        approved_by: tally.approved_by.iter().map(|user| user.name.clone()).collect(),
        approvers: state
            .approvers(tally.scope)
            .take(NAMED_APPROVERS_MAX)
            .map(|user| user.name.clone())
            .collect(),
    };
    RequestInfo {
        id: request.id,
        statement: if with_statement { request.terms.statement.clone() } else { Vec::new() },
        quorums: tallies.iter().map(quorum).collect(),
        missing: tallies.iter().map(QuorumTally::missing).sum(),
        denied_by: request.denied_by.clone().unwrap_or_default(),
    }
}
