//! Rules for the documents: links lead somewhere, every page can be reached, and pages describe today.

use std::collections::{BTreeMap, BTreeSet};

/// The page that lists all others.
pub(crate) const INDEX: &str = "docs/README.md";

/// The only page of the manual that may name the earlier releases.
const UPGRADING: &str = "docs/manual/operate/upgrading.md";
const OLD_VERSIONS: [&str; 5] = ["0.1.0", "0.2.0", "0.3.0", "0.4.0", "0.5.0"];

const MONTHS: &str =
    "January February March April May June July August September October November December";

/// Checks Markdown pages, given by their paths in the repository.
pub(crate) fn check(
    pages: &BTreeMap<String, String>,
    exists: impl Fn(&str) -> bool,
) -> Vec<String> {
    let mut findings = Vec::new();
    for (name, text) in pages {
        for (target, anchor) in links(name, text) {
            if !exists(&target) {
                findings.push(format!("{name}: links to {target}, which does not exist"));
            } else if !anchor.is_empty()
                && pages.get(&target).is_some_and(|page| !anchors(page).contains(anchor))
            {
                findings.push(format!(
                    "{name}: links to {target}#{anchor}, which is not a heading there"
                ));
            }
        }
        if name.starts_with("docs/manual/") {
            findings.extend(wrong_terms(name, text));
        }
        if name.starts_with("docs/") {
            findings.extend(
                history(text).map(|line| format!("{name}: history belongs in commits: {line:.70}")),
            );
        }
    }
    let (mut reached, mut next) = (BTreeSet::new(), vec!["README.md".to_owned()]);
    while let Some(name) = next.pop() {
        if let Some(text) = pages.get(&name).filter(|_| reached.insert(name.clone())) {
            next.extend(links(&name, text).map(|(target, _)| target));
        }
    }
    let lost = pages.keys().filter(|name| name.starts_with("docs/") && !reached.contains(*name));
    findings.extend(lost.map(|name| format!("{name}: no links lead here from README.md")));
    if let Some(index) = pages.get(INDEX) {
        let listed: BTreeSet<String> = links(INDEX, index).map(|(target, _)| target).collect();
        let others = pages.keys().filter(|name| name.starts_with("docs/") && *name != INDEX);
        let unlisted = others.filter(|name| !listed.contains(*name));
        findings.extend(unlisted.map(|name| format!("{name}: is not listed in {INDEX}")));
    }
    findings
}

/// The lines outside of code blocks.
pub(crate) fn prose(text: &str) -> impl Iterator<Item = &str> {
    text.split("```").step_by(2).flat_map(str::lines)
}

/// Each link within the repository: its path from the root, and its anchor.
pub(crate) fn links<'a>(page: &'a str, text: &'a str) -> impl Iterator<Item = (String, &'a str)> {
    let targets = prose(text)
        .flat_map(|line| line.split("](").skip(1))
        .filter_map(|rest| rest.split(')').next());
    targets.filter(|target| !target.contains(':')).map(move |target| resolve(page, target))
}

/// The path from the root, and the anchor, of a relative link on a page.
pub(crate) fn resolve<'a>(page: &str, target: &'a str) -> (String, &'a str) {
    let (file, anchor) = target.split_once('#').unwrap_or((target, ""));
    let mut path: Vec<&str> = page.split('/').collect();
    if !file.is_empty() {
        path.pop();
    }
    for part in file.split('/') {
        match part {
            "" | "." => {}
            ".." if path.last().is_some_and(|last| *last != "..") => path.truncate(path.len() - 1),
            name => path.push(name),
        }
    }
    (path.join("/"), anchor)
}

/// The anchors that GitHub gives a page's headings.
fn anchors(text: &str) -> BTreeSet<String> {
    let headings = prose(text).filter_map(|line| line.strip_prefix('#'));
    let anchor = |heading: &str| {
        let words = heading.trim_start_matches('#').trim().to_lowercase().replace(' ', "-");
        words.replace(|c: char| !c.is_alphanumeric() && !"-_".contains(c), "")
    };
    headings.map(anchor).collect()
}

