//! Logs and remembers panics, so that whoever started or asked this process learns of them, and where its log is.

use std::cell::RefCell;
use std::panic::{AssertUnwindSafe, PanicHookInfo, catch_unwind};
use std::sync::{LazyLock, Mutex};

use crate::lock;

/// Every report of a panic begins like this, also in the replies of port 2224.
pub const PANIC_PREFIX: &str = "internal error: panic";

/// The last panic of any thread.
static LAST: Mutex<Option<String>> = Mutex::new(None);

thread_local! {
    static LAST_OF_THREAD: RefCell<Option<String>> = const { RefCell::new(None) };
}

/// A parent that copies a child's log into its own passes its [`log_location`] in this variable.
pub(super) const PARENT_LOG_VARIABLE: &str = "STRONGROOM_PARENT_LOG";
const ON_STANDARD_ERROR: &str = "its log is on standard error (for a server, see `strongroom logs SERVER`; for a \
                                 service, `journalctl -u UNIT`; for a container, its logs)";

static LOG_LOCATION: LazyLock<String> = LazyLock::new(|| {
    let file = std::fs::read_link("/proc/self/fd/2").ok();
    match file {
        Some(file) if file.is_file() => format!("its log is {}", file.display()),
        Some(file) if file.as_os_str() == "/dev/null" => "it keeps no log".to_owned(),
        _ => std::env::var(PARENT_LOG_VARIABLE).unwrap_or_else(|_| ON_STANDARD_ERROR.to_owned()),
    }
});

/// From now on, panics are logged and remembered. It reads `/proc`, so call it before the process is confined.
pub fn record_panics() {
    LazyLock::force(&LOG_LOCATION);
    std::panic::set_hook(Box::new(|panic| {
        let description = describe(panic);
        // The thread may be ending.
        let _ = LAST_OF_THREAD.try_with(|last| last.replace(Some(description.clone())));
        *lock(&LAST) = Some(description.clone());
        tracing::error!("{description}");
    }));
}

/// Runs `work`.
///
/// # Errors
/// The description of its panic.
pub fn catch_panic<T>(work: impl FnOnce() -> T) -> Result<T, String> {
    catch_unwind(AssertUnwindSafe(work)).map_err(|_| of_this_thread())
}

/// Where this process logs, and so the children that inherit its standard error: "its log is …".
#[must_use]
pub fn log_location() -> &'static str {
    &LOG_LOCATION
}

/// The panic that this thread is unwinding from, or has caught. It may have begun in a thread that this one joined.
pub(crate) fn of_this_thread() -> String {
    LAST_OF_THREAD.take().or_else(last).unwrap_or_else(|| PANIC_PREFIX.to_owned())
}

/// The last panic of this process.
pub(crate) fn last() -> Option<String> {
    lock(&LAST).clone()
}

fn describe(panic: &PanicHookInfo<'_>) -> String {
    let place = panic.location().map(|at| format!(" at {at}")).unwrap_or_default();
    // A formatted message may hold request data. A literal can't.
    let literal = panic.payload().downcast_ref::<&str>().map(|text| format!(" ({text})"));
    format!("{PANIC_PREFIX}{place}{}; please report this bug", literal.unwrap_or_default())
}
