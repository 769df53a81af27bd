//! Seal `command`: the operator's program encrypts the seal's key.
//!
//! `PROGRAM wrap` gets the key in Base64 on standard input, and prints any bytes. `PROGRAM unwrap` gets those bytes,
//! and prints the Base64 again. Text survives a shell's variables and JSON.

use std::io::{self, Read, Write as _};
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::mpsc::{self, Receiver};
use std::thread;
use std::time::{Duration, Instant};

use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, STANDARD_NO_PAD};
use rustix::process::{Pid, Signal, WaitId, WaitIdOptions, kill_process_group, waitid};
use strongroom_crypto::SecretBytes;
use strongroom_description::seal::CommandSetting;
use strongroom_files::hex;
use strongroom_seal::ExternalSeal;
use zeroize::Zeroizing;

use super::failed;
use super::helper::KeyWrapper;

const TIMEOUT: Duration = Duration::from_secs(30);
/// For the pipes to close once the program has exited.
const OUTPUT_TIMEOUT: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// The key in Base64, without padding.
const KEY_CHARS: usize = 43;
const MESSAGE_CHARS_MAX: usize = 500;

type Output = Zeroizing<Vec<u8>>;

impl KeyWrapper for CommandSetting {
    fn wrap(&self, key: &SecretBytes) -> Result<Vec<u8>, String> {
        let text = Zeroizing::new(STANDARD.encode(key.as_bytes()));
        let wrapped = run(&self.program, "wrap", text.as_bytes())?;
        let contains =
            |part: &[u8]| wrapped.windows(part.len()).any(|it| it.eq_ignore_ascii_case(part));
        // A part is enough, and fits one line of an encoder's output.
        for part in [&key.as_bytes()[..15], &text.as_bytes()[..15]] {
            if contains(part)
                || contains(hex(part).as_bytes())
                || contains(STANDARD_NO_PAD.encode(part).as_bytes())
            {
                return Err(format!(
                    "`{} wrap` printed the key without encrypting it",
                    self.program.display()
                ));
            }
        }
        Ok(wrapped.to_vec())
    }

    fn unwrap(&self, wrapped: &[u8]) -> Result<SecretBytes, String> {
        STANDARD
            .decode(run(&self.program, "unwrap", wrapped)?.trim_ascii())
            .map(SecretBytes::new)
            .map_err(|_| {
                format!(
                    "`{} unwrap` must print the text that `wrap` got, and nothing else",
                    self.program.display()
                )
            })
    }
}

fn run(program: &Path, action: &str, input: &[u8]) -> Result<Output, String> {
    let name = format!("`{} {action}`", program.display());
    let mut child = Command::new(program)
        .arg(action)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .process_group(0)
        .spawn()
        .map_err(failed(format_args!("cannot run {name}")))?;
    let (stdin, input) = (child.stdin.take(), Zeroizing::new(input.to_vec()));
    // Its exit status says why it has not read the input.
    thread::spawn(move || stdin.map(|mut stdin| stdin.write_all(&input)));
    let (stdout, stderr) =
        (read_in_thread(child.stdout.take()), read_in_thread(child.stderr.take()));
    let has_exited = wait_for_exit(Pid::from_child(&child));
    // What it has started may have the key too. Until it is reaped, the group's id is not another's.
    let _ = kill_process_group(Pid::from_child(&child), Signal::KILL);
    let status = child.wait().map_err(failed(&name))?;
    if !has_exited {
        return Err(format!("{name} did not finish within {} s", TIMEOUT.as_secs()));
    }
    if !status.success() {
        let message = redact(&stderr.recv_timeout(OUTPUT_TIMEOUT).unwrap_or_default());
        return Err(format!("{name} failed ({status}): {message}")
            .trim_end_matches(": ")
            .to_owned());
    }
    stdout
        .recv_timeout(OUTPUT_TIMEOUT)
        .map_err(|_| format!("{name} left a process that holds its standard output"))
}

/// Whether the process exits in time. It is not reaped.
fn wait_for_exit(process: Pid) -> bool {
    let deadline = Instant::now() + TIMEOUT;
    let options = WaitIdOptions::EXITED | WaitIdOptions::NOHANG | WaitIdOptions::NOWAIT;
    while matches!(waitid(WaitId::Pid(process), options), Ok(None)) {
        if Instant::now() > deadline {
            return false;
        }
        thread::sleep(POLL_INTERVAL);
    }
    true
}

/// Keeps one byte more than the longest valid output, and discards the rest.
fn read_in_thread(pipe: Option<impl Read + Send + 'static>) -> Receiver<Output> {
    let (sender, receiver) = mpsc::channel();
    thread::spawn(move || {
        let (mut pipe, mut output) = (pipe?, Output::default());
        pipe.by_ref()
            .take(ExternalSeal::WRAPPED_BYTES_MAX as u64 + 1)
            .read_to_end(&mut output)
            .ok()?;
        io::copy(&mut pipe, &mut io::sink()).ok()?;
        sender.send(output).ok()
    });
    receiver
}

/// The end of a program's error output, without words that may hold the key: `set -x` would print it.
fn redact(stderr: &[u8]) -> String {
    let may_hold_key = |word: &str| {
        word.split(|it: char| !it.is_ascii_alphanumeric() && !"+/".contains(it))
            .any(|run| run.len() >= KEY_CHARS)
    };
    let text = String::from_utf8_lossy(stderr);
    let words: Vec<_> = text
        .split_whitespace()
        .map(|it| if may_hold_key(it) { "[redacted]" } else { it })
        .collect();
    let text = words.join(" ");
    text.chars().skip(text.chars().count().saturating_sub(MESSAGE_CHARS_MAX)).collect()
}
