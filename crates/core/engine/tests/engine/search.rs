//! C_FindObjects.

use cryptoki_sys::*;
use prost::Message as _;
use strongroom_wire::message::{self, Known, Operation, Outcome};

use crate::support::*;

#[test]
fn pages_hold_every_match_once_token_objects_first() {
    let hsm = Hsm::active();
    let mut alice = hsm.alice();
    let mut made = Vec::new();
    for round in 0..10 {
        let token = if round % 3 == 0 { FALSE } else { TRUE };
        made.push(alice.object(aes(&[(CKA_TOKEN, token), (CKA_LABEL, b"many")])));
        alice.object(aes(&[(CKA_LABEL, b"other")]));
    }
    made.sort_unstable();
    for max in [1, 2, 3, 10, 11, 1000] {
        assert_eq!(alice.find(template(&[(CKA_LABEL, b"many")]), max), made, "pages of {max}");
    }
    assert_eq!(alice.find(template(&[]), 7).len(), 20);
    assert!(alice.find(template(&[(CKA_LABEL, b"none")]), 7).is_empty());
}

#[test]
fn what_only_the_sealed_body_knows_is_searched_too() {
    let hsm = Hsm::active();
    let mut alice = hsm.alice();
    let mut points = Vec::new();
    for _ in 0..5 {
        let public = alice.pair(p256()).0;
        points.push((public, alice.attribute(public, CKA_EC_POINT).unwrap()));
    }
    let class = number(CKO_PUBLIC_KEY);
    for (public, point) in points {
        let found = alice.find(template(&[(CKA_CLASS, &class), (CKA_EC_POINT, &point)]), 2);
        assert_eq!(found, [public]);
    }
    let (session, _) =
        alice.pair(generate_pair(CKM_EC_KEY_PAIR_GEN, &[(CKA_EC_PARAMS, P256)], &[]));
    let point = alice.attribute(session, CKA_EC_POINT).unwrap();
    let found = alice.find(template(&[(CKA_CLASS, &class), (CKA_EC_POINT, &point)]), 2);
    assert_eq!(found, [session]);
}

#[test]
fn every_object_is_found_by_its_unique_id_and_keeps_it() {
    for (_hsm, mut user) in users() {
        let made = [
            user.object(aes(&[])),
            user.object(aes(&[(CKA_TOKEN, FALSE)])),
            user.object(create(&[(CKA_CLASS, &number(CKO_DATA)), (CKA_VALUE, b"data")])),
            user.pair(p256()).0,
        ];
        let ids = made.map(|object| user.attribute(object, CKA_UNIQUE_ID).unwrap());
        for (object, id) in made.iter().zip(&ids) {
            assert!(str::from_utf8(id).is_ok_and(|id| !id.is_empty()));
            let mut found = |id: &[u8]| user.find(template(&[(CKA_UNIQUE_ID, id)]), 3);
            assert_eq!(found(id), [*object]);
            assert!(found(&id[1..]).is_empty() && found(b"").is_empty());
            assert_eq!(
                user.set(*object, template(&[(CKA_UNIQUE_ID, id)])),
                Err(CKR_ATTRIBUTE_READ_ONLY)
            );
        }
        // Beside something that only the sealed body knows.
        let point = user.attribute(made[3], CKA_EC_POINT).unwrap();
        let both = template(&[(CKA_UNIQUE_ID, &ids[3]), (CKA_EC_POINT, &point)]);
        assert_eq!(user.find(both, 3), [made[3]]);
        let given = create(&[(CKA_CLASS, &number(CKO_DATA)), (CKA_UNIQUE_ID, b"mine")]);
        assert_eq!(user.refused(given), CKR_ATTRIBUTE_READ_ONLY);
    }
}

#[test]
fn a_secret_cannot_be_guessed_by_searching_for_it() {
    let hsm = Hsm::active();
    let mut alice = hsm.alice();
    let (class, kind) = (number(CKO_SECRET_KEY), number(CKK_AES));
    let import = |sensitive: &'static [u8]| {
        create(&[
            (CKA_CLASS, &class),
            (CKA_KEY_TYPE, &kind),
            (CKA_VALUE, &[0x42; 16]),
            (CKA_SENSITIVE, sensitive),
        ])
    };
    let open = alice.object(import(FALSE));
    alice.object(import(TRUE));
    assert_eq!(alice.find(template(&[(CKA_VALUE, &[0x42; 16])]), 10), [open]);
    assert!(alice.find(template(&[(CKA_VALUE, &[0x43; 16])]), 10).is_empty());
}

