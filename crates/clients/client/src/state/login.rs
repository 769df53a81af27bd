//! A login: the ticket and the key that proves it.
//!
//! The password is gone once the HSM has answered. A ticket remains. Every HSM accepts it, but only with a signature
//! over the connection, by a key that the client made for this login.

use std::sync::{
    Arc, Mutex,
    atomic::{AtomicU64, Ordering},
};

use aws_lc_rs::encoding::AsBigEndian as _;
use aws_lc_rs::signature::{Ed25519KeyPair, KeyPair};
use strongroom_wire::{
    attach_statement, child_statement,
    message::{Attach, ChildTicket, LoginReply, Role},
};
use zeroize::Zeroizing;

use crate::Error;
use crate::lock::{lock, try_lock};

/// The seed length of an Ed25519 key (RFC 8032, 5.1.5).
const SEED_BYTES: usize = 32;

/// A key that proves a ticket: one for each login.
pub(crate) struct LoginSigningKey(Ed25519KeyPair);

impl LoginSigningKey {
    pub(crate) fn generate() -> Result<Self, Error> {
        // Only the machine's random generator can fail here.
        Ed25519KeyPair::generate().map(Self).map_err(|_| {
            Error::Connection(
                "cannot generate a login key: the system's random generator failed".into(),
            )
        })
    }

    pub(crate) fn public_key(&self) -> Vec<u8> {
        self.0.public_key().as_ref().to_vec()
    }
}

pub(crate) struct Login {
    role: Role,
    ticket: Zeroizing<Vec<u8>>,
    key: LoginSigningKey,
    /// The user's number, if this client can repeat the login with its token or key.
    pub(crate) workload_user: Option<u32>,
}

impl Login {
    pub(crate) fn ticket(&self) -> &[u8] {
        &self.ticket
    }

    pub(crate) fn new(role: Role, ticket: Vec<u8>, key: LoginSigningKey) -> Self {
        Self { role, ticket: Zeroizing::new(ticket), key, workload_user: None }
    }

    pub(crate) fn of_workload(reply: LoginReply, key: LoginSigningKey) -> Self {
        Self { workload_user: Some(reply.user_id), ..Self::new(reply.role(), reply.ticket, key) }
    }

    /// Asks for a ticket under this login that only `client_id` can use, with `key`.
    pub(crate) fn endorse(&self, client_id: &[u8; 16], key: &LoginSigningKey) -> ChildTicket {
        let public_key = key.public_key();
        let endorsement = self.key.0.sign(&child_statement(client_id, &public_key));
        ChildTicket { public_key, endorsement: endorsement.as_ref().to_vec() }
    }

    /// For another process of the same program: the role, the key's seed, the ticket.
    pub(crate) fn to_bytes(&self) -> Option<Zeroizing<Vec<u8>>> {
        let seed = self.key.0.seed().ok()?.as_be_bytes().ok()?;
        let role = u8::try_from(i32::from(self.role)).ok()?;
        // At its full size from the start: a buffer that grows would leave a copy behind.
        let mut bytes = Zeroizing::new(Vec::with_capacity(1 + SEED_BYTES + self.ticket.len()));
        bytes.push(role);
        bytes.extend_from_slice(seed.as_ref());
        bytes.extend_from_slice(&self.ticket);
        Some(bytes)
    }

    pub(crate) fn from_bytes(bytes: &[u8]) -> Option<Self> {
        let (role, rest) = bytes.split_first()?;
        let (seed, ticket) = rest.split_at_checked(SEED_BYTES)?;
        let key = Ed25519KeyPair::from_seed_unchecked(seed).ok()?;
        Some(Self::new(
            Role::try_from(i32::from(*role)).ok()?,
            ticket.to_vec(),
            LoginSigningKey(key),
        ))
    }
}

/// A counter that rises with each login and logout.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LoginGeneration(u64);

/// The client's login, shared by its connections.
#[derive(Default)]
pub(crate) struct LoginState {
    generation: AtomicU64,
    current: Mutex<Option<Arc<Login>>>,
}

