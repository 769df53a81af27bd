//! The safe form of each procedure, and each way back.

use cryptoki_sys::*;
use strongroom_vault::guard::{AttackGuard, without};
use strongroom_vault::limits::DELETED_KEYS_PER_OWNER_MAX;
use strongroom_vault::requests::{AdminKey, RequestCommand, endorsed_message};
use strongroom_vault::{Command, Entry, Handle, Replicator as _};
use strongroom_wire::message::{
    ChangeMfa, JoinPolicy, KeyAccess, KeyInfo, Operation, Outcome, RegisterQuorumKey, Role,
    RotateKey, SetJoinPolicy, SetKeyRules, UndeleteUser,
};

use super::support::*;
use crate::quorum::{cmac, log_in_signed};
use crate::requests::team::*;
use crate::support::*;

fn registration(client: &mut Client, key: &str, present: Option<&str>) -> Operation {
    let mut key = ApproverKey::of(key).proof(client);
    let message = endorsed_message(&key.approval_data, &key.public_key);
    key.endorsement = present.map(|it| ApproverKey::of(it).sign(&message)).unwrap_or_default();
    Operation::RegisterQuorumKey(RegisterQuorumKey { key: Some(key) })
}

fn effects(client: &mut Client, operation: &Operation) -> String {
    let id = client.file(operation);
    client.statement(id).details.join("\n")
}

fn hash(name: &str) -> String {
    strongroom_files::hex(
        &strongroom_crypto::Hash::Sha256.digest(&ApproverKey::of(name).public_key()),
    )
}

fn system(team: &QuorumFixture, command: Command) -> Result<(), String> {
    let entry = Entry { time_ms: now_ms(), ..Entry::of_system(command) };
    team.hsm.memory.propose(entry).unwrap().result.map(drop).map_err(|it| it.message)
}

#[test]
fn signing_key_needs_the_admins_or_the_present_key() {
    let team = QuorumFixture::enforcing();
    for name in ["ada", "bob"] {
        let mut client = team.login(name);
        let operation = registration(&mut client, "new", None);
        assert!(client.call(duplicate(&operation)).unwrap_err().message.contains("--present-key"));
        assert!(effects(&mut client, &operation).contains(&hash("new")));
        // The approvers take longer than the token of the proof lasts.
        pass_ms(HOUR_MS);
        client.file_approved(&operation);
        client.run(&operation).unwrap();
        let stale = registration(&mut client, "newer", Some(name));
        client.assert_refused(&stale, "not the present signing key");
        let endorsed = registration(&mut client, &format!("{name} again"), Some("new"));
        client.done(endorsed);
        assert_eq!(
            team.hsm.memory.user(name).request_key(),
            Some(&*ApproverKey::of(&format!("{name} again")).public_key())
        );
        // The others can approve for the next one.
        let back = registration(&mut client, name, Some(&format!("{name} again")));
        client.done(back);
    }
}

#[test]
fn new_key_ends_the_vote_of_the_other_kind() {
    let team = QuorumFixture::with_admin_quorums();
    rsa_key(0).register(&mut team.login("ada"));
    team.run("admin", &enforce(true));
    let mut ada = team.login("ada");
    let operation = registration(&mut ada, "new", Some("ada"));
    ada.done(operation);
    assert_eq!(team.hsm.memory.user("ada").registered_keys().count(), 1);
}

#[test]
fn nobody_can_hold_up_the_deletion_of_an_admin() {
    let team = QuorumFixture::enforcing();
    let (everyone, label) =
        (["adam", "alice", "bob", "carol", "mallory", "ada", "admin"], "\u{10ffff}".repeat(30));
    let mut alice = team.login("alice");
    for count in (2..=everyone.len()).cycle().take(126) {
        for use_quorum in 2..=count as u32 {
            alice.access = Some(KeyAccess { use_quorum, ..named(&everyone[..count]) });
            alice.object(aes(&[(CKA_LABEL, label.as_bytes())]));
        }
    }
    let mut admin = team.login("admin");
    admin.file_approved(&delete_user("adam"));
    team.as_user("adam", |adam| {
        let operation = registration(adam, "new", Some("adam"));
        adam.done(operation);
    });
    admin.run(&delete_user("adam")).unwrap();
}

