//! Runs test programs as an ordinary user of a stock Debian would, although `--system` itself runs as root.
//!
//! The programs contain absolute paths of the repository, which that user may be unable to reach. So each process gets a
//! private mount namespace, in which a copy of the sources that the user owns is at the repository's path. No permission
//! changes outside `target`.

use std::ffi::OsString;
use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::debian::DEBIAN_PATH;
use crate::run::{Result, answers, at, entries, run, stdout_of};
use crate::{released, toolchains};

const USER: &str = "strongroom-test";

/// Debian's default limits. The hard limit of open files depends on the login, and stays.
const LIMITS: [&str; 2] = ["--memlock=8388608", "--nofile=1024:"];

/// The directories of `target` that the user only reads.
const BUILD_OUTPUTS: [&str; 4] = ["debug", "release", "dist", released::DIRECTORY];
/// The directory of `target` that the tests of both users write. It is the user's: see `strongroom_tests::alone_in`.
const DOWNLOADS: &str = "suites";

/// Variables that name root's own directories.
const ROOT_VARIABLES: [&str; 6] = ["CARGO", "LD_LIBRARY_PATH", "PYENV", "RUSTUP", "TMPDIR", "XDG_"];

/// Takes `SOURCE DESTINATION… -- DIRECTORY COMMAND…`.
const MOUNT_AND_RUN: &str = r#"
while [ "$1" != -- ]; do mount --rbind "$1" "$2"; shift 2; done
cd "$2"; shift 2; exec "$@""#;

/// The user, and their view of the repository.
pub(super) struct OrdinaryUser {
    /// Holds the copy and the mount points. It is deleted on drop.
    staging: PathBuf,
    /// Source and destination of each bind mount, in order.
    mounts: Vec<[PathBuf; 2]>,
    home: String,
    path: OsString,
}

impl OrdinaryUser {
    /// Adds the user to the machine if they are missing, and copies the repository's `files` for them.
    pub(super) fn prepare(repository: &Path, files: &[PathBuf]) -> Result<Self> {
        let target = repository.join("target");
        let mut path = target.join("toolchains/bin").into_os_string();
        path.push(format!(":{DEBIAN_PATH}"));
        let staging = target.join(format!("ordinary-user-{}", std::process::id()));
        let mut user = Self { staging, mounts: Vec::new(), home: home_of_user()?, path };

        // The staging directory replaces the outermost directory that the user can't enter.
        let closed = repository.ancestors().filter(|dir| !can_execute(dir)).last();
        let replaced = closed.unwrap_or(repository);
        let staged = |path: &Path| Some(user.staging.join(path.strip_prefix(replaced).ok()?));
        let copy = staged(repository).ok_or("the repository is outside its parent directory")?;

        copy_files(repository, files, &copy)?;
        for name in BUILD_OUTPUTS.into_iter().filter(|name| target.join(name).exists()) {
            make_readable(&target.join(name))?;
            user.add_mount(target.join(name), copy.join("target").join(name))?;
        }
        let downloads = target.join(DOWNLOADS);
        fs::create_dir_all(&downloads).map_err(at(&downloads))?;
        give_to_user(&downloads)?;
        user.add_mount(downloads, copy.join("target").join(DOWNLOADS))?;
        user.add_toolchains(&copy.join("target/toolchains"))?;
        give_to_user(&user.staging)?;
        user.mounts.push([user.staging.clone(), replaced.to_owned()]);
        Ok(user)
    }

    /// A command that runs `program` as the user in `directory`.
    pub(super) fn command(&self, program: &Path, directory: &Path) -> Command {
        let mut command = Command::new("unshare");
        command.args(["--mount", "--propagation=private", "sh", "-ec", MOUNT_AND_RUN, "sh"]);
        command.args(self.mounts.iter().flatten()).arg("--").arg(directory);
        command.arg("prlimit").args(LIMITS).args(setpriv()).arg(program);
        for (name, _) in std::env::vars_os() {
            if ROOT_VARIABLES.iter().any(|prefix| name.to_string_lossy().starts_with(prefix)) {
                command.env_remove(name);
            }
        }
        command.envs([("HOME", &*self.home), ("USER", USER), ("LOGNAME", USER)]);
        command.env("PATH", &self.path);
        command
    }

