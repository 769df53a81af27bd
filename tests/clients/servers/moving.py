"""Clusters of the released versions move onto servers, by their backup key or their key holders.

Environment, beside that of harness/servers.py: RELEASED, the directory with each release's stored data.
"""

import glob
import hashlib
import json
import os
import re
from pathlib import Path

import boto3
from drills import assert_interrupted_drills_leave_nothing
from harness import attempt, finish, refused, run, shell, strongroom, wait_for
from harness.servers import KIT, OWNER, Server, assert_healthy, cli, labels, reported

OAEP = "-pkeyopt rsa_padding_mode:oaep -pkeyopt rsa_oaep_md:sha256"


def archive_logs(directory, env):
    """A restored cluster's logs verify under its new CA at once."""
    strongroom("audit", "export", "--dir", directory, "--archive", "archive", env=env)


def unpack(version):
    """The region's directory, its newest backup, and its users."""
    Path(version).mkdir(exist_ok=True)
    run("tar", "--no-same-owner", "-xf", Path(os.environ["RELEASED"], version, "stored.tar.xz"), "-C", version)
    region = Path(version, "region")
    backups = [file for file in (region / "control/backups").glob("backup-*") if not file.suffix]
    return region, max(backups, key=lambda file: file.stat().st_size), json.loads((region / "dev-credentials").read_text())


old, old_backup, old_users = unpack("0.1.0")
region, backup, users = unpack("0.2.0")
first, second, third = Server("--audit-every", "1s"), Server(), Server()

refused("--backup-key-dir", "restore", old_backup, first, "--dir", "old", *OWNER)
refused("another region's", "restore", old_backup, first, "--dir", "old", *OWNER, "--backup-key-dir", region / "fleet")
move = ["restore", old_backup, first, "--dir", "old", *OWNER, "--backup-key-dir", old / "fleet", "--yes"]
refused("not a backup of a cluster under", *move, "--ca", region / "customerCA.crt")
refused("--admin-password-file sets none", *move, "--ca", old / "customerCA.crt")
Path("admin-password").write_text(old_users["admin"]["password"])
assert "were restored from" in strongroom(*move, "--ca", old / "customerCA.crt")
assert labels("old", old_users["pin"]) >= {"example-p-256", "first aes"}
# Path.glob fails if a directory vanishes, as that of the server's write check does.
wait_for("its audit log is archived under the new CA", lambda: glob.glob(f"{first.dir}/backups/audit/*/*.audit"))

# A stranger's backup is not this kit's, whatever key opens it.
refused("under another owner", "restore", backup, second, "--dir", "new", "--kit", "old/recovery-kit", *OWNER,
        "--backup-key-dir", region / "fleet", "--yes")

Path("admin-password").write_text(users["admin"]["password"])
strongroom("restore", backup, second, third, "--dir", "new", *OWNER, "--backup-key-dir", region / "fleet", "--kms", "--yes")
assert_healthy("new", [second, third])
access = json.loads(strongroom("kms", "access-key", "create", "--user", "new", "--rights", "full", "--dir", "new", *KIT))
kms = boto3.client("kms", "sr-central-1", endpoint_url=f"https://{third}:8552", verify="new/kms-ca.crt",
                   aws_access_key_id=access["AccessKeyId"], aws_secret_access_key=access["SecretAccessKey"])
assert len(kms.generate_data_key(KeyId="alias/example", KeySpec="AES_256")["Plaintext"]) == 32
keys = labels("new", users["pin"])

# The kit is lost with the site. Two key holders open the backup, and the cluster gets a new kit.
shell("for h in 1 2; do openssl genrsa -out $h.key 2048; openssl rsa -in $h.key -pubout -out $h.pem; done")
admin = "admin:" + users["admin"]["password"]
cli("new", admin, "cluster", "security-domain", "create", "--key-holder", "1.pem", "2.pem", "--threshold", "2")
cli("new", admin, "cluster", "security-group", "set", "--networks", "127.0.0.0/8")
strongroom("backup", "create", "--dir", "new")
strongroom("backup", "fetch", "--dir", "new", "--out", "saved.backup")
assert reported("backup", "drill", "saved.backup", "--dir", "old", *KIT, code=1)["of-this-cluster"] is False
refused("What to run after a loss", "backup", "drill", "--dir", "new", "--kit", "lost-kit")
as_admin = {"CLOUDHSM_ROLE": "admin", "CLOUDHSM_PIN": admin}
archive_logs("new", as_admin)
wrong = {**as_admin, "CLOUDHSM_PIN": "admin:wrong-password"}
assert reported("audit", "export", "--dir", "new", env=wrong, code=1)["error"]["kind"] == "login-refused"
for command in ["audit", "verify", "archive"], ["audit", "export"], ["backup", "create"], ["status"], ["doctor"]:
    ran = attempt(*command, "--dir", "neww", env=as_admin)
    assert ran.returncode == 1 and re.search("neww.*check --dir", ran.stdout + ran.stderr, re.I | re.S), ran
last = Server()
refused("was not restored", "restore", "saved.backup", second, "--dir", "new", *OWNER, "--yes")
refused("leave --new-kit out", "restore", "saved.backup", last, "--dir", "last", "--kit", "new/recovery-kit", *OWNER, "--new-kit")
restore = ["restore", "saved.backup", last, "--dir", "last", *OWNER, "--new-kit", "--clear-security-group", "--yes"]
refused("still runs on", *restore)
assert not os.path.exists("last/recovery-kit")
refused("passphrase of the new recovery kit", *(it for it in restore if it not in KIT), "--force")
waiting = attempt(*restore, "--force")
assert "waits for the key holders' shares" in waiting.stderr and "--backup-key-dir" not in waiting.stderr, waiting
refused("still runs on", *restore)
second.stop()
third.stop()
assert reported("backup", "drill", "saved.backup", "--dir", "new", *KIT)["of-this-cluster"] is None
strongroom("backup", "show", "saved.backup", "--shares", "shares")
shown = attempt("backup", "share", "--dir", "last")
Path("hsm.pem").write_text(shown.stdout)
shell("openssl pkey -pubin -in hsm.pem -outform DER -out hsm.der")
fingerprint = hashlib.sha256(Path("hsm.der").read_bytes()).hexdigest()
assert fingerprint in shown.stderr, shown
wait_for("the HSM logs the fingerprint", lambda: fingerprint in last.log.read_text(), seconds=10)
shell(f"""for h in 1 2; do openssl pkeyutl -decrypt -inkey $h.key -in shares/share-$h.sealed {OAEP} |
          openssl pkeyutl -encrypt -pubin -inkey hsm.pem {OAEP} -out $h.share; done""")
strongroom("backup", "share", "1.share", "2.share", "--dir", "last")
strongroom(*restore)
assert labels("last", users["pin"]) == keys

# The archive now has logs under both CAs, which have the same name. The lost kit's is trusted only on request.
archive_logs("last", as_admin)
refused("not signed by the owner's", "audit", "verify", "archive", "--dir", "last")
both = ["archive", "--dir", "last", "--former-ca", "new/customerCA.crt"]
assert len({it["hsm-id"] for it in reported("audit", "verify", *both)["files"]}) == 3
strongroom("report", *both)
assert_interrupted_drills_leave_nothing("last")
finish("moving")
