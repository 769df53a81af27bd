"""Stand-ins for what surrounds `strongroom server --appliance`: firmware, init, and a bucket."""

import http.server
import os
import shutil
import ssl
import subprocess
import threading
from hashlib import sha256
from pathlib import Path
from urllib.parse import parse_qs, unquote, urlsplit

from harness import run, wait_for
from harness.servers import Server, reported
from servers.swtpm import Tpm

PCRS = "sha256:2,4,9,12,15"


class MeasuredImage:
    def __init__(self, file):
        self.file = Path(file)
        measured = reported("appliance", "measure", self.file)
        self.id, self.pcrs = measured["image"], measured["pcrs"]
        *self.boot, self.cap = (f"{it['pcr']}:sha256={it['sha256']}" for it in measured["events"])


class Image(MeasuredImage):
    """The verifier's sample, with an initramfs of its own."""

    def __init__(self, digit):
        sample = Path(__file__).resolve().parents[3] / "crates/operations/owner/src/verifier/testdata/small.img"
        file = Path(f"image{digit}.img")
        file.write_bytes(sample.read_bytes().replace(b"the initramfs", b"initramfs no%d" % digit))
        super().__init__(file)


class ApplianceTpm(Tpm):
    """The TPM that identifies an appliance's machine: `hash` is what --machine takes."""

    def __init__(self, name):
        super().__init__(name)
        self.run("tpm2_createek -G ecc -c ek -f der -u ek.der; tpm2_flushcontext -t")
        self.hash = sha256(self.read("ek.der")).hexdigest()

    def read(self, name):
        return Path(self.state, name).read_bytes()

    def boot(self, image, key=b"key"):
        """Measures the image, and seals a key as init does. Returns that seal."""
        Path(self.state, "key").write_bytes(key)
        self.run(f"""tpm2_pcrextend {" ".join(image.boot)}; tpm2_pcrread {PCRS} -o pcrs
            tpm2_createpolicy --policy-pcr -l {PCRS} -L policy; tpm2_flushcontext -l
            tpm2_createprimary -C o -G ecc256:aes128cfb -c parent \\
                -a 'fixedtpm|fixedparent|sensitivedataorigin|userwithauth|noda|restricted|decrypt'
            tpm2_readpublic -c parent -n name; tpm2_flushcontext -t
            tpm2_create -C parent -L policy -a 'fixedtpm|fixedparent|noda|adminwithpolicy' -i key -u public -r private
            tpm2_flushcontext -t; tpm2_pcrextend {image.cap}""")
        mask = sum(1 << int(pcr) for pcr in image.pcrs).to_bytes(4, "big")
        parts = [b"\0\x22", self.read("name"), b"\0\x20", self.read("policy"), self.read("public")[-34:], self.read("private")]
        return b"".join([self.read("pcrs"), mask, *parts])


class Appliance(Server):
    """A server with its own /run/appliance, which is `files` here. `states` has the --appliance of each start."""

    def __init__(self, machine, image, address=None, locked=None):
        self.machine, self.image, self.states = machine, image, []
        self.files, self.power = Path(machine.state, "run"), threading.Lock()
        shutil.rmtree(self.files, ignore_errors=True)
        self.files.mkdir()
        shutil.copy("token", self.files)
        (self.files / "seal").write_bytes(machine.boot(image))
        (self.files / "system.log").write_text("[0.1] init has started\n")
        if locked:
            (self.files / "locked").write_text(locked)
        super().__init__("--seal", machine.seal, token="/run/appliance/token", address=address)

    def start(self):
        self.is_on = True
        self.spawn()
        threading.Thread(target=self.init, daemon=True).start()
        wait_for("the appliance listens", lambda: self.get("/live")[0] == 200 or self.process.poll())
        assert self.process.poll() is None, self.log.read_text()

    def spawn(self):
        self.machine.discard_responses()
        state = "locked" if (self.files / "locked").exists() else "claimed" if (self.dir / "claim.json").exists() else "new"
        assert state != "new" or not any(self.dir.glob("hsms/*")), "init would lock this volume"
        if state != "claimed":
            shutil.rmtree(self.dir, ignore_errors=True)
        self.states.append(state)
        mount = f'mount -n -t tmpfs run /run; mkdir /run/appliance; mount -n --bind {self.files} /run/appliance; exec "$@"'
        server = [self.program, "server", "--dir", self.dir, "--listen", str(self), *self.options, "--appliance", state]
        with self.log.open("ab") as log:
            self.process = subprocess.Popen(["unshare", "--mount", "sh", "-ec", mount, "sh", *server], stdin=subprocess.DEVNULL, stderr=log)

    def init(self):
        """Like the real one, it also starts a server again that a signal has ended. One that fails would only fail again."""
        while (code := self.process.wait()) <= 0:
            with self.power:
                if not self.is_on:
                    return
                if code:
                    print(f"signal {-code} has ended the server {self}", flush=True)
                self.spawn()

    def kill(self):
        with self.power:
            self.is_on = False
            super().kill()

    def with_new_disk(self, image, **options):
        self.lose()
        self.machine.cut_power()
        return Appliance(self.machine, image, self.address, **options)


def claim_options(*appliances):
    return ["--appliance", appliances[0].image.file, *(word for it in appliances for word in ["--machine", it.machine.hash])]


class Bucket(http.server.ThreadingHTTPServer):
    """Enough of S3, over TLS under s3.crt. It takes the access key `key_id` alone. moto would cost more than the test."""

    def __init__(self, key_id):
        host = f"{os.environ['NETWORK']}.255"
        run("openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-subj", "/CN=s3",
            "-addext", f"subjectAltName=IP:{host}", "-keyout", "s3.key", "-out", "s3.crt")
        super().__init__((host, 9443), BucketHandler)
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        tls.load_cert_chain("s3.crt", "s3.key")
        self.socket = tls.wrap_socket(self.socket, server_side=True, do_handshake_on_connect=False)
        self.url, self.key_id, self.objects = f"https://{host}:9443", key_id, {}
        self.demands_encryption = False
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def handle_error(self, *_):
        """A server that is killed leaves its requests unfinished."""


class BucketHandler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def answer(self, body):
        url, objects = urlsplit(self.path), self.server.objects
        key, query = unquote(url.path).removeprefix("/site/"), parse_qs(url.query)
        if f"Credential={self.server.key_id}/" not in self.headers["Authorization"]:
            return 403, b"<Error><Code>InvalidAccessKeyId</Code></Error>"
        if "list-type" in query:
            prefix = query.get("prefix", [""])[0]
            found = [(name, data) for name, data in sorted(objects.items()) if name.startswith(prefix) and "/" not in name[len(prefix):]]
            return 200, "".join(f"<Contents><Key>{name}</Key><Size>{len(data)}</Size></Contents>" for name, data in found).encode()
        if self.command in ("GET", "HEAD"):
            return (200, objects[key]) if key in objects else (404, b"<Error><Code>NoSuchKey</Code></Error>")
        if self.command == "PUT" and self.server.demands_encryption and "x-amz-server-side-encryption" not in self.headers:
            return 403, b"<Error><Code>AccessDenied</Code></Error>"
        if self.command == "PUT":
            objects[key] = body
        if self.command == "DELETE" and not query:
            objects.pop(key, None)
        return 200, b"<UploadId>1</UploadId>"

    def do_GET(self):
        code, body = self.answer(self.rfile.read(int(self.headers.get("Content-Length", 0))))
        self.send_response(code)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(b"" if self.command == "HEAD" else body)

    do_HEAD = do_PUT = do_POST = do_DELETE = do_GET

    def log_message(self, *_):
        pass
