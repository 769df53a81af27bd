"""The commands for the kit and for credentials. Each leaves the directories usable for the next step."""

import shutil
import time

import messages
from command import Command, invoke, run_command
from harness import strongroom
from harness.servers import KIT
from report import require


def is_possible(cluster):
    return cluster.is_calm() and not cluster.is_mixed


def repeat_if_interrupted(cluster, command, result):
    if result.code is None:
        result = run_command(cluster, command, cluster.directory, 120)
        require("3", result.code == 0, f"the repeated command fails:\n{result.output}")
    return result.code == 0


def rotate_kit(cluster, random):
    def after(result):
        if not repeat_if_interrupted(cluster, command, result):
            return
        # This finishes the rotation, so a further attempt begins another.
        new_kit = arguments[3]
        arguments[3] += "-next"
        for kit in ["recovery-kit", f"{cluster.directory}/recovery-kit"]:
            shutil.copy(new_kit, kit)
        shutil.copy(f"{cluster.directory}/kms-ca.crt", "kms-ca.crt")
        shutil.copy(f"{cluster.directory}/kmip-ca.crt", "db/ca.crt")
        cluster.ledger.stop_application()
        cluster.ledger.start_application(cluster.client_config())
        strongroom("kit", "rotate", "--finish", "--yes", "--dir", cluster.directory, *KIT)
        require("3", invoke(["backup", "create", "--dir", "old-copy"], 60).code != 0, "the old kit's operator.key still works")
        cluster.copy_directory("old-copy")
        begin = time.monotonic()
        strongroom("backup", "create", "--dir", cluster.directory)
        cluster.fetch_backup(begin)

    arguments = ["kit", "rotate", "--out", f"kit-{random.getrandbits(32):x}", "--new-passphrase-file", "passphrase"]
    command = Command(arguments, after=after, runs_alone=True)
    return command if is_possible(cluster) else None


def add_and_revoke_credential(cluster, random):
    def after(result):
        if repeat_if_interrupted(cluster, command, result):
            strongroom("credential", "list", "--dir", name)
            strongroom("credential", "revoke", name, "--dir", cluster.directory, *KIT)
            require("3", messages.REVOKED in invoke(["credential", "list", "--dir", name], 60).output, f"{name} is not revoked")

    name = f"person-{random.getrandbits(32):x}"
    arguments = ["credential", "add", name, "--role", random.choice(["viewer", "operator", "gateways"]), "--out", name]
    command = Command(arguments, after=after, runs_alone=True)
    return command if is_possible(cluster) else None


def reset_admin_password(cluster, random):
    return None if cluster.is_mixed else Command(["unlock", "admin", "--reset-password", "--new-password-file", "admin-password"])
