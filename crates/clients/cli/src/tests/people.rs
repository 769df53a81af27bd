//! Quorum, second factors, shared keys and trust anchors: requests and output.

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use serde_json::{Value, json};
use strongroom_wire::message::{KeyAccess, Operation, Role};

use super::fake::{Fake, run_typing, token_data};
use crate::commands::Session;
use crate::grammar::Password;

/// A folder for one test.
struct Folder(std::path::PathBuf);

impl Folder {
    fn new(name: &str) -> Self {
        let path = std::env::temp_dir().join(format!("strongroom-{name}-{}", std::process::id()));
        std::fs::create_dir_all(&path).unwrap();
        Self(path)
    }

    fn path(&self, name: &str) -> String {
        self.0.join(name).display().to_string()
    }

    fn read(&self, name: &str) -> Value {
        serde_json::from_slice(&std::fs::read(self.0.join(name)).unwrap()).unwrap()
    }

    fn write(&self, name: &str, value: &Value) {
        std::fs::write(self.0.join(name), value.to_string()).unwrap();
    }
}

impl Drop for Folder {
    fn drop(&mut self) {
        let _ = std::fs::remove_dir_all(&self.0);
    }
}

const SPKI: &str = "-----BEGIN PUBLIC KEY-----\nMAUwAAMBAA==\n-----END PUBLIC KEY-----\n";

fn admin(fake: &Fake) -> Session {
    let mut session = fake.session();
    let password = Password::new(b"pw".to_vec());
    session.login("admin", crate::grammar::Role::Admin, &password).ok().unwrap();
    session
}

fn good(session: &mut Session, line: &str) -> Value {
    run_typing(session, line, &[]).unwrap_or_else(|e| panic!("{line}: {e}"))
}

#[test]
fn quorum_commands_print_as_the_guide_shows() {
    let fake = Fake::new();
    let mut session = admin(&fake);
    let values = good(&mut session, "quorum token-sign list-quorum-values");
    assert_eq!(values, json!({ "user": 2, "quorum": 1, "cluster": 1 }));
    let set = good(&mut session, "quorum token-sign set-quorum-value --service user --value 2");
    assert_eq!(set, "Set Quorum Value successful");
    let deleted = good(&mut session, "quorum token-sign delete --scope all");
    assert_eq!(deleted, "Deletion of quorum token(s) successful");
    assert_eq!(
        good(&mut session, "quorum token-sign list"),
        json!({ "tokens": [
            {
                "username": "admin",
                "service": "user",
                "approvals-required": { "value": 2 },
                "number-of-approvals": { "value": 0 },
                "token-timeout-seconds": { "value": 597 },
                "cluster-coverage": "full"
            },
            {
                "username": "admin",
                "service": "key-usage",
                "key-reference": "0x0000000000000009",
                "minimum-token-count": 2
            }
        ]})
    );
    let timeouts = good(&mut session, "quorum token-sign list-timeouts");
    assert_eq!(timeouts, json!({ "generated": 900, "approved": 600 }));
    let set = good(&mut session, "quorum token-sign set-timeout --approved 300");
    assert_eq!(set, "Set token timeout successful");
    let Some(Operation::SetTokenTimeouts(set)) = fake.0.borrow_mut().people.take() else {
        panic!("no timeout was set");
    };
    assert_eq!((set.generated, set.approved), (0, 300));
}

#[test]
fn a_token_is_written_signed_and_goes_with_the_command() {
    let (fake, folder) = (Fake::new(), Folder::new("approval"));
    let mut session = admin(&fake);
    let token = folder.path("token");
    let generate = format!("quorum token-sign generate --service user --token {token}");
    assert_eq!(good(&mut session, &generate), json!({ "path": token }));
    let mut file = folder.read("token");
    assert_eq!(file["version"], "2.0");
    assert_eq!(file["signatures"], json!([]));
    assert_eq!(file["approval_data"], BASE64_STANDARD.encode(token_data()));
    assert_eq!(BASE64_STANDARD.decode(file["token"].as_str().unwrap()).unwrap().len(), 32);
    file["signatures"] = json!([
        { "username": "admin", "role": "admin", "signature": "AQID" },
        { "username": "ada", "role": "admin", "signature": "BAUG" }
    ]);
    folder.write("token", &file);
    let create = "user create --username alice --role crypto-user --password password";
    good(&mut session, &format!("{create} --approval {token}"));
    let options = fake.0.borrow().options.clone();
    assert_eq!(options.approvals[0].approval_data, token_data());
    let signed: Vec<_> =
        options.approvals[0].signatures.iter().map(|s| (&*s.user, s.signature.clone())).collect();
    assert_eq!(signed, [("admin", vec![1, 2, 3]), ("ada", vec![4, 5, 6])]);
    // It goes with this command, and not with the next one.
    good(&mut session, create);
    assert!(fake.0.borrow().options.approvals.is_empty());
    let missing = run_typing(&mut session, &format!("{create} --approval /no/file"), &[]);
    assert!(missing.is_err());
}

#[test]
fn a_key_is_registered_by_its_signed_token() {
    let (fake, folder) = (Fake::new(), Folder::new("register"));
    let mut session = admin(&fake);
    let token = folder.path("token");
    good(
        &mut session,
        &format!("quorum token-sign generate --service registration --token {token}"),
    );
    let mut file = folder.read("token");
    assert_eq!(file["tokens"][0]["signed"], "");
    file["tokens"][0]["signed"] = json!("AQID");
    folder.write("token", &file);
    std::fs::write(folder.0.join("key"), SPKI).unwrap();
    let register = format!(
        "user change-quorum token-sign register --public-key {} --signed-token {token}",
        folder.path("key")
    );
    assert_eq!(good(&mut session, &register), json!({ "username": "admin", "role": "admin" }));
    match fake.0.borrow().people.as_ref() {
        Some(Operation::RegisterQuorumKey(register)) => {
            let key = register.key.as_ref().unwrap();
            assert_eq!(
                (&key.public_key[..], &key.signature[..]),
                (&super::PUBLIC_KEY[..], &[1, 2, 3][..])
            );
        }
        other => panic!("{other:?}"),
    };
}

