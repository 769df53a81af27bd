//! Unpacks packages into `target/tools`, without root and without running their scripts.
//!
//! apt works on package lists of its own there, and downloads whatever the machine lacks, dependencies included.

use std::ffi::OsString;
use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;

use super::packages::Package;
use super::{described, listed, missing, names};
use crate::run::{Result, answers, at, entries, run, stdout_of, tools};

/// Environment variables and their values.
pub(crate) type Environment = Vec<(&'static str, OsString)>;

/// Unpacks the packages that are neither installed nor unpacked yet. Returns the variables that make them found.
pub(crate) fn unpack(packages: &[Package]) -> Result<Environment> {
    let folder = tools().join("debian");
    let (root, list) = (folder.join("root"), folder.join("unpacked"));
    let unpacked = fs::read_to_string(&list).unwrap_or_default();
    let mut wanted = missing(packages);
    wanted.retain(|(name, _)| !unpacked.lines().any(|line| line == *name));
    if !wanted.is_empty() {
        if !answers("apt-get", &["--version"]) {
            return Err(format!("these tools need Debian or Ubuntu:\n{}", described(&wanted)));
        }
        eprintln!("Unpacking these packages into {}.\n{}", root.display(), listed(&wanted));
        for package in download(&folder, &names(&wanted))? {
            stdout_of(Command::new("dpkg-deb").arg("--extract").arg(&package).arg(&root))?;
            fs::remove_file(&package).map_err(at(&package))?;
        }
        link_to_installed_libraries(&root)?;
        fs::write(&list, unpacked + &names(&wanted).join("\n") + "\n").map_err(at(&list))?;
    }
    environment(&root)
}

/// Downloads packages with their missing dependencies, and returns the files.
fn download(folder: &Path, packages: &[&str]) -> Result<Vec<PathBuf>> {
    let (lists, archives) = (folder.join("lists"), folder.join("archives"));
    for partial in [lists.join("partial"), archives.join("partial")] {
        fs::create_dir_all(&partial).map_err(at(&partial))?;
    }
    let user = stdout_of(Command::new("id").arg("-un"))?;
    let configuration = folder.join("apt.conf");
    // The machine's hooks would refresh its own caches.
    let text = format!(
        "Dir::State::Lists {lists:?};\nDir::Cache {folder:?};\nDir::Cache::Archives {archives:?};\n\
         Dir::Log {folder:?};\nDebug::NoLocking true;\nAPT::Sandbox::User {user:?};\nAcquire::Languages none;\n\
         Acquire::IndexTargets::deb::DEP-11::DefaultEnabled false;\n#clear APT::Update::Pre-Invoke;\n\
         #clear APT::Update::Post-Invoke;\n#clear APT::Update::Post-Invoke-Success;\n"
    );
    fs::write(&configuration, text).map_err(at(&configuration))?;
    let apt = || {
        let mut apt = Command::new("apt-get");
        apt.args(["-qq", "-c"]).arg(&configuration);
        apt
    };
    run(apt().arg("update"))?;
    run(apt().args(["--download-only", "--no-install-recommends", "install"]).args(packages))?;
    let mut files = entries(&archives)?;
    files.retain(|file| file.extension().is_some_and(|extension| extension == "deb"));
    Ok(files)
}

/// A `-dev` package's `libNAME.so` links to a library beside it, which was not unpacked if the machine has it.
fn link_to_installed_libraries(root: &Path) -> Result {
    let installed = Path::new("/usr/lib").join(multiarch());
    for link in entries(&root.join("usr/lib").join(multiarch())).unwrap_or_default() {
        if let Some(target) = fs::read_link(&link).ok().filter(|_| !link.exists()) {
            fs::remove_file(&link).map_err(at(&link))?;
            symlink(installed.join(target), &link).map_err(at(&link))?;
        }
    }
    Ok(())
}

fn environment(root: &Path) -> Result<Environment> {
    let arch = multiarch();
    let libraries = [
        format!("usr/lib/{arch}"),
        format!("lib/{arch}"),
        format!("usr/lib/{arch}/systemd"),
        "usr/lib".to_owned(),
    ];
    let programs = ["usr/bin", "bin", "usr/sbin"].map(str::to_owned);
    let headers = ["usr/include".to_owned(), format!("usr/include/{arch}")];
    let mut environment = vec![("STRONGROOM_UNPACKED", root.into())];
    for (variable, folders) in [
        ("PATH", &programs[..]),
        ("LD_LIBRARY_PATH", &libraries),
        ("LIBRARY_PATH", &libraries),
        ("C_INCLUDE_PATH", &headers),
    ] {
        let before = std::env::var_os(variable);
        let folders = folders.iter().map(|folder| root.join(folder));
        let value =
            std::env::join_paths(folders.chain(before.iter().flat_map(std::env::split_paths)));
        environment.push((variable, value.map_err(|e| format!("{}: {e}", root.display()))?));
    }
    Ok(environment)
}

fn multiarch() -> String {
    format!("{}-linux-gnu", std::env::consts::ARCH)
}
