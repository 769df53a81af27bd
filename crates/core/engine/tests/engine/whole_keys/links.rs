//! Which public halves and certificates a key gets.

use cryptoki_sys::*;
use strongroom_crypto::{Curve, Key};
use strongroom_vault::whole_key::KeyCommand;
use strongroom_vault::{Command, Handle, LEVEL};
use strongroom_wire::message::{DeleteKey, ListDeletedKeys, ListKeys, Operation, Outcome};

use super::support::*;
use crate::replicate::{extracted, key};
use crate::support::*;

/// Two imported keys whose check values are equal.
const COLLIDING: [u32; 2] = [1740, 2092];

fn parts(hsm: &Hsm, handle: u64) -> Vec<u64> {
    let state = hsm.memory.shared.read();
    state.key_parts(state.key_of(Handle(handle))).iter().map(|it| it.handle.0).collect()
}

fn ambiguous(hsm: &Hsm) -> Vec<u64> {
    hsm.memory.shared.read().ambiguous_parts().map(|it| it.handle.0).collect()
}

fn import_pair(client: &mut Client, material: u32, label: &str) -> [u64; 2] {
    [CKO_PRIVATE_KEY, CKO_PUBLIC_KEY].map(|class| import(client, class, material, label))
}

#[test]
fn copies_of_a_pair_rotate_apart_at_every_level() {
    for level in [4, LEVEL] {
        let hsm = cluster(level);
        let alice = &mut hsm.alice();
        let ([_, mail], [web, _]) = (import_pair(alice, 1, "mail"), import_pair(alice, 1, "web"));
        let (public, private) = rotate(alice, web);
        assert_eq!(find_named(alice, CKO_PUBLIC_KEY, "mail"), [mail]);
        assert_eq!(find_named(alice, CKO_PUBLIC_KEY, "web"), [public.unwrap()]);
        assert_eq!(public_key(alice, private), public_key(alice, public.unwrap()));
    }
}

#[test]
fn equal_check_values_do_not_join_keys() {
    let check_value =
        |number| Key::from_ec_private(Curve::P256, &scalar(number)).unwrap().check_value();
    assert_eq!(check_value(COLLIDING[0]), check_value(COLLIDING[1]));
    for level in [4, LEVEL] {
        let hsm = cluster(level);
        let alice = &mut hsm.alice();
        let private = import(alice, CKO_PRIVATE_KEY, COLLIDING[0], "own");
        let [own, stranger] =
            COLLIDING.map(|material| import(alice, CKO_PUBLIC_KEY, material, "public"));
        let backup = hsm.memory.restarted();
        [private, own, stranger].into_iter().for_each(|it| alice.done(destroy(it)));
        let Ok(Some(Outcome::DeletedKeys(deleted))) =
            alice.call(Operation::ListDeletedKeys(ListDeletedKeys::default()))
        else {
            panic!("no list");
        };
        assert_eq!(
            Vec::from_iter(deleted.keys.iter().map(|it| it.key)),
            [private, private, stranger]
        );
        if level == LEVEL {
            purge(&hsm, &[private, own, stranger]);
            rescue(&hsm, &backup, private);
            assert_eq!(find_all(alice), [private, own]);
        }
    }
}

#[test]
fn ambiguous_half_is_left_alone_until_it_is_renamed() {
    let hsm = cluster(LEVEL);
    let alice = &mut hsm.alice();
    let [mail, web] = ["mail", "web"].map(|label| import(alice, CKO_PRIVATE_KEY, 1, label));
    let public = import(alice, CKO_PUBLIC_KEY, 1, "public");
    assert_eq!(ambiguous(&hsm), [public]);
    assert_eq!(rotate(alice, mail).0, None);
    alice.set(public, template(&[(CKA_LABEL, b"web")])).unwrap();
    assert_eq!((ambiguous(&hsm), parts(&hsm, web)), (vec![], vec![web, public]));
}

#[test]
fn copied_half_rotates_and_moves_with_its_key() {
    let hsm = cluster(LEVEL);
    let alice = &mut hsm.alice();
    let (public, private) = generate_named(alice, "public", "private");
    alice.object(copy(public, &[(CKA_LABEL, b"copy")]));
    let (_, private) = rotate(alice, private);
    let [copied] = find_named(alice, CKO_PUBLIC_KEY, "copy")[..] else { panic!("not one copy") };
    assert_eq!(public_key(alice, copied), public_key(alice, private));
    let refused = alice.call(transfer(copied, "bob")).unwrap_err();
    assert!(refused.message.contains(&format!("{private:#018x}")), "{refused:?}");
    let Ok(Some(Outcome::Found(moved))) = alice.call(transfer(private, "bob")) else {
        panic!("not moved")
    };
    assert_eq!(moved.handles.len(), 6);
}

#[test]
fn replacement_of_a_private_key_gets_its_half() {
    for (hsm, is_copied_first) in [
        (cluster(LEVEL), true),
        (cluster(LEVEL), false),
        (Hsm::raised(), true),
        (Hsm::raised(), false),
    ] {
        let alice = &mut hsm.alice();
        let (old, public) = (
            import(alice, CKO_PRIVATE_KEY, 1, "tls"),
            import(alice, CKO_PUBLIC_KEY, 1, "tls-public"),
        );
        let copied = is_copied_first.then(|| alice.object(copy(old, &[])));
        alice.done(destroy(old));
        let new = copied.unwrap_or_else(|| import(alice, CKO_PRIVATE_KEY, 1, "tls"));
        assert_eq!(parts(&hsm, new), [public, new]);
    }
}

