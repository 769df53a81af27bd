"""A cluster that AWS's API has made in a region of `up`, and that API's operations."""

import json
import os
from pathlib import Path

import boto3
import common_actions
from botocore.config import Config
from botocore.exceptions import BotoCoreError, ClientError
from command import Command, Result, invoke
from common_actions import removal
from deployment import Fault
from harness import poll, strongroom
from local_region import LocalRegion, crash
from report import log, require, require_soon

# region.py reads these when it is imported. `up` has chosen the subnets.
os.environ.update(REGION_DIR=os.getcwd(), SUBNETS="127.0.1.0/24")
import region as control  # noqa: E402

BACKUPS = Path("prod/control/backups")


def api_call(request, is_finished):
    """A request and the wait for its work, as a command's `call`. `is_finished` takes the response."""
    def call(seconds):
        try:
            response = request()
            return Result(0 if poll(lambda: is_finished(response), seconds) else None, "")
        except (BotoCoreError, ClientError) as error:
            return Result(1, str(error))
    return call


def create_hsm(cluster, random):
    def request():
        return cluster.api.create_hsm(ClusterId=cluster.id, AvailabilityZone=zone)["Hsm"]["HsmId"]

    zone = random.choice(control.ZONES)
    call = api_call(request, lambda hsm_id: cluster.states().get(hsm_id) == "ACTIVE")
    return len(cluster.members) < 4 and Command(["create-hsm", zone], call=call)


def deletion(cluster, hsm_id):
    def request():
        # AWS's API refuses to delete what is gone, so only the first of repeated commands sends it.
        return hsm_id in cluster.states() and cluster.api.delete_hsm(ClusterId=cluster.id, HsmId=hsm_id)
    return api_call(request, lambda _: hsm_id not in cluster.states())


def delete_hsm(cluster, random):
    """Never the last one: that is `move_to_a_new_cluster`."""
    hsm = random.choice(cluster.members)
    if not cluster.can_lose([hsm]):
        return None
    return removal(cluster, hsm, ["delete-hsm", hsm.id], call=deletion(cluster, hsm.id), runs_alone=len(cluster.holders()) < 4)


def replace(cluster, random):
    hsm = random.choice(cluster.members)
    return removal(cluster, hsm, ["replace", hsm.id], is_valid=len(cluster.members) > 1)


def upgrade(cluster, random):
    return Command(["upgrade"], undone=lambda: "; ".join(cluster.failing_services()))


def backup(cluster, random):
    existing = set(BACKUPS.glob("backup-*"))
    return Command(["backup", "create", cluster.id], undone=lambda: set(BACKUPS.glob("backup-*")) <= existing and "there is no new backup")


def break_backups():
    """Returns the function that repairs the directory."""
    def repair():
        if BACKUPS.is_file():
            BACKUPS.unlink()
            Path("backups-aside").rename(BACKUPS)

    BACKUPS.rename("backups-aside")
    BACKUPS.write_text("not a directory")
    return repair


def unusable_backups(cluster, random):
    """A crashed HSM must be restarted meanwhile."""
    if not cluster.is_calm():
        return None
    repair = break_backups()
    invoke(["backup", "create", cluster.id, "--dir", cluster.directory], 2)
    crashed = crash(cluster, random)
    require_soon("4", lambda: not all(map(cluster.is_reachable, cluster.members)) and "is not restarted", f"{crashed}, and ")
    return Fault("the backup directory is unusable", repair, steps_left=1)


def move_to_a_new_cluster(cluster, random):
    """Deletes every HSM and the cluster. The final backup must have every key, even if storing it fails at first."""
    def insist(call):
        """If the API waits for the backup directory, the operator repairs that."""
        if BACKUPS.is_file() and call(6).code == 0:
            return
        repair()
        result = poll(lambda: call(120).code == 0, 10)
        require("3", result, "the API does not delete a healthy cluster")

    def call(seconds):
        nonlocal repair
        cluster.ledger.stop_application()
        *others, last = cluster.states()
        for hsm_id in others:
            insist(deletion(cluster, hsm_id))
        cluster.probe(45)
        repair = break_backups() if has_fault else repair
        insist(deletion(cluster, last))
        insist(api_call(lambda: cluster.api.delete_cluster(ClusterId=cluster.id), lambda _: not control.describe(cluster.api, cluster.id)))
        repair()
        cluster.restore()
        return Result(0, "")

    has_fault, repair = random.random() < 0.5, lambda: None
    words = ["delete-cluster", "and restore it", *["while the backup directory is unusable"] * has_fault]
    return cluster.is_calm() and Command(words, call=call, targets=list(cluster.members), runs_alone=True)


