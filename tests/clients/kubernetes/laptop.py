"""The owner's laptop: a network namespace that reaches only the API server and forwarded ports, and can't resolve the pods' names."""

import contextlib
import ctypes
import queue
import socket
import threading
import time
from concurrent.futures import ThreadPoolExecutor

from harness import shell

CLONE_NEWNET = 0x40000000
# Each way, as over the internet.
DELAY_SECONDS = 0.02
# Connections within a pod that were refused or reset. `kubectl port-forward` exits on each.
FORWARD_ERRORS = []


def socket_in(network):
    """A TCP socket of another network namespace. A thread of its own enters that."""
    def make():
        with open(f"/run/netns/{network}") as namespace:
            assert ctypes.CDLL(None).setns(namespace.fileno(), CLONE_NEWNET) == 0
        return socket.socket()
    with ThreadPoolExecutor(1) as thread:
        return thread.submit(make).result()


def in_background(function, *arguments):
    threading.Thread(target=function, args=arguments, daemon=True).start()


class PortForward:
    """Connects the laptop's `address` to the same port on the loopback of `network`, or of the script, as containerd does."""

    def __init__(self, address, port, network=None):
        self.port, self.network = port, network
        self.listener = socket_in("laptop")
        self.listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        self.listener.bind((address, port))
        self.listener.listen()
        in_background(self.accept)

    def close(self):
        self.listener.shutdown(socket.SHUT_RDWR)
        self.listener.close()

    def record(self, error):
        if self.network:
            FORWARD_ERRORS.append(f"port {self.port}: {error}")
            print(FORWARD_ERRORS[-1], flush=True)

    def accept(self):
        with contextlib.suppress(OSError):
            while True:
                in_background(self.serve, self.listener.accept()[0])

    def serve(self, outer):
        with outer, socket_in(self.network) if self.network else socket.socket() as inner:
            try:
                inner.connect(("127.0.0.1", self.port))
            except OSError as error:
                return self.record(error)
            ended = queue.Queue()
            for source, target in [(outer, inner), (inner, outer)]:
                target.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                in_background(self.copy, source, target, inner, ended)
            # No half-close is passed on: the other direction gets one more second.
            results = [ended.get()]
            with contextlib.suppress(queue.Empty):
                results.append(ended.get(timeout=1))
            for error in filter(None, results):
                self.record(error)
            for end in [outer, inner]:
                with contextlib.suppress(OSError):
                    end.shutdown(socket.SHUT_RDWR)

    def copy(self, source, target, inner, ended):
        used = source
        try:
            while data := (used := source).recv(1 << 20):
                time.sleep(DELAY_SECONDS if self.network else 0)
                (used := target).sendall(data)
        except OSError as error:
            return ended.put(used is inner and error)
        ended.put(None)


def start():
    # Packets to the pods' addresses vanish, as they do on the laptop's own network.
    shell("""ip netns add laptop; ip -n laptop link set lo up; ip -n laptop link add out type veth peer nowhere
             ip -n laptop link set out arp off up; ip -n laptop link set nowhere up
             ip -n laptop address add 192.0.2.2/24 dev out; ip -n laptop route add 10.0.0.0/8 dev out
             echo nameserver 127.0.0.1 > /run/resolv.conf; [ ! -e /etc/resolv.conf ] || mount --bind /run/resolv.conf /etc/resolv.conf""")
    PortForward("127.0.0.1", 6443)


def type_in(command):
    print(f"$ {command}", flush=True)
    return shell(command, "nsenter", "--net=/run/netns/laptop")
