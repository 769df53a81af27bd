"""Interrupted drills, for the scripts that have a cluster with a backup."""

import contextlib
import os
import signal
import subprocess
from pathlib import Path

import messages
from harness import strongroom, wait_for
from harness.servers import KIT, STRONGROOM


def processes_in(directory):
    found = {}
    for file in Path("/proc").glob("[0-9]*/cmdline"):
        with contextlib.suppress(OSError):
            if os.fsencode(directory) in (words := file.read_bytes()):
                found[words.split(b"\0")[1].decode()] = int(file.parent.name)
    return found


def assert_interrupted_drills_leave_nothing(directory):
    runtime = Path("runtime").absolute()
    runtime.mkdir(mode=0o700)
    env = {"XDG_RUNTIME_DIR": str(runtime)}
    for number, kills_cleaner in [(signal.SIGINT, False), (signal.SIGKILL, True)]:
        # A shell's background jobs inherit an ignored SIGINT.
        drill = subprocess.Popen([STRONGROOM, "backup", "drill", "--dir", directory, *KIT], stdout=subprocess.DEVNULL,
                                 env={**os.environ, **env, "LD_PRELOAD": os.environ["KILL_LIBRARY"], "STOP_AT_TEXT": "restored:"},
                                 start_new_session=True, preexec_fn=lambda: signal.signal(signal.SIGINT, signal.SIG_DFL))
        assert os.waitid(os.P_PID, drill.pid, os.WSTOPPED | os.WEXITED | os.WNOWAIT).si_code == os.CLD_STOPPED
        running = processes_in(runtime)
        if kills_cleaner and "drill-cleaner" in running:
            os.kill(running["drill-cleaner"], signal.SIGKILL)
        os.killpg(drill.pid, number)
        drill.send_signal(signal.SIGCONT)
        assert drill.wait() == -number and "hsm" in running
        wait_for("the drill's processes end", lambda: not processes_in(runtime))
        assert any(runtime.rglob("secrets.sealed")) == kills_cleaner and not any(runtime.rglob("seal.key"))
    assert messages.BACKUP_IS_GOOD in strongroom("backup", "drill", "--dir", directory, *KIT, env=env)
    assert not any(runtime.iterdir()) and not processes_in(runtime)
