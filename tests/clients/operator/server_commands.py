"""The owner's commands for a cluster of servers. To add one, write its function and list it in COMMANDS."""

import shutil
import time
from pathlib import Path

import common_actions
import people_commands
import rehearsals
from command import Command, run_command
from common_actions import removal
from deployment import Fault
from harness.servers import STRONGROOM
from machine import RELEASED, RELEASED_LEVEL
from processes import drop_packets
from report import log, require


class Spare:
    """An empty server. Its machine starts only once a command with it is chosen to run."""

    def __init__(self, cluster, random):
        self.cluster, self.random, self.machine = cluster, random, None
        left = [it for it in cluster.machines.values() if cluster.is_up(it) and cluster.is_unaffected(it) and not it.hsm_directory()
                and all(hsm.address != it.address for hsm in cluster.members)]
        if left and random.random() < 0.4:
            self.machine = random.choice(left)
            if not cluster.is_mixed and self.machine.program != STRONGROOM:
                self.machine = None

    def __str__(self):
        return self.machine.name if self.machine else "a new server"

    def start(self):
        self.machine = self.machine or self.cluster.new_machine(self.random)
        if self.random.random() < 0.15 and self.cluster.is_unaffected(self.machine):
            undo = drop_packets("peers", ["tcp dport 2225", "tcp sport 2225"], *self.machine.inside)
            fault = Fault(f"port 2225 of {self} is blocked", undo, self.machine.address, steps_left=self.random.randint(1, 2))
            self.cluster.faults.append(fault)
            log(f"    fault: {fault.description}")


def not_serving(cluster, machine):
    cluster.update_members()
    hsm = cluster.hsm_on(machine)
    if hsm not in cluster.members or not hsm.may_have_keys():
        return f"{machine} is no member with the keys"
    return "; ".join(cluster.gateways.failures(machine.name))


def generation(cluster):
    return cluster.report and cluster.report["generation"]


def with_new_generation(cluster, command):
    """`--force` promises new secrets for the cluster."""
    def undone():
        cluster.status()
        is_same = before and generation(cluster) and generation(cluster) <= before
        return removal_undone() or (is_same and "the cluster has no new generation")

    before, removal_undone = not command.targets[0].is_targeted and command.targets[0].current_at and generation(cluster), command.undone
    command.undone = undone
    return command


def with_audit_check(cluster, command):
    """A clean removal archives the leaver's audit log. The last release's servers don't."""
    def before():
        prepare()
        machine = cluster.machine_of(hsm)
        is_clean = "--force" not in command.arguments and cluster.is_calm() and machine.runs(STRONGROOM)
        hsm.has_lost_records |= not is_clean

    def undone():
        is_archived = hsm.has_lost_records or any(Path("backups/audit").glob(f"*/{hsm.id}_*"))
        return removal_undone() or (not is_archived and f"the archive lacks the audit log of {hsm}")

    [hsm], prepare, removal_undone = command.targets, command.before, command.undone
    command.before, command.undone = before, undone
    return command


def add(cluster, random):
    if len(cluster.members) >= 5:
        return None
    spare = Spare(cluster, random)
    return Command(["add", spare], before=spare.start, undone=lambda: not_serving(cluster, spare.machine))


def add_a_member(cluster, random):
    machine = cluster.machine_of(random.choice(cluster.members))
    return Command(["add", machine], undone=lambda: not_serving(cluster, machine))


def add_an_old_server(cluster, random):
    def before():
        command.arguments.append(cluster.new_machine(random, program=RELEASED))

    def after(result):
        cluster.needs_cure = True

    command = Command(["add"], must_fail="the server's version is too old", before=before, after=after, runs_alone=True)
    return RELEASED and cluster.report and (cluster.report["level"] or 0) > RELEASED_LEVEL and command


def leave(cluster, random):
    return with_audit_check(cluster, common_actions.leave(cluster, random))


def suspect(cluster, random):
    """Mostly a member that has a fault."""
    faulty = [hsm for hsm in cluster.members if not cluster.is_unaffected(hsm) or not hsm.has_secrets()]
    return random.choice(faulty if faulty and random.random() < 0.7 else cluster.members)


def leave_by_force(cluster, random):
    hsm = suspect(cluster, random)
    command = removal(cluster, hsm, ["leave", hsm.name, "--force"], is_valid=len(cluster.members) > 1)
    return with_audit_check(cluster, with_new_generation(cluster, command))


