"""Ceph's gateway stores an S3 object with SSE-KMS, on one monitor and one OSD in memory. Its argument is a free address."""

import contextlib
import subprocess
import sys
import uuid
from pathlib import Path

import boto3
import botocore.config
import botocore.exceptions
from harness import finish, run, strongroom, wait_for
from ttlv import Client, add_client, address, name_attribute

HOST, HERE, FSID = sys.argv[1], Path.cwd(), uuid.uuid4()
add_client("rgw", "--may-fetch")
Client("rgw").create(name_attribute("bucket-key"))
Path("ceph.conf").write_text(f"""
[global]
fsid = {FSID}
mon host = v2:{HOST}:3300
public addr = {HOST}
cluster addr = {HOST}
ms mon client mode = crc
auth cluster required = none
auth service required = none
auth client required = none
run dir = {HERE}
log file = {HERE}/$name.log
mon cluster log file = {HERE}/cluster.log
mon data = {HERE}/mon
mon data avail crit = 1
osd data = {HERE}/osd
osd objectstore = memstore
osd pool default size = 1
osd pool default pg num = 4
osd crush chooseleaf type = 0
osd class update on start = false
rgw data = {HERE}
rgw frontends = beast endpoint={HOST}:7480
rgw crypt require ssl = false
rgw crypt s3 kms backend = kmip
rgw crypt kmip addr = {"{}:{}".format(*address())}
rgw crypt kmip ca path = {HERE}/rgw/ca.crt
rgw crypt kmip client cert = {HERE}/rgw/client.crt
rgw crypt kmip client key = {HERE}/rgw/client.key
rgw crypt kmip kms key template = $keyid
""")


def command(line):
    program, *words = line.split()
    return [program, "-c", "ceph.conf", *words]


def start(line):
    daemon = daemons.enter_context(subprocess.Popen(command(line)))
    daemons.callback(daemon.kill)


def create_bucket():
    with contextlib.suppress(botocore.exceptions.EndpointConnectionError):
        return s3.create_bucket(Bucket="records")


def is_refused(call, **named):
    try:
        call(**named)
    except botocore.exceptions.ClientError:
        return True
    return False


with contextlib.ExitStack() as daemons:
    Path("osd").mkdir()
    run(*command("ceph-mon --mkfs -i a"), timeout=120)
    start("ceph-mon -f -i a")
    run(*command(f"/usr/bin/ceph osd new {FSID}"), timeout=120)
    run(*command(f"ceph-osd --mkfs -i 0 --osd-uuid {FSID}"), timeout=120)
    start("ceph-osd -f -i 0")
    run(*command("radosgw-admin user create --uid app --display-name app --access-key app --secret secret"), timeout=120)
    start("radosgw -f")
    s3 = boto3.client("s3", "default", endpoint_url=f"http://{HOST}:7480", aws_access_key_id="app", aws_secret_access_key="secret",
                      config=botocore.config.Config(proxies={}, retries={"total_max_attempts": 1}, request_checksum_calculation="when_required"))
    wait_for("the gateway makes a bucket", create_bucket)
    where = {"Bucket": "records", "Key": "patient"}
    s3.put_object(**where, Body=b"blood group AB", ServerSideEncryption="aws:kms", SSEKMSKeyId="bucket-key")
    assert s3.get_object(**where)["Body"].read() == b"blood group AB"
    assert is_refused(s3.put_object, **where, Body=b"", ServerSideEncryption="aws:kms", SSEKMSKeyId="another-key")
    strongroom("kmip", "client", "remove", "rgw")
    assert is_refused(s3.get_object, **where)
finish("ceph")
