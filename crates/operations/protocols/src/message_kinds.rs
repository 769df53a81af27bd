//! Gives kinds to the refusals and problems that HSMs, servers and gateways send as text.
//!
//! Versions up to 0.4.0 send no codes, and recognise these words themselves, so the words must not change. Receivers decide
//! by what this module returns.

use strongroom_hsm::{NO_BACKUP_RECIPIENT, PANIC_PREFIX};
use strongroom_wire::health::{Problem, ProblemKind};
use strongroom_wire::refusal::RefusalKind;
use strongroom_wire::{advice, command};

/// How a server's message begins if it fails to start its HSM.
pub const HSM_START_FAILURE: &str = "its HSM does not start";
/// Ends a server's message about a gateway that new credentials and a restart repair.
pub const RENEW_CURE: &str = "run `strongroom renew`";

/// Ends a server's refusal of a revoked credential.
const REVOKED: &str = "is revoked: the owner issues a new one with `strongroom credential add`";

/// The kind of a refusal on port 2224 or 2226: its `code`, or else what the text of a released version means.
pub fn refusal_kind(code: RefusalKind, text: &str) -> RefusalKind {
    match code {
        RefusalKind::Unspecified => released_refusal_kind(text),
        code => code,
    }
}

fn released_refusal_kind(text: &str) -> RefusalKind {
    let beginnings = [
        (PANIC_PREFIX, RefusalKind::Panic),
        (NO_BACKUP_RECIPIENT, RefusalKind::NoBackupRecipient),
        (HSM_START_FAILURE, RefusalKind::HsmStart),
        ("it is stopping or restarting", RefusalKind::Stopping),
        ("another `strongroom upgrade` is running", RefusalKind::Busy),
        ("another command has just changed the cluster", RefusalKind::Conflict),
        ("vault: another command has just changed the cluster", RefusalKind::Conflict),
    ];
    let by_end =
        if text.ends_with(REVOKED) { RefusalKind::CallerRevoked } else { RefusalKind::Other };
    beginnings
        .into_iter()
        .find(|(words, _)| text.starts_with(words))
        .map_or(by_end, |(_, kind)| kind)
}

/// The crypto users or auditors that an HSM reports as locked.
#[derive(Debug, PartialEq, Eq)]
pub struct LockedUsers {
    /// Their names.
    pub names: Vec<String>,
    /// If not, the HSM has named only the first few.
    pub is_complete: bool,
}

impl LockedUsers {
    /// `None` for other problems.
    pub fn of(problem: &Problem) -> Option<Self> {
        let role = match problem.kind() {
            ProblemKind::CryptoUserLocked => "crypto user",
            ProblemKind::AuditorLocked => "auditor",
            _ => return None,
        };
        let (list, _) = problem.message.strip_prefix(&lock_out_prefix(role))?.split_once(": ")?;
        let cut = list.split_once(" and ");
        let names = cut.map_or(list, |(first, _)| first).split(", ").map(str::to_owned).collect();
        Some(Self { names, is_complete: cut.is_none() })
    }
}

/// How a message about locked users of this role begins. Their names follow.
pub fn lock_out_prefix(role: &str) -> String {
    format!("failed logins have locked the {role} ")
}

/// What an HSM reports of the former kit's clients, without the cure. `None` for other problems.
pub fn former_kit_clients(problem: &Problem) -> Option<&str> {
    problem.message.split(": ").next().filter(|_| problem.kind() == ProblemKind::KitRotationPending)
}

/// Whether this is the error of a program up to 0.4.0, which can't try its seal for a running server.
pub fn lacks_seal_check(error: &str) -> bool {
    error.contains("unexpected argument '--check-seal'")
}

/// Whether a message reports or quotes a panic.
pub fn mentions_panic(message: &str) -> bool {
    message.contains(PANIC_PREFIX)
}

/// The cause in a gateway's answer to `/ping`, if the cluster refuses its login.
pub fn refused_gateway_login(answer: &str) -> Option<&str> {
    answer.split_once(": ").filter(|(_, cure)| cure.contains("restart")).map(|(cause, _)| cause)
}

/// Corrects the cure in a message about a failed start. The HSM's advice for a locked user does not help a gateway,
/// whose password only the recovery kit knows.
pub fn with_gateway_cure(problem: Problem) -> Problem {
    let message = &problem.message;
    let Some((before, _)) = message.split_once(" does not start: ") else { return problem };
    let cause = if message.contains("locked after too many failed logins") {
        "its user is locked"
    } else if message.contains("its password is outdated") {
        "its password is outdated"
    } else if message.contains("its key is not enrolled") {
        "its key is not enrolled"
    } else {
        return problem;
    };
    problem
        .with_message(advice![format!("{before} does not start: {cause}: run "), command!("renew")])
}

#[cfg(test)]
mod tests {
    use strongroom_description::GatewayKind;

    use super::*;

    #[test]
    fn locked_users_are_listed_as_far_as_named() {
        let locked = |kind, list: &str| {
            let message =
                format!("failed logins have locked the auditor {list}: set a new password");
            LockedUsers::of(&Problem::new(kind, message)).map(|it| (it.names, it.is_complete))
        };
        let names = vec!["a".to_owned(), "b".to_owned()];
        assert_eq!(locked(ProblemKind::AuditorLocked, "a, b"), Some((names.clone(), true)));
        assert_eq!(locked(ProblemKind::AuditorLocked, "a, b and 3 more"), Some((names, false)));
        assert_eq!(locked(ProblemKind::AdminLocked, "a"), None);
    }

    #[test]
    fn quoted_words_give_no_kind() {
        let quoting = |words| format!("cannot open {words}");
        for (words, kind) in
            [(PANIC_PREFIX, RefusalKind::Panic), (HSM_START_FAILURE, RefusalKind::HsmStart)]
        {
            assert_eq!(refusal_kind(RefusalKind::Unspecified, words), kind);
            assert_eq!(refusal_kind(RefusalKind::Unspecified, &quoting(words)), RefusalKind::Other);
            assert_eq!(refusal_kind(RefusalKind::Storage, words), RefusalKind::Storage);
        }
        let message =
            "the server a: its KMIP gateway does not start: its KMS gateway does not start";
        let problem = Problem::new(ProblemKind::GatewayDown, message);
        assert_eq!(GatewayKind::failed_in(&problem), Some(GatewayKind::Kmip));
    }

    #[test]
    fn released_servers_message_is_recognised_and_gets_a_working_cure() {
        let released = "the server a: its KMIP gateway does not start: the user is locked after too many failed \
                        logins: ask an admin (or the SO) to set a new password";
        let failed = |message| GatewayKind::failed_in(&Problem::new(ProblemKind::Other, message));
        assert_eq!(failed(released), Some(GatewayKind::Kmip));
        assert_eq!(
            with_gateway_cure(Problem::new(ProblemKind::GatewayDown, released)).message,
            "the server a: its KMIP gateway does not start: its user is locked: run `strongroom renew`"
        );
        assert_eq!(failed("the server a: its KMS gateway's certificate is valid"), None);
    }
}
