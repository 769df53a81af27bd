"""Servers on loopback addresses, and their owner's commands. Each script works in $WORK_DIR, and stops what it starts."""

import atexit
import contextlib
import itertools
import json
import os
import secrets
import shutil
import signal
import subprocess
import sys
import urllib.error
import urllib.request
from pathlib import Path

import alerts
import PyKCS11

from . import IS_FULL, attempt, run, shell, strongroom, wait_for
from .namespaces import NetworkNamespace

STRONGROOM = os.environ["STRONGROOM"]
MODULE = Path(STRONGROOM).with_name("libstrongroom_pkcs11.so")
ADMIN_PIN, USER_PIN = "admin:admin-password", "crypto_user:user-password"
KIT = ["--passphrase-file", "passphrase"]
OWNER = [*KIT, "--token-file", "token", "--admin-password-file", "admin-password"]
INIT = [*OWNER, "--user-password-file", "user-password"]
HOSTS = itertools.count(1)
STARTED = []
WITHOUT_PROXY = urllib.request.build_opener(urllib.request.ProxyHandler({}))

os.chdir(os.environ["WORK_DIR"])
os.environ["XDG_STATE_HOME"] = os.path.abspath("state")
Path("token").write_text(secrets.token_hex(32) + "\n")
Path("passphrase").write_text("correct horse battery staple\n")
# As Notepad saves them.
Path("admin-password").write_bytes("admin-password\r\n".encode("utf-8-sig"))
Path("user-password").write_bytes("user-password\r\n".encode("utf-16"))


def reported(*arguments, env=None, code=0):
    """The command's JSON, which must be all of its standard output."""
    ran = attempt(*arguments, "--json", env=env)
    assert ran.returncode == code, (arguments, ran.stdout, ran.stderr)
    found = json.loads(ran.stdout)
    assert ("error" in found) == (code != 0), found
    return found


def refused_as(kind, *arguments):
    """The command fails with this kind of refusal."""
    ran = attempt(*arguments, env={"STRONGROOM_LOG": "strongroom::exit=debug"})
    assert ran.returncode != 0 and f'kind="{kind}"' in ran.stderr, (kind, arguments, ran.stdout, ran.stderr)


def killed_at(text, *arguments):
    """The command is killed when it is about to print this."""
    ran = attempt(*arguments, env={"LD_PRELOAD": os.environ["KILL_LIBRARY"], "KILL_AT_TEXT": text})
    assert ran.returncode == -signal.SIGKILL, (text, arguments, ran.stdout, ran.stderr)


def status(directory, *options):
    return json.loads(attempt("status", "--json", "--dir", directory, *options).stdout)


def problems(directory, kind):
    return [it["message"] for it in status(directory)["problems"] if it["kind"] == kind]


def wait_for_backup(directory):
    wait_for("a backup has all changes", lambda: (status(directory)["backups"] or {}).get("has-all-changes"))


def assert_healthy(directory, servers):
    """Exactly these servers are members, all serve, and the cluster's key is signed."""
    def is_healthy():
        found = status(directory)
        roles = {hsm["server"]: hsm["role"] != "none" and hsm.get("condition") for hsm in found["hsms"]}
        return roles == {str(server): "serving" for server in servers} and found
    found = wait_for(f"{directory} is healthy", is_healthy)
    assert found["join-policy"] == "owner" and not any(it["kind"] == "cluster-key-unsigned" for it in found["problems"]), found
    for server in servers:
        wait_for("all know the members", lambda it=server: it.metric("strongroom_hsm_members") == len(servers))


def cli(directory, pin, *arguments):
    role = "admin" if pin.startswith("admin:") else "crypto-user"
    env = {"STRONGROOM_CONFIG": os.path.abspath(f"{directory}/client.json"), "CLOUDHSM_ROLE": role, "CLOUDHSM_PIN": pin}
    return json.loads(strongroom("cloudhsm-cli", *arguments, env=env))["data"]


def make_key(directory, label):
    cli(directory, USER_PIN, "key", "generate-symmetric", "aes", "--label", label, "--key-length-bytes", "32")


def labels(directory, pin=USER_PIN):
    return {key["attributes"]["label"] for key in cli(directory, pin, "key", "list", "--max-items", "100")["matched_keys"]}


def assert_restarts_and_restores(directory, servers, destination, env=None):
    """In the long form: every key is there after all servers were down at once, and in a copy from the newest backup."""
    if not IS_FULL:
        return
    keys, copy = labels(directory), f"copy-{secrets.token_hex(4)}"
    wait_for_backup(directory)
    spare = Server()
    strongroom("restore", destination, spare, "--copy", "--dir", copy, "--kit", f"{directory}/recovery-kit", *OWNER, "--yes", env=env)
    assert labels(copy) == keys
    spare.lose()
    # Last, because a start makes a new backup.
    for server in servers:
        server.stop()
    for server in servers:
        server.start()
    assert_healthy(directory, servers)
    assert keys and labels(directory) == keys


