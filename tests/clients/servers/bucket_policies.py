"""Backups in MinIO ($MINIO has `minio` and `mc`), under a self-signed certificate and the manual's IAM policy. Each right is taken away in turn."""

import atexit
import json
import os
import re
import shutil
import signal
import socket
import subprocess
import time
from collections import Counter
from pathlib import Path

import boto3
from harness import attempt, case, finish, refused, run, strongroom, wait_for
from harness.servers import INIT, KIT, Server, assert_restarts_and_restores, labels, make_key, problems, status, wait_for_backup

HOST, PROGRAMS = f"{os.environ['NETWORK']}.255", Path(os.environ["MINIO"])
MANUAL = (Path(__file__).resolve().parents[3] / "docs/manual/operate/backups.md").read_text()
POLICY, LIFECYCLE = (json.loads(it.replace("BUCKET", "site")) for it in re.findall(r"```json\n(.*?)```", MANUAL, re.S))
URL, ROOT_SECRET = f"https://{HOST}:9000", "the root's secret"
# The secret ends as `echo` leaves it.
AWS = {"AWS_ACCESS_KEY_ID": "servers", "AWS_SECRET_ACCESS_KEY": "the servers' secret\n", "AWS_ENDPOINT_URL_S3": URL,
       "AWS_CA_BUNDLE": os.path.abspath("certs/public.crt")}
DESTINATION = ["--backup-to", "s3://site/hsm"]


def mc(*arguments):
    return run(PROGRAMS / "mc", "--config-dir", "mc", "--insecure", *arguments)


def allow(without=None, *more):
    statements = [{**it, "Action": [action for action in it["Action"] if action != without]} for it in POLICY["Statement"]]
    Path("policy.json").write_text(json.dumps({**POLICY, "Statement": [it for it in statements if it["Action"]] + list(more)}))
    mc("admin", "policy", "create", "local", "servers", "policy.json")


def check(env=AWS):
    return attempt("server", "--check", "--dir", "unused", "--listen", "127.0.0.1", *DESTINATION, env=env)


def noticed(fault, words):
    started = time.monotonic()
    wait_for(fault, lambda: any(words in it for it in problems("prod", "backup-failing")), 150)
    print(f"{fault}: noticed after {time.monotonic() - started:.0f} s", flush=True)
    server.assert_alert("BackupFailing")


def is_cured():
    wait_for("it works again", lambda: not problems("prod", "backup-failing"), 150)
    wait_for_backup("prod")
    assert_restarts_and_restores("prod", [server], DESTINATION[1], AWS)


def make_key_and_wait(folder, label):
    """It watches MinIO's directory, because `status` would make requests."""
    newest = max(folder.iterdir())
    make_key("prod", label)
    wait_for("its backup", lambda: max(folder.iterdir()) != newest)


def requests():
    """How many of each kind MinIO has served."""
    text = mc("admin", "prometheus", "metrics", "local", "api", "--api-version", "v3")
    return Counter({name.lower(): int(float(count)) for name, count in re.findall(r'^minio_api_requests_total{name="(\w+)".*} (\S+)$', text, re.M)})


os.environ["no_proxy"] = "*"
os.mkdir("certs")
run("openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=storage", "-addext", f"subjectAltName=IP:{HOST}",
    "-keyout", "certs/private.key", "-out", "certs/public.crt")
minio = subprocess.Popen([PROGRAMS / "minio", "server", "--certs-dir", "certs", "--address", f"{HOST}:9000", "data"], stdout=subprocess.DEVNULL,
                         stderr=subprocess.DEVNULL, env={**os.environ, "MINIO_ROOT_USER": "root", "MINIO_ROOT_PASSWORD": ROOT_SECRET, "MINIO_BROWSER": "off",
                                                         "MINIO_UPDATE": "off", "MINIO_KMS_SECRET_KEY": "key:" + "A" * 43 + "="})
atexit.register(minio.kill)
wait_for("MinIO listens", lambda: socket.socket().connect_ex((HOST, 9000)) == 0)
s3 = boto3.client("s3", "us-east-1", endpoint_url=URL, verify="certs/public.crt", aws_access_key_id="root", aws_secret_access_key=ROOT_SECRET)
s3.create_bucket(Bucket="site")
s3.put_bucket_versioning(Bucket="site", VersioningConfiguration={"Status": "Enabled"})
s3.put_bucket_lifecycle_configuration(Bucket="site", LifecycleConfiguration=LIFECYCLE)
mc("alias", "set", "local", URL, "root", ROOT_SECRET)
mc("admin", "user", "add", "local", "servers", "the servers' secret")
allow()
mc("admin", "policy", "attach", "local", "servers", "--user", "servers")

