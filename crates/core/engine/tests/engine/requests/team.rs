//! A cluster whose users have registered signing keys, and the steps of a request.

use std::sync::{Arc, OnceLock};

use aws_lc_rs::digest::{SHA256, digest};
use aws_lc_rs::encoding::AsDer;
use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::signature::{EcdsaKeyPair, Ed25519KeyPair, KeyPair as _, RSA_PSS_SHA256};
use cryptoki_sys::*;
use prost::Message;
use strongroom_engine::Options;
use strongroom_vault::requests::signed_message;
use strongroom_wire::message::{
    ApproveRequest, CancelRequest, DeleteUser, KeyAccess, ListRequests, NamedApprover, Operation,
    Outcome, QuorumService, RegisterQuorumKey, Reply, Request, RequestInfo, RequestIntent,
    RequestStatement, RequestsReply, Role, SetApprovers, SetQuorumValue, ShareKey, SignerKey,
    TransferKey,
};

use crate::follower::FakeHost;
use crate::quorum::{Signer, token};
use crate::support::*;

pub(crate) const ADMINS: [&str; 3] = ["admin", "ada", "adam"];
const CRYPTO_USERS: [&str; 4] = ["alice", "bob", "carol", "mallory"];

/// The users of [`ADMINS`] and [`CRYPTO_USERS`], each with the key [`ApproverKey::of`] its name. Nobody is logged in
/// but `admin`.
pub(crate) struct QuorumFixture {
    pub(crate) hsm: Hsm,
}

impl QuorumFixture {
    pub(crate) fn new() -> Self {
        let memory = Hsm::raised().memory;
        let options = Options { host: Arc::new(FakeHost::default()), ..Options::default() };
        let team = Self { hsm: Hsm::of(Arc::clone(&memory), memory, options) };
        let mut admin = team.login("admin");
        for name in ["ada", "adam", "carol", "mallory"] {
            admin.done(create_user(name, role(name)));
        }
        for name in ADMINS.into_iter().chain(CRYPTO_USERS) {
            team.as_user(name, |client| ApproverKey::of(name).register(client).unwrap());
        }
        team
    }

    /// The same with 2 as the value of all the admins' quorums.
    pub(crate) fn with_admin_quorums() -> Self {
        let team = Self::new();
        let mut admin = team.login("admin");
        for service in [QuorumService::User, QuorumService::Cluster, QuorumService::Quorum] {
            admin.done(quorum_value(service, 2));
        }
        team
    }

    /// The same with requests enforced.
    pub(crate) fn enforcing() -> Self {
        let team = Self::with_admin_quorums();
        team.run("admin", &enforce(true));
        team
    }

    pub(crate) fn login(&self, name: &str) -> Client {
        self.hsm.logged_in(name, role(name))
    }

    /// Logs out afterwards, so that the user can be deleted.
    pub(crate) fn as_user<T>(&self, name: &str, work: impl FnOnce(&mut Client) -> T) -> T {
        let mut client = self.login(name);
        let result = work(&mut client);
        client.done(logout());
        result
    }

    /// An AES key of alice's with every usage.
    pub(crate) fn key(&self, access: KeyAccess) -> u64 {
        let usages =
            [CKA_SIGN, CKA_VERIFY, CKA_ENCRYPT, CKA_DECRYPT, CKA_WRAP, CKA_UNWRAP, CKA_DERIVE];
        self.as_user("alice", |alice| {
            alice.access = Some(access);
            alice.object(aes(&usages.map(|usage| (usage, TRUE))))
        })
    }

    /// Files a request for an operation, has it approved, and runs it.
    pub(crate) fn run(&self, name: &str, operation: &Operation) -> Option<Outcome> {
        self.as_user(name, |client| {
            client.file_approved(operation);
            client.run(operation).unwrap()
        })
    }

    /// The numbers of the requests in the state.
    pub(crate) fn stored_requests(&self) -> Vec<u32> {
        self.hsm.memory.shared.read().quorum_requests().map(|request| request.id).collect()
    }
}