    fn add_mount(&mut self, source: PathBuf, destination: PathBuf) -> Result {
        fs::create_dir_all(&destination).map_err(at(&destination))?;
        self.mounts.push([source, destination]);
        Ok(())
    }

    /// Links the README's tools into `bin`. Rust is mounted too, because rustup keeps it in root's home.
    fn add_toolchains(&mut self, directory: &Path) -> Result {
        let sysroot = stdout_of(Command::new("rustc").args(["--print", "sysroot"]))?;
        let bin = directory.join("bin");
        fs::create_dir_all(&bin).map_err(at(&bin))?;
        for program in ["cargo", "rustc"] {
            symlink(format!("../sysroot/bin/{program}"), bin.join(program)).map_err(at(&bin))?;
        }
        for (name, file) in toolchains::programs()? {
            symlink(file, bin.join(name)).map_err(at(&bin))?;
        }
        self.add_mount(sysroot.into(), directory.join("sysroot"))
    }
}

impl Drop for OrdinaryUser {
    fn drop(&mut self) {
        // Nothing is mounted in it in this process's namespace.
        let _ = fs::remove_dir_all(&self.staging);
    }
}

/// Fails unless the user can run the toolchains. Adds the user to the machine if they are missing.
pub(super) fn require_toolchains() -> Result {
    home_of_user()?;
    match toolchains::programs()?.into_iter().find(|(_, file)| !can_execute(file)) {
        Some((_, file)) => Err(format!(
            "the user {USER} can't run {}: install it outside root's home",
            file.display()
        )),
        None => Ok(()),
    }
}

/// The command line that becomes the user. Leaving user id 0 drops all capabilities.
fn setpriv() -> [&'static str; 7] {
    ["setpriv", "--reuid", USER, "--regid", USER, "--init-groups", "--inh-caps=-all"]
}

/// Whether the user may run a file or enter a directory.
fn can_execute(path: &Path) -> bool {
    let [program, arguments @ ..] = setpriv();
    let mut command = Command::new(program);
    command.args(arguments).args(["test", "-x"]).arg(path);
    command.status().is_ok_and(|status| status.success())
}

/// Adds the user if necessary. SSH and Java look them up in the password database.
fn home_of_user() -> Result<String> {
    if !answers("getent", &["passwd", USER]) {
        run(Command::new("/usr/sbin/useradd")
            .args(["--system", "--user-group", "--create-home", "--shell=/bin/bash"])
            .arg(USER))?;
    }
    let entry = stdout_of(Command::new("getent").args(["passwd", USER]))?;
    entry.split(':').nth(5).map(str::to_owned).ok_or_else(|| format!("{USER} has no home"))
}

fn copy_files(repository: &Path, files: &[PathBuf], copy: &Path) -> Result {
    // git also lists deleted files.
    for file in files.iter().filter(|file| repository.join(file).is_file()) {
        let to = copy.join(file);
        fs::create_dir_all(to.parent().unwrap_or(copy)).map_err(at(&to))?;
        fs::copy(repository.join(file), &to).map_err(at(&to))?;
    }
    Ok(())
}

/// Root's umask may have closed the built files. The trees further down, which packages are made from, keep their modes.
fn make_readable(output: &Path) -> Result {
    let mut paths = entries(output)?;
    paths.retain(|path| !path.is_symlink());
    for paths in paths.chunks(1000) {
        stdout_of(Command::new("chmod").arg("go+rX").arg(output).args(paths))?;
    }
    // Cargo keeps the test programs there.
    let build = output.join("build");
    if build.exists() {
        stdout_of(Command::new("chmod").args(["-R", "go+rX"]).arg(build))?;
    }
    Ok(())
}

fn give_to_user(tree: &Path) -> Result {
    stdout_of(Command::new("chown").args(["-R", "-h", &format!("{USER}:")]).arg(tree)).map(drop)
}
