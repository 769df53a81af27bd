"""An appliance that qemu emulates with UEFI and a TPM, on the bridge of `runner.isolate`.

It has no shell, so a test sees only its console, its ports and its disk.
"""

import atexit
import json
import re
import shutil
import socket
import subprocess
import sys
from pathlib import Path

from containers.runner import GATEWAY, REPOSITORY
from debian import cached
from guest import CPU, FILES, TIMEOUT_SECONDS, address_of
from harness import run, shell, wait_for

sys.path.append(str(REPOSITORY / "deploy/appliance"))
import build_image  # noqa: E402
import debian_packages  # noqa: E402

SERVER_PORT = 2226
RELEASE_BUILD_TIMEOUT_SECONDS = 3600
FIRMWARE = Path("/usr/share/OVMF")


def make_image(stem, programs, version="test", added=None):
    """Packs STEM.img from the directory with `strongroom` and its init. Call it before `isolate`, at least the first time.

    Another `version` gives another image. `added` are further programs, by their paths in the image.
    """
    packages = cached(f"appliance-{debian_packages.KERNEL}", debian_packages.fetch)
    programs = build_image.our_programs(Path(programs)) | (added or {})
    build_image.build(Path(stem), version, packages, programs, zstd_level=1)
    return Path(f"{stem}.img")


def released_image(version, rust):
    """The image that a release's own commit builds, which takes minutes, once. Call it before `isolate`.

    `rust` is the prefix of that release's Rust.
    """
    def build(directory):
        commit = (REPOSITORY / "tests/released" / version / "commit").read_text().strip()
        sources = directory / "sources"
        sources.mkdir()
        run("git", "-C", REPOSITORY, "archive", commit, "-o", sources / "sources.tar")
        run("tar", "-xf", "sources.tar", cwd=sources)
        # The test's own library path has the libraries of today's compiler.
        variables = {"RUSTC": f"{rust}/bin/rustc", "LD_LIBRARY_PATH": "", "CARGO_INCREMENTAL": "0"}
        variables["CARGO_TARGET_DIR"] = str(sources / "target")
        run(f"{rust}/bin/cargo", "xtask", "dist", "--appliance", cwd=sources, env=variables, timeout=RELEASE_BUILD_TIMEOUT_SECONDS)
        [image] = sources.glob("target/dist-appliance/*.img")
        image.rename(directory / "appliance.img")
        shutil.rmtree(sources)

    return cached(f"appliance-{version}", build) / "appliance.img"


def configure(strongroom, image, number, *options, dhcp=False):
    """The disk for the guest of this number. `options` are for `strongroom appliance configure`."""
    FILES.mkdir(exist_ok=True)
    disk = FILES / f"appliance-{number}.img"
    network = [] if dhcp else ["--address", f"{address_of(number)}/16", "--resolver", GATEWAY]
    run(strongroom, "appliance", "configure", image, "--out", disk, *network, *options)
    return disk


def serve_dhcp(address, *options):
    Path("udhcpd.leases").touch()
    lines = ["interface containers", f"start {address}", f"end {address}", "lease_file udhcpd.leases", "min_lease 10",
             "option subnet 255.255.0.0", f"option router {GATEWAY}", *options]
    Path("udhcpd.conf").write_text("".join(f"{it}\n" for it in lines))
    with open("udhcpd.log", "w") as log:
        return subprocess.Popen(["busybox", "udhcpd", "-f", "udhcpd.conf"], stdout=log, stderr=log)


