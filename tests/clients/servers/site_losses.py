"""While a program makes keys, all servers lose their power at a random moment, and are restored from the destination.

With $WEED, the destination is a bucket of that SeaweedFS program. The times are printed, not judged.
"""

import multiprocessing
import os
import random
import signal
import statistics
import time
from concurrent.futures import ProcessPoolExecutor, ThreadPoolExecutor
from pathlib import Path

import PyKCS11
from harness import IS_FULL, finish, strongroom, wait_for
from harness.servers import INIT, MODULE, OWNER, USER_PIN, Server, pkcs11_session, wait_for_backup
from s3 import AWS, start_seaweedfs

ROUNDS, KEYS = (20, 10_000) if IS_FULL else (2, 80)


def make_key(session, label):
    session.generateKey([(PyKCS11.CKA_TOKEN, True), (PyKCS11.CKA_LABEL, label), (PyKCS11.CKA_VALUE_LEN, 32)])


def fill(count):
    session = pkcs11_session(MODULE, USER_PIN)
    session.generateKeyPair([(PyKCS11.CKA_EC_PARAMS, bytes.fromhex("06082a8648ce3d030107"))],
                            [(PyKCS11.CKA_TOKEN, True), (PyKCS11.CKA_SIGN, True), (PyKCS11.CKA_LABEL, "signer")],
                            PyKCS11.MechanismECGENERATEKEYPAIR)
    for _ in range(count):
        make_key(session, "old")


def make_keys(ledger):
    session = pkcs11_session(MODULE, USER_PIN)
    with ledger.open("w", buffering=1) as lines:
        while True:
            make_key(session, label := os.urandom(8).hex())
            print(label, time.monotonic(), file=lines)
            time.sleep(0.1)


def sign_and_find(labels):
    session = pkcs11_session(MODULE, USER_PIN)
    session.sign(session.findObjects([(PyKCS11.CKA_LABEL, "signer")])[0], bytes(32), PyKCS11.Mechanism(PyKCS11.CKM_ECDSA))
    signed = time.monotonic()
    assert len(session.findObjects([(PyKCS11.CKA_LABEL, "old")])) == KEYS
    return signed, [it for it in labels if session.findObjects([(PyKCS11.CKA_LABEL, it)])]


if "WEED" in os.environ:
    start_seaweedfs()
    os.environ.update(AWS)
place = "s3://site/hsm" if "WEED" in os.environ else "disk"
servers = [Server("--backup-to", place) for _ in range(3)]
strongroom("init", *servers, "--dir", "prod", *INIT, "--kms")
# The clients keep this file throughout.
os.environ["STRONGROOM_CONFIG"] = os.path.abspath("prod/client.json")
with ProcessPoolExecutor(8) as pool:
    list(pool.map(fill, [KEYS // 8] * 8))
wait_for_backup("prod")
kept, ages, durations = [], [], []
for number in range(ROUNDS):
    ledger = Path(f"ledger-{number}")
    program = multiprocessing.Process(target=make_keys, args=[ledger], daemon=True)
    program.start()
    wait_for("the first key", lambda it=ledger: it.exists() and it.read_text())
    if number == 0:
        # Some new key must survive.
        os.kill(program.pid, signal.SIGSTOP)
        wait_for_backup("prod")
        os.kill(program.pid, signal.SIGCONT)
    # Chooses the moment of the loss.
    time.sleep(random.uniform(1, 8) if IS_FULL else random.uniform(0, 1))
    with ThreadPoolExecutor() as pool:
        list(pool.map(Server.kill, servers))
    cut = time.monotonic()
    program.kill()
    program.join()
    made = {label: float(at) for label, at in map(str.split, ledger.read_text().splitlines())}
    servers = [Server("--backup-to", place, address=it.address) for it in servers]
    begin = time.monotonic()
    strongroom("restore", place, *servers, "--dir", f"site-{number}", "--kit", "prod/recovery-kit", *OWNER, "--yes")
    with ProcessPoolExecutor(1) as pool:
        signed, found = pool.submit(sign_and_find, [*kept, *made]).result()
    assert len(found) >= len(kept) and found == [*kept, *made][:len(found)], "only the last keys may be lost"
    kept = found
    ages.append(max((cut - at for label, at in made.items() if label not in found), default=0))
    durations.append(signed - begin)
assert kept, "no new key has ever survived"
print(f"{place}, {ROUNDS} losses: the oldest lost key was {max(ages):.1f} s old (median {statistics.median(ages):.1f}); "
      f"from empty servers to a signature took {max(durations):.1f} s at most (median {statistics.median(durations):.1f})")
finish("site_losses")
