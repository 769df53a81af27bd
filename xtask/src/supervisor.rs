//! Runs a command with a time limit, and ends every process that it started.
//!
//! HSMs and daemons detach from their starters, so a process group does not hold them. The supervisor is a second xtask
//! process that adopts such orphans (`PR_SET_CHILD_SUBREAPER`). That also lets it add up their processor time. It ends
//! them when the command ends, at the time limit, or when the first xtask dies, even by SIGKILL.

use std::fs::{self, File};
use std::io::{self, Read as _, Write as _};
use std::os::unix::process::{CommandExt as _, ExitStatusExt as _};
use std::path::PathBuf;
use std::process::{Command, ExitStatus, Stdio};
use std::sync::mpsc;
use std::time::{Duration, Instant};

use rustix::io::Errno;
use rustix::process::{Pid, Signal, WaitOptions, getpid, kill_process, set_child_subreaper, wait};

use crate::run::{Result, root};

/// xtask's hidden command for [`supervise`].
pub(crate) const COMMAND: &str = "supervise";

/// Begins the last line of a command's log, if it was killed while it had children. They show what it waited for.
pub(crate) const CHILDREN: &str = "its children were: ";

/// The unit of the times in `/proc/PID/stat` (`USER_HZ`), on all architectures that we support.
const TICKS_PER_SECOND: f64 = 100.0;

/// How a supervised command ended, and what it cost.
pub(crate) struct Outcome {
    /// `None` if it was killed at the time limit.
    pub(crate) status: Option<ExitStatus>,
    pub(crate) seconds: f64,
    /// The processor time of the command and of all processes that it started.
    pub(crate) cpu_seconds: f64,
}

/// This program. In xtask's own tests, `current_exe` would be the test program.
pub(crate) fn xtask() -> PathBuf {
    root().join("target/debug/xtask")
}

/// Runs `command` to its end, with all its output in `log`.
pub(crate) fn run(command: &Command, timeout: Duration, log: File) -> io::Result<Outcome> {
    let mut supervisor = Command::new(xtask());
    supervisor.args([COMMAND, &timeout.as_millis().to_string()]);
    supervisor.arg(command.get_program()).args(command.get_args());
    supervisor.current_dir(command.get_current_dir().unwrap_or(&root()));
    for (name, value) in command.get_envs() {
        match value {
            Some(value) => supervisor.env(name, value),
            None => supervisor.env_remove(name),
        };
    }
    // Ctrl-C must not reach the supervisor, which has work to do then.
    supervisor.process_group(0).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(log);
    let begin = Instant::now();
    let mut child = supervisor.spawn()?;
    let _open_until_the_end = child.stdin.take();
    let report = String::from_utf8_lossy(&child.wait_with_output()?.stdout).into_owned();
    let (status, ticks) = report
        .trim_end()
        .split_once(' ')
        .ok_or_else(|| io::Error::other("the command could not be started or supervised"))?;
    Ok(Outcome {
        status: status.parse().ok().map(ExitStatus::from_raw),
        seconds: begin.elapsed().as_secs_f64(),
        cpu_seconds: ticks.parse::<f64>().map_err(io::Error::other)? / TICKS_PER_SECOND,
    })
}

