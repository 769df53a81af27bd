"""Somebody who has had the kit and the admin's password resists `kit rotate`, which is also interrupted."""

import json
import os
import re
import shlex
import shutil
from pathlib import Path

from harness import attempt, case, finish, run, strongroom, wait_for
from harness.servers import (ADMIN_PIN, INIT, KIT, OWNER, USER_PIN, Server, assert_healthy, cli, killed_at, labels, make_key, problems,
                             refused_as, status, wait_for_backup)


def objects_in_newest_backup():
    """0 if a server has just deleted that file."""
    newest = max(Path("backups").rglob("*.backup"), key=lambda it: int(re.search(r"-i(\d+)-", it.name)[1]))
    found = re.search(r"(\d+) keys and other objects", attempt("backup", "show", newest).stdout)
    return int(found[1]) if found else 0


def kit(number):
    return ["--kit", f"kit{number}", *KIT]


def rotation(number):
    return ["kit", "rotate", "--dir", "prod", *kit(number - 1), "--out", f"kit{number}", "--new-passphrase-file", "passphrase"]


def finish_rotation(number):
    strongroom("kit", "rotate", "--finish", "--yes", "--dir", "prod", *kit(number))


def public_key(name, *algorithm):
    run("openssl", "pkey", "-pubout", "-out", name, input=run("openssl", "genpkey", "-algorithm", *algorithm))
    return name


def lock_gateway_user():
    env = {"STRONGROOM_CONFIG": "prod/client.json", "CLOUDHSM_ROLE": "crypto-user", "CLOUDHSM_PIN": "kms_gateway:a-wrong-guess"}
    assert all(attempt("cloudhsm-cli", "key", "list", env=env).returncode for _ in range(5))


def old_logins():
    return [it["message"] for it in status("prod")["problems"] if "logins with the old one" in it["message"]]


def report_certifies(control):
    archive = f"archive-{control.split()[0]}"
    strongroom("audit", "export", "--archive", archive, "--dir", "prod", env={"CLOUDHSM_ROLE": "admin", "CLOUDHSM_PIN": ADMIN_PIN})
    sections = json.loads(attempt("report", archive, "--dir", "prod", "--json").stdout)["sections"]
    [row] = [row for it in sections if it["id"] == "duties" for row in it["rows"] if row["control"].startswith(control)]
    return row["in_place"]


servers = [Server("--backup-to", "backups") for _ in range(3)]
strongroom("init", *servers, "--dir", "prod", *INIT, "--kit", "kit1", "--kms")
make_key("prod", "payroll")
strongroom("backup", "create", "--dir", "prod")
strongroom("backup", "fetch", "--dir", "prod", "--out", "before.backup")
shutil.copytree("prod", "old")
holders = [public_key(f"{name}.pub", "RSA") for name in "ab"]
cli("prod", ADMIN_PIN, "cluster", "security-domain", "create", "--key-holder", *holders, "--threshold", "2")
cli("prod", ADMIN_PIN, "user", "binding", "add", "--username", "crypto_user", "--public-key", public_key("login.pub", "ED25519"))
access_key = json.loads(strongroom("kms", "access-key", "create", "--user", "app", "--rights", "full", "--dir", "prod", *kit(1)))["AccessKeyId"]
cli("prod", ADMIN_PIN, "user", "create", "--username", "accomplice", "--role", "admin", "--password", "another-password")

with case("rotation_lists_the_ways_in_that_outlive_it"):
    listing = strongroom(*rotation(2), "--dry-run")
    for way_in in [*map(str, servers), "2 of 2 key holders", "accomplice", "logs in as crypto_user", access_key, "revoke-sessions"]:
        assert way_in in listing, (way_in, listing)
    assert not Path("kit2").exists()

with case("backups_go_on_when_the_command_is_killed_after_its_commit"):
    wait_for_backup("prod")
    before = wait_for("the header", objects_in_newest_backup)
    killed_at("has taken the new kit", *rotation(2))
    make_key("old", "newest")
    # No directory has a working `status` now.
    wait_for("a backup has the key", lambda: objects_in_newest_backup() > before)
    spare = Server()
    strongroom("restore", "backups", spare, "--dir", "copy", *kit(2), "--token-file", "token", "--yes", "--copy", "--new-passphrase-file", "passphrase")
    assert labels("copy") == {"payroll", "newest"}
    spare.lose()