class ApplianceGuest:
    """Begins to boot `disk`. Guests that run at once differ in `number`.

    While it is off you may change `disk`, `options` for qemu, and `tpm_state`, which gives it another TPM.
    """

    def __init__(self, disk, number=0, options=(), tpm_state="tpm", disk_devices=("virtio-blk-pci",), card="virtio-net-pci"):
        self.disk_devices, self.card = disk_devices, card
        self.disk, self.number, self.options, self.tpm_state = Path(disk), number, options, tpm_state
        self.address = address_of(number)
        self.files = FILES / f"appliance-{number}"
        self.files.mkdir(parents=True)
        shutil.copy(FIRMWARE / "OVMF_VARS_4M.fd", self.files / "variables")
        shell(f"ip tuntap add tap{number} mode tap; ip link set tap{number} master containers up")
        atexit.register(self._show_console_after_failure)
        self.power_on()

    def power_on(self):
        """Returns at once, so that several guests can boot together. The console starts empty."""
        state, tpm_socket = self.files / self.tpm_state, self.files / "tpm.sock"
        state.mkdir(exist_ok=True)
        tpm_socket.unlink(missing_ok=True)
        (self.files / "console.log").write_text("")
        self.tpm = subprocess.Popen(["swtpm", "socket", "--tpm2", "--tpmstate", f"dir={state}",
                                     "--ctrl", f"type=unixio,path={tpm_socket}"])
        wait_for("swtpm listens", tpm_socket.exists)
        self.qemu = subprocess.Popen([
            "qemu-system-x86_64", "-accel", "tcg", "-cpu", CPU, "-m", "1024", *self.options,
            "-machine", "q35", "-nodefaults", "-display", "none", "-no-reboot", "-serial", "chardev:console",
            "-chardev", f"socket,id=console,path={self.files}/console.sock,server=on,wait=off,logfile={self.files}/console.log",
            "-qmp", f"unix:{self.files}/qmp.sock,server=on,wait=off",
            "-drive", f"if=pflash,format=raw,readonly=on,file={FIRMWARE}/OVMF_CODE_4M.fd",
            "-drive", f"if=pflash,format=raw,file={self.files}/variables",
            "-drive", f"if=none,id=disk,format={'qcow2' if self.disk.suffix == '.qcow2' else 'raw'},file={self.disk}",
            *(word for it in self.disk_devices[:-1] for word in ["-device", it]), "-device", f"{self.disk_devices[-1]},drive=disk,bootindex=0",
            "-chardev", f"socket,id=t,path={tpm_socket}", "-tpmdev", "emulator,id=tpm,chardev=t", "-device", "tpm-tis,tpmdev=tpm",
            "-netdev", f"tap,id=net,ifname=tap{self.number},script=no,downscript=no",
            # A card's own driver would be measured into PCR 2, which the owner refuses.
            "-device", f"{self.card},netdev=net,romfile=,mac=52:54:00:00:00:{self.number:02}",
        ], stdin=subprocess.DEVNULL, start_new_session=True)

    def console(self):
        return (self.files / "console.log").read_text(errors="replace")

    def wait_for_console(self, pattern):
        """The first match of a regular expression."""
        return self._wait(f"the console shows {pattern}", lambda: re.search(pattern, self.console()))

    def machine_hash(self):
        return self.wait_for_console(r"appliance: machine ([0-9a-f]{64})")[1]

    def printed_token(self):
        """The latest one, on a disk that was configured without a token."""
        self.wait_for_console(r"appliance: token \w+\n")
        return re.findall(r"appliance: token (\w+)\n", self.console())[-1]

    def listens(self):
        with socket.socket() as probe:
            probe.settimeout(2)
            return probe.connect_ex((self.address, SERVER_PORT)) == 0

    def wait_for_server(self):
        """Waits until port 2226 is open. Returns how init last started the server: new, claimed or locked."""
        self._wait("the server listens", self.listens)
        return re.findall(r"appliance: starting the server: (\w+)", self.console())[-1]

    def cut_power(self):
        """The guest loses its page cache. What it has handed to its disk stays, whether or not it has flushed it."""
        # The TPM first, or swtpm would shut it down in order.
        for process in [self.tpm, self.qemu]:
            process.kill()
            process.wait()

    def press_power_button(self):
        """Returns when the guest has turned itself off."""
        self.tell_qemu("system_powerdown")
        assert self.qemu.wait(TIMEOUT_SECONDS) == 0 and "Power down" in self.console()
        self.cut_power()

    def tell_qemu(self, command, **arguments):
        """Runs a command of QMP."""
        with socket.socket(socket.AF_UNIX) as monitor:
            monitor.connect(str(self.files / "qmp.sock"))
            replies = (reply for reply in map(json.loads, monitor.makefile()) if "return" in reply or "error" in reply)
            for request in [{"execute": "qmp_capabilities"}, {"execute": command, "arguments": arguments}]:
                monitor.sendall(json.dumps(request).encode() + b"\n")
                assert "return" in (reply := next(replies)), reply

    def _wait(self, what, condition):
        def holds():
            is_running, found = self.qemu.poll() is None, condition()
            assert found or (is_running and "the appliance has stopped" not in self.console()), f"the guest ended before {what}"
            return found

        return wait_for(what, holds, TIMEOUT_SECONDS, pause=0.5)

    def _show_console_after_failure(self):
        if hasattr(sys, "last_value"):
            print(f"--- console of {self.address}", *self.console().splitlines()[-30:], sep="\n", file=sys.stderr)