#[test]
fn older_objects_are_linked_in_bounded_entries_across_restarts() {
    let hsm = cluster(4);
    let alice = &mut hsm.alice();
    let pairs = Vec::from_iter(
        (0..300).map(|number| generate_named(alice, "public", &format!("key{number}"))),
    );
    let (mail, web) = (import_pair(alice, 1, "mail"), import_pair(alice, 1, "web"));
    let (unclear, certificate) =
        (import(alice, CKO_PUBLIC_KEY, 1, "unclear"), certify(alice, web[0], "web"));
    let (new_public, new_private) = rotate(alice, web[0]);
    alice.done(destroy(mail[1]));
    let before = hsm.memory.restarted();
    hsm.memory.system(Command::RaiseLevel { level: LEVEL });
    // Nothing is decided while a better match may be unknown.
    hsm.memory.system(KeyCommand::Link { public_keys: Vec::new() }.into());
    let late = import(alice, CKO_PUBLIC_KEY, 1, "mail");
    assert_eq!(parts(&hsm, late), [late]);

    let hsm = hsm.restart();
    let entries = hsm.memory.log.lock().unwrap().len();
    hsm.engine.housekeeping();
    assert!(!hsm.memory.shared.read().is_linking());
    assert!(hsm.memory.log.lock().unwrap()[entries..].iter().all(|entry| entry.len() < 32 * 1024));
    assert!(pairs.iter().all(|&(public, private)| parts(&hsm, private) == [public, private]));
    assert_eq!(parts(&hsm, mail[0]), [mail[0], mail[1], late]);
    assert_eq!(
        parts(&hsm, web[0]),
        [web[0], web[1], certificate, new_private, new_public.unwrap()]
    );
    assert_eq!(ambiguous(&hsm), [unclear]);
    for hsm in [&hsm, &hsm.restart()] {
        assert_eq!(Vec::from_iter(hsm.memory.shared.read().outdated_keys()), [Handle(web[0])]);
    }
    assert!(before.shared.read().objects_after(Handle(0)).all(|it| it.link.is_none()));
}

#[test]
fn halves_that_are_replicated_one_by_one_are_linked() {
    let (source, clone) = (Hsm::raised(), Hsm::raised());
    let (here, there) = (&mut source.alice(), &mut clone.alice());
    let (public, private) = generate_named(here, "public", "private");
    let arrived = [public, private].map(|it| {
        let parcel = extracted(here, there, key(it)).unwrap();
        there.object(parcel)
    });
    assert_eq!(parts(&clone, arrived[1]), arrived);
}

#[test]
fn certificate_names_its_key_and_is_deleted_with_it() {
    let hsm = cluster(LEVEL);
    let alice = &mut hsm.alice();
    let (public, private) = generate_named(alice, "", "");
    let (certificate, other) = (certify(alice, private, "signer"), generate_named(alice, "", "").1);
    let named = ListKeys { text: "SIGNER".into(), ..ListKeys::default() };
    assert_eq!(listed(&hsm, named), [public, private]);
    let (_, newest) = rotate(alice, private);
    assert_eq!(listed(&hsm, ListKeys { whole_keys: true, ..ListKeys::default() }), [other, newest]);

    let delete = |handle| Operation::DeleteKey(DeleteKey { handle });
    assert_eq!(alice.refused(delete(private)), CKR_ARGUMENTS_BAD);
    assert_eq!(hsm.bob().refused(delete(newest)), CKR_OBJECT_HANDLE_INVALID);
    alice.done(delete(newest));
    assert_eq!(find_all(alice), [other - 1, other]);
    alice.done(undelete(&parts(&hsm, newest)));
    assert_eq!(find_named(alice, CKO_CERTIFICATE, "signer"), [certificate]);

    alice.set(public, template(&[(CKA_DESTROYABLE, FALSE)])).unwrap();
    assert_eq!(alice.refused(delete(newest)), CKR_ACTION_PROHIBITED);
    assert_eq!(find_all(alice).len(), 7);
}

#[test]
fn certificate_with_the_name_of_the_key_is_outdated_until_replaced() {
    let hsm = cluster(LEVEL);
    let alice = &mut hsm.alice();
    let first = generate_named(alice, "public", "web").1;
    certify(alice, first, "web");
    let newest = rotate(alice, first).1;
    for (label, outdated) in [("another name", 1), ("web", 0)] {
        certify(alice, newest, label);
        assert_eq!(hsm.memory.shared.read().outdated_keys().count(), outdated, "{label}");
    }
}

#[test]
fn unreadable_object_holds_up_linking_only_for_a_time() {
    let hsm = cluster(4);
    generate_named(&mut hsm.alice(), "damaged", "damaged");
    hsm.damage_blobs();
    let private = generate_named(&mut hsm.alice(), "public", "private").1;
    hsm.memory.system(Command::RaiseLevel { level: LEVEL });
    hsm.engine.housekeeping();
    assert!(hsm.alice().call(rotation(private)).unwrap_err().message.contains("cannot link"));
    pass_ms(HOUR_MS);
    hsm.engine.housekeeping();
    assert!(rotate(&mut hsm.alice(), private).0.is_some());
}
