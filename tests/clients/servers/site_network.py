"""Sites with a delay between them, in the caller's network and mount namespaces. Needs root.

Each site is a bridge. Not every kernel has netem, so a child process carries frames between the bridges' TAP devices.
"""

import collections
import fcntl
import os
import select
import struct
import time

from harness import run

SITES = "abc"
ROUND_TRIP_SECONDS = 0.040
TUNSETIFF, IFF_TAP, IFF_NO_PI = 0x400454CA, 0x0002, 0x1000


def ip(*commands):
    run("ip", "-batch", "-", input="\n".join(commands))


def create():
    ip("link add own-port type veth peer name eth0", "address add 10.0.0.254/24 dev eth0", "link set eth0 up")
    taps = [os.open("/dev/net/tun", os.O_RDWR) for _ in SITES]
    for site, tap in zip(SITES, taps):
        fcntl.ioctl(tap, TUNSETIFF, struct.pack("16sH22x", f"uplink-{site}".encode(), IFF_TAP | IFF_NO_PI))
        ip(f"link add site-{site} type bridge", f"link set site-{site} up")
        connect(site)
    if os.fork() == 0:
        relay(taps)


def relay(taps):
    queue = collections.deque()
    while True:
        timeout = max(0, queue[0][0] - time.monotonic()) if queue else None
        for tap in select.select(taps, [], [], timeout)[0]:
            queue.append((time.monotonic() + ROUND_TRIP_SECONDS / 2, tap, os.read(tap, 65536)))
        while queue and queue[0][0] <= time.monotonic():
            _, source, frame = queue.popleft()
            for tap in taps:
                if tap != source:
                    os.write(tap, frame)


def move_to(site):
    """Puts the caller, and the programs that it starts, at this site."""
    ip(f"link set own-port master site-{site} up", "neighbour flush dev eth0")


def connect(site):
    ip(f"link set uplink-{site} master site-{site} up")


def disconnect(site):
    """Packets to and from the site are dropped without an answer."""
    ip(f"link set uplink-{site} nomaster")
