//! Mounts the kernel's file systems, loads the image's modules, and closes every way to run or inspect other code.
//!
//! The kernel's command line, in deploy/appliance/build_image.py, has already set lockdown and turned the keyboard off.

use std::fs;
use std::path::{Path, PathBuf};

use nix::mount::MsFlags;
use rustix::process::{Resource, Rlimit, setrlimit};
use rustix::system::{RebootCommand, reboot};
use rustix::termios::{self, ControlModes, InputModes, LocalModes, OptionalActions};
use strongroom_protocols::appliance::layout::RUNTIME_DIR;

use crate::{Result, failed, modules};

const OPEN_FILES_MAX: u64 = 65_536;
/// nix has no name for it.
const MS_NOSYMFOLLOW: MsFlags = MsFlags::from_bits_retain(0x100);

/// Files under /proc/sys. A kernel that lacks one of them is refused.
const RESTRICTIONS: [(&str, &str); 14] = [
    ("kernel/modprobe", "\n"),
    ("kernel/modules_disabled", "1"),
    ("kernel/kexec_load_disabled", "1"),
    ("kernel/sysrq", "0"),
    ("kernel/yama/ptrace_scope", "3"),
    ("kernel/unprivileged_bpf_disabled", "1"),
    ("kernel/perf_event_paranoid", "3"),
    ("kernel/io_uring_disabled", "2"),
    ("kernel/dmesg_restrict", "1"),
    ("kernel/kptr_restrict", "2"),
    ("user/max_user_namespaces", "0"),
    ("vm/memfd_noexec", "2"),
    ("fs/protected_symlinks", "1"),
    ("fs/protected_hardlinks", "1"),
];

pub(crate) fn start() -> Result {
    ignore_console_input();
    mount("devtmpfs", "/dev", "devtmpfs", "")?;
    mount("proc", "/proc", "proc", "")?;
    mount("sysfs", "/sys", "sysfs", "")?;
    mount("tmpfs", "/run", "tmpfs", "mode=755,size=16m")?;
    fs::create_dir(RUNTIME_DIR).map_err(failed(RUNTIME_DIR))?;
    modules::load()?;
    for (name, value) in RESTRICTIONS {
        fs::write(format!("/proc/sys/{name}"), value)
            .map_err(failed(format!("cannot set {name}")))?;
    }
    let read_only = MsFlags::MS_REMOUNT | MsFlags::MS_RDONLY | MsFlags::MS_NOSUID;
    nix::mount::mount(None::<&str>, "/", None::<&str>, read_only, None::<&str>)
        .map_err(failed("cannot make / read-only"))?;
    restrict_processes().map_err(failed("cannot set the limits of processes"))
}

/// Mounts a file system from which nothing can be executed.
pub(crate) fn mount(source: &str, target: &str, kind: &str, options: &str) -> Result {
    let mut flags = MsFlags::MS_NOEXEC | MsFlags::MS_NOSUID | MsFlags::MS_NOATIME;
    flags.set(MsFlags::MS_NODEV, kind != "devtmpfs");
    // The volume may be planted, and the server makes no links.
    flags.set(MS_NOSYMFOLLOW, kind == "ext4");
    nix::mount::mount(Some(source), target, Some(kind), flags, Some(options))
        .map_err(failed(format!("cannot mount {target}")))
}

pub(crate) fn unmount(target: &str) -> Result {
    nix::mount::umount(target).map_err(failed(format!("cannot unmount {target}")))
}

/// The sorted paths in a directory; none if it can't be read.
pub(crate) fn entries(directory: impl AsRef<Path>) -> Vec<PathBuf> {
    let mut paths: Vec<_> =
        fs::read_dir(directory).into_iter().flatten().flatten().map(|it| it.path()).collect();
    paths.sort();
    paths
}

/// Nobody reads the console, but its line discipline would still echo, and Ctrl-S would block the server's log.
fn ignore_console_input() {
    // A machine need not have a serial port.
    let console = std::io::stdin();
    if let Ok(mut modes) = termios::tcgetattr(&console) {
        modes.input_modes = InputModes::IGNBRK;
        modes.local_modes = LocalModes::empty();
        modes.control_modes.remove(ControlModes::CREAD);
        let _ = termios::tcsetattr(&console, OptionalActions::Now, &modes);
    }
}

/// All children inherit these.
fn restrict_processes() -> rustix::io::Result<()> {
    let limit = |value| Rlimit { current: value, maximum: value };
    setrlimit(Resource::Core, limit(Some(0)))?;
    setrlimit(Resource::Memlock, limit(None))?;
    setrlimit(Resource::Nofile, limit(Some(OPEN_FILES_MAX)))?;
    rustix::thread::set_no_new_privs(true)?;
    reboot(RebootCommand::CadOff)
}