class ApiCluster(LocalRegion):
    COMMANDS = [(16, create_hsm), (16, delete_hsm), (8, common_actions.leave), (6, replace), (3, upgrade), (3, backup),
                (5, common_actions.zeroise), (8, move_to_a_new_cluster)]
    FAULTS = [*LocalRegion.FAULTS, (4, unusable_backups)]
    pin = "alice:alice-password"

    def __init__(self, random):
        super().__init__()
        size = random.choice([2, 3, 3])
        log(f"a region, and a cluster of {size} from its API")
        Path("log").symlink_to(f"{self.directory}/control/control.log")
        strongroom("up", "--hsms", "1", "--no-kms", "--dir", self.directory)
        found = json.loads(strongroom("env", "--json", "--dir", self.directory))
        self.api = boto3.client("cloudhsmv2", control.REGION, endpoint_url=found["AWS_ENDPOINT_URL_CLOUDHSM_V2"],
                                aws_access_key_id=found["AWS_ACCESS_KEY_ID"], aws_secret_access_key=found["AWS_SECRET_ACCESS_KEY"],
                                config=Config(retries={"total_max_attempts": 1}))
        [account] = json.loads(Path(self.directory, "control/region.json").read_text())["accounts"]
        self.subnets = [subnet["id"] for subnet in account["vpcs"][0]["subnets"]]
        self.id = control.begin_cluster(self.api, self.subnets)
        self.grow(control.ZONES[1:size], size)

    def grow(self, zones, size):
        for zone in zones:
            self.api.create_hsm(ClusterId=self.id, AvailabilityZone=zone)
        control.until_hsms(self.api, self.id, size)
        self.configure_clients()

    def configure_clients(self):
        """As with AWS, the owner keeps the addresses in the clients' configuration current."""
        addresses = [hsm["EniIp"] for hsm in control.describe(self.api, self.id)["Hsms"]]
        control.tool("configure-cli", "-a", *addresses)

    def restore(self):
        backups = self.api.describe_backups(Filters={"clusterIds": [self.id], "states": ["READY"]})["Backups"]
        newest = max(backups, key=lambda it: it["CreateTimestamp"])["BackupId"]
        self.id = self.api.create_cluster(HsmType="hsm2m.medium", SubnetIds=self.subnets, SourceBackupId=newest)["Cluster"]["ClusterId"]
        control.until_state(self.api, self.id, "ACTIVE")
        self.hsms, self.members = {}, []
        self.grow(control.ZONES[:2], 2)
        self.ledger.start_application(self.client_config())

    def states(self):
        return {hsm["HsmId"]: hsm["State"] for hsm in control.describe(self.api, self.id)["Hsms"]}

    def cluster_directory(self):
        return Path(self.directory, "control/clusters", self.id)

    def client_config(self):
        return Path("client.json")

    def cluster_report(self, report):
        return next((it for it in report["clusters"] if it["cluster-id"] == self.id), None)

    def complete(self, arguments):
        if arguments[0] == "up":
            return [*arguments, "--no-kms"]
        return [*arguments, *["--sign-with", "customerCA.key"] * (arguments[0] == "recover" and "--sign-with" not in arguments)]

    def failing_services(self):
        """`status --ready` does not count the API's clusters, so only the API itself is here."""
        try:
            self.states()
        except BotoCoreError as error:
            return [f"the API: {error}"]
        return []

    def unfinished_work(self):
        return "; ".join(f"{hsm_id} is {state}" for hsm_id, state in self.states().items() if state != "ACTIVE")
