"""The only name server in a seed's namespaces. It can be silent, or give wrong addresses."""

import socket
import struct
import threading
from pathlib import Path

from harness import run

TYPE_A, NO_SUCH_NAME = 1, 3


class NameServer:
    def __init__(self, address):
        self.addresses, self.wrong_addresses, self.is_silent = {}, {}, False
        # If set, every name has this address for programs on the name server's own machine.
        self.local_override = None
        self.address = address
        self.socket = socket.socket(type=socket.SOCK_DGRAM)
        self.socket.bind((address, 53))
        for name, text in [("resolv.conf", f"nameserver {address}\noptions timeout:1 attempts:1\n"),
                           ("nsswitch.conf", "hosts: files dns\n")]:
            Path(name).write_text(text)
            run("mount", "--bind", name, f"/etc/{name}")
        # The test's own checks always get the true address.
        resolve = socket.getaddrinfo
        socket.getaddrinfo = lambda host, *rest, **options: resolve(self.addresses.get(host, host), *rest, **options)
        threading.Thread(target=self.serve, daemon=True).start()

    def serve(self):
        while True:
            query, sender = self.socket.recvfrom(512)
            if not self.is_silent:
                self.socket.sendto(self.answer(query, sender[0]), sender)

    def answer(self, query, sender):
        labels, at = [], 12
        while length := query[at]:
            labels.append(query[at + 1:at + 1 + length].decode())
            at += 1 + length
        name, (record_type,) = ".".join(labels), struct.unpack_from(">H", query, at + 1)
        address = self.wrong_addresses.get(name) or self.addresses.get(name)
        if address and sender == self.address:
            address = self.local_override or address
        has_record = bool(address) and record_type == TYPE_A
        header = query[:2] + struct.pack(">5H", 0x8580 | (0 if address else NO_SUCH_NAME), 1, has_record, 0, 0)
        record = struct.pack(">3HIH", 0xC00C, TYPE_A, 1, 0, 4) + socket.inet_aton(address) if has_record else b""
        return header + query[12:at + 5] + record
