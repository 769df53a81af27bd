"""Servers whose syncs are slow are set up, restarted and replaced, and start each HSM only once.

Environment, beside that of harness/servers.py: INTERCEPTOR, the compiled intercept_calls.c; SYNC_MS_FILE, which has the delay.
"""

import os
import shlex
from pathlib import Path

from harness import IS_FULL, finish, strongroom
from harness.servers import INIT, KIT, OWNER, STRONGROOM, Server, assert_healthy, labels, make_key, problems, status

SLOW = Path("slow-strongroom").absolute()
command = [os.environ["INTERCEPTOR"], "sync-delay", os.environ["SYNC_MS_FILE"], STRONGROOM]
SLOW.write_text(f'#!/bin/sh\nexec {shlex.join(command)} "$@"\n')
SLOW.chmod(0o700)

servers = [Server(program=SLOW) for _ in range(3)]
strongroom("init", *servers, "--dir", "prod", *INIT, *["--kms", "--kmip"] * IS_FULL, program=SLOW)
make_key("prod", "kept")
servers[0].stop()
servers[0].start()
assert_healthy("prod", servers)
assert len(problems("prod", "disk-slow")) >= 2, status("prod")["warnings"]
assert all(server.metric("strongroom_hsm_disk_write_seconds") >= 0.1 for server in servers[1:])

if IS_FULL:
    servers.append(Server(program=SLOW))
    strongroom("replace", servers.pop(1), servers[-1], "--dir", "prod", *OWNER, "--yes", program=SLOW)
    strongroom("backup", "drill", "--dir", "prod", *KIT, program=SLOW)
    assert_healthy("prod", servers)

assert labels("prod") == {"kept"}
for server in servers:
    assert "restarting its HSM" not in server.log.read_text(), server.log.read_text()
finish("slow_disks")
