"""What a restart or a restore depends on breaks under a running cluster. `status` and a metric say so, and the cure works."""

import fcntl
import os
import re
import shlex
import shutil
from contextlib import contextmanager
from pathlib import Path

from harness import attempt, case, finish, refused, strongroom, wait_for
from harness.servers import (ADMIN_PIN, INIT, KIT, MODULE, USER_PIN, Server, assert_healthy, assert_restarts_and_restores, cli, labels,
                             make_key, pkcs11_session, problems, refused_as, reported, status, wait_for_backup)


def printed(message, program):
    return shlex.split(re.search(f"`({program} [^`]*)`", message)[1])[1:]


@contextmanager
def held_lock(directory):
    descriptor = os.open(directory, os.O_RDONLY)
    fcntl.flock(descriptor, fcntl.LOCK_EX)
    try:
        yield
    finally:
        os.close(descriptor)


def process_ids():
    return [it["process-id"] for it in status("prod")["hsms"]]


Path("provider").write_text(f'#!/bin/sh\n[ $1 = wrap ] || mode=-d; exec openssl enc $mode -aes-256-cbc -pbkdf2 -pass file:{os.getcwd()}/provider.key\n')
Path("provider").chmod(0o700)
Path("provider.key").write_text("first")
SEAL = ["--seal", f"command:{os.getcwd()}/provider", "--backup-to", "backups"]
servers = eager, usual, silent = Server(*SEAL, "--seal-check-every", "1s"), Server(*SEAL), Server(*SEAL, "--seal-check-every", "off")
strongroom("init", *servers, "--dir", "prod", *INIT)
make_key("prod", "payroll")
running = process_ids()

with case("lost_seal_is_noticed_on_schedule_and_at_once_by_doctor"):
    Path("provider.key").write_text("second")
    [message] = wait_for("the probe fails", lambda: problems("prod", "seal-failing"))
    assert f"{eager}:" in message
    eager.assert_alert("SealFailing")
    assert attempt("status", "--dir", "prod").returncode == 0
    doctor = attempt("doctor", "--dir", "prod")
    assert doctor.stdout.count("would not start again") == 3 and "2 of 3 HSMs" in doctor.stdout, doctor.stdout
    assert (doctor.returncode, attempt("status", "--dir", "prod").returncode) == (1, 1)
    strongroom("status", "--ready", "--dir", "prod")

with case("upgrade_stops_no_hsm_whose_seal_is_lost"):
    refused_as("step-failed", "upgrade", "--dir", "prod")
    assert process_ids() == running

with case("printed_cure_seals_the_running_hsm_anew"):
    cure = printed(message, "strongroom")
    refused("is weaker", *cure[:-1], "file")
    with held_lock(next(Path(eager.dir).glob("hsms/hsm-*"))):
        refused("is running", *cure)
    for server in servers:
        strongroom("server", "reseal", "--now", "--dir", server.dir, "--listen", server, *SEAL[:2])
    strongroom(*cure)
    wait_for("all seals open", lambda: not problems("prod", "seal-failing"))
    assert process_ids() == running
    assert len(reported("upgrade", "--dir", "prod")["restarted"]) == len(servers)
    assert not set(process_ids()) & set(running) and labels("prod") == {"payroll"}
    assert_restarts_and_restores("prod", servers, "backups")

with case("missing_sealed_file_is_noticed_and_written_anew"):
    running = process_ids()
    next(Path(eager.dir).rglob("secrets.sealed")).unlink()
    [message] = wait_for("the probe fails", lambda: problems("prod", "seal-failing"))
    assert "sealed file is missing" in message
    eager.assert_alert("SealFailing")
    strongroom(*printed(message, "strongroom"))
    wait_for("the seal opens", lambda: not problems("prod", "seal-failing"))
    assert process_ids() == running
    assert_restarts_and_restores("prod", servers, "backups")

with case("upgrade_does_not_undo_a_move_to_another_seal"):
    Path("other-provider").hardlink_to("provider")
    reseal = ["server", "reseal", "--now", "--dir", usual.dir, "--listen", usual, "--seal"]
    strongroom(*reseal, f"command:{os.getcwd()}/other-provider")
    assert "other-provider" in wait_for("a warning", lambda: problems("prod", "seal-failing"))[0]
    refused_as("step-failed", "upgrade", "--dir", "prod")
    strongroom(*reseal, SEAL[1])
    wait_for("the seal is the server's", lambda: not problems("prod", "seal-failing"))

with case("doctor_notices_an_emptied_destination_at_once"):
    wait_for_backup("prod")
    for server in servers:
        wait_for("it has seen a backup", lambda it=server: status("prod") and '"seen": [' in (it.dir / "backups.json").read_text())
    Path("backups").rename("unmounted")
    assert "earlier backups are missing" in attempt("doctor", "--dir", "prod").stdout
    shutil.copytree("unmounted", "backups", dirs_exist_ok=True)
    wait_for("they are back", lambda: not problems("prod", "backups-missing"))

