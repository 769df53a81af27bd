"""Gateways that fail: `status`, `doctor`, the metrics and `upgrade` say so, and the commands that `status` prints cure them."""

import atexit
import os
import re
import shlex
import signal
import socket
import subprocess
from pathlib import Path

import messages
from harness import IS_FULL, attempt, finish, refused, run, strongroom, wait_for
from harness.servers import ADMIN_PIN, INIT, KIT, STRONGROOM, Server, cli, status

USERS = ["kms_gateway", "kmip_gateway"]
SECRETS = {"renew": KIT, "unlock": KIT}


def lock_out(directory, users, role="crypto-user"):
    for user in users:
        wrong = {"STRONGROOM_CONFIG": os.path.abspath(f"{directory}/client.json"), "CLOUDHSM_ROLE": role,
                 "CLOUDHSM_PIN": f"{user}:not-the-password"}
        for _ in range(5):
            assert attempt("cloudhsm-cli", "key", "list", env=wrong).returncode != 0


def cures(directory):
    """The commands that `status` prints, without the alternative for an admin who has a signing key."""
    printed = re.findall("`((?:strongroom|cloudhsm-cli) .*?)`", attempt("status", "--dir", directory).stdout)
    return {it for it in printed if "--raise" not in it and "--sign-with KEY" not in it}


def run_cures(directory, *expected):
    """Runs them as printed, with files in place of the terminal. They must be these, in this order."""
    printed = {shlex.split(it)[1]: shlex.split(it)[1:] for it in cures(directory)}
    assert set(printed) == set(expected), printed
    for name in expected:
        strongroom(*printed[name], *SECRETS.get(name, []))
    assert not cures(directory), status(directory)["warnings"]
    strongroom("status", "--ready", "--dir", directory)


def assert_reported(directory, words):
    wait_for(words, lambda: words in attempt("status", "--ready", "--dir", directory).stdout)
    refused(words, "status", "--ready", "--dir", directory)
    assert re.search(f"^FAIL  services: .*{words}", refused("services fails", "doctor", "--dir", directory), re.M)


def remove_keys(server, users):
    [hsm] = [it["hsm-id"] for it in status("prod")["hsms"] if it["server"] == str(server)]
    for binding in cli("prod", ADMIN_PIN, "user", "binding", "list")["bindings"]:
        if binding["hsm-id"] == hsm and binding["username"] in users:
            cli("prod", ADMIN_PIN, "user", "binding", "remove", "--id", binding["id"])


def hsm_processes():
    return [hsm.get("process-id") for hsm in status("prod")["hsms"]]


servers = first, second, third = [Server("--backup-to", "backups") for _ in range(3)]
strongroom("init", *servers, "--dir", "prod", *INIT, "--kms", "--kmip")
strongroom("status", "--ready", "--dir", "prod")
assert "ok    services" in strongroom("doctor", "--dir", "prod")
assert all(it.metric("strongroom_gateway_up") == 2 for it in servers)

# The lock-out is named, and the gateways start with their keys all the same.
lock_out("prod", USERS)
assert cures("prod") == {f"strongroom renew --dir {os.path.abspath('prod')}"}
strongroom("status", "--ready", "--dir", "prod")
refused("strongroom renew", "kmip", "client", "list", "--dir", "prod", *KIT)
first.stop()
first.start()
wait_for("both gateways serve", lambda: first.metric("strongroom_gateway_up") == 2)

# Without their keys they stay down. The admin is locked too.
remove_keys(first, USERS)
first.stop()
first.start()
assert_reported("prod", f"the server {first}: its KMIP gateway does not start")
assert first.metric("strongroom_gateway_up") == 0
wait_for("/ready is about the HSM alone", lambda: first.get("/ready")[0] == 200)
lock_out("prod", ["admin"], "admin")
running = second.child("kms")
run_cures("prod", "unlock", "renew")
assert running and second.child("kms") == running and all(it.metric("strongroom_gateway_up") == 2 for it in servers)

# An admin has taken the user away: another password, and no key. The gateway runs, and can use no key.
remove_keys(third, ["kms_gateway"])
cli("prod", ADMIN_PIN, "user", "change-password", "--username", "kms_gateway", "--role", "crypto-user", "--password", "another-one")
assert_reported("prod", f"the server {third}: its KMS gateway does not work")
run_cures("prod", "renew")

# Of two upgrades from copies of the directory, only one restarts servers. A lock-out does not stop it.
lock_out("prod", USERS)
run("cp", "-a", "prod", "copy")
with subprocess.Popen([STRONGROOM, "upgrade", "--dir", "prod"], stdout=subprocess.PIPE, text=True) as upgrade:
    assert "cluster-" in upgrade.stdout.readline() and "restarted" in upgrade.stdout.readline()
    upgrade.send_signal(signal.SIGSTOP)
    try:
        wait_for("a refusal", lambda: "another `strongroom upgrade`" in attempt("upgrade", "--dir", "copy").stderr)
    finally:
        upgrade.send_signal(signal.SIGCONT)
    assert upgrade.stdout.read().count("restarted") == 2 and upgrade.wait() == 0
run_cures("prod", "renew")

if IS_FULL:
    os.kill(second.child("kmip"), signal.SIGSTOP)
    assert_reported("prod", f"the server {second}: its KMIP gateway does not answer")
    run_cures("prod", "renew")

    # Another program takes a gateway's port while its server restarts.
    before, logged = hsm_processes(), [len(it.log.read_text()) for it in servers]
    with subprocess.Popen([STRONGROOM, "upgrade", "--dir", "prod"], stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) as upgrade:
        [victim] = wait_for("a restart", lambda: [it for it, at in zip(servers, logged) if "restarting as" in it.log.read_text()[at:]])
        with socket.create_server((victim.address, 8552)):
            output = upgrade.stdout.read()
            assert upgrade.wait() == 1 and f"the server {victim}: its KMS gateway does not start" in output, output
            assert sum(old != new for old, new in zip(before, hsm_processes())) == 1
            refused("cannot restart the KMS gateway", "renew", "--dir", "prod", *KIT)
    strongroom("renew", "--dir", "prod", *KIT)
    strongroom("status", "--ready", "--dir", "prod")

# A server is down, and then the majority.
third.kill()
before = hsm_processes()
refused(f"server {third}", "upgrade", "--dir", "prod")
assert hsm_processes() == before
second.lose()
second.start()
wait_for("no leader", lambda: "no leader" in attempt("status", "--dir", "prod").stdout)
output = refused("strongroom recover", "status", "--ready", "--dir", "prod")
assert output.count("no leader") == 1 and "strongroom replace" not in output, output
first.kill()
second.kill()

# A region of `up` has the admin's password, so `up` is the cure.
del os.environ["STRONGROOM_NO_KMS"]
atexit.register(attempt, "down", "--dir", "region")
strongroom("up", "--dir", "region", "--hsms", 3 if IS_FULL else 1, "--address", Server.free_address(), "--kmip")
lock_out("region", USERS)
run_cures("region", "up")
os.kill(int(Path("region/control/pid").read_text()), signal.SIGKILL)
assert_reported("region", "the region's API does not run")
run_cures("region", "up")
if IS_FULL:
    strongroom("zeroise", status("region")["hsms"][2]["hsm-id"], "--dir", "region")
    wait_for("a cure", lambda: messages.ZEROISED in str(status("region")["warnings"]))
    run_cures("region", "replace")
finish("health")
