"""Options that take a secret or a key work with a pipe: `<(…)`, and a named one that is written once."""

import os
import re
import subprocess
from pathlib import Path

from harness.servers import ADMIN_PIN, STRONGROOM, USER_PIN, Server, wait_for_backup

WRITERS = []


def named_pipe(match):
    path = f"pipe-{len(WRITERS)}"
    os.mkfifo(path)
    WRITERS.append(subprocess.Popen(["cp", match[1], path]))
    return path


def run(line, piped=named_pipe, **variables):
    """Each `@FILE` becomes a pipe with that file's content."""
    command = f"{STRONGROOM} {re.sub('@([^ =]+)', piped, line)}"
    try:
        ran = subprocess.run(["bash", "-c", command], stdin=subprocess.DEVNULL, capture_output=True, text=True, start_new_session=True,
                             timeout=90, env={**os.environ, **variables})
    finally:
        for writer in WRITERS:
            writer.kill()
    assert ran.returncode == 0, (line, ran.stdout, ran.stderr)


def substitution(match):
    return f"<(cat {match[1]})"


def openssl(line):
    subprocess.run(["openssl", *line.split()], check=True, capture_output=True)


for name in ["alice", "bob"]:
    Path(name).write_text(f"the passphrase of {name}\n")
CLAIM = "--token-file @token --admin-password-file @admin-password"
HOLDERS = "--holder alice=@alice --holder bob=@bob --threshold 2"
first = Server("--backup-to", "backups")
run(f"init {first} --dir prod {CLAIM} --user-password-file @user-password --passphrase-file @passphrase --kms --kmip")
os.rename("prod/recovery-kit", "kit")
KIT = "--kit @kit --passphrase-file @passphrase"
run("kit check @kit --passphrase-file @passphrase")
Path("two-lines").write_text(Path("passphrase").read_text().strip() + "\nthe passphrase that was meant\n")
for old, new, status, cause in [("/dev/stdin", "/dev/fd/0", 1, "would both get the first line"), ("two-lines", "two-lines", 0, "is the old one")]:
    ran = subprocess.run([STRONGROOM, "kit", "passphrase", "kit", "--passphrase-file", old, "--new-passphrase-file", new],
                         input=Path("two-lines").read_text(), capture_output=True, text=True)
    assert ran.returncode == status and cause in ran.stderr, ran
run(f"kit split --dir prod {KIT} --out split {HOLDERS}")
SHARES = "--share @split.alice.share=@alice --share @split.bob.share=@bob"
for number, piped in enumerate([named_pipe, substitution]):
    run(f"credential add viewer{number} --role viewer --out viewer{number} --dir prod {SHARES}", piped)
    run(f"renew --dir prod {KIT}", piped)
run(f"add {Server('--backup-to', 'backups')} --dir prod {SHARES} {CLAIM} --yes")
run(f"kms access-key create --user shop --rights use --dir prod {SHARES}")
openssl("req -new -newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc -subj /CN=db -keyout db.key -out db.csr")
run(f"kmip client add db --csr @db.csr --out db --dir prod {SHARES}")
wait_for_backup("prod")
run(f"backup drill --dir prod {SHARES}")
run(f"restore backups {Server()} --copy --dir copy {HOLDERS} {SHARES} {CLAIM} --yes")

config = {"STRONGROOM_CONFIG": os.path.abspath("prod/client.json")}
admin = {**config, "CLOUDHSM_ROLE": "admin", "CLOUDHSM_PIN": ADMIN_PIN}
openssl("pkey -in db.key -aes256 -passout file:alice -out encrypted.key")
run("import files @encrypted.key --label piped --password-file @alice", CLOUDHSM_ROLE="crypto-user", CLOUDHSM_PIN=USER_PIN, **config)
run("cloudhsm-cli user change-quorum token-sign register --sign-with @db.key", **admin)
run("audit export --dir prod --out exported", **admin)
run("audit verify --ca @prod/customerCA.crt exported")
print("pipes: done")
