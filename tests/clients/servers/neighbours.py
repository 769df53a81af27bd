"""One user takes all that it can get of each resource. Another goes on without a failed call, and `status` names the first.

Environment, beside that of harness/servers.py: NEIGHBOUR, the program of neighbour.c. With MEASURE_MS, the good user signs for that
long, and each case prints its rate and 99th percentile, alone and beside the other. The long form has three servers.
"""

import json
import os
import resource
import socket
import subprocess
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path

from harness import IS_FULL, attempt, case, finish, poll, run, strongroom, wait_for
from harness.servers import ADMIN_PIN, INIT, MODULE, USER_PIN, Server, cli, problems, status

MEASURE_MS = os.environ.get("MEASURE_MS")
IS_LONG = IS_FULL or bool(MEASURE_MS)
HSMS = 3 if IS_LONG else 1
BAD_PIN, GOOD_THREADS = "bad:test-password", 4
resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)


def environment(pin):
    return {"STRONGROOM_CONFIG": os.path.abspath("prod/client.json"), "STRONGROOM_PKCS11": str(MODULE), "CLOUDHSM_PIN": pin}


def good():
    # In the session of the servers and the bad user: Linux divides processor time among sessions first, whatever the nice values.
    rate, p99 = run(os.environ["NEIGHBOUR"], "good", GOOD_THREADS, MEASURE_MS or 200, env=environment(USER_PIN), start_new_session=False).split()
    return {"rate": int(rate), "p99_us": int(p99)}


def cap(percent):
    cli("prod", ADMIN_PIN, "user", "set-cap", "--username", "bad", "--percent", percent)


def connection_metrics(name):
    return [server.metric(f"strongroom_hsm_limit_{name}", resource="connections") or 0 for server in servers]


def own_errors(log):
    """The program's last lines, without those of its module."""
    return [line for line in log.read_text().splitlines() if "strongroom-pkcs11[" not in line][-20:]


@contextmanager
def neighbour(name, count, pin=BAD_PIN, refusal=None):
    """Runs until it holds all that it gets. Its module must have logged `refusal`."""
    log = Path(f"{name}-{pin[:3]}.log")
    with log.open("w") as errors, subprocess.Popen([os.environ["NEIGHBOUR"], name, str(count)], stdin=subprocess.PIPE, stdout=subprocess.PIPE,
                                                   stderr=errors, env={**os.environ, **environment(pin), "STRONGROOM_LOG": "info"}) as process:
        if name == "connections":
            # One user's share is 1,924. A refusal may never come: on a busy machine, the HSM finds idle ones to close instead.
            assert poll(lambda: max(connection_metrics("used")) >= 1924, seconds=180), ("no HSM is full", own_errors(log))
            os.write(process.stdin.fileno(), b"\n")
        assert process.stdout.readline(), log.read_text()[-2000:]
        assert refusal is None or refusal in log.read_text(), log.read_text()[-2000:]
        yield
        assert process.poll() is None, log.read_text()[-2000:]
    assert process.returncode == 0, own_errors(log)


def assert_named(*words, meanwhile=None):
    def is_named():
        if meanwhile:
            meanwhile()
        return any(all(word in it for word in words) for it in problems("prod", "limit-near"))
    assert poll(is_named, seconds=60 if meanwhile else 10), (words, status("prod")["problems"])


def check(name, holding, *words):
    alone = good() if MEASURE_MS else None
    with holding:
        beside = good()
        # The bad user waits for a processor only while the good one works, and other programs leave it its part.
        assert_named(*words, meanwhile=good if name == "processor" else None)
        # An admin gets in, and can stop the culprit.
        cap(1)
        cap(100)
        assert all("bad" not in server.get("/metrics")[1].replace(server.address, "").split('"') for server in servers)
    if MEASURE_MS:
        print(json.dumps({"resource": name, "alone": alone, "beside": beside}))


@contextmanager
def flood(port, count):
    """Silent connections from another address, renewed before the handshake's timeout closes them."""
    is_over, sockets = threading.Event(), []

    def connect(server):
        return socket.create_connection((server.address, port), source_address=(STRANGER, 0))

    def renew():
        while not is_over.wait(5):
            for index, (server, old) in enumerate(sockets):
                old.close()
                sockets[index] = server, connect(server)

    sockets.extend((server, connect(server)) for server in servers for _ in range(count))
    with ThreadPoolExecutor() as pool:
        renewing = pool.submit(renew)
        try:
            yield
        finally:
            is_over.set()
            renewing.result()
            for _, it in sockets:
                it.close()


