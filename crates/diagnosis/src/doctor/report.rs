//! The report: a line for each part, with a remedy for each failure.

use serde_json::json;
use strongroom_console::StatusLevel;

use crate::error::Error;
use crate::steps::say;

/// The checks, in order.
const PARTS: [&str; 9] = [
    "configuration",
    "name resolution",
    "ports",
    "security group",
    "certificate chain",
    "clock",
    "version",
    "login",
    "key availability",
];

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Verdict {
    Good,
    /// Programs work, but something needs attention.
    Warning,
    Failed,
}

/// One part.
#[derive(Clone, Debug)]
pub(super) struct Finding {
    part: &'static str,
    verdict: Verdict,
    what: String,
    remedy: String,
}

impl Finding {
    pub(super) fn has_failed(&self) -> bool {
        self.verdict == Verdict::Failed
    }

    pub(super) fn at_most_a_warning(self) -> Self {
        Self { verdict: self.verdict.min(Verdict::Warning), ..self }
    }

    pub(super) fn good(part: &'static str, what: impl Into<String>) -> Self {
        Self { part, verdict: Verdict::Good, what: what.into(), remedy: String::new() }
    }

    pub(super) fn warning(
        part: &'static str,
        what: impl Into<String>,
        remedy: &'static str,
    ) -> Self {
        Self { part, verdict: Verdict::Warning, what: what.into(), remedy: remedy.to_owned() }
    }

    pub(super) fn failed(
        part: &'static str,
        what: impl Into<String>,
        remedy: &'static str,
    ) -> Self {
        Self { part, verdict: Verdict::Failed, what: what.into(), remedy: remedy.to_owned() }
    }
}

#[derive(Debug, Default)]
pub(super) struct Report(Vec<Finding>);

impl Report {
    /// A part gets its worst verdict and shows each problem once. Problems hide good findings.
    pub(super) fn add(&mut self, finding: Finding) {
        debug_assert!(PARTS.contains(&finding.part));
        let Some(known) = self.0.iter_mut().find(|known| known.part == finding.part) else {
            return self.0.push(finding);
        };
        if known.verdict == Verdict::Good && finding.verdict != Verdict::Good {
            *known = finding;
        } else if known.verdict == Verdict::Good || finding.verdict != Verdict::Good {
            known.verdict = known.verdict.max(finding.verdict);
            for (text, more) in
                [(&mut known.what, finding.what), (&mut known.remedy, finding.remedy)]
            {
                if text.is_empty() {
                    *text = more;
                } else if !text.contains(&more) {
                    *text += &format!("; {more}");
                }
            }
        }
    }

    /// Prints it. A part that was not checked gets a dash.
    pub(super) fn say(&self, json: bool) {
        let parts =
            PARTS.iter().map(|part| (*part, self.0.iter().find(|found| found.part == *part)));
        if json {
            let parts: Vec<_> = parts
                .map(|(part, found)| {
                    let found = found.map(|found| {
                        let verdict = found.verdict.name();
                        json!({ "part": part, "verdict": verdict, "what": found.what, "remedy": found.remedy })
                    });
                    found.unwrap_or_else(|| json!({ "part": part, "verdict": "unknown" }))
                })
                .collect();
            return say(format_args!("{:#}", serde_json::Value::Array(parts)));
        }
        for (part, found) in parts {
            let Some(found) = found else {
                say(format_args!("-     {part}"));
                continue;
            };
            say(format_args!("{:<5} {part}: {}", found.verdict.name(), found.what));
            if !found.remedy.is_empty() {
                say(format_args!("      → {}", found.remedy));
            }
        }
    }

    pub(super) fn for_console(self) -> Vec<strongroom_console::Finding> {
        let shown = |Finding { part, verdict, what, remedy }| {
            let tone = match verdict {
                Verdict::Good => StatusLevel::Good,
                Verdict::Warning => StatusLevel::Warning,
                Verdict::Failed => StatusLevel::Bad,
            };
            strongroom_console::Finding { part, tone, what, remedy }
        };
        self.0.into_iter().map(shown).collect()
    }

    /// # Errors
    /// The parts that fail.
    pub(super) fn result(&self) -> Result<(), Error> {
        let failed = self.0.iter().filter(|found| found.verdict == Verdict::Failed);
        let failed: Vec<String> = failed.map(|found| format!("{} fails", found.part)).collect();
        if failed.is_empty() { Ok(()) } else { Err(Error::Broken(failed)) }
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
