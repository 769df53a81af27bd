//! The commands by value. The servers are an [`Observation`] that each step changes as a dry run predicts.

use std::time::Duration;

use strongroom_description::{ClusterDescription, ServerLocation};

use crate::dry_run::predict;
use crate::*;

mod unfinished;

/// Servers, and a command that is killed after so many steps.
struct Model {
    state: Observation,
    steps: Vec<Step>,
    steps_left: usize,
    failing: fn(&Step) -> bool,
    waited: Duration,
    /// The options of the next commands.
    appliances: Option<ApplianceRequest>,
}

impl Executor for Model {
    type Error = &'static str;

    fn observe(&mut self, _: &[ServerLocation]) -> Result<Observation, Self::Error> {
        if self.steps_left == 0 { Err("killed") } else { Ok(self.state.clone()) }
    }

    fn execute(&mut self, step: &Step, _: &Observation) -> Result<StepEffect, Self::Error> {
        self.steps_left = self.steps_left.checked_sub(1).ok_or("killed")?;
        self.steps.push(step.clone());
        if (self.failing)(step) { Err("failed") } else { Ok(predict(&mut self.state, step)) }
    }

    fn kind_of(_: &Self::Error) -> FailureKind {
        FailureKind::Other
    }

    fn pause(&mut self) {
        self.waited += Duration::from_secs(60);
    }

    fn elapsed(&self) -> Duration {
        self.waited
    }
}

fn locations(names: &str) -> Vec<ServerLocation> {
    names.split(' ').map(|it| it.parse().unwrap()).collect()
}

fn setup(names: &str) -> SetupRequest {
    SetupRequest { servers: locations(names), has_new_kit: true, ..SetupRequest::default() }
}

fn replace(old: &str, new: &str) -> Command {
    Command::Replace { old: old.to_owned(), new: locations(new).pop(), force: false }
}

fn leave(name: &str) -> Command {
    Command::Leave { hsm: name.to_owned(), force: false }
}

fn is_admission(step: &Step) -> bool {
    matches!(step.request(), Some(ClusterRequest::Admit { .. }))
}

fn is_removal(step: &Step) -> bool {
    matches!(step.request(), Some(ClusterRequest::Remove { .. }))
}

fn rotate() -> Command {
    Command::RotateKit { file: "kit".to_owned(), is_saved: false }
}

impl Model {
    /// Five empty servers, `a` to `e`.
    fn empty() -> Self {
        let server = |(location, host): (ServerLocation, u8)| ObservedServer {
            state: ServerState::Empty {
                is_appliance: false,
                address: [10, 0, 0, host].into(),
                new_hsm_id: format!("hsm-{location}"),
            },
            location,
        };
        let state = Observation {
            directory: DirectoryState {
                description: ClusterDescription::new("cluster-test", false),
                ..DirectoryState::default()
            },
            servers: locations("a b c d e").into_iter().zip(1..).map(server).collect(),
            ..Observation::default()
        };
        Self {
            state,
            steps: Vec::new(),
            steps_left: 0,
            failing: |_| false,
            waited: Duration::ZERO,
            appliances: None,
        }
    }

    fn cluster(names: &str) -> Self {
        let mut model = Self::empty();
        assert_eq!(model.run(Command::Init(setup(names))), None);
        model
    }

    /// Returns whether it has ended before it was killed, and with which refusal.
    fn run_for(&mut self, command: Command, steps: usize) -> Option<Option<RefusalReason>> {
        (self.steps, self.steps_left) = (Vec::new(), steps);
        match run(
            self,
            &Request {
                command,
                has_kit: true,
                appliances: self.appliances.clone(),
                has_settings: false,
            },
        ) {
            Ok(()) => Some(None),
            Err(CommandError::Refused(refusal, _)) if self.steps_left > 0 => {
                Some(Some(refusal.reason))
            }
            Err(_) => None,
        }
    }

    fn run(&mut self, command: Command) -> Option<RefusalReason> {
        self.run_for(command, 1000).expect("it ends")
    }

    fn switch_off(&mut self, name: &str) {
        let server = self.state.servers.iter_mut().find(|it| it.location.name == name).unwrap();
        server.state = ServerState::Unreachable(UnavailableReason("off".to_owned()));
    }

