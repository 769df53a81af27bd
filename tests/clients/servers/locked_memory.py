"""Servers and their owner under the limits of locked memory and open files that systems give an ordinary user."""

import os
import resource
import sys
from pathlib import Path

from harness import finish, refused, strongroom
from harness.servers import INIT, KIT, OWNER, Server, assert_healthy, labels, make_key

if os.geteuid() == 0 and "--limited" not in sys.argv:
    # No limit binds root's capabilities.
    os.execvp("setpriv", ["setpriv", "--bounding-set=-ipc_lock,-sys_resource", sys.executable, *sys.argv, "--limited"])


def limit(size):
    size = min(size, resource.getrlimit(resource.RLIMIT_MEMLOCK)[1] % (1 << 64))
    resource.setrlimit(resource.RLIMIT_MEMLOCK, (size, size))


def create_credentials(name):
    assert "SecretAccessKey" in strongroom("kms", "access-key", "create", "--user", name, "--rights", "full", "--dir", "prod", *KIT)
    strongroom("kmip", "client", "add", name, "--out", name, "--dir", "prod", *KIT)
    assert list(Path(name).iterdir())


limit(8 << 20)
files_max = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
resource.setrlimit(resource.RLIMIT_NOFILE, (1024, files_max))
first = Server()
strongroom("init", first, "--dir", "prod", *INIT, "--kms", "--kmip")
make_key("prod", "kept")
create_credentials("debian")
# The HSM and both gateways accept thousands of connections.
open_files = [Path(f"/proc/{child}/limits").read_text().split("Max open files")[1].split()[0] for child in first.children()]
assert len(open_files) == 3 and min(map(int, open_files)) >= min(4096, files_max), open_files

# Older systems' limit has room for 16 pages. Each removal gives every HSM more master keys to hold.
limit(64 << 10)
first.stop()
first.start()
servers = [first, Server(), Server()]
strongroom("add", *servers[1:], "--dir", "prod", *OWNER, "--yes")
for _ in range(2):
    servers.append(Server())
    strongroom("replace", servers.pop(1), servers[-1], "--dir", "prod", *OWNER, "--yes")
assert_healthy("prod", servers)
assert [server.metric("strongroom_server_hsm_restarts_total") for server in servers] == [0, 0, 0]
assert labels("prod") == {"kept"}
create_credentials("older")
strongroom("backup", "create", "--dir", "prod")
strongroom("backup", "drill", "--dir", "prod", *KIT)

limit(0)
refused("cannot lock memory for a key: raise the limit with `ulimit -l`", "renew", "--dir", "prod", *KIT)
finish("locked_memory")
