//! The cluster's records of unfinished commands, from level 4 on.
//!
//! A record lets `status` name the command, and tells another directory what only the first one knew: which server
//! replaces which, and that the old one is distrusted. It admits no server, and no command acts on it unasked.

use strongroom_description::{ClusterDescription, HsmDescription, ServerLocation};
use strongroom_escape::shell_quote;
use strongroom_vault::level::RECORDS_OWNER_COMMANDS;
use strongroom_wire::ownership::{CommandKind, Ownership, PlannedServer, UnfinishedCommand};

use crate::planner::{Need, Planner};
use crate::{SetupRequest, Step};

/// Older records make room for newer ones.
const RECORDS_MAX: usize = 16;

/// Carries out [`Step::RecordUnfinished`].
pub fn insert(ownership: &mut Ownership, record: &UnfinishedCommand) {
    let leaver = |record: &UnfinishedCommand| record.leaving.as_ref().map(|it| it.hsm_id.clone());
    // A backup has the records of the cluster that made it.
    let is_superseded = |old: &UnfinishedCommand| {
        record.kind() == CommandKind::Restore
            || old.text == record.text
            || leaver(old).is_some_and(|it| Some(it) == leaver(record))
    };
    ownership.unfinished.retain(|old| !is_superseded(old));
    // A successor takes only one server's place.
    let successor = record.joining.first().filter(|_| record.leaving.is_some());
    for server in record.leaving.iter().chain(successor) {
        let earlier = ownership.unfinished.iter();
        ownership.unfinished = earlier.filter_map(|old| without_server(old, server)).collect();
    }
    ownership.unfinished.push(record.clone());
    ownership.unfinished.drain(..ownership.unfinished.len().saturating_sub(RECORDS_MAX));
}

/// What remains of an earlier command once a later one removes or uses `server`. `add` goes on with its other servers.
/// A `replace` by that server ends: it would add the server again, or shrink the cluster.
fn without_server(record: &UnfinishedCommand, server: &PlannedServer) -> Option<UnfinishedCommand> {
    let is_removed = |it: &&PlannedServer| {
        it.name == server.name || (it.hsm_id == server.hsm_id && !it.hsm_id.is_empty())
    };
    let removed = record.joining.iter().find(is_removed);
    let Some(removed) = removed.filter(|_| record.kind() == CommandKind::Members) else {
        return Some(record.clone());
    };
    if record.joining.len() == 1 {
        return removal_of_distrusted(record);
    }
    let joining = record.joining.iter().filter(|it| *it != removed).cloned().collect();
    let locations = record.text.split(' ').skip(1);
    let text = locations
        .filter(|it| !is_named(removed, it.trim_matches('\'')))
        .fold("add".to_owned(), |text, it| format!("{text} {it}"));
    Some(UnfinishedCommand { text, joining, ..record.clone() })
}

/// A distrusted server must leave even if its replacement is given up.
fn removal_of_distrusted(record: &UnfinishedCommand) -> Option<UnfinishedCommand> {
    let old = record.leaving.as_ref().filter(|_| record.distrusted)?;
    let text = format!("leave {} --force", old.hsm_id);
    Some(UnfinishedCommand { text, joining: Vec::new(), ..record.clone() })
}

/// Carries out [`Step::ClearUnfinished`].
pub fn remove(ownership: &mut Ownership, texts: &[String]) {
    ownership.unfinished.retain(|record| !texts.contains(&record.text));
}

fn new(kind: CommandKind, verb: &str, joining: &[ServerLocation]) -> UnfinishedCommand {
    let text = joining
        .iter()
        .fold(verb.to_owned(), |text, it| format!("{text} {}", shell_quote(&it.to_string())));
    let joining = joining
        .iter()
        .map(|it| PlannedServer { name: it.name.clone(), hsm_id: String::new() })
        .collect();
    UnfinishedCommand { kind: kind.into(), text, joining, ..UnfinishedCommand::default() }
}

fn with_leaver(
    mut record: UnfinishedCommand,
    hsm: &HsmDescription,
    distrusted: bool,
) -> UnfinishedCommand {
    if distrusted {
        record.text += " --force";
    }
    let leaving = Some(PlannedServer { name: hsm.name(), hsm_id: hsm.hsm_id.clone() });
    UnfinishedCommand { leaving, distrusted, ..record }
}

pub(crate) fn of_add(locations: &[ServerLocation]) -> UnfinishedCommand {
    new(CommandKind::Members, "add", locations)
}

/// It names the old HSM by its id, because the name may soon lead to the new one.
pub(crate) fn of_replace(
    old: &HsmDescription,
    location: &ServerLocation,
    distrusted: bool,
) -> UnfinishedCommand {
    let record = new(
        CommandKind::Members,
        &format!("replace {}", old.hsm_id),
        std::slice::from_ref(location),
    );
    with_leaver(record, old, distrusted)
}

pub(crate) fn of_leave(hsm: &HsmDescription, distrusted: bool) -> UnfinishedCommand {
    with_leaver(new(CommandKind::Members, &format!("leave {}", hsm.hsm_id), &[]), hsm, distrusted)
}

