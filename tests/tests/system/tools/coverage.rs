//! Whether each command that a manual page has was typed.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::{Mutex, PoisonError};

/// The lines that a test has typed into one tool.
pub(crate) struct Typed(Mutex<Vec<String>>);

impl Typed {
    pub(crate) const fn none() -> Self {
        Self(Mutex::new(Vec::new()))
    }

    /// Keeps lines.
    pub(crate) fn note(&self, lines: &str) {
        let mut typed = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        typed.extend(lines.lines().map(str::to_lowercase));
    }

    /// Asserts that every command of a page was typed: those whose names stand behind `mark`, but for
    /// the ones that another test types, whose file must have the command's last word.
    ///
    /// # Panics
    /// If one was not.
    pub(crate) fn is_all_of(&self, page: &str, mark: &str, elsewhere: &[(&str, &str)]) {
        let folder = Path::new(env!("CARGO_MANIFEST_DIR"));
        let read = |path: &str| {
            std::fs::read_to_string(folder.join(path)).unwrap_or_else(|e| panic!("{path}: {e}"))
        };
        let page = read(&format!("../docs/manual/reference/{page}"));
        let commands: BTreeSet<&str> =
            page.lines().filter_map(|line| line.strip_prefix(mark)).collect();
        assert!(commands.len() > 20, "{commands:?}");
        for (command, file) in elsewhere {
            assert!(commands.contains(command), "{command} is no command");
            let last = command.split(' ').next_back().expect("a word");
            assert!(read(&format!("tests/{file}")).contains(last), "{file} has no {last}");
        }
        let typed = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let is_typed = |command: &str| {
            let begins = |line: &String| {
                let mut words = line.split_whitespace();
                command.to_lowercase().split(' ').all(|word| words.next() == Some(word))
            };
            typed.iter().any(begins) || elsewhere.iter().any(|(other, _)| *other == command)
        };
        let missing: Vec<_> = commands.into_iter().filter(|command| !is_typed(command)).collect();
        assert!(missing.is_empty(), "never typed: {missing:?}");
    }
}
