//! A software bill of materials in CycloneDX 1.6: the crates that are compiled for a package, as Cargo.lock has them.
//!
//! AWS-LC and SQLite appear as `aws-lc-sys` and `libsqlite3-sys`.
//!
//! It has no time and no serial number, so one commit always gives the same bytes. Names, versions and SPDX expressions
//! are plain ASCII, for which Rust's `{:?}` is JSON.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;

use super::{VERSION, at};
use crate::run::{Result, cargo, root, stdout_of};

pub(super) const FILE: &str = "sbom.cdx.json";
const PRODUCT: &str = "strongroom";

/// `selection` names the packages and the target for `cargo tree`.
pub(super) fn text(selection: &[String]) -> Result<String> {
    let listed = [
        "tree",
        "--locked",
        "--prefix",
        "depth",
        "--edges",
        "normal,build",
        "--format",
        "|{p}|{l}|",
    ];
    let tree = stdout_of(cargo(&listed).args(selection))?;
    let path = root().join("Cargo.lock");
    let lock = fs::read_to_string(&path).map_err(at(&path))?;
    let mut components = BTreeSet::new();
    let mut edges: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    let mut parents = vec![PRODUCT.to_owned()];
    for line in tree.lines().filter(|line| !line.is_empty()) {
        let (depth, name, version, licence) =
            parse(line).ok_or_else(|| format!("cargo tree printed {line:?}"))?;
        components.insert(component(&lock, name, version, licence)?);
        let reference = format!("{name}@{version}");
        parents.truncate(depth + 1);
        edges.entry(parents[depth].clone()).or_default().insert(reference.clone());
        edges.entry(reference.clone()).or_default();
        parents.push(reference);
    }
    let edge =
        |(from, to)| format!(r#"{{"ref": {from:?}, "dependsOn": {:?}}}"#, Vec::from_iter(to));
    let [components, edges] = [Vec::from_iter(components), edges.into_iter().map(edge).collect()]
        .map(|list| list.join(",\n    "));
    Ok(format!(
        r#"{{
  "bomFormat": "CycloneDX",
  "specVersion": "1.6",
  "version": 1,
  "metadata": {{"component": {{"type": "application", "bom-ref": "{PRODUCT}", "name": "{PRODUCT}", "version": "{VERSION}"}}}},
  "components": [
    {components}
  ],
  "dependencies": [
    {edges}
  ]
}}
"#
    ))
}

/// Depth, name, version and licence from `2|name v1.2.3 (proc-macro)|MIT|`.
fn parse(line: &str) -> Option<(usize, &str, &str, &str)> {
    let mut fields = line.split('|');
    let (depth, mut package) = (fields.next()?.parse().ok()?, fields.next()?.split(' '));
    Some((depth, package.next()?, package.next()?.strip_prefix('v')?, fields.next()?))
}

fn component(lock: &str, name: &str, version: &str, licence: &str) -> Result<String> {
    let head = format!("name = {name:?}\nversion = {version:?}\n");
    let entry = lock.split("[[package]]\n").find(|entry| entry.starts_with(&head));
    let entry = entry.ok_or_else(|| format!("Cargo.lock lacks {name} {version}"))?;
    let mut json = format!(
        r#"{{"type": "library", "bom-ref": "{name}@{version}", "name": "{name}", "version": "{version}""#
    );
    if !licence.is_empty() {
        json += &format!(
            r#", "licenses": [{{"expression": {:?}}}]"#,
            licence.replace(" / ", "/").replace('/', " OR ")
        );
    }
    // Our own crates are in no registry, so they have neither.
    if let Some(checksum) = entry.lines().find_map(|line| line.strip_prefix("checksum = ")) {
        let purl = format!("pkg:cargo/{name}@{}", version.replace('+', "%2B"));
        json += &format!(
            r#", "purl": "{purl}", "hashes": [{{"alg": "SHA-256", "content": {checksum}}}]"#
        );
    }
    Ok(json + "}")
}
