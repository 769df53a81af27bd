"""The delay and the cost of backups after changes, on one server with the default options. $BENCH makes keys and signs.

It prints a line of JSON for each number of keys in its arguments.
"""

import json
import os
import statistics
import sys
import threading
import time
from pathlib import Path

import PyKCS11
from harness import run, strongroom, wait_for
from harness.servers import INIT, MODULE, USER_PIN, Server, pkcs11_session, status

IDLE_SECONDS, BUSY_SECONDS_MIN = 5, 30


def bench(*arguments):
    return run(os.environ["BENCH"], *arguments, MODULE, USER_PIN)


def of_processes(name):
    return [Path(f"/proc/{pid}/{name}").read_text() for pid in [server.process.pid, *server.children()]]


def cpu_seconds():
    return sum(int(ticks) for stat in of_processes("stat") for ticks in stat.rpartition(")")[2].split()[11:13]) / os.sysconf("SC_CLK_TCK")


def backups():
    return set(Path("disk").glob("changes/*/*.backup"))


def is_backing_up():
    return any(name.isdigit() for name in os.listdir(server.dir / "scratch"))


def make_key():
    session.generateKey([(PyKCS11.CKA_TOKEN, True), (PyKCS11.CKA_VALUE_LEN, 32)])


def measure_idle():
    before, cpu = backups(), cpu_seconds()
    time.sleep(IDLE_SECONDS)
    idle = {"idle_cpu_share": (cpu_seconds() - cpu) / IDLE_SECONDS, "idle_backups": len(backups() - before)}
    make_key()
    before, cpu, begin = backups(), cpu_seconds(), time.monotonic()
    [file] = wait_for("its backup", lambda: backups() - before, seconds=600)
    delay = time.monotonic() - begin
    wait_for("it is read back", lambda: not is_backing_up())
    return {**idle, "single_delay": delay, "bytes": file.stat().st_size,
            "backup_cpu_seconds": cpu_seconds() - cpu - idle["idle_cpu_share"] * (time.monotonic() - begin)}


def measure_busy():
    """From the end of one backup to the end of another. Signing runs in slices; those without a backup are the baseline."""
    known, begin = backups(), time.monotonic()
    starts, ends, active = [begin], [], []

    def is_over():
        return ends and ends[-1] - begin > BUSY_SECONDS_MIN

    def watch():
        was_active = False
        while not is_over():
            is_active, now = is_backing_up(), time.monotonic()
            active.extend([now] * is_active)
            if is_active and not was_active:
                starts.append(now)
            if not is_active and (new := backups() - known):
                known.update(new)
                ends.append(now)
                starts.extend([now] * (len(starts) <= len(ends)))
            was_active = is_active
            time.sleep(0.01)

    def make_keys():
        while not is_over():
            make_key()
            time.sleep(0.1 - (time.monotonic() - begin) % 0.1)

    threads = [threading.Thread(target=it, daemon=True) for it in (watch, make_keys)]
    for thread in threads:
        thread.start()
    slices = []
    while not is_over():
        assert all(it.is_alive() for it in threads) or is_over()
        seen = len(active), len(ends)
        slices.append((json.loads(bench("--measure", "p-256-sign", 8, 300))["operations_per_second"], seen == (len(active), len(ends))))
    for thread in threads:
        thread.join()
    # A key that just misses one backup waits for the end of the next.
    return {"busy_delay": max(end - start for start, end in zip(starts, ends)), "backups_per_second": len(ends) / (ends[-1] - begin),
            "signing_ratio": statistics.mean(rate for rate, _ in slices) / statistics.mean(rate for rate, is_alone in slices if is_alone)}


server = Server("--backup-to", "disk")
strongroom("init", server, "--dir", "prod", *INIT)
os.environ["STRONGROOM_CONFIG"] = os.path.abspath("prod/client.json")
session = pkcs11_session(MODULE, USER_PIN)
for keys in map(int, sys.argv[1:]):
    bench("--objects-fill", keys - status("prod")["hsms"][0]["objects"])
    # The restart fills the budget again, and a manual backup spends none of it.
    server.stop()
    server.start()
    wait_for("it serves", lambda: server.get("/ready")[0] == 200)
    strongroom("backup", "create", "--dir", "prod")
    row = {"keys": keys, **measure_idle(), **measure_busy()}
    row["peak_mib"] = sum(int(text.split("VmHWM:")[1].split()[0]) for text in of_processes("status")) / 1024
    print(json.dumps(row), flush=True)
