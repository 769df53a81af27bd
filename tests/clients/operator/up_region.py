"""The cluster of `strongroom up`, with both gateways, and its commands."""

import shutil
from pathlib import Path

import common_actions
import up_procedures
from command import Command, invoke
from common_actions import removal
from gateways import GatewayClients
from harness import shell, strongroom
from local_region import LocalRegion
from report import log


def not_sized(region, count):
    region.update_members()
    holders = [hsm for hsm in region.members if hsm.may_have_keys() and region.is_reachable(hsm)]
    return len(holders) != count and f"{len(holders)} HSMs have the keys and run"


def resize(region, random):
    count = random.choice([1, 2, 2, 3, 3, 4])
    witness = ["--witness"] * (count == 2 and random.random() < 0.5)
    return Command(["up", "--hsms", count, *witness], targets=list(region.members), undone=lambda: not_sized(region, count))


def restart(region, random):
    return Command(["up"], undone=lambda: "; ".join(region.failing_services()))


def replace(region, random):
    hsm = random.choice(region.members)
    # The new HSM has another id, so a repeated command names an HSM that is gone.
    return removal(region, hsm, ["replace", hsm.id], is_valid=sum(not it.is_witness() for it in region.members) > 1)


def upgrade(region, random):
    return Command(["upgrade"], undone=lambda: "; ".join(region.failing_services()))


def renew(region, random):
    return Command(["renew", "--key", f"{region.directory}/customerCA.key"])


def backup(region, random):
    existing = set(Path(region.directory).glob("control/backups/backup-*"))
    return Command(["backup", "create"],
                   undone=lambda: set(Path(region.directory).glob("control/backups/backup-*")) <= existing and "there is no new backup")


def shrink_a_copy(region, random):
    """The original's HSMs are no targets of it."""
    def call(seconds):
        # A file may vanish while it is copied.
        shell(f"cp -a {region.directory} copy || true")
        result = invoke(["up", "--hsms", "1", "--dir", "copy"], 15)
        invoke(["down", "--dir", "copy"], 30)
        shutil.rmtree("copy")
        return result

    return region.is_calm() and Command(["up", "--hsms", "1", "--dir", "copy"], call=call, is_valid=False, runs_alone=True)


class UpRegion(LocalRegion):
    COMMANDS = [(20, resize), (6, restart), (18, common_actions.leave), (2, common_actions.leave_again), (10, replace), (5, upgrade),
                (2, renew), (3, backup), (4, common_actions.drill), (7, common_actions.zeroise), (120, common_actions.recover),
                (3, shrink_a_copy)]
    FAULTS = [*LocalRegion.FAULTS, (2, common_actions.wrong_passwords)]
    PROCEDURES = up_procedures.PROCEDURES
    pin = "crypto_user:test-password"
    admin_pin = "admin:test-password"

    def __init__(self, random):
        super().__init__()
        size = random.choice([["3"], ["3"], ["3"], ["2"], ["2", "--witness"]])
        log(f"a region: up --hsms {' '.join(size)}")
        strongroom("up", "--hsms", *size, "--kmip", "--test-credentials", "--dir", self.directory)
        self.gateways = GatewayClients("127.0.0.1", f"{self.directory}/kms/tls.crt", "--dir", self.directory)

    def complete(self, arguments):
        needs_key = arguments[0] in ("recover", "unlock") and "--sign-with" not in arguments
        return [*arguments, *["--sign-with", f"{self.directory}/customerCA.key"] * needs_key]

    def failing_services(self):
        self.update_members()
        return [f"{hsm} is down" for hsm in self.members if not self.is_reachable(hsm)] or self.gateways.failures("127.0.0.1")