/// A finding for each line with a synonym of the manual's term, or with a remark on an old version.
fn wrong_terms<'a>(name: &'a str, text: &'a str) -> impl Iterator<Item = String> {
    let is_old_version =
        |word: &str| OLD_VERSIONS.contains(&word.trim_matches(['(', ')', '.', ',', ':', ';']));
    prose(text).filter_map(move |line| {
        // A released option may have the synonym in its name.
        let mut words = line.split('`').step_by(2);
        let problem = if words.any(|part| part.to_lowercase().contains("folder")) {
            "say \"directory\""
        } else if name != UPGRADING && line.split([' ', '\'']).any(is_old_version) {
            "remarks on old versions belong in upgrading.md"
        } else {
            return None;
        };
        Some(format!("{name}: {problem}: {line:.70}"))
    })
}

/// Lines that tell history: a commit, a dated heading, or a second date in one section. One date may stand beside
/// a section's figures.
fn history(text: &str) -> impl Iterator<Item = &str> {
    let mut dates = BTreeSet::new();
    prose(text).filter(move |line| {
        let is_heading = line.starts_with('#');
        if is_heading {
            dates.clear();
        }
        let words: Vec<&str> =
            line.split(|c: char| !c.is_alphanumeric()).filter(|word| !word.is_empty()).collect();
        words.windows(2).any(|pair| {
            let (first, second) = (pair[0], pair[1]);
            let is_commit = first == "commit"
                && second.len() >= 7
                && second.bytes().all(|b| b.is_ascii_hexdigit());
            let is_date =
                first.parse::<u8>().is_ok() && MONTHS.split(' ').any(|month| month == second);
            is_commit || is_date && dates.insert((first, second)) && (is_heading || dates.len() > 1)
        })
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn findings(readme: &str, page: &str) -> String {
        let pages = BTreeMap::from([
            ("README.md".into(), readme.into()),
            ("docs/a.md".into(), page.into()),
        ]);
        check(&pages, |path| pages.contains_key(path)).concat()
    }

    #[test]
    fn a_page_must_be_listed_in_the_index() {
        let check_index = |index: &str| {
            let readme = "[all](docs/README.md), [a](docs/a.md)";
            let pages = [("README.md", readme), (INDEX, index), ("docs/a.md", "")];
            check(&pages.map(|(name, text)| (name.into(), text.into())).into(), |_| true).concat()
        };
        assert_eq!(check_index("[a](a.md)"), "");
        assert_eq!(check_index(""), "docs/a.md: is not listed in docs/README.md");
    }

    #[test]
    fn synonyms_and_old_versions_are_found() {
        let count = |name, text| wrong_terms(name, text).count();
        assert_eq!(count("a.md", "A Folder.\nSince 0.3.0.\nAt 10.1.0.1\n```\nfolder\n```"), 2);
        assert_eq!(count(UPGRADING, "Since 0.3.0."), 0);
    }

    #[test]
    fn each_rule_for_documents_finds_its_fault() {
        let readme = "[a](docs/a.md#the-tokens-bytes)";
        let good = "# The `token`'s bytes\n[up](../README.md), 3 May 2026\n# Next\n4 May 2026\n";
        assert_eq!(findings(readme, good), "");
        assert!(findings("", good).contains("no links lead here"));
        for (more, expected) in [
            ("[b](b.md)", "docs/b.md, which does not exist"),
            ("[c](#code)\n```\n# code\n```", "not a heading"),
            ("Before, on 1 May", "history"),
            ("# 4 May 2026", "history"),
            ("in commit fc4ce16", "history"),
        ] {
            assert!(findings(readme, &format!("{good}{more}")).contains(expected), "{more}");
        }
    }
}
