"""A cluster's history can branch without a new lineage. No backup of the other branch may then count or be deleted."""

import os
import shutil
from pathlib import Path

import messages
from harness import case, finish, refused, strongroom, wait_for
from harness.servers import INIT, KIT, OWNER, Server, killed_at, labels, make_key, problems, wait_for_backup


def new_server(name, *options, **settings):
    return Server("--backup-to", f"{name}-disk", "--backup-keep", "2", *options, **settings)


def restore(name, server, *options):
    return ["restore", f"{name}-disk", server, "--dir", f"{name}-new", "--kit", f"{name}/recovery-kit", *OWNER, "--yes", *options]


with case("recovery_keeps_and_names_the_lost_majoritys_backups"):
    *majority, survivor = servers = [new_server("a") for _ in range(3)]
    strongroom("init", *servers, "--dir", "a", *INIT)
    survivor.kill()
    make_key("a", "late")
    late = Path(strongroom("backup", "create", "--dir", "a").strip())
    for server in majority:
        server.kill()
    survivor.start()
    wait_for("its HSM runs", lambda: survivor.metric("strongroom_hsm_up"))
    assert "SURVIVORS HAVE NOT APPLIED" in strongroom("recover", "--dir", "a", *KIT, "--yes")
    for _ in range(4):
        strongroom("backup", "create", "--dir", "a")
    assert late.exists() and problems("a", "cluster-diverged")
    refused(messages.DIVERGED, *restore("a", survivor))

with case("key_after_a_rollback_gets_a_backup_of_its_own"):
    server = new_server("b")
    strongroom("init", server, "--dir", "b", *INIT)
    server.stop()
    shutil.copytree(server.dir, "snapshot")
    for label in ["before", "after"]:
        shutil.rmtree(server.dir)
        shutil.copytree("snapshot", server.dir)
        known = set(Path("b-disk").glob("changes/*/*.backup"))
        server.start()
        make_key("b", label)
        wait_for_backup("b")
        server.kill()
        assert set(Path("b-disk").glob("changes/*/*.backup")) - known

with case("stop_saves_pending_changes"):
    server = new_server("c", "--backup-budget", "1MB")
    strongroom("init", server, "--dir", "c", *INIT)
    first = strongroom("backup", "create", "--dir", "c").strip()
    make_key("c", "spends-the-budget")
    wait_for("a backup", lambda: list(Path("c-disk").glob("changes/*/*.backup")))
    make_key("c", "pending")
    server.stop()
    successor = new_server("c")
    strongroom(*restore("c", successor))
    assert "pending" in labels("c-new")

with case("restore_refuses_beside_an_earlier_successor"):
    spare, options = new_server("c"), ["--kit", "c/recovery-kit", *OWNER, "--yes"]
    refused(f"still runs on {successor}", "restore", first, spare, "--dir", "again", *options)
    assert spare.metric("strongroom_server_claimed") == 0
    refused("name empty servers", "restore", first, successor, "--dir", "copy", "--copy", *options)
    strongroom("restore", first, spare, "--dir", "again", "--force", *options)

with case("restore_names_a_new_directory_and_asks_the_old_servers_again"):
    old, new = new_server("f"), new_server("f")
    strongroom("init", old, "--dir", "f", *INIT)
    backup = strongroom("backup", "create", "--dir", "f").strip()
    old.stop()
    empty = Server(address=old.address)
    refused("with --dir NEW --kit", "restore", backup, empty, "--dir", "f", *OWNER, "--yes")
    empty.lose()
    command = ["restore", backup, new, "--dir", "f-new", "--kit", "f/recovery-kit", *OWNER, "--yes"]
    killed_at("restored on", *command)
    old.start()
    wait_for("it serves", lambda: old.get("/ready")[0] == 200)
    refused(f"runs on {old}", *command)
    old.stop()
    strongroom(*command)

if released := os.environ.get("RELEASED_PROGRAM"):
    with case("cluster_that_a_released_version_restored_is_noticed"):
        production, staging = (new_server("d", program=released) for _ in range(2))
        strongroom("init", production, "--dir", "d", *INIT, program=released)
        strongroom("restore", max(Path("d-disk").glob("*/*.backup")), *restore("d", staging)[2:], program=released)
        for server in [production, staging]:
            server.stop()
            server.program = os.environ["STRONGROOM"]
            server.start()
        wait_for("the warning", lambda: make_key("d-new", "staged") or problems("d", "cluster-diverged"))
        assert next(staging.dir.glob("hsms/*")).name not in strongroom("backup", "list", "--dir", "d")
        refused(messages.DIVERGED, "restore", "d-disk", Server(), "--dir", "d-copy", "--copy", "--kit", "d/recovery-kit", *OWNER)

with case("later_backup_without_a_change_is_no_divergence"):
    lost, survivor = servers = [new_server("e") for _ in range(2)]
    strongroom("init", *servers, "--dir", "e", *INIT)
    restored = strongroom("backup", "create", "--dir", "e").strip()
    labels("e")
    lost.stop()
    lost.start()
    labels("e")
    strongroom("backup", "create", "--dir", "e")
    for server in servers:
        server.kill()
    successor = new_server("e", address=lost.address)
    strongroom("restore", restored, *restore("e", successor)[2:])
    assert not problems("e-new", "cluster-diverged")

with case("recover_refuses_beside_a_successor"):
    survivor.start()
    wait_for("its HSM runs", lambda: survivor.metric("strongroom_hsm_up"))
    refused(f"another cluster with this id runs on {successor}", "recover", "--dir", "e", *KIT, "--yes")

with case("recover_says_that_it_cannot_list_the_backups"):
    successor.kill()
    [scheduled] = Path("e-disk").glob("cluster-*")
    changes = Path("e-disk/changes", scheduled.name)
    shutil.rmtree(changes, ignore_errors=True)
    changes.parent.mkdir(exist_ok=True)
    changes.touch()
    assert "can't list its backups" in strongroom("recover", "--dir", "e", *KIT, "--yes")

finish("diverged_backups")
