"""Which idle connections stay open. The check that follows 20 s without a first request is also the hourly one."""

from harness import finish, strongroom
from ttlv import Client, add_client

for name in ["mysql", "leaking", "removed"]:
    add_client(name)
strongroom("kmip", "client", "remove", "removed")
mysql, leaked, removed = Client("mysql"), [Client("leaking") for _ in range(64)], Client("removed")
assert leaked[0].reader.read() == removed.reader.read() == b""
assert mysql.locate() == []
finish("idle")
