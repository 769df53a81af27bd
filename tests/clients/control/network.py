"""Networks of this test's own."""

import ctypes
import os
import subprocess

from harness import run

libc = ctypes.CDLL(None, use_errno=True)


def leave_network():
    """This process, or the one that is about to begin, is in a network of its own from here on."""
    CLONE_NEWNET = 0x40000000
    assert libc.unshare(CLONE_NEWNET) == 0, os.strerror(ctypes.get_errno())


def machine():
    """Returns a process that holds another machine's network, and the prefix that runs a command there."""
    holder = subprocess.Popen(["sleep", "infinity"], preexec_fn=leave_network)
    return holder, ["nsenter", f"--net=/proc/{holder.pid}/ns/net"]


def ip(line, *inside):
    run(*inside, "ip", *line.split())
