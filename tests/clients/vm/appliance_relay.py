"""Something between the owner and an unclaimed appliance, which passes the appliance's quotes on."""

import hashlib
import hmac
import json
import socket
import socketserver
import ssl
import threading
from contextlib import suppress
from pathlib import Path

from appliance_guest import SERVER_PORT
from cryptography.hazmat.primitives.hashes import SHA256, SHA384
from cryptography.hazmat.primitives.kdf.hkdf import HKDFExpand
from harness import run

EXPORTER_LABEL = b"EXPORTER-strongroom server claim 1"


def exported(key_log):
    """The exporter value of the log's last connection (RFC 8446, section 7.5). Python has no call for it."""
    value = bytes.fromhex([line for line in Path(key_log).read_text().splitlines() if line.startswith("EXPORTER_SECRET")][-1].split()[2])
    algorithm = SHA256() if len(value) == 32 else SHA384()
    context = hashlib.new(algorithm.name).digest()
    for label, length in [(b"tls13 " + EXPORTER_LABEL, len(value)), (b"tls13 exporter", 32)]:
        value = HKDFExpand(algorithm, length, bytes([0, length, len(label)]) + label + bytes([len(context)]) + context).derive(value)
    return value


class QuoteRelay(socketserver.ThreadingTCPServer):
    """Listens on `address`. With the `token`, which the appliance's disk shows, it ends TLS and could read a claim.

    Without one, it only forwards bytes. `requests` has the name of each request that it could read.
    """

    daemon_threads = True

    def __init__(self, address, appliance, token=None):
        super().__init__((address, SERVER_PORT), None)
        self.address, self.appliance, self.token, self.requests = address, appliance, token, []
        run("openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes",
            "-subj", "/CN=Strongroom unclaimed appliance", "-keyout", "relay.key", "-out", "relay.crt")
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def finish_request(self, owner, _):
        with socket.create_connection((self.appliance, SERVER_PORT)) as appliance, suppress(OSError):
            if self.token:
                self._read_along(owner, appliance)
            else:
                threading.Thread(target=forward, args=(appliance, owner), daemon=True).start()
                forward(owner, appliance)

    def _read_along(self, owner, appliance):
        owner, owner_binding = end_tls(owner, ssl.PROTOCOL_TLS_SERVER)
        appliance, appliance_binding = end_tls(appliance, ssl.PROTOCOL_TLS_CLIENT)
        send(owner, appliance.readline())
        if not owner.read(32):
            return
        send(appliance, hmac.digest(self.token, b"owner" + appliance_binding, "sha256"))
        assert len(appliance.read(32)) == 32, "the appliance has refused the relay's proof"
        send(owner, hmac.digest(self.token, b"server" + owner_binding, "sha256"))
        for line in owner:
            request = json.loads(line)
            self.requests += [request] if isinstance(request, str) else list(request)
            send(appliance, line)
            send(owner, appliance.readline())


def end_tls(connection, side):
    """Returns the stream, and its exporter value."""
    tls, key_log = ssl.SSLContext(side), f"relay-{threading.get_native_id()}.keys"
    tls.check_hostname, tls.verify_mode, tls.keylog_filename = False, ssl.CERT_NONE, key_log
    tls.load_cert_chain("relay.crt", "relay.key")
    connection = tls.wrap_socket(connection, server_side=side == ssl.PROTOCOL_TLS_SERVER)
    return connection.makefile("rwb"), exported(key_log)


def send(stream, message):
    stream.write(message)
    stream.flush()


def forward(source, target):
    with suppress(OSError):
        while received := source.recv(1 << 16):
            target.sendall(received)
        target.shutdown(socket.SHUT_WR)
