"""A destination on a read-only mount, as systemd's ProtectSystem makes it."""

import os
import sys

from harness import finish, run, wait_for
from harness.servers import Server

if "--unshared" not in sys.argv:
    os.execvp("unshare", ["unshare", "--mount", sys.executable, *sys.argv, "--unshared"])

os.mkdir("srv")
run("mount", "-t", "tmpfs", "-o", "ro", "tmpfs", "srv")
destination = os.path.abspath("srv/backups")
server = Server("--backup-to", destination)
wait_for("both reports", lambda: server.log.read_text().count(f"`ReadWritePaths={destination}`") == 2)
assert "Read-only file system" in server.log.read_text()
wait_for("both tasks count as failing", lambda: server.metric("strongroom_server_task_failing") == 2)
run("mount", "-o", "remount,rw", "srv")
wait_for("it works", lambda: server.metric("strongroom_server_task_failing") == 0)
finish("read_only")
