"""Clients store keys while gateways and HSMs are killed. Arguments: two free addresses for gateways, and the number of rounds."""

import contextlib
import json
import os
import signal
import subprocess
import sys
import threading
import time
from pathlib import Path

from harness import finish, run, strongroom, wait_for
from ttlv import Client, Refused, add_client, name_attribute

ADDRESSES, ROUNDS = sys.argv[1:3], int(sys.argv[3])
acknowledged, is_over = {}, threading.Event()


def store(number):
    client = None
    while not is_over.is_set():
        try:
            client = client or Client("db", at=ADDRESSES[number % 2])
            value = os.urandom(2000 if number % 3 == 0 else 32)
            name = name_attribute(value[:8].hex())
            if number == 1:
                key = client.create(name)
                acknowledged[key] = (name, None)
                value = client.value(key)
            else:
                key = client.register(value, name, secret_type=2 if number % 3 == 0 else None)
            acknowledged[key] = (name, value)
        except (OSError, Refused):
            client = None
            time.sleep(0.05)


def await_progress():
    goal = len(acknowledged) + 30
    wait_for("more keys are acknowledged", lambda: len(acknowledged) >= goal)


def process_of(hsm):
    folder = os.fsencode(Path(os.environ["STRONGROOM_DIR"], "hsms", hsm))
    for process in Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(OSError):
            words = (process / "cmdline").read_bytes().split(b"\0")
            if words[1:2] == [b"hsm"] and any(word.startswith(folder) for word in words):
                return int(process.name)
    raise AssertionError(f"no process serves {folder}")


def start(address):
    return subprocess.Popen(["strongroom", "kmip", "--listen", address], stderr=subprocess.DEVNULL)


add_client("db", "--may-fetch")
gateways = [start(address) for address in ADDRESSES]
threads = [threading.Thread(target=store, args=[number], daemon=True) for number in range(8)]
try:
    for thread in threads:
        thread.start()
    for turn in range(ROUNDS):
        await_progress()
        leader = next(it for it in json.loads(strongroom("status", "--json"))["hsms"] if it["role"] == "leader")
        os.kill(process_of(leader["hsm-id"]), signal.SIGKILL)
        await_progress()
        gateways[turn % 2].kill()
        gateways[turn % 2].wait()
        gateways[turn % 2] = start(ADDRESSES[turn % 2])
        strongroom("up")
    await_progress()
finally:
    is_over.set()
    for gateway in gateways:
        gateway.kill()
        gateway.wait()
for thread in threads:
    thread.join()

db = Client("db")
for key, (name, value) in acknowledged.items():
    assert db.locate(name) == [key] and value in [None, db.value(key)], key
# What was stored but not acknowledged is whole too, and no key is without its object.
lengths = [len(db.value(key)) for key in db.locate()]
assert set(lengths) == {32, 2000}
listed = run("cloudhsm-cli", "key", "list", "--max-items", "1", "--filter", "attr.class=secret-key",
             env={"CLOUDHSM_PIN": os.environ["STRONGROOM_KMIP_PIN"]})
assert json.loads(listed)["data"]["total_key_count"] == lengths.count(32) + 3 * lengths.count(2000)
print(f"{len(acknowledged)} keys acknowledged and none lost; {len(lengths)} stored; {ROUNDS} leaders and {ROUNDS} gateways killed")
finish("kills")
