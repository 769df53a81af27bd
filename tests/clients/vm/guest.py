"""An x86-64 machine that qemu emulates, on the bridge of `runner.isolate`. Needs root, but no hardware virtualisation.

Its disks are files in memory. It has no udev: an initramfs loads the modules and sets the address. Commands reach it
through a root shell on a TCP port, which only the script's own network namespace can reach.
"""

import atexit
import base64
import ipaddress
import os
import re
import shlex
import shutil
import socket
import subprocess
import sys
import time
from pathlib import Path

from containers.runner import GATEWAY, linked_files
from harness import run, shell, wait_for

ADDRESS = "10.88.255.2"
SHELL_PORT = 23
# Emulation is slow, and other tests share the processors.
TIMEOUT_SECONDS = 800
# Without AVX2: its emulation is slower than the code that it would replace. Without cmpxchg16b: qemu 7.2 can leave an
# operand in the flags after it, and the kernel then panics.
CPU = "Westmere,+rdrand,-cx16"
USER = "user"
FILES = Path("/run/guest")
STARTED_AT = time.monotonic()

KERNEL_OPTIONS = [
    "console=ttyS0", "quiet", "panic=-1",
    # A starved emulator can miss the timer's first interrupts, which the kernel takes for broken hardware.
    "no_timer_check",
    # qemu translates a program again for each new address.
    "norandmaps",
    # These only save time.
    "mitigations=off", "init_on_alloc=0", "cryptomgr.notests",
]
# The guest's clock counts 2 ns for each instruction, so that this machine's load causes no time-out in there. That clock
# falls behind, so it suits only a guest whose servers have no clients outside.
INSTRUCTION_CLOCK = ["-icount", "shift=1"]
INITRAMFS_INIT = """#!/bin/busybox sh
set -e
export PATH=/bin
busybox mount -t devtmpfs devtmpfs /dev
exec > /dev/console 2>&1
for module in /modules/*; do busybox insmod $module; done
until [ -e /dev/vda ] && busybox ip link set eth0 up; do busybox sleep 0.1; done
busybox ip link set lo up
busybox ip address add {address}/16 dev eth0
busybox mount -t ext4 /dev/vda /root
busybox mount --move /dev /root/dev
exec busybox switch_root /root /sbin/init
"""
# The first line is a script in Base64, and the rest is its input.
SHELL = """#!/bin/sh
export PATH=/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin HOME=/root
read -r script
cd && sh -ec "$(echo "$script" | base64 -d)" 2>&1
echo "exit status: $?"
"""
LISTEN = f"/usr/local/bin/busybox nc -ll -p {SHELL_PORT} -e /usr/local/bin/test-shell"
BUSYBOX_INIT = f"""#!/bin/sh
mount -t proc proc /proc
mount -t sysfs sysfs /sys
{LISTEN} &
while :; do wait; sleep 1; done
"""
SHELL_UNIT = f"""[Unit]
After=systemd-user-sessions.service
[Service]
ExecStart={LISTEN}
"""
# Of the system's own units, only these start at boot. Each of the others would cost about a second.
BOOT_UNITS = {"containerd.service", "dbus.socket", "systemd-journald.service", "systemd-journald.socket",
              "systemd-journald-dev-log.socket", "systemd-tmpfiles-setup.service", "systemd-user-sessions.service"}


def progress(text):
    print(f"[{time.monotonic() - STARTED_AT:4.0f} s] {text}", flush=True)


def wait_for_guest(what, condition):
    return wait_for(what, condition, TIMEOUT_SECONDS, pause=2)


