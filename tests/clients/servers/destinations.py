"""Destinations for backups and audit logs that can't be written: each is reported at once, and the servers go on."""

from pathlib import Path

import messages
from harness import finish, refused, strongroom, wait_for
from harness.servers import INIT, OWNER, Server, assert_healthy, make_key, status
from s3 import AWS, start_s3


def wait_for_log(server, *texts):
    wait_for(texts, lambda: all(text in server.log.read_text() for text in texts))


def failures():
    return [warning for warning in status("prod")["warnings"] if "it cannot" in warning]


s3 = start_s3()
Path("disk").write_text("a file in the directory's place")
first = Server("--backup-to", "disk", "--audit-to", "s3://archive/hsm", env=AWS)
BACKUPS = f"it cannot make backups: cannot write to {Path.cwd()}/disk: Not a directory"
AUDIT = "it cannot archive its audit log: cannot write to s3://archive/hsm"
wait_for_log(first, BACKUPS, "Move away the file", AUDIT, "NoSuchBucket")
assert first.metric("strongroom_server_task_failing") == 2

output = refused("The cluster runs, but has no backup", "init", first, "--dir", "prod", *INIT)
assert output.index(BACKUPS) < output.index(AUDIT) < output.index("cluster activated"), output
make_key("prod", "works")
assert [BACKUPS in it for it in failures()] == [False, True] and AUDIT in failures()[0], failures()

assert first.log.read_text().count("NoSuchBucket") <= 2, "it is logged once, and again with the cluster's id"

# The cures need no restart.
Path("disk").unlink()
s3.create_bucket(Bucket="archive")
assert messages.SIGNATURE_VERIFIED in strongroom("init", first, "--dir", "prod", *INIT)
wait_for("both work", lambda: not failures())
assert not list(Path("disk").rglob(".*"))
assert "Contents" not in s3.list_objects_v2(Bucket="archive") and "Uploads" not in s3.list_multipart_uploads(Bucket="archive")

second = Server("--backup-to", "ftp://site", env=AWS)
wait_for_log(second, "it cannot make backups", "expected s3://NAME/PREFIX")
assert "expected s3://NAME/PREFIX" in strongroom("add", second, "--dir", "prod", *OWNER, "--yes")
assert_healthy("prod", [first, second])
finish("destinations")
