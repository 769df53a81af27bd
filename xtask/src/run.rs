//! Runs other programs, and prints each command and its duration, unless only failures are wanted.

use std::fs::File;
use std::io::{BufRead as _, BufReader, Read as _};
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;

static IS_VERBOSE: AtomicBool = AtomicBool::new(true);

/// A result whose error is a message for the user.
pub(crate) type Result<T = ()> = std::result::Result<T, String>;

/// Without `is_verbose`, a command and its output are shown only if it fails.
pub(crate) fn set_verbose(is_verbose: bool) {
    IS_VERBOSE.store(is_verbose, Ordering::Relaxed);
}

pub(crate) fn is_verbose() -> bool {
    IS_VERBOSE.load(Ordering::Relaxed)
}

/// The repository's root.
pub(crate) fn root() -> PathBuf {
    let here = Path::new(env!("CARGO_MANIFEST_DIR"));
    here.parent().unwrap_or(here).to_path_buf()
}

/// The product's output folder: `target/release`.
pub(crate) fn release() -> PathBuf {
    root().join("target/release")
}

/// Refuses a `program` that cargo built outside `target`. The commands would take older programs from there.
pub(crate) fn check_target_folder(program: &Path) -> Result {
    let folders = [root().join("target/debug"), release()];
    if folders.iter().flat_map(|it| it.canonicalize()).any(|folder| program.starts_with(folder)) {
        return Ok(());
    }
    Err(format!(
        "cargo built {}, but the commands use the programs in target/: set CARGO_TARGET_DIR={}, \
         and give cargo no default target",
        program.display(),
        root().join("target").display()
    ))
}

/// Refuses a second run of a command in this folder, until the file is dropped.
pub(crate) fn lock(command: &str) -> Result<File> {
    lock_file(&root().join(format!("target/{command}.lock")), command)
}

fn lock_file(path: &Path, command: &str) -> Result<File> {
    let file = File::create(path).map_err(at(path))?;
    file.try_lock()
        .map_err(|e| format!("another {command} runs in this folder: wait for it ({e})"))?;
    Ok(file)
}

/// The number of cores that this process may use.
pub(crate) fn cores() -> usize {
    std::thread::available_parallelism().map_or(1, std::num::NonZero::get)
}

/// The folder of the tools that are fetched on first use.
pub(crate) fn tools() -> PathBuf {
    root().join("target/tools")
}

/// Turns a file's error into a message with its path.
pub(crate) fn at(path: &Path) -> impl FnOnce(std::io::Error) -> String {
    move |error| format!("{}: {error}", path.display())
}

/// The sorted paths in a folder.
pub(crate) fn entries(folder: &Path) -> Result<Vec<PathBuf>> {
    let entries = std::fs::read_dir(folder).map_err(at(folder))?;
    let mut paths: Vec<PathBuf> = entries.flatten().map(|entry| entry.path()).collect();
    paths.sort();
    Ok(paths)
}

/// The sorted files in a folder and below it.
pub(crate) fn files_below(folder: &Path) -> Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for path in entries(folder)? {
        files.extend(if path.is_dir() { files_below(&path)? } else { vec![path] });
    }
    Ok(files)
}

/// Removes a directory, if it exists.
pub(crate) fn clear(directory: &Path) -> Result {
    if directory.exists() {
        std::fs::remove_dir_all(directory).map_err(at(directory))
    } else {
        Ok(())
    }
}

/// Makes a directory with its parents, and returns it.
pub(crate) fn make(directory: &Path) -> Result<PathBuf> {
    std::fs::create_dir_all(directory).map_err(at(directory))?;
    Ok(directory.to_owned())
}

pub(crate) fn write(path: &Path, text: &str) -> Result {
    std::fs::write(path, text).map_err(at(path))
}

/// A cargo command in the repository's root.
pub(crate) fn cargo(arguments: &[&str]) -> Command {
    let mut command = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    command.args(arguments).current_dir(root());
    command
}

/// The same, quiet and at the lowest priority.
pub(crate) fn background_cargo(arguments: &[&str]) -> Command {
    let mut command = Command::new("nice");
    command.args(["-n", "19"]).arg(cargo(&[]).get_program()).args(arguments);
    command.env("CARGO_TERM_QUIET", "true").current_dir(root());
    command
}

