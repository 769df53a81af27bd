"""The keys that the cluster has acknowledged, and the programs that make them."""

import json
import math
import os
import subprocess
import sys
import time
from pathlib import Path

from harness.servers import MODULE
from report import log, require


class Ledger:
    def __init__(self, pin, on_excuse):
        self.pin, self.on_excuse, self.application = pin, on_excuse, None
        self.acknowledged, self.ciphertexts = {}, {}
        self.excused_since = math.inf
        Path("ledger").touch()
        self.file = open("ledger")

    def key_user(self, config, *arguments, **options):
        environment = {**os.environ, "STRONGROOM_CONFIG": os.path.abspath(config), "MODULE": str(MODULE)}
        with open(f"{arguments[0]}.log", "a") as errors:
            return subprocess.Popen([sys.executable, Path(__file__).with_name("key_user.py"), self.pin, *arguments],
                                    env=environment, stderr=errors, **options)

    def start_application(self, config):
        self.application = self.key_user(config, "run")

    def stop_application(self):
        self.application.kill()
        self.application.wait()

    def read(self):
        for event, label, value in map(str.split, self.file.readlines()):
            if event == "made":
                self.acknowledged[label] = float(value)
            else:
                self.compare(label, value)

    def compare(self, label, ciphertext):
        require("keys", self.ciphertexts.setdefault(label, ciphertext) == ciphertext, f"{label} has another value now")

    def application_made_key_since(self, moment):
        self.read()
        return any(label.startswith("run-") and made > moment for label, made in self.acknowledged.items())

    def excuse_since(self, moment):
        """recovery.md allows the loss of the keys from `moment` on. Those that the next probe finds count again."""
        self.excused_since = min(self.excused_since, moment)
        self.on_excuse(moment)

    def probe(self, config, seconds):
        """Whether a new program can make a key. If so, it must find every key."""
        begin = time.monotonic()
        process = self.key_user(config, "probe", str(seconds), stdout=subprocess.PIPE)
        found = json.loads(process.communicate()[0])
        if found is None:
            return False
        self.read()
        missing = [label for label, made in self.acknowledged.items() if made < begin and label not in found]
        lost = [label for label in missing if self.acknowledged[label] < self.excused_since]
        require("keys", not lost, f"{len(lost)} of {len(self.acknowledged)} keys are gone, such as {lost[:3]}")
        if missing:
            log(f"    {len(missing)} keys are lost in a way that recovery.md lists")
        for label in missing:
            del self.acknowledged[label]
        for label, ciphertext in found.items():
            self.compare(label, ciphertext)
        self.excused_since = math.inf
        return True
