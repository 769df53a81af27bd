"""Servers with DNS names that listen on all addresses: one is cloned, and all reboot while DNS is silent. Needs root.

Each server has a network namespace. /etc/hosts has the names; the name server behind it never answers.
"""

import json
import os
import socket
from pathlib import Path

import messages
from harness import attempt, finish, shell, strongroom, wait_for
from harness.namespaces import SWITCH_ADDRESS, create_switch, enter_namespaces
from harness.servers import ADMIN_PIN, INIT, USER_PIN, Machine, cli, make_key, problems


def list_keys(server):
    config = json.loads(Path("prod/client.json").read_text())
    config["clusters"][0]["cluster"]["servers"] = [{"hostname": server.address, "port": 2223, "enable": True}]
    Path("one.json").write_text(json.dumps(config))
    login = {"STRONGROOM_CONFIG": os.path.abspath("one.json"), "CLOUDHSM_ROLE": "crypto-user", "CLOUDHSM_PIN": USER_PIN}
    return attempt("cloudhsm-cli", "key", "list", env=login).stdout


enter_namespaces()
create_switch()
Path("hosts").write_text("".join(f"10.0.0.{number} hsm{number}.example\n" for number in [1, 2, 3]))
Path("resolv.conf").write_text(f"nameserver {SWITCH_ADDRESS}\noptions timeout:3 attempts:1\n")
Path("nsswitch.conf").write_text("hosts: files dns\n")
shell("for file in hosts resolv.conf nsswitch.conf; do mount --bind $file /etc/$file; done")
name_server = socket.socket(type=socket.SOCK_DGRAM)
name_server.bind((SWITCH_ADDRESS, 53))

servers = [Machine(f"10.0.0.{number}") for number in [1, 2, 3]]
strongroom("init", *(f"hsm{number}.example=10.0.0.{number}" for number in [1, 2, 3]), "--dir", "prod", *INIT, "--kms", "--kmip")
# It does not include the loopback address.
cli("prod", ADMIN_PIN, "cluster", "security-group", "set", "--networks", "10.0.0.0/24")

# The second clone is told its original's address, as one behind NAT is.
for number, options in [(11, []), (12, ["--advertise", "10.0.0.2"])]:
    make_key("prod", "deleted")
    clone = Machine(f"10.0.0.{number}", *options, directory=servers[1].copy_disk(f"clone-{number}"))
    wait_for("the fence", lambda it=clone: messages.FENCED in it.log.read_text())
    cli("prod", USER_PIN, "key", "delete", "--filter", "attr.label=deleted")
    wait_for("status names the clone", lambda it=clone: any(it.address in found for found in problems("prod", "duplicate-hsm")))
    assert "deleted" not in list_keys(clone)
    wait_for("its gateways are stopped", lambda it=clone: len(it.children()) == 1)
    assert clone.get("/ready")[0] == 503
    clone.kill()
    strongroom("status", "--ready", "--dir", "prod")

for server in servers:
    server.kill()
    server.log.write_text("")
Path("hosts").write_text("")
for server in servers:
    server.start()
for server in servers:
    wait_for("the gateways answer", lambda it=server: it.metric("strongroom_gateway_up") == 2)
    assert "gateway does not start" not in server.log.read_text()
wait_for("all is well", lambda: attempt("status", "--ready", "--dir", "prod").returncode == 0)
finish("names")