    fn report(&mut self, name: &str) -> &mut HsmReport {
        let server = self.state.servers.iter_mut().find(|it| it.location.name == name).unwrap();
        let ServerState::Claimed(server) = &mut server.state else {
            panic!("{name} is not claimed")
        };
        server.hsm.as_mut().unwrap()
    }

    fn members(&self) -> String {
        let members = &self.state.leader().unwrap().status.members;
        Vec::from_iter(members.iter().map(|it| it.name.as_str())).join(" ")
    }

    fn position(&self, is_such: fn(&Step) -> bool) -> Option<usize> {
        self.steps.iter().position(is_such)
    }
}

#[test]
fn healthy_server_leaves_after_its_successor_joins_and_a_lost_one_before() {
    for is_lost in [false, true] {
        let mut model = Model::cluster("a b c");
        if is_lost {
            model.switch_off("c");
        }
        assert_eq!(model.run(replace("c", "d")), None);
        let removal = model.position(is_removal).unwrap();
        assert_eq!(removal < model.position(is_admission).unwrap(), is_lost);
        assert_eq!(model.position(|it| matches!(it, Step::SignKey { .. })).is_some(), is_lost);
        assert_eq!((model.members().as_str(), model.state.unfinished()), ("a b d", &[][..]));
    }
}

#[test]
fn restore_that_is_killed_at_any_step_restores_once() {
    let is_restore = |step: &Step| matches!(step, Step::Setup(SetupStep::Restore(_)));
    for steps in 1.. {
        let mut model = Model::empty();
        let has_ended = model.run_for(Command::Restore(setup("a b c")), steps).is_some();
        let was_restored = model.position(is_restore).is_some();
        assert_eq!(model.run(Command::Restore(setup("a b c"))), None, "after {steps} steps");
        assert_ne!(model.position(is_restore).is_some(), was_restored);
        assert_eq!(model.position(|it| matches!(it, Step::Initialise(_))), None);
        assert_eq!((model.members().as_str(), model.state.unfinished()), ("a b c", &[][..]));
        if has_ended {
            return assert!(steps > 10);
        }
    }
}

#[test]
fn refused_commands_change_nothing() {
    let cases = [
        ("a b c", "", leave("d"), RefusalReason::UnknownServer),
        ("a b c", "", replace("a", "b"), RefusalReason::ServerInUse),
        ("a b c", "", Command::Add(locations("d d")), RefusalReason::InvalidRequest),
        ("a b c", "", Command::FinishRotation, RefusalReason::NoRotation),
        ("a", "", leave("a"), RefusalReason::RemovalRefused),
        ("a b c", "c", leave("c"), RefusalReason::RemovalRefused),
        ("a b c", "c", leave("b"), RefusalReason::RemovalRefused),
        ("a b c", "d", Command::Add(locations("d")), RefusalReason::ServerUnavailable),
        (
            "a b c",
            "c",
            Command::Upgrade { restart: true, raise: false },
            RefusalReason::ServerUnavailable,
        ),
        ("a b c", "c", rotate(), RefusalReason::ServerUnavailable),
    ];
    for (names, off, command, reason) in cases {
        let mut model = Model::cluster(names);
        off.split_terminator(' ').for_each(|name| model.switch_off(name));
        model.state.obeys_former_kit = matches!(command, Command::RotateKit { .. });
        let before = model.state.description().clone();
        assert_eq!(model.run(command.clone()), Some(reason), "{command:?}");
        assert_eq!(
            (model.state.description(), model.members().as_str()),
            (&before, names),
            "{command:?}"
        );
        assert!(model.state.unfinished().is_empty(), "{command:?}");
    }
}

#[test]
fn rotation_commits_only_after_the_list_is_accepted_and_the_kit_is_saved() {
    let obstacles: [fn(&Step) -> bool; 2] = [
        |it| *it == Step::Rotation(RotationStep::ListAccess),
        |it| *it == Step::Rotation(RotationStep::SaveKit),
    ];
    for failing in obstacles {
        let mut model = Model { failing, ..Model::cluster("a b c") };
        model.state.obeys_former_kit = true;
        assert_eq!(model.run(rotate()), Some(RefusalReason::StepFailed));
        assert!(model.state.obeys_former_kit);
        model.failing = |_| false;
        assert_eq!(model.run(rotate()), None);
        assert!(
            !model.state.obeys_former_kit && model.position(|it| *it == Step::BackUp).is_some()
        );
    }
}

