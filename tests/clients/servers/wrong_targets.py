"""Commands that are run twice at once, or at a directory or file that is not theirs."""

import json
import os
import shutil
import subprocess
import sys
from pathlib import Path

from harness import INIT, KIT, OWNER, STRONGROOM, Server, attempt, refused, strongroom, wait_for

sys.path.append(str(Path(__file__).resolve().parents[1]))
import messages
from cases import case, finish

DIR = ["--dir", "prod"]


def at_once(*commands):
    started = [subprocess.Popen([STRONGROOM, *map(str, it)], stdin=subprocess.DEVNULL, stdout=subprocess.PIPE,
                                stderr=subprocess.STDOUT, text=True) for it in commands]
    return [(it.communicate()[0], it.returncode) for it in started]


a, b, c = (Server("--backup-to", "backups") for _ in range(3))

with case("init_refuses_a_servers_directory"):
    refused("a server's own directory", "init", a, "--dir", a.dir, *INIT)
    assert not (a.dir / "recovery-kit").exists()

with case("one_of_two_inits_at_once_succeeds"):
    results = at_once(*2 * [["init", a, *DIR, *INIT, "--kms"]])
    assert any(code == 0 for _, code in results) and all("os error" not in output for output, _ in results), results

with case("add_says_when_clients_know_too_few_servers"):
    assert "names only 1 of the 3 servers" in strongroom("add", b, c, *DIR, *OWNER, "--yes")

with case("commands_leave_a_servers_directory_alone"):
    before = sorted(os.listdir(a.dir)), a.children()
    for command in (["down"], ["up"], ["status", "--kit", "prod/recovery-kit", *KIT], ["leave", b]):
        refused("a server's own directory", *command, "--dir", a.dir)
    assert (sorted(os.listdir(a.dir)), a.children()) == before

with case("wrong_directory_gets_no_lock_file"):
    os.mkdir("empty")
    refused("no region", "leave", b, "--dir", "empty")
    assert not os.listdir("empty")

with case("fetch_does_not_overwrite_a_kit"):
    kit = Path("prod/recovery-kit").read_bytes()
    refused("is a recovery kit", "backup", "fetch", *DIR, "--out", "prod/recovery-kit")
    assert Path("prod/recovery-kit").read_bytes() == kit

with case("drills_at_once_each_test_their_own_backup"):
    good = Path(strongroom("backup", "create", *DIR).strip())
    bad = good.with_name("20200101T000000.000Z-hsm-damaged.backup")
    shutil.copy(good, bad)
    os.truncate(bad, bad.stat().st_size - 1)
    results = at_once(*(["backup", "drill", it.name, *DIR, *KIT] for it in (bad, good)))
    assert [code for _, code in results] == [1, 0] and "is damaged" in results[0][0], results

with case("zeroised_server_is_reported_as_lost"):
    strongroom("zeroise", c, *DIR, *KIT)
    wait_for("its kind", lambda: any(it["kind"] == "hsm-data-lost" and messages.ZEROISED in it["message"]
                                     for it in json.loads(attempt("status", "--json", *DIR).stdout)["problems"]), seconds=30)

finish("wrong_targets")