with case("cure_for_a_locked_user_keeps_its_programs_running"):
    os.environ["STRONGROOM_CONFIG"] = os.path.abspath("prod/client.json")
    session = pkcs11_session(MODULE, USER_PIN)
    for _ in range(5):
        attempt("cloudhsm-cli", "key", "list", env={"CLOUDHSM_ROLE": "crypto-user", "CLOUDHSM_PIN": "crypto_user:a-wrong-guess"})
    cli("prod", ADMIN_PIN, *printed(problems("prod", "crypto-user-locked")[0], "cloudhsm-cli"), "--password", USER_PIN.split(":")[1])
    assert session.findObjects() and labels("prod") == {"payroll"}
    session.logout()
    del os.environ["STRONGROOM_CONFIG"]
    assert_restarts_and_restores("prod", servers, "backups")

with case("expiring_credential_is_noticed_and_renewed"):
    last_year = {"LD_PRELOAD": os.environ["CLOCK_LIBRARY"], "CLOCK_SECONDS": str(-380 * 86400)}
    aged = Server("--backup-to", "aged-backups", env=last_year)
    strongroom("init", aged, "--dir", "aged", *INIT, env=last_year)
    strongroom("credential", "add", "ann", "--role", "viewer", "--out", "ann", "--dir", "aged", *KIT, env=last_year)
    aged.stop()
    aged.env = {}
    aged.start()
    [message] = wait_for("a warning", lambda: [it for it in problems("aged", "certificate-expiring") if "credential ann" in it])
    assert "the credential ann is valid until" in attempt("doctor", "--dir", "aged").stdout
    wait_for("its metric", lambda: 'certificate="credential"' in aged.get("/metrics")[1])
    aged.assert_alert("CertificateExpiring")
    strongroom(*["ann" if it == "DIR" else it for it in printed(message, "strongroom")], *KIT)
    assert not problems("ann", "certificate-expiring")
    wait_for("the metric is gone", lambda: 'certificate="credential"' not in aged.get("/metrics")[1])
    make_key("aged", "payroll")
    assert_restarts_and_restores("aged", [aged], "aged-backups")
    aged.lose()

with case("status_tells_what_clients_get_without_a_majority"):
    assert status("prod")["clients"] == {"keys-work": True, "changes-work": True, "seconds-left": None}
    for seconds, keys_work in ("3600", True), ("1", False):
        cli("prod", ADMIN_PIN, "cluster", "cut-off-policy", "set", "--seconds", seconds)
        for server in usual, silent:
            server.kill()
        found = wait_for("it is cut off", lambda works=keys_work: (it := status("prod"))["hsms"][0]["cut-off"] and it["clients"]["keys-work"] == works and it)
        assert not found["clients"]["changes-work"] and found["problems"][0]["severity"] == "outage" and problems("prod", "cut-off")
        assert (found["clients"]["seconds-left"] or 0) > 3000 if keys_work else "EVERY KEY FAILS" in attempt("status", "--dir", "prod").stdout
        wait_for("the metric agrees", lambda works=keys_work: eager.metric("strongroom_hsm_serving") == works and eager.metric("strongroom_hsm_has_majority") == 0)
        eager.assert_alert("NoMajority" if keys_work else "HsmNotServing")
        for server in usual, silent:
            server.start()
        assert_healthy("prod", servers)
    assert_restarts_and_restores("prod", servers, "backups")

with case("backup_that_is_cut_short_no_longer_counts"):
    wait_for_backup("prod")
    make_key("prod", "newest")
    wait_for_backup("prod")
    newest = max(Path("backups/changes").rglob("*.backup"))
    os.truncate(newest, newest.stat().st_size - 100)
    wait_for("another backup", lambda: status("prod") and max(Path("backups/changes").rglob("*.backup")) != newest)
    assert_restarts_and_restores("prod", servers, "backups")

with case("doctor_has_a_backup_replaced_that_has_changed_in_place"):
    make_key("prod", "overwritten")
    wait_for_backup("prod")
    newest = max(Path("backups/changes").rglob("*.backup"))
    newest.write_bytes(newest.read_bytes()[:-100] + bytes(100))
    wait_for("another backup", lambda: attempt("doctor", "--dir", "prod") and max(Path("backups/changes").rglob("*.backup")) != newest)
    assert_restarts_and_restores("prod", servers, "backups")

with case("restore_offers_the_backup_before_a_damaged_one"):
    make_key("prod", "last")
    wait_for_backup("prod")
    for server in servers:
        server.lose()
    newest = max(Path("backups/changes").rglob("*.backup"))
    os.truncate(newest, newest.stat().st_size - 100)
    restore = [Server(), "--dir", "new", "--kit", "prod/recovery-kit", *KIT, "--token-file", "token", "--yes"]
    earlier = re.search(r"with (\S+\.backup) in place", attempt("restore", "backups", *restore).stderr)[1]
    strongroom("restore", earlier, *restore)
    assert "newest" in labels("new")

finish("dependencies")
