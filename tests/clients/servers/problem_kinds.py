"""`status` names the runbook's entry for each fault of servers. SERVER_PROGRAM may name a release, which sends no kinds."""

import json
import os
import signal
import stat

from harness import attempt, case, finish, strongroom, wait_for
from harness.servers import INIT, STRONGROOM, Server

PROGRAM = os.environ.get("SERVER_PROGRAM", STRONGROOM)
DIR = ["--dir", "prod"]
SETUP = {"backups-on-own-disk": "warning", "file-seal": "notice"}


def problems():
    return {it["kind"]: it["severity"] for it in json.loads(attempt("status", "--json", *DIR).stdout)["problems"]}


def expect(*kinds):
    wait_for(f"status names {kinds}", lambda: set(kinds) <= problems().keys(), seconds=30)
    assert "other" not in problems()


a, b, c = (Server(program=PROGRAM) for _ in range(3))
strongroom("init", a, b, c, *DIR, *INIT, "--kms")

with case("client_config_is_readable_by_all"):
    assert stat.S_IMODE(os.stat("prod/client.json").st_mode) == 0o644

with case("setup_choices"):
    found = problems()
    assert SETUP.items() <= found.items() and "region-opens-backups" not in found, found
    last_line = strongroom("status", *DIR).splitlines()[-1]
    assert last_line.startswith("  runbook: ") and all(kind in last_line for kind in SETUP), last_line

# A release does not report crashes.
if PROGRAM == STRONGROOM:
    with case("restarted_gateway_is_no_outage"):
        os.kill(a.child("kms"), signal.SIGABRT)
        expect("hsm-panic")
        wait_for("the cluster is ready", lambda: attempt("status", "--ready", *DIR).returncode == 0, seconds=30)

with case("locked_crypto_user"):
    wrong = {"STRONGROOM_CONFIG": "prod/client.json", "CLOUDHSM_ROLE": "crypto-user", "CLOUDHSM_PIN": "crypto_user:wrong-one"}
    for _ in range(5):
        attempt("cloudhsm-cli", "key", "list", env=wrong)
    expect("crypto-user-locked")

with case("stopped_server"):
    c.stop()
    expect("server-unreachable")

with case("lost_majority"):
    b.stop()
    expect("no-leader", "hsm-not-serving")

with case("all_stopped"):
    a.stop()
    expect("no-server-responds")

with case("emptied_server"):
    c.lose()
    for server in (a, b, c):
        server.start()
    expect("hsm-data-lost")

finish("problem_kinds")
