"""Servers of the last release and of today are one cluster, and either version's commands manage it until `upgrade`.

Environment, beside that of harness/servers.py: RELEASED_PROGRAM, that release's `strongroom`.
"""

import os
import shutil

from harness import finish, strongroom
from harness.servers import INIT, KIT, STRONGROOM, Server, assert_healthy, labels, make_key, status

OLD = os.environ["RELEASED_PROGRAM"]
JOIN = ["--dir", "prod", *KIT, "--token-file", "token", "--yes"]
VERSIONS = {program: strongroom("--version", program=program).split()[1] for program in (OLD, STRONGROOM)}
made = set()


def check(servers):
    """The cluster is healthy, each server runs its own program, and it takes a change."""
    assert_healthy("prod", servers)
    versions = {hsm["server"]: hsm["version"] for hsm in status("prod")["hsms"]}
    assert versions == {str(server): VERSIONS[server.program] for server in servers}, versions
    strongroom("status", "--dir", "prod", program=OLD)
    made.add(label := f"key-{len(made)}")
    make_key("prod", label)


def restart(server, program):
    server.stop()
    server.program = program
    server.start()


first, second, third = Server(program=OLD), Server(), Server(program=OLD)
strongroom("init", first, second, third, "--dir", "prod", *INIT, program=OLD)
check([first, second, third])

restart(first, STRONGROOM)
check([first, second, third])

fourth = Server(program=OLD)
strongroom("replace", second, fourth, *JOIN)
check([first, third, fourth])

fifth = Server()
strongroom("replace", third, fifth, *JOIN, program=OLD)
check([first, fourth, fifth])

restart(first, OLD)
check([first, fourth, fifth])

strongroom("backup", "create", "--dir", "prod", program=OLD)
assert labels("prod") == made

# As a package manager does it: the file is replaced under the running servers.
servers, installed = [first, fourth, fifth], os.path.abspath("strongroom")
shutil.copy(OLD, installed)
for server in servers:
    restart(server, installed)
    assert_healthy("prod", servers)
os.replace(shutil.copy(STRONGROOM, "strongroom.new"), installed)
strongroom("upgrade", "--raise", "--dir", "prod")
assert [hsm["version"] for hsm in status("prod")["hsms"]] == [VERSIONS[STRONGROOM]] * 3
assert labels("prod") == made
finish("mixed_versions")
