"""`kit rotate` with gateways and a pin, killed on its way, and restores around it. The page on people has the ceremony.

With $FOUNDER, that release makes the kit and the directory, and its CLI is the client that keeps its old file.
"""

import itertools
import json
import os
import shutil
import signal
from pathlib import Path

import boto3
import messages
from botocore.config import Config
from harness import attempt, case, finish, refused, strongroom
from harness.servers import (INIT, KIT, OWNER, STRONGROOM, USER_PIN, Server, assert_healthy, labels, make_key, problems, reported, status,
                             wait_for_backup)
from kmip.pie.client import ProxyKmipClient

FOUNDER = os.environ.get("FOUNDER", STRONGROOM)
ROTATE = ["kit", "rotate", "--dir", "prod", *KIT, "--out", "kit2", "--new-passphrase-file", "passphrase"]
NEW_KIT = ["--kit", "kit2", *KIT]
FINISH = ["kit", "rotate", "--finish", "--dir", "prod", *NEW_KIT]


def use_hsm(directory, program=STRONGROOM):
    env = {"STRONGROOM_CONFIG": os.path.abspath(f"{directory}/client.json"), "CLOUDHSM_ROLE": "crypto-user", "CLOUDHSM_PIN": USER_PIN}
    assert "payroll" in strongroom("cloudhsm-cli", "key", "list", env=env, program=program)


def use_kms(ca):
    for server in servers:
        boto3.client("kms", "sr-central-1", endpoint_url=f"https://{server}:8552", verify=ca, config=Config(retries={"max_attempts": 0}),
                     aws_access_key_id=access["AccessKeyId"], aws_secret_access_key=access["SecretAccessKey"]).list_keys()


def use_kmip(ca):
    for server in servers:
        with ProxyKmipClient(str(server), 5696, "app/client.crt", "app/client.key", ca, config_file=os.devnull) as client:
            client.locate()


def error_of(use, argument):
    try:
        use(argument)
    except Exception as error:
        return str(error)
    return ""


def kill_until_done(arguments, check):
    """Each run gets further. The simulation tries every step."""
    for kills, step in enumerate(itertools.count(1, 9)):
        ran = attempt(*arguments, env={"LD_PRELOAD": os.environ["KILL_LIBRARY"], "KILL_AT_STEP": str(step)})
        assert ran.returncode in (0, -signal.SIGKILL), (step, ran.stdout, ran.stderr)
        check()
        if ran.returncode == 0:
            assert kills > 1
            return print(f"killed {kills} times", flush=True)


def password_generations():
    return [json.loads((servers[0].dir / kind / "gateway.json").read_text())["info"]["generation"] for kind in ("kms", "kmip")]


def restore(backup, directory):
    for server in servers:
        server.lose()
    servers[:] = [Server(address=servers[0].address)]
    strongroom("restore", backup, *servers, "--dir", directory, *NEW_KIT, "--token-file", "token", "--yes")
    assert "payroll" in labels(directory)
    assert Path(directory, "customerCA.crt").read_text() == Path("prod/customerCA.crt").read_text()
    use_kms("prod/kms-ca.crt")


os.environ["no_proxy"] = "*"
servers = [Server("--backup-to", "backups") for _ in range(3)]
strongroom("init", *servers, "--dir", "prod", *INIT, "--kms", "--kmip", "--pin", program=FOUNDER)
make_key("prod", "payroll")
shutil.copytree("prod", "old")

with case("gateways_credential_works_without_the_kit_until_it_is_revoked"):
    strongroom("credential", "add", "gina", "--role", "gateways", "--out", "gina", "--dir", "prod", *KIT)
    access = json.loads(strongroom("kms", "access-key", "create", "--user", "app", "--rights", "full", "--dir", "gina"))
    strongroom("kmip", "client", "add", "app", "--out", "app", "--dir", "gina")
    refused("may not send", "backup", "create", "--dir", "gina")
    for extension in ["key", "crt"]:
        shutil.copy(f"old/operator.{extension}", f"old/gateways.{extension}")
    refused("role gateways", "kms", "access-key", "list", "--dir", "old")
    before = password_generations()
    # In another copy, so that the directory which rotates has an outdated generation.
    assert reported("credential", "revoke", "gina", "--dir", shutil.copytree("prod", "other"), *KIT)["unconfirmed-servers"] == []
    refused(messages.REVOKED, "kms", "access-key", "list", "--dir", "gina")
    assert min(password_generations()) > max(before)
    use_kms("old/kms-ca.crt")

