"""Logins by token on three servers: fetched keys, renewals, failures of HSMs, the gateways' keys, and a restore."""

import base64
import json
import os
import ssl
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import PyKCS11
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import padding, rsa
from harness import attempt, finish, refused, shell, strongroom, wait_for
from harness.servers import ADMIN_PIN, INIT, MODULE, OWNER, Server, assert_healthy, cli, pkcs11_session, problems, status, wait_for_backup

ISSUER, SUBJECT = "https://issuer.example", "system:serviceaccount:shop:signer"
KEYS = {name: rsa.generate_private_key(65537, 2048) for name in ("old", "new")}
PUBLISHED, TOKENS = ["old"], []
MAC = PyKCS11.Mechanism(PyKCS11.CKM_AES_CMAC)


def encode(data):
    return base64.urlsafe_b64encode(data).rstrip(b"=").decode()


def write_token(key, seconds=3600):
    claims = {"iss": ISSUER, "sub": SUBJECT, "aud": [audience], "exp": time.time() + seconds}
    signed = ".".join(encode(json.dumps(it).encode()) for it in ({"alg": "RS256", "kid": key}, claims))
    TOKENS.append(encode(KEYS[key].sign(signed.encode(), padding.PKCS1v15(), hashes.SHA256())))
    Path("jwt.new").write_text(f"{signed}.{TOKENS[-1]}\n")
    os.replace("jwt.new", "jwt")


class KeySetHandler(BaseHTTPRequestHandler):
    def do_GET(self):
        moduli = {it: KEYS[it].public_key().public_numbers().n.to_bytes(256, "big") for it in PUBLISHED}
        keys = [{"kty": "RSA", "kid": it, "n": encode(n), "e": "AQAB"} for it, n in moduli.items()]
        body = json.dumps({"keys": [*keys, {**keys[0], "kid": "wrap", "use": "enc"}]})
        self.send_response(200 if self.path == "/keys" else 403)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body.encode())

    def log_message(self, *_):
        pass


def serve_keys():
    shell("openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout tls.key -out tls.crt -subj /CN=issuer "
          "-addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=CA:FALSE")
    context, server = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER), ThreadingHTTPServer(("127.0.0.1", 0), KeySetHandler)
    context.load_cert_chain("tls.crt", "tls.key")
    server.socket = context.wrap_socket(server.socket, server_side=True)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    return f"https://127.0.0.1:{server.server_port}"


def admin(*arguments, directory="prod"):
    return cli(directory, ADMIN_PIN, "user", *arguments)


def bind():
    admin("binding", "add", "--username", "crypto_user", "--issuer", "platform", "--subject", SUBJECT, "--max-age", "2s")


def by_token(directory="prod"):
    return {"STRONGROOM_CONFIG": os.path.abspath(f"{directory}/client.json"), "STRONGROOM_LOGIN_TOKEN_FILE": os.path.abspath("jwt")}


def assert_one_gateway_key_per_server(directory):
    keys = [it["hsm-id"] for it in admin("binding", "list", directory=directory)["bindings"] if it["username"] == "kms_gateway"]
    assert sorted(keys) == sorted(it["hsm-id"] for it in status(directory)["hsms"]), keys


def new_key(is_token):
    template = [(PyKCS11.CKA_TOKEN, is_token), (PyKCS11.CKA_VALUE_LEN, 32), (PyKCS11.CKA_SIGN, True)]
    return session.generateKey(template)


def signs(key):
    try:
        return bool(session.sign(key, b"message", MAC))
    except PyKCS11.PyKCS11Error as error:
        assert error.value == PyKCS11.CKR_USER_NOT_LOGGED_IN, error
        return False


def sign_beyond_maximum_age():
    end = time.monotonic() + 2.5
    while time.monotonic() < end:
        assert signs(token_key) and signs(session_key)
        time.sleep(0.01)


servers = [Server("--backup-to", "backups") for _ in range(3)]
strongroom("init", *servers, "--dir", "prod", *INIT, "--kms")
assert_one_gateway_key_per_server("prod")

# A fetch that fails is named at once, and in `status`.
url, as_admin = serve_keys(), {**by_token(), "CLOUDHSM_ROLE": "admin", "CLOUDHSM_PIN": ADMIN_PIN}
set_issuer = ["issuer", "set", "--name", "platform", "--issuer", ISSUER, "--jwks-url"]
refused("certificate", "cloudhsm-cli", "user", *set_issuer, f"{url}/keys", env=as_admin)
refused("without a login", "cloudhsm-cli", "user", *set_issuer, f"{url}/private", "--jwks-ca", "tls.crt", env=as_admin)
wait_for("a warning", lambda: problems("prod", "issuer-keys"))
admin(*set_issuer, f"{url}/keys", "--jwks-ca", "tls.crt")
wait_for("no warning", lambda: not problems("prod", "issuer-keys"))
[issuer] = admin("issuer", "list")["issuers"]
assert issuer["skipped-keys"] == ['key "wrap": its use is "enc", not sig'], issuer
audience = issuer["audience"]
write_token("old")
refused("no binding", "cloudhsm-cli", "key", "list", env=by_token())
bind()
admin("disable-password", "--username", "crypto_user")

os.environ.update(by_token())
session = pkcs11_session(MODULE, "anything")
for name in by_token():
    del os.environ[name]
token_key, session_key = new_key(True), new_key(False)

# The first tokens under a new key work on every HSM, and the withdrawn key stops working.
PUBLISHED[:] = ["new"]
write_token("new")
with ThreadPoolExecutor(6) as pool:
    list(pool.map(lambda _: strongroom("cloudhsm-cli", "key", "list", env=by_token()), range(6)))
sign_beyond_maximum_age()
write_token("old")
refused("unknown key", "cloudhsm-cli", "key", "list", env=by_token())

# An expired token suspends the login, and a new one resumes it with its session key.
write_token("new", seconds=-1)
wait_for("the maximum age", lambda: not signs(token_key))
write_token("new")
assert signs(session_key)

# Renewals and logins need no majority.
for server in servers[:2]:
    server.kill()
    sign_beyond_maximum_age()
strongroom("cloudhsm-cli", "key", "list", env=by_token())
for server in servers[:2]:
    server.start()
assert_healthy("prod", servers)

# The login ends with its binding, and the library logs in again when there is a new one.
[binding] = [it["id"] for it in admin("binding", "list")["bindings"] if it["username"] == "crypto_user"]
admin("binding", "remove", "--id", binding)
wait_for("the login has ended", lambda: not signs(token_key))
bind()
assert signs(token_key)

logs = "".join(it.log.read_text() for it in servers)
assert all(it in logs for it in ("no binding", "unknown key", "expired")) and not any(it in logs for it in TOKENS)

# A gateway's key ends with its server's membership. A restore keeps the rest of the trust.
servers[0].lose()
servers[0].start()
strongroom("replace", servers[0], "--dir", "prod", *OWNER, "--yes")
assert_one_gateway_key_per_server("prod")
wait_for_backup("prod")
for server in servers:
    server.lose()
[kit] = Path("prod").glob("*kit*")
strongroom("restore", "backups", Server("--backup-to", "backups"), "--kit", kit, "--dir", "restored", *OWNER, "--yes", "--kms")
assert_one_gateway_key_per_server("restored")
strongroom("cloudhsm-cli", "key", "list", env=by_token("restored"))
assert attempt("status", "--ready", "--dir", "restored").returncode == 0
finish("workload_logins")