#[test]
fn a_second_factor_is_registered_and_logs_in_by_a_file_that_is_signed_meanwhile() {
    let (fake, folder) = (Fake::new(), Folder::new("mfa"));
    let mut session = admin(&fake);
    std::fs::write(folder.0.join("key"), SPKI).unwrap();
    let (token, key) = (folder.path("token"), folder.path("key"));
    // The signed file comes from elsewhere: the token is as the fake gives it.
    let hash = strongroom_crypto::Hash::Sha256.digest(&token_data());
    let signed = |unsigned: &[u8]| {
        json!({ "version": "2.0", "tokens": [
            { "unsigned": BASE64_STANDARD.encode(unsigned), "signed": "AQID" }
        ]})
    };
    folder.write("signed", &signed(hash.as_slice()));
    let path: &'static str = Box::leak(folder.path("signed").into_boxed_str());
    let key_path: &'static str = Box::leak(key.into_boxed_str());
    let enable =
        format!("user change-mfa token-sign --username cu1 --role crypto-user --token {token}");
    let answer = run_typing(&mut session, &enable, &[path, key_path]);
    assert_eq!(answer.ok(), Some(json!({ "username": "cu1", "role": "crypto-user" })));
    assert_eq!(folder.read("token")["tokens"][0]["signed"], "");
    match fake.0.borrow().people.as_ref() {
        Some(Operation::ChangeMfa(change)) => {
            assert_eq!(change.key.as_ref().unwrap().approval_data, token_data());
            assert_eq!((change.role(), change.password.len()), (Role::CryptoUser, 0));
        }
        other => panic!("{other:?}"),
    }
    let challenge = strongroom_crypto::Hash::Sha256.digest(b"challenge");
    folder.write("signed", &signed(challenge.as_slice()));
    let login = format!("login --username cu1 --role crypto-user mfa-token-sign --token {token}");
    let answer = run_typing(&mut session, &login, &["password", path]);
    assert_eq!(answer.ok(), Some(json!({ "username": "cu1", "role": "crypto-user" })));
    assert_eq!(fake.0.borrow().signed_factor, Some(vec![1, 2, 3]));
    // A file that is signed for another challenge is refused.
    folder.write("signed", &signed(hash.as_slice()));
    assert!(run_typing(&mut session, &login, &["password", path]).is_err());
}

#[test]
fn keys_are_shared_and_shown_with_their_users_and_quorum_values() {
    let fake = Fake::new();
    let mut session = fake.user();
    let made = good(
        &mut session,
        "key generate-symmetric aes --label a --key-length-bytes 32 --share-crypto-users cu2 cu3 \
         --manage-key-quorum-value 2 --use-key-quorum-value 3",
    );
    assert_eq!(
        made["key"]["key-info"],
        json!({
            "key-owners": [{ "username": "cu1", "key-coverage": "full" }],
            "shared-users": [
                { "username": "cu2", "key-coverage": "full" },
                { "username": "cu3", "key-coverage": "full" }
            ],
            "key-quorum-values": { "manage-key-quorum-value": 2, "use-key-quorum-value": 3 },
            "cluster-coverage": "full"
        })
    );
    let access = KeyAccess {
        approvers: Vec::new(),
        shared_users: vec!["cu2".into(), "cu3".into()],
        manage_quorum: 2,
        use_quorum: 3,
    };
    assert_eq!(fake.0.borrow().options.access, Some(access));
    for (verb, share) in [("share", true), ("unshare", false)] {
        let line = format!("key {verb} --filter attr.label=a --username CU2 --role crypto-user");
        let output = json!({ "message": format!("Key {verb}d successfully") });
        assert_eq!(good(&mut session, &line), output);
        match fake.0.borrow().people.as_ref() {
            Some(Operation::ShareKey(asked)) => {
                assert_eq!((&*asked.user, asked.share), ("cu2", share));
            }
            other => panic!("{other:?}"),
        };
    }
}

#[test]
fn trust_anchors_print_as_the_guide_shows() {
    let (fake, folder) = (Fake::new(), Folder::new("mtls"));
    let mut session = admin(&fake);
    std::fs::write(folder.0.join("ca"), super::CERTIFICATE).unwrap();
    let anchor = json!({ "certificate-reference": "0x01", "certificate": "PEM", "cluster-coverage": "full" });
    let register = format!("cluster mtls register-trust-anchor --path {}", folder.path("ca"));
    assert_eq!(good(&mut session, &register), json!({ "trust_anchor": anchor }));
    let listed = good(&mut session, "cluster mtls list-trust-anchors");
    assert_eq!(listed, json!({ "trust_anchors": [anchor] }));
    let level = good(&mut session, "cluster mtls get-enforcement");
    assert_eq!(level, json!({ "mtls-enforcement-level": "none" }));
    for reference in ["0x01", "1"] {
        let line =
            format!("cluster mtls deregister-trust-anchor --certificate-reference {reference}");
        let message = "Trust anchor with reference 0x01 deregistered successfully";
        assert_eq!(good(&mut session, &line), json!({ "message": message }));
    }
    let set = good(&mut session, "cluster mtls set-enforcement --level cluster");
    let message = "Mtls enforcement level set to Cluster successfully";
    assert_eq!(set, json!({ "message": message }));
}
