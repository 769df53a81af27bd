"""Keys that are deleted, undeleted, purged and transferred between the operator's steps, and what must hold for them."""

import json
import os
import time
from dataclasses import dataclass

from command import invoke
from report import log, require, require_soon

HEIR_PIN = "heir:heir-password"


@dataclass(eq=False)
class TrackedKey:
    reference: str
    check_value: str
    pin: str
    """Its owner's."""
    changed_at: float
    state: str = "live"


class KeyLifecycle:
    def __init__(self, deployment):
        self.deployment, self.keys = deployment, []

    def forget_since(self, moment):
        """Changes from `moment` on may be lost."""
        self.keys = [key for key in self.keys if key.changed_at < moment]

    def attempt(self, pin, line):
        role = "admin" if pin == self.deployment.admin_pin else "crypto-user"
        env = {"STRONGROOM_CONFIG": os.path.abspath("probe.json"), "CLOUDHSM_ROLE": role, "CLOUDHSM_PIN": pin}
        return invoke(["cloudhsm-cli", *line.split()], 15, env=env)

    def run(self, pin, line, is_change=True):
        """The answer's data, or None if a fault has kept it from succeeding."""
        result = self.attempt(pin, line)
        if result.code == 0:
            return json.loads(result.output[result.output.index("{\n"):])["data"]
        require("3", not (is_change and self.deployment.is_calm()), f"`{line}` should succeed:\n{result.output}")
        return None

    def step(self, random):
        if not self.deployment.takes_changes:
            return
        if not self.deployment.faults:
            require_soon("keys", self.find_problem, seconds=20)
        # A restore may have taken the policy and the user away. Below level 4 no key is kept.
        admin = self.deployment.admin_pin
        if self.attempt(admin, "cluster deletion-policy set --keep 1d").code != 0:
            return
        self.attempt(admin, "user create --username heir --role crypto-user --password heir-password")
        for _ in range(2):
            present = [key for key in self.keys if key.state != "purged"]
            if len(present) < 3:
                self.create()
            if present:
                self.change(random.choice(present), random)

    def create(self):
        pin, label = self.deployment.pin, f"tracked-{os.urandom(6).hex()}"
        if made := self.run(pin, f"key generate-symmetric aes --label {label} --key-length-bytes 32"):
            self.keys.append(TrackedKey(made["key"]["key-reference"], made["key"]["attributes"]["check-value"], pin, time.monotonic()))

    def change(self, key, random):
        admin, other = self.deployment.admin_pin, self.deployment.pin if key.pin == HEIR_PIN else HEIR_PIN
        actor, transfer = random.choice([key.pin, admin]), f"transfer --username {other.split(':')[0]}"
        choices = {"live": [(key.pin, "delete", "deleted", key.pin), (actor, transfer, "live", other)],
                   "deleted": [(actor, "undelete", "live", key.pin), (admin, "purge", "purged", key.pin)]}
        [(pin, command, state, owner)] = random.choices(choices[key.state], [3, 1])
        log(f"    key {command} {key.reference}")
        if self.run(pin, f"key {command} --filter key-reference={key.reference}"):
            key.state, key.pin, key.changed_at = state, owner, time.monotonic()
        else:
            self.keys.remove(key)

    def listed(self, pin, line):
        data = self.run(pin, f"key {line} --max-items 999", is_change=False)
        return data and {key["key-reference"]: key["attributes"].get("check-value") for key in data["matched_keys"]}

    def find_problem(self):
        if not self.keys:
            return None
        deleted = self.listed(self.deployment.admin_pin, "list-deleted")
        for key in self.keys:
            live = self.listed(key.pin, f"list --verbose --filter key-reference={key.reference}")
            if live is None or deleted is None:
                return self.deployment.is_calm() and "the keys can't be listed"
            expected = key.check_value if key.state == "live" else None, key.state == "deleted"
            if (found := (live.get(key.reference), key.reference in deleted)) != expected:
                return f"the {key.state} key {key.reference} has this check value and deletion: {found}"
        return None