#[test]
fn another_users_objects_are_not_found() {
    let hsm = Hsm::active();
    let (public, private) = hsm.alice().pair(p256());
    let mut bob = hsm.bob();
    let own = bob.object(aes(&[]));
    assert_eq!(bob.find(template(&[]), 10), [public, own]);
    assert!(hsm.admin().find(template(&[]), 10).contains(&private), "admins list keys");
}

/// The attributes that a search returns.
fn readable_attributes(
    client: &mut Client,
    kinds: &[u64],
    max: u32,
) -> Vec<(u64, message::FoundAttributes)> {
    let mut all: Vec<(u64, message::FoundAttributes)> = Vec::new();
    loop {
        let after = all.last().map_or(0, |(handle, _)| *handle);
        let kinds = kinds.to_vec();
        let find = message::FindObjects { after, max, kinds, ..Default::default() };
        let found = client.call(Operation::FindObjects(find));
        let Ok(Some(Outcome::Found(page))) = found else { panic!("{found:?}") };
        assert_eq!(page.handles.len(), page.objects.len());
        assert!(page.encoded_len() < strongroom_wire::limits::DATA_BYTES_MAX);
        all.extend(page.handles.into_iter().zip(page.objects));
        if !page.more {
            return all;
        }
    }
}

#[test]
fn what_a_search_brings_is_what_would_be_read() {
    let hsm = Hsm::active();
    let mut alice = hsm.alice();
    alice.pair(p256());
    alice.object(aes(&[(CKA_TOKEN, FALSE), (CKA_LABEL, b"session")]));
    let (class, kind) = (number(CKO_SECRET_KEY), number(CKK_AES));
    let open = [
        (CKA_CLASS, &class[..]),
        (CKA_KEY_TYPE, &kind),
        (CKA_VALUE, &[0x42; 16]),
        (CKA_SENSITIVE, FALSE),
        (CKA_LABEL, &[b'x'; 1024]),
        (CKA_ID, b""),
    ];
    alice.object(create(&open));
    let kinds = [
        CKA_CLASS,
        CKA_LABEL,
        CKA_ID,
        CKA_TOKEN,
        CKA_SIGN,
        CKA_VALUE_LEN,
        CKA_MODULUS_BITS,
        CKA_CHECK_VALUE,
        CKA_EC_POINT,
        CKA_VALUE,
        0x8765_4321,
    ];
    for max in [1, 3, 100] {
        let found = readable_attributes(&mut alice, &kinds, max);
        assert_eq!(found.len(), 4, "pages of {max}");
        for (handle, attributes) in found {
            for (place, kind) in kinds.into_iter().enumerate() {
                let read = alice.attribute(handle, kind);
                let sealed = [CKA_EC_POINT, CKA_VALUE].contains(&kind);
                match attributes.at(place) {
                    Known::Value(value) => {
                        assert!(!sealed, "{kind:#x} comes out of the sealed body");
                        assert_eq!(read.as_deref(), Ok(value), "{kind:#x}");
                    }
                    Known::Invalid => {
                        assert_eq!(read, Err(CKR_ATTRIBUTE_TYPE_INVALID), "{kind:#x}")
                    }
                    Known::Sensitive => assert_eq!(read, Err(CKR_ATTRIBUTE_SENSITIVE), "{kind:#x}"),
                    Known::Unsaid => assert!(sealed && read.is_ok(), "{kind:#x} is metadata"),
                }
            }
        }
    }
}

#[test]
fn a_page_that_brings_much_is_short_and_the_next_one_goes_on() {
    let hsm = Hsm::active();
    let mut alice = hsm.alice();
    let (label, made) = ([b'y'; 1024], 600);
    for _ in 0..made {
        alice.object(aes(&[(CKA_TOKEN, FALSE), (CKA_LABEL, &label)]));
    }
    let find = message::FindObjects { max: 4096, kinds: vec![CKA_LABEL; 2], ..Default::default() };
    let found = alice.call(Operation::FindObjects(find));
    let Ok(Some(Outcome::Found(page))) = found else { panic!("{found:?}") };
    assert!(page.more && page.handles.len() < made, "{} handles", page.handles.len());
    assert_eq!(readable_attributes(&mut alice, &[CKA_LABEL, CKA_LABEL], 4096).len(), made);
    let kinds = vec![CKA_LABEL; strongroom_wire::limits::FOUND_KINDS_MAX + 1];
    let find = message::FindObjects { max: 1, kinds, ..Default::default() };
    let refused = alice.call(Operation::FindObjects(find)).map_err(|refused| refused.status);
    assert_eq!(refused.err(), Some(CKR_ARGUMENTS_BAD));
}
