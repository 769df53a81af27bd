"""A TPM for the servers of a test."""

import atexit
import fcntl
import os
import pty
import socket
import subprocess
import threading
import tty
from contextlib import contextmanager

from harness import execute, wait_for

# An empty command with an invalid tag. The relay echoes it, after the responses to all earlier commands.
MARKER = bytes.fromhex("ffff00000006")


class Tpm:
    """swtpm behind a pseudo-terminal, which is a character device too. `bus` has all bytes that have passed.

    Each of `faults` is a command, and the code that it gets in place of the TPM's response.
    """

    def __init__(self, state):
        self.state, self.bus, self.process, self.faults = state, b"", None, []
        self.terminal, device = pty.openpty()
        tty.setraw(device)
        self.device = os.ttyname(device)
        self.seal = f"tpm:device={self.device}"
        self.start()
        atexit.register(lambda: self.process.kill())
        threading.Thread(target=self.relay, daemon=True).start()

    def cut_power(self):
        with self.exclusive_use():
            self.process.kill()
            self.process.wait()
            self.start()

    def start(self):
        os.makedirs(self.state, exist_ok=True)
        self.process = subprocess.Popen([
            "swtpm", "socket", "--tpm2", "--tpmstate", f"dir={self.state}", "--flags", "not-need-init,startup-clear",
            "--server", f"type=unixio,path={self.state}/socket", "--ctrl", f"type=unixio,path={self.state}/socket.ctrl"],
            stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        wait_for("swtpm listens", lambda: self.tools("tpm2_getrandom --hex 1").returncode == 0)

    def discard_responses(self):
        """The kernel's TPM device drops the response to a killed process. A terminal would give it to the next one."""
        with self.exclusive_use():
            pass

    @contextmanager
    def exclusive_use(self):
        """Takes the lock that the servers take, and reads all responses that are left."""
        with open(os.open(self.device, os.O_RDWR | os.O_NOCTTY), "r+b", buffering=0) as device:
            fcntl.flock(device, fcntl.LOCK_EX)
            device.write(MARKER)
            received = b""
            while not received.endswith(MARKER):
                received += device.read(4096)
            yield

    def relay(self):
        commands = open(self.terminal, "rb")
        while header := commands.read(6):
            if header == MARKER:
                os.write(self.terminal, MARKER)
                continue
            command = header + commands.read(int.from_bytes(header[2:], "big") - 6)
            if self.faults and command[6:10] == self.faults[0][0].to_bytes(4, "big"):
                os.write(self.terminal, bytes.fromhex("80010000000a") + self.faults.pop(0)[1].to_bytes(4, "big"))
                continue
            with socket.socket(socket.AF_UNIX) as connection:
                connection.connect(f"{self.state}/socket")
                connection.sendall(command)
                response = connection.recv(4096)
            self.bus += command + response
            os.write(self.terminal, response)

    def tools(self, script):
        return execute("sh", "-ec", script, cwd=self.state, env={"TPM2TOOLS_TCTI": "swtpm:path=socket"})

    def run(self, script):
        ran = self.tools(script)
        assert ran.returncode == 0, ran.stderr

    def extend(self, digit, pcr=7):
        self.run(f"tpm2_pcrextend {pcr}:sha256={digit * 64}")
