//! The manual's runbook must have an entry for each kind of problem and each alert.

use std::path::Path;

use strongroom_wire::health::ProblemKind;

const RUNBOOK: &str = "docs/manual/operate/runbook.md";

fn read(path: &str) -> String {
    std::fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join("../../..").join(path))
        .expect(path)
}

/// The text below a heading.
fn entry<'a>(runbook: &'a str, name: &str) -> Option<&'a str> {
    runbook.split_once(&format!("\n### {name}\n"))?.1.split("\n##").next()
}

#[test]
fn each_problem_kind_has_an_entry() {
    let runbook = read(RUNBOOK);
    assert!(ProblemKind::all().any(|kind| kind == ProblemKind::BackupExpiryHeld));
    let names = ProblemKind::all().map(ProblemKind::name);
    let missing: Vec<_> = names.filter(|name| entry(&runbook, name).is_none()).collect();
    assert!(missing.is_empty(), "{RUNBOOK} lacks {missing:?}");
}

#[test]
fn each_alert_links_to_an_entry_that_names_it() {
    let (runbook, rules) = (read(RUNBOOK), read("deploy/monitoring/alerts.yml"));
    let alerts: Vec<_> = rules.split("- alert: ").skip(1).collect();
    assert!(!alerts.is_empty());
    for rule in alerts {
        let name = rule.lines().next().unwrap();
        let link = rule.lines().find_map(|line| line.trim().strip_prefix("runbook_url: "));
        let anchor = link.and_then(|link| link.split_once(&format!("{RUNBOOK}#")));
        let text = anchor.and_then(|(_, anchor)| entry(&runbook, anchor.trim_end_matches('\'')));
        assert!(text.is_some_and(|text| text.contains(name)), "{name} has no entry in {RUNBOOK}");
    }
}