#[test]
fn rotation_is_refused_while_a_server_is_yet_to_join() {
    let mut model = Model { failing: is_admission, ..Model::cluster("a b c") };
    assert_eq!(model.run(Command::Add(locations("d"))), Some(RefusalReason::StepFailed));
    model.state.obeys_former_kit = true;
    assert_eq!((model.run(rotate()), model.steps.len()), (Some(RefusalReason::JoinUnfinished), 0));
}

#[test]
fn rebuilt_directory_finishes_a_restore_only_with_its_options() {
    let mut model = Model { failing: is_admission, ..Model::empty() };
    assert_eq!(
        model.run(Command::Restore(SetupRequest { pin: true, ..setup("a b c") })),
        Some(RefusalReason::StepFailed)
    );
    model.failing = |_| false;
    let init = |pin| {
        Command::Init(SetupRequest { pin, is_rebuilt: true, has_new_kit: false, ..setup("a b c") })
    };
    assert_eq!(model.run(init(false)), Some(RefusalReason::InvalidRequest));
    assert_eq!(model.run(init(true)), None);
}

#[test]
fn replacement_that_is_given_up_leaves_no_record() {
    let mut model = Model { failing: is_admission, ..Model::cluster("a b c") };
    assert_eq!(model.run(replace("a", "d")), Some(RefusalReason::StepFailed));
    assert_eq!(model.run(Command::Leave { hsm: "d".to_owned(), force: true }), None);
    assert_eq!((model.members().as_str(), model.state.unfinished()), ("a b c", &[][..]));
}

#[test]
fn server_that_is_back_stays_without_its_successor() {
    for (leaver, members) in [("d", "a b c"), ("b", "a c")] {
        let mut model = Model { failing: is_removal, ..Model::cluster("a b c") };
        let running = model.state.servers[2].state.clone();
        model.switch_off("c");
        assert_eq!(model.run(replace("c", "d")), Some(RefusalReason::StepFailed));
        model.failing = |_| false;
        model.state.servers[2].state = running;
        assert_eq!(model.run(Command::Leave { hsm: leaver.to_owned(), force: true }), None);
        assert_eq!(model.members(), members);
    }
}

#[test]
fn add_ends_a_replacement_that_has_not_marked_the_old_server() {
    let mut model = Model {
        failing: |it| matches!(it, Step::WriteClientConfig { .. }),
        ..Model::cluster("a b c")
    };
    assert_eq!(model.run(replace("a", "d")), Some(RefusalReason::StepFailed));
    assert_eq!((model.members().as_str(), model.state.unfinished().len()), ("a b c d", 1));
    model.failing = |_| false;
    assert_eq!(model.run(Command::Add(locations("d"))), None);
    assert_eq!((model.members().as_str(), model.state.unfinished()), ("a b c d", &[][..]));
}

#[test]
fn wrong_token_leaves_no_record() {
    let mut model =
        Model { failing: |it| matches!(it, Step::VerifyToken { .. }), ..Model::cluster("a b c") };
    assert_eq!(model.run(replace("a", "d")), Some(RefusalReason::StepFailed));
    assert_eq!(model.steps.len(), 1);
}

#[test]
fn suspect_cannot_veto_its_removal() {
    let mut model = Model::cluster("a b c");
    let lie = &mut model.report("c").status;
    (lie.term, lie.leader) = (u64::MAX, "hsm-c".to_owned());
    lie.members.retain(|it| it.name == "c");
    assert_eq!(model.run(Command::Leave { hsm: "c".to_owned(), force: true }), None);
    assert_eq!(model.members(), "a b");
}

#[test]
fn server_that_only_a_record_names_proves_a_token() {
    let mut model = Model::cluster("a b c");
    let before = model.state.directory.clone();
    model.failing = is_admission;
    assert_eq!(model.run(Command::Add(locations("d"))), Some(RefusalReason::StepFailed));
    model.state.directory = before;
    model.failing = |_| false;
    assert_eq!(model.run(Command::Add(locations("d"))), None);
    assert!(matches!(
        model.steps[..2],
        [Step::EraseUnknown { force: false, .. }, Step::VerifyToken { confirms: true, .. }]
    ));
}

