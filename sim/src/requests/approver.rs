//! A user who reads the open requests now and then, and signs or denies them.

use std::sync::Arc;
use std::time::Duration;

use aws_lc_rs::signature::Ed25519KeyPair;
use strongroom_vault::requests::signed_message;
use strongroom_wire::message::{
    ApproveRequest, DenyRequest, GenerateQuorumToken, Operation, Outcome, QuorumService,
    RegisterQuorumKey, RequestInfo, Role, SignerKey,
};

use super::{APPROVERS, RequestWorkload, UserClient};
use crate::client::RequestOptions;
use crate::credentials::public_key_der;
use crate::lockstep::pass;
use crate::network::MachineId;

pub(super) struct Approver {
    workload: Arc<RequestWorkload>,
    /// An index of `APPROVERS`.
    index: usize,
    user: UserClient,
}

impl Approver {
    pub(super) fn new(
        workload: &Arc<RequestWorkload>,
        next_machine: &mut MachineId,
        index: usize,
    ) -> Self {
        let user =
            UserClient::new(&workload.world, next_machine, APPROVERS[index], Role::CryptoUser);
        Self { workload: Arc::clone(workload), index, user }
    }

    /// Works until a moment of the run, in milliseconds.
    pub(super) fn work(mut self, until_ms: u64) {
        while self.workload.world.trace.now_ms() < until_ms {
            pass(Duration::from_millis(self.user.client.rng.between(50, 900)));
            for request in self.user.list_requests(0) {
                self.decide(&request);
            }
        }
    }

    /// Signs a request, if this user is among its approvers.
    pub(super) fn approve(&mut self, id: u32) {
        for request in self.user.list_requests(id) {
            self.sign(&request);
        }
    }

    /// Most requests get no more approvals than they need, so that the removal of one approver matters. An approver
    /// may sign a request again, which must not count twice.
    fn decide(&mut self, request: &RequestInfo) {
        let id = request.id;
        match self.user.client.rng.below(100) {
            0..2 => {
                let denied = self.user.try_call(&|| {
                    Operation::DenyRequest(DenyRequest {
                        id,
                        public_key: Vec::new(),
                        signature: Vec::new(),
                    })
                });
                denied.inspect(|called| self.workload.observations().end(id, "denial", called));
            }
            _ if request.missing == 0 || !request.denied_by.is_empty() => {}
            2..6 => {
                if self.send_signature(id, b"another statement") {
                    self.workload
                        .world
                        .history
                        .problem("a signature of another statement is accepted");
                }
            }
            _ => self.sign(request),
        }
    }

    fn sign(&mut self, request: &RequestInfo) {
        self.workload.observations().signed.insert((request.id, self.user.name));
        self.send_signature(request.id, &request.statement);
    }

    /// Returns whether it is known to be accepted.
    fn send_signature(&mut self, id: u32, statement: &[u8]) -> bool {
        let key = &self.workload.approver_keys[self.index];
        let signature = key.sign(&signed_message(statement)).as_ref().to_vec();
        let approval = ApproveRequest { id, public_key: public_key_der(key), signature };
        self.user.try_call(&|| Operation::ApproveRequest(approval.clone())).is_some()
    }
}

/// Generates a user's signing key and registers it, on a cluster without faults.
pub(super) fn register_key(mut user: UserClient) -> Ed25519KeyPair {
    let key = Ed25519KeyPair::generate().expect("the backend makes keys");
    let token = GenerateQuorumToken { service: QuorumService::Registration.into(), handle: 0 };
    let generate = || Operation::GenerateQuorumToken(token.clone());
    let Some(Outcome::QuorumToken(token)) = user.require(RequestOptions::default(), &generate)
    else {
        panic!("the reply has no registration token");
    };
    let proof = SignerKey {
        public_key: public_key_der(&key),
        signature: key.sign(&token.approval_data).as_ref().to_vec(),
        approval_data: token.approval_data,
        endorsement: Vec::new(),
    };
    user.require(RequestOptions::default(), &|| {
        Operation::RegisterQuorumKey(RegisterQuorumKey { key: Some(proof.clone()) })
    });
    key
}
