//! The report: a line for each part, with a remedy for each failure.

use serde_json::json;
use strongroom_console::StatusLevel;
use strongroom_provisioner::{Error, Progress, Result};
use strongroom_wire::cure::{Advice, CureContext};
use strongroom_wire::health::{Problem, ProblemKind, Severity};

use crate::names::problem_json;

/// The checks, in order.
const PARTS: [&str; 11] = [
    "configuration",
    "name resolution",
    "ports",
    "security group",
    "certificate chain",
    "clock",
    "version",
    "login",
    KEYS,
    SERVICES,
    APPLIANCES,
];
pub(crate) const KEYS: &str = "key availability";
/// The gateways and the API. This part is left out where the cluster's directory is not known.
pub(crate) const SERVICES: &str = "services";
/// This part is left out too if the cluster has never had an appliance.
pub(crate) const APPLIANCES: &str = "appliances";
/// The words of the client's check for [`ProblemKind::SingleHsm`].
pub(crate) const ONE_HSM: &str = "there is one HSM only: if it fails, its keys are lost";

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Verdict {
    Good,
    /// Programs work, but something needs attention.
    Warning,
    Failed,
}

/// One part.
#[derive(Clone, Debug)]
pub(crate) struct Finding {
    part: &'static str,
    verdict: Verdict,
    what: String,
    remedies: Vec<Advice>,
}

impl Finding {
    pub(crate) fn has_failed(&self) -> bool {
        self.verdict == Verdict::Failed
    }

    pub(crate) fn at_most_a_warning(self) -> Self {
        Self { verdict: self.verdict.min(Verdict::Warning), ..self }
    }

    fn remedy(&self, context: &CureContext) -> String {
        let printed =
            self.remedies.iter().filter(|it| !it.text.is_empty()).map(|it| it.print(context));
        printed.collect::<Vec<_>>().join("; ")
    }

    pub(crate) fn good(part: &'static str, what: impl Into<String>) -> Self {
        Self { part, verdict: Verdict::Good, what: what.into(), remedies: Vec::new() }
    }

    pub(crate) fn warning(
        part: &'static str,
        what: impl Into<String>,
        remedy: impl Into<Advice>,
    ) -> Self {
        Self { part, verdict: Verdict::Warning, what: what.into(), remedies: vec![remedy.into()] }
    }

    pub(crate) fn failed(
        part: &'static str,
        what: impl Into<String>,
        remedy: impl Into<Advice>,
    ) -> Self {
        Self { part, verdict: Verdict::Failed, what: what.into(), remedies: vec![remedy.into()] }
    }
}

/// The findings, at most one for each part.
#[derive(Debug, Default)]
pub struct DoctorReport {
    findings: Vec<Finding>,
    /// The other problems that `status` shows. They stand below [`KEYS`], and change no verdict.
    notes: Vec<Problem>,
    /// The cluster that its cures are for, once its directory is found.
    pub(crate) context: CureContext,
}

impl DoctorReport {
    /// A part gets its worst verdict and shows each problem once. Problems hide good findings.
    pub(crate) fn add(&mut self, finding: Finding) {
        debug_assert!(PARTS.contains(&finding.part));
        let Some(known) = self.findings.iter_mut().find(|known| known.part == finding.part) else {
            return self.findings.push(finding);
        };
        if known.verdict == Verdict::Good && finding.verdict != Verdict::Good {
            *known = finding;
        } else if known.verdict == Verdict::Good || finding.verdict != Verdict::Good {
            known.verdict = known.verdict.max(finding.verdict);
            if known.what.is_empty() {
                known.what = finding.what;
            } else if !known.what.contains(&finding.what) {
                known.what += &format!("; {}", finding.what);
            }
            let new = finding.remedies.into_iter().filter(|it| !known.remedies.contains(it));
            known.remedies.extend(new.collect::<Vec<_>>());
        }
    }