#[test]
fn named_servers_update_a_directory_while_a_replacement_is_yet_to_join() {
    let mut model = Model::cluster("a b");
    model.report("b").status.set_state(strongroom_wire::admin::HsmState::Waiting);
    // This copy of the directory is from before hsm-b took over its server.
    "hsm-old".clone_into(&mut model.state.directory.description.hsms[1].hsm_id);
    let (_, outcome) = membership::refresh(&model.state).unwrap();
    assert!(matches!(outcome, membership::RefreshOutcome::Outdated(_)));
    let updated = membership::refresh_from(&model.state, &locations("a b")).unwrap();
    assert_eq!(Vec::from_iter(updated.hsms.iter().map(|it| &it.hsm_id)), ["hsm-a", "hsm-b"]);
}

#[test]
fn lost_majority_keeps_an_earlier_commands_mark() {
    let mut model = Model::cluster("a b c");
    assert_eq!(model.run_for(Command::Leave { hsm: "c".to_owned(), force: true }, 2), None);
    ["a", "b"].into_iter().for_each(|name| model.switch_off(name));
    model.report("c").status.leader.clear();
    assert_eq!(model.run(Command::Add(locations("d"))), Some(RefusalReason::NoLeader));
    assert_eq!(model.state.description().staying().len(), 2);
}

#[test]
fn forced_removal_fails_if_the_newer_key_may_be_from_an_earlier_removal() {
    let forced = |name: &str| Command::Leave { hsm: name.to_owned(), force: true };
    let mut model = Model { failing: is_removal, ..Model::cluster("a b c d") };
    let unmarked = model.state.directory.description.clone();
    model.steps_left = 1000;
    // Without the kit, as below level 4, the cluster has no record of the command.
    run(&mut model, &forced("c").into()).unwrap_err();
    model.failing = |_| false;
    let marked = std::mem::replace(&mut model.state.directory.description, unmarked);
    assert_eq!((model.run(forced("d")), model.run(leave("c"))), (None, None));

    model.state.directory.description = marked;
    assert_eq!(model.run(forced("c")), Some(RefusalReason::InvalidRequest));
}

#[test]
fn clean_removal_archives_before_and_after_the_clients_have_gone() {
    let mut model = Model::cluster("a b c");
    assert_eq!(model.run(leave("c")), None);
    let order = [
        model.position(|it| matches!(it, Step::ArchiveAudit { is_final: false, .. })),
        model.position(|it| matches!(it, Step::Member(MemberStep::PrepareLeave(_)))),
        model.position(|it| matches!(it, Step::ArchiveAudit { is_final: true, .. })),
        model.position(is_removal),
        model.position(|it| matches!(it, Step::Member(MemberStep::Erase(_)))),
    ];
    assert!(order[0].is_some() && order.is_sorted(), "{order:?}");
}

#[test]
fn failed_archive_stops_only_a_clean_removal() {
    let mut model = Model::cluster("a b c");
    model.failing = |it| matches!(it, Step::ArchiveAudit { .. });
    assert_eq!(
        (model.run(leave("c")), model.members().as_str()),
        (Some(RefusalReason::RemovalRefused), "a b c")
    );
    assert_eq!(model.run(Command::Leave { hsm: "c".to_owned(), force: true }), None);
}

#[test]
fn forced_removal_fails_if_another_directory_has_taken_a_receipt() {
    let forced = || Command::Leave { hsm: "c".to_owned(), force: true };
    let mut model = Model::cluster("a b c");
    let unmarked = model.state.directory.description.clone();
    // Without the kit, as below level 4, the cluster has no record of the command.
    model.failing = is_removal;
    model.steps_left = 1000;
    run(
        &mut model,
        &Request { command: forced(), has_kit: false, appliances: None, has_settings: false },
    )
    .unwrap_err();
    model.failing = |_| false;
    let marked = std::mem::replace(&mut model.state.directory.description, unmarked);
    assert_eq!(model.run(leave("c")), None);

    model.state.directory.description = marked;
    for _ in 0..2 {
        assert_eq!(model.run(forced()), Some(RefusalReason::InvalidRequest));
    }
    assert!(model.state.description().find_hsm("c").is_none());
}

/// A predicted appliance has an empty machine's hash.
fn with_image(image: &str) -> Option<ApplianceRequest> {
    let machines = vec![String::new()];
    Some(ApplianceRequest { image: image.to_owned(), machines })
}

