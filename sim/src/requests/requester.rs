//! The key's owner, who files requests and runs each from two logins at once.

use std::sync::Arc;
use std::time::Duration;

use cryptoki_sys::{CKM_ECDSA_SHA256, CKR_OK};
use strongroom_wire::message::{
    CancelRequest, Mechanism, Operation, Outcome, RequestIntent, Role, SetApprovers, SetAttributes,
    Sign,
};
use tokio::sync::oneshot;

use super::checks::SuccessfulCall;
use super::{APPROVERS, DELETED_APPROVER, KEY_OWNER, RequestWorkload, UserClient, named_approver};
use crate::client::RequestOptions;
use crate::lockstep::{self, block_on, pass};
use crate::network::MachineId;
use crate::workload::label_template;

/// Short, so that some requests expire, and abandoned ones stay below a user's limit.
const LIFETIME_SECONDS: u32 = 4;
/// How many requests for one operation a requester runs before it gives up.
const ROUNDS_MAX: usize = 3;

#[derive(Clone, Debug)]
enum OperationKind {
    Sign,
    SetLabel,
    SetApprovers(Vec<&'static str>),
}

/// An operation that needs the quorum.
#[derive(Clone)]
struct GuardedOperation {
    kind: OperationKind,
    /// Unique in a run. It is the reason of each request for this operation, and the signed data or the new label.
    name: String,
}

impl GuardedOperation {
    fn message(&self, handle: u64) -> Operation {
        match &self.kind {
            OperationKind::Sign => {
                let mut sign = Sign::default();
                sign.handle = handle;
                sign.mechanism = Some(Mechanism { kind: CKM_ECDSA_SHA256, parameter: None });
                sign.data = self.name.clone().into_bytes();
                Operation::Sign(sign)
            }
            OperationKind::SetLabel => Operation::SetAttributes(SetAttributes {
                handle,
                template: Some(label_template(&self.name)),
            }),
            OperationKind::SetApprovers(names) => Operation::SetApprovers(SetApprovers {
                handle,
                approvers: names.iter().copied().map(named_approver).collect(),
                renewed: Vec::new(),
            }),
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum RunResult {
    Succeeded,
    /// This request waits for approvals. It is a new one if the one that was asked for is gone.
    Pending(u32),
    /// Refused, or without an answer.
    Failed,
}

/// One login of the key's owner.
struct RequesterLogin {
    workload: Arc<RequestWorkload>,
    user: UserClient,
}

impl RequesterLogin {
    /// Runs the operation under a request, or files one for the number 0.
    fn run(&mut self, operation: &GuardedOperation, id: u32) -> RunResult {
        let reason = operation.name.clone();
        let intent = RequestIntent {
            reason,
            lifetime_seconds: LIFETIME_SECONDS,
            id: Some(id),
            is_of_program: false,
            only_finds: false,
        };
        let options = RequestOptions { intent: Some(intent), access: None };
        let handle = self.workload.handle;
        let called = self.user.call_with(options, &|| operation.message(handle));
        let Some((reply, applied)) = called.and_then(|it| Some((it.reply?, it.applied))) else {
            return RunResult::Failed;
        };
        self.workload.world.trace.note(format_args!(
            "{:?} under request {id} gets {:x}: {}",
            operation.kind, reply.status, reply.message
        ));
        match (reply.status, reply.pending_request) {
            (CKR_OK, _) => {
                let is_signature = matches!(reply.outcome, Some(Outcome::Signature(_)));
                let call = SuccessfulCall { reason: operation.name.clone(), is_signature, applied };
                self.workload.observations().successes.push(call);
                RunResult::Succeeded
            }
            (_, 0) => RunResult::Failed,
            (_, id) => RunResult::Pending(id),
        }
    }

    fn cancel(&mut self, id: u32) {
        let cancelled = self.user.try_call(&|| Operation::CancelRequest(CancelRequest { id }));
        cancelled.inspect(|called| self.workload.observations().end(id, "cancellation", called));
    }

    /// Returns once the request is approved, denied or gone.
    fn wait_for_decision(&mut self, id: u32) {
        while self.user.list_requests(id).iter().any(|it| it.missing > 0 && it.denied_by.is_empty())
        {
            pass(Duration::from_millis(200));
        }
    }

    /// Connects to another HSM than this one, unless several attempts lead to it.
    fn avoid_hsm(&mut self, hsm: Option<MachineId>, id: u32) {
        for _ in 0..5 {
            if self.user.client.current_hsm().is_some_and(|own| Some(own) != hsm) {
                return;
            }
            self.user.client.hang_up();
            self.user.list_requests(id);
        }
    }
}

/// Two logins of the key's owner.
pub(super) struct Requester {
    first: RequesterLogin,
    /// Another thread has it during a race.
    second: Option<RequesterLogin>,
    operations: u32,
}

impl Requester {
    /// Takes two machines from `next_machine` on.
    pub(super) fn new(workload: &Arc<RequestWorkload>, next_machine: &mut MachineId) -> Self {
        let mut login = || RequesterLogin {
            workload: Arc::clone(workload),
            user: UserClient::new(&workload.world, next_machine, KEY_OWNER, Role::CryptoUser),
        };
        Self { first: login(), second: Some(login()), operations: 0 }
    }

    /// Works until a moment of the run. From `deletion_ms` on, it no longer names the approver who is deleted.
    pub(super) fn work(mut self, deletion_ms: u64, until_ms: u64) {
        let trace = self.first.workload.world.trace.clone();
        while trace.now_ms() < until_ms {
            let rng = &mut self.first.user.client.rng;
            pass(Duration::from_millis(rng.between(10, 100)));
            let kind = match rng.below(10) {
                0..6 => OperationKind::Sign,
                6..8 => OperationKind::SetLabel,
                _ => {
                    let count = if trace.now_ms() < deletion_ms {
                        APPROVERS.len()
                    } else {
                        DELETED_APPROVER
                    };
                    let mut names = APPROVERS[..count].to_vec();
                    names.remove(rng.below(count as u64) as usize);
                    OperationKind::SetApprovers(names)
                }
            };
            let operation = self.new_operation(kind);
            self.request(&operation);
        }
    }

    /// Runs a request of each kind, on a cluster without faults. `approve` has its approvers sign one.
    pub(super) fn check_progress(mut self, mut approve: impl FnMut(u32)) {
        let approvers = OperationKind::SetApprovers(APPROVERS[..DELETED_APPROVER].to_vec());
        for kind in [OperationKind::Sign, OperationKind::SetLabel, approvers] {
            let operation = self.new_operation(kind);
            if let RunResult::Pending(id) = self.first.run(&operation, 0) {
                approve(id);
                if self.race(&operation, id, false).contains(&RunResult::Succeeded) {
                    continue;
                }
            }
            let problem = format!("a request fails without any fault: {:?}", operation.kind);
            self.first.workload.world.history.problem(problem);
        }
    }

    fn new_operation(&mut self, kind: OperationKind) -> GuardedOperation {
        self.operations += 1;
        GuardedOperation {
            kind,
            name: format!("{}-{}", self.first.user.client.id[0], self.operations),
        }
    }

    /// Files a request and runs it: also too early, much later, and after its denial or cancellation.
    fn request(&mut self, operation: &GuardedOperation) {
        let RunResult::Pending(mut id) = self.first.run(operation, 0) else { return };
        for _ in 0..ROUNDS_MAX {
            let choice = self.first.user.client.rng.below(10);
            match choice {
                0 | 1 => pass(Duration::from_millis(self.first.user.client.rng.below(400))),
                _ => self.first.wait_for_decision(id),
            }
            match choice {
                2 => pass(Duration::from_millis(self.first.user.client.rng.below(1500))),
                3 => self.first.cancel(id),
                _ => {}
            }
            let results = self.race(operation, id, choice == 4);
            let pending = results.iter().find_map(|result| match result {
                RunResult::Pending(id) => Some(*id),
                _ => None,
            });
            match pending {
                // The login that lost the race has filed a new request.
                Some(id) if results.contains(&RunResult::Succeeded) => {
                    return self.first.cancel(id);
                }
                Some(next) => id = next,
                None => return,
            }
        }
    }

    /// Both logins run a request at about the same time, on two HSMs. The second may cancel it instead.
    fn race(&mut self, operation: &GuardedOperation, id: u32, cancels: bool) -> [RunResult; 2] {
        let mut second = self.second.take().expect("no other race is running");
        second.avoid_hsm(self.first.user.client.current_hsm(), id);
        let delay_ms =
            if second.user.client.rng.chance(700) { 0 } else { second.user.client.rng.below(100) };
        let same_operation = operation.clone();
        let work = move || {
            pass(Duration::from_millis(delay_ms));
            let result = if cancels {
                second.cancel(id);
                RunResult::Failed
            } else {
                second.run(&same_operation, id)
            };
            (second, result)
        };
        let (sender, receiver) = oneshot::channel();
        // Only the runtime's thread can spawn a task.
        block_on(async move {
            tokio::spawn(
                async move { drop(sender.send(lockstep::run("second login", work).await)) },
            );
        });
        let first_result = self.first.run(operation, id);
        let (second, second_result) =
            block_on(receiver).ok().flatten().expect("the second login's thread finishes");
        self.second = Some(second);
        [first_result, second_result]
    }
}