class Root:
    """A root file system in preparation."""

    def __init__(self, name):
        self.path = FILES / name
        self.path.mkdir(parents=True)

    def _place(self, inside):
        target = self.path / inside.lstrip("/")
        assert target.resolve().is_relative_to(self.path), f"{inside} is a link to this machine's own files"
        target.parent.mkdir(parents=True, exist_ok=True)
        return target

    def write(self, inside, contents, mode=0o644):
        target = self._place(inside)
        target.write_bytes(contents.encode() if isinstance(contents, str) else contents)
        target.chmod(mode)

    def copy(self, source, inside):
        shutil.copy(source, self._place(inside))

    def link(self, inside, target):
        self._place(inside).symlink_to(target)

    def add_program(self, source, inside):
        """Copies a program or library of this machine, with the libraries that it needs and the root lacks."""
        self.copy(source, inside)
        for place, library in linked_files(source).items():
            if not os.path.lexists(f"{self.path}{place}"):
                self.copy(library, place)

    def add_busybox(self):
        self.copy(shutil.which("busybox"), "/usr/local/bin/busybox")
        for name in run("busybox", "--list").split():
            self.link(f"/bin/{name}", "/usr/local/bin/busybox")


def busybox_root():
    """BusyBox, and an ordinary user."""
    root = Root("root")
    root.add_busybox()
    root.write("/sbin/init", BUSYBOX_INIT, 0o755)
    root.write("/etc/passwd", f"root:x:0:0::/root:/bin/sh\n{USER}:x:1000:1000::/home/{USER}:/bin/sh\n")
    root.write("/etc/group", f"root:x:0:\n{USER}:x:1000:\n")
    shell(f"cd {root.path}; mkdir dev proc sys root; mkdir -m 1777 tmp; install -d -o 1000 -g 1000 home/{USER}")
    return root


def systemd_root(system, name="root"):
    """A copy of a `debian.system`, with an ordinary user."""
    root = Root(name)
    run("cp", "-aT", system, root.path)
    run("/usr/sbin/chroot", root.path, "/usr/sbin/useradd", "--create-home", "--shell=/bin/bash", USER)
    for pattern in ["usr/lib/systemd/system/*.target.wants/*", "etc/systemd/system/*.wants/*", "usr/lib/systemd/system-generators/*"]:
        for path in root.path.glob(pattern):
            if path.name not in BOOT_UNITS:
                path.unlink()
    # It would start Perl for each package.
    (root.path / "etc/apt/apt.conf.d/70debconf").unlink()
    root.link("/etc/systemd/system/systemd-logind.service", "/dev/null")
    root.copy(shutil.which("busybox"), "/usr/local/bin/busybox")
    root.write("/etc/systemd/system/test-shell.service", SHELL_UNIT)
    root.link("/etc/systemd/system/multi-user.target.wants/test-shell.service", "../test-shell.service")
    root.write("/etc/hostname", "guest\n")
    root.write("/etc/hosts", "127.0.0.1 localhost\n127.0.1.1 guest\n")
    root.write("/etc/resolv.conf", f"nameserver {GATEWAY}\n")
    return root


def make_disk(path, *options):
    run("/sbin/mke2fs", "-q", "-t", "ext4", "-J", "size=32", "-N", "100000", *options, path, "32G")


def address_of(number):
    return str(ipaddress.ip_address(ADDRESS) + number)


