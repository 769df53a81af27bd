"""A server of 0.3.0 writes an audit record that it can't archive. Today's server archives and prunes it.

Environment, beside that of harness/servers.py: RELEASED_PROGRAM, and HOLD_LIBRARY, the compiled hold_housekeeping.c.
"""

import multiprocessing
import os
import signal
from pathlib import Path

import PyKCS11
from harness import attempt, finish, strongroom, wait_for
from harness.servers import INIT, MODULE, STRONGROOM, USER_PIN, Server, pkcs11_session, problems

PROGRAMS, USES, LOG_BYTES_MAX = 24, 1200, 1_000_000
RELEASED = os.environ["RELEASED_PROGRAM"]


def use_and_stay_connected(done):
    os.environ["STRONGROOM_CONFIG"] = os.path.abspath("prod/client.json")
    session = pkcs11_session(MODULE, USER_PIN)
    key = session.generateKey([(PyKCS11.CKA_VALUE_LEN, 32), (PyKCS11.CKA_ENCRYPT, True)])
    for _ in range(USES):
        session.encrypt(key, bytes(16), PyKCS11.Mechanism(PyKCS11.CKM_AES_ECB))
    done.release()
    signal.pause()


def has_room():
    return (server.metric("strongroom_hsm_audit_log_bytes") or LOG_BYTES_MAX) < LOG_BYTES_MAX


release = Path("release").absolute()
release.touch()
server = Server("--backup-to", "disk", "--audit-every", "1s", program=RELEASED, env={
    "STRONGROOM_AUDIT_BYTES_MAX": str(LOG_BYTES_MAX), "LD_PRELOAD": os.environ["HOLD_LIBRARY"], "RELEASE_FILE": str(release)})
strongroom("init", server, "--dir", "prod", *INIT, program=RELEASED)
server.stop()
release.unlink()
server.start()
wait_for("it serves", lambda: server.get("/ready")[0] == 200)
processes = multiprocessing.get_context("fork")
done = processes.Semaphore(0)
for _ in range(PROGRAMS):
    processes.Process(target=use_and_stay_connected, args=[done], daemon=True).start()
assert all(done.acquire(timeout=120) for _ in range(PROGRAMS))
release.touch()
wait_for("0.3.0 fails to archive", lambda: not has_room() and problems("prod", "audit-archive-failing"))
server.stop()

server.program = STRONGROOM
server.start()
wait_for("the log is pruned", lambda: has_room() and server.get("/ready")[0] == 200)
wait_for("it serves again", lambda: attempt("cloudhsm-cli", "key", "list", env={
    "STRONGROOM_CONFIG": "prod/client.json", "CLOUDHSM_ROLE": "crypto-user", "CLOUDHSM_PIN": USER_PIN}).returncode == 0)
server.stop()
assert f" {PROGRAMS * USES} uses of keys" in strongroom("audit", "verify", "disk/audit", "--dir", "prod")
assert max(len(line) for file in Path("disk/audit").glob("*/*.audit") for line in file.read_bytes().splitlines()) > PROGRAMS * USES * 52
finish("oversized")