#[test]
fn new_admin_gets_her_key_in_the_same_request() {
    let team = QuorumFixture::enforcing();
    let with_key = |key: &str| {
        let Operation::CreateUser(mut create) = create_user("dana", Role::Admin) else {
            unreachable!()
        };
        create.signing_key = ApproverKey::of(key).public_key();
        Operation::CreateUser(create)
    };
    let mut admin = team.login("admin");
    admin.assert_refused(&with_key("admin"), "one key is one vote");
    assert!(effects(&mut admin, &with_key("dana")).contains(&format!(
        "dana GAINS an admin's vote, by the signing key sha256:{}",
        hash("dana")
    )));
    team.run("admin", &with_key("dana"));
    let id = admin.file(&keep_deleted_keys());
    admin.approve(id, &ApproverKey::of("dana")).unwrap();
}

#[test]
fn user_with_mfa_keeps_the_vote_after_a_new_password() {
    let team = QuorumFixture::enforcing();
    let mut alice = team.login("alice");
    let (user, role, key) =
        ("alice".to_owned(), Role::CryptoUser.into(), Some(rsa_key(0).proof(&mut alice)));
    let mfa = Operation::ChangeMfa(ChangeMfa { user, role, key, password: Vec::new() });
    alice.file_approved(&mfa);
    alice.run(&mfa).unwrap();
    alice.done(change_password("alice", Role::CryptoUser, None, b"another password"));
    assert_eq!(team.hsm.memory.user("alice").signing_keys().count(), 2);
    assert_eq!(
        log_in_signed(&mut team.hsm.client(), b"another password", rsa_key(0), &[7; 32], &[7; 32]),
        Ok(())
    );
}

#[test]
fn request_is_refused_once_its_effects_have_changed() {
    let second_runs = || {
        let team = QuorumFixture::enforcing();
        let (key, mut alice) = (team.key(named(&["bob", "carol"])), team.login("alice"));
        let [first, second] =
            ["ada", "adam"].map(|name| set_approvers(key, &["bob", "carol", name], &[]));
        assert!(!effects(&mut alice, &second).contains("loses"));
        alice.file_approved(&second);
        team.run("alice", &first);
        alice.run(&second).map(drop).map_err(|it| it.message)
    };
    assert!(second_runs().unwrap_err().contains("other effects"));
    without(AttackGuard::ApprovedEffects, second_runs).unwrap();
}

#[test]
fn key_waits_for_its_deleted_admin() {
    let team = QuorumFixture::enforcing();
    let (pair, three) =
        (team.key(named(&["alice", "adam"])), team.key(named(&["bob", "carol", "adam"])));
    let mut admin = team.login("admin");
    let shown = effects(&mut admin, &delete_user("adam"));
    for weakened in [
        "the admins becomes 2 of 2".to_owned(),
        format!("{pair:#018x} \"\" becomes 2 of 1, so"),
        format!("{three:#018x} \"\" becomes 2 of 2"),
    ] {
        assert!(shown.contains(&weakened), "{weakened}: {shown}");
    }
    // A newer key does not hold the deletion up.
    team.key(named(&["alice", "adam"]));
    team.run("admin", &delete_user("adam"));
    // This cluster keeps no deleted users otherwise.
    pass_ms(HOUR_MS);
    team.hsm.engine.housekeeping();
    let mut undelete = UndeleteUser::default();
    (undelete.user, undelete.new_name, undelete.role, undelete.password) =
        ("adam".into(), "adam".into(), Role::Admin.into(), PASSWORD.into());
    let undelete = Operation::UndeleteUser(undelete);
    assert!(effects(&mut team.login("admin"), &undelete).contains(&hash("adam")));
    team.run("admin", &undelete);
    team.run("alice", &cmac(pair));
}

