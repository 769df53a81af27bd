"""How backups are kept: one every day and one before an HSM goes, each for as long as its cluster's policy says;
deleted and taken back; shared with another account.

To let days pass, this file and the control plane run with a clock that is ahead. The HSMs keep their own.
"""

import sys
import time

from harness import finish, run, wait_for
from region import *

DAY = 24 * 3600
BACKUPS = os.path.join(DIR, "region/control/backups")


def states(api, cluster):
    """The states of a cluster's backups, the oldest first."""
    found = api.describe_backups(Filters={"clusterIds": [cluster]}, SortAscending=True)["Backups"]
    return [one["BackupState"] for one in found]


def refused(code, call, **words):
    try:
        call(**words)
    except ClientError as error:
        assert error.response["Error"]["Code"] == code, error
    else:
        raise AssertionError(f"{call} {words}")


def share(api, backup):
    """The other account begins a cluster from a backup for as long as the policy lets it."""
    other = client("other")
    arn = backup["BackupArn"]
    begin = {"HsmType": "hsm2m.medium", "SubnetIds": SUBNET_IDS[2:], "SourceBackupId": arn}
    shared = lambda: [one["BackupId"] for one in other.describe_backups(Shared=True)["Backups"]]
    assert shared() == []
    refused("CloudHsmResourceNotFoundException", other.create_cluster, **begin)
    policy = {"Version": "2012-10-17", "Statement": {
        "Effect": "Allow", "Principal": {"AWS": "arn:aws:iam::444455556666:root"},
        "Action": ["cloudhsm:CreateCluster", "cloudhsm:DescribeBackups"], "Resource": arn}}
    api.put_resource_policy(ResourceArn=arn, Policy=json.dumps(policy))
    assert shared() == [backup["BackupId"]] and other.describe_backups()["Backups"] == []
    refused("CloudHsmResourceNotFoundException", other.delete_backup, BackupId=backup["BackupId"])
    theirs = other.create_cluster(**begin)["Cluster"]["ClusterId"]
    until_state(other, theirs, "ACTIVE")
    other.create_hsm(ClusterId=theirs, AvailabilityZone=ZONES[2])
    hsms = until_hsms(other, theirs, 1)
    assert describe(api, theirs) is None
    tool("configure-cli", "-a", hsms[0]["EniIp"])
    assert keys() == ["one", "two"], "as before the HSM went"
    api.delete_resource_policy(ResourceArn=arn)
    assert shared() == []
    refused("CloudHsmResourceNotFoundException", other.create_cluster, **begin)


def today():
    api = client()
    cluster = begin_cluster(api, SUBNET_IDS[:2])
    first = until_backups(api, cluster, 1)[0]["BackupId"]
    make_key("one")
    api.create_hsm(ClusterId=cluster, AvailabilityZone=ZONES[1])
    second = next(hsm for hsm in until_hsms(api, cluster, 2) if hsm["AvailabilityZone"] == ZONES[1])
    until_backups(api, cluster, 2)
    make_key("two")
    api.delete_hsm(ClusterId=cluster, HsmId=second["HsmId"])
    until_hsms(api, cluster, 1)
    share(api, until_backups(api, cluster, 3)[0])

    # Delete and restore one backup. Keep another for ever, and the rest for a week.
    gone = api.delete_backup(BackupId=first)["Backup"]
    assert gone["BackupState"] == "PENDING_DELETION" and (gone["DeleteTimestamp"] - gone["CreateTimestamp"]).days == 7
    refused("CloudHsmInvalidRequestException", api.create_cluster, HsmType="hsm2m.medium", SubnetIds=SUBNET_IDS[:2],
            SourceBackupId=first)
    assert api.restore_backup(BackupId=first)["Backup"]["BackupState"] == "READY"
    api.modify_backup_attributes(BackupId=first, NeverExpires=True)
    api.modify_cluster(ClusterId=cluster, BackupRetentionPolicy={"Type": "DAYS", "Value": "7"})
    return cluster


def a_day_later(api, cluster):
    assert len(until_backups(api, cluster, 4)) == 4


def confirm_clock():
    """Days in which the control plane did not run count only then."""
    clock_file = os.path.join(DIR, "region/control/clock.json")
    wait_for("a held backup", lambda: json.load(open(clock_file))["held_backups"])
    ran = run_tool("confirm-clock", "--dir", os.path.join(DIR, "region"))
    assert ran.returncode == 1 and "correct the wrong clock first" in ran.stderr, ran
    # What the command writes if the HSMs' clocks agree.
    with open(os.path.join(DIR, "region/control/clock-confirmed"), "w") as confirmed:
        confirmed.write(str(int(time.time() * 1000)))


def nine_days_later(api, cluster):
    wait_for("nothing but a new backup", lambda: states(api, cluster) == 5 * ["READY"])
    confirm_clock()
    # The new backup lets the old ones expire, except the one that never does.
    old = ["READY"] + 3 * ["PENDING_DELETION"]
    wait_for("the end of old backups", lambda: states(api, cluster) == old + ["READY"])
    back = api.describe_backups(Filters={"clusterIds": [cluster]}, SortAscending=True)["Backups"][1]["BackupId"]
    api.restore_backup(BackupId=back)


def seventeen_days_later(api, cluster):
    confirm_clock()
    # Backups deleted a week ago are gone with their files. The restored one stays.
    kept = ["READY", "READY", "PENDING_DELETION", "READY"]
    wait_for("the last of old backups", lambda: states(api, cluster) == kept)
    known = lambda: {one["BackupId"] for api in (client(), client("other")) for one in api.describe_backups()["Backups"]}
    wait_for("the end of their files", lambda: set(os.listdir(BACKUPS)) - {"arrivals", "records"} == known())


if len(sys.argv) > 1:
    control = Control()
    try:
        globals()[sys.argv[1]](client(), sys.argv[2])
        control.stop()
    finally:
        control.kill()
    sys.exit()

write_region_file(backups={"fleet": os.path.join(DIR, "fleet")}, split=2)
control = Control()
try:
    cluster = today()
    control.stop()
    for days, phase in [(1.01, a_day_later), (9, nine_days_later), (17, seventeen_days_later)]:
        run(sys.executable, __file__, phase.__name__, cluster, env=clock(int(days * DAY)))
        print(phase.__name__.replace("_", " "), flush=True)
finally:
    control.kill()
    end_all()
finish("keeping")
