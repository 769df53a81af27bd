"""Commands that are run twice at once, or at a directory or file that is not theirs."""

import contextlib
import json
import os
import shutil
import signal
import subprocess
from pathlib import Path

import messages
from harness import attempt, case, finish, refused, strongroom, wait_for
from harness.servers import INIT, KIT, OWNER, STRONGROOM, Server, problems, status

DIR = ["--dir", "prod"]


def at_once(*commands):
    started = [subprocess.Popen([STRONGROOM, *map(str, it)], stdin=subprocess.DEVNULL, stdout=subprocess.PIPE,
                                stderr=subprocess.STDOUT, text=True) for it in commands]
    return [(it.communicate()[0], it.returncode) for it in started]


a, b, c = (Server("--backup-to", "backups") for _ in range(3))

with case("init_refuses_a_servers_directory"):
    refused("a server's own directory", "init", a, "--dir", a.dir, *INIT)
    assert not (a.dir / "recovery-kit").exists()

with case("two_inits_at_once_take_turns"):
    results = at_once(*2 * [["init", a, *DIR, *INIT, "--kms"]])
    assert all(code == 0 and "os error" not in output for output, code in results), results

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

with case("fetches_at_once_give_a_whole_file"):
    backup = Path(strongroom("backup", "create", *DIR).strip())
    results = at_once(*8 * [["backup", "fetch", backup.name, *DIR, "--out", "one.backup"]])
    assert all(code == 0 for _, code in results) and Path("one.backup").read_bytes() == backup.read_bytes(), results

with case("drills_at_once_each_test_their_own_backup"):
    good = Path(strongroom("backup", "create", *DIR).strip())
    bad = good.with_name("20200101T000000.000Z-hsm-damaged.backup")
    shutil.copy(good, bad)
    os.truncate(bad, bad.stat().st_size - 1)
    results = at_once(*(["backup", "drill", it.name, *DIR, *KIT] for it in (bad, good)))
    assert [code for _, code in results] == [1, 0] and "is damaged" in results[0][0], results

with case("leader_without_its_server_is_no_outage"):
    name = wait_for("a leader", lambda: [it["server"] for it in status("prod")["hsms"] if it["role"] == "leader"])
    [leader] = [it for it in (a, b, c) if [str(it)] == name]
    orphans = leader.children()
    leader.process.kill()
    leader.process.wait()
    try:
        wait_for("no report of a lost leader", lambda: not problems("prod", "no-leader"), seconds=10)
        refused("cannot reach the server", "status", "--ready", *DIR)
    finally:
        for pid in orphans:
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)
    leader.start()
    wait_for("the cluster is ready", lambda: attempt("status", "--ready", *DIR).returncode == 0)

with case("zeroised_server_is_reported_as_lost"):
    strongroom("zeroise", c, *DIR, *KIT)
    wait_for("its kind", lambda: any(it["kind"] == "hsm-data-lost" and messages.ZEROISED in it["message"]
                                     for it in json.loads(attempt("status", "--json", *DIR).stdout)["problems"]), seconds=30)

with case("two_restores_at_once_take_turns"):
    backup, new = strongroom("backup", "create", *DIR).strip(), Server("--backup-to", "new-backups")
    results = at_once(*2 * [["restore", backup, new, "--dir", "new", "--kit", "prod/recovery-kit", *OWNER, "--force", "--yes"]])
    assert all(code == 0 and "erased" not in output for output, code in results), results
    assert not Path("new/setup.lock").exists()

finish("wrong_targets")