impl Client {
    /// Sends an operation with an intent: the one that is set, or else the default.
    pub(crate) fn request(&mut self, operation: &Operation) -> Reply {
        self.intent.get_or_insert_default();
        self.sequence += 1;
        self.send(self.sequence, duplicate(operation))
    }

    /// The same, as a result.
    pub(crate) fn run(&mut self, operation: &Operation) -> Result<Option<Outcome>, Refused> {
        self.intent.get_or_insert_default();
        self.call(duplicate(operation))
    }

    /// The number of the request that an operation waits for.
    #[track_caller]
    pub(crate) fn file(&mut self, operation: &Operation) -> u32 {
        let Reply { pending_request, status, message, outcome, .. } = self.request(operation);
        assert_ne!(pending_request, 0, "{operation:?} does not wait: {message}");
        assert_eq!((status, outcome), (CKR_ACTION_PROHIBITED, None));
        pending_request
    }

    /// Files a request even if there is an equal one.
    pub(crate) fn file_another(&mut self, operation: &Operation) -> u32 {
        self.intent = Some(RequestIntent { id: Some(0), ..RequestIntent::default() });
        self.file(operation)
    }

    #[track_caller]
    pub(crate) fn file_approved(&mut self, operation: &Operation) -> u32 {
        let id = self.file(operation);
        self.approve_fully(id);
        id
    }

    /// Delivers the signatures of each quorum's first approvers.
    pub(crate) fn approve_fully(&mut self, id: u32) {
        for quorum in self.request_info(id).quorums {
            for name in &quorum.approvers[..quorum.required as usize] {
                self.approve(id, &ApproverKey::of(name)).unwrap();
            }
        }
        assert_eq!(self.request_info(id).missing, 0);
    }

    /// Delivers a key's signature.
    pub(crate) fn approve(&mut self, id: u32, key: &ApproverKey) -> Result<(), u64> {
        let approval = key.approval(&self.request_info(id));
        self.deliver(approval)
    }

    pub(crate) fn deliver(&mut self, approval: ApproveRequest) -> Result<(), u64> {
        self.call(Operation::ApproveRequest(approval)).map(drop).map_err(|refused| refused.status)
    }

    pub(crate) fn requests(&mut self, id: u32) -> RequestsReply {
        match self.call(Operation::ListRequests(ListRequests { id, ..ListRequests::default() })) {
            Ok(Some(Outcome::Requests(reply))) => reply,
            other => panic!("{other:?}"),
        }
    }

    pub(crate) fn request_info(&mut self, id: u32) -> RequestInfo {
        self.requests(id).requests.remove(0)
    }

    pub(crate) fn statement(&mut self, id: u32) -> RequestStatement {
        RequestStatement::decode(&self.request_info(id).statement[..]).unwrap()
    }

    /// Checks that an operation is refused with these words, and files no request.
    #[track_caller]
    pub(crate) fn assert_refused(&mut self, operation: &Operation, words: &str) {
        let Reply { status, message, pending_request, .. } = self.request(operation);
        assert!(status != CKR_OK && message.contains(words), "{status:#x}: {message}");
        assert_eq!(pending_request, 0);
    }
}

/// A key that signs requests.
pub(crate) enum ApproverKey {
    Ed25519(Ed25519KeyPair),
    Ecdsa(EcdsaKeyPair),
    Rsa(&'static Signer),
}

impl ApproverKey {
    /// The same key for the same name.
    pub(crate) fn of(name: &str) -> Self {
        let seed = digest(&SHA256, name.as_bytes());
        Self::Ed25519(Ed25519KeyPair::from_seed_unchecked(seed.as_ref()).unwrap())
    }

    pub(crate) fn public_key(&self) -> Vec<u8> {
        let info = match self {
            Self::Ed25519(key) => key.public_key().as_der(),
            Self::Ecdsa(key) => key.public_key().as_der(),
            Self::Rsa(Signer(key)) => key.public_key().as_der(),
        };
        info.unwrap().as_ref().to_vec()
    }

