//! The older tools against an HSM in memory, for cases that are hard to cause in a real cluster.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::io::Write;
use std::rc::Rc;

use strongroom_wire::message::ClusterPhase;
use zeroize::Zeroizing;

use super::fake::{Fake, Typed};
use crate::cmu::CloudHsmMgmtUtil;
use crate::commands::PasswordPrompt;
use crate::error::Error;
use crate::grammar::Password;
use crate::kmu::KeyMgmtUtil;
use crate::legacy::InputSource;
use crate::legacy::nodes::{self, HsmNode};

/// Lines, and the passwords between them.
struct Script {
    lines: VecDeque<&'static str>,
    passwords: Typed,
}

impl PasswordPrompt for Script {
    fn password(&mut self, prompt: &str) -> Result<Password, Error> {
        self.passwords.password(prompt)
    }

    fn line(&mut self, prompt: &str) -> Result<String, Error> {
        self.passwords.line(prompt)
    }
}

impl InputSource for Script {
    fn next_line(&mut self, _: &str) -> Result<Option<Zeroizing<String>>, Error> {
        Ok(self.lines.pop_front().map(|line| Zeroizing::new(line.to_owned())))
    }

    fn answer(
        &mut self,
        question: &str,
        out: &mut dyn Write,
    ) -> Result<Option<Zeroizing<String>>, Error> {
        write!(out, "{question}")?;
        self.next_line(question)
    }
}

#[derive(Clone, Default)]
struct Paper(Rc<RefCell<Vec<u8>>>);

impl Write for Paper {
    fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
        self.0.borrow_mut().write(bytes)
    }

    fn flush(&mut self) -> std::io::Result<()> {
        Ok(())
    }
}

fn script(lines: &[&'static str], passwords: &[&'static str]) -> Box<dyn InputSource> {
    Box::new(Script {
        lines: lines.iter().copied().collect(),
        passwords: Typed(passwords.to_vec()),
    })
}

fn node(number: u8, connected: bool) -> HsmNode {
    HsmNode {
        address: format!("10.0.{number}.10"),
        port: 2223,
        hsm_id: "hsm-abc".into(),
        connected,
    }
}

fn cmu(fake: &Fake, lines: &[&'static str], passwords: &[&'static str]) -> (String, bool) {
    let paper = Paper::default();
    let nodes = vec![node(1, true), node(2, false)];
    let input = script(lines, passwords);
    let mut cmu =
        CloudHsmMgmtUtil::new(fake.session(), None, nodes, input, Box::new(paper.clone()))
            .ok()
            .unwrap();
    let good = cmu.run().unwrap();
    let text = String::from_utf8(paper.0.take()).unwrap();
    (text, good)
}

/// CloudHSM User Guide (2023), "Activate the cluster".
#[test]
fn a_fresh_cluster_is_activated_as_the_guide_says() {
    let fake = Fake::new();
    fake.0.borrow_mut().phase = ClusterPhase::Initialized;
    let (text, good) = cmu(
        &fake,
        &["loginHSM PRECO admin password", "changePswd PRECO admin NewPassword1", "y", "quit"],
        &[],
    );
    assert!(good, "{text}");
    for part in [
        "loginHSM success on server 0(10.0.1.10)\n",
        "Do you want to continue(y/n)?",
        "Changing password for admin(PRECO) on 1 nodes\n",
        "changePswd success on server 0(10.0.1.10)\n",
    ] {
        assert!(text.contains(part), "{part}: {text}");
    }
    assert_eq!(fake.0.borrow().passwords, [b"NewPassword1"]);

    // Another password than the guide's, another name, or no login: nothing is set.
    for lines in [
        &["loginHSM PRECO admin guess", "changePswd PRECO admin NewPassword1", "y"][..],
        &["loginHSM PRECO root password", "changePswd PRECO root NewPassword1", "y"],
        &["changePswd PRECO admin NewPassword1", "y"],
    ] {
        let (text, good) = cmu(&fake, lines, &[]);
        assert!(!good, "{text}");
    }
    assert_eq!(fake.0.borrow().passwords.len(), 1);
}

#[test]
fn a_server_that_does_not_answer_is_said_and_left_out() {
    let (text, good) = cmu(&Fake::new(), &["listUsers", "info server 1", "server 1"], &[]);
    assert!(!good);
    assert!(text.contains("Connected to server '10.0.1.10': hostname '10.0.1.10', port 2223.\n"));
    assert!(
        text.contains("Not connected to server '10.0.2.10': hostname '10.0.2.10', port 2223.\n")
    );
    assert!(text.contains("Users on server 0(10.0.1.10):\n"));
    assert!(!text.contains("Users on server 1"), "{text}");
    assert!(text.contains("\tDisconnected\t"), "{text}");
    assert!(text.contains("Server 1 is not connected\n"), "{text}");
}

#[test]
fn a_new_password_that_is_typed_must_be_typed_twice_alike() {
    let fake = Fake::new();
    let create = &["createUser CU bob -hpswd", "y"];
    let (text, good) = cmu(&fake, create, &["password1", "password2"]);
    assert!(!good && text.contains("The passwords differ"), "{text}");
    let (text, good) = cmu(&fake, create, &["password1", "password1"]);
    assert!(good && !text.contains("password1"), "{text}");
    assert_eq!(fake.0.borrow().passwords, [b"password1"]);
}

#[test]
fn whoever_says_no_changes_nothing() {
    let fake = Fake::new();
    let lines = &["createUser CU bob password1", "perhaps", "n", "deleteUser CU cu1"];
    let (text, _) = cmu(&fake, lines, &[]);
    assert_eq!(text.matches("Do you want to continue(y/n)?").count(), 3, "{text}");
    assert!(fake.0.borrow().passwords.is_empty());
    assert!(fake.0.borrow().users.iter().any(|(name, _)| name == "cu1"));
}

#[test]
fn a_single_command_of_the_key_tool_runs_after_its_login() {
    let fake = Fake::new();
    let paper = Paper::default();
    let nodes = vec![node(1, true), node(2, false)];
    let input = script(&[], &["typed-password"]);
    let mut kmu = KeyMgmtUtil::new(fake.session(), None, nodes, input, Box::new(paper.clone()));
    let args = "loginHSM -u CU -s cu1 genSymKey -t 31 -s 32 -l a -min_srv 1".split(' ');
    assert!(kmu.single(&args.collect::<Vec<_>>()).ok().unwrap());
    let text = String::from_utf8(paper.0.take()).unwrap();
    assert!(text.contains("\tSymmetric Key Created.  Key Handle: 1\n"), "{text}");
    assert!(text.contains("\tNode id 0 and err state 0x00000000 : HSM Return: SUCCESS\n"));
    assert!(!text.contains("Node id 1"), "a node that is away is not said to have it: {text}");
    assert_eq!(fake.0.borrow().passwords, [b"typed-password"]);
}

#[test]
fn a_witness_is_no_server_and_a_local_hsm_is_one() {
    let fake = Fake::new();
    let found = nodes::of(&mut fake.session(), &|_| true).ok().unwrap();
    assert_eq!(found.len(), 1);
    assert!(found[0].connected);
    fake.0.borrow_mut().cluster.members = [false, false, true]
        .map(|witness| strongroom_wire::message::MemberInfo { witness, ..Default::default() })
        .to_vec();
    let found = nodes::of(&mut fake.session(), &|_| false).ok().unwrap();
    assert_eq!(found.len(), 2);
}
