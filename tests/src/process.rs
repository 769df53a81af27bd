//! Finding and killing HSM processes, as an operator or an accident would.

use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use crate::{program, wait_until};

/// The process that serves an HSM's data folder, if one does.
#[must_use]
pub fn hsm_process(folder: &Path) -> Option<u32> {
    let folder = folder.as_os_str().as_encoded_bytes();
    std::fs::read_dir("/proc").ok()?.flatten().find_map(|entry| {
        let id: u32 = entry.file_name().to_str()?.parse().ok()?;
        let line = std::fs::read(entry.path().join("cmdline")).ok()?;
        let mut args = line.split(|byte| *byte == 0);
        let serves = args.next()?.ends_with(b"strongroom")
            && args.next() == Some(b"hsm")
            && args.any(|word| word.starts_with(folder));
        (serves && alive(id)).then_some(id)
    })
}

/// The words that an HSM was started with, for starting it again as a child.
///
/// # Panics
/// If the process is not there.
#[must_use]
pub fn command_line(process: u32) -> Vec<String> {
    let line = std::fs::read(format!("/proc/{process}/cmdline")).expect("a process");
    let args = line.split(|byte| *byte == 0).filter(|word| !word.is_empty());
    let args = args.skip(1).map(|word| String::from_utf8_lossy(word).into_owned());
    // The first word is a name, not a path, and only root may read an HSM's /proc/PID/exe.
    let path = crate::release().join("strongroom").to_string_lossy().into_owned();
    std::iter::once(path).chain(args.filter(|word| word != "--detached")).collect()
}

/// Starts a process with these arguments, and ignores its output.
///
/// # Panics
/// If it does not start.
#[must_use]
pub fn spawn(args: &[String]) -> Child {
    Command::new(&args[0]).args(&args[1..]).stdout(Stdio::null()).spawn().expect("a process")
}

/// A process that a test has started by hand. It is stopped in order when this is dropped.
pub struct ByHand(pub Child);

impl Drop for ByHand {
    fn drop(&mut self) {
        if matches!(self.0.try_wait(), Ok(None)) {
            signal(self.0.id(), "-TERM");
            let _ = self.0.wait();
        }
    }
}

/// kill -9, and waits until the process is gone.
///
/// # Panics
/// If it does not die.
pub fn kill_hard(process: u32) {
    end(process, "-KILL");
}

/// Sends a signal: `-STOP`, `-CONT`.
///
/// # Panics
/// If the process is not there.
pub fn signal(process: u32, signal: &str) {
    program("kill").args([signal, &process.to_string()]).ok();
}

/// Asks a process to stop in order, and waits until it has.
///
/// # Panics
/// If it does not.
pub fn stop(process: u32) {
    end(process, "-TERM");
}

fn end(process: u32, signal: &str) {
    let sent = program("kill").args([signal, &process.to_string()]).output();
    assert!(sent.status.success() || !alive(process), "kill {signal} {process}");
    let sent_at = Instant::now();
    wait_until(&format!("{process} ends after kill {signal}"), || !alive(process));
    assert!(
        sent_at.elapsed() < Duration::from_secs(20),
        "{process} is slow to end after kill {signal}"
    );
}

/// Whether a process has a thread left. It shows as a zombie earlier, while other threads still keep its locks and ports.
fn alive(process: u32) -> bool {
    let Ok(stat) = std::fs::read_to_string(format!("/proc/{process}/stat")) else { return false };
    // "PID (NAME) STATE …": the name may hold anything but ends at the last parenthesis.
    let Some((_, fields)) = stat.rsplit_once(") ") else { return false };
    let has_other_threads = !matches!(fields.split(' ').nth(17), Some("0" | "1"));
    has_other_threads || !fields.starts_with(['Z', 'X'])
}
