"""The processes in a seed's PID namespace, and its firewalls."""

import contextlib
import os
import subprocess
from pathlib import Path


def shell(script, *inside):
    subprocess.run([*inside, "sh", "-ec", script], check=True)


def processes():
    """Each live process's id, arguments and network namespace."""
    for entry in Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(OSError):
            yield int(entry.name), (entry / "cmdline").read_text().split("\0"), os.readlink(entry / "ns/net")


def services(kind):
    """The id and arguments of each `strongroom KIND` that runs."""
    return {pid: arguments for pid, arguments, _ in processes() if arguments[1:2] == [kind]}


def send(pids, number):
    for pid in pids:
        with contextlib.suppress(ProcessLookupError):
            os.kill(pid, number)


def drop_packets(table, matches, *inside):
    """Drops the incoming packets that fit one of nftables' `matches`. Returns the function that ends this."""
    rules = "".join(f"{match} drop; " for match in matches)
    shell(f"nft 'table ip {table} {{ chain in {{ type filter hook input priority 0; {rules} }}; }}'", *inside)
    return lambda: shell(f"nft delete table ip {table}", *inside)
