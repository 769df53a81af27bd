//! The commands that `status` prints for unfinished ones, after a later command has removed their new server.

use strongroom_wire::admin::HsmState;

use super::*;

fn parse(text: &str) -> Command {
    let (text, force) = text.strip_suffix(" --force").map_or((text, false), |it| (it, true));
    match text.split_once(' ').unwrap() {
        ("add", names) => Command::Add(locations(names)),
        ("leave", hsm) => Command::Leave { hsm: hsm.to_owned(), force },
        ("replace", names) => {
            let (old, new) = names.split_once(' ').unwrap();
            Command::Replace { old: old.to_owned(), new: locations(new).pop(), force }
        }
        _ => panic!("unknown command {text}"),
    }
}

impl Model {
    fn copy(&self) -> Self {
        Self { state: self.state.clone(), ..Self::empty() }
    }

    fn printed_commands(&self) -> Vec<String> {
        let members = &self.state.leader().unwrap().status.members;
        let records = self.state.unfinished().iter().filter(|it| !it.is_complete(members));
        records.map(|it| it.text.clone()).collect()
    }

    /// A cluster in which `d` has joined, and the replacement of `a` has stopped there.
    fn half_replaced() -> Self {
        let mut model = Self {
            failing: |it| matches!(it, Step::WriteClientConfig { .. }),
            ..Self::cluster("a b c")
        };
        assert_eq!(model.run(replace("a", "d")), Some(RefusalReason::StepFailed));
        let mut model = model.copy();
        assert_eq!(model.run(Command::Reconcile), None);
        assert_eq!(model.members(), "a b c d");
        assert_eq!(model.printed_commands(), ["replace hsm-a d"]);
        model
    }
}

#[test]
fn replacement_ends_when_its_new_server_is_replaced() {
    for (new, members) in [("d", "a b c d"), ("e", "a b c e")] {
        let mut model = Model::half_replaced();
        model.report("d").status.set_state(HsmState::Waiting);
        assert_eq!(model.run(replace("d", new)), None);
        assert_eq!((model.members().as_str(), model.state.unfinished()), (members, &[][..]));
    }
}

#[test]
fn printed_commands_work_after_the_new_servers_removal_is_killed_at_any_step() {
    let half_replaced = Model::half_replaced();
    let removals = [
        ("leave d", "a b c"),
        ("leave d --force", "a b c"),
        ("replace d d --force", "a b c d"),
        ("replace d e", "a b c e"),
    ];
    for (removal, members) in removals {
        for steps in 1.. {
            let mut model = half_replaced.copy();
            let has_ended = model.run_for(parse(removal), steps).is_some();
            let has_begun = model.position(|it| matches!(it, Step::RecordUnfinished(_))).is_some();
            let case = format!("{removal} for {steps} steps");
            for text in model.printed_commands() {
                assert_eq!(model.run(parse(&text)), None, "{case}: {text}");
            }
            assert_eq!(model.members(), if has_begun { members } else { "b c d" }, "{case}");
            assert!(model.printed_commands().is_empty(), "{case}");
            if has_ended {
                break;
            }
        }
    }
}

#[test]
fn add_goes_on_without_a_server_that_has_left() {
    let mut model = Model { failing: is_admission, ..Model::cluster("a b c") };
    assert_eq!(model.run(parse("add d e")), Some(RefusalReason::StepFailed));
    assert_eq!(model.run(parse("leave d --force")), None);
    assert_eq!(model.printed_commands(), ["add e"]);
}

#[test]
fn distrusted_server_leaves_after_its_replacement_is_given_up() {
    for (is_other_directory, has_left) in [(false, false), (true, false), (true, true)] {
        let mut model = Model::cluster("a b c");
        if has_left {
            assert_eq!((model.run(parse("add d")), model.run(leave("d"))), (None, None));
        }
        let before = model.state.directory.clone();
        model.failing = is_removal;
        assert_eq!(model.run(parse("replace a d --force")), Some(RefusalReason::StepFailed));
        if is_other_directory {
            model.state.directory = before;
        }
        model.run(parse("leave d --force"));
        model.failing = |_| false;
        assert_eq!(model.printed_commands(), ["leave hsm-a --force"]);
        assert_eq!(model.run(leave("a")), None);
        assert!(model.position(|it| matches!(it, Step::SignKey { .. })).is_some());
    }
}

#[test]
fn force_is_recorded_after_the_new_server_has_joined() {
    let mut model = Model { failing: is_removal, ..Model::half_replaced() };
    assert_eq!(model.run(parse("replace a d --force")), Some(RefusalReason::StepFailed));
    assert_eq!(model.printed_commands(), ["replace hsm-a d --force"]);
}

#[test]
fn replacement_ends_when_its_new_server_replaces_another() {
    let mut model = Model { steps_left: 1000, ..Model::half_replaced() };
    // Without the kit, `leave` changes no record.
    run(&mut model, &leave("d").into()).unwrap();
    assert_eq!(model.printed_commands(), ["replace hsm-a d"]);
    assert_eq!(model.run(replace("b", "d")), None);
    assert_eq!((model.members().as_str(), model.state.unfinished()), ("a c d", &[][..]));
}

#[test]
fn member_does_not_become_the_successor_of_a_marked_server() {
    let mut model = Model { failing: is_removal, ..Model::cluster("a b c") };
    assert_eq!(model.run(parse("replace a d --force")), Some(RefusalReason::StepFailed));
    assert_eq!(model.run(replace("a", "b")), Some(RefusalReason::ServerInUse));
    assert_eq!(model.printed_commands(), ["replace hsm-a d --force"]);
}

#[test]
fn successor_is_known_under_another_name() {
    let mut model = Model::half_replaced();
    for name in ["a", "b", "c", "d"] {
        let record = &mut model.report(name).status.ownership.as_mut().unwrap().unfinished[0];
        "former".clone_into(&mut record.joining[0].name);
    }
    // Only the first directory knows which server a new one replaces.
    model.state.directory.description.hsms[3].server.as_mut().unwrap().replaces = None;
    assert_eq!((model.run(replace("a", "d")), model.members().as_str()), (None, "b c d"));
}

#[test]
fn ended_replacement_of_0_5_0_is_not_printed() {
    let mut model = Model::half_replaced();
    for name in ["a", "b", "c", "d"] {
        model.report(name).status.ownership.as_mut().unwrap().unfinished[0].joining.clear();
    }
    assert!(model.printed_commands().is_empty());
    assert_eq!((model.run(Command::Reconcile), model.state.unfinished()), (None, &[][..]));
}