with case("check_names_each_missing_right_and_setting"):
    assert check().returncode == 0
    for right in "s3:PutObject", "s3:ListBucket", "s3:GetObject", "s3:DeleteObject":
        allow(right)
        ran = check()
        assert right in ran.stdout + ran.stderr and ran.returncode == (right != "s3:DeleteObject"), (right, ran)
    allow(None, {"Effect": "Deny", "Action": ["s3:PutObject"], "Resource": ["arn:aws:s3:::site/*"],
                 "Condition": {"Null": {"s3:x-amz-server-side-encryption": ["true"]}}})
    assert "STRONGROOM_S3_ENCRYPTION" in check().stderr and check({**AWS, "STRONGROOM_S3_ENCRYPTION": "AES256"}).returncode == 0
    allow()
    assert "secret access key" in check({**AWS, "AWS_SECRET_ACCESS_KEY": "wrong"}).stderr
    assert "AWS_CA_BUNDLE" in check({**AWS, "AWS_CA_BUNDLE": ""}).stderr

server = Server(*DESTINATION, env=AWS)
strongroom("init", server, "--dir", "prod", *INIT)
make_key("prod", "first")
wait_for_backup("prod")

with case("server_writes_nothing_between_backups"):
    # The day's test files.
    attempt("doctor", "--dir", "prod")
    before, started = requests(), time.monotonic()
    idle = wait_for("a round of listings", lambda: (it := requests() - before)["listobjectsv2"] >= 4 and it, 200)
    print(f"idle for {time.monotonic() - started:.0f} s: {dict(idle)}", flush=True)
    assert not idle["putobject"] and not idle["deleteobject"]

with case("each_change_costs_one_upload"):
    folder, before = next(Path("data/site/hsm/changes").iterdir()), requests()
    for number in range(10):
        make_key_and_wait(folder, f"counted {number}")
    made = requests() - before
    print(f"ten changes: {dict(made)}", flush=True)
    assert 9 <= made["putobject"] <= 12

with case("backup_that_cannot_be_read_does_not_count"):
    allow("s3:GetObject")
    assert "s3:GetObject" in attempt("doctor", "--dir", "prod").stdout
    make_key("prod", "unread")
    noticed("no GetObject", "s3:GetObject")
    wait_for("a failed backup", lambda: server.log.read_text().count("cannot read from") > 1)
    assert not status("prod")["backups"]["has-all-changes"]
    allow()
    is_cured()

with case("drill_is_recorded_if_a_missing_object_is_forbidden"):
    # As S3 does if the right to list has a condition: 403 instead of 404.
    deny = {"Effect": "Deny", "Action": ["s3:GetObject"], "Resource": ["arn:aws:s3:::site/hsm/notes/*"]}
    allow(None, deny)
    strongroom("backup", "drill", "--dir", "prod", *KIT)
    allow()
    assert status("prod")["backups"]["last-drill"]

with case("lost_right_to_list_is_noticed_without_a_change"):
    allow("s3:ListBucket")
    noticed("no ListBucket", "s3:ListBucket")
    allow()
    is_cured()

with case("storage_that_hangs_holds_up_no_key_status_stop_or_start"):
    minio.send_signal(signal.SIGSTOP)
    try:
        make_key("prod", "during the hang")
        noticed("a hang", "has not responded")
        refused("the storage has not responded", "backup", "list", "--dir", "prod")
        server.stop()
        server.start()
        wait_for("it serves", lambda: server.get("/ready")[0] == 200)
        assert "during the hang" in labels("prod")
    finally:
        minio.send_signal(signal.SIGCONT)
    is_cured()

with case("requests_do_not_grow_with_the_files_that_cannot_be_deleted"):
    allow("s3:DeleteObject")
    newest = max(folder.iterdir())
    # MinIO lists what is in its directory, and copying is faster than 3,000 uploads.
    for number in range(3000):
        shutil.copytree(newest, folder / re.sub(r"^.{19}Z", f"20200101T00{number // 1000:02}00.{number % 1000:03}Z", re.sub(r"-i\d+-c\d+", "-i1-c1", newest.name)))
    assert len(strongroom("backup", "list", "--dir", "prod").splitlines()) > 3000
    before = requests()
    for number in range(5):
        make_key_and_wait(folder, f"key {number}")
    listings = (requests() - before)["listobjectsv2"]
    print(f"{listings / 5} listings for each new key", flush=True)
    assert 0 < listings <= 5 * 2 + 6 and "s3:DeleteObject" in wait_for("a warning", lambda: problems("prod", "backup-deletion"))[0]

with case("restore_works_with_the_same_rights"):
    wait_for_backup("prod")
    server.lose()
    strongroom("restore", "s3://site/hsm", Server(), "--dir", "new", "--kit", "prod/recovery-kit", *KIT, "--token-file", "token", "--yes", env=AWS)
    assert {"first", "unread", "during the hang", "key 4"} <= labels("new")

finish("bucket_policies")