def replace(cluster, random):
    hsm, spare, is_forced = suspect(cluster, random), Spare(cluster, random), random.random() < 0.25
    command = removal(cluster, hsm, ["replace", hsm.name, spare, *["--force"] * is_forced], before=spare.start)
    removal_undone = command.undone
    command.undone = lambda: removal_undone() or not_serving(cluster, spare.machine)
    return with_audit_check(cluster, with_new_generation(cluster, command) if is_forced else command)


def replace_in_place(cluster, random):
    """A healthy server stays."""
    def before():
        hsm.has_lost_records |= not cluster.is_calm()

    hsm = suspect(cluster, random)
    return Command(["replace", hsm.name], targets=[] if cluster.is_calm() else [hsm], before=before,
                   undone=lambda: not_serving(cluster, cluster.machine_of(hsm)))


def replace_by_a_member(cluster, random):
    if len(cluster.members) < 2 or not cluster.is_calm():
        return None
    old, new = random.sample(cluster.members, 2)
    return Command(["replace", old.name, new.name], must_fail=f"{new} was a member already", runs_alone=True)


def upgrade(cluster, random):
    def before():
        cluster.is_mixed = False
        for machine in cluster.machines.values():
            if machine.program != STRONGROOM:
                machine.install(STRONGROOM)

    def undone():
        machines = [cluster.machine_of(hsm) for hsm in cluster.members]
        old = [f"{it} runs the old program" for it in machines if cluster.is_up(it) and not it.runs(STRONGROOM)]
        return "; ".join(old + cluster.failing_services())

    return Command(["upgrade", *["--raise"] * (random.random() < 0.5)], before=before, undone=undone)


def renew(cluster, random):
    def undone():
        return certificates() <= old and not cluster.needs_cure and "operator.crt is the old one"

    def certificates():
        """The command may run in a copy of the directory."""
        return {file.read_bytes() for file in Path().glob("*/operator.crt")}

    old = certificates()
    return Command(["renew"], undone=undone, runs_alone=random.random() < 0.5)


def backup(cluster, random):
    """A later `restore` shows whether it has every key."""
    def undone():
        if backups() <= existing:
            return "there is no new backup"
        return cluster.fetch_backup(begin)

    def backups():
        return set(Path("backups").glob("cluster-*/*.backup"))

    begin, existing = time.monotonic(), backups()
    return Command(["backup", "create"], undone=undone)


def restore(cluster, random):
    """The site is lost. An interrupted `restore` is repeated."""
    def before():
        cluster.undo_faults(cluster.faults)
        cluster.ledger.stop_application()
        cluster.ledger.excuse_since(made_after)
        for machine in cluster.machines.values():
            machine.kill()
        for hsm in cluster.hsms.values():
            hsm.is_removed = hsm.has_lost_records = True
        shutil.rmtree(cluster.directory)
        cluster.members, cluster.is_mixed, cluster.needs_cure, cluster.restored_backup = [], False, False, file
        command.arguments[2:2] = [cluster.new_machine(random) for _ in range(size)]

    def after(result):
        if result.code is None:
            again = run_command(cluster, command, cluster.directory, 120)
            require("3", again.code == 0, f"the repeated `restore` fails:\n{again.output}")
        if cluster.client_config().exists() and cluster.ledger.application.poll() is not None:
            shutil.copy("recovery-kit", cluster.directory)
            cluster.copy_directory("old-copy")
            cluster.ledger.start_application(cluster.client_config())

    (file, made_after), size = cluster.backup, random.randint(1, 3)
    command = Command(["restore", file, "--kit", "recovery-kit"], before=before, after=after, needs_majority=False, runs_alone=True,
                      undone=lambda: "; ".join(cluster.failing_services()))
    return command


def restore_onto_members(cluster, random):
    file, _ = cluster.backup
    if file == cluster.restored_backup or not cluster.is_calm():
        return None
    return Command(["restore", file, *cluster.members], must_fail="the cluster has other keys than the backup", runs_alone=True)


COMMANDS = [
    (14, add), (2, add_a_member), (2, add_an_old_server),
    (20, leave), (7, leave_by_force), (2, common_actions.leave_again),
    (11, replace), (5, replace_in_place), (2, replace_by_a_member),
    (7, upgrade), (4, renew), (4, backup), (4, common_actions.drill),
    (7, common_actions.zeroise), (110, common_actions.recover),
    (5, rehearsals.restore_a_copy), (5, rehearsals.restore_a_successor), (2, restore), (2, restore_onto_members),
    (6, people_commands.rotate_kit), (4, people_commands.add_and_revoke_credential), (2, people_commands.reset_admin_password),
]
