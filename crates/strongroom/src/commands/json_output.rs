//! `--json` for the commands that don't declare it themselves.
//!
//! A command and its libraries report facts as they go, through [`set`], [`push`] and `Progress`. With `--json` they become
//! one object, which [`finish`] prints, and all text goes to standard error. Scripts rely on the members:
//! see docs/manual/reference/scripts.md.

use std::io::Write as _;
use std::path::Path;
use std::sync::{Mutex, MutexGuard, PoisonError};

use clap::{Arg, ArgAction, ArgMatches, Command};
use serde_json::{Map, Value, json};
use strongroom_description::HsmDescription;
use strongroom_provisioner::directory::ClusterDir;
use strongroom_provisioner::{Error, ReportedFact};

const OPTION: &str = "json";

/// The commands whose facts are collected into one object.
const OBJECT_COMMANDS: &str = "login, logout, key create, key list, key show, key public, key share, key unshare, \
    key rotate, key delete, key undelete, sign, verify, approve, app add, access add, access list, access show, access remove, \
    server, server setup, server reseal, init, add, restore, up, down, upgrade, renew, replace, \
    leave, zeroise, recover, accept-loss, salvage, unlock, confirm-clock, version, \
    appliance configure, appliance measure, appliance set, \
    kit check, kit passphrase, kit split, kit rotate, credential add, credential revoke, \
    backup create, backup list, backup fetch, backup show, backup compare, backup drill, backup find, backup rescue, \
    backup share, audit export, audit verify, audit policy, audit prune, host token, host add, host list, host remove, \
    kms access-key delete, kms role set, kms role revoke-sessions, kms xks set, kms xks delete, kms reset-policy, \
    kmip client add, kmip rotate-ca";

/// The commands that print JSON without the option too.
const ALWAYS_JSON_COMMANDS: &str = "audit status, audit tail, audit query, attest verify, \
    kms init, kms access-key create, kms access-key list, kms role list, kms xks create, kms xks list, kms check-policies, \
    kmip client list, kmip client remove, kmip list-deleted, kmip undelete";

/// The facts so far; `None` unless the command prints them.
static OBJECT: Mutex<Option<Map<String, Value>>> = Mutex::new(None);

/// Adds `--json` to the listed commands.
pub(super) fn add_options(root: Command) -> Command {
    root.mut_subcommands(|command| add_option("", command))
}

fn add_option(parent: &str, command: Command) -> Command {
    let path = join(parent, command.get_name());
    let command = command.mut_subcommands(|it| add_option(&path, it));
    let option = Arg::new(OPTION).long(OPTION).action(ArgAction::SetTrue);
    let option = if is_listed(OBJECT_COMMANDS, &path) {
        option.help("Print JSON")
    } else if is_listed(ALWAYS_JSON_COMMANDS, &path) {
        option.help("Print JSON, which is also the default")
    } else {
        return command;
    };
    // A process that keeps running has no result to print.
    command.arg(match path.as_str() {
        "server" => option.requires("checks").help("With --check or --check-seal: print JSON"),
        "up" => option.conflicts_with("foreground"),
        "audit export" => option.conflicts_with("every"),
        "audit tail" | "audit query" => option.conflicts_with("text"),
        _ => option,
    })
}

/// Begins to collect facts, if the command line asks for that.
pub(super) fn start(mut matches: &ArgMatches) {
    let mut path = String::new();
    while let Some((name, inner)) = matches.subcommand() {
        (path, matches) = (join(&path, name), inner);
    }
    if is_listed(OBJECT_COMMANDS, &path) && matches.get_flag(OPTION) {
        *object() = Some(Map::new());
    }
}

/// Whether standard output is reserved for the object.
pub(super) fn is_active() -> bool {
    object().is_some()
}

/// Prints the object. After an error it has the facts up to that point.
pub(super) fn finish(error: Option<&Error>) {
    if let Some(error) = error {
        set(json!({ "error": { "kind": error.kind_name(), "message": error.to_string() } }));
    }
    if let Some(object) = object().take() {
        let text = format!("{:#}", Value::Object(object));
        let _ = writeln!(std::io::stdout(), "{}", strongroom_files::escape::lines(&text));
    }
}

/// Sets each member of this JSON object.
pub(super) fn set(members: Value) {
    record(ReportedFact::Members(members));
}

/// Appends to the list of this name.
pub(super) fn push(list: &'static str, item: Value) {
    record(ReportedFact::ListItem(list, item));
}

