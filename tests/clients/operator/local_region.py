"""What the two kinds of cluster in a region of `up` share: HSMs that are processes on loopback addresses, and their faults."""

import json
import shutil
import signal
from pathlib import Path

from command import invoke
from deployment import Deployment, Fault, Hsm
from harness import wait_for
from harness.namespaces import send
from processes import drop_packets, services
from report import require, require_soon


def pids(hsm):
    return [pid for pid, arguments in services("hsm").items() if hsm.id in arguments]


def victim(region, random):
    running = [hsm for hsm in region.members if region.is_unaffected(hsm) and pids(hsm)]
    return random.choice(running) if running else None


def kill(hsm):
    wait_for(f"{hsm} has ended", lambda: send(pids(hsm), signal.SIGKILL) or not pids(hsm))


def crash(region, random):
    if hsm := victim(region, random):
        kill(hsm)
        region.has_crashed(hsm)
        return f"{hsm} is killed"


def crash_service(region, random):
    kind = random.choice(["control", "kms", "kmip"])
    if found := services(kind):
        send(found, signal.SIGKILL)
        region.needs_cure = True
        return f"the process `{kind}` is killed"


def freeze(region, random):
    if hsm := victim(region, random):
        frozen = pids(hsm)
        send(frozen, signal.SIGSTOP)
        # A command may end the frozen process, and fail to start another.
        region.needs_cure = True
        return Fault(f"{hsm} is frozen", lambda: send(frozen, signal.SIGCONT), hsm.address, steps_left=1)


def block_peers(region, random):
    if hsm := victim(region, random):
        matches = [f"ip {side} {hsm.address} tcp {port} 2225" for side in ["saddr", "daddr"] for port in ["sport", "dport"]]
        return Fault(f"port 2225 of {hsm} is blocked", drop_packets(hsm.id.replace("-", "_"), matches), hsm.address)


def wipe(region, random):
    hsm = victim(region, random)
    if not hsm or not region.can_lose([hsm]):
        return None
    send(pids(hsm), signal.SIGSTOP)
    shutil.rmtree(hsm.directory)
    kill(hsm)
    region.lose(hsm)
    return f"{hsm} loses its disk"


class LocalRegion(Deployment):
    PASSING_FAULTS = [(5, crash), (2, crash_service), (1, freeze), (3, block_peers)]
    FAULTS = [*PASSING_FAULTS, (3, wipe)]

    def cluster_directory(self):
        return Path(self.directory)

    def has_crashed(self, hsm):
        """Until something restarts it, it is no part of a sound majority."""
        hsm.is_voter, self.needs_cure = False, True

    def is_reachable(self, hsm):
        states = [Path(f"/proc/{pid}/stat") for pid in pids(hsm)]
        try:
            return any(state.read_text().rpartition(") ")[2][0] != "T" for state in states)
        except OSError:
            return False

    def must_take_changes(self):
        sound = [hsm for hsm in self.holders() if self.is_unaffected(hsm) and hsm.is_voter and self.is_reachable(hsm)]
        return 2 * len(sound) > len(self.members)

    def discover(self):
        for found in json.loads((self.cluster_directory() / "region.json").read_text())["hsms"]:
            yield Hsm(found["hsm_id"], self.cluster_directory() / "hsms" / found["hsm_id"], found["address"], found["hsm_id"])

    def leader(self):
        self.status()
        return self.report and self.hsms.get(self.report["leader"])

    def give_up(self, hsms, random):
        for hsm in hsms:
            hsm.is_removed = True

    def finish(self):
        """`down` ends every process, even that of an HSM which the region has forgotten."""
        def running():
            return [" ".join(arguments) for kind in ["hsm", "control", "kms", "kmip"] for arguments in services(kind).values()]

        result = invoke(["down", "--dir", self.directory], 60)
        require("3", result.code == 0, f"`down` fails:\n{result.output}")
        require_soon("3", running, "these outlive `down`: ", seconds=10)
