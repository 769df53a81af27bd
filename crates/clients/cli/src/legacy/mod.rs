//! Code that `cloudhsm_mgmt_util` and `key_mgmt_util` share: the HSMs as numbered servers, their names for roles,
//! errors and attributes, tables of commands, and questions to a person.
//!
//! AWS's tools send each command to each HSM. Ours send it to the cluster once, which applies it on all HSMs or none.
//! They print that one answer for each server.
//!
//! - `table`: dispatch and help. `nodes`: the numbered servers.
//! - `users`, `keys`, `constants`, `errors`, `hsm`, `certificates`: how both tools name and print these.

pub(crate) mod certificates;
pub(crate) mod constants;
pub(crate) mod errors;
pub(crate) mod hsm;
pub(crate) mod keys;
pub(crate) mod nodes;
pub(crate) mod table;
pub(crate) mod users;

use std::io::Write;
use std::os::fd::AsFd;
use std::process::ExitCode;

use zeroize::Zeroizing;

use crate::commands::PasswordPrompt;
use crate::editor::CompleteFn;
use crate::error::Result;
use crate::terminal::Terminal;

/// Somebody who types lines and passwords, or a pipe.
pub(crate) trait InputSource: PasswordPrompt {
    /// The next line, after `prompt` if a person reads it; `None` at the end.
    fn next_line(&mut self, prompt: &str) -> Result<Option<Zeroizing<String>>>;

    /// Reads an answer. The question is printed even without a terminal.
    fn answer(&mut self, question: &str, out: &mut dyn Write) -> Result<Option<Zeroizing<String>>>;
}

impl<I: AsFd> InputSource for Terminal<I> {
    fn next_line(&mut self, prompt: &str) -> Result<Option<Zeroizing<String>>> {
        self.line(prompt)
    }

    fn answer(&mut self, question: &str, out: &mut dyn Write) -> Result<Option<Zeroizing<String>>> {
        if !self.is_interactive() {
            write!(out, "{question}")?;
        }
        out.flush()?;
        Terminal::answer(self, question)
    }
}

/// Whether a line is safe for the history: it must name a command that takes no password.
pub(crate) fn is_safe_for_history<T>(table: &[table::Command<T>], line: &str) -> bool {
    const WITH_PASSWORD: [&str; 3] = ["changePswd", "createUser", "loginHSM"];
    let word = line.split_whitespace().next().unwrap_or_default();
    table::find(table, word).is_ok_and(|command| !WITH_PASSWORD.contains(&command.name))
}

/// The Tab completion.
pub(crate) fn completion<T>(table: &'static [table::Command<T>]) -> CompleteFn {
    let names: Vec<&str> = table.iter().map(|command| command.name).collect();
    Box::new(move |line| crate::completion::of_names(&names, line))
}

/// A tool's exit code. `result` says whether all its commands succeeded; an error is printed.
pub(crate) fn exit_code(program: &str, result: Result<bool>) -> ExitCode {
    let result = result.inspect_err(|error| eprintln!("{program}: {error}"));
    crate::program::exit(result.unwrap_or(false))
}

/// The option that asks for a password without echo.
pub(crate) const HIDDEN_PASSWORD: &str = "-hpswd";
