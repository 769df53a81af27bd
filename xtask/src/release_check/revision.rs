//! Asks git which code is checked out, and whether a recorded commit still counts. The record's own changes never matter.

use std::process::Command;

use super::record;
use crate::run::{Result, root, stdout_of};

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
    if !without_record(&["status", "--porcelain"])?.is_empty() {
        commit.push(MODIFIED);
    }
    Ok(commit)
}

/// The commit for a result: `at_start`, marked as modified if the code has changed since.
pub(super) fn tested(at_start: &str) -> String {
    if at_start.ends_with(MODIFIED) || current().is_ok_and(|now| is_same_code(at_start, &now)) {
        return at_start.to_owned();
    }
    format!("{at_start}{MODIFIED}")
}

/// Whether two commits are known to have the same code.
pub(super) fn is_same_code(first: &str, second: &str) -> bool {
    is_plain(first)
        && is_plain(second)
        && without_record(&["diff", "--quiet", first, second]).is_ok()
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
fn is_plain(commit: &str) -> bool {
    !commit.is_empty() && commit.chars().all(|digit| digit.is_ascii_hexdigit())
}
