//! What `cloudhsm_mgmt_util` and `key_mgmt_util` share: the HSMs as numbered servers, their words for
//! roles, errors and attributes, tables of commands, and questions to a person.
//!
//! Both tools came before the cluster agreed on anything: in AWS's, each command goes to each HSM. Here
//! it goes to the cluster once, which has it on all HSMs or not at all; what is printed for each server
//! is that one answer.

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

use zeroize::Zeroizing;

use crate::commands::Prompt;
use crate::editor::Complete;
use crate::error::Error;
use crate::terminal::Terminal;

/// Somebody who types lines and passwords, or a pipe.
pub(crate) trait Asks: Prompt {
    /// The next line, after `prompt` where a person reads it; `None` at the end.
    fn next_line(&mut self, prompt: &str) -> Result<Option<Zeroizing<String>>, Error>;

    /// Reads an answer. The question is printed even without a terminal.
    fn answer(
        &mut self,
        question: &str,
        out: &mut dyn Write,
    ) -> Result<Option<Zeroizing<String>>, Error>;
}

impl<I: AsFd> Asks for Terminal<I> {
    fn next_line(&mut self, prompt: &str) -> Result<Option<Zeroizing<String>>, Error> {
        self.line(prompt)
    }

    fn answer(
        &mut self,
        question: &str,
        out: &mut dyn Write,
    ) -> Result<Option<Zeroizing<String>>, Error> {
        if !self.is_interactive() {
            write!(out, "{question}")?;
        }
        out.flush()?;
        Terminal::answer(self, question)
    }
}

/// Whether a line of a tool may be remembered: one that names a command, and none of those that have a
/// password on them.
pub(crate) fn is_open<T>(table: &[table::Command<T>], line: &str) -> bool {
    const WITH_PASSWORD: [&str; 3] = ["changePswd", "createUser", "loginHSM"];
    let word = line.split_whitespace().next().unwrap_or_default();
    table::find(table, word).is_ok_and(|command| !WITH_PASSWORD.contains(&command.name))
}

/// What the Tab key offers.
pub(crate) fn completion<T>(table: &'static [table::Command<T>]) -> Complete {
    let names: Vec<&str> = table.iter().map(|command| command.name).collect();
    Box::new(move |line| crate::completion::of_names(&names, line))
}

/// The tools' own word for a new password that is to be typed without being shown.
pub(crate) const HIDDEN_PASSWORD: &str = "-hpswd";