#[test]
fn approved_deletion_is_kept_or_refused() {
    let team = QuorumFixture::with_admin_quorums();
    team.run("admin", &keep_deleted_keys());
    let key =
        fill_deleted_keys(&team, DELETED_KEYS_PER_OWNER_MAX, || team.key(named(&["bob", "carol"])));
    // Without `enforce`, it displaces a key that has no approvers.
    team.run("alice", &destroy(key));
    assert!(team.hsm.memory.shared.read().stored_object(Handle(key)).is_some());
    team.run("admin", &enforce(true));
    let (key, mut alice) = (team.key(shared(2, 2)), team.login("alice"));
    alice.assert_refused(&destroy(key), "key purge");
    let temporary = alice.object(aes(&[]));
    alice.done(destroy(temporary));
}

#[test]
fn rescue_restores_settings_under_both_quorums() {
    let team = QuorumFixture::enforcing();
    let first = team.key(named(&["bob", "carol"]));
    let backup = team.hsm.memory.restarted();
    let Some(Outcome::Object(newest)) =
        team.run("alice", &Operation::RotateKey(RotateKey { handle: first }))
    else {
        panic!()
    };
    let newest = newest.handle;
    team.run(
        "alice",
        &Operation::SetKeyRules(SetKeyRules {
            handle: newest,
            not_after_ms: Some(1),
            uses_max: Some(9),
            ..SetKeyRules::default()
        }),
    );
    let template = Some(template(
        &[CKA_SIGN, CKA_EXTRACTABLE, CKA_DESTROYABLE, CKA_MODIFIABLE].map(|kind| (kind, FALSE)),
    ));
    team.run(
        "alice",
        &Operation::SetAttributes(strongroom_wire::message::SetAttributes {
            handle: newest,
            template,
        }),
    );
    assert_eq!(
        team.hsm.memory.shared.read().if_restored(&backup.shared.read()).keys_changed.len(),
        1
    );

    let (restore, mut admin) = (rescue(&team.hsm, &backup, first).unwrap(), team.login("admin"));
    assert!(admin.call(duplicate(&restore)).unwrap_err().message.contains("--request"));
    let id = admin.file(&restore);
    assert_eq!(admin.request_info(id).missing, 4);
    assert!(admin.statement(id).details.iter().any(|it| it.contains("sign=true")));
    team.run("admin", &restore);
    let mut alice = team.login("alice");
    for version in [first, newest] {
        team.run("alice", &cmac(version));
        assert_eq!(
            [CKA_MODIFIABLE, CKA_DESTROYABLE, CKA_EXTRACTABLE]
                .map(|kind| alice.boolean(version, kind)),
            [true, true, false]
        );
    }
    assert_eq!(team.hsm.memory.shared.read().rules(Handle(newest)).unwrap().policy.uses_max, 9);
    assert!(rescue(&team.hsm, &backup, first).is_none());
}

#[test]
fn own_key_unlocks_an_admin_once_for_each_signature() {
    let team = QuorumFixture::new();
    let mut stranger = team.hsm.client();
    lock_out(&team.hsm, "ada", Role::Admin);
    let [wrong, used, old] =
        ["adam", "ada", "ada"].map(|key| unlock(&mut stranger, "ada", &ApproverKey::of(key)));
    assert_eq!(stranger.refused(wrong), CKR_SIGNATURE_INVALID);
    stranger.done(used);
    team.login("ada");
    lock_out(&team.hsm, "ada", Role::Admin);
    stranger.assert_refused(&old, "used already");
    let late = unlock(&mut stranger, "ada", &ApproverKey::of("ada"));
    pass_ms(HOUR_MS);
    stranger.assert_refused(&late, "older than ten minutes");
}

