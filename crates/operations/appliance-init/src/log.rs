//! Init's messages. They go into the kernel's log, which prints them on every console, and from there to the server.

use std::collections::VecDeque;
use std::fmt::Display;
use std::fs::File;
use std::io::{ErrorKind, Read as _, Write as _};
use std::time::Duration;

use rustix::fs::{Mode, OFlags};
use strongroom_files::escape;
use strongroom_protocols::appliance::layout::SYSTEM_LOG_FILE;

use crate::server;

const KERNEL_LOG: &str = "/dev/kmsg";
/// With `quiet`, the consoles show levels up to this one.
const CONSOLE_LEVEL: u8 = 3;
/// Warnings and worse. A boot has hundreds of other lines, which would hide the server's.
const COPIED_LEVEL_MAX: u16 = 4;
/// The kernel refuses a longer message.
const MESSAGE_BYTES_MAX: usize = 900;
const LINES_MAX: usize = 500;

pub(crate) fn print(message: impl Display) {
    let message = message.to_string();
    let message = escape::line(&message);
    let message = &message[..message.floor_char_boundary(MESSAGE_BYTES_MAX)];
    if write(KERNEL_LOG, &format!("<{CONSOLE_LEVEL}>appliance: {message}\n")).is_err() {
        let _ = writeln!(std::io::stderr(), "appliance: {message}");
    }
}

/// Prints on the serial line and the screen, but not into the log, which viewers can read.
pub(crate) fn print_secret(message: impl Display) {
    for console in ["/dev/ttyS0", "/dev/tty0"] {
        // A machine may have only one of them.
        let _ = write(console, &format!("appliance: {message}\n"));
    }
}

fn write(device: &str, text: &str) -> std::io::Result<()> {
    let flags = OFlags::WRONLY | OFlags::NOCTTY | OFlags::CLOEXEC;
    File::from(rustix::fs::open(device, flags, Mode::empty())?).write_all(text.as_bytes())
}

/// Keeps the log's last lines in the server's file.
pub(crate) fn start_copying() {
    std::thread::spawn(|| {
        if let Err(error) = copy() {
            print(format_args!("`strongroom logs` gets no more of the system's messages: {error}"));
        }
    });
}

fn copy() -> std::io::Result<()> {
    let flags = OFlags::RDONLY | OFlags::NONBLOCK | OFlags::CLOEXEC;
    let mut log = File::from(rustix::fs::open(KERNEL_LOG, flags, Mode::empty())?);
    let (mut lines, mut has_changed, mut record) = (VecDeque::new(), false, [0; 8192]);
    loop {
        match log.read(&mut record) {
            Ok(length) => {
                lines.extend(format_record(&String::from_utf8_lossy(&record[..length])));
                lines.drain(..lines.len().saturating_sub(LINES_MAX));
                has_changed = true;
            }
            Err(error) if error.kind() == ErrorKind::WouldBlock => {
                if std::mem::take(&mut has_changed) {
                    let text: String = lines.iter().map(String::as_str).collect();
                    server::share_file(SYSTEM_LOG_FILE, text.as_bytes())
                        .map_err(std::io::Error::other)?;
                }
                std::thread::sleep(Duration::from_secs(1));
            }
            // The kernel has overwritten records that were not read yet.
            Err(error) if error.kind() == ErrorKind::BrokenPipe => {}
            Err(error) => return Err(error),
        }
    }
}

/// From `PRIORITY,SEQUENCE,MICROSECONDS,FLAGS;TEXT` and further lines, a line as the console has it.
fn format_record(record: &str) -> Option<String> {
    let (header, text) = record.lines().next()?.split_once(';')?;
    let mut fields = header.split(',');
    // The bits above the level are the facility.
    let level = fields.next()?.parse::<u16>().ok()? % 8;
    let since_boot = Duration::from_micros(fields.nth(1)?.parse().ok()?);
    (level <= COPIED_LEVEL_MAX).then(|| format!("[{:12.6}] {text}\n", since_boot.as_secs_f64()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn kernel_record_becomes_one_line() {
        let line = format_record("11,339,5140900,-;virtio_blk: a; b\n SUBSYSTEM=virtio\n");
        assert_eq!(line.unwrap(), "[    5.140900] virtio_blk: a; b\n");
    }

    #[test]
    fn informational_record_is_left_out() {
        assert_eq!(format_record("6,339,5140900,-;pci 0000:00:01.0: BAR 0\n"), None);
    }
}
