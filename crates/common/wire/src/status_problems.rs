//! The problems in an HSM's status, each with its kind.
//!
//! HSMs and servers up to version 0.3.0 send only text. This is the one place that recognises a problem's kind by its words.

use crate::admin::StatusReply;
use crate::cure::{Advice, CureSpan};
use crate::health::{Problem, ProblemKind};

/// Words of the released messages, which cannot change any more. The first match counts: a server's messages come first,
/// because they quote other errors, and then those that contain a user's text.
const RELEASED_MESSAGES: [(&str, ProblemKind); 25] = [
    (": its HSM does not start", ProblemKind::HsmDown),
    (" gateway does not start", ProblemKind::GatewayDown),
    (": it cannot make backups", ProblemKind::BackupFailing),
    (": it cannot archive its audit log", ProblemKind::AuditArchiveFailing),
    (": its backups are on its own disk", ProblemKind::BackupsOnOwnDisk),
    (" gateway's certificate is valid until", ProblemKind::CertificateExpiring),
    ("the scheduled deletion or expiry of ", ProblemKind::DestructionHeld),
    ("failed logins have locked the admin ", ProblemKind::AdminLocked),
    ("failed logins have locked the crypto user ", ProblemKind::CryptoUserLocked),
    ("failed logins have locked the auditor ", ProblemKind::AuditorLocked),
    (" has stopped serving clients", ProblemKind::HsmNotServing),
    (": its audit log is ", ProblemKind::AuditLogFull),
    (": its memory is not locked", ProblemKind::MemoryUnlocked),
    ("the cluster's time is stuck", ProblemKind::ClusterTimeStuck),
    ("the cluster has no leader", ProblemKind::NoLeader),
    (" has not responded ", ProblemKind::MemberUnreachable),
    (" has not been heard ", ProblemKind::MemberUnreachable),
    ("the cluster's certificate must be renewed", ProblemKind::ClusterKeyUnsigned),
    ("the cluster's secrets are being ", ProblemKind::SecretsRotating),
    ("join policy automatic", ProblemKind::AutomaticJoin),
    ("one HSM only", ProblemKind::SingleHsm),
    (" is waiting for ", ProblemKind::HsmNotServing),
    (" waits ", ProblemKind::HsmNotServing),
    (" serves nobody any more", ProblemKind::HsmNotServing),
    ("no leader is known", ProblemKind::NoLeader),
];

impl StatusReply {
    /// Adds a problem to `warnings`, where released programs look for it.
    pub fn warn(&mut self, kind: ProblemKind, message: impl Into<Advice>) {
        let (Advice { text, cures }, warning) = (message.into(), self.warnings.len() as u64);
        self.warnings.push(text);
        self.warning_kinds.push(kind.into());
        self.warning_cures.extend(cures.into_iter().map(|it| CureSpan { warning, ..it }));
    }

    /// The problems of `warnings`.
    pub fn warning_problems(&self) -> impl Iterator<Item = Problem> {
        self.warnings.iter().enumerate().map(|(index, message)| {
            let kind = match self.warning_kinds.get(index) {
                Some(number) => ProblemKind::try_from(*number).unwrap_or(ProblemKind::Other),
                None => released_kind(message),
            };
            let own = self.warning_cures.iter().filter(|it| it.warning == index as u64);
            let advice = Advice { text: message.clone(), cures: own.cloned().collect() };
            self.with_cures(Problem::new(kind, advice))
        })
    }

    /// The problems of `warnings` and of `problems`.
    pub fn all_problems(&self) -> impl Iterator<Item = Problem> {
        let with_kind = |problem: &Problem| match problem.kind {
            0 => Problem { kind: released_kind(&problem.message).into(), ..problem.clone() },
            _ => problem.clone(),
        };
        let problems = self.problems.iter().map(with_kind).map(|it| self.with_cures(it));
        self.warning_problems().chain(problems)
    }

    fn with_cures(&self, problem: Problem) -> Problem {
        match self.has_cures {
            true => problem,
            false => problem.with_message(Advice::from_released(&problem.message)),
        }
    }

    /// Its problems of one kind.
    pub fn problems_of(&self, kind: ProblemKind) -> impl Iterator<Item = Problem> {
        self.all_problems().filter(move |problem| problem.kind() == kind)
    }
}

fn released_kind(message: &str) -> ProblemKind {
    let found = RELEASED_MESSAGES.iter().find(|(words, _)| message.contains(words));
    found.map_or(ProblemKind::Other, |(_, kind)| *kind)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::health::Severity;

    fn kinds(status: &StatusReply) -> Vec<(ProblemKind, Severity)> {
        status.all_problems().map(|problem| (problem.kind(), problem.severity())).collect()
    }

    #[test]
    fn released_messages_get_their_kinds() {
        let message =
            "the server a: its KMIP gateway does not start: the cluster has no leader".to_owned();
        let status = StatusReply {
            warnings: vec!["one HSM only: its keys are lost with it".to_owned(), "new".to_owned()],
            problems: vec![
                Problem::new(ProblemKind::Other, message).with_severity(Severity::Outage),
            ],
            ..StatusReply::default()
        };
        let expected = [
            (ProblemKind::SingleHsm, Severity::Notice),
            (ProblemKind::Other, Severity::Warning),
            (ProblemKind::GatewayDown, Severity::Outage),
        ];
        assert_eq!(kinds(&status), expected);
    }

    #[test]
    fn stated_kind_overrides_the_words() {
        let problems = vec![Problem::new(ProblemKind::DestructionHeld, "one HSM only")];
        let mut status = StatusReply { problems, ..StatusReply::default() };
        status.warn(ProblemKind::RemovalUnfinished, "one HSM only");
        let expected = [ProblemKind::RemovalUnfinished, ProblemKind::DestructionHeld];
        assert_eq!(kinds(&status), expected.map(|kind| (kind, Severity::Warning)));
    }
}
