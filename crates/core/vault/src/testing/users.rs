//! A cluster whose people have registered keys: for the tests of quorum, MFA and shared keys.

use std::collections::BTreeMap;
use std::sync::OnceLock;

use aws_lc_rs::encoding::AsDer;
use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::rsa::KeySize;
use aws_lc_rs::signature::{KeyPair as _, RSA_PKCS1_SHA256, RsaKeyPair};

use super::{TestVault, aes, create_user};
use crate::quorum::{Approval, Service, SignerChange, SignerKey};
use crate::{
    Actor, Command, Handle, KeyPermissions, NewObject, ObjectId, Outcome, Personality, Refusal,
    Role,
};

/// The RSA key of a number; making one is slow.
pub(crate) fn key(number: usize) -> &'static RsaKeyPair {
    static KEYS: [OnceLock<RsaKeyPair>; 8] = [const { OnceLock::new() }; 8];
    KEYS[number].get_or_init(|| RsaKeyPair::generate(KeySize::Rsa2048).expect("an RSA key"))
}

/// SubjectPublicKeyInfo of a key.
pub(crate) fn spki(key: &RsaKeyPair) -> Vec<u8> {
    key.public_key().as_der().expect("DER").as_ref().to_vec()
}

/// As `openssl dgst -sha256 -sign` does it.
pub(crate) fn sign(key: &RsaKeyPair, data: &[u8]) -> Vec<u8> {
    let mut signature = vec![0; key.public_modulus_len()];
    key.sign(&RSA_PKCS1_SHA256, &SystemRandom::new(), data, &mut signature).expect("signed");
    signature
}

/// Admins `admin`, `ada`, `adam`, `ann`; crypto users `alice`, who owns the key `shared` (with `bob`
/// and `carol`) and the key `own`, and `mallory`. All have registered a key but `ann` and `mallory`.
/// All quorum values are 2.
pub(crate) struct TestUsers {
    pub(crate) vault: TestVault,
    pub(crate) logins: BTreeMap<&'static str, Actor>,
    pub(crate) shared: Handle,
    pub(crate) own: Handle,
    pub(crate) nonce: u8,
}

const ADMINS: [&str; 4] = ["admin", "ada", "adam", "ann"];
const CRYPTO_USERS: [&str; 4] = ["alice", "bob", "carol", "mallory"];

impl TestUsers {
    pub(crate) fn new() -> Self {
        let mut vault = TestVault::cloudhsm();
        vault.time_ms = 1_000_000;
        let admin = vault.admin();
        let mut logins = BTreeMap::from([("admin", admin)]);
        for name in &ADMINS[1..] {
            vault.must(admin, create_user(name, Role::Admin));
            logins.insert(name, vault.login(name, Role::Admin));
        }
        for name in CRYPTO_USERS {
            logins.insert(name, vault.crypto_user(name));
        }
        let handles = (Handle(0), Handle(0));
        let mut fixture = Self { vault, logins, shared: handles.0, own: handles.1, nonce: 0 };
        for name in ["admin", "ada", "adam", "alice", "bob", "carol"] {
            fixture.register(name, Self::number(name)).expect("registered");
        }
        fixture.shared = fixture.key_with(&["bob", "carol"], 2, 2).expect("a shared key");
        fixture.own = fixture.key_with(&["bob"], 2, 2).expect("another key");
        for service in [Service::User, Service::Cluster, Service::Quorum] {
            let set = Command::SetQuorumValue { service, value: 2 };
            fixture.apply("admin", set).expect("a value");
        }
        fixture
    }

    /// The index of a person's key.
    fn number(name: &str) -> usize {
        match name {
            "admin" | "alice" => 0,
            "ada" | "bob" => 1,
            "adam" | "carol" => 2,
            _ => 3,
        }
    }

    pub(crate) fn actor(&self, name: &str) -> Actor {
        self.logins[name]
    }

    pub(crate) fn apply(&mut self, who: &str, command: Command) -> Result<Outcome, Refusal> {
        let actor = self.actor(who);
        self.vault.apply(actor, command)
    }

    /// A command under an approval.
    pub(crate) fn approved(
        &mut self,
        who: &str,
        approval: Approval,
        command: Command,
    ) -> Result<Outcome, Refusal> {
        self.apply(who, Command::Approved { approval, command: Box::new(command) })
    }

    pub(crate) fn token(&mut self, who: &str, service: Service, key: Handle) -> Vec<u8> {
        self.nonce += 1;
        let generate = Command::GenerateToken { service, key, nonce: [self.nonce; 16] };
        match self.apply(who, generate) {
            Ok(Outcome::TokenGenerated(data)) => data,
            other => panic!("{who} {service:?}: {other:?}"),
        }
    }

    /// A token with the signatures of these approvers.
    pub(crate) fn approval(
        &mut self,
        who: &str,
        (service, key): (Service, Handle),
        approvers: &[&str],
    ) -> Approval {
        let approval_data = self.token(who, service, key);
        signed(approval_data, approvers)
    }

    pub(crate) fn register(&mut self, name: &str, number: usize) -> Result<Outcome, Refusal> {
        self.change_signer(name, name, number, false)
    }

    /// `who` registers a key for `name`.
    pub(crate) fn change_signer(
        &mut self,
        who: &str,
        name: &str,
        number: usize,
        mfa: bool,
    ) -> Result<Outcome, Refusal> {
        let approval_data = self.token(who, Service::Registration, Handle(0));
        let signature = sign(key(number), &approval_data);
        let key = SignerKey {
            public_key: spki(key(number)),
            approval_data,
            signature,
            endorsement: Vec::new(),
        };
        let role = if ADMINS.contains(&name) { Role::Admin } else { Role::CryptoUser };
        let change = SignerChange::Register { key, mfa };
        self.apply(
            who,
            Command::ChangeSigner { name: name.to_owned(), role, verifier: None, change },
        )
    }

    /// A new AES key of Alice's.
    pub(crate) fn key_with(
        &mut self,
        shared: &[&str],
        manage_quorum: u32,
        use_quorum: u32,
    ) -> Result<Handle, Refusal> {
        self.nonce += 1;
        let shared = shared.iter().map(|name| self.vault.user_of(self.logins[name])).collect();
        let object = NewObject {
            public_key: None,
            id: ObjectId([self.nonce; 16]),
            owner: self.vault.user_of(self.actor("alice")),
            meta: aes(Personality::CloudHsm),
            blob: vec![1],
        };
        let access =
            KeyPermissions { shared, manage_quorum, use_quorum, ..KeyPermissions::default() };
        let create = Command::CreateShared { objects: vec![object], access };
        match self.apply("alice", create)? {
            Outcome::Created(handles) => Ok(handles[0]),
            other => panic!("{other:?}"),
        }
    }
}

/// Approval data with the signatures of these approvers, by their own keys.
pub(crate) fn signed(approval_data: Vec<u8>, approvers: &[&str]) -> Approval {
    let signatures = approvers
        .iter()
        .map(|name| ((*name).to_owned(), sign(key(TestUsers::number(name)), &approval_data)));
    let signatures = signatures.collect();
    Approval { approval_data, signatures }
}
