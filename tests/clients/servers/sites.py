"""Runs the layouts and commands of the sites in docs/manual/operate/servers.md, with 40 ms between the sites. Needs root.

The owner and the application are at a site that survives. The application keeps the client.json that `init` wrote.

Measured with all servers on 2 busy cores of a 2 GHz Xeon. The pause is the longest time between two new keys when a site
without the majority is lost; no call failed.

    layout            pause   recover   add of site a
    three sites       0.8 s
    two and one       0.1 s       7 s            13 s
    three and two     0.4 s      14 s            21 s
    three and three   0.4 s      12 s            19 s
"""

import contextlib
import os
import re
import shlex
import shutil
import subprocess
import sys
import threading
import time
from pathlib import Path

import site_network
from harness import attempt, case, finish, run, strongroom, wait_for
from harness.namespaces import enter_namespaces
from harness.servers import INIT, KIT, MODULE, USER_PIN, Machine, cli, make_key, status
from manual import outputs, pages

PAGE = pages.part("sites")
PRINTED = [it for block in pages.blocks(PAGE) for it in pages.commands(block)]
[SHOWN_STATUS] = [output for _, output in pages.blocks_with_outputs(PAGE) if output]
ADDRESSES = {f"{site}{number}": f"10.0.0.{index}{number}" for index, site in enumerate(site_network.SITES, 1) for number in [1, 2, 3]}
CONFIRMED = [*KIT, "--yes"]


def empty(server):
    """Runs the page's commands for a server, without systemd."""
    for command in (it.removeprefix("sudo ") for it in PRINTED if it.startswith("sudo ")):
        if command.startswith("systemctl"):
            {"stop": server.stop, "start": server.start}[command.split()[1]]()
        else:
            run(*command.replace("/var/lib/strongroom-server", str(server.dir)).split())


def at_site(servers, site):
    return [it for it in servers if it.name.startswith(site)]


class Application:
    """application.py, with the time at which each of its keys was acknowledged."""

    def __enter__(self):
        env = {**os.environ, "STRONGROOM_CONFIG": os.path.abspath("application/client.json"), "STRONGROOM_PKCS11": str(MODULE)}
        command = [sys.executable, Path(__file__).with_name("application.py"), "0", USER_PIN]
        self.process = subprocess.Popen(command, stdout=subprocess.PIPE, text=True, env=env)
        self.made, self.failures = [], []
        threading.Thread(target=self.read, daemon=True).start()
        self.wait_for_keys()
        return self

    def __exit__(self, *_):
        self.process.kill()
        self.process.wait()

    def read(self):
        for line in self.process.stdout:
            if line.startswith("made"):
                self.made.append(time.monotonic())
            else:
                self.failures.append(line)

    def wait_for_keys(self):
        goal = len(self.made) + 10
        wait_for("the application makes keys", lambda: len(self.made) >= goal)

    def assert_no_failure(self, what):
        self.wait_for_keys()
        assert not self.failures, (what, self.failures)
        print(f"  {what}: at most {max(b - a for a, b in zip(self.made, self.made[1:])):.1f} s between two new keys", flush=True)


def run_printed(name, *arguments):
    """Runs the page's command, with these arguments in place of its servers."""
    [command] = [it for it in PRINTED if it.startswith(f"strongroom {name} ")]
    words = [it for it in shlex.split(command, comments=True)[1:] if not it.endswith(".example")]
    return strongroom(*words, *arguments)


@contextlib.contextmanager
def timed(what):
    start = time.monotonic()
    yield
    print(f"  {what}: {time.monotonic() - start:.1f} s", flush=True)


def critical_zones():
    notices = [it["message"] for it in status("prod")["problems"] if (it["kind"], it["severity"]) == ("critical-zone", "notice")]
    return [re.match(r"zone (\S+)", it)[1] for it in notices]


def wait_until_ready(servers, zones):
    """Exactly these servers serve, their votes have settled, and `status` names exactly these zones."""
    def is_ready():
        hsms = status("prod")["hsms"]
        is_settled = {it["server"]: it.get("changing") for it in hsms} == {str(it): False for it in servers}
        return is_settled and critical_zones() == zones and attempt("status", "--ready", "--dir", "prod").returncode == 0
    wait_for(f"all are ready, and the critical zones are {zones}", is_ready)
    output = run_printed("status")
    assert re.findall(r"! zone (\S+) has", output) == zones and "crypto-user-locked" not in output, output
    if len(servers) == 3 and zones == ["a"]:
        outputs.assert_matches(SHOWN_STATUS, output)


def sign():
    cli("application", USER_PIN, "crypto", "sign", "ecdsa", "--key-filter", "attr.label=first", "--hash-function", "sha256", "--data", "AAAA")


def key_count():
    return cli("application", USER_PIN, "key", "list", "--filter", "attr.key-type=aes")["total_key_count"]


def power_off(servers, site):
    site_network.disconnect(site)
    lost = at_site(servers, site)
    for server in lost:
        server.kill()
    return lost


