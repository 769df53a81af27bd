"""Backups follow changes, displace no others, and show what a lost site would lose."""

import shutil
from pathlib import Path

import messages
from harness import case, finish, refused, strongroom, wait_for
from harness.servers import INIT, KIT, OWNER, Server, labels, make_key, problems, status, wait_for_backup

DIR = ["--dir", "prod"]


def files(pattern):
    return sorted(Path("disk").glob(pattern))


def listed():
    """It also makes each server look at its destination."""
    return [line.split()[0] for line in strongroom("backup", "list", *DIR).splitlines()]


def last_change():
    return strongroom("backup", "create", *DIR).rpartition("-c")[2]


def save_key(label):
    make_key("prod", label)
    wait_for_backup("prod")


servers = [Server("--backup-to", "disk", "--backup-keep", "2") for _ in range(3)]
strongroom("init", *servers, *DIR, *INIT)
[scheduled] = files("cluster-*/*")

with case("each_kind_displaces_only_its_own"):
    for number in range(4):
        save_key(f"key-{number}")
        strongroom("backup", "create", *DIR)
    assert set(files("cluster-*/*")) - set(files("*/*.manual.backup")) == {scheduled}
    assert len(files("*/*.manual.backup")) == 2
    wait_for("three stay", lambda: len(files("changes/*/*.backup")) == 3)

with case("logins_are_no_change"):
    before = last_change()
    labels("prod")
    assert all(hsm["backups"]["has-all-changes"] for hsm in status("prod")["hsms"]) and last_change() == before

with case("another_server_takes_over"):
    newest = listed()[-1]
    [writer] = [it for it in servers if next(it.dir.glob("hsms/*")).name in newest]
    writer.kill()
    save_key("after-kill")
    writer.start()
    wait_for("it serves", lambda: writer.get("/ready")[0] == 200)

with case("dates_in_the_future_do_not_make_a_backup_the_newest"):
    future = [scheduled.with_name("2099" + scheduled.name[4:]), scheduled.with_name("20990101T000000.000Z-hsm-a.backup")]
    for file in future:
        shutil.copy(scheduled, file)
    assert "last drill: never" in strongroom("status", *DIR)
    assert "has not changed since the backup" in strongroom("backup", "drill", *DIR, *KIT)

with case("all_servers_know_the_drill"):
    assert status("prod")["backups"]["last-drill"]
    assert all(it.metric("strongroom_server_last_drill_timestamp_seconds") > 0 for it in servers)

with case("exposure_grows_while_the_destination_fails"):
    Path("disk/changes").rename("changes")
    Path("disk/changes").write_text("not a directory")
    make_key("prod", "exposed")
    wait_for("the metric", lambda: min(it.metric("strongroom_server_backup_exposure_seconds") for it in servers) >= 2)
    assert "the oldest unsaved change is" in strongroom("status", *DIR)
    wait_for("the cause", lambda: problems("prod", "backup-failing"))
    Path("disk/changes").unlink()
    wait_for_backup("prod")

with case("lost_mount_is_reported_after_a_restart_until_it_returns"):
    assert len(problems("prod", "backups-on-own-disk")) == 3
    servers[0].stop()
    Path("disk").rename("unmounted")
    servers[0].start()
    wait_for("the warning", lambda: servers[0].metric("strongroom_server_backups_missing"))
    listed()
    assert len(problems("prod", "backups-missing")) == 3
    shutil.copytree("unmounted", "disk", dirs_exist_ok=True)
    listed()
    assert not problems("prod", "backups-missing")

with case("restore_takes_the_newest_backup_of_a_destination"):
    save_key("last")
    expected = labels("prod")
    for server in servers:
        server.lose()
    new = Server("--backup-to", "disk")
    options = [new, "--dir", "new", "--kit", "prod/recovery-kit", *OWNER, "--yes"]
    Path("empty").mkdir()
    refused("has no backup of", "restore", "empty", *options)
    strongroom("restore", scheduled.parent, *options)
    assert labels("new") == expected and not problems("new", "cluster-diverged")
    assert "restored from" in strongroom("restore", scheduled.parent, *options)

with case("backups_from_before_a_rollback_are_kept_and_reported"):
    new.stop()
    snapshot = shutil.copytree(new.dir, "snapshot")
    new.start()
    for number in range(5):
        make_key("new", f"rolled-back-{number}")
    wait_for_backup("new")
    new.lose()
    Path(snapshot).rename(new.dir)
    new.start()
    wait_for("the warning", lambda: problems("new", "cluster-diverged"))
    refused(messages.DIVERGED, "restore", "disk", Server(), "--copy", "--dir", "copy", "--kit", "prod/recovery-kit", *OWNER, "--yes")

with case("backup_create_accepts_an_emptied_destination"):
    Path("disk").rename("gone")
    strongroom("backup", "list", "--dir", "new")
    assert "`strongroom backup create --dir" in problems("new", "backups-missing")[0]
    strongroom("backup", "create", "--dir", "new")
    assert not problems("new", "backups-missing")

with case("storage_from_an_older_copy_is_noticed"):
    shutil.copytree("disk", "older")
    make_key("new", "after the copy")
    strongroom("backup", "create", "--dir", "new")
    shutil.rmtree("disk")
    Path("older").rename("disk")
    assert problems("new", "backups-missing")
    wait_for_backup("new")

finish("backups_on_change")