#[test]
fn interrupted_init_of_appliances_never_claims_an_ordinary_server() {
    let mut refusals = 0;
    for steps in 1.. {
        let mut model = Model { appliances: with_image("1"), ..Model::empty() };
        if model.run_for(Command::Init(setup("a b c")), steps).is_some() {
            break;
        }
        if !model.state.directory.is_stored {
            continue;
        }
        model.appliances = None;
        if let Some(reason) = model.run(Command::Init(setup("a b c"))) {
            assert_eq!((reason, model.steps.len()), (RefusalReason::InvalidRequest, 0), "{steps}");
            refusals += 1;
            model.appliances = with_image("1");
            assert_eq!(model.run(Command::Init(setup("a b c"))), None);
        }
        let standing = model.report("a").status.appliance_standing().unwrap();
        assert!(standing.is_appliances_only && !standing.was_on_ordinary_server, "{steps}");
        assert_eq!(standing.verified.len(), 3);
    }
    // One before each claim.
    assert_eq!(refusals, 3);
}

#[test]
fn interrupted_move_to_appliances_is_finished_without_its_options() {
    for steps in 1.. {
        let mut model = Model { appliances: with_image("1"), ..Model::cluster("a") };
        let has_ended = model.run_for(replace("a", "b"), steps).is_some();
        if model.state.has_only_appliances()
            || model.position(|it| it.claimed().is_some()).is_some()
        {
            model.appliances = None;
        }
        assert_eq!(model.run(replace("a", "b")), None, "{steps}");
        let standing = model.report("b").status.appliance_standing().unwrap();
        assert!(standing.is_appliances_only && standing.was_on_ordinary_server, "{steps}");
        model.appliances = None;
        assert_eq!(model.run(Command::Add(locations("c"))), Some(RefusalReason::InvalidRequest));
        if has_ended {
            break;
        }
    }
}

#[test]
fn upgrade_of_the_last_appliance_drops_its_image() {
    let mut model = Model { appliances: with_image("1"), ..Model::empty() };
    assert_eq!(model.run(Command::Init(setup("a b"))), None);
    model.appliances = with_image("2");
    assert_eq!(model.run(replace("a", "a")), Some(RefusalReason::InvalidRequest));
    for (old, new, images) in [("a", "c", "1 2"), ("b", "d", "2")] {
        assert_eq!(model.run(replace(old, new)), None);
        assert_eq!(model.state.appliance_rules().unwrap().images.join(" "), images);
    }
}

#[test]
fn cures_for_appliances_have_their_options() {
    let mut model = Model { appliances: with_image("1"), ..Model::cluster("a") };
    assert_eq!(model.run(Command::Add(locations("b"))), None);
    for (name, is_appliance) in [("a", false), ("b", true)] {
        let mut model = Model { state: model.state.clone(), ..Model::empty() };
        let server = model.state.servers.iter_mut().find(|it| it.location.name == name).unwrap();
        server.state = ServerState::Empty {
            is_appliance: false,
            address: [10, 0, 0, 9].into(),
            new_hsm_id: String::new(),
        };
        model.run(Command::Reconcile);
        let has_cure = |it: &Step| it.to_string().contains(&format!("replace {name} --appliance"));
        assert!(model.steps.iter().any(|it| it.to_string().contains("is lost: run")));
        assert_eq!(model.steps.iter().any(has_cure), is_appliance);
    }
}

#[test]
fn appliances_are_not_required_on_an_unconfirmed_record() {
    let moved = || {
        let mut model = Model { appliances: with_image("1"), ..Model::cluster("a") };
        assert_eq!(model.run(Command::Add(locations("b c"))), None);
        model
    };
    let has_reported = |model: &Model, words: &str| {
        model
            .steps
            .iter()
            .any(|it| matches!(it, Step::Report { message, .. } if message.contains(words)))
    };
    let is_required = |model: &Model| model.state.appliance_rules().unwrap().is_required;

    let mut model = moved();
    for name in ["a", "b", "c"] {
        let status = &mut model.report(name).status;
        let rules = status.ownership.as_mut().unwrap().appliances.as_mut().unwrap();
        let mut forged = rules.members[0].clone();
        "hsm-a".clone_into(&mut forged.hsm_id);
        rules.members.insert(0, forged);
    }
    assert_eq!(model.run(Command::Add(locations("b"))), None);
    assert!(has_reported(&model, "replace hsm-a NEW --force") && !is_required(&model));
    let cure = Command::Replace { old: "hsm-a".to_owned(), new: locations("d").pop(), force: true };
    assert_eq!(model.run(cure), None);
    assert!(is_required(&model));

    let mut model = moved();
    assert_eq!(model.run(Command::Add(locations("d"))), None);
    model.switch_off("d");
    assert_eq!(model.run(leave("a")), None);
    assert!(has_reported(&model, "hsm-d must respond") && !is_required(&model));
}