def pkcs11_session(module, pin):
    library = PyKCS11.PyKCS11Lib()
    library.load(str(module))
    session = library.openSession(library.getSlotList(tokenPresent=True)[0], PyKCS11.CKF_RW_SESSION)
    session.login(pin)
    return session


class Server:
    """`strongroom server` on an address of its own. `str` gives the name that commands take."""

    def __init__(self, *options, token="token", address=None, port=2226, env=None, program=None, directory=None):
        self.address, self.port = address or self.free_address(), port
        self.dir = Path(directory or f"server-{secrets.token_hex(4)}")
        self.log = Path(f"{self.dir}.log")
        self.options = [*options, *(["--token-file", token] if token else [])]
        self.env, self.program = env or {}, program or os.environ["STRONGROOM"]
        self.process = None
        STARTED.append(self)
        self.start()

    def __str__(self):
        return self.address if self.port == 2226 else f"{self.address}:{self.port}"

    @staticmethod
    def free_address():
        return f"{os.environ['NETWORK']}.{next(HOSTS) % 254 + 1}"

    def command(self):
        return [self.program, "server", "--dir", self.dir, "--listen", str(self), *self.options]

    def is_live(self):
        return self.get("/live")[0] == 200

    def start(self):
        with self.log.open("ab") as log:
            self.process = subprocess.Popen(self.command(), stdin=subprocess.DEVNULL, stderr=log, env={**os.environ, **self.env})
        wait_for(f"{self} listens", lambda: self.is_live() or self.process.poll() is not None)
        assert self.process.poll() is None, self.log.read_text()

    def stop(self):
        self.process.terminate()
        assert self.process.wait() == 0, self.log.read_text()

    def children(self):
        try:
            tasks = Path(f"/proc/{self.process.pid}/task").glob("*/children")
            return [int(child) for task in tasks for child in task.read_text().split()]
        except (FileNotFoundError, ProcessLookupError):
            # A thread has just ended, and passed its children to another.
            return self.children()

    def child(self, command):
        """The id of the process that runs `strongroom COMMAND` for it, or None."""
        found = []
        for child in self.children():
            # A check of the seal may have ended by now.
            with contextlib.suppress(FileNotFoundError, ProcessLookupError):
                if Path(f"/proc/{child}/cmdline").read_text().split("\0")[1:2] == [command]:
                    found.append(child)
        assert len(found) <= 1, found
        return found[0] if found else None

    def kill(self):
        """The machine loses its power."""
        if self.process.poll() is None:
            self.process.send_signal(signal.SIGSTOP)
            os.waitid(os.P_PID, self.process.pid, os.WSTOPPED)
            for child in self.children():
                os.kill(child, signal.SIGKILL)
            self.process.kill()
            self.process.wait()

    def lose(self):
        self.kill()
        shutil.rmtree(self.dir)

    def fingerprint(self):
        return self.log.read_text().rsplit("fingerprint is ", 1)[1].split()[0]

    def get(self, path):
        try:
            with WITHOUT_PROXY.open(f"http://{self.address}:{self.port + 7000}{path}", timeout=30) as response:
                return response.status, response.read().decode()
        except urllib.error.HTTPError as error:
            return error.code, error.read().decode()
        except OSError:
            return None, ""

    def assert_alert(self, name):
        """Prometheus fires this alert of the shipped rules if the server's metrics stay as they are."""
        alerts.assert_fires(name, self.get("/metrics")[1])

    def metric(self, name, **labels):
        samples = [line for line in self.get("/metrics")[1].splitlines() if line.split("{")[0].split()[0] == name]
        samples = [line for line in samples if all(f'{label}="{value}"' in line for label, value in labels.items())]
        return sum(float(sample.split()[-1]) for sample in samples) if samples else None


class Machine(Server):
    """A server on all addresses of a network namespace of its own. Without a `name`, commands know it by its address."""

    def __init__(self, address, *options, name=None, bridge="switch", **more):
        self.name, self.namespace = name or address, NetworkNamespace()
        self.inside = self.namespace.inside
        self.namespace.connect(bridge)
        shell(f"ip address add {address}/24 dev eth0", *self.inside)
        super().__init__(*options, address=address, **more)

    def __str__(self):
        return self.name

    def command(self):
        return [*self.inside, self.program, "server", "--dir", self.dir, *self.options]

    def kill(self):
        self.namespace.kill()
        self.process.wait()
        wait_for(f"{self} has closed its ports", lambda: not self.namespace.is_listening(self.port))

    def copy_disk(self, name):
        """A snapshot of the running machine's disk."""
        copy = self.dir.with_name(name)
        shutil.rmtree(copy, ignore_errors=True)
        self.namespace.freeze()
        run("cp", "-a", self.dir, copy)
        self.namespace.thaw()
        return copy


@atexit.register
def stop_servers():
    for server in STARTED:
        server.kill()
        if hasattr(sys, "last_value"):
            print(f"--- {server}", *server.log.read_text().splitlines()[-12:], sep="\n", file=sys.stderr)
