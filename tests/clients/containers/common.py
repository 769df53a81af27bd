"""What the scripts on the image share. Environment: STRONGROOM, WORK_DIR, and IMAGE for the archive."""

import contextlib
import os
import signal
import stat
import urllib.error
import urllib.request
from pathlib import Path

from harness import run, strongroom, wait_for
from runner import Image, children, isolate

isolate()
os.chdir(os.environ["WORK_DIR"])
os.environ["XDG_STATE_HOME"] = os.path.abspath("state")
TEST_CREDENTIALS = {"STRONGROOM_TEST_CREDENTIALS": "1"}
GROUP = 4000
image = Image("image", archive=os.environ.get("IMAGE"), program=os.environ["STRONGROOM"])


def inside(container, *arguments):
    ran = container.exec("strongroom", *arguments)
    assert ran.returncode == 0, ran
    return ran.stdout


def cli(config, *arguments):
    env = {"STRONGROOM_CONFIG": os.path.abspath(config), "CLOUDHSM_ROLE": "crypto-user", "CLOUDHSM_PIN": "crypto_user:test-password"}
    return strongroom("cloudhsm-cli", *arguments, env=env)


def make_key(config, label):
    cli(config, "key", "generate-symmetric", "aes", "--label", label, "--key-length-bytes", "32")


def http_status(url, context=None, **headers):
    try:
        with urllib.request.urlopen(urllib.request.Request(url, headers=headers), timeout=60, context=context) as response:
            return response.status
    except urllib.error.HTTPError as error:
        return error.code


def assert_refused(container, words):
    assert container.wait() != 0 and words in container.log(), (words, container.log())


def assert_stops(container):
    assert container.stop() == 0, container.log()


def assert_closed_to_group(volume):
    files = [path for path in volume.rglob("*") if not path.is_symlink() and path.name != "lost+found"]
    assert files
    for path in files:
        # A running server renames and deletes its temporary files.
        with contextlib.suppress(FileNotFoundError):
            assert not path.stat().st_mode & stat.S_IWGRP, path


def wait_for_handler(container):
    """The kernel drops a signal to a container's first process until that has a handler."""
    def has_handler():
        caught = Path(f"/proc/{container.pid}/status").read_text().split("SigCgt:")[1].split()[0]
        return int(caught, 16) >> (signal.SIGTERM - 1) & 1
    wait_for("SIGTERM has a handler", has_handler, pause=0.0005)


def assert_reaps(container):
    """An orphan, such as an HSM that `docker exec … upgrade` has started, leaves no zombie."""
    [command] = children(container.pid)
    # Without pipes, which the orphan would keep open.
    run("nsenter", "--target", container.pid, "--pid", "sh", "-c", "sleep 1000 &", stdout=None, stderr=None)
    [orphan] = set(children(container.pid)) - {command}
    os.kill(orphan, signal.SIGKILL)
    wait_for("the orphan is collected", lambda: children(container.pid) == [command])
