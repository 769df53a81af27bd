//! Tickets of a server's child processes.

use aws_lc_rs::signature::{Ed25519KeyPair, KeyPair as _};
use cryptoki_sys::*;
use strongroom_vault::{Command, Endorsement, Member};
use strongroom_wire::message::{ChildTicket, Operation, Outcome, Ping};

use crate::support::*;

fn at_level(level: u32) -> Hsm {
    let hsm = Hsm::active();
    let member = Member { level, ..crate::cluster::member(1, false) };
    hsm.memory.system(Command::AddMember {
        member,
        endorsement: Endorsement::Provisioner,
        replaces: None,
    });
    hsm
}

fn ask(client: &Client, key: &Ed25519KeyPair) -> Operation {
    let public_key = key.public_key().as_ref().to_vec();
    let endorsement = client.key.sign(&strongroom_wire::child_statement(&client.id, &public_key));
    Operation::ChildTicket(ChildTicket { public_key, endorsement: endorsement.as_ref().to_vec() })
}

pub(crate) fn child_of(parent: &Client, hsm: &Hsm, number: u8) -> Client {
    let (mut child, key) = (parent.another(hsm), Ed25519KeyPair::generate().unwrap());
    child.id = [number; 16];
    child.attach().unwrap();
    let Ok(Some(Outcome::Login(reply))) = child.call(ask(&child, &key)) else {
        panic!("no ticket")
    };
    (child.ticket, child.key) = (reply.ticket, key);
    child.attach().unwrap();
    child
}

#[test]
fn children_come_and_log_out_without_a_change_and_end_with_their_parent() {
    let hsm = at_level(1);
    let mut parent = hsm.alice();
    let (_, key) = parent.pair(p256());
    let mut observer = hsm.client();
    observer.seen_index = u64::MAX;
    let mut index = || observer.send(0, Operation::Ping(Ping {})).log_index;
    let before = index();
    let [mut first, second] = [1, 2].map(|number| child_of(&parent, &hsm, number));
    first.bytes(ecdsa(key));
    first.done(logout());
    assert_eq!(first.refused(aes(&[])), CKR_USER_NOT_LOGGED_IN);
    parent.bytes(ecdsa(key));
    let mut second = second.another(&hsm.beside());
    second.bytes(ecdsa(key));
    assert_eq!(index(), before);

    parent.done(logout());
    assert!(index() > before);
    assert_eq!(second.attach().unwrap_err().status, CKR_USER_NOT_LOGGED_IN);
}

#[test]
fn a_childs_ticket_is_for_its_key_and_client_id_alone() {
    let hsm = at_level(1);
    let parent = hsm.alice();
    let mut child = child_of(&parent, &hsm, 1);
    assert_eq!(child.refused(ask(&child, &parent.key)), CKR_SIGNATURE_INVALID);
    let mut other = child.another(&hsm);
    other.id = [2; 16];
    child.key = parent.key;
    for mut wrong in [other, child] {
        assert_eq!(wrong.attach().unwrap_err().status, CKR_USER_NOT_LOGGED_IN);
    }
}

#[test]
fn there_is_no_childs_ticket_without_a_login_or_before_the_level_is_raised() {
    for (mut client, status) in
        [(at_level(1).client(), CKR_USER_NOT_LOGGED_IN), (at_level(0).alice(), CKR_ARGUMENTS_BAD)]
    {
        assert_eq!(client.refused(ask(&client, &client.key)), status);
    }
}
