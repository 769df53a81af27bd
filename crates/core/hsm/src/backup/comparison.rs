//! Shows what a restore would change: a member compares a backup of its cluster with its state.

use strongroom_files::escape;
use strongroom_vault::{Handle, Replicator as _, RestoreDifference, Role};
use strongroom_wire::backup::BackupContents;

use super::format::BackupError;
use super::restore::{OpenedBackup, contents};
use crate::hsm::Member;

/// The most differences of one kind to list.
const LINES_MAX: usize = 1000;
/// Of each label, so that all lines fit into one reply. That of a KMIP object has up to 106.
const LABEL_CHARS_MAX: usize = 106;

/// Describes a backup and how it differs from the cluster.
///
/// # Errors
/// If the backup is from another cluster or has been altered.
pub(super) fn compare(
    member: &Member,
    backup: &OpenedBackup<'_>,
    with_labels: bool,
) -> Result<BackupContents, BackupError> {
    let (_, old) = backup.state()?;
    let state = member.node.state().read();
    if old.masking_domain() != state.masking_domain() {
        return Err(BackupError::NotNow(
            "cannot compare: this backup is from another cluster".to_owned(),
        ));
    }
    let difference = state.if_restored(&old);
    let (differences, difference_count) =
        (lines(&difference, with_labels), Some(difference.count() as u64));
    Ok(BackupContents { differences, difference_count, ..contents(&backup.header, &old) })
}

fn lines(difference: &RestoreDifference, with_labels: bool) -> Vec<String> {
    let RestoreDifference {
        users_back,
        passwords_back,
        users_lost,
        keys_back,
        keys_lost,
        keys_changed,
    } = difference;
    let mut lines = Vec::new();
    let user = |(name, role): &(String, Role), what: &str| {
        format!("{} {name} {what}", super::role_name(*role))
    };
    let key = |(handle, owner, label): &(Handle, String, Vec<u8>), what: &str| {
        let line = format!("key 0x{:016x} of {owner} {what}", handle.0);
        let label: String =
            escape::line(&String::from_utf8_lossy(label)).chars().take(LABEL_CHARS_MAX).collect();
        if with_labels && !label.is_empty() { format!("{line}: {label}") } else { line }
    };
    list(&mut lines, "comes back", users_back, user);
    list(&mut lines, "gets the password from the backup", passwords_back, user);
    list(&mut lines, "is lost", users_lost, user);
    list(&mut lines, "comes back", keys_back, key);
    list(&mut lines, "is lost", keys_lost, key);
    list(&mut lines, "gets the settings from the backup", keys_changed, key);
    lines
}

fn list<T>(lines: &mut Vec<String>, what: &str, of: &[T], name: impl Fn(&T, &str) -> String) {
    lines.extend(of.iter().take(LINES_MAX).map(|one| name(one, what)));
    if let Some(more) = of.len().checked_sub(LINES_MAX + 1) {
        lines.push(format!("and {} more: {what}", more + 1));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_comes_back_is_told_and_not_without_end() {
        let keys = |count| {
            (0..count).map(|n| (Handle(n), "alice".to_owned(), b"pay\n".to_vec())).collect()
        };
        let difference = RestoreDifference {
            users_back: vec![("mallory".to_owned(), Role::CryptoUser)],
            passwords_back: vec![("admin".to_owned(), Role::Admin)],
            keys_back: keys(LINES_MAX as u64 + 7),
            ..RestoreDifference::default()
        };
        assert_eq!(
            lines(&difference, true)[2],
            r"key 0x0000000000000000 of alice comes back: pay\u000a"
        );
        let lines = lines(&difference, false);
        assert_eq!(lines[0], "crypto user mallory comes back");
        assert_eq!(lines[1], "admin admin gets the password from the backup");
        assert_eq!(lines[2], "key 0x0000000000000000 of alice comes back");
        assert_eq!(lines.last().unwrap(), "and 7 more: comes back");
        assert_eq!(lines.len(), 2 + LINES_MAX + 1);
        assert_eq!(difference.count(), 2 + LINES_MAX + 7);
    }
}