/// `init` finishes a restore too, and needs no backup for that.
pub(crate) fn of_setup(
    kind: CommandKind,
    setup: &SetupRequest,
    description: &ClusterDescription,
) -> UnfinishedCommand {
    let mut record = new(kind, "init", &setup.servers);
    let mut gateways = setup.gateways.clone();
    gateways.extend(
        description
            .gateway_kinds()
            .filter(|it| setup.gateways.iter().all(|(kind, _)| kind != it))
            .map(|it| (it, Vec::new())),
    );
    for (kind, names) in gateways {
        record.text += &format!(" --{}", kind.command());
        names.iter().for_each(|name| {
            record.text += &format!(" --{}-name {}", kind.command(), shell_quote(name))
        });
    }
    if setup.pin {
        record.text += " --pin";
    }
    record
}

pub(crate) fn of_finish_rotation() -> UnfinishedCommand {
    new(CommandKind::FinishRotation, "kit rotate --finish", &[])
}

/// Whether it is an `add` or `replace` for the server with this name or HSM.
pub(crate) fn adds(record: &UnfinishedCommand, id_or_name: &str) -> bool {
    record.kind() == CommandKind::Members
        && record.joining.iter().any(|it| is_named(it, id_or_name))
}

fn is_named(server: &PlannedServer, id_or_name: &str) -> bool {
    server.hsm_id == id_or_name
        || id_or_name.parse().is_ok_and(|it: ServerLocation| it.name == server.name)
}

impl<'a> Planner<'a> {
    /// The record, from before this command, of the removal of the server with this name or HSM.
    pub(crate) fn record_of_leaving(&self, id_or_name: &str) -> Option<&'a UnfinishedCommand> {
        self.initial()
            .unfinished()
            .iter()
            .rfind(|it| it.leaving.as_ref().is_some_and(|it| is_named(it, id_or_name)))
    }

    /// Saves a description that has new intentions, after the cluster has heard of them.
    pub(crate) fn save_with_record(
        &self,
        description: ClusterDescription,
        record: &UnfinishedCommand,
    ) -> Need {
        if description != *self.description() {
            self.record(&description, record)?;
        }
        self.save(description)
    }

    /// Records a command, with the ids that `description` has for its new servers. The command goes on without a record:
    /// its later steps report the cause.
    pub(crate) fn record(
        &self,
        description: &ClusterDescription,
        record: &UnfinishedCommand,
    ) -> Need {
        if !self.request.has_kit || self.leader()?.status.level < RECORDS_OWNER_COMMANDS {
            return Ok(());
        }
        let mut record = record.clone();
        let old = record.leaving.as_ref().map(|it| it.hsm_id.clone());
        for server in &mut record.joining {
            let is_new = |hsm: &&HsmDescription| {
                hsm.name() == server.name && Some(&hsm.hsm_id) != old.as_ref()
            };
            server.hsm_id = description
                .hsms
                .iter()
                .rfind(is_new)
                .map(|hsm| hsm.hsm_id.clone())
                .unwrap_or_default();
        }
        if !self.state.unfinished().contains(&record) {
            let _ = self.attempt(Step::RecordUnfinished(record.into()))?;
        }
        Ok(())
    }

    /// Deletes the records whose work is done, and those that this command `ends`.
    pub(crate) fn clear_records(&self, ends: impl Fn(&UnfinishedCommand) -> bool) -> Need {
        let members = &self.leader()?.status.members;
        let done = self.state.unfinished().iter().filter(|it| it.is_complete(members) || ends(it));
        let texts: Vec<_> = done.map(|it| it.text.clone()).collect();
        if self.request.has_kit && !texts.is_empty() {
            self.once(Step::ClearUnfinished(texts))?;
        }
        Ok(())
    }

    /// Ends the commands from before this one that add the server with this name or HSM.
    pub(crate) fn give_up_records(&self, id_or_name: &str) -> Need {
        let is_given_up = |it: &&UnfinishedCommand| {
            self.request.has_kit && adds(it, id_or_name) && self.initial().unfinished().contains(it)
        };
        for record in self.state.unfinished().iter().filter(is_given_up) {
            self.once(match removal_of_distrusted(record) {
                Some(removal) => Step::RecordUnfinished(removal.into()),
                None => Step::ClearUnfinished(vec![record.text.clone()]),
            })?;
        }
        Ok(())
    }

    /// After a refusal: deletes this command's record, if the command has left nothing to finish.
    pub(crate) fn withdraw_record(&self) -> Need {
        let description = self.description();
        let is_untouched = |record: &UnfinishedCommand| {
            record.kind() == CommandKind::Members
                && record.joining.iter().all(|it| description.hsm(&it.hsm_id).is_err())
                && record
                    .leaving
                    .iter()
                    .all(|it| description.hsm(&it.hsm_id).is_ok_and(|hsm| hsm.leaving.is_none()))
        };
        let is_own = |record: &UnfinishedCommand| {
            let continues = |earlier: &UnfinishedCommand| {
                earlier.text == record.text
                    || (earlier.distrusted && earlier.leaving == record.leaving)
            };
            !self.initial().unfinished().iter().any(continues)
                && self
                    .history
                    .has_tried(|step| matches!(step, Step::RecordUnfinished(it) if **it == *record))
        };
        if let Some(record) =
            self.state.unfinished().iter().find(|it| is_own(it) && is_untouched(it))
        {
            let _ = self.attempt(Step::ClearUnfinished(vec![record.text.clone()]))?;
        }
        Ok(())
    }
}
