"""The model of one cluster: its HSMs, the faults that are in force, and what may therefore be expected of it."""

import json
import shutil
import time
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

from command import invoke
from harness.servers import ADMIN_PIN, USER_PIN
from key_lifecycle import KeyLifecycle
from ledger import Ledger
from report import ENFORCED, log


@dataclass(eq=False)
class Hsm:
    id: str
    directory: Path
    address: str
    name: str
    """What commands call it."""
    current_at: float | None = None
    """It has all keys that were acknowledged before this time."""
    is_voter: bool = False
    is_targeted: bool = False
    """A command may yet remove it."""
    is_destroyed: bool = False
    """Its secrets are known to be gone."""
    is_removed: bool = False
    has_lost_records: bool = False
    """Its audit log may have records that never reach the archive."""

    def __str__(self):
        return self.name

    def has_secrets(self):
        return (self.directory / "secrets.sealed").exists() and not (self.directory / "zeroised").exists()

    def membership(self):
        try:
            return json.loads((self.directory / "membership.json").read_text())
        except OSError:
            return {}

    def is_witness(self):
        return self.membership().get("witness", False)

    def may_have_keys(self):
        # A recovery clears the flag for a moment.
        took_part = self.membership().get("took-part") or any(self.directory.glob("members-before-recovery-*"))
        return self.has_secrets() and took_part and not self.is_witness() and not self.is_removed


@dataclass(eq=False)
class Fault:
    description: str
    undo: Callable
    address: str | None = None
    """The HSM's or machine's address that it affects."""
    hides: bool = False
    """Neither clients nor commands reach that address."""
    may_stop_changes: bool = False
    """It may deny service on any HSM."""
    steps_left: int = 0


