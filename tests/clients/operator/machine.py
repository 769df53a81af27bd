"""A machine with a network namespace and an installed program of its own, which runs `strongroom server`."""

import os
import shutil
import signal
import subprocess
import sys
from pathlib import Path

from harness.servers import Server, wait_for
from processes import processes, send, shell

LAPTOP = "10.0.0.254"
RELEASED = os.environ.get("RELEASED_PROGRAM")
RELEASED_LEVEL = 3


def create_switch():
    shell(f"ip link add switch type bridge; ip address add {LAPTOP}/24 dev switch; ip link set switch address 02:00:00:00:00:01 up")


class Machine(Server):
    def __init__(self, number, name, program, options, disk=None):
        """Without a `name`, commands know it by its address. It starts from a copy of `disk`, or empty."""
        address = f"10.0.0.{number}"
        self.name, self.first_disk, self.snapshot = name or address, disk, None
        self.installed = Path(f"machine-{number}/strongroom").absolute()
        self.installed.parent.mkdir()
        self.install(program)
        self.clock = self.installed.with_name("clock")
        self.clock.write_bytes(bytes(8))
        self.holder = subprocess.Popen(["unshare", "--net", "sh", "-c", "echo; exec sleep infinity"], stdout=subprocess.PIPE)
        self.holder.stdout.readline()
        self.inside = ["nsenter", f"--target={self.holder.pid}", "--net"]
        shell(f"ip link add wire{number} type veth peer name eth0 netns {self.holder.pid}; ip link set wire{number} master switch up")
        shell(f"ip link set lo up; ip address add {address}/24 dev eth0; ip link set eth0 up", *self.inside)
        super().__init__(*options, address=address, program=program)

    def __str__(self):
        return self.name

    def install(self, program):
        """As a package does: it restarts nothing."""
        self.installed.unlink(missing_ok=True)
        os.link(program, self.installed)

    def set_clock(self, offset_seconds):
        # In place: the programs have mapped the file.
        with self.clock.open("r+b") as file:
            file.write(offset_seconds.to_bytes(8, sys.byteorder, signed=True))

    def runs(self, program):
        return os.path.samefile(f"/proc/{self.process.pid}/exe", program)

    def start(self):
        self.dir, self.log = self.installed.with_name("disk"), self.installed.with_name("log")
        if self.first_disk:
            self.first_disk.rename(self.dir)
            self.first_disk = None
        with self.log.open("ab") as log:
            command = [*self.inside, self.installed, "server", "--dir", self.dir, *self.options]
            env = {**os.environ, "LD_PRELOAD": os.environ["CLOCK_LIBRARY"], "CLOCK_FILE": str(self.clock)}
            self.process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stderr=log, env=env)
        wait_for(f"{self} listens", lambda: self.process.poll() is not None or self.is_listening())
        assert self.process.poll() is None, self.log.read_text()

    def is_listening(self):
        """On port 2226. The kernel knows that even if the machine is cut off."""
        tables = Path(f"/proc/{self.holder.pid}/net").glob("tcp*")
        sockets = [line.split() for table in tables for line in table.read_text().splitlines()]
        return any(fields[1].endswith(f":{self.port:04X}") and fields[3] == "0A" for fields in sockets)

    def pids(self):
        own = os.readlink(f"/proc/{self.holder.pid}/ns/net")
        return {pid for pid, _, network in processes() if network == own} - {self.holder.pid}

    def freeze(self):
        # Twice, in case the server has just started a child.
        for _ in range(2):
            send(self.pids(), signal.SIGSTOP)

    def thaw(self):
        send(self.pids(), signal.SIGCONT)

    def kill(self):
        self.freeze()
        wait_for(f"{self} is off", lambda: send(self.pids(), signal.SIGKILL) or not self.pids())
        self.process.wait()
        wait_for(f"{self} has closed its ports", lambda: not self.is_listening())

    def copy_disk(self, name):
        """A snapshot of the running machine's disk."""
        copy = self.installed.with_name(name)
        shutil.rmtree(copy, ignore_errors=True)
        self.freeze()
        shell(f"cp -a {self.dir} {copy}")
        self.thaw()
        return copy

    def hsm_directory(self):
        return next(self.dir.glob("hsms/hsm-*"), None)
