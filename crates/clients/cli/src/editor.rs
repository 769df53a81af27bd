//! The line that a person edits: arrows, history, completion.
//!
//! The history is in memory only, and a line that may hold a password never enters it. Passwords
//! that are asked for are read elsewhere, without the editor.

use rustyline::completion::Completer;
use rustyline::error::ReadlineError;
use rustyline::highlight::Highlighter;
use rustyline::hint::Hinter;
use rustyline::history::MemHistory;
use rustyline::validate::Validator;
use rustyline::{CompletionType, Config, Context, Helper};
use zeroize::Zeroizing;

use crate::completion::Completions;
use crate::error::{Error, Result};

/// How many lines are remembered.
const HISTORY_LINES_MAX: usize = 500;

/// Completes the end of a line.
pub(crate) type CompleteFn = Box<dyn Fn(&str) -> Completions>;
/// Whether a line may be remembered.
pub(crate) type HistoryFilterFn = fn(&str) -> bool;

/// An editor of lines.
pub(crate) struct LineEditor {
    editor: rustyline::Editor<TabCompleter, MemHistory>,
    is_safe_for_history: HistoryFilterFn,
}

impl LineEditor {
    /// An editor on this process's terminal.
    pub(crate) fn new(complete: CompleteFn, is_safe_for_history: HistoryFilterFn) -> Result<Self> {
        let config = Config::builder()
            .completion_type(CompletionType::List)
            .max_history_size(HISTORY_LINES_MAX)
            .map_err(fault)?
            .build();
        let history = MemHistory::with_config(&config);
        let mut editor = rustyline::Editor::with_history(config, history).map_err(fault)?;
        editor.set_helper(Some(TabCompleter(complete)));
        Ok(Self { editor, is_safe_for_history })
    }

    /// The next line; `None` at the end. Control-C gives up the line that was begun.
    pub(crate) fn line(
        &mut self,
        prompt: &str,
        remember: bool,
    ) -> Result<Option<Zeroizing<String>>> {
        match self.editor.readline(prompt) {
            Ok(line) => {
                let line = Zeroizing::new(line);
                if remember && !line.trim().is_empty() && (self.is_safe_for_history)(&line) {
                    self.editor.add_history_entry(line.as_str()).map_err(fault)?;
                }
                Ok(Some(line))
            }
            Err(ReadlineError::Interrupted) => Ok(Some(Zeroizing::default())),
            Err(ReadlineError::Eof) => Ok(None),
            Err(error) => Err(fault(error)),
        }
    }
}

fn fault(error: ReadlineError) -> Error {
    match error {
        ReadlineError::Io(error) => Error::Terminal(error),
        other => Error::Terminal(std::io::Error::other(other.to_string())),
    }
}

/// The Tab key.
struct TabCompleter(CompleteFn);

impl Completer for TabCompleter {
    type Candidate = String;

    fn complete(
        &self,
        line: &str,
        at: usize,
        _: &Context<'_>,
    ) -> rustyline::Result<(usize, Vec<String>)> {
        let (start, mut candidates) = (self.0)(line.get(..at).unwrap_or_default());
        // A finished word gets a blank after it.
        if let [only] = candidates.as_mut_slice() {
            only.push(' ');
        }
        Ok((start, candidates))
    }
}

impl Hinter for TabCompleter {
    type Hint = String;
}
impl Highlighter for TabCompleter {}
impl Validator for TabCompleter {}
impl Helper for TabCompleter {}
