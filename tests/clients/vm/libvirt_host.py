"""libvirt's daemon inside the namespaces of `runner.isolate`, with directories of its own."""

import ctypes
import os
import signal
import subprocess
import sys
from pathlib import Path

from guest import wait_for_guest
from harness import execute, run, shell

# The namespace has no systemd, and no cgroups of its own.
QEMU_SETTINGS = """
user = "root"
group = "root"
swtpm_user = "root"
swtpm_group = "root"
security_driver = "none"
cgroup_controllers = []
namespaces = []
stdio_handler = "file"
"""
ACCOUNT = {"passwd": "libvirt-qemu:x:64055:64055::/var/lib/libvirt:/usr/sbin/nologin\n", "group": "libvirt-qemu:x:64055:\n"}
PR_SET_CHILD_SUBREAPER = 36
CONSOLES = Path("/var/log/libvirt/qemu")


def start():
    shell("""cp -a /var/lib/usbutils /run
             for it in /var/lib /var/log /var/cache /etc/libvirt /sys/fs/cgroup; do mount -t tmpfs -o mode=755 tmpfs $it; done
             mv /run/usbutils /var/lib  # virt-install reads usb.ids
             mount -t sysfs sysfs /sys; mkdir -p /var/lib/libvirt/images /var/lib/swtpm-localca /var/log/libvirt/qemu""")
    # The daemon looks up its account before it reads these settings. Only libvirt-daemon-system would create it.
    for name, line in ACCOUNT.items():
        copy = Path("/run", name)
        copy.write_text(Path("/etc", name).read_text() + line)
        shell(f"mount --bind {copy} /etc/{name}")
    Path("/etc/libvirt/qemu.conf").write_text(QEMU_SETTINGS)
    with open("/var/log/libvirtd.log", "w") as log:
        subprocess.Popen([sys.executable, __file__], stdin=subprocess.DEVNULL, stdout=log, stderr=log)
    wait_for_guest("libvirt answers", lambda: execute("virsh", "list").returncode == 0)


def console(name):
    return (CONSOLES / f"{name}.console").read_text("latin-1")


def cut_power(names):
    # The TPMs first, or swtpm would shut them down in order.
    files = [it for pattern in ["swtpm/*-{}-swtpm.pid", "{}.pid"] for name in names for it in Path("/run/libvirt/qemu").glob(pattern.format(name))]
    processes = [int(it.read_text()) for it in files]
    assert len(processes) == 2 * len(names), files
    for process in processes:
        os.kill(process, signal.SIGKILL)
    for name in names:
        wait_for_guest(f"{name} is off", lambda it=name: "shut off" in run("virsh", "domstate", it))


def remove(name):
    shell(f"virsh undefine --nvram --tpm {name}; rm /var/lib/libvirt/images/{name}.img {CONSOLES}/{name}.console")


def run_daemon():
    """libvirt waits until qemu's processes are reaped, which the namespace's first process does not do."""
    assert ctypes.CDLL(None).prctl(PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0) == 0
    subprocess.Popen(["/usr/sbin/libvirtd"])
    while True:
        os.wait()


if __name__ == "__main__":
    run_daemon()
