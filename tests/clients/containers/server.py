"""The image as a server: which volumes it trusts, a restart under `fsGroup`, and S3 over https.

Environment, beside that of common.py: S3, the command that starts a server for S3's API.
"""

import os
import socket
import subprocess
from pathlib import Path

import boto3
from common import GROUP, assert_closed_to_group, assert_reaps, assert_refused, assert_stops, cli, http_status, image, make_key
from harness import finish, shell, wait_for
from runner import GATEWAY, Container, apply_fs_group, new_address, projected_volume, root_volume, set_names, volume

DIR = "/var/lib/strongroom-server"
BUNDLE = "/etc/ssl/certs/ca-certificates.crt"


def server(data, *options, **more):
    return Container(image, "server", *options, mounts={DIR: data}, **{"groups": [GROUP], **more})


def group_volume(name, mode=0o755, group=GROUP):
    data = root_volume(name, mode)
    apply_fs_group(data, group)
    return data


def assert_starts(container, words=""):
    assert words in container.wait_until_healthy().log(), container.log()
    assert_stops(container)


# Outside the image, the checks are what they were.
outside = {"env": {"STRONGROOM_CONTAINER": ""}}
assert_refused(server(group_volume("outside"), **outside), "belongs to another user")
own = volume("own")
assert_starts(server(own))
apply_fs_group(own, GROUP)
assert_refused(server(own, **outside), "other users have access")
assert_starts(server(own))
assert own.stat().st_mode & 0o7777 == 0o700

# A volume that strangers can write to is refused, or named in the log.
own.chmod(0o777)
assert_refused(server(own), "all users can write to it")
own.chmod(0o700)
apply_fs_group(own, GROUP + 1)
assert_refused(server(own), f"group {GROUP + 1}, which is not the container's")
assert_refused(server(root_volume("no-group")), "fsGroup")
empty_dir = group_volume("empty-dir", 0o777)
assert_starts(server(empty_dir), "anyone who can reach it can replace its files")
os.chown(empty_dir / "token", 1234, 1234)
assert_refused(server(empty_dir), "belongs to user 1234")
os.chown(empty_dir / "token", 65532, 65532)
(empty_dir / "token").chmod(0o666)
assert_refused(server(empty_dir), "all users can write to it")
not_mounted = group_volume("not-mounted")
(not_mounted / "below").mkdir()
apply_fs_group(not_mounted, GROUP)
assert_refused(server(not_mounted, "--dir", f"{DIR}/below"), "belongs to another user")

# S3 under a CA of the test's own.
shell(f"""openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc -keyout ca.key -out ca.crt -subj /CN=ca
    openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc -keyout s3.key -out s3.crt -subj /CN=s3 -CA ca.crt \
        -CAkey ca.key -addext basicConstraints=CA:FALSE -addext subjectAltName=IP:{GATEWAY}
    chmod 644 ca.crt""")
subprocess.Popen([os.environ["S3"], "-H", GATEWAY, "-p", "9000", "-c", "s3.crt", "-k", "s3.key"], stdout=subprocess.DEVNULL,
                 stderr=subprocess.DEVNULL)
wait_for("S3 listens", lambda: socket.socket().connect_ex((GATEWAY, 9000)) == 0)
endpoint = f"https://{GATEWAY}:9000"
s3 = boto3.client("s3", "us-east-1", endpoint_url=endpoint, aws_access_key_id="a", aws_secret_access_key="b", verify="ca.crt")
s3.create_bucket(Bucket="site")
aws = {"AWS_ACCESS_KEY_ID": "AKIABACKUPS000000000", "AWS_SECRET_ACCESS_KEY": "b" * 40, "AWS_REGION": "us-east-1",
       "AWS_ENDPOINT_URL_S3": endpoint}

secrets = projected_volume("secrets", {"token": os.urandom(16).hex().encode(), "password": b"test-password"}, GROUP)
data = root_volume("data")


def start_pod(read_only):
    """As a chart starts it: with a command of its own, and at a new address."""
    apply_fs_group(data, GROUP)
    set_names({"hsm": (address := new_address())})
    options = ["--token-file", "/secrets/token", "--backup-to", "s3://site/hsm", "--audit-every", "1s"]
    pod = server(data, *options, command=["/usr/bin/strongroom"], env=aws, address=address, read_only={"/secrets": secrets, **read_only})
    return pod.wait_until_healthy()


pod = start_pod({BUNDLE: "ca.crt"})
assert_reaps(pod)
owner = group_volume("owner")
passwords = [word for option in ["passphrase", "admin-password", "user-password"] for word in [f"--{option}-file", "/secrets/password"]]
init = lambda: Container(image, "init", "hsm", "--once", "--dir", "/region", "--token-file", "/secrets/token", *passwords,
                         mounts={"/region": owner}, read_only={"/secrets": secrets}, groups=[GROUP])
assert (first := init()).wait() == 0 and "stored the backup s3://" in first.log(), first.log()
make_key(owner / "client.json", "kept")
wait_for("the audit log is archived", lambda: s3.list_objects_v2(Bucket="site", Prefix="hsm/audit/").get("Contents"))
wait_for("the name has resolved", lambda: "resolved_names" in (data / "claim.json").read_text())
assert_stops(pod)

# It needs neither the kit nor the servers again.
(owner / "recovery-kit").rename("recovery-kit")
assert (again := init()).wait() == 0 and "nothing was changed" in again.log(), again.log()

# With the image's own roots, the test's CA is unknown.
assert Path(image.root, BUNDLE[1:]).read_text().count("BEGIN CERTIFICATE") > 100
pod = start_pod({})
assert_closed_to_group(data)
wait_for("the server is ready", lambda: http_status(f"http://{pod.address}:9226/ready") == 200)
assert "kept" in cli(owner / "client.json", "key", "list")
wait_for("S3 is refused", lambda: "UnknownIssuer" in pod.log())
set_names({})
wait_for("the lost name is reported", lambda: "no longer resolves: hsm" in pod.log())
assert_stops(pod)
finish("server")
