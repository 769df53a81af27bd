"""A cluster of `strongroom server`s with both gateways, each server on a machine of its own."""

import functools
import json
import shutil
import time
from pathlib import Path

import gateway_procedures
import quorum_procedures
import server_commands
import server_faults
import server_procedures
from command import invoke
from deployment import Deployment, Hsm
from gateways import GatewayClients
from harness import strongroom
from harness.namespaces import SWITCH_ADDRESS, create_switch
from harness.servers import INIT, KIT, STRONGROOM
from machine import RELEASED, InstalledServer
from name_server import NameServer
from report import log, require

ANSWERS = [KIT, ["--token-file", "token"], ["--admin-password-file", "admin-password"],
           ["--user-password-file", "user-password"], ["--yes"]]


@functools.cache
def answers(*command):
    """The options of this command that answer its prompts."""
    usage = invoke([*command, "--help"], 60).output
    # `unlock` takes the present password only with --replace-key.
    accepted = set(usage.split()) - ({"--admin-password-file"} if command[0] == "unlock" else set())
    return [word for option in ANSWERS if option[0] in accepted for word in option]


class ServerCluster(Deployment):
    COMMANDS = server_commands.COMMANDS
    FAULTS = server_faults.FAULTS
    PASSING_FAULTS = server_faults.PASSING_FAULTS
    PROCEDURES = [*server_procedures.PROCEDURES, *quorum_procedures.PROCEDURES, *gateway_procedures.PROCEDURES]
    has_copies = True

    def __init__(self, random):
        super().__init__()
        create_switch()
        self.name_server = NameServer(SWITCH_ADDRESS)
        self.machines, self.machine_count = {}, 0
        self.has_names = random.random() < 0.75
        self.is_mixed = random.random() < 0.3 and bool(RELEASED)
        self.backup = self.restored_backup = None
        size = random.choice([1, 2, 2, 3, 3, 3, 3, 3, 4])
        first = [self.new_machine(random) for _ in range(size)]
        # The first server's version decides the cluster's level.
        first.sort(key=lambda machine: machine.program == STRONGROOM)
        self.is_mixed = first[0].program != STRONGROOM
        log("servers: " + ", ".join(f"{it}{' (released)' if it.program != STRONGROOM else ''}" for it in first))
        strongroom("init", *first, "--dir", self.directory, *INIT, "--kms", "--kmip")
        for file in ["recovery-kit", "kms-ca.crt"]:
            shutil.copy(Path(self.directory, file), file)
        self.gateways = GatewayClients(first[0].name, "kms-ca.crt", "--dir", self.directory, *KIT)
        self.copy_directory("old-copy")
        begin = time.monotonic()
        strongroom("backup", "create", "--dir", self.directory)
        self.fetch_backup(begin)

    def new_machine(self, random, disk=None, program=None):
        self.machine_count += 1
        name = f"hsm{self.machine_count}.test" if self.has_names else None
        program = program or (RELEASED if self.is_mixed and random.random() < 0.6 else STRONGROOM)
        machine = InstalledServer(self.machine_count, name, program, ["--backup-to", "backups"], disk)
        if not disk:
            self.machines[machine.address] = machine
            self.name_server.addresses[machine.name] = machine.address
        return machine

    def machine_of(self, hsm):
        return self.machines[hsm.address]

    def hsm_on(self, machine):
        self.scan()
        directory = machine.hsm_directory()
        return directory and self.hsms.get(directory.name)

    def is_up(self, machine):
        return machine.process.poll() is None and self.is_reachable(machine)

    def fetch_backup(self, made_after):
        file = f"{made_after}.backup"
        if invoke(["backup", "fetch", "--out", file, "--dir", self.directory], 15).code == 0:
            self.backup = (file, made_after)

    def discover(self):
        for machine in self.machines.values():
            if directory := machine.hsm_directory():
                yield Hsm(directory.name, directory, machine.address, machine.name)

    def leader(self):
        for machine in filter(self.is_up, self.machines.values()):
            hsm = self.hsm_on(machine)
            if hsm and hsm.may_have_keys() and machine.metric("strongroom_hsm_is_leader") and machine.metric("strongroom_hsm_has_majority"):
                return hsm
        return None

    def failing_services(self):
        self.update_members()
        down = [f"{hsm} is down" for hsm in self.members if not self.is_reachable(hsm) or not hsm.has_secrets()]
        return down or [failure for hsm in self.members for failure in self.gateways.failures(hsm.name)]

    def complete(self, arguments):
        return [*arguments, *answers(*arguments[:2 if arguments[0] in ("backup", "kit", "credential") else 1])]

    def give_up(self, hsms, random):
        """After `recover`. As recovery.md says, the others stay switched off."""
        for hsm in hsms:
            self.machine_of(hsm).kill()
            self.faults = [fault for fault in self.faults if fault.address != hsm.address]
            hsm.is_removed = hsm.has_lost_records = True

    def after_step(self, random):
        self.follow_other_copies()
        for hsm in self.holders() if random and self.is_calm() else []:
            machine = self.machine_of(hsm)
            if not machine.snapshot or machine.snapshot[0] is not hsm:
                machine.snapshot = (hsm, machine.copy_disk("snapshot"))

    def follow_other_copies(self):
        """If all servers that the directory knows are gone, only the owner can name the new ones."""
        if self.faults or not self.update_members():
            return
        known = {hsm["hsm_id"] for hsm in json.loads(Path(self.directory, "region.json").read_text())["hsms"]}
        if not any(hsm.id in known and hsm.may_have_keys() for hsm in self.members):
            answering = [hsm for hsm in self.members if hsm.may_have_keys()]
            result = invoke(["init", *answering, "--dir", self.directory, *INIT], 60)
            log(f"    the directory is outdated; init {' '.join(map(str, answering))}: {result}")

    def finish(self):
        """The servers' archive verifies, once the members' last records are in it."""
        ca = ["--ca", f"{self.directory}/customerCA.crt"]
        ca += [f"--former-ca={it}" for it in Path(self.directory).glob("former-customerCA.crt")]
        export = invoke(["audit", "export", "--archive", "backups/audit", *ca], 60, env=self.admin_environment())
        require("3", export.code == 0, f"`audit export` fails:\n{export.output}")
        excused = [hsm.id for hsm in self.hsms.values() if hsm.has_lost_records or not hsm.current_at]
        result = invoke(["audit", "verify", "backups/audit", *ca, *(f"--allow-missing={it}" for it in excused)], 60)
        require("3", result.code == 0, f"the audit archive does not verify:\n{result.output}")
