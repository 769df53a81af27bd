"""Options that take a secret or a key work with a pipe: `<(…)`, and a named one that is written once."""

import os
import re
import subprocess
from pathlib import Path

from harness import attempt, finish, shell
from harness.servers import ADMIN_PIN, STRONGROOM, USER_PIN, Server, wait_for_backup

WRITERS = []


def named_pipe(match):
    path = f"pipe-{len(WRITERS)}"
    os.mkfifo(path)
    WRITERS.append(subprocess.Popen(["cp", match[1], path]))
    return path


def run_piped(line, piped=named_pipe, **variables):
    """Each `@FILE` becomes a pipe with that file's content."""
    command = f"{STRONGROOM} {re.sub('@([^ =]+)', piped, line)}"
    try:
        shell(command, timeout=90, env=variables)
    finally:
        for writer in WRITERS:
            writer.kill()


def substitution(match):
    return f"<(cat {match[1]})"


for name in ["alice", "bob"]:
    Path(name).write_text(f"the passphrase of {name}\n")
CLAIM = "--token-file @token --admin-password-file @admin-password"
HOLDERS = "--holder alice=@alice --holder bob=@bob --threshold 2"
first = Server("--backup-to", "backups")
run_piped(f"init {first} --dir prod {CLAIM} --user-password-file @user-password --passphrase-file @passphrase --kms --kmip")
os.rename("prod/recovery-kit", "kit")
KIT = "--kit @kit --passphrase-file @passphrase"
run_piped("kit check @kit --passphrase-file @passphrase")
Path("two-lines").write_text(Path("passphrase").read_text().strip() + "\nthe passphrase that was meant\n")
for old, new, status, cause in [("/dev/stdin", "/dev/fd/0", 1, "would both get the first line"), ("two-lines", "two-lines", 0, "is the old one")]:
    ran = attempt("kit", "passphrase", "kit", "--passphrase-file", old, "--new-passphrase-file", new, input=Path("two-lines").read_text())
    assert ran.returncode == status and cause in ran.stderr, ran
run_piped(f"kit split --dir prod {KIT} --out split {HOLDERS}")
SHARES = "--share @split.alice.share=@alice --share @split.bob.share=@bob"
for number, piped in enumerate([named_pipe, substitution]):
    run_piped(f"credential add viewer{number} --role viewer --out viewer{number} --dir prod {SHARES}", piped)
    run_piped(f"renew --dir prod {KIT}", piped)
run_piped(f"add {Server('--backup-to', 'backups')} --dir prod {SHARES} {CLAIM} --yes")
run_piped(f"kms access-key create --user shop --rights use --dir prod {SHARES}")
shell("openssl req -new -newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc -subj /CN=db -keyout db.key -out db.csr")
run_piped(f"kmip client add db --csr @db.csr --out db --dir prod {SHARES}")
wait_for_backup("prod")
run_piped(f"backup drill --dir prod {SHARES}")
run_piped(f"restore backups {Server()} --copy --dir copy {HOLDERS} {SHARES} {CLAIM} --yes")

config = {"STRONGROOM_CONFIG": os.path.abspath("prod/client.json")}
admin = {**config, "CLOUDHSM_ROLE": "admin", "CLOUDHSM_PIN": ADMIN_PIN}
shell("openssl pkey -in db.key -aes256 -passout file:alice -out encrypted.key")
run_piped("import files @encrypted.key --label piped --password-file @alice", CLOUDHSM_ROLE="crypto-user", CLOUDHSM_PIN=USER_PIN, **config)
run_piped("cloudhsm-cli user change-quorum token-sign register --sign-with @db.key", **admin)
run_piped("audit export --dir prod --out exported", **admin)
run_piped("audit verify --ca @prod/customerCA.crt exported")
finish("pipes")
