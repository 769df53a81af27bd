"""Procedures: a few commands in a row on a healthy cluster, between two steps. Each leaves the cluster as usable as it was."""

import contextlib
import json
import os
import re
import subprocess

from command import invoke
from harness import poll
from harness.servers import STRONGROOM
from report import ENFORCED, log, require

# The highest level of the log that a procedure needs.
REQUIRED_LEVEL = 5


def runs(*commands):
    """Names the commands that a procedure runs, for `command_coverage.py`. `perform` checks that it does."""
    def decorate(procedure):
        procedure.commands = commands
        return procedure
    return decorate


class Terminal:
    """Runs one procedure's commands. Their words are separated by spaces."""

    def __init__(self, deployment):
        self.deployment, self.history = deployment, []
        self.name = f"procedure_{os.urandom(4).hex()}"
        """For the keys, users and files that the procedure makes."""

    def environment(self, pin=None):
        admin = self.deployment.admin_environment()
        return {**admin, "CLOUDHSM_ROLE": "admin" if pin.startswith("admin") else "crypto-user", "CLOUDHSM_PIN": pin} if pin else admin

    def attempt(self, line, pin=None, **options):
        self.history.append(line)
        return invoke(line.split(), 120, env=self.environment(pin), **options)

    @contextlib.contextmanager
    def started(self, line):
        """A command that runs until the block ends, with pipes."""
        self.history.append(line)
        with subprocess.Popen([STRONGROOM, *line.split()], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True,
                              env={**os.environ, "STRONGROOM_CONFIG": self.environment()["STRONGROOM_CONFIG"]}) as process:
            try:
                yield process
            finally:
                process.kill()

    def values(self, line, pin=None, **options):
        """The JSON values that a successful command prints among its progress."""
        result = self.attempt(line, pin, **options)
        require("3", result.code == 0, f"`{line}` should succeed:\n{result.output}")
        return [json.JSONDecoder().raw_decode(result.output, it.start())[0] for it in re.finditer(r"^[{\[]", result.output, re.M)]

    def run(self, line, pin=None, **options):
        return self.values(f"{line} --json", pin, **options)[0]

    def cli(self, line, pin=None):
        """The data of `cloudhsm-cli`'s answer. Without a PIN, the admin logs in."""
        return self.values(f"cloudhsm-cli {line}", pin)[0]["data"]

    def refused(self, line, words, pin=None):
        result = self.attempt(line, pin)
        require("3", result.code == 1 and words in result.output, f"`{line}` should fail with `{words}`:\n{result.output}")
        return result.output

    def expect(self, found, expected):
        require("3", found == expected, f"after `{self.history[-1]}`, {found!r:.500} should be {expected!r:.500}")

    def expect_soon(self, find, expected, seconds=20):
        """For what another HSM or a gateway learns a moment later."""
        if not poll(lambda: find() == expected, seconds):
            self.expect(find(), expected)

    def make_key(self, options=""):
        """A key with this terminal's name as its label. Returns its check value."""
        made = self.cli(f"key generate-symmetric aes --label {self.name} --key-length-bytes 32 {options}", self.deployment.pin)
        return made["key"]["attributes"]["check-value"]

    def check_values(self, pin=None):
        """Those of the live keys with that label."""
        listed = self.cli(f"key list --verbose --filter attr.label={self.name}", pin or self.deployment.pin)
        return [key["attributes"]["check-value"] for key in listed["matched_keys"]]


def perform(deployment, random, procedure):
    log(f"  procedure: {procedure.__name__.replace('_', ' ')}")
    terminal = Terminal(deployment)
    procedure(deployment, terminal, random)
    missing = [command for command in procedure.commands if not any(f"{line} ".startswith(f"{command} ") for line in terminal.history)]
    assert not missing, f"{procedure.__name__} does not run {missing}"


def perform_some(deployment, random, count):
    """Returns whether any has run. The cluster must be healthy, and have the features of this version."""
    is_ready = deployment.is_calm() and deployment.takes_changes and deployment.report and {"3", "4"} <= ENFORCED
    if not is_ready or (deployment.report["level"] or 0) < REQUIRED_LEVEL:
        return False
    chosen = random.sample(deployment.PROCEDURES, min(count, len(deployment.PROCEDURES)))
    for procedure in chosen:
        perform(deployment, random, procedure)
    return bool(chosen)
