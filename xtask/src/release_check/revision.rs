//! Asks git which code is checked out, and whether a recorded commit still counts. The record's own changes never matter.

use std::process::Command;

use super::record;
use crate::run::{Result, root, stdout_of};

/// What differs between two commits. Each kind may include the smaller ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Change {
    Nothing,
    /// The text and the pictures of Markdown pages.
    Prose,
    /// The manual's code blocks or tables, which whole-system tests run or compare.
    Examples,
    Code,
}

/// Follows a commit whose working tree had changes.
const MODIFIED: char = '+';

fn git(arguments: &[&str]) -> Result<String> {
    stdout_of(Command::new("git").args(arguments).current_dir(root()))
}

fn without_record(arguments: &[&str]) -> Result<String> {
    git(&[arguments, &["--", ".", &format!(":!{}", record::FILE)]].concat())
}

/// The checked-out commit, as the record names it.
pub(super) fn current() -> Result<String> {
    let mut commit = git(&["rev-parse", "--short=8", "HEAD"])?;
    if !uncommitted()?.is_empty() {
        commit.push(MODIFIED);
    }
    Ok(commit)
}

/// The uncommitted changes, a line for each file.
pub(super) fn uncommitted() -> Result<String> {
    // The user's configuration may hide untracked files.
    without_record(&["status", "--porcelain", "--untracked-files=normal"])
}

/// Fails if the checked-out code is no longer that of `commit`.
pub(super) fn check_unchanged(commit: &str) -> Result {
    let now = current()?;
    if change(commit, &now) == Change::Nothing {
        return Ok(());
    }
    Err(format!(
        "the run began on {commit}, and the files are now those of {now}: run again on a clean working tree\n{}",
        uncommitted()?
    ))
}

/// What is not known counts as a change of the code.
pub(super) fn change(first: &str, second: &str) -> Change {
    if !is_plain(first) || !is_plain(second) {
        return Change::Code;
    }
    let Ok(files) = without_record(&["diff", "--name-only", "--no-renames", first, second]) else {
        return Change::Code;
    };
    let of_file = |file: &str| {
        // A page that one commit lacks is empty there.
        let text = |commit| git(&["show", &format!("{commit}:{file}")]).unwrap_or_default();
        if file.starts_with("docs/pictures/") {
            Change::Prose
        } else if !file.ends_with(".md") {
            Change::Code
        } else if file.starts_with("docs/manual/")
            && examples(&text(first)) != examples(&text(second))
        {
            Change::Examples
        } else {
            Change::Prose
        }
    };
    files.lines().map(of_file).max().unwrap_or(Change::Nothing)
}

/// The lines of a page's code blocks and tables, and the headings by which tests find them.
fn examples(page: &str) -> Vec<&str> {
    let mut is_in_block = false;
    let is_example = |line: &&str| {
        let is_fence = line.trim_start().starts_with("```");
        is_in_block ^= is_fence;
        is_in_block || is_fence || line.trim_start().starts_with(['|', '#'])
    };
    page.lines().filter(is_example).collect()
}

/// Whether `commit` lies in the history from `since` to `current`, and neither has uncommitted changes.
pub(super) fn is_between(since: &str, commit: &str, current: &str) -> bool {
    let precedes = |a, b| git(&["merge-base", "--is-ancestor", a, b]).is_ok();
    is_plain(commit) && is_plain(current) && precedes(since, commit) && precedes(commit, current)
}

/// The commit that a user has named.
pub(super) fn resolve(name: &str) -> Result<String> {
    git(&["rev-parse", "--verify", "--end-of-options", &format!("{name}^{{commit}}")])
        .map_err(|_| format!("--since {name}: there is no such commit"))
}

/// Whether it is a commit's hash, without a mark.
pub(super) fn is_plain(commit: &str) -> bool {
    !commit.is_empty() && commit.chars().all(|digit| digit.is_ascii_hexdigit())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn examples_are_blocks_tables_and_headings() {
        let page = "# A\nText\n1. Step\n   ```sh\n   run\n   ```\nMore\n| a |\n";
        assert_eq!(examples(page), ["# A", "   ```sh", "   run", "   ```", "| a |"]);
    }

    #[test]
    fn unknown_or_modified_commit_counts_as_other_code() {
        for other in ["0123456789abcdef", "abc+", ""] {
            assert_eq!(change(other, other), Change::Code, "{other}");
        }
    }
}
