"""Backups as AWS's users know them: made automatically, restored by `create-cluster --source-backup-id`; and
control planes that end at every step of that."""

import sys

from harness import finish, run, strongroom, wait_for
from region import *
import messages

FLEET = os.path.join(DIR, "fleet")
write_region_file(backups={"fleet": FLEET})
CLUSTERS = os.path.join(DIR, "region/control/clusters")


def aws(line):
    """AWS's own CLI."""
    key, secret, _, _ = KEYS["admin"]
    environment = {"AWS_ACCESS_KEY_ID": key, "AWS_SECRET_ACCESS_KEY": secret, "AWS_DEFAULT_REGION": REGION}
    program = os.path.join(os.path.dirname(sys.executable), "aws")
    return json.loads(run(program, "cloudhsmv2", *line.split(), "--endpoint-url", f"http://{LISTEN}", env=environment))


control = Control()
try:
    api = client()
    old = begin_cluster(api)

    # Activation makes the first backup, and a new HSM makes another.
    until_backups(api, old, 1)
    make_key("one")
    control.kill()
    control, backups = ended(
        "back-up:made",
        lambda: api.create_hsm(ClusterId=old, AvailabilityZone=ZONES[1]),
        lambda: until_backups(api, old, 2))
    backup = backups[0]["BackupId"]
    until_hsms(api, old, 2)
    assert len(glob.glob(os.path.join(DIR, "region/control/backups/backup-*"))) == 2

    # You can see the changes since the backup before you restore.
    make_key("two")
    tool("cloudhsm-cli", "key", "delete", "--filter", "attr.label=one", pin="alice:alice-password")
    told = strongroom("backup", "compare", backup, "--dir", os.path.join(CLUSTERS, old))
    assert "of alice comes back" in told and "of alice is lost" in told, told

    # By AWS's CLI, as in its guide.
    made = aws(f"create-cluster --hsm-type hsm2m.medium --subnet-ids {' '.join(SUBNET_IDS)} --source-backup-id {backup}")
    new = made["Cluster"]["ClusterId"]
    assert made["Cluster"]["SourceBackupId"] == backup and new != old
    found = until_state(api, new, "ACTIVE")
    assert "BEGIN CERTIFICATE" in found["Certificates"]["ClusterCertificate"]
    control.kill()
    for point in ["restore-hsm:described", "restore-hsm:restored"]:
        control, hsms = ended(
            point,
            lambda: api.create_hsm(ClusterId=new, AvailabilityZone=ZONES[2]),
            lambda: until_hsms(api, new, 1))
        if point == "restore-hsm:described":
            # Once more from the beginning: another cluster.
            api.delete_hsm(ClusterId=new, HsmId=hsms[0]["HsmId"])
            until_hsms(api, new, 0)
            api.delete_cluster(ClusterId=new)
            wait_for("its end", lambda: describe(api, new) is None)
            new = api.create_cluster(
                HsmType="hsm2m.medium", SubnetIds=SUBNET_IDS, SourceBackupId=backup)["Cluster"]["ClusterId"]
            until_state(api, new, "ACTIVE")
            control.kill()

    # The same users, passwords and keys, by the certificate that the owner has signed.
    tool("configure-cli", "-a", hsms[0]["EniIp"])
    assert keys() == ["one"]
    make_key("three")
    api.create_hsm(ClusterId=new, AvailabilityZone=ZONES[0])
    until_hsms(api, new, 2)
    assert keys() == ["one", "three"]
    # The cluster that was backed up has gone its own way.
    tool("configure-cli", "-a", describe(api, old)["Hsms"][0]["EniIp"])
    assert keys() == ["two"]

    # An operator tries the newest one out.
    told = strongroom("backup", "drill", "--dir", os.path.join(CLUSTERS, old))
    assert messages.BACKUP_IS_GOOD in told, told
    control.stop()
finally:
    control.kill()
    end_all()
finish("backups")