/// The supervisor's own process: `TIMEOUT_MS PROGRAM ARGUMENT…`. Prints the wait status, or `-`, and the clock ticks.
pub(crate) fn supervise(arguments: &[String]) -> Result {
    let [timeout_ms, program, arguments @ ..] = arguments else {
        return Err(format!("{COMMAND} takes a time limit in milliseconds and a command"));
    };
    let timeout =
        Duration::from_millis(timeout_ms.parse().map_err(|e| format!("{timeout_ms}: {e}"))?);
    // `pkill xtask` must leave it running, so that it can end the others.
    let _ = fs::write("/proc/self/comm", "test-supervisor");
    set_child_subreaper(Some(getpid())).map_err(|e| format!("cannot adopt orphans: {e}"))?;
    let child = Command::new(program)
        .args(arguments)
        .stdin(Stdio::null())
        .stdout(io::stderr())
        .spawn()
        .map_err(|e| format!("{program}: {e}"))?;
    let id = child.id();

    let (events, received) = mpsc::channel();
    let parent_gone = events.clone();
    std::thread::spawn(move || {
        let _ = io::stdin().read(&mut [0]);
        parent_gone.send(None)
    });
    let reaper = std::thread::spawn(move || {
        loop {
            match wait(WaitOptions::empty()) {
                Ok(Some((process, status))) if process == Pid::from_child(&child) => {
                    let _ = events.send(Some(status.as_raw()));
                }
                Ok(_) | Err(Errno::INTR) => {}
                // No child is left.
                Err(_) => return,
            }
        }
    });
    let status = received.recv_timeout(timeout).ok().flatten();
    let running = if status.is_none() { children(id) } else { Vec::new() };
    let names: Vec<String> = running.into_iter().filter_map(name).collect();
    // The children of each killed process become ours.
    while !reaper.is_finished() {
        std::thread::sleep(Duration::from_millis(1));
        for process in children(std::process::id()) {
            let _ = kill_process(process, Signal::KILL);
        }
    }
    if !names.is_empty() {
        let _ = writeln!(io::stderr(), "\n{CHILDREN}{}", names.join(", "));
    }
    let fields = stat_fields("self");
    // proc_pid_stat(5): cutime and cstime.
    let ticks: u64 = fields.iter().skip(13).take(2).filter_map(|n| n.parse::<u64>().ok()).sum();
    let status = status.map_or("-".to_owned(), |status| status.to_string());
    // Nobody reads this if the parent is gone.
    let _ = writeln!(io::stdout(), "{status} {ticks}");
    Ok(())
}

fn children(parent: u32) -> Vec<Pid> {
    let parent = parent.to_string();
    let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
    let processes = entries.filter_map(|entry| entry.file_name().to_str()?.parse::<i32>().ok());
    let is_child = |process: &i32| stat_fields(&process.to_string()).get(1) == Some(&parent);
    processes.filter(is_child).filter_map(Pid::from_raw).collect()
}

/// Without its arguments, which may hold a PIN.
fn name(process: Pid) -> Option<String> {
    let name = fs::read_to_string(format!("/proc/{}/comm", process.as_raw_nonzero())).ok()?;
    Some(name.trim_end().to_owned())
}

/// The fields of `/proc/PROCESS/stat` after the name, which may contain blanks: state, parent, and so on.
fn stat_fields(process: &str) -> Vec<String> {
    let stat = fs::read(format!("/proc/{process}/stat")).unwrap_or_default();
    let stat = String::from_utf8_lossy(&stat);
    let fields = stat.rsplit_once(") ").map_or("", |(_, fields)| fields);
    fields.split(' ').map(str::to_owned).collect()
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead as _, BufReader};
    use std::os::fd::OwnedFd;
    use std::path::Path;

    use super::*;

    /// Starts a process that detaches and has a child of its own, and prints both ids.
    const DETACH: &str =
        "(setsid sh -c 'sleep 1000 >&- 2>&- & echo $$ $!; exec >&- 2>&-; wait' &) | cat";

    fn assert_ended(ids: &str) {
        assert_eq!(ids.split_whitespace().count(), 2, "{ids}");
        assert!(ids.split_whitespace().all(|id| !Path::new("/proc").join(id).exists()), "{ids}");
    }

    fn run_script(script: &str, timeout: Duration) -> (Outcome, String) {
        let (output, log) = io::pipe().unwrap();
        let outcome =
            run(Command::new("sh").args(["-c", script]), timeout, OwnedFd::from(log).into());
        (outcome.unwrap(), io::read_to_string(output).unwrap())
    }

    #[test]
    fn detached_processes_end_with_the_command() {
        let (outcome, ids) = run_script(&format!("{DETACH}; exit 3"), Duration::from_secs(600));
        assert_eq!(outcome.status.and_then(|status| status.code()), Some(3));
        assert_ended(&ids);
    }

    #[test]
    fn command_is_killed_at_the_time_limit() {
        assert_eq!(run_script("sleep 1000", Duration::from_millis(50)).0.status, None);
    }

    #[test]
    fn processes_end_when_the_parent_is_gone() {
        let mut supervisor = Command::new(xtask())
            .args([COMMAND, "600000", "sh", "-c", &format!("{DETACH}; sleep 1000")])
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap();
        let ids =
            BufReader::new(supervisor.stderr.take().unwrap()).lines().next().unwrap().unwrap();
        // Closes its standard input, as the parent's death does.
        assert!(supervisor.wait().unwrap().success());
        assert_ended(&ids);
    }
}
