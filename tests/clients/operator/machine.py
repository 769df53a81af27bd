"""A machine with an installed program and a clock of its own."""

import os
import sys
from pathlib import Path

from harness.servers import Machine

RELEASED = os.environ.get("RELEASED_PROGRAM")
RELEASED_LEVEL = 4


class InstalledServer(Machine):
    def __init__(self, number, name, program, options, disk=None):
        """It starts from `disk`, which it takes over, or empty."""
        self.snapshot = None
        self.installed = Path(f"machine-{number}/strongroom").absolute()
        self.installed.parent.mkdir()
        self.install(program)
        self.clock, directory = self.installed.with_name("clock"), self.installed.with_name("disk")
        self.clock.write_bytes(bytes(8))
        if disk:
            disk.rename(directory)
        env = {"LD_PRELOAD": os.environ["CLOCK_LIBRARY"], "CLOCK_FILE": str(self.clock)}
        super().__init__(f"10.0.0.{number}", *options, name=name, program=program, directory=directory, env=env)

    def command(self):
        return [*self.inside, self.installed, "server", "--dir", self.dir, *self.options]

    def is_live(self):
        """Also while a fault cuts the machine off."""
        return self.namespace.is_listening(self.port)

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

    def hsm_directory(self):
        return next(self.dir.glob("hsms/hsm-*"), None)
