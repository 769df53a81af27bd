"""A destination on a read-only mount, as systemd's ProtectSystem makes it."""

import os
import subprocess
import sys

if "--unshared" not in sys.argv:
    os.execvp("unshare", ["unshare", "--mount", sys.executable, *sys.argv, "--unshared"])

from harness.servers import Server, wait_for

os.mkdir("srv")
subprocess.run(["mount", "-t", "tmpfs", "-o", "ro", "tmpfs", "srv"], check=True)
destination = os.path.abspath("srv/backups")
server = Server("--backup-to", destination)
wait_for("both reports", lambda: server.log.read_text().count(f"`ReadWritePaths={destination}`") == 2)
assert "Read-only file system" in server.log.read_text()
wait_for("both tasks count as failing", lambda: server.metric("strongroom_server_task_failing") == 2)
subprocess.run(["mount", "-o", "remount,rw", "srv"], check=True)
wait_for("it works", lambda: server.metric("strongroom_server_task_failing") == 0)
print("read_only: done")
