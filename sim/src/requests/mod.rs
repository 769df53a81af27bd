//! Quorum requests for the uses and changes of one key that has named approvers.
//!
//! No request may run twice, without its approvals, or after its end. Every result that a client gets needs a run.
//!
//! - `requester`: programs that file requests, and run each from two logins at once.
//! - `approver`: users who sign or deny them.
//! - `checks`: compares the applied log with what those clients saw.

mod approver;
mod checks;
mod requester;

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use aws_lc_rs::signature::Ed25519KeyPair;
use cryptoki_sys::{
    CKA_EC_PARAMS, CKA_SIGN, CKA_TOKEN, CKM_EC_KEY_PAIR_GEN, CKR_OK, CKR_USER_NOT_LOGGED_IN,
};
use strongroom_wire::message::{
    ChangePassword, CreateUser, DeleteUser, GenerateKeyPair, KeyAccess, ListRequests, Mechanism,
    NamedApprover, Operation, Outcome, RequestInfo, Role, Template,
};
use tokio::task::JoinSet;

use self::approver::Approver;
use self::checks::ClientObservations;
use self::requester::Requester;
use crate::client::{CallResult, Client, RequestOptions};
use crate::network::{FIRST_CLIENT, MachineId};
use crate::workload::{attribute, password};
use crate::world::World;
use crate::{cluster, lockstep};

const KEY_OWNER: &str = "alice";
const APPROVERS: [&str; 5] = ["ann", "ben", "cleo", "dirk", "eve"];
/// The index of the approver whose user is deleted during the run.
const DELETED_APPROVER: usize = APPROVERS.len() - 1;
const QUORUM: u32 = 2;
/// A machine's number decides its client id, so each phase of a run needs machines of its own.
const FIRST_SETUP_MACHINE: MachineId = FIRST_CLIENT + 30;
const FIRST_FINAL_MACHINE: MachineId = FIRST_CLIENT + 40;

/// What the programs of this scenario share.
pub(crate) struct RequestWorkload {
    world: Arc<World>,
    /// The private key that needs the quorum.
    handle: u64,
    /// In the order of `APPROVERS`.
    approver_keys: [Ed25519KeyPair; APPROVERS.len()],
    observations: Mutex<ClientObservations>,
}

impl RequestWorkload {
    /// Creates the approvers and the key, on a cluster without faults.
    pub(crate) async fn set_up(world: &Arc<World>) -> Option<Arc<Self>> {
        let world = Arc::clone(world);
        lockstep::run("request setup", move || {
            let mut machine = FIRST_SETUP_MACHINE;
            let mut admin = UserClient::new(&world, &mut machine, "admin", Role::Admin);
            let approver_keys = APPROVERS.map(|name| {
                admin.require(RequestOptions::default(), &|| create_user(name));
                approver::register_key(UserClient::new(
                    &world,
                    &mut machine,
                    name,
                    Role::CryptoUser,
                ))
            });
            let access = KeyAccess {
                manage_quorum: QUORUM,
                use_quorum: QUORUM,
                approvers: APPROVERS.map(named_approver).into(),
                ..KeyAccess::default()
            };
            let options = RequestOptions { access: Some(access), intent: None };
            let mut owner = UserClient::new(&world, &mut machine, KEY_OWNER, Role::CryptoUser);
            let Some(Outcome::Pair(pair)) = owner.require(options, &generate_key_pair) else {
                panic!("the reply has no key pair");
            };
            let (handle, observations) = (pair.private_handle, Mutex::default());
            Arc::new(Self { world, handle, approver_keys, observations })
        })
        .await
    }

    /// Starts the programs, which work until a moment of the run. They take machines from `next_machine` on.
    pub(crate) fn spawn(
        self: &Arc<Self>,
        programs: &mut JoinSet<()>,
        next_machine: &mut MachineId,
        requesters: u8,
        until_ms: u64,
    ) {
        let deletion_ms = self.world.rng(68).between(self.world.trace.now_ms(), until_ms);
        for _ in 0..requesters {
            let requester = Requester::new(self, next_machine);
            programs.spawn(async move {
                lockstep::run("requester", move || requester.work(deletion_ms, until_ms)).await;
            });
        }
        for (index, name) in APPROVERS.into_iter().enumerate() {
            let approver = Approver::new(self, next_machine, index);
            let admin = (index == DELETED_APPROVER)
                .then(|| UserClient::new(&self.world, next_machine, "admin", Role::Admin));
            let work = move || match admin {
                Some(admin) => {
                    approver.work(deletion_ms);
                    delete_user(admin, name);
                }
                None => approver.work(until_ms),
            };
            programs.spawn(async move {
                lockstep::run("approver", work).await;
            });
        }
    }

