"""Backups and events in S3: two regions that reach each other's buckets alone, on a server that speaks S3's API. A
control plane fetches lost files from there, and AWS's CLI checks the events in the bucket.

Environment, beside that of region.py: S3, the command that starts the server.
"""

import http.server
import re
import shutil
import threading
from unittest import mock

import forms
from aws import run_aws
from harness import case, finish, strongroom, wait_for
from region import *

EAST, WEST = "sr-east-1", "sr-west-1"
FLEET = os.path.join(DIR, "fleet")
HOST, END = LISTEN.split(":")[0].rsplit(".", 1)
ON_WEST = {"site": "west", "listen": f"{HOST}.{int(END) + 1}:8550"}
S3_HOST = f"{HOST}.{int(END) + 2}"
OWNER = {"access_key_id": "AKIABACKUPS000000000", "secret_access_key": "b" * 40}
ENDPOINT = f"http://{S3_HOST}:9000"


class Role(http.server.BaseHTTPRequestHandler):
    """A container's source of credentials."""

    tokens = []

    def do_GET(self):
        self.tokens.append(self.headers["Authorization"])
        self.send_response(200)
        self.end_headers()
        self.wfile.write(json.dumps({"AccessKeyId": "ASIAROLE", "SecretAccessKey": "s", "Token": "t",
                                     "Expiration": "2999-01-01T00:00:00Z"}).encode())


def bucket(name):
    return {"name": name, "prefix": "backups", "region": "us-east-1", "endpoint": ENDPOINT, **OWNER}


def objects(name):
    listed = s3.list_objects_v2(Bucket=name, Prefix="backups/").get("Contents", [])
    return sorted(found["Key"].removeprefix("backups/") for found in listed if "/records/" not in found["Key"])


write_region_file("east", EAST, {
    "fleet": FLEET, "bucket": bucket("east"), "regions": [{"name": WEST, "bucket": bucket("west")}]},
    trail_bucket=bucket("trail"))
write_region_file("west", WEST, {"fleet": FLEET, "bucket": bucket("west")})
server = subprocess.Popen([os.environ["S3"], "-H", S3_HOST, "-p", "9000"], stdout=subprocess.DEVNULL,
                          stderr=subprocess.DEVNULL)
