"""What goes wrong with servers. No fault takes the last copy of the keys, or is one that recovery.md calls unnoticed."""

import json
import os
import shutil
import signal
import time
from pathlib import Path

import common_actions
from command import invoke
from deployment import Fault
from harness import shell
from harness.namespaces import send
from harness.servers import STRONGROOM
from processes import drop_packets, services
from report import require_soon


def victim(cluster, random):
    """A machine with a member or a newcomer, and without a fault."""
    cluster.scan()
    hsms = [hsm for hsm in cluster.hsms.values() if not hsm.is_removed and hsm.directory.exists() and cluster.is_unaffected(hsm)]
    machines = [machine for machine in map(cluster.machine_of, hsms) if cluster.is_up(machine)]
    # A copy whose original is gone can't know that it is one.
    has_clone = any("clone" in fault.description for fault in cluster.faults)
    return random.choice(machines) if machines and not has_clone else None


def power_off(cluster, random):
    if machine := victim(cluster, random):
        machine.kill()
        return Fault(f"{machine} is off", machine.start, machine.address, hides=True)


def freeze(cluster, random):
    if machine := victim(cluster, random):
        machine.namespace.freeze()
        return Fault(f"{machine} is frozen", machine.namespace.thaw, machine.address, hides=True, steps_left=1)


def cut_off(cluster, random):
    if machine := victim(cluster, random):
        return Fault(f"{machine} is cut off", drop_packets("all_ports", ["iif eth0"], *machine.inside), machine.address, hides=True)


def block_peers(cluster, random):
    if machine := victim(cluster, random):
        undo = drop_packets("peers", ["tcp dport 2225", "tcp sport 2225"], *machine.inside)
        return Fault(f"port 2225 of {machine} is blocked", undo, machine.address)


def crash(cluster, random):
    kind = random.choice(["hsm", "kms", "kmip"])
    if machine := victim(cluster, random):
        send(machine.namespace.pids() & set(services(kind)), signal.SIGKILL)
        return f"the process `{kind}` of {machine} is killed"


def reboot_all(cluster, random):
    if cluster.faults and not cluster.name_server.is_silent:
        return None
    machines = [machine for machine in map(cluster.machine_of, cluster.members) if cluster.is_up(machine)]
    for machine in machines:
        machine.kill()
    for machine in machines:
        machine.start()
    return "all servers reboot"


def wipe(cluster, random):
    machine = victim(cluster, random)
    hsm = machine and cluster.hsm_on(machine)
    if not hsm or not cluster.can_lose([hsm]):
        return None
    machine.lose()
    cluster.lose(hsm)
    machine.start()
    return f"{machine} is wiped, and starts empty"


def roll_back(cluster, random):
    """The notes go back with the disk, so only a running peer can notice."""
    machine = victim(cluster, random)
    if not machine or not machine.snapshot or cluster.faults or not cluster.takes_changes:
        return None
    hsm, snapshot = machine.snapshot
    if cluster.hsm_on(machine) is not hsm or not hsm.has_secrets() or len(cluster.holders()) < max(2, len(cluster.members)):
        return None
    machine.lose()
    cluster.lose(hsm)
    shell(f"cp -a {snapshot} {machine.dir}")
    machine.start()
    return f"{machine} starts from an old snapshot"


def clone(cluster, random):
    def serves():
        config = json.loads(Path("probe.json").read_text())
        config["clusters"][0]["cluster"]["servers"] = [{"hostname": copy.address, "port": 2223, "enable": True}]
        Path("clone.json").write_text(json.dumps(config))
        return invoke(["cloudhsm-cli", "user", "list"], 10, env={"STRONGROOM_CONFIG": os.path.abspath("clone.json")}).code == 0

    def is_unreported():
        return copy.address not in invoke(["status", "--dir", cluster.directory], 20).output

    def remove():
        copy.kill()
        shutil.rmtree(copy.dir)

    machine = victim(cluster, random)
    if not machine or not cluster.is_calm() or cluster.hsm_on(machine) not in cluster.members:
        return None
    copy = cluster.new_machine(random, disk=machine.copy_disk("clone"), program=STRONGROOM)
    require_soon("4", lambda: is_unreported() and "`status` does not name it", f"a clone of {machine} runs on {copy.address}, and ")
    require_soon("4", lambda: serves() and "serves clients", f"a clone of {machine} ")
    return Fault(f"a clone of {machine} runs on {copy.address}", remove, copy.address, steps_left=1)


def silent_dns(cluster, random):
    names = cluster.name_server
    if not cluster.has_names or names.is_silent:
        return None
    names.is_silent = True
    rebooted = random.random() < 0.5 and reboot_all(cluster, random)
    return Fault("DNS is silent" + (f", and {rebooted}" if rebooted else ""), lambda: setattr(names, "is_silent", False),
                 may_stop_changes=True, steps_left=1)


def wrong_dns(cluster, random):
    machine, wrong = victim(cluster, random), cluster.name_server.wrong_addresses
    if not machine or not cluster.has_names:
        return None
    wrong[machine.name] = random.choice(["10.0.0.250", *(hsm.address for hsm in cluster.members if hsm.address != machine.address)])
    return Fault(f"DNS gives {wrong[machine.name]} for {machine}", lambda: wrong.pop(machine.name), machine.address,
                 may_stop_changes=True, steps_left=1)


def clock_jump(cluster, random):
    """All clocks pass the end of the deleted keys' period for a few seconds."""
    if not cluster.is_calm() or cluster.is_mixed:
        return None
    for offset_seconds in [2 * 86400, 0]:
        for machine in cluster.machines.values():
            machine.set_clock(offset_seconds)
        time.sleep(3)
    return "all clocks were two days ahead for a moment"


PASSING_FAULTS = [(5, power_off), (1, freeze), (2, cut_off), (2, block_peers), (3, crash)]
FAULTS = [*PASSING_FAULTS, (2, power_off), (1, reboot_all), (4, wipe), (3, roll_back), (3, clone), (2, silent_dns), (2, wrong_dns),
          (3, common_actions.wrong_passwords), (5, clock_jump)]
