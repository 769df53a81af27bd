"""Child processes that panic or crash: each command shows that, and the log. panic_at.c causes it."""

import atexit
import contextlib
import os
import signal
import subprocess
from pathlib import Path

from harness import attempt, finish, run, strongroom, wait_for
from harness.servers import INIT, OWNER, STRONGROOM, Server, assert_healthy, status

Path("places").mkdir()
run("cc", "-shared", "-fPIC", "-o", "panic_at.so", Path(__file__).with_name("panic_at.c"), "-ldl")
PRELOAD = {"LD_PRELOAD": os.path.abspath("panic_at.so"), "PANIC_AT": os.path.abspath("places")}
PANIC = "internal error: panic at "
UP = ["up", "--dir", "region", "--hsms", "1", "--address", Server.free_address()]
del os.environ["STRONGROOM_NO_KMS"]
atexit.register(attempt, "down", "--dir", "region")


@contextlib.contextmanager
def fault(*places):
    for place in places:
        Path("places", place).touch()
    yield
    for place in places:
        Path("places", place).unlink()


def assert_fails(arguments, *texts, env=PRELOAD):
    ran = attempt(*arguments, env=env)
    output = ran.stdout + ran.stderr
    assert ran.returncode != 0 and all(text in output for text in texts), (arguments, texts, output)
    return output


def log_of(pattern):
    log, = Path.cwd().glob(pattern)
    return f"its log is {log}"


# A region.
with fault("start-hsm"):
    output = assert_fails(UP, PANIC)
hsm_log = log_of("region/hsms/*/hsm.log")
assert hsm_log in output, output
with fault("kill-hsm"):
    assert_fails(UP, "SIGABRT", "after logging `last words`", hsm_log)
with fault("status"):
    assert "customerCA" not in assert_fails(UP, PANIC, hsm_log)
    assert_fails(["status", "--dir", "region"], PANIC, hsm_log)
with fault("start-control", "start-kms"):
    output = assert_fails(UP, "the region's API failed to start: " + PANIC, "the KMS API failed to start: " + PANIC)
assert log_of("region/control/control.log") in output and log_of("region/kms/kms.log") in output, output
warnings = [warning for warning in status("region")["warnings"] if PANIC in warning]
assert sorted(name for name in ["control.log", "hsm.log", "kms.log"] for warning in warnings if name in warning) == [
    "control.log", "hsm.log", "kms.log"], warnings
with fault("status"):
    strongroom("down", "--dir", "region")

# The seal's helper.
Path("pin").write_text("123456")
with fault("kill-seal-helper"):
    seal = f"pkcs11:token=root;object=seal?module-path={STRONGROOM}&pin-source={os.path.abspath('pin')}"
    assert_fails([*UP, "--seal", seal], "PKCS#11 module crashed", "SIGABRT", "last words")

# A local HSM, which a client would start without our library.
local = {"STRONGROOM_DIR": os.path.abspath("local")}
with fault("start-hsm"):
    output = assert_fails(["hsm", "--local", "--dir", "local"], PANIC)
assert log_of("local/hsm.log") in output, output
with subprocess.Popen([STRONGROOM, "hsm", "--local", "--detached", "--dir", "local"], env={**os.environ, **PRELOAD},
                      stdout=subprocess.PIPE, stderr=Path("local/hsm.log").open("ab")) as hsm:
    try:
        assert hsm.stdout.readline() == b"ready\n"
        with fault("request"):
            assert_fails(["cloudhsm-cli", "user", "list"], PANIC, log_of("local/hsm.log"), env=local)
    finally:
        hsm.terminate()

# Servers.
first, second = Server(env=PRELOAD), Server(env=PRELOAD)
for place in ["start-hsm", "status"]:
    with fault(place):
        assert_fails(["init", first, "--dir", "prod", *INIT], PANIC, log_of(first.log.name), env={})
strongroom("init", first, "--dir", "prod", *INIT)
with fault("start-hsm"):
    assert_fails(["add", second, "--dir", "prod", *OWNER, "--yes"], PANIC, log_of(second.log.name), env={})
strongroom("add", second, "--dir", "prod", *OWNER, "--yes")
assert_healthy("prod", [first, second])
os.kill(second.children()[0], signal.SIGABRT)
wait_for("the crash is shown", lambda: any("SIGABRT" in it and log_of(second.log.name) in it for it in status("prod")["warnings"]))
finish("panics")
