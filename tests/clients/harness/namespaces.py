"""Namespaces for a scenario, and for each of its hosts. They need root, or a user namespace."""

import contextlib
import os
import signal
import subprocess
import sys
from pathlib import Path

from . import shell, wait_for

# The scenario's own address on the bridge of `create_switch`.
SWITCH_ADDRESS = "10.0.0.254"


def enter_namespaces(*options):
    """Starts the script again in network, mount and PID namespaces of its own. All that it starts then ends with it."""
    if os.getpid() != 1:
        unshare = ["unshare", *options, "--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc"]
        os.execvp("unshare", [*unshare, sys.executable, sys.modules["__main__"].__file__, *sys.argv[1:]])
    shell("ip link set lo up")


def create_switch():
    # Without a fixed hardware address, a bridge takes that of one of its ports.
    shell(f"ip link add switch type bridge; ip address add {SWITCH_ADDRESS}/24 dev switch; ip link set switch address 02:00:00:00:00:01 up")


def processes():
    """Each live process's id, arguments and network namespace."""
    for entry in Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(OSError):
            yield int(entry.name), (entry / "cmdline").read_text().split("\0"), os.readlink(entry / "ns/net")


def send(pids, number):
    for pid in pids:
        with contextlib.suppress(ProcessLookupError):
            os.kill(pid, number)


class NetworkNamespace:
    """`inside` is the command prefix that enters it. `others` are further namespaces, such as `--mount`."""

    def __init__(self, *others):
        # A router forwards nothing for the seconds in which it checks its link-local address for duplicates.
        script = "echo 0 > /proc/sys/net/ipv6/conf/default/accept_dad; echo; exec sleep infinity"
        self.holder = subprocess.Popen(["unshare", "--net", *others, "sh", "-c", script], stdout=subprocess.PIPE)
        self.holder.stdout.readline()
        self.pid = self.holder.pid
        self.inside = ["nsenter", f"--target={self.pid}", "--net", *others]

    def connect(self, bridge):
        """Gives it an eth0 on this bridge, without an address."""
        shell(f"ip link add wire{self.pid} type veth peer name eth0 netns {self.pid}; ip link set wire{self.pid} master {bridge} up")
        shell("ip link set lo up; ip link set eth0 up", *self.inside)

    def disconnect(self):
        shell(f"ip link delete wire{self.pid}")

    def is_listening(self, port):
        """The kernel knows this even if the namespace is cut off."""
        sockets = [line.split() for table in Path(f"/proc/{self.pid}/net").glob("tcp*") for line in table.read_text().splitlines()]
        return any(fields[1].endswith(f":{port:04X}") and fields[3] == "0A" for fields in sockets)

    def pids(self):
        own = os.readlink(f"/proc/{self.pid}/ns/net")
        return {pid for pid, _, network in processes() if network == own} - {self.pid}

    def freeze(self):
        # Twice, in case a process has just started a child.
        for _ in range(2):
            send(self.pids(), signal.SIGSTOP)

    def thaw(self):
        send(self.pids(), signal.SIGCONT)

    def kill(self):
        """Kills all processes in it at once. Returns their ids."""
        self.freeze()
        killed = self.pids()
        wait_for("its processes have ended", lambda: send(self.pids(), signal.SIGKILL) or not self.pids())
        return killed
