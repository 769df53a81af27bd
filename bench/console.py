"""How fast the console answers with 28 running HSMs and 1,000 backups, and how soon it reports a killed HSM.

`cargo xtask bench console` runs this with the path of `strongroom`. One backup is real, and the others are copies of its row.
"""

import json
import os
import signal
import sqlite3
import statistics
import subprocess
import sys
import tempfile
import time
from http.client import HTTPConnection, HTTPResponse
from urllib.parse import urlsplit

HSMS = 28
BACKUPS = 1000
REQUESTS = 20
ADDRESS = "127.253.1.10"


class Browser:
    """A signed-in connection to the console."""

    def __init__(self, link: str) -> None:
        url = urlsplit(link)
        self.connection = HTTPConnection(url.netloc, timeout=30)
        self.connection.request("POST", url.path, url.query, {"Origin": f"http://{url.netloc}"})
        answer = self.connection.getresponse()
        answer.read()
        self.cookie = answer.headers["Set-Cookie"].split(";")[0]

    def get(self, path: str, accept: str = "text/html") -> HTTPResponse:
        self.connection.request("GET", path, headers={"Cookie": self.cookie, "Accept": accept})
        answer = self.connection.getresponse()
        assert answer.status == 200, (path, answer.status)
        return answer

    def milliseconds(self, path: str) -> float:
        began = time.perf_counter()
        self.get(path).read()
        return (time.perf_counter() - began) * 1000


def strongroom(folder: str, *arguments: str) -> str:
    return subprocess.check_output([sys.argv[1], *arguments, "--dir", folder], text=True).strip()


def add_backups(folder: str, original: str) -> None:
    with sqlite3.connect(f"{folder}/control/control.db", timeout=30) as state:
        _, *row = state.execute("SELECT * FROM backups WHERE backup_id = ?", [original]).fetchone()
        [count] = state.execute("SELECT count(*) FROM backups").fetchone()
        letters = str.maketrans("0123456789", "abcdefghij")
        copies = [(f"backup-{number:011}".translate(letters), *row) for number in range(count, BACKUPS)]
        state.executemany(f"INSERT INTO backups VALUES (?{', ?' * len(row)})", copies)


def seconds_until_down(browser: Browser, path: str, process: int) -> float:
    updates = (line for line in browser.get(path, "text/event-stream") if line.startswith(b"data:"))
    assert b">Down<" not in next(updates)
    os.kill(process, signal.SIGKILL)
    killed = time.perf_counter()
    while b">Down<" not in next(updates):
        assert time.perf_counter() - killed < 30, "the page does not show the killed HSM"
    return time.perf_counter() - killed


def measure(folder: str) -> None:
    strongroom(folder, "up", "--hsms", str(HSMS), "--address", ADDRESS)
    backup = strongroom(folder, "backup", "create")
    add_backups(folder, backup)
    strongroom(folder, "audit", "export", "--out", f"{folder}/shared-audit")
    status = json.loads(strongroom(folder, "status", "--json"))
    cluster, hsm = f"/clusters/{status['cluster-id']}", status["hsms"][0]
    link, began = strongroom(folder, "console"), time.perf_counter()
    browser = Browser(link)
    print(f"signing in, which connects to every HSM, takes {(time.perf_counter() - began) * 1000:.0f} ms")
    print(f"{f'ms, with {HSMS} HSMs and {BACKUPS} backups':52}   first  median slowest")
    for path in [cluster, f"{cluster}/hsms/{hsm['hsm-id']}", f"{cluster}/setup", "/clusters", "/clusters/new",
                 "/events?show=all", "/audit", "/backups", f"/backups/{backup}", "/approvals"]:
        times = [browser.milliseconds(path) for _ in range(REQUESTS)]
        print(f"{path:52}{times[0]:8.1f}{statistics.median(times):8.1f}{max(times):8.1f}")
    print(f"a killed HSM is reported after {seconds_until_down(browser, cluster, hsm['process-id']):.2f} s")


if __name__ == "__main__":
    with tempfile.TemporaryDirectory(prefix="strongroom-bench-") as scratch:
        try:
            measure(scratch)
        finally:
            strongroom(scratch, "down")