    /// Adds a problem of the health model, with the verdict of its severity.
    pub(crate) fn add_problem(
        &mut self,
        part: &'static str,
        problem: Problem,
        remedy: impl Into<Advice>,
    ) {
        let problem = problem.printed(&self.context);
        self.add(match problem.severity() {
            Severity::Notice => Finding::good(part, problem.message),
            Severity::Warning => Finding::warning(part, problem.message, remedy),
            Severity::Outage => Finding::failed(part, problem.message, remedy),
        });
    }

    /// Keeps the problems that no finding shows.
    pub(crate) fn add_notes(&mut self, mut problems: Vec<Problem>) {
        let has_text = |text: &str| self.findings.iter().any(|it| it.what.contains(text));
        let is_shown = |problem: &Problem| {
            has_text(&problem.message)
                || (problem.kind() == ProblemKind::SingleHsm && has_text(ONE_HSM))
        };
        problems.retain(|it| !is_shown(it));
        self.notes = problems;
    }

    /// Prints it. A part that was not checked gets a dash.
    pub fn print(&self, json: bool, output: &Progress) {
        let parts = PARTS
            .iter()
            .map(|part| (*part, self.findings.iter().find(|found| found.part == *part)));
        let parts =
            parts.filter(|(part, found)| ![SERVICES, APPLIANCES].contains(part) || found.is_some());
        if json {
            let parts: Vec<_> = parts
                .map(|(part, found)| {
                    let found = found.map(|found| {
                        let verdict = found.verdict.name();
                        json!({ "part": part, "verdict": verdict, "what": found.what, "remedy": found.remedy(&self.context) })
                    });
                    let mut object = found.unwrap_or_else(|| json!({ "part": part, "verdict": "unknown" }));
                    if part == KEYS {
                        object["notes"] = self.notes.iter().map(problem_json).collect();
                    }
                    object
                })
                .collect();
            return output.line(format_args!("{:#}", serde_json::Value::Array(parts)));
        }
        for (part, found) in parts {
            match found {
                Some(found) => {
                    output.line(format_args!("{:<5} {part}: {}", found.verdict.name(), found.what))
                }
                None => output.line(format_args!("-     {part}")),
            }
            if let Some(remedy) =
                found.map(|it| it.remedy(&self.context)).filter(|it| !it.is_empty())
            {
                output.line(format_args!("      → {remedy}"));
            }
            for note in self.notes.iter().filter(|_| part == KEYS) {
                output.line(format_args!("      ! {}", note.message));
            }
        }
    }

    pub(crate) fn for_console(self) -> Vec<strongroom_console::Finding> {
        let shown = |finding: Finding| {
            let (remedy, Finding { part, verdict, what, .. }) =
                (finding.remedy(&self.context), finding);
            let tone = match verdict {
                Verdict::Good => StatusLevel::Good,
                Verdict::Warning => StatusLevel::Warning,
                Verdict::Failed => StatusLevel::Bad,
            };
            strongroom_console::Finding { part, tone, what, remedy }
        };
        self.findings.into_iter().map(shown).collect()
    }

    /// Fails if a part does.
    pub fn result(&self) -> Result {
        let failed = self.findings.iter().filter(|found| found.verdict == Verdict::Failed);
        let failed: Vec<String> = failed.map(|found| format!("{} fails", found.part)).collect();
        Error::if_any(failed)
    }
}

impl Verdict {
    fn name(self) -> &'static str {
        match self {
            Self::Good => "ok",
            Self::Warning => "warn",
            Self::Failed => "FAIL",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn notes_are_the_problems_whose_message_no_finding_shows() {
        let unreachable = |message| Problem::new(ProblemKind::ServerUnreachable, message);
        let mut report = DoctorReport::default();
        report.add(Finding::failed(KEYS, "no key has this label", ""));
        report.add_problem(KEYS, unreachable("cannot reach a"), "");
        report.add_notes(vec![
            unreachable("cannot reach a"),
            unreachable("replace a"),
            Problem::new(ProblemKind::NoLeader, "no leader"),
        ]);
        let notes: Vec<_> = report.notes.iter().map(|it| it.message.as_str()).collect();
        assert_eq!(notes, ["replace a", "no leader"]);
    }
}
