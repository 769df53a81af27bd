//! The library's log. By default it writes only errors and the numbers of quorum requests, to stderr.
//!
//! `STRONGROOM_LOG` (`off`, `error`, `warn`, `info`, `debug`, `trace`) sets the level; the
//! configuration may name a file. Lines never hold a PIN, a key or data.
//!
//! The host's own logging is not touched: this copy of `tracing` is the library's alone (only the
//! functions of its interface leave the shared object). A line is one `write`, without any lock, so that a fork in
//! another thread leaves nothing locked; and a file is opened for each line, because a host that
//! becomes a daemon closes descriptors that it does not know. So a new file can begin with any line.

use std::fmt::Write as _;
use std::fs;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{OnceLock, RwLock};
use std::time::{SystemTime, UNIX_EPOCH};

use strongroom_client::config::{LogConfig, LogLevel, LogRotation};
use strongroom_pki::calendar::basic_time;
use tracing::field::{Field, Visit};
use tracing::level_filters::LevelFilter;
use tracing::span::{Attributes, Id, Record};
use tracing::{Event, Level, Metadata, Subscriber};

use crate::fork::PerProcess;
use crate::lock::write;

/// Verbosity: 0 is off, 1 errors, … 5 everything.
static VERBOSITY: AtomicUsize = AtomicUsize::new(1);
/// The log file, and when a new one is begun, if there is one. Replaced, never changed in place, so that reading needs
/// no lock.
static FILE: PerProcess<RwLock<Option<(PathBuf, LogRotation)>>> =
    PerProcess::new(|| RwLock::new(None), |_| ());
static INSTALLED: AtomicBool = AtomicBool::new(false);
/// The prefix of each line.
static LIBRARY: OnceLock<&'static str> = OnceLock::new();

/// Starts logging as the environment says, for the library of this name. Later calls read the
/// environment again.
pub fn start(library: &'static str) {
    LIBRARY.get_or_init(|| library);
    let level = std::env::var("STRONGROOM_LOG").ok();
    VERBOSITY.store(verbosity(level.as_deref()), Ordering::Relaxed);
    if !INSTALLED.swap(true, Ordering::AcqRel) {
        // Fails only if a subscriber is set already, which nobody but us can do here.
        let _ = tracing::subscriber::set_global_default(LineSubscriber);
        // The payload of a panic may hold data: only the place is logged.
        std::panic::set_hook(Box::new(|panic| {
            let place = panic.location().map(ToString::to_string);
            tracing::error!(
                "internal error at {}: please report it",
                place.as_deref().unwrap_or("an unknown location")
            );
        }));
    }
    tracing::callsite::rebuild_interest_cache();
}

/// Follows the configuration: its file, and its level if the environment names none. Without a file nothing but errors
/// is written, to stderr: a library does not talk unasked.
pub fn configure(logging: &LogConfig) {
    *write(FILE.get()) = logging.file.clone().map(|file| (file, logging.rotation));
    let asked = logging.file.is_some() || logging.terminal;
    if std::env::var_os("STRONGROOM_LOG").is_none() {
        let level = match logging.level {
            _ if !asked => 1,
            LogLevel::Off => 0,
            LogLevel::Error => 1,
            LogLevel::Warn => 2,
            LogLevel::Info => 3,
            LogLevel::Debug => 4,
            LogLevel::Trace => 5,
        };
        VERBOSITY.store(level, Ordering::Relaxed);
        tracing::callsite::rebuild_interest_cache();
    }
}

fn verbosity(level: Option<&str>) -> usize {
    match level.unwrap_or("error").to_ascii_lowercase().as_str() {
        "off" => 0,
        "warn" => 2,
        "info" => 3,
        "debug" => 4,
        "trace" => 5,
        _ => 1,
    }
}

fn rank(level: &Level) -> usize {
    match *level {
        Level::ERROR => 1,
        Level::WARN => 2,
        Level::INFO => 3,
        Level::DEBUG => 4,
        Level::TRACE => 5,
    }
}

/// Writes each event as one line.
struct LineSubscriber;

impl Subscriber for LineSubscriber {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        let level = if metadata.target() == strongroom_client::APPROVAL_LOG_TARGET {
            &Level::ERROR
        } else {
            metadata.level()
        };
        metadata.is_event() && rank(level) <= VERBOSITY.load(Ordering::Relaxed)
    }

    fn max_level_hint(&self) -> Option<LevelFilter> {
        Some(match VERBOSITY.load(Ordering::Relaxed) {
            0 => LevelFilter::OFF,
            1 | 2 => LevelFilter::WARN,
            3 => LevelFilter::INFO,
            4 => LevelFilter::DEBUG,
            _ => LevelFilter::TRACE,
        })
    }

    fn new_span(&self, _span: &Attributes<'_>) -> Id {
        Id::from_u64(1)
    }

    fn record(&self, _span: &Id, _values: &Record<'_>) {}

    fn record_follows_from(&self, _span: &Id, _follows: &Id) {}

    fn event(&self, event: &Event<'_>) {
        let level = event.metadata().level().as_str().to_ascii_lowercase();
        let mut line = format!("{}[{}]: {level}: ", library(), std::process::id());
        event.record(&mut FieldWriter(&mut line));
        line.push('\n');
        write_line(&line);
    }

    fn enter(&self, _span: &Id) {}

    fn exit(&self, _span: &Id) {}
}

