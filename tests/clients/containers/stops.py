"""SIGTERM at many moments of a first and of a later start: the exit code is 0, and the next start works."""

import os
import time
from pathlib import Path

from common import assert_stops, cli, http_status, image, make_key, wait_for_handler
from harness import IS_FULL, finish, strongroom, wait_for
from runner import Container, set_names, volume

MOMENTS = int(os.environ.get("MOMENTS", 12 if IS_FULL else 2))


def moments(seconds):
    """From 0 on, and closer together early, when the steps are short."""
    return [seconds * (step / MOMENTS) ** 3 for step in range(MOMENTS)]


def interrupt(container, seconds):
    wait_for_handler(container)
    time.sleep(seconds)
    assert_stops(container)
    assert "signal" not in container.log() and "killing it" not in container.log(), container.log()


def time_until_healthy(container):
    began = time.monotonic()
    container.wait_until_healthy()
    seconds = time.monotonic() - began
    assert_stops(container)
    return seconds


for count in ["1", "3"] if IS_FULL else ["1"]:
    region = lambda data: Container(image, "--hsms", count, mounts={"/region": data})
    data = volume(f"region-{count}")
    first, later = time_until_healthy(region(data)), time_until_healthy(region(data))
    for seconds in moments(later):
        interrupt(region(data), seconds)
    time_until_healthy(region(data))
    for number, seconds in enumerate(moments(first)):
        data = volume(f"region-{count}-{number}")
        interrupt(region(data), seconds)
        time_until_healthy(region(data))


def server(data):
    set_names({"hsm": "10.88.200.1"})
    return Container(image, "server", mounts={"/var/lib/strongroom-server": data}, address="10.88.200.1")


for number, seconds in enumerate(moments(0.1)):
    data = volume(f"server-{number}")
    interrupt(server(data), seconds)
    time_until_healthy(server(data))

Path("password").write_text("test-password")
running = server(data).wait_until_healthy()
strongroom("init", "hsm", "--dir", "prod", "--token-file", data / "token", "--passphrase-file", "password",
           "--admin-password-file", "password", "--user-password-file", "password")
make_key("prod/client.json", "kept")
assert_stops(running)
for seconds in moments(1.5):
    interrupt(server(data), seconds)
running = server(data).wait_until_healthy()
wait_for("the server is ready", lambda: http_status(f"http://{running.address}:9226/ready") == 200)
assert "kept" in cli("prod/client.json", "key", "list")
assert_stops(running)
finish("stops")