/// Runs a command to its end and fails if it does.
pub(crate) fn run(command: &mut Command) -> Result {
    if is_verbose() {
        return announced(command, |command| command.status());
    }
    let mut output = Vec::new();
    let result = announced(command, |command| {
        let (mut reader, writer) = std::io::pipe()?;
        let child = command.stdout(writer.try_clone()?).stderr(writer).spawn();
        // The command holds the pipe open until it is given other streams.
        command.stdout(Stdio::null()).stderr(Stdio::null());
        reader.read_to_end(&mut output)?;
        child?.wait()
    });
    result.inspect_err(|_| eprint!("{}", String::from_utf8_lossy(&output)))
}

/// Runs a cargo command that builds, as [`run`] does, and passes on each JSON message, of which [`member`] reads a
/// part. The compiler's warnings are always shown.
pub(crate) fn messages(command: &mut Command, mut each: impl FnMut(&str)) -> Result {
    if !is_verbose() {
        command.env("CARGO_TERM_QUIET", "true");
    }
    announced(command, |command| {
        let command = command.args(["--message-format", "json-render-diagnostics"]);
        let mut child = command.stdout(Stdio::piped()).spawn()?;
        for message in child.stdout.take().into_iter().flat_map(|out| BufReader::new(out).lines()) {
            each(&message?);
        }
        child.wait()
    })
}

/// Has `execute` run the command, between a line that shows it and one with its duration.
fn announced(
    command: &mut Command,
    execute: impl FnOnce(&mut Command) -> std::io::Result<ExitStatus>,
) -> Result {
    let shown = shown(command);
    if is_verbose() {
        eprintln!("+ {shown}");
    }
    let begin = Instant::now();
    let status = execute(command).map_err(|e| format!("{shown}: {e}"))?;
    if is_verbose() {
        eprintln!("  {:.1} s", begin.elapsed().as_secs_f64());
    }
    if status.success() { Ok(()) } else { Err(format!("{shown}: {status}")) }
}

/// The end of a failed command's log: about a screen.
pub(crate) fn last_lines(log: &str) -> &str {
    log.rmatch_indices('\n').nth(40).map_or(log, |(at, _)| &log[at + 1..])
}

/// A string member of a cargo message.
pub(crate) fn member<'a>(message: &'a str, name: &str) -> Option<&'a str> {
    let (_, rest) = message.split_once(&format!("\"{name}\":\""))?;
    rest.split('"').next()
}

/// A command's output, without the last line's end.
pub(crate) fn stdout_of(command: &mut Command) -> Result<String> {
    let shown = shown(command);
    let output = command.output().map_err(|e| format!("{shown}: {e}"))?;
    if !output.status.success() {
        let error = String::from_utf8_lossy(&output.stderr).into_owned();
        return Err(format!("{shown}: {}: {error}", output.status));
    }
    Ok(String::from_utf8_lossy(&output.stdout).trim_end().to_owned())
}

/// Whether a program answers `--version`.
pub(crate) fn answers(program: &str, arguments: &[&str]) -> bool {
    Command::new(program)
        .args(arguments)
        .stdout(std::process::Stdio::null())
        .stderr(std::process::Stdio::null())
        .status()
        .is_ok_and(|s| s.success())
}

fn shown(command: &Command) -> String {
    let mut args = vec![command.get_program().to_string_lossy().into_owned()];
    if let Some(name) = Path::new(command.get_program()).file_name() {
        args[0] = name.to_string_lossy().into_owned();
    }
    args.extend(command.get_args().map(|a| a.to_string_lossy().into_owned()));
    args.join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn second_run_is_refused_while_the_first_holds_the_lock() {
        let path = std::env::temp_dir().join(format!("xtask-lock-{}", std::process::id()));
        let _first = lock_file(&path, "bench").unwrap();
        assert!(lock_file(&path, "bench").unwrap_err().starts_with("another bench runs"));
        std::fs::remove_file(path).unwrap();
    }

    #[test]
    fn other_target_folder_is_refused() {
        let target = root().join("target").canonicalize().unwrap();
        assert_eq!(check_target_folder(&target.join("debug/xtask")), Ok(()));
        for program in [target.join("other/debug/xtask"), "/tmp/debug/xtask".into()] {
            assert!(check_target_folder(&program).unwrap_err().contains("CARGO_TARGET_DIR="));
        }
    }
}
