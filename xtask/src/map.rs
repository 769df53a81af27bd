//! ARCHITECTURE.md's tables of crates must list the dependencies that each `Cargo.toml` has. Servers must not depend
//! on the control plane, nor the planner on a crate that does I/O.

use std::collections::{BTreeMap, BTreeSet};

const SERVER_CRATES: [&str; 2] = ["server", "owner"];
const CONTROL_PLANE_CRATES: [&str; 5] = ["control", "console", "diagnosis", "host-agent", "region"];
const CRATES_WITHOUT_IO: [&str; 6] = ["description", "escape", "planner", "uri", "vault", "wire"];

/// Compares the tables with the manifests, given by crate. A row lists exactly the direct dependencies, or says `all`.
pub(crate) fn check(architecture: &str, manifests: &BTreeMap<String, String>) -> Vec<String> {
    let tables = architecture.split("| crate |").skip(1);
    let rows: BTreeMap<&str, BTreeSet<&str>> =
        tables.flat_map(|table| table.lines().skip(2).map_while(row)).collect();
    let gone = rows.keys().filter(|name| !manifests.contains_key(**name));
    let mut findings: Vec<_> =
        gone.map(|name| format!("ARCHITECTURE.md: there is no crate `{name}`")).collect();
    for (name, manifest) in manifests {
        let used = dependencies(manifest);
        if !rows.get(name.as_str()).is_some_and(|listed| *listed == used || listed.contains("all"))
        {
            let used = Vec::from_iter(used).join(", ");
            findings.push(format!("ARCHITECTURE.md: the row of `{name}` must list: {used}"));
        }
    }
    findings.extend(forbidden_dependencies(manifests));
    findings
}

fn forbidden_dependencies(manifests: &BTreeMap<String, String>) -> Vec<String> {
    let mut findings = Vec::new();
    let mut forbid = |start, is_forbidden: fn(&str) -> bool| {
        let (mut reached, mut next) = (BTreeSet::new(), vec![start]);
        while let Some(name) = next.pop() {
            if reached.insert(name) {
                next.extend(manifests.get(name).into_iter().flat_map(|it| dependencies(it)));
            }
        }
        let forbidden = reached.into_iter().filter(|name| is_forbidden(name));
        findings.extend(
            forbidden.map(|name| format!("`{start}` must not depend on `{name}`, directly or not")),
        );
    };
    for start in SERVER_CRATES {
        forbid(start, |name| CONTROL_PLANE_CRATES.contains(&name));
    }
    forbid("planner", |name| !CRATES_WITHOUT_IO.contains(&name));
    findings
}

/// The first cell, and the names in the last one without the remarks in brackets.
fn row(line: &str) -> Option<(&str, BTreeSet<&str>)> {
    let mut cells = line.strip_prefix('|')?.strip_suffix('|')?.split('|');
    let name = cells.next()?.trim().trim_matches('`');
    let listed = cells.next_back()?.split(['(', ')']).step_by(2).flat_map(|names| names.split(','));
    Some((name, listed.map(str::trim).filter(|name| !["", "–"].contains(name)).collect()))
}

/// The workspace's crates that a manifest uses outside of tests.
fn dependencies(manifest: &str) -> BTreeSet<&str> {
    let sections = manifest.split("\n[").filter_map(|section| section.split_once("]\n"));
    let wanted = sections.filter(|(title, _)| title.rsplit('.').next() == Some("dependencies"));
    let lines = wanted.flat_map(|(_, lines)| lines.lines());
    lines.filter_map(|line| line.strip_prefix("strongroom-")?.split(['.', ' ']).next()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn manifest(name: &str, used: &str) -> (String, String) {
        (name.to_owned(), format!("[package]\n[dependencies]\nstrongroom-{used}.workspace = true"))
    }

    #[test]
    fn planner_must_not_reach_a_crate_with_io() {
        let manifests = [manifest("planner", "description"), manifest("description", "files")];
        assert_eq!(
            forbidden_dependencies(&manifests.into()),
            ["`planner` must not depend on `files`, directly or not"]
        );
    }

    #[test]
    fn indirect_dependency_on_the_control_plane_is_found() {
        let findings = |used| {
            forbidden_dependencies(
                &[manifest("server", "provisioner"), manifest("provisioner", used)].into(),
            )
        };
        assert!(findings("wire").is_empty());
        assert_eq!(findings("console"), ["`server` must not depend on `console`, directly or not"]);
    }

    #[test]
    fn the_map_must_list_exactly_the_dependencies() {
        let manifest = "[package]\n[dependencies]\nstrongroom-pki.workspace = true\n[dev-dependencies]\nstrongroom-x = {}";
        let manifests = BTreeMap::from([("cli".to_owned(), manifest.to_owned())]);
        let faults =
            |row: &str| check(&format!("| crate | is | uses |\n|---|\n{row}\n"), &manifests).len();
        assert_eq!(faults("| `cli` | tools | pki (dates, names) |"), 0);
        assert_eq!(faults("| `cli` | tools | – |"), 1);
        assert_eq!(faults("| `cli` | tools | pki, wire |"), 1);
        assert_eq!(faults("| `old` | tools | pki |"), 2);
    }
}