def power_on(lost):
    site_network.connect(lost[0].name[0])
    for server in lost:
        server.start()


def minority_site_fails(servers, site, zones):
    site_network.move_to("b" if site == "a" else "a")
    with Application() as application:
        [leader] = [it["server"] for it in status("prod")["hsms"] if it["role"] == "leader"]
        lost = power_off(servers, site)
        application.assert_no_failure(f"loss of {site}, while {leader} leads")
        power_on(lost)
        wait_until_ready(servers, zones)
        application.assert_no_failure(f"loss and return of {site}")


def minority_site_is_replaced(servers):
    with Application() as application:
        lost = power_off(servers, "b")
        for server in lost:
            server.lose()
        power_on(lost)
        with timed("replace all of b"):
            for server in lost:
                run_printed("replace", server, *CONFIRMED)
        wait_until_ready(servers, ["a"])
        application.assert_no_failure("replacement of b")


def majority_site_fails(servers):
    site_network.move_to("b")
    with Application() as application:
        lost = power_off(servers, "a")
        wait_for("changes fail", lambda: application.failures)
        assert status("prod")["leader"] is None
        sign()
        power_on(lost)
        application.wait_for_keys()
    wait_until_ready(servers, ["a"])


def majority_site_is_given_up(servers):
    before = key_count()
    with Application() as application:
        lost = power_off(servers, "a")
        wait_for("changes fail", lambda: application.failures)
        with timed("recover"):
            run_printed("recover", *CONFIRMED)
        with timed("then a new program's first key"):
            make_key("application", "after-recovery")
        application.wait_for_keys()
        application.failures.clear()
        power_on(lost)
        for server in lost:
            wait_for(f"{server} is fenced", lambda it=server: "the cluster was recovered without this HSM" in it.log.read_text())
        application.wait_for_keys()
        for server in lost:
            empty(server)
        with timed("add all of a"):
            run_printed("add", *lost, *CONFIRMED)
        wait_until_ready(servers, ["a"])
        assert not application.failures, application.failures
    # The last key before the loss may not have reached b, so "after-recovery" is not counted here.
    assert key_count() >= before + len(application.made)
    sign()


def two_sites(servers):
    wait_until_ready(servers, ["a"])
    minority_site_fails(servers, "b", ["a"])
    minority_site_is_replaced(servers)
    majority_site_fails(servers)
    majority_site_is_given_up(servers)


def equal_sites(servers):
    wait_until_ready(servers, ["a"])
    rebooted = at_site(servers, "a")[0]
    with Application() as application:
        rebooted.kill()
        wait_for("the spare server votes", lambda: critical_zones() == ["b"])
        with timed("from the server's start until a has the majority again"):
            rebooted.start()
            wait_for("the majority returns", lambda: critical_zones() == ["a"])
        strongroom("upgrade", "--dir", "prod")
        application.assert_no_failure("reboot and upgrade")
    two_sites(servers)
    for server in at_site(servers, "b"):
        server.stop()
        server.options[:2] = ["--zone", "1-b"]
        server.start()
        wait_for("all are ready", lambda: attempt("status", "--ready", "--dir", "prod").returncode == 0)
    wait_until_ready(servers, ["1-b"])


@contextlib.contextmanager
def cluster(names):
    for site in site_network.SITES:
        site_network.connect(site)
    site_network.move_to("a")
    servers = [Machine(ADDRESSES[name], "--zone", name[0], name=f"{name}.example", bridge=f"site-{name[0]}") for name in names.split()]
    try:
        run_printed("init", *servers, *INIT, "--kms")
        shutil.copy("prod/client.json", "application")
        cli("application", USER_PIN, "key", "generate-asymmetric-pair", "ec", "--curve", "secp256r1", "--public-label", "first-public",
            "--private-label", "first", "--private-attributes", "sign=true")
        yield servers
    except AssertionError:
        print(attempt("status", "--dir", "prod").stdout, file=sys.stderr)
        raise
    finally:
        for server in servers:
            server.kill()
            server.namespace.disconnect()
        shutil.rmtree("prod")


enter_namespaces()
Path("application").mkdir()
Path("hosts").write_text("".join(f"{address} {name}.example\n" for name, address in ADDRESSES.items()))
run("mount", "--bind", "hosts", "/etc/hosts")
site_network.create()

with case("one_at_each_of_three"), cluster("a1 b1 c1") as servers:
    wait_until_ready(servers, [])
    for site in site_network.SITES:
        minority_site_fails(servers, site, [])

with case("two_and_one"), cluster("a1 a2 b1") as servers:
    two_sites(servers)

with case("three_and_two"), cluster("a1 a2 a3 b1 b2") as servers:
    two_sites(servers)

# Site b founds the cluster, so it has the leader and the first votes.
with case("three_and_three"), cluster("b1 b2 b3 a1 a2 a3") as servers:
    equal_sites(servers)

finish("sites")