pub(super) fn record(fact: ReportedFact) {
    if let Some(object) = &mut *object() {
        match fact {
            ReportedFact::Members(Value::Object(members)) => object.extend(members),
            ReportedFact::Members(other) => debug_assert!(false, "{other} is not an object"),
            ReportedFact::ListItem(name, item) => {
                let list = object.entry(name).or_insert_with(|| json!([]));
                if let Some(list) = list.as_array_mut() {
                    list.push(item);
                }
            }
        }
    }
}

/// Reports a cluster as its directory has it now, under the names of `status --json`.
pub(super) fn set_cluster(dir: &ClusterDir) {
    let Some(Ok(Some(description))) = is_active().then(|| dir.find()) else { return };
    let describe = |hsm: &HsmDescription| {
        json!({
            "hsm-id": hsm.hsm_id,
            "address": hsm.client_address().to_string(),
            "zone": (!hsm.zone.is_empty()).then_some(&hsm.zone),
            "server": hsm.location().map(ToString::to_string),
        })
    };
    let config = dir.client_config();
    set(json!({
        "region": path(dir.dir()),
        "cluster-id": description.api_cluster_id.as_ref().unwrap_or(&description.cluster_id),
        "client-config": config.exists().then(|| path(&config)),
        "hsms": Value::from_iter(description.hsms.iter().map(describe)),
    }));
}

/// `json!` panics on a path that is not UTF-8.
pub(super) fn path(path: &Path) -> Value {
    path.to_string_lossy().into()
}

fn object() -> MutexGuard<'static, Option<Map<String, Value>>> {
    OBJECT.lock().unwrap_or_else(PoisonError::into_inner)
}

fn is_listed(list: &str, path: &str) -> bool {
    list.split(", ").any(|listed| listed == path)
}

fn join(parent: &str, name: &str) -> String {
    format!("{parent} {name}").trim_start().to_owned()
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use super::*;
    use crate::commands::help::command_line;

    /// The visible commands without `--json`, and why.
    const EXEMPT: [(&str, &str); 8] = [
        ("completions", "prints a shell script"),
        ("console", "may keep running, and prints only a link"),
        ("control", "is a service"),
        ("host run", "is a service"),
        ("hsm", "is a service"),
        ("kmip", "is a service"),
        ("kms", "is a service"),
        ("softhsm2-util", "has SoftHSM2's options and output"),
    ];

    /// Each visible command that can run, and whether it takes `--json`.
    fn runnable_commands() -> BTreeMap<String, bool> {
        let mut root = command_line().disable_help_subcommand(true);
        root.build();
        let (mut left, mut found) = (vec![(String::new(), &root)], BTreeMap::new());
        while let Some((path, command)) = left.pop() {
            let visible = command.get_subcommands().filter(|it| !it.is_hide_set());
            left.extend(visible.map(|it| (join(&path, it.get_name()), it)));
            if !command.is_subcommand_required_set() {
                found.insert(path, command.get_arguments().any(|it| it.get_long() == Some(OPTION)));
            }
        }
        found
    }

    #[test]
    fn every_command_takes_json_or_is_exempt() {
        let commands = runnable_commands();
        let without = commands.iter().filter(|(_, has_json)| !**has_json);
        let without: BTreeSet<_> = without.map(|(path, _)| path.as_str()).collect();
        assert_eq!(without, EXEMPT.iter().map(|(path, _reason)| *path).collect());
        for path in OBJECT_COMMANDS.split(", ").chain(ALWAYS_JSON_COMMANDS.split(", ")) {
            assert!(commands.contains_key(path), "there is no command {path:?}");
        }
    }

    #[test]
    fn json_page_names_every_command() {
        let page = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/manual/reference/scripts.md");
        let page = std::fs::read_to_string(page).unwrap();
        for path in runnable_commands().keys() {
            assert!(page.contains(&format!("`{path}`")), "scripts.md lacks `{path}`");
        }
    }

    #[test]
    fn json_is_refused_where_no_json_would_follow() {
        let parses = |line: &str| command_line().try_get_matches_from(line.split(' ')).is_ok();
        for line in [
            "server",
            "up --foreground",
            "audit export --archive A --every 1h",
            "audit tail --text",
            "audit query --text",
        ] {
            assert!(parses(&format!("strongroom {line}")), "{line}");
            assert!(!parses(&format!("strongroom {line} --json")), "{line}");
        }
        for line in ["server --check", "server --check-seal", "server setup"] {
            assert!(parses(&format!("strongroom {line} --json")), "{line}");
        }
    }
}
