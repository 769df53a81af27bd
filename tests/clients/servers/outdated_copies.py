"""A copy of the owner's directory that has missed changes of the members reports no false success, and can be updated."""

import shutil

import messages
from harness import attempt, finish, refused, strongroom
from harness.servers import INIT, KIT, OWNER, Server, assert_healthy, status

JOIN = [*OWNER, "--yes"]


def copy(name):
    shutil.copytree("prod", name)
    return ["--dir", name]


def warnings(directory):
    return attempt("status", *directory).stdout


PROD = ["--dir", "prod"]
a, b, c, d = (Server() for _ in range(4))
strongroom("init", a, b, *PROD, *INIT)
of_a_and_b, of_nobody = copy("of-a-and-b"), copy("of-nobody")

# Half of its servers are gone.
strongroom("leave", b, *PROD)
assert f"strongroom leave {b} " in warnings(of_a_and_b)
strongroom("leave", b, *of_a_and_b)
assert_healthy("of-a-and-b", [a])

# It can't know whether a server has left by force.
strongroom("add", b, c, *PROD, *JOIN)
of_three = copy("of-three")
generation = status("prod")["generation"]
strongroom("leave", c, *PROD)
refused("may have kept its key", "leave", c, "--force", *of_three, *KIT)
assert status("prod")["generation"] == generation

# It lacks members, one of which has the name of a server that it has seen leave.
strongroom("add", c, d, *PROD, *JOIN)
strongroom("leave", b, *PROD)
cure = f"strongroom init {a} {c} {d} "
for command in ["leave", c], ["upgrade"], ["add", b, *JOIN], ["renew", *KIT]:
    refused(cure, *command, *of_three)
assert cure in warnings(of_three)
strongroom("init", a, c, d, *of_three, *INIT)
assert_healthy("of-three", [a, c, d])

# None of its servers is left.
strongroom("leave", a, *PROD)
assert "strongroom init SERVER" in warnings(of_nobody)
refused("strongroom init SERVER", "add", d, *of_nobody, *JOIN)
strongroom("init", c, d, *of_nobody, *INIT)
assert_healthy("of-nobody", [c, d])

# All servers are lost. The new one stays empty, for a restore.
for server in c, d:
    server.lose()
assert "strongroom restore" in warnings(PROD)
refused(messages.NO_MAJORITY, "add", a, *PROD, *JOIN)
assert not any(a.dir.glob("hsms/*"))
finish("outdated_copies")
