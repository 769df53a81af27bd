//! Every command that a message prints is one that this program accepts.

use std::path::Path;

use clap::error::ErrorKind;
use clap::{ArgAction, CommandFactory as _, value_parser};
use strongroom_wire::cure::{Cure, CureContext, DeploymentMode, Procedure};

use super::Arguments;

/// The product's sources without their tests and comments, with each string literal on one line.
fn sources(dir: &Path, found: &mut Vec<String>) {
    for path in std::fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path()) {
        let name = path.file_name().unwrap().to_string_lossy();
        if path.is_dir() && name != "tests" {
            sources(&path, found);
        } else if name.ends_with(".rs") && !name.ends_with("tests.rs") {
            let text = std::fs::read_to_string(&path).unwrap();
            let lines =
                text.split("#[cfg(test)]\nmod tests {").next().unwrap().lines().map(str::trim);
            let join = |line: &str| {
                line.strip_suffix('\\').map_or_else(|| format!("{line} "), str::to_owned)
            };
            found.push(lines.filter(|line| !line.starts_with("//")).map(join).collect());
        }
    }
}

/// What stands between each `start` and the next `end`.
fn between<'a>(text: &'a str, start: &'a str, end: char) -> impl Iterator<Item = &'a str> {
    text.split(start).skip(1).filter_map(move |rest| Some(rest.split_once(end)?.0))
}

/// The parser, but any text is a valid value: messages have placeholders.
fn with_any_values(command: clap::Command) -> clap::Command {
    let takes_value =
        |arg: &clap::Arg| matches!(arg.get_action(), ArgAction::Set | ArgAction::Append);
    command
        .mut_args(
            |arg| if takes_value(&arg) { arg.value_parser(value_parser!(String)) } else { arg },
        )
        .mut_subcommands(with_any_values)
}

fn contexts() -> Vec<CureContext> {
    let of = |mode, takes_appliances_only| CureContext {
        dir: "prod".to_owned(),
        names_dir: true,
        mode: Some(mode),
        takes_appliances_only,
        ..CureContext::default()
    };
    use DeploymentMode::{ControlPlane, Servers, Up};
    vec![
        CureContext::default(),
        of(Up, false),
        of(ControlPlane, false),
        of(Servers, false),
        of(Servers, true),
    ]
}

#[test]
fn every_printed_command_parses() {
    let mut texts = Vec::new();
    sources(Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap(), &mut texts);
    let calls =
        texts.iter().flat_map(|it| it.split("command!(").skip(1).chain(it.split("cure!(").skip(1)));
    let mut cures: Vec<_> = calls
        .filter(|it| !it.starts_with('$'))
        .filter_map(|it| it.split('"').nth(1))
        .map(Cure::from_words)
        .collect();
    assert!(cures.len() > 100, "{}", cures.len());
    cures.extend(Procedure::all().map(|it| it.of("hsm-1")));
    let printed = contexts().into_iter().flat_map(|at| cures.iter().map(move |it| it.print(&at)));

    let (mut parser, mut failures) =
        (with_any_values(Arguments::command()), std::collections::BTreeSet::new());
    for text in printed.chain(texts.iter().cloned()) {
        for line in between(&text, "`strongroom ", '`').filter(|it| !it.starts_with(['{', '"'])) {
            let error = parser
                .try_get_matches_from_mut(["strongroom"].into_iter().chain(line.split(' ')))
                .err();
            // A message may name a command without its arguments, or an option without its value.
            let is_only_named = |kind| {
                matches!(
                    kind,
                    ErrorKind::MissingRequiredArgument
                        | ErrorKind::InvalidValue
                        | ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand
                        | ErrorKind::DisplayHelp
                )
            };
            failures.extend(
                error
                    .filter(|it| !is_only_named(it.kind()))
                    .map(|it| format!("{line}: {:?}", it.kind())),
            );
        }
    }
    assert!(failures.is_empty(), "{failures:#?}");
}
