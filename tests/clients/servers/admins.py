"""Admins with a signing key each, for the cluster in `prod`."""

import json
import re
import subprocess
from contextlib import contextmanager
from pathlib import Path

from harness import attempt, shell, wait_for
from harness.servers import ADMIN_PIN, STRONGROOM, USER_PIN

PINS = {"admin": ADMIN_PIN, "crypto_user": USER_PIN}


def login(name):
    role = "crypto-user" if name in ["crypto_user", "bob"] else "admin"
    return {"CLOUDHSM_ROLE": role, "CLOUDHSM_PIN": PINS.get(name, f"{name}:test-password")}


def cli(line, name="admin", code=0):
    ran = attempt("cloudhsm-cli", *line.split(), env=login(name))
    assert ran.returncode == code, (line, ran.stdout, ran.stderr)
    return json.loads(ran.stdout)["data"]


def make_signing_key(name):
    shell(f"openssl genpkey -algorithm ed25519 -out {name}.key; openssl pkey -in {name}.key -pubout -out {name}.pub")


def add_admins(*names):
    for name in ["admin", *names]:
        if name != "admin":
            cli(f"user create --username {name} --role admin --password test-password")
        make_signing_key(name)
        cli(f"user change-quorum token-sign register --sign-with {name}.key", name)


def file_request(line, name="admin"):
    return int(re.match(r"request (\d+) needs", cli(f"{line} --request test", name, code=1))[1])


def approve(number, keys=("admin", "ada"), name="admin"):
    """Returns what the approvers were shown."""
    shown = cli(f"quorum request show {number}", name)
    for key in keys:
        cli(f"quorum request approve {number} --sign-with {key}.key --expect {shown['hash']}", name)
    return "\n".join([shown["action"], *shown["details"]])


def run_approved(line, name="admin", keys=("admin", "ada")):
    shown = approve(file_request(line, name), keys, name)
    return cli(f"{line} --request test", name), shown


@contextmanager
def waiting(*arguments, env, interrupt=False):
    """Yields the number of the request that a `strongroom` command waits for. The command must then succeed, unless it is interrupted."""
    log = Path("waiting.log")
    with log.open("w") as output, subprocess.Popen([STRONGROOM, *arguments, "--request", "test"], env=env, stdout=output, stderr=output) as process:
        try:
            wait_for("a request is filed", lambda: "request" in log.read_text() or process.poll() is not None)
            found = re.search(r"request (\d+) needs", log.read_text())
            assert found, log.read_text()
            yield int(found[1])
            assert interrupt or process.wait(60) == 0, log.read_text()
        finally:
            process.kill()


def report_rows():
    """The report's rows on what a single admin can do."""
    attempt("audit", "export", "--archive", "archive", "--dir", "prod", env=login("admin"))
    report = json.loads(attempt("report", "archive", "--dir", "prod", "--json").stdout)
    return [row for section in report["sections"] for row in section["rows"] if row.get("control", "").startswith("No single admin")]
