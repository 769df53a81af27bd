//! An interactive session: a line, a command, its output, and again.

use std::io::Write;
use std::os::fd::AsFd;

use clap::error::ErrorKind;
use clap::{CommandFactory as _, Parser as _};
use strongroom_files::PipeCache;

use crate::clusters::ClusterSessions;
use crate::completion;
use crate::editor::CompleteFn;
use crate::error::{Error, Result, usage};
use crate::grammar::{InteractiveLine, LineCommand};
use crate::output;
use crate::terminal::Terminal;
use crate::tokenizer;

const PROMPT_MORE: &str = "> ";

/// Runs commands until `quit` or the end of the input. Returns whether all of them succeeded.
pub(crate) fn run<I: AsFd>(
    clusters: &mut ClusterSessions,
    terminal: &mut Terminal<I>,
    out: &mut dyn Write,
) -> std::io::Result<bool> {
    let mut all_good = true;
    loop {
        let result = match read_args(terminal, &clusters.prompt()) {
            Ok(None) => break,
            Ok(Some(args)) if args.is_empty() => continue,
            Ok(Some(args)) => {
                match InteractiveLine::try_parse_from(args.iter().map(|word| &**word)) {
                    Ok(InteractiveLine { command: LineCommand::Quit, .. }) => break,
                    Ok(InteractiveLine { command: LineCommand::Command(command), cluster }) => {
                        let _pipes = PipeCache::enable();
                        clusters.run(&command, cluster.cluster_id.as_deref(), terminal)
                    }
                    Err(help) if asks_for_help(&help) => {
                        write!(out, "{}", help.render())?;
                        continue;
                    }
                    Err(error) => Err(usage_error(&error)),
                }
            }
            Err(error) => Err(error),
        };
        all_good &= result.is_ok();
        output::write(&mut *out, &result)?;
        out.flush()?;
        if let Err(Error::Terminal(_)) = result {
            break;
        }
    }
    clusters.close();
    Ok(all_good)
}

/// Reads the words of the next line and its continuation lines.
fn read_args<I: AsFd>(
    terminal: &mut Terminal<I>,
    prompt: &str,
) -> Result<Option<tokenizer::SplitLine>> {
    let Some(mut line) = terminal.line(prompt)? else { return Ok(None) };
    let mut args = tokenizer::SplitLine::new();
    while tokenizer::continues(&line) {
        line.pop();
        args.extend(tokenizer::split(&line)?);
        match terminal.answer(PROMPT_MORE)? {
            Some(next) => line = next,
            None => return Ok(Some(args)),
        }
    }
    args.extend(tokenizer::split(&line)?);
    Ok(Some(args))
}

/// Whether a line is safe for the history. Anything like a password option, even misspelt, keeps it out.
pub(crate) fn is_safe_for_history(line: &str) -> bool {
    !["pas", "pwd"].iter().any(|sign| line.to_lowercase().contains(sign))
}

/// The Tab completion.
pub(crate) fn completion() -> CompleteFn {
    let mut grammar = InteractiveLine::command();
    grammar.build();
    Box::new(move |line| completion::of_grammar(&grammar, line))
}

/// Help and version are answers, not errors.
pub(crate) fn asks_for_help(error: &clap::Error) -> bool {
    matches!(error.kind(), ErrorKind::DisplayHelp | ErrorKind::DisplayVersion)
}

/// A parse error as one line.
pub(crate) fn usage_error(error: &clap::Error) -> Error {
    let text = error.render().to_string();
    let head: Vec<&str> = text.lines().take_while(|line| !line.is_empty()).map(str::trim).collect();
    let head = head.join(" ");
    let head = head.strip_prefix("error: ").unwrap_or(&head).trim();
    match error.kind() {
        // Only a category was written: clap's text is its help.
        ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand => {
            usage!("The command is not complete: see help")
        }
        _ => usage!("{head} (see help)"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_that_may_hold_a_password_is_not_remembered() {
        for line in [
            "login --username a --role admin --password secret",
            "login --username a --role admin --pasword secret",
            "user change-password --username a --role admin",
            "user change-mfa token-sign --change-password secret",
        ] {
            assert!(!is_safe_for_history(line), "{line}");
        }
        assert!(is_safe_for_history("key wrap aes-gcm --payload-filter attr.label=a --path f"));
        assert!(is_safe_for_history("user list"));
    }
}