#[test]
fn repeated_setup_of_appliances_refuses_an_unnamed_ordinary_server() {
    for command in [Command::Init, Command::Restore] {
        let mut model = Model::empty();
        model.failing = |step| step.claimed().is_some_and(|it| it.location.name == "b");
        model.run_for(command(setup("a b")), 1000);
        model.failing = |_| false;
        model.appliances = with_image("1");
        assert_eq!(model.run(command(setup("b"))), Some(RefusalReason::InvalidRequest));
        assert_eq!(model.steps, []);
    }
}

#[test]
fn lost_appliance_of_a_mixed_cluster_is_replaced_only_by_an_appliance() {
    let mut model = Model { appliances: with_image("1"), ..Model::cluster("a b") };
    assert_eq!(model.run(Command::Add(locations("c"))), None);
    model.switch_off("c");
    model.appliances = None;
    assert_eq!(model.run(replace("c", "d")), Some(RefusalReason::InvalidRequest));
    model.appliances = with_image("1");
    assert_eq!(model.run(replace("c", "d")), None);
}

fn appliances(names: &str) -> Model {
    let mut model = Model { appliances: with_image("1"), ..Model::empty() };
    assert_eq!(model.run(Command::Init(setup(names))), None);
    model
}

#[test]
fn new_disk_is_not_advised_while_another_member_is_silent() {
    for (is_silent, advice) in [(false, "from a new disk"), (true, "Keep it running")] {
        let mut model = Model { steps_left: 1000, ..appliances("a b c") };
        if is_silent {
            // The leader has not noticed yet.
            model.switch_off("c");
        }
        let (command, appliances) = (replace("b", "b"), with_image("2"));
        let request = Request { command, has_kit: true, appliances, has_settings: false };
        let Err(CommandError::Refused(refusal, _)) = run(&mut model, &request) else { panic!() };
        assert!(refusal.message.contains(advice), "{}", refusal.message);
    }
}

#[test]
fn settings_of_a_cut_off_appliance_can_be_corrected() {
    for (name, is_allowed) in [("b", true), ("c", false)] {
        let mut model = Model { steps_left: 1000, ..appliances("a b c") };
        model.report("b").status.set_state(strongroom_wire::admin::HsmState::CutOff);
        let command = Command::SetAppliances(vec![name.to_owned()]);
        let request = Request { command, has_kit: true, appliances: None, has_settings: true };
        assert_eq!(run(&mut model, &request).is_ok(), is_allowed, "{name}");
        let restart = model.position(|it| matches!(it, Step::Appliance(ApplianceStep::Restart(_))));
        assert_eq!(restart.is_some(), is_allowed, "{name}");
    }
}

#[test]
fn only_hsm_that_serves_keys_is_not_restarted_for_settings() {
    use strongroom_wire::admin::HsmState::{CatchingUp, CutOff};
    for (other, seconds_left, is_allowed) in
        [(CatchingUp, None, false), (CutOff, Some(0), false), (CutOff, Some(60), true)]
    {
        let mut model = Model { steps_left: 1000, ..appliances("a b") };
        for (name, state, seconds_left) in [("a", other, seconds_left), ("b", CutOff, Some(60))] {
            let status = &mut model.report(name).status;
            status.set_state(state);
            (status.leader, status.serving_seconds_left) = (String::new(), seconds_left);
        }
        let command = Command::SetAppliances(vec!["b".to_owned()]);
        let request = Request { command, has_kit: true, appliances: None, has_settings: true };
        assert_eq!(run(&mut model, &request).is_ok(), is_allowed, "{other:?} {seconds_left:?}");
        let restart = model.position(|it| matches!(it, Step::Appliance(ApplianceStep::Restart(_))));
        assert_eq!(restart.is_some(), is_allowed);
    }
}