fn library() -> &'static str {
    LIBRARY.get().copied().unwrap_or("strongroom")
}

/// Appends an event's message and fields.
struct FieldWriter<'a>(&'a mut String);

impl Visit for FieldWriter<'_> {
    fn record_debug(&mut self, field: &Field, value: &dyn std::fmt::Debug) {
        // Writing to a String does not fail.
        let _ = if field.name() == "message" {
            write!(self.0, "{value:?}")
        } else {
            write!(self.0, " {}={value:?}", field.name())
        };
    }

    fn record_str(&mut self, field: &Field, value: &str) {
        // Unlike a string, these arguments print without quotes.
        self.record_debug(field, &format_args!("{value}"));
    }
}

fn write_line(line: &str) {
    let file = FILE.get().try_read().ok().and_then(|file| file.clone());
    let written = file.is_some_and(|(file, rotation)| {
        let now = seconds(SystemTime::now());
        set_aside(&file, rotation, now);
        append(&file, format!("{} {line}", basic_time(now)).as_bytes()).is_ok()
    });
    if !written {
        say(line);
    }
}

fn append(file: &Path, line: &[u8]) -> std::io::Result<()> {
    let mut options = fs::OpenOptions::new();
    #[cfg(unix)]
    std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
    options.append(true).create(true).open(file)?.write_all(line)
}

/// Writes to standard error. A short or failed write is not repaired: there is nobody to tell.
fn say(line: &str) {
    #[cfg(unix)]
    // SAFETY: the pointer and length are those of one live string.
    unsafe {
        libc::write(libc::STDERR_FILENO, line.as_ptr().cast(), line.len());
    }
    #[cfg(windows)]
    let _ = std::io::stderr().write_all(line.as_bytes());
}

/// Gives the log file the name of its last line's time if that was in an earlier hour, day or week.
fn set_aside(file: &Path, rotation: LogRotation, now: u64) {
    const DAY: u64 = 86_400;
    let period = |seconds: u64| match rotation {
        LogRotation::Never => 0,
        LogRotation::Hourly => seconds / 3600,
        LogRotation::Daily => seconds / DAY,
        // 1970 began with a Thursday.
        LogRotation::Weekly => (seconds / DAY + 3) / 7,
    };
    let Ok(metadata) = file.symlink_metadata() else { return };
    let last = metadata.modified().map_or(now, seconds);
    if metadata.is_file() && period(last) != period(now) {
        let mut name = file.as_os_str().to_owned();
        name.push(format!(".{}", basic_time(last)));
        // Unlike a renaming, this replaces nothing if another process has done it a moment before.
        if fs::hard_link(file, name).is_ok() {
            let _ = fs::remove_file(file);
        }
    }
}

/// Seconds since 1970.
fn seconds(time: SystemTime) -> u64 {
    time.duration_since(UNIX_EPOCH).map_or(0, |since| since.as_secs())
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn a_log_of_yesterday_keeps_its_lines_under_another_name() {
        let folder = std::env::temp_dir().join(format!("strongroom-log-{}", std::process::id()));
        fs::create_dir_all(&folder).unwrap();
        let log = folder.join("log");
        fs::write(&log, "a line").unwrap();
        let evening = Duration::from_secs(1_793_921_400);
        fs::File::open(&log).unwrap().set_modified(UNIX_EPOCH + evening).unwrap();
        let hour_later = evening.as_secs() + 3600;
        set_aside(&log, LogRotation::Never, hour_later);
        set_aside(&log, LogRotation::Weekly, hour_later);
        assert!(log.exists());
        set_aside(&log, LogRotation::Daily, hour_later);
        assert!(!log.exists());
        let aside = folder.join(format!("log.{}", basic_time(evening.as_secs())));
        assert_eq!(fs::read_to_string(aside).unwrap(), "a line");
        fs::remove_dir_all(folder).unwrap();
    }

    #[test]
    fn an_unknown_level_shows_errors() {
        assert_eq!(verbosity(None), 1);
        assert_eq!(verbosity(Some("verbose")), 1);
        assert_eq!(verbosity(Some("TRACE")), 5);
        assert_eq!(verbosity(Some("off")), 0);
    }
}