    pub(crate) fn sign(&self, message: &[u8]) -> Vec<u8> {
        let random = SystemRandom::new();
        match self {
            Self::Ed25519(key) => key.sign(message).as_ref().to_vec(),
            Self::Ecdsa(key) => key.sign(&random, message).unwrap().as_ref().to_vec(),
            Self::Rsa(Signer(key)) => {
                let mut signature = vec![0; key.public_modulus_len()];
                key.sign(&RSA_PSS_SHA256, &random, message, &mut signature).unwrap();
                signature
            }
        }
    }

    pub(crate) fn approval(&self, request: &RequestInfo) -> ApproveRequest {
        let signature = self.sign(&signed_message(&request.statement));
        ApproveRequest { id: request.id, public_key: self.public_key(), signature }
    }

    /// A proof of possession for this login.
    pub(crate) fn proof(&self, client: &mut Client) -> SignerKey {
        if let Self::Rsa(signer) = self {
            return signer.proof(client);
        }
        let approval_data = token(client, QuorumService::Registration, 0);
        let signature = self.sign(&approval_data);
        SignerKey {
            public_key: self.public_key(),
            approval_data,
            signature,
            endorsement: Vec::new(),
        }
    }

    pub(crate) fn register(&self, client: &mut Client) -> Result<(), Refused> {
        let key = Some(self.proof(client));
        client.call(Operation::RegisterQuorumKey(RegisterQuorumKey { key })).map(drop)
    }
}

/// One of two RSA keys that the tests share, because making one is slow.
pub(crate) fn rsa_key(number: usize) -> &'static Signer {
    static KEYS: [OnceLock<Signer>; 2] = [const { OnceLock::new() }; 2];
    KEYS[number].get_or_init(Signer::new)
}

pub(crate) fn role(name: &str) -> Role {
    if ADMINS.contains(&name) { Role::Admin } else { Role::CryptoUser }
}

/// Operations can hold secrets, and so are not `Clone`.
pub(crate) fn duplicate(operation: &Operation) -> Operation {
    let mut bytes = Vec::new();
    operation.encode(&mut bytes);
    Request::decode(&bytes[..]).unwrap().operation.unwrap()
}

/// Shared with bob and carol, who vote beside the owner.
pub(crate) fn shared(manage_quorum: u32, use_quorum: u32) -> KeyAccess {
    let shared_users = vec!["bob".to_owned(), "carol".to_owned()];
    KeyAccess { shared_users, manage_quorum, use_quorum, approvers: Vec::new() }
}

/// Shared with nobody; two of these approve a use.
pub(crate) fn named(names: &[&str]) -> KeyAccess {
    KeyAccess { use_quorum: 2, approvers: approvers(names), ..KeyAccess::default() }
}

fn approvers(names: &[&str]) -> Vec<NamedApprover> {
    let approver = |name: &&str| NamedApprover { user: (*name).into(), public_key: Vec::new() };
    names.iter().map(approver).collect()
}

pub(crate) fn set_approvers(handle: u64, names: &[&str], renewed: &[&str]) -> Operation {
    let renewed = renewed.iter().map(|name| (*name).to_owned()).collect();
    Operation::SetApprovers(SetApprovers { handle, approvers: approvers(names), renewed })
}

pub(crate) fn quorum_value(service: QuorumService, value: u32) -> Operation {
    Operation::SetQuorumValue(SetQuorumValue { service: service.into(), value })
}

pub(crate) fn delete_user(name: &str) -> Operation {
    Operation::DeleteUser(DeleteUser { user: name.into(), role: role(name).into() })
}

pub(crate) fn share(handle: u64, name: &str, share: bool) -> Operation {
    Operation::ShareKey(ShareKey {
        handle,
        user: name.into(),
        role: role(name).into(),
        share,
        all_versions: false,
    })
}

pub(crate) fn transfer(handle: u64, name: &str) -> Operation {
    Operation::TransferKey(TransferKey { handle, new_owner: name.into(), allow_duplicates: false })
}

pub(crate) fn cancel(id: u32) -> Operation {
    Operation::CancelRequest(CancelRequest { id })
}

pub(crate) fn enforce(enforced: bool) -> Operation {
    Operation::EnforceRequests(strongroom_wire::message::EnforceRequests { enforced })
}
