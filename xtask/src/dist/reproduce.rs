//! Builds and packs the last commit from nothing in two folders, and compares the packages.
//!
//! Both builds share `CARGO_HOME`, because its path is in panic messages.

use std::fs;
use std::path::Path;
use std::process::Command;

use super::{at, checksums};
use crate::run::{Result, cargo, root, run, stdout_of};

/// Prints the packages' hashes, or fails and keeps both folders.
pub(crate) fn reproduce(arguments: &[String]) -> Result {
    let (options, output) = match arguments {
        [] => (&["--image", "--lambda"][..], "target/dist"),
        [option] if option == "--all" => (&["--all"][..], "target/dist-all"),
        _ => return Err(format!("reproduce takes --all, and not {}", arguments.join(" "))),
    };
    let hashes = |folder: &Path| {
        run(Command::new("git").args(["clone", "--quiet"]).arg(root()).arg(folder))?;
        run(cargo(&["xtask", "dist"])
            .args(options)
            .current_dir(folder)
            .env("CARGO_TARGET_DIR", folder.join("target")))?;
        checksums(&folder.join(output))
    };
    // Outside the repository, because cargo also reads the settings of all folders above a build.
    let base = stdout_of(Command::new("mktemp").args(["-d", "-t", "strongroom-reproduce.XXXXXX"]))?;
    let base = Path::new(&base);
    let first = hashes(&base.join("one"))?;
    let second = hashes(&base.join("another/deeper-folder"))?;
    if first != second {
        return Err(format!("the two builds in {} differ:\n{first}\n\n{second}", base.display()));
    }
    println!("{first}\nBoth builds gave these bytes.");
    fs::remove_dir_all(base).map_err(at(base))
}