impl LoginState {
    /// The generation that a usable connection must have attached with. One atomic load.
    pub(crate) fn generation(&self) -> LoginGeneration {
        LoginGeneration(self.generation.load(Ordering::Acquire))
    }

    /// The login and its generation, read together.
    pub(crate) fn current(&self) -> (LoginGeneration, Option<Arc<Login>>) {
        let current = lock(&self.current);
        (self.generation(), current.clone())
    }

    pub(crate) fn role(&self) -> Option<Role> {
        lock(&self.current).as_ref().map(|login| login.role)
    }

    pub(crate) fn begin(&self, login: Login) {
        self.set(&mut lock(&self.current), Some(Arc::new(login)));
    }

    /// Replaces the login of `generation`; a later login or logout stays.
    pub(crate) fn replace(&self, generation: LoginGeneration, login: Login) {
        let mut current = lock(&self.current);
        if self.generation() == generation {
            self.set(&mut current, Some(Arc::new(login)));
        }
    }

    /// Ends the login of `generation`; a later one stays.
    pub(crate) fn end(&self, generation: LoginGeneration) {
        let mut current = lock(&self.current);
        if self.generation() == generation && current.is_some() {
            self.set(&mut current, None);
        }
    }

    /// Wipes the login if that is possible without waiting.
    pub(crate) fn forget(&self) {
        if let Some(mut current) = try_lock(&self.current) {
            self.set(&mut current, None);
        }
    }

    fn set(&self, current: &mut Option<Arc<Login>>, login: Option<Arc<Login>>) {
        *current = login;
        self.generation.fetch_add(1, Ordering::AcqRel);
    }
}

/// The request that makes a connection one of `client_id`'s, under its login if there is one.
pub(crate) fn attach(client_id: &[u8; 16], binding: &[u8; 32], login: Option<&Login>) -> Attach {
    let (ticket, proof) = match login {
        None => (Vec::new(), Vec::new()),
        Some(login) => {
            let proof = login.key.0.sign(&attach_statement(binding, client_id));
            (login.ticket.to_vec(), proof.as_ref().to_vec())
        }
    };
    Attach { client_id: client_id.to_vec(), ticket, proof }
}

#[cfg(test)]
mod tests {
    use aws_lc_rs::signature::{ED25519, UnparsedPublicKey};

    use super::*;

    fn login() -> Login {
        Login::new(Role::CryptoUser, b"ticket".to_vec(), LoginSigningKey::generate().unwrap())
    }

    #[test]
    fn the_proof_is_for_one_connection_and_one_client() {
        let login = login();
        let public_key = login.key.public_key();
        let attach = attach(&[1; 16], &[2; 32], Some(&login));
        let key = UnparsedPublicKey::new(&ED25519, public_key);
        key.verify(&attach_statement(&[2; 32], &[1; 16]), &attach.proof).unwrap();
        key.verify(&attach_statement(&[3; 32], &[1; 16]), &attach.proof).unwrap_err();
        key.verify(&attach_statement(&[2; 32], &[4; 16]), &attach.proof).unwrap_err();
    }

    #[test]
    fn another_process_proves_the_same_ticket() {
        let login = login();
        let shared = Login::from_bytes(&login.to_bytes().unwrap()).unwrap();
        assert_eq!(shared.key.public_key(), login.key.public_key());
        assert_eq!((shared.role, &shared.ticket), (login.role, &login.ticket));
        assert!(Login::from_bytes(&[0; SEED_BYTES]).is_none());
    }

    #[test]
    fn an_old_login_that_ends_late_does_not_end_the_new_one() {
        let logins = LoginState::default();
        logins.begin(login());
        let old = logins.generation();
        logins.begin(login());
        logins.end(old);
        assert_eq!(logins.role(), Some(Role::CryptoUser));
        logins.end(logins.generation());
        assert_eq!(logins.role(), None);
    }
}