class Deployment:
    """A subclass sets the cluster up, and has COMMANDS and FAULTS: lists of a weight and a function.

    Such a function takes the deployment and a `Random`. It returns None if it does not apply now. Otherwise a command's
    function returns a `Command`, and a fault's function injects it and returns a `Fault`, or its description if nothing
    undoes it. PASSING_FAULTS are those that destroy nothing, and so may strike during a command. The first
    command must be the one that adds HSMs.
    """

    PROCEDURES = []
    """Functions that take the deployment, a `Terminal` and a `Random`: see `procedures.py`."""
    directory = "prod"
    pin, admin_pin = USER_PIN, ADMIN_PIN
    has_copies = False
    """Whether commands may run from copies of the directory."""

    def __init__(self):
        self.lifecycle = KeyLifecycle(self)
        self.ledger = Ledger(self.pin, self.lifecycle.forget_since)
        self.hsms, self.members, self.faults = {}, [], []
        self.takes_changes = True
        self.needs_cure = False
        self.report = None

    def discover(self):
        """Yields an `Hsm` for each directory of one."""
        raise NotImplementedError

    def leader(self):
        """The `Hsm` that leads, if any."""
        raise NotImplementedError

    def failing_services(self):
        """What a client can't use, among the configured services."""
        raise NotImplementedError

    def complete(self, arguments):
        """Adds the options that answer a command's prompts."""
        return arguments

    def unfinished_work(self):
        """What a control plane is still doing."""

    def configure_clients(self):
        """Updates `client_config`, if no command does."""

    def finish(self):
        """The last checks, on a healthy cluster."""

    def after_step(self, random):
        """Upkeep between two steps."""

    def client_config(self):
        return Path(self.directory, "client.json")

    def admin_environment(self):
        return {"STRONGROOM_CONFIG": str(self.client_config().absolute()), "CLOUDHSM_ROLE": "admin", "CLOUDHSM_PIN": self.admin_pin}

    def cluster_report(self, report):
        """This cluster's part of `status --json`."""
        return report

    def is_calm(self):
        return not self.faults and not self.needs_cure

    def is_reachable(self, hsm):
        return not any(fault.hides and fault.address == hsm.address for fault in self.faults)

    def is_unaffected(self, hsm):
        return not any(fault.address == hsm.address for fault in self.faults)

    def holders(self):
        """The members that have the keys, and will keep them."""
        return [hsm for hsm in self.members if hsm.may_have_keys() and hsm.current_at and not hsm.is_targeted]

    def must_take_changes(self):
        sound = [hsm for hsm in self.holders() if self.is_unaffected(hsm) and hsm.is_voter]
        return 2 * len(sound) > len(self.members) and not any(fault.may_stop_changes for fault in self.faults)

    def can_lose(self, hsms):
        return any(holder not in hsms for holder in self.holders())

    def excuse_keys_missing_on(self, survivors):
        self.ledger.excuse_since(max((hsm.current_at or 0 for hsm in survivors), default=0))

    def lose(self, hsm):
        """The test takes this HSM's data away."""
        hsm.current_at, hsm.has_lost_records, self.needs_cure = None, True, True
        self.excuse_keys_missing_on(self.holders())

    def undo_faults(self, faults):
        for fault in list(faults):
            log(f"    ends: {fault.description}")
            self.faults.remove(fault)
            # What `recover` has given up serves its clients until the fence reaches it.
            if any(hsm.is_removed and hsm.address == fault.address for hsm in self.hsms.values()):
                self.ledger.excuse_since(time.monotonic())
            fault.undo()

    def copy_directory(self, name):
        shutil.rmtree(name, ignore_errors=True)
        return shutil.copytree(self.directory, name)

    def scan(self):
        for hsm in self.discover():
            self.hsms.setdefault(hsm.id, hsm)

    def update_members(self):
        """From the leader's disk, since `status` knows only the HSMs in the owner's directory."""
        self.scan()
        leader = self.leader()
        if leader and (membership := leader.membership()):
            ids = {leader.id, *(peer["hsm-id"] for peer in membership["peers"])}
            for hsm in self.members:
                hsm.is_removed = hsm.id not in ids
            self.members = [hsm for hsm in self.hsms.values() if hsm.id in ids]
        else:
            # An HSM may have joined and then failed, and taken the majority with it.
            memberships = filter(None, (hsm.membership() for hsm in self.members))
            ids = {peer["hsm-id"] for membership in memberships for peer in membership["peers"]}
            self.members += [hsm for hsm in self.hsms.values() if hsm.id in ids and not hsm.is_removed and hsm not in self.members]
        return leader

    def probe(self, seconds):
        """Whether the cluster takes changes. The program knows today's addresses, and pins no key."""
        self.scan()
        config = json.loads(self.client_config().read_text())
        cluster = config["clusters"][0]["cluster"]
        addresses = {hsm.address for hsm in self.hsms.values() if hsm.may_have_keys() and self.is_reachable(hsm)}
        cluster["servers"] = [{"hostname": address, "port": 2223, "enable": True} for address in sorted(addresses)]
        cluster["options"] = {"disable_key_availability_check": True}
        Path("probe.json").write_text(json.dumps({"clusters": config["clusters"], "retry_timeout_ms": 3000, "answer_timeout_ms": 10000}))
        self.takes_changes = bool(addresses) and self.ledger.probe("probe.json", seconds)
        return self.takes_changes

    def status(self):
        """Runs `status --ready`, notes which HSMs are current, and returns whether it succeeds."""
        begin = time.monotonic()
        # In 0.3.0, `--ready` never succeeds for servers.
        ready = ["--ready"] * ("4" in ENFORCED)
        result = invoke(["status", *ready, "--json", "--dir", self.directory], 60 if self.is_calm() else 8)
        start = result.output.find("{\n")
        self.report = None
        if result.code is not None and start >= 0:
            self.report = self.cluster_report(json.JSONDecoder().raw_decode(result.output, start)[0])
        self.scan()
        for found in self.report["hsms"] if self.report and self.report["leader"] else []:
            if hsm := self.hsms.get(found["hsm-id"]):
                hsm.is_voter = found["role"] in ("leader", "voter")
                if self.takes_changes and found["lag"] == 0 and found.get("condition") == "serving":
                    hsm.current_at = begin
        return result.code == 0