with case("shared_certificates_are_revoked_and_a_rebuilt_directory_has_valid_ones"):
    strongroom("credential", "revoke", "shared", "--dir", "other", *KIT)
    for file in Path("other").glob("operator.*"):
        shutil.copy(file, "prod")
    refused(messages.REVOKED, "status", "--dir", "old")
    strongroom("status", "--dir", "rebuilt", "--kit", "prod/recovery-kit", *KIT)
    strongroom("backup", "create", "--dir", "rebuilt")
    strongroom("backup", "fetch", "--dir", "prod", "--out", "before.backup")

with case("rotation_needs_all_servers_and_overwrites_nothing"):
    refused("exists", *ROTATE[:-4], "--out", "old/recovery-kit", *ROTATE[-2:])
    servers[2].stop()
    refused("needs all servers", *ROTATE)
    assert not os.path.exists("kit2")
    servers[2].start()
    assert_healthy("prod", servers)

with case("killed_rotation_is_repeated_and_serves_both_sets_of_files"):
    before = status("prod")
    kill_until_done(ROTATE, lambda: use_hsm("old", FOUNDER))
    after = status("prod")
    assert all(after[it] == before[it] + 1 for it in ["generation", "secrets-epoch"]) and problems("prod", "kit-rotation-pending")
    servers[2].lose()
    servers[2] = Server("--backup-to", "backups", address=servers[2].address)
    assert len(reported("replace", servers[2], "--dir", "prod", "--kit", "kit2", *OWNER, "--yes")["hsms"]) == 3
    use_hsm("old", FOUNDER)
    use_hsm("prod")
    for kms_ca, kmip_ca in [("old/kms-ca.crt", "app/ca.crt"), ("prod/kms-ca.crt", "prod/kmip-ca.crt")]:
        use_kms(kms_ca)
        use_kmip(kmip_ca)
    shutil.copy("prod/kmip-ca.crt", "both.crt")

with case("finish_ends_the_old_trust"):
    refused("--yes", *FINISH)
    shutil.copy("kit2", "same-kit")
    refused("did not make it from", *ROTATE, "--kit", "same-kit")
    kill_until_done([*FINISH, "--yes"], lambda: use_hsm("prod"))
    use_hsm("prod", FOUNDER)
    use_kms("prod/kms-ca.crt")
    use_kmip("both.crt")
    use_kmip("prod/kmip-ca.crt")
    assert "issuer" in error_of(use_hsm, "old") and not problems("prod", "kit-rotation-pending")
    assert "VERIFY_FAILED" in error_of(use_kms, "old/kms-ca.crt") and "VERIFY_FAILED" in error_of(use_kmip, "app/ca.crt")
    refused("is finished", *ROTATE)
    renewed = {Path(it["name"]).name: it["renewed"] for it in reported("renew", "--dir", "rebuilt", *NEW_KIT)["certificates"]}
    assert renewed == {status("prod")["cluster-id"]: False, "operator.crt": True, "viewer.crt": True}, renewed
    assert Path("rebuilt/kmip-ca.crt").read_text() == Path("prod/kmip-ca.crt").read_text()
    strongroom("leave", servers.pop(), "--dir", "rebuilt")

with case("revocation_survives_a_restore"):
    for name in ["stays", "leaves"]:
        assert reported("credential", "add", name, "--role", "viewer", "--out", name, "--dir", "prod", *NEW_KIT)["role"] == "viewer"
    strongroom("credential", "revoke", "leaves", "--dir", "prod", *NEW_KIT)
    wait_for_backup("prod")
    restore("backups", "later")
    for name in ["stays", "leaves"]:
        shutil.copy("later/region.json", name)
    assert "stays" in strongroom("credential", "list", "--dir", "stays")
    refused(messages.REVOKED, "credential", "list", "--dir", "leaves")
    strongroom("backup", "create", "--dir", "later")

with case("backup_of_the_former_kit_is_restored_under_the_new_one"):
    restore("before.backup", "earlier")

finish("kit_rotation")
