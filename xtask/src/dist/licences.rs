//! The licence texts of everything linked into a program. The PKCS#11 module links nothing beyond what `strongroom`
//! links.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use super::entries;
use crate::run::{Result, cargo, root, stdout_of};

/// Our own licence, then each text with its crates. `linked` selects packages for `cargo tree`.
pub(super) fn text(linked: &[String]) -> Result<String> {
    let listed = ["tree", "--prefix", "none", "--edges", "normal", "--format", "{p}|{l}"];
    let tree = stdout_of(cargo(&listed).args(linked))?;
    let sources = sources()?;
    let mut texts: BTreeMap<String, Vec<String>> = BTreeMap::new();
    let mut lines: Vec<&str> = tree.lines().collect();
    lines.sort_unstable();
    lines.dedup();
    for line in lines {
        // "name v1.2.3|MIT OR Apache-2.0"; one of ours has its folder too, "(*)" marks one that came before.
        let (package, licence) = line.split_once('|').unwrap_or((line, ""));
        let licence = licence.trim_end_matches(" (*)");
        let mut words = package.split(' ');
        let (Some(name), Some(version), None) = (words.next(), words.next(), words.next()) else {
            continue;
        };
        let version = version.trim_start_matches('v');
        let folder =
            sources.iter().map(|s| s.join(format!("{name}-{version}"))).find(|f| f.exists());
        let folder =
            folder.ok_or_else(|| format!("the source of {name} {version} is not there"))?;
        for text in files(&folder)? {
            let owners = texts.entry(text).or_default();
            let owner = format!("{name} {version} ({licence})");
            if !owners.contains(&owner) {
                owners.push(owner);
            }
        }
    }
    let path = root().join("LICENSE");
    let own = fs::read_to_string(&path).map_err(|e| format!("{}: {e}", path.display()))?;
    let mut all = format!("Strongroom is under the Apache License 2.0.\n\n{own}");
    all += "\nIt holds the following, under their own licences.\n";
    for (text, owners) in texts {
        all += &format!("\n{}\n{}\n\n{}\n", "=".repeat(80), owners.join("\n"), text.trim_end());
    }
    Ok(all)
}

/// Where cargo keeps the sources of each registry.
fn sources() -> Result<Vec<PathBuf>> {
    let home = std::env::var_os("CARGO_HOME").map(PathBuf::from);
    let home = home.or_else(|| Some(PathBuf::from(std::env::var_os("HOME")?).join(".cargo")));
    let folder = home.ok_or("neither CARGO_HOME nor HOME is set")?.join("registry/src");
    entries(&folder)
}

/// The texts of a crate's licences, notices and copyrights.
fn files(folder: &Path) -> Result<Vec<String>> {
    let named = |path: &PathBuf| {
        let name = path.file_name().unwrap_or_default().to_string_lossy().to_uppercase();
        ["LICEN", "COPY", "NOTICE"].iter().any(|word| name.starts_with(word)) && path.is_file()
    };
    let read =
        |path: PathBuf| fs::read(path).map(|text| String::from_utf8_lossy(&text).into_owned());
    Ok(entries(folder)?.into_iter().filter(named).flat_map(read).collect())
}
