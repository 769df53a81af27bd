//! Quorum tokens, and the RSA keys that sign them and serve as a second factor.

use aws_lc_rs::encoding::AsDer as _;
use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::signature::{KeyPair as _, RSA_PKCS1_SHA256, RsaKeyPair};
use strongroom_vault::lifecycle::{LifecycleCommand, NewOwner};
use strongroom_vault::quorum::{Approval, Service, SignerChange, SignerKey};
use strongroom_vault::{Actor, Command, Handle, Outcome, Personality, Role, Signer};

use super::{History, aes, verifier};
use crate::fixed;

/// Leaves users with a quorum key and with MFA, and a token.
pub(super) fn history() -> History {
    let (mut history, admin, alice) = History::at_newest_level();
    let signer = RsaKeyPair::from_pkcs8(fixed::RSA_2048).expect("a good key");
    let change = |name: &str, role, change| Command::ChangeSigner {
        name: name.to_owned(),
        role,
        verifier: None,
        change,
    };
    let key = history.prove_possession(admin, &signer);
    history.must(admin, change("admin", Role::Admin, SignerChange::Register { key, mfa: false }));
    let role = Role::CryptoUser;
    history.must(admin, change("bob", role, SignerChange::Drop { mfa: true }));

    let key = history.prove_possession(admin, &signer);
    let copied = Signer { public_key: key.public_key.clone(), mfa: true, quorum: true };
    history.must(
        admin,
        Command::CreateUser {
            name: "carol".to_owned(),
            role,
            verifier: verifier(),
            factor: Some(key),
            signing_key: None,
            application: None,
        },
    );
    history.must(
        admin,
        Command::InsertUser {
            name: "dave".to_owned(),
            role,
            verifier: verifier(),
            signer: Some(copied),
        },
    );

    history.must(admin, Command::SetTokenTimeouts { generated: Some(60), approved: Some(120) });
    let approval_data = history.generate_token(admin, Service::Quorum);
    let signatures = vec![("admin".to_owned(), sign(&signer, &approval_data))];
    let approval = Approval { approval_data, signatures };
    let command = Box::new(Command::SetQuorumValue { service: Service::User, value: 1 });
    history.must(admin, Command::Approved { approval: approval.clone(), command: command.clone() });
    history.must(admin, *command);

    let (handle, objects) =
        (Handle::FIRST, vec![history.new_object(1, aes(Personality::CloudHsm))]);
    history.must(alice, Command::CreateObjects { objects });
    history.must(alice, Command::UseKey { handle, service: Service::KeyUsage });
    // The key has no quorum, so the vault does not look at the approval.
    let to = NewOwner { name: "bob".to_owned(), approvals: vec![approval], allow_duplicates: true };
    history.must(alice, LifecycleCommand::Transfer { keys: vec![handle], to }.into());
    history.must(admin, Command::DeleteTokens { all: true });
    history.generate_token(admin, Service::Cluster);
    history
}

impl History {
    /// Generates a token for a service without a key, and returns what approvers sign.
    pub(super) fn generate_token(&mut self, actor: Actor, service: Service) -> Vec<u8> {
        match self.must(actor, Command::GenerateToken { service, key: Handle(0), nonce: [4; 16] }) {
            Outcome::TokenGenerated(approval_data) => approval_data,
            other => panic!("no token: {other:?}"),
        }
    }

    fn prove_possession(&mut self, actor: Actor, signer: &RsaKeyPair) -> SignerKey {
        let approval_data = self.generate_token(actor, Service::Registration);
        let public_key =
            signer.public_key().as_der().expect("a public key encodes").as_ref().to_vec();
        SignerKey {
            public_key,
            signature: sign(signer, &approval_data),
            approval_data,
            endorsement: Vec::new(),
        }
    }
}

/// PKCS#1 v1.5 signatures are deterministic.
fn sign(signer: &RsaKeyPair, message: &[u8]) -> Vec<u8> {
    let mut signature = vec![0; signer.public_modulus_len()];
    signer
        .sign(&RSA_PKCS1_SHA256, &SystemRandom::new(), message, &mut signature)
        .expect("the key signs");
    signature
}