control = None
try:
    s3 = boto3.client(
        "s3", endpoint_url=ENDPOINT, region_name="us-east-1", aws_access_key_id=OWNER["access_key_id"],
        aws_secret_access_key=OWNER["secret_access_key"],
        config=Config(s3={"addressing_style": "path"}, retries={"total_max_attempts": 60, "mode": "standard"}))
    for name in ["east", "west", "trail"]:
        s3.create_bucket(Bucket=name)
    s3.put_bucket_versioning(Bucket="west", VersioningConfiguration={"Status": "Enabled"})

    control = Control(site="east")
    east = client(region=EAST)
    cluster = begin_cluster(east)
    # A backup that is ordered while the activation's is under way joins that one.
    until_backups(east, cluster, 1)
    make_key("one")
    east.create_hsm(ClusterId=cluster, AvailabilityZone=EAST + "b")
    made = until_backups(east, cluster, 2)
    ids = sorted(backup["BackupId"] for backup in made)
    assert objects("east") == ids, objects("east")
    newest = max(made, key=lambda backup: backup["CreateTimestamp"])["BackupId"]

    with case("status_warns_that_the_region_opens_backups"):
        found, = json.loads(strongroom("status", "--json", "--dir", os.path.join(DIR, "east")))["clusters"]
        assert "region-opens-backups" in [problem["kind"] for problem in found["problems"]], found

    # The control plane's disk is lost but for its state: a new cluster begins from the bucket's backup.
    with case("restore_from_the_bucket"):
        control.kill()
        shutil.rmtree(os.path.join(DIR, "east", "control", "backups"))
        control = Control(site="east")
        new = east.create_cluster(
            HsmType="hsm2m.medium", SubnetIds=SUBNET_IDS, SourceBackupId=newest)["Cluster"]["ClusterId"]
        until_state(east, new, "ACTIVE")
        east.create_hsm(ClusterId=new, AvailabilityZone=EAST + "c")
        hsms = until_hsms(east, new, 1)
        tool("configure-cli", "-a", hsms[0]["EniIp"])
        assert keys() == ["one"]

    # A new site finds the backups in the bucket. One that was deleted does not come back.
    with case("new_site_finds_backups"):
        deleted, = set(ids) - {newest}
        east.delete_backup(BackupId=deleted)
        record = lambda: s3.get_object(Bucket="east", Key=f"backups/records/{deleted}.json")["Body"]
        wait_for("its record", lambda: s3.list_objects_v2(Bucket="east", Prefix=f"backups/records/{deleted}")["KeyCount"]
              and json.load(record())["is_deleted"])
        control.stop()
        write_region_file("rebuilt", EAST, {"fleet": FLEET, "bucket": bucket("east")})
        control = Control(site="rebuilt")
        states = lambda: {it["BackupId"]: it["BackupState"] for it in east.describe_backups(Filters={"backupIds": ids})["Backups"]}
        wait_for("the stored backups", lambda: states() == {newest: "READY", deleted: "PENDING_DELETION"})
        control.stop()
        control = Control(site="east")
        east.restore_backup(BackupId=deleted)

    # To another region, by its bucket.
    with case("copy_to_another_region"):
        east.copy_backup_to_region(DestinationRegion=WEST, BackupId=newest)
        wait_for("the letter", lambda: any(name.endswith(".json") for name in objects("west")))
        control.stop()
        control = Control(**ON_WEST)
        west = client(region=WEST, listen=ON_WEST["listen"])
        copy, = wait_for("the copy", lambda: west.describe_backups(Filters={"states": ["READY"]})["Backups"])
        assert copy["SourceBackup"] == newest
        wait_for("the end of the letter", lambda: objects("west") == [copy["BackupId"]])
        control.stop()
        assert "as a noncurrent version" in logged(), "a bucket with versions keeps what is deleted"

    # The events of the first region's calls, as their digests in the bucket name them.
    with case("events_validate"):
        control = Control(site="east")
        arn = f"arn:aws:cloudtrail:{EAST}:111122223333:trail/strongroom"
        check = lambda: run_aws(f"cloudtrail validate-logs --verbose --trail-arn {arn} --start-time 2026-01-01T00:00:00Z",
                                region=EAST, s3=ENDPOINT)
        status, said, words = check()
        assert status == 0 and "INVALID" not in said and re.search(r"([1-9]\d*)/\1 log files valid", said), (said, words)
        lost = re.search(r"Log file\ts3://trail/(\S+)\tvalid", said)[1]
        s3.delete_object(Bucket="trail", Key=lost)
        status, said, _ = check()
        # The number of files depends on when they were delivered.
        assert status == 1 and re.search(r"\b1/\d+ log files INVALID", said), said
        control.stop()

    # Another prefix, then another bucket: each gets a chain of its own, which is whole. The bucket has Object Lock.
    with case("moved_trail_gets_a_new_chain"):
        s3.create_bucket(Bucket="locked", ObjectLockEnabledForBucket=True)
        s3.put_object_lock_configuration(Bucket="locked", ObjectLockConfiguration={
            "ObjectLockEnabled": "Enabled", "Rule": {"DefaultRetention": {"Mode": "COMPLIANCE", "Days": 1}}})
        for place in [{**bucket("trail"), "prefix": "moved"}, bucket("locked")]:
            write_region_file("east", EAST, {"fleet": FLEET, "bucket": bucket("east")}, trail_bucket=place)
            control = Control(site="east")
            east.describe_clusters()
            digests = f"{place['prefix']}/AWSLogs/111122223333/CloudTrail-Digest/"
            wait_for("a digest", lambda: s3.list_objects_v2(Bucket=place["name"], Prefix=digests).get("Contents"))
            status, said, words = check()
            assert status == 0 and "INVALID" not in said + words and "1/1 digest files valid" in said, (said, words)
            control.stop()

    # A bucket without a key does not get the one of `strongroom env`.
    with case("bucket_ignores_the_regions_key"):
        write_region_file("west", WEST, trail_bucket={"name": "west", "prefix": "events", "endpoint": ENDPOINT})
        shell = json.loads(strongroom("env", "--json", "--dir", os.path.join(DIR, "west")))
        with mock.patch.dict(os.environ, {**shell, "AWS_EC2_METADATA_DISABLED": "true"}, clear=True):
            control = Control(**ON_WEST)
        west.describe_clusters()
        control.stop()
        assert "no credentials for the bucket" in logged()
        assert "Contents" not in s3.list_objects_v2(Bucket="west", Prefix="events")

    # It gets a container's role, with the token's file in any form.
    with case("container_role"):
        role = http.server.HTTPServer(("127.0.0.1", 0), Role)
        threading.Thread(target=role.serve_forever, daemon=True).start()
        for form, saved in forms.text("a-token\n").items():
            with open(os.path.join(DIR, "role-token"), "wb") as out:
                out.write(saved)
            with mock.patch.dict(os.environ, clear=True, AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE=out.name,
                                 AWS_CONTAINER_CREDENTIALS_FULL_URI=f"http://127.0.0.1:{role.server_port}/",
                                 AWS_EC2_METADATA_DISABLED="true"):
                control = Control(**ON_WEST)
            west.describe_clusters()
            control.stop()
            assert set(Role.tokens) == {"a-token"}, form
            Role.tokens.clear()

    # While the bucket is away nothing is called ready.
    with case("unreachable_bucket"):
        server.kill()
        server.wait()
        control = Control(site="east")
        earlier = len(logged())
        east.create_hsm(ClusterId=cluster, AvailabilityZone=EAST + "a")
        until_hsms(east, cluster, 3)
        wait_for("an attempt to store the backup", lambda: "backup failed" in logged()[earlier:])
        ready = east.describe_backups(Filters={"states": ["READY"], "clusterIds": [cluster]})["Backups"]
        assert sorted(backup["BackupId"] for backup in ready) == ids, ready
finally:
    if control:
        control.kill()
    server.kill()
    end_all()
finish("s3")