#[test]
fn kit_unlocks_once_an_hour_under_the_join_policy_quorum() {
    let team = QuorumFixture::new();
    team.login("admin").done(Operation::SetJoinPolicy(SetJoinPolicy {
        policy: JoinPolicy::Quorum.into(),
        approvals: 2,
    }));
    let by_kit = || {
        lock_out(&team.hsm, "ada", Role::Admin);
        let ada = team.hsm.memory.user("ada");
        system(&team, Command::UnlockAdmin { user: ada.id, epoch: ada.epoch })
    };
    by_kit().unwrap();
    assert!(by_kit().unwrap_err().contains("wait 60 minutes"));
    pass_ms(HOUR_MS);
    by_kit().unwrap();
    let ada = team.hsm.memory.user("ada");
    let reset =
        Command::ResetAdminPassword { user: ada.id, verifier: ada.verifier.clone().unwrap() };
    assert!(system(&team, reset).unwrap_err().contains("cannot reset a password"));
}

#[test]
fn kit_and_password_replace_a_lost_key() {
    let team = QuorumFixture::enforcing();
    assert_eq!(
        team.hsm.engine.prove_admin_for_owner("ada", b"wrong password").unwrap_err().ckr,
        CKR_PIN_INCORRECT
    );
    assert_eq!(team.hsm.memory.user("ada").failures, 1);
    let (user, epoch) = (
        team.hsm.memory.user("ada").id,
        team.hsm.engine.prove_admin_for_owner("ada", PASSWORD).unwrap(),
    );
    let replace = |key| {
        system(
            &team,
            RequestCommand::ReplaceKey(AdminKey {
                user,
                epoch,
                public_key: ApproverKey::of(key).public_key(),
            })
            .into(),
        )
    };
    assert!(replace("adam").unwrap_err().contains("one key is one vote"));
    replace("new").unwrap();
    assert!(replace("newer").is_err(), "it works once");
    let ada = team.hsm.memory.user("ada");
    assert_eq!(
        (Vec::from_iter(ada.signing_keys()), ada.failures, ada.kit_key_ms),
        (vec![&*ApproverKey::of("new").public_key()], 0, now_ms())
    );
}

#[test]
fn denial_of_a_removal_needs_a_signature() {
    let team = QuorumFixture::enforcing();
    let (mut admin, mut ada) = (team.login("admin"), team.login("ada"));
    let id = admin.file(&delete_user("adam"));
    let statement = admin.request_info(id).statement;
    ada.assert_refused(&denial(id, &statement, None), "--sign-with");
    ada.assert_refused(&denial(id, &statement, Some(&ApproverKey::of("adam"))), "your own vote");
    ada.done(denial(id, &statement, Some(&ApproverKey::of("ada"))));
    assert_eq!(admin.request_info(id).denied_by, "ada");
}

#[test]
fn pruning_needs_the_cluster_quorum() {
    QuorumFixture::with_admin_quorums().login("admin").done(prune());
    let team = QuorumFixture::enforcing();
    assert!(team.login("admin").call(prune()).unwrap_err().message.contains("--request"));
    team.run("admin", &prune());
    assert!(team.stored_requests().is_empty());
}

#[test]
fn transferred_version_shows_its_former_owner() {
    let team = QuorumFixture::new();
    let (key, mut bob) = (team.key(shared(1, 1)), team.login("bob"));
    team.login("alice").call(transfer(key, "bob")).unwrap();
    let newest = bob.object(Operation::RotateKey(RotateKey { handle: key }));
    let origins =
        [key, newest].map(|handle| match bob.call(Operation::KeyInfo(KeyInfo { handle })) {
            Ok(Some(Outcome::KeyInfo(info))) => {
                info.rules.map(|it| (it.transferred_from, it.transferred_ms)).unwrap()
            }
            other => panic!("{other:?}"),
        });
    assert_eq!(origins, [("alice".to_owned(), now_ms()), (String::new(), 0)]);
}
