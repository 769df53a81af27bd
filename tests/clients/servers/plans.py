"""Dry runs change nothing. `status` names an unfinished command, and another directory finishes it."""

import json
import re
import shlex
import shutil
from pathlib import Path

from harness import attempt, case, finish, strongroom, wait_for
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


def cure(kind, choice=0):
    [message] = wait_for(kind, lambda: problems("prod", kind))
    return shlex.split(re.findall("`strongroom ([^`]*)`", message)[choice])


def replace_until_joined(old, new):
    """Fails in another directory once the new server has joined, because the clients' file can't be written."""
    shutil.rmtree("laptop")
    shutil.copytree("prod", "laptop")
    Path("laptop/client.json").unlink()
    Path("laptop/client.json").mkdir()
    assert attempt("replace", old, new, "--dir", "laptop", *OWNER, "--yes").returncode == 1
    assert {str(old), str(new)} <= {it["server"] for it in reported("add", b, *JOIN)["hsms"]}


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

with case("replacement_ends_when_its_new_server_is_replaced"):
    replace_until_joined(a, c)
    assert problems("prod", "command-unfinished")
    strongroom("replace", c, "--force", *JOIN)
    assert not problems("prod", "command-unfinished")
    assert_healthy("prod", [a, b, c, e])

with case("replacement_is_given_up_after_its_new_server_has_left"):
    replace_until_joined(c, d)
    strongroom("leave", d, "--dir", "prod")
    # `--force` is too late for a new key.
    assert "has left with a receipt" in attempt(*cure("command-unfinished", choice=1), *KIT).stderr
    assert_healthy("prod", [a, b, c, e])
    assert not problems("prod", "command-unfinished")

finish("plans")
