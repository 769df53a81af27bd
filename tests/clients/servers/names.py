"""Servers with DNS names that listen on all addresses: one is cloned, and all reboot while DNS is silent. Needs root.

Each server has a network namespace. /etc/hosts has the names; the name server behind it never answers.
"""

import atexit
import json
import os
import socket
import subprocess
import sys
from pathlib import Path

if os.getpid() != 1:
    # All that it starts ends with it.
    os.execvp("unshare", ["unshare", "--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc", sys.executable, __file__])

from harness.servers import ADMIN_PIN, INIT, STRONGROOM, USER_PIN, Server, attempt, cli, make_key, problems, strongroom, wait_for  # noqa: E402
import messages  # noqa: E402


def shell(command, *inside):
    subprocess.run([*inside, "sh", "-ec", command], check=True)


class Machine(Server):
    """A server with the address 10.0.0.NUMBER. With `copy_of`, it has a snapshot of that running server's disk."""

    def __init__(self, number, *options, copy_of=None):
        self.holder = subprocess.Popen(["unshare", "--net", "sh", "-c", "echo; exec sleep infinity"], stdout=subprocess.PIPE)
        atexit.register(self.holder.kill)
        self.holder.stdout.readline()
        self.inside, self.copy_of = ["nsenter", f"--target={self.holder.pid}", "--net"], copy_of
        shell(f"ip link add wire{number} type veth peer name eth0 netns {self.holder.pid}; ip link set wire{number} master switch up")
        shell(f"ip link set lo up; ip link set eth0 up; ip address add 10.0.0.{number}/24 dev eth0", *self.inside)
        super().__init__(*options, address=f"10.0.0.{number}")

    def start(self):
        if self.copy_of and not self.dir.exists():
            frozen = " ".join(map(str, [self.copy_of.process.pid, *self.copy_of.children()]))
            shell(f"kill -STOP {frozen}; cp -a {self.copy_of.dir} {self.dir}; kill -CONT {frozen}")
        with self.log.open("ab") as log:
            self.process = subprocess.Popen([*self.inside, STRONGROOM, "server", "--dir", self.dir, *self.options], stderr=log)
        wait_for("the server listens", lambda: self.get("/live")[0] == 200)

    def lists_keys(self):
        config = json.loads(Path("prod/client.json").read_text())
        config["clusters"][0]["cluster"]["servers"] = [{"hostname": self.address, "port": 2223, "enable": True}]
        Path("one.json").write_text(json.dumps(config))
        login = {"STRONGROOM_CONFIG": os.path.abspath("one.json"), "CLOUDHSM_ROLE": "crypto-user", "CLOUDHSM_PIN": USER_PIN}
        return attempt("cloudhsm-cli", "key", "list", env=login).stdout


Path("hosts").write_text("".join(f"10.0.0.{number} hsm{number}.example\n" for number in [1, 2, 3]))
Path("resolv.conf").write_text("nameserver 10.0.0.254\noptions timeout:3 attempts:1\n")
Path("nsswitch.conf").write_text("hosts: files dns\n")
shell("""for file in hosts resolv.conf nsswitch.conf; do mount --bind $file /etc/$file; done
         ip link set lo up; ip link add switch type bridge; ip link set switch up; ip address add 10.0.0.254/24 dev switch""")
name_server = socket.socket(type=socket.SOCK_DGRAM)
name_server.bind(("10.0.0.254", 53))

servers = [Machine(number) for number in [1, 2, 3]]
strongroom("init", *(f"hsm{number}.example=10.0.0.{number}" for number in [1, 2, 3]), "--dir", "prod", *INIT, "--kms", "--kmip")
# It does not include the loopback address.
cli("prod", ADMIN_PIN, "cluster", "security-group", "set", "--networks", "10.0.0.0/24")

# The second clone is told its original's address, as one behind NAT is.
for number, options in [(11, []), (12, ["--advertise", "10.0.0.2"])]:
    make_key("prod", "deleted")
    clone = Machine(number, *options, copy_of=servers[1])
    wait_for("the fence", lambda it=clone: messages.FENCED in it.log.read_text())
    cli("prod", USER_PIN, "key", "delete", "--filter", "attr.label=deleted")
    wait_for("status names the clone", lambda it=clone: any(it.address in found for found in problems("prod", "duplicate-hsm")))
    assert "deleted" not in clone.lists_keys()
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
print("names: done")
