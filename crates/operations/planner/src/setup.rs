//! `init` and `restore`: a new cluster, empty or from a backup.

use strongroom_description::{HsmDescription, ServerLocation};
use strongroom_escape as escape;
use strongroom_wire::admin::{HsmState, StatusReply};
use strongroom_wire::cure;
use strongroom_wire::cure::Cure;
use strongroom_wire::message::ClusterPhase;
use strongroom_wire::ownership::{CommandKind, UnfinishedCommand};

use crate::enrolment::{EnrolmentRequest, check_locations};
use crate::members::has_joined;
use crate::membership::describe;
use crate::planner::{MapRefusal as _, Need, Planner};
use crate::refusal::refuse;
use crate::{
    ClaimedServer, Observation, ServerState, SetupRequest, SetupStep, Step, Target, mismatches,
    records,
};

/// Whether `init` has claimed these servers, and has stopped before their cluster had an owner. They have no keys then.
/// As for a rebuild, most of them must say so: a removed server keeps its certificate.
pub fn is_unfounded(state: &Observation, servers: &[ServerLocation]) -> bool {
    let mut states = servers.iter().filter_map(|it| state.server(it));
    let is_founder = |server: &ClaimedServer| {
        let is_ownerless = |it: &StatusReply| {
            it.state() == HsmState::Serving && it.phase() == ClusterPhase::Uninitialized
        };
        server.info.founds && server.status().map_or(server.has_no_cluster(), is_ownerless)
    };
    let claimed = states.clone().filter_map(ServerState::claimed).count();
    claimed * 2 > servers.len()
        && states.next().and_then(ServerState::claimed).is_some_and(is_founder)
        && states.all(|it| {
            matches!(it, ServerState::Empty { .. })
                || it.claimed().is_some_and(ClaimedServer::has_no_cluster)
        })
}

/// Whether a member reports that `init` or `restore` has not ended.
pub fn is_set_up_unfinished(status: &StatusReply) -> bool {
    status.phase() != ClusterPhase::Active
        || status.ownership.iter().flat_map(|it| &it.unfinished).any(is_setup)
}

fn is_setup(record: &UnfinishedCommand) -> bool {
    matches!(record.kind(), CommandKind::Init | CommandKind::Restore)
}