with case("another_directory_ends_the_old_gateway_logins"):
    killed_at("serves the KMS API", *rotation(2))
    shutil.rmtree("prod")
    strongroom("status", "--dir", "prod", *kit(2))
    assert old_logins()
    strongroom("renew", "--dir", "prod", *kit(2))
    assert not old_logins()
    assert access_key in attempt("kit", "rotate", "--dry-run", "--dir", "prod", *kit(2)).stdout

with case("former_kit_makes_no_successor_beside_the_rotated_cluster"):
    spare = Server()
    restore = ["restore", "before.backup", spare, "--dir", "successor", *kit(1), "--token-file", "token", "--yes"]
    assert attempt(*restore).returncode == 1 and spare.metric("strongroom_server_claimed") == 0

with case("reclaim_wins_back_a_client_of_the_former_kit"):
    def visit(server):
        config = json.loads(Path("old/client.json").read_text())
        config["clusters"][0]["cluster"]["servers"] = [{"hostname": server.address, "port": 2223, "enable": True}]
        Path("visitor.json").write_text(json.dumps({**config, "retry_timeout_ms": 500}))
        env = {"CLOUDHSM_ROLE": "crypto-user", "CLOUDHSM_PIN": USER_PIN, "STRONGROOM_CONFIG": "visitor.json", "XDG_STATE_HOME": os.path.abspath("visitor")}
        return attempt("cloudhsm-cli", "key", "list", env=env)

    strongroom(*restore, "--force", env={"XDG_STATE_HOME": os.path.abspath("laptop")})
    assert visit(spare).returncode == 0
    cure = re.search(r"`strongroom (renew --reclaim --above \d+)", visit(servers[0]).stdout)[1]
    strongroom(*shlex.split(cure), "--dir", "prod", *kit(2))
    assert visit(servers[0]).returncode == 0
    spare.lose()

with case("status_and_report_name_disks_from_before_the_rotation"):
    assert any("kit rotate --finish" in it for it in problems("prod", "earlier-access"))
    finish_rotation(2)
    refused_as("server-unavailable", "renew", "--dir", "old", *kit(1))
    [disks] = problems("prod", "earlier-access")
    assert all(str(it) in disks for it in servers)
    assert not report_certifies("No disk from before")
    first = servers[0]
    first.stop()
    shutil.copytree(first.dir, "earlier-disk")
    first.start()
    shutil.copytree("prod", "before-replace")
    strongroom("replace", first, "--force", "--dir", "prod", "--kit", "kit2", *OWNER, "--yes")
    # That copy has not noted the gateways' new password.
    strongroom("kms", "access-key", "list", "--dir", "before-replace", *kit(2))
    assert not any(f"{first}," in it for it in problems("prod", "earlier-access"))
    first.stop()
    present, first.dir = first.dir, Path("earlier-disk")
    first.start()
    make_key("prod", "later")
    assert first.metric("strongroom_hsm_serving") != 1
    first.stop()
    first.dir = present
    first.start()
    assert_healthy("prod", servers)

with case("split_without_a_rotation_is_not_dual_control"):
    for name in "alice", "bob":
        Path(name).write_text(f"the passphrase of {name}")
    names = ["--holder", "alice=alice", "--holder", "bob=bob", "--threshold", "2"]
    strongroom("kit", "split", "--dir", "prod", *kit(2), "--out", "split", *names)
    assert problems("prod", "earlier-kit")
    assert not report_certifies("The recovery kit needs several people")

with case("quorum_and_a_locked_gateway_user_do_not_stop_a_rotation"):
    cli("prod", ADMIN_PIN, "quorum", "token-sign", "set-quorum-value", "--service", "user", "--value", "2")
    lock_gateway_user()
    strongroom(*rotation(3))
    lock_gateway_user()
    finish_rotation(3)
    assert not old_logins() and all(it.metric("strongroom_gateway_up") == 1 for it in servers)
    assert access_key in strongroom("kms", "access-key", "list", "--dir", "prod", *kit(3))

finish("leaver")
