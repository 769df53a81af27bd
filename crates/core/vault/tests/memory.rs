//! Estimates the memory of a million objects from the allocations of a sample.

use std::alloc::{GlobalAlloc, Layout, System};
use std::sync::atomic::{AtomicUsize, Ordering};

use cryptoki_sys::*;
use strongroom_vault::attributes::{Attribute, CreationMethod, draft};
use strongroom_vault::{
    Actor, ClientId, Command, Entry, JoinPolicy, LogIndex, LoginId, NewObject, ObjectId, Outcome,
    PasswordVerifier, Personality, Role, State, UserId,
};

/// The system's allocator, counting.
struct Counting;

static BYTES: AtomicUsize = AtomicUsize::new(0);

// SAFETY: every call goes to the system's allocator with the caller's own arguments.
unsafe impl GlobalAlloc for Counting {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        BYTES.fetch_add(layout.size(), Ordering::Relaxed);
        // SAFETY: the caller's contract.
        unsafe { System.alloc(layout) }
    }

    unsafe fn dealloc(&self, pointer: *mut u8, layout: Layout) {
        BYTES.fetch_sub(layout.size(), Ordering::Relaxed);
        // SAFETY: the caller's contract.
        unsafe { System.dealloc(pointer, layout) }
    }
}

#[global_allocator]
static ALLOCATOR: Counting = Counting;

/// Objects that are made.
const OBJECTS: u64 = 20_000;
/// The most that one may take, metadata and indexes together.
const BYTES_MAX: usize = 500;

/// A state driven by value.
struct Vault {
    state: State,
    index: u64,
}

impl Vault {
    fn apply(&mut self, actor: Actor, command: Command) -> Outcome {
        self.index += 1;
        let client = ClientId([7; 16]);
        let (sequence, lowest_unanswered) = (self.index, self.index);
        let entry = Entry { time_ms: 1000, client, sequence, lowest_unanswered, actor, command };
        self.state.apply(LogIndex(self.index), entry).0.expect("a change")
    }

    /// A CloudHSM cluster, and a crypto user's login.
    fn with_login() -> (Self, LoginId, UserId) {
        let mut vault = Self { state: State::new(), index: 0 };
        let verifier = || PasswordVerifier(b"verifier".to_vec());
        let create = Command::CreateCluster {
            masking_domain: [7; 16],
            cluster_id: "cluster-test".to_owned(),
            personality: Personality::CloudHsm,
            join_policy: JoinPolicy::Automatic,
        };
        vault.apply(Actor::System, create);
        let certificate = vec![0x30];
        let initialise = Command::InitialiseCluster {
            cluster_certificate: certificate.clone(),
            trust_anchor: certificate,
        };
        vault.apply(Actor::System, initialise);
        vault.apply(Actor::Anonymous, Command::ActivateCluster { verifier: verifier() });
        let admin = vault.login("admin", Role::Admin).0;
        let (name, role) = ("alice".to_owned(), Role::CryptoUser);
        let create = Command::CreateUser {
            name,
            role,
            verifier: verifier(),
            factor: None,
            signing_key: None,
            application: None,
        };
        vault.apply(Actor::Login(admin), create);
        let (login, user) = vault.login("alice", Role::CryptoUser);
        (vault, login, user)
    }

    fn login(&mut self, name: &str, role: Role) -> (LoginId, UserId) {
        let charge = Command::ChargeLogin { name: name.to_owned(), role };
        let Outcome::LoginCharged { user: Some(user) } = self.apply(Actor::Anonymous, charge)
        else {
            panic!("no {name}");
        };
        let open = Command::OpenLogin {
            user: user.id,
            epoch: user.epoch,
            client_key: [7; 32],
            is_remembered: false,
        };
        let Outcome::LoginOpened(login) = self.apply(Actor::Anonymous, open) else {
            panic!("no login");
        };
        (login, user.id)
    }
}

#[test]
fn an_object_takes_five_hundred_bytes_at_most_also_after_a_restart() {
    let (mut vault, login, owner) = Vault::with_login();
    let before = BYTES.load(Ordering::Relaxed);
    for number in 0..OBJECTS {
        let template = [
            Attribute::boolean(CKA_TOKEN, true),
            Attribute::number(CKA_VALUE_LEN, 32),
            Attribute::new(CKA_LABEL, format!("payments/2026/key-{number:07}")),
            Attribute::new(CKA_ID, number.to_be_bytes()),
        ];
        let (class, key_type) = (Some(CKO_SECRET_KEY), Some(CKK_AES));
        let by = Some(CKM_AES_KEY_GEN);
        let (origin, personality) = (CreationMethod::Generate, Personality::CloudHsm);
        let mut meta =
            draft(origin, personality, class, key_type, by, &template).expect("a draft").meta;
        (meta.size_bits, meta.check_value) = (256, Some([1, 2, 3]));
        let id = ObjectId(u128::from(number).to_be_bytes());
        let objects = vec![NewObject { public_key: None, id, owner, meta, blob: vec![1; 100] }];
        vault.apply(Actor::Login(login), Command::CreateObjects { objects });
    }
    let grown = (BYTES.load(Ordering::Relaxed) - before) / OBJECTS as usize;
    assert!(grown <= BYTES_MAX, "{grown} bytes an object as they are made");

    let records: Vec<_> = vault.state.records().collect();
    let digest = vault.state.digest();
    drop(vault);
    let before = BYTES.load(Ordering::Relaxed);
    let mut loaded = State::new();
    for (key, value) in &records {
        loaded.load(key, value).expect("a record");
    }
    loaded.finish_load().expect("the state's own records");
    let restarted = (BYTES.load(Ordering::Relaxed) - before) / OBJECTS as usize;
    assert_eq!(loaded.digest(), digest);
    assert!(restarted <= grown, "{restarted} bytes an object after a restart, {grown} before it");
    println!("bytes an object: {grown} as they are made, {restarted} after a restart");
}
