"""`init`, `add`, `replace` and `restore` are killed and repeated.

One run after another is killed, a few steps later each time, until one gets through. The simulation tries each step of
the first three on its own. It restores nothing, so the long form does that for `restore`.
"""

import itertools
import os
import shutil
import signal

from harness import IS_FULL, attempt, finish, strongroom
from harness.servers import INIT, OWNER, Server, assert_healthy, labels, make_key

KMS = ["--kms"] if IS_FULL else []


def is_killed(step, arguments):
    ran = attempt(*arguments, env={"LD_PRELOAD": os.environ["KILL_LIBRARY"], "KILL_AT_STEP": str(step)})
    assert ran.returncode in (0, -signal.SIGKILL), (step, arguments, ran.stdout, ran.stderr)
    return ran.returncode != 0


def survives_kills(name, prepare, check):
    """`prepare` returns the command's arguments."""
    arguments = prepare()
    for kills, step in enumerate(itertools.count(1, 1 if IS_FULL else 3)):  # noqa: B007
        if not is_killed(step, arguments):
            break
        if IS_FULL and name == "restore":
            strongroom(*arguments)
            check()
            arguments = prepare()
    check()
    assert step > 3
    print(f"{name}: killed {kills} times", flush=True)


def empty_site():
    for server in servers:
        server.lose()
    servers[:] = [Server("--backup-to", "backups") for _ in range(3)]
    shutil.rmtree("prod", ignore_errors=True)


def check_cluster():
    assert_healthy("prod", servers)
    assert labels("prod") == keys
    assert all(server.metric("strongroom_server_task_failing") == 0 for server in servers)


def prepare_init():
    empty_site()
    return ["init", *servers, "--dir", "prod", *INIT, *KMS]


def prepare_add():
    servers.append(Server("--backup-to", "backups"))
    return ["add", servers[-1], "--dir", "prod", *OWNER, "--yes"]


def prepare_replace():
    lost = servers.pop(0)
    lost.lose()
    servers.append(Server("--backup-to", "backups", address=lost.address))
    return ["replace", lost, servers[-1], "--dir", "prod", *OWNER, "--yes"]


def prepare_restore():
    empty_site()
    return ["restore", "saved.backup", *servers, "--dir", "prod", "--kit", "saved.kit", *OWNER, "--yes"]


servers, keys = [], set()
survives_kills("init", prepare_init, check_cluster)
keys.add("kept")
make_key("prod", "kept")
survives_kills("add", prepare_add, check_cluster)
survives_kills("replace", prepare_replace, check_cluster)
strongroom("backup", "create", "--dir", "prod")
strongroom("backup", "fetch", "--dir", "prod", "--out", "saved.backup")
shutil.copy("prod/recovery-kit", "saved.kit")
survives_kills("restore", prepare_restore, check_cluster)
finish("kills")