class Guest:
    """Boots `kernel` on `root`, which is /dev/vda. /dev/vdb is an empty ext4. `options` are for qemu.

    Guests that run at once differ in `number`.
    """

    def __init__(self, kernel, root, modules=(), options=(), number=0):
        self.kernel, self.options, self.number, self.address = kernel, options, number, address_of(number)
        self.files = FILES / f"guest-{number}"
        self.files.mkdir()
        self.console = self.files / "console.log"
        root.write("/usr/local/bin/test-shell", SHELL, 0o755)
        make_disk(self.files / "vda", "-d", root.path)
        make_disk(self.files / "vdb")
        shutil.rmtree(root.path)
        self._make_initramfs(["virtio_pci", "virtio_blk", "virtio_net", "ext4", *modules])
        shell(f"ip tuntap add tap{number} mode tap; ip link set tap{number} master containers up")
        atexit.register(self._show_logs_after_failure)
        self.power_on()

    def _make_initramfs(self, modules):
        initramfs = Root(f"{self.files.name}/initramfs")
        initramfs.copy(shutil.which("busybox"), "/bin/busybox")
        initramfs.write("/init", INITRAMFS_INIT.format(address=self.address), 0o755)
        for number, (name, contents) in enumerate(self.kernel.modules(modules).items()):
            initramfs.write(f"/modules/{number:02}-{name}.ko", contents)
        shell(f"cd {initramfs.path}; mkdir dev root; find . | busybox cpio -o -H newc > ../initramfs.cpio 2> /dev/null")

    def power_on(self):
        disks = [word for name in ["vda", "vdb"] for word in ["-drive", f"file={self.files / name},format=raw,if=virtio"]]
        # Linux shares the processors among sessions, and each HSM of the tests that run beside this one has its own.
        self.qemu = subprocess.Popen([
            "qemu-system-x86_64", "-accel", "tcg", "-cpu", CPU, "-m", "3072", *self.options,
            "-machine", "q35", "-nodefaults", "-display", "none", "-no-reboot", "-serial", f"file:{self.console}",
            "-kernel", self.kernel.image, "-initrd", self.files / "initramfs.cpio",
            "-append", " ".join(KERNEL_OPTIONS), *disks,
            "-netdev", f"tap,id=net,ifname=tap{self.number},script=no,downscript=no",
            "-device", f"virtio-net-pci,netdev=net,romfile=,mac=52:54:00:00:00:{self.number:02}",
        ], stdin=subprocess.DEVNULL, start_new_session=True)
        wait_for("the guest's shell listens", self._listens, TIMEOUT_SECONDS, pause=0.5)
        progress(f"booted Linux {self.run('uname -r').strip()}")

    def _listens(self):
        assert self.qemu.poll() is None, "qemu has ended"
        with socket.socket() as probe:
            probe.settimeout(2)
            return probe.connect_ex((self.address, SHELL_PORT)) == 0

    def cut_power(self):
        """The guest loses its page cache. What it has handed to its disks stays, whether or not it has flushed them."""
        self.qemu.kill()
        self.qemu.wait()

    def reboot(self):
        self.run("systemctl --no-block reboot", may_hang_up=True)
        assert self.qemu.wait(TIMEOUT_SECONDS) == 0 and "Restarting system" in self.console.read_text(errors="replace")
        self.power_on()

    def attempt(self, script, stdin=b"", timeout=TIMEOUT_SECONDS):
        """Runs a shell script as root. Returns its exit status, or None if the guest hung up, and all that it printed."""
        output = b""
        with socket.create_connection((self.address, SHELL_PORT), timeout) as connection:
            connection.sendall(base64.b64encode(script.encode()) + b"\n" + stdin)
            connection.shutdown(socket.SHUT_WR)
            # A process in the background may keep the connection open.
            while not (end := re.search(rb"exit status: (\d+)\n\Z", output)):
                if not (received := connection.recv(1 << 16)):
                    return None, output.decode(errors="replace")
                output += received
        return int(end[1]), output[:end.start()].decode(errors="replace")

    def run(self, script, stdin=b"", may_hang_up=False):
        status, output = self.attempt(script, stdin)
        assert status == 0 or (may_hang_up and status is None), f"{script}\nexit status {status}:\n{output}"
        return output

    def run_as_user(self, script):
        """Runs a script after a login, which sets the system's default limits."""
        return self.run(f"su - {USER} -c {shlex.quote('set -e; ' + script)}")

    def write(self, path, contents, mode=0o644, owner="root"):
        contents = contents.encode() if isinstance(contents, str) else contents
        self.run(f"mkdir -p {os.path.dirname(path)}; cat > {path}; chmod {mode:o} {path}; chown {owner} {path}", contents)

    def wait_for(self, script):
        wait_for_guest(script, lambda: self.attempt(script)[0] == 0)

    def _show_logs_after_failure(self):
        if hasattr(sys, "last_value"):
            print("--- console", *self.console.read_text(errors="replace").splitlines()[-20:], sep="\n", file=sys.stderr)
            if self.qemu.poll() is None:
                logs = "journalctl -n 40 || true; find /home /var/lib/strongroom* -name '*.log' -exec tail -v -n 10 {} +"
                print(self.attempt(logs, timeout=120)[1], file=sys.stderr)
