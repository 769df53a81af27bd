"""Restores beside the live cluster, with its destination, and a client whose DNS leads to the result."""

import os
import shutil
import signal
from pathlib import Path

from command import Command, Interruption, invoke, kill_with
from harness.servers import STRONGROOM, USER_PIN
from machine import InstalledServer
from report import log, require


def restore_a_copy(cluster, random):
    return rehearsal(cluster, random, "--copy")


def restore_a_successor(cluster, random):
    return rehearsal(cluster, random, "--force")


def rehearsal(cluster, random, option):
    if not cluster.is_calm():
        return None
    return Command(["restore", option, "(beside it)"], runs_alone=True, call=lambda _: rehearse(cluster, random, option))


def rehearse(cluster, random, option):
    def logged(*arguments, interruption=None):
        result = invoke(cluster.complete(list(arguments)), 120, interruption)
        log(f"      {' '.join(map(str, arguments))}: {result}")
        return result

    def client():
        return invoke(["cloudhsm-cli", "key", "list"], 60, env={**cluster.admin_environment(), "CLOUDHSM_ROLE": "crypto-user",
                                                                "CLOUDHSM_PIN": USER_PIN, "XDG_STATE_HOME": os.path.abspath("misled")})

    cluster.machine_count += 1
    machine = InstalledServer(cluster.machine_count, None, STRONGROOM,
                              ["--backup-to", "backups", "--backup-keep", "2", "--backup-every", "1s", "--audit-to", "other-audit"])
    lasting = set(Path("backups").glob("cluster-*/*.backup"))
    shutil.rmtree("beside", ignore_errors=True)
    restore = ["restore", cluster.backup[0], machine, "--kit", f"{cluster.directory}/recovery-kit", "--dir", "beside"]
    require("3", "still runs on" in logged(*restore).output, "`restore` does not refuse while the cluster runs")
    if random.random() < 0.5:
        logged(*restore, option, interruption=Interruption(random.randint(1, 14), random.random() / 5, kill_with(signal.SIGKILL)))
    result = logged(*restore, option)
    if result.code == 0 and cluster.has_names:
        # Only for the client: a server restarts its HSM when its own name changes, which would fail the commands below.
        cluster.name_server.local_override = machine.address
        require("3", (client().code == 0) == (option == "--force"), "a client must follow a successor, and refuse a copy")
        cluster.name_server.local_override = None
    listed = logged("backup", "list", "--dir", cluster.directory).output
    hsm = machine.hsm_directory()
    require("3", not hsm or hsm.name not in listed, "the cluster lists the other's backups")
    machine.kill()
    require("1", all(file.exists() for file in lasting), "a restored cluster has deleted another's backup")
    if option == "--force":
        require("3", logged("renew", "--reclaim", "--dir", cluster.directory).code == 0, "`renew --reclaim` fails")
    require("3", client().code == 0, "the misled client refuses the cluster")
    return result
