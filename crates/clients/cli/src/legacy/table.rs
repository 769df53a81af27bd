//! A tool's commands in one table: dispatch, help and the manual follow from it.

use crate::error::{Error, Result, usage};

/// One command of a tool, whose implementations have the type `T`.
pub(crate) struct Command<T> {
    pub(crate) name: &'static str,
    /// The syntax of its arguments.
    pub(crate) usage: &'static str,
    /// A one-sentence summary.
    pub(crate) about: &'static str,
    /// Its arguments, one a line; may be empty.
    pub(crate) details: &'static str,
    /// Its implementation.
    pub(crate) run: T,
}

impl<T> Command<T> {
    /// The text of `help NAME`.
    pub(crate) fn help(&self) -> String {
        let usage = [self.name, self.usage].join(" ");
        let mut text = format!("\n{}\n\nUsage: {}\n", self.about, usage.trim_end());
        if !self.details.is_empty() {
            text += &format!("\n{}\n", self.details);
        }
        text
    }

    /// A usage error for this command.
    pub(crate) fn usage_error(&self) -> Error {
        usage!("Usage: {}", [self.name, self.usage].join(" ").trim_end())
    }
}

/// The command that a word names: its name, whatever the case, or a beginning that no other has.
pub(crate) fn find<'a, T>(table: &'a [Command<T>], word: &str) -> Result<&'a Command<T>> {
    let word = word.to_lowercase();
    let begins = |command: &&Command<T>| command.name.to_lowercase().starts_with(&word);
    let exact = |command: &&Command<T>| command.name.to_lowercase() == word;
    if let Some(command) = table.iter().find(exact) {
        return Ok(command);
    }
    let found: Vec<&Command<T>> = table.iter().filter(begins).collect();
    match found.as_slice() {
        [only] => Ok(*only),
        [] => Err(usage!("{word}: no such command. Type help")),
        many => {
            let names: Vec<&str> = many.iter().map(|command| command.name).collect();
            Err(usage!("{word} is ambiguous: it matches {}", names.join(", ")))
        }
    }
}

/// The text of `help`.
pub(crate) fn overview<T>(table: &[Command<T>]) -> String {
    let lines = table.iter().map(|command| format!("    {:<22}{}\n", command.name, command.about));
    format!("\nCommands (help NAME explains one):\n\n{}", lines.collect::<String>())
}

/// The text of `help [NAME]`.
pub(crate) fn help<T>(table: &[Command<T>], name: Option<&str>) -> Result<String> {
    name.map_or_else(|| Ok(overview(table)), |name| find(table, name).map(Command::help))
}

/// A table of commands. Each row is a [`Command`]'s name, usage, summary, details and implementation.
macro_rules! commands {
    ($($name:literal $usage:literal $about:literal $details:expr, $run:path;)+) => {
        &[$(Command { name: $name, usage: $usage, about: $about, details: $details, run: $run },)+]
    };
}
pub(crate) use commands;

#[cfg(test)]
mod tests {
    use super::*;

    fn command(name: &'static str) -> Command<()> {
        Command { name, usage: "", about: "", details: "", run: () }
    }

    #[test]
    fn a_beginning_that_only_one_has_is_enough() {
        let table = [command("listUsers"), command("listTokens"), command("list")];
        for (word, found) in
            [("listU", "listUsers"), ("LISTTOKENS", "listTokens"), ("list", "list")]
        {
            assert_eq!(find(&table, word).ok().map(|command| command.name), Some(found));
        }
        for word in ["li", "delete"] {
            assert!(find(&table, word).is_err(), "{word}");
        }
    }
}