impl Planner<'_> {
    pub(crate) fn init(&self, setup: &SetupRequest) -> Need {
        self.observe(&setup.servers)?;
        let is_unfinished =
            self.initial().leader().is_some_and(|it| is_set_up_unfinished(&it.status));
        if self.initial().directory.is_stored && !is_unfinished {
            if let Some(other) = setup.servers.iter().find(|it| !self.is_described(it)) {
                refuse!(UnknownServer, "{}", mismatches::not_a_member(self.state, other));
            }
            if setup.is_rebuilt {
                return self.apply_options(setup);
            }
        }
        let finishes_restore =
            self.initial().unfinished().iter().any(|it| it.kind() == CommandKind::Restore);
        let kind = if finishes_restore { CommandKind::Restore } else { CommandKind::Init };
        let record = records::of_setup(kind, setup, self.description());
        if setup.is_rebuilt || finishes_restore {
            self.check_has_recorded_options(&record)?;
        }
        self.claim_first_servers(setup, true)?;
        self.start_hsms()?;
        self.found_cluster()?;
        if is_unfinished || !self.initial().description().hsms.iter().any(has_joined) {
            self.record_setup(&record)?;
        }
        for location in setup.servers.iter().filter(|it| !self.is_described(it)) {
            self.enrol(
                self.description().clone(),
                &EnrolmentRequest { location, replaces: None, record: &record },
            )?;
        }
        self.reconcile_members()?;
        if !finishes_restore {
            if self.leader()?.status.phase() != ClusterPhase::Active {
                return self.run(Step::Setup(SetupStep::Activate));
            }
            self.once(Step::Setup(SetupStep::CreateCryptoUser))?;
        }
        if !setup.has_new_kit {
            self.once(Step::Setup(SetupStep::CheckPasswords))?;
        }
        self.complete_setup(setup)?;
        self.once(Step::Setup(SetupStep::CheckKmsAccount))?;
        if !finishes_restore {
            self.once(Step::Setup(SetupStep::TestSignature))?;
        }
        Ok(())
    }

    /// A rebuilt directory does not know what the interrupted command was asked for.
    fn check_has_recorded_options(&self, own: &UnfinishedCommand) -> Need {
        let is_missing =
            |word: &str| word.starts_with("--") && own.text.split(' ').all(|it| it != word);
        let mut records = self.initial().unfinished().iter().filter(|it| is_setup(it));
        if let Some(record) = records.find(|it| it.text.split(' ').any(is_missing)) {
            refuse!(
                InvalidRequest,
                "the interrupted command had more options. To finish it, run {} with the kit",
                Cure::from_words(&escape::line(&record.text)).print(self.cure_context())
            );
        }
        Ok(())
    }

    /// Whether the directory has this server, under this name or another.
    fn is_described(&self, location: &ServerLocation) -> bool {
        let answering =
            self.state.server(location).and_then(ServerState::claimed).map(|it| &it.hsm_id);
        self.description()
            .hsms
            .iter()
            .any(|hsm| hsm.is_on(location) || Some(&hsm.hsm_id) == answering)
    }

    /// After a rebuild of the directory. Without further options, that needs no leader.
    fn apply_options(&self, setup: &SetupRequest) -> Need {
        if setup.pin {
            self.once(Step::Setup(SetupStep::PinKey))?;
        }
        self.once(Step::Setup(SetupStep::CheckPasswords))?;
        if mismatches::missing_gateway(self.initial().description(), &setup.gateways).is_some() {
            self.set_up_gateways(&setup.gateways)?;
        }
        self.once(Step::Setup(SetupStep::CheckKmsAccount)).map(drop)
    }

    pub(crate) fn restore(&self, setup: &SetupRequest) -> Need {
        self.observe(&setup.servers)?;
        let was_running = self.initial().description().hsms.iter().any(has_joined);
        self.claim_first_servers(setup, false)?;
        self.start_hsms()?;
        if was_running && !self.state.failure_lines(self.staying()).is_empty() {
            refuse!(
                ServerUnavailable,
                "{} is the directory of a cluster that has lost servers. To restore onto empty ones, give a new --dir and \
                 --kit",
                self.cure_context().dir
            );
        }
        let is_waiting = |hsm: &&HsmDescription| {
            self.state.status(hsm).is_some_and(|it| it.state() == HsmState::Waiting)
        };
        let has_restored =
            self.history.has_tried(|step| matches!(step, Step::Setup(SetupStep::Restore(_))));
        let first = self
            .description()
            .hsms
            .first()
            .filter(|hsm| has_restored || (!was_running && is_waiting(hsm)));
        if let Some(first) = first.and_then(Target::of) {
            self.once(Step::Setup(SetupStep::CheckBackup))?;
            self.once(Step::Setup(SetupStep::Restore(first)))?;
        } else {
            self.once(Step::Setup(SetupStep::CheckRepeatedRestore))?;
        }
        self.record_appliances()?;
        if !was_running {
            self.record_setup(&records::of_setup(CommandKind::Restore, setup, self.description()))?;
        }
        // The others join only a cluster whose certificate is under the kit.
        self.sign_key()?;
        self.reconcile_members()?;
        self.complete_setup(setup)?;
        self.once(Step::AwaitGateways)?;
        self.once(Step::Setup(SetupStep::CheckPasswords))?;
        self.once(Step::Setup(SetupStep::DescribeCopy)).map(drop)
    }

    /// Once for the command, although its servers and gateways change as it goes on.
    fn record_setup(&self, record: &UnfinishedCommand) -> Need {
        let is_recorded = self.history.has_done(|step| matches!(step, Step::RecordUnfinished(_)))
            || self
                .initial()
                .unfinished()
                .iter()
                .any(|it| it.kind == record.kind && it.text == record.text);
        if is_recorded { Ok(()) } else { self.record(self.description(), record) }
    }

    fn claim_first_servers(&self, setup: &SetupRequest, founds: bool) -> Need {
        if !self.state.directory.is_stored {
            return self.create_directory(setup, founds);
        }
        for target in Target::all(&self.description().hsms)
            .into_iter()
            .filter(|it| self.is_unclaimed(&it.location))
        {
            let confirms = setup.confirms_servers
                || self.state.leader().is_some_and(|it| it.status.phase() == ClusterPhase::Active);
            if !self.history.has_done(|step| matches!(step, Step::VerifyToken { location, .. } if *location == target.location)) {
                self.verify_server(&target.location, confirms)?;
            }
            self.claim_server(target)?;
        }
        Ok(())
    }

    /// Whether the directory has an HSM on this server that is yet to join, and the server is empty.
    fn is_unclaimed(&self, location: &ServerLocation) -> bool {
        matches!(self.state.server(location), Some(ServerState::Empty { .. }))
            && self.staying().any(|hsm| hsm.is_on(location) && !has_joined(hsm))
    }

    /// Checks all servers and secrets before it writes or changes anything.
    fn create_directory(&self, setup: &SetupRequest, founds: bool) -> Need {
        check_locations(&setup.servers)?;
        let continues_init = founds && is_unfounded(self.state, &setup.servers);
        let (mut description, mut abandoned) = (self.description().clone(), None);
        description.appliances_only =
            self.request.appliances.is_some() || self.takes_appliances_only();
        for location in &setup.servers {
            self.await_erased(location)?;
            let (hsm_id, address) = match self.server(location)? {
                ServerState::Unreachable(problem) | ServerState::Refusing(_, problem) => {
                    refuse!(ServerUnavailable, "{problem}")
                }
                ServerState::Empty { address, new_hsm_id, .. } => {
                    self.verify_server(location, setup.confirms_servers)?;
                    (new_hsm_id, *address)
                }
                ServerState::Claimed(server) if continues_init => {
                    description.fips = server.info.fips;
                    (&server.hsm_id, server.address)
                }
                ServerState::Claimed(server) if !founds && server.has_no_cluster() => {
                    abandoned = Some(Target::at(&server.hsm_id, location));
                    (&server.hsm_id, server.address)
                }
                ServerState::Claimed(server) => refuse!(
                    ServerInUse,
                    "{location} already runs {} under this recovery kit. If a restore was interrupted there, {} finishes \
                     it. If nobody needs its keys, stop the server and empty its --dir, or give an appliance a new disk",
                    server.hsm_id,
                    cure!(self, "init SERVER… --kit KIT")
                ),
            };
            if let Ok(twin) = description.hsm(hsm_id) {
                refuse!(
                    InvalidRequest,
                    "{} and {location} are the same server, or copies of one --dir",
                    twin.whereabouts()
                );
            }
            description.hsms.push(describe(hsm_id.clone(), location, address));
        }
        if let Some(target) = abandoned {
            // A restore has claimed it, and lost its directory. It gets the keys only if it proves a token again.
            return self.run(Step::EraseUnknown { target, force: false });
        }
        if founds && setup.has_new_kit {
            self.once(Step::Setup(SetupStep::AskSecrets))?;
        } else if founds && !continues_init {
            refuse!(InvalidRequest, "a new cluster needs a new kit");
        }
        description.hsms.iter_mut().take(1).for_each(|first| first.joins = !founds);
        self.run(Step::Setup(SetupStep::CreateDirectory(description.into())))
    }

    /// The pin, the gateways, and a first backup.
    fn complete_setup(&self, setup: &SetupRequest) -> Need {
        if setup.pin {
            self.once(Step::Setup(SetupStep::PinKey))?;
        }
        // A backup may have revoked the shared certificates.
        self.once(Step::WriteCertificates { renew: false })?;
        self.once(Step::RecordHolders)?;
        self.set_up_gateways(&setup.gateways)?;
        // Before the backup, so that it has every change.
        self.clear_records(is_setup)?;
        self.require_appliances()?;
        self.apply_repeated_settings()?;
        let cure = "The cluster runs, but has no backup. Fix the cause, then repeat this command.";
        self.once(Step::BackUp).map(drop).reword(|problem| format!("{problem}\n{cure}"))
    }
}