@contextmanager
def capped(holding):
    """Without a cap, this limit takes many minutes to reach. The engine's test `shares` has that rule."""
    cap(1)
    with holding:
        yield


def small_disk():
    folder = Path(f"disk-{len(os.listdir())}")
    folder.mkdir()
    run("mount", "-t", "tmpfs", "-o", "size=120m", "tmpfs", folder)
    return folder / "server"


STRANGER = f"{os.environ['NETWORK']}.250"
HAS_SMALL_DISKS = "SMALL_DISKS" in os.environ
servers = [Server("--backup-to", os.path.abspath("backups"), directory=small_disk() if HAS_SMALL_DISKS else None) for _ in range(HSMS)]
strongroom("init", *servers, "--dir", "prod", *INIT, "--kms", "--kmip")
cli("prod", ADMIN_PIN, "user", "create", "--username", "bad", "--role", "crypto-user", "--password", "test-password")

if HAS_SMALL_DISKS:
    with case("disk"):
        check("disk", neighbour("disk", 4, refusal="disk space"), "disk space", "most by bad")
        strongroom("backup", "create", "--dir", "prod")
        assert all(it.stat().st_mode & 0o077 == 0 for it in Path("backups").rglob("*.backup"))
        with neighbour("destroy", 1):
            good()
        wait_for("the room is back", lambda: not problems("prod", "limit-near"), seconds=20)
        with neighbour("disk", 4, refusal="disk space"):
            assert_named("disk space", "most by bad")
        assert not problems("prod", "disk-full")
    finish("neighbours")
    sys.exit()

with case("lone_user_never_waits"):
    good()
    assert not problems("prod", "limit-near")

# Runs before any load: a loaded HSM may get too few programs to reach the cap.
with case("doctor_names_the_cap"), neighbour("idle", 45 * HSMS):
    cap(1)
    refusals = sum(connection_metrics("refusals_total"))
    report = attempt("doctor", env=environment(BAD_PIN))
    cap(100)
    assert "capped bad at 1 %" in report.stdout, report
    wait_for("the refusal is counted", lambda: sum(connection_metrics("refusals_total")) > refusals)

with case("threads_share_the_connections_of_a_capped_user"), capped(neighbour("threads", 1)):
    cap(100)

with case("connections"):
    check("connections", neighbour("connections", 35 * HSMS), "connections", "most by bad (1,")

with case("connections_without_a_login"):
    check("strangers' connections", flood(2223, 2100), "connections", f"most by {STRANGER} without a login")
    with flood(2223, 2100):
        assert "connection rejected" not in attempt("doctor", env=environment(USER_PIN)).stdout

with case("gateway_connections"):
    for name, port in [("KMS", 8552), ("KMIP", 5696)]:
        with flood(port, 4200):
            for server in servers:
                with socket.create_connection((server.address, port)) as other:
                    # Anything but TLS gets an alert, if the gateway serves this connection.
                    other.sendall(b"GET / HTTP/1.1\r\n\r\n")
                    assert other.recv(1) == b"\x15"
            assert_named(f"the {name} gateway", f"most by {STRANGER}")

with case("session_bytes"):
    check("session bytes", neighbour("session-bytes", 9 * HSMS, refusal="limit of 256 MiB"), "memory for session objects", "most by bad")
    wait_for("the leftovers are gone", lambda: not any("session objects" in it for it in problems("prod", "limit-near")), seconds=20)

with case("good_user_holds_more_than_the_capped_one"):
    with neighbour("session-bytes", 5, USER_PIN), capped(neighbour("session-bytes", 1, refusal="capped bad at 1 %")):
        good()
    cap(100)

with case("processor"):
    check("processor", neighbour("processor", 10 * GOOD_THREADS), "processor time", "most for bad")

if IS_LONG:
    with case("session_objects"):
        check("session objects", neighbour("session-objects", 17 * HSMS, refusal="limit of 262,144"), "session objects", "most by bad")

    with case("token_objects"):
        check("token objects", capped(neighbour("token-objects", 8, refusal="limit of 1,000,000")), "token objects", "capped at 1 %")

    with case("logins"):
        check("logins", capped(neighbour("logins", 1, refusal="limit of 65,536")), "open logins", "bad (655, capped")

# Last, because its work outlasts its program.
with case("slow_operations"):
    check("slow operations", neighbour("slow-operations", 4 * HSMS + 2), "slow operations", "most for bad")
finish("neighbours")