    /// Once the faults are over, an approved request of each kind succeeds.
    pub(crate) async fn check_progress(self: &Arc<Self>) {
        // `final_checks` reports a cluster that does not settle.
        if cluster::try_settle(&self.world).await.is_err() {
            return;
        }
        let mut machine = FIRST_FINAL_MACHINE;
        let requester = Requester::new(self, &mut machine);
        let mut approvers =
            Vec::from_iter((0..DELETED_APPROVER).map(|at| Approver::new(self, &mut machine, at)));
        let approve = move |id| approvers.iter_mut().for_each(|approver| approver.approve(id));
        lockstep::run("last requests", move || requester.check_progress(approve)).await;
    }

    /// Checks all requests of the run. The disks must have the whole log.
    pub(crate) fn check_log(&self) {
        checks::check(&self.world, &self.observations());
    }

    fn observations(&self) -> MutexGuard<'_, ClientObservations> {
        self.observations.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A client that logs in whenever it has no login.
struct UserClient {
    client: Client,
    name: &'static str,
    role: Role,
}

impl UserClient {
    fn new(
        world: &Arc<World>,
        next_machine: &mut MachineId,
        name: &'static str,
        role: Role,
    ) -> Self {
        *next_machine += 1;
        Self {
            client: Client::new(Arc::clone(world), *next_machine - 1, &world.servers()),
            name,
            role,
        }
    }

    /// `None` without an answer, or if the login has ended.
    fn call_with(
        &mut self,
        options: RequestOptions,
        operation: &dyn Fn() -> Operation,
    ) -> Option<CallResult> {
        if !self.client.is_logged_in()
            && self.client.log_in(self.name, self.role, &password(0)).status() != Some(CKR_OK)
        {
            return None;
        }
        let called = self.client.call_with(options, operation);
        if called.status()? == CKR_USER_NOT_LOGGED_IN {
            self.client.forget_login();
            return None;
        }
        Some(called)
    }

    /// `None` unless the operation is known to have succeeded.
    fn try_call(&mut self, operation: &dyn Fn() -> Operation) -> Option<CallResult> {
        self.call_with(RequestOptions::default(), operation)
            .filter(|it| it.status() == Some(CKR_OK))
    }

    /// An operation that can't fail, because there are no faults.
    fn require(
        &mut self,
        options: RequestOptions,
        operation: &dyn Fn() -> Operation,
    ) -> Option<Outcome> {
        let reply = self.call_with(options, operation).and_then(|called| called.reply);
        let reply = reply.expect("a cluster without faults replies");
        assert_eq!(reply.status, CKR_OK, "{}", reply.message);
        reply.outcome
    }

    /// The request with this number, or all for 0. Empty after a failure too.
    fn list_requests(&mut self, id: u32) -> Vec<RequestInfo> {
        let list = || Operation::ListRequests(ListRequests { id, ..ListRequests::default() });
        match self.try_call(&list).and_then(|called| called.reply?.outcome) {
            Some(Outcome::Requests(reply)) => reply.requests,
            _ => Vec::new(),
        }
    }
}

fn named_approver(name: &str) -> NamedApprover {
    NamedApprover { user: name.to_owned(), public_key: Vec::new() }
}

fn create_user(name: &str) -> Operation {
    let mut create = CreateUser::default();
    create.user = name.to_owned();
    create.role = Role::CryptoUser.into();
    create.password = password(0).into_bytes();
    Operation::CreateUser(create)
}

/// A user who is logged in can't be deleted, so a new password ends its logins first.
fn delete_user(mut admin: UserClient, name: &str) {
    let role = Role::CryptoUser.into();
    admin.try_call(&|| {
        let mut change = ChangePassword::default();
        change.user = name.to_owned();
        change.role = role;
        change.password = password(1).into_bytes();
        Operation::ChangePassword(change)
    });
    admin.try_call(&|| Operation::DeleteUser(DeleteUser { user: name.to_owned(), role }));
}

fn generate_key_pair() -> Operation {
    const P256_OID: &[u8] = b"\x06\x08\x2a\x86\x48\xce\x3d\x03\x01\x07";
    let token_key = |other| Some(Template { attributes: vec![attribute(CKA_TOKEN, &[1]), other] });
    Operation::GenerateKeyPair(GenerateKeyPair {
        mechanism: Some(Mechanism { kind: CKM_EC_KEY_PAIR_GEN, parameter: None }),
        public_template: token_key(attribute(CKA_EC_PARAMS, P256_OID)),
        private_template: token_key(attribute(CKA_SIGN, &[1])),
    })
}
