"""Dry runs change nothing. `status` names an unfinished command, and another directory finishes it."""

import json
import re
import shlex
import shutil
from pathlib import Path

from harness import case, finish, strongroom, wait_for
from harness.servers import INIT, KIT, OWNER, Server, assert_healthy, killed_at, labels, make_key, problems, refused_as, reported, status

JOIN = ["--dir", "prod", *OWNER, "--yes"]


def state():
    files = {path: path.read_bytes() for path in Path("prod").rglob("*") if path.is_file()}
    found = status("prod") if files else {"hsms": [], "generation": 0}
    return files, found["generation"], [it["server"] for it in found["hsms"]], [it.metric("strongroom_server_claimed") for it in [a, b, c, d, e]]


def dry_run(*arguments):
    before = state()
    steps = strongroom(*arguments, "--dry-run")
    assert state() == before, arguments
    return steps


def cure(kind):
    [message] = wait_for(kind, lambda: problems("prod", kind))
    return shlex.split(re.search("`strongroom ([^`]*)`", message)[1])


a, b, c, d, e = (Server("--backup-to", "backups") for _ in range(5))

with case("dry_runs_print_the_steps_and_change_nothing"):
    assert f"claim {c}" in dry_run("init", a, b, c, "--dir", "prod", *INIT, "--kms") and not Path("prod").exists()
    made = reported("init", a, b, c, "--dir", "prod", *INIT)
    assert made["cluster-id"] == status("prod")["cluster-id"] and Path(made["kit"]).exists() and made["backups"][0]["bytes"], made
    make_key("prod", "payroll")
    assert f"admit {d}" in dry_run("add", d, *JOIN)
    steps = dry_run("replace", a, d, *JOIN)
    assert steps.index(f"admit {d}") < steps.index("REMOVE") < steps.index(f"ERASE {a}")
    assert "new key" in dry_run("leave", a, "--force", "--dir", "prod", *KIT)
    assert "renew operator.crt" in dry_run("renew", "--dir", "prod", *KIT)
    assert any(f"restart {b}" in step for step in json.loads(dry_run("upgrade", "--dir", "prod", "--json"))["steps"])
    assert "COMMIT" in dry_run("kit", "rotate", "--dir", "prod", *KIT)
    assert "restore it there" in dry_run("restore", "backups", d, "--dir", "copy", "--copy", "--kit", "prod/recovery-kit", *OWNER)
    assert not Path("copy").exists()
    refused_as("unknown-server", "leave", d, "--dir", "prod", "--dry-run")
    assert reported("leave", d, "--dir", "prod", code=1)["error"]["kind"] == "unknown-server"

with case("another_directory_finishes_the_command_that_status_names"):
    shutil.copytree("prod", "laptop")
    killed_at("is running on", "replace", a, d, "--dir", "laptop", *OWNER, "--yes")
    strongroom(*cure("command-unfinished"), *OWNER, "--yes")
    assert_healthy("prod", [b, c, d])
    assert not problems("prod", "command-unfinished") and a.metric("strongroom_server_claimed") == 0

with case("server_that_missed_all_changes_has_a_cure"):
    b.stop()
    assert len(reported("add", a, e, *JOIN)["hsms"]) == 5
    for server in c, d:
        assert str(server) not in [it["server"] for it in reported("leave", server, "--dir", "prod")["hsms"]]
    b.start()
    strongroom(*cure("member-list-outdated"), *KIT)
    assert_healthy("prod", [a, b, e])
    assert labels("prod") == {"payroll"}

finish("plans")
