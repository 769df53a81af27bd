"""Who may claim a server, pose as one, call one, and become the first admin."""

import contextlib
import json
import os
import secrets
import shutil
import socket
import ssl
import threading
from pathlib import Path

import messages
import PyKCS11
from harness import finish, refused, shell, strongroom, wait_for
from harness.servers import INIT, KIT, MODULE, OWNER, USER_PIN, Server, assert_healthy, labels, make_key, pkcs11_session, refused_as, status


def call(server, identity, request):
    """One request on port 2226, with the certificate IDENTITY.crt."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    context.load_cert_chain(f"{identity}.crt", f"{identity}.key")
    with context.wrap_socket(socket.create_connection((server.address, 2226))) as tls, tls.makefile("rw") as lines:
        greeting = json.loads(lines.readline())
        if greeting != "Ready":
            return greeting
        print(json.dumps(request), file=lines, flush=True)
        reply = json.loads(lines.readline())
        return {**reply, **json.loads(lines.readline())} if "Refused" in reply else reply


def receive(tls, count):
    try:
        return tls.recv(count)
    except OSError:
        return b""


def false_server(address, received):
    """Says that it is unclaimed, and sends the owner's own proof back."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain("stranger.crt", "stranger.key")
    listener = socket.create_server((address, 2226))

    def serve():
        with listener:
            # A command first only looks at a server, and hangs up.
            while not received:
                with context.wrap_socket(listener.accept()[0], server_side=True) as tls:
                    tls.sendall(b'"Unclaimed"\n')
                    if proof := receive(tls, 32):
                        tls.sendall(proof)
                        received.append(receive(tls, 4096))

    thread = threading.Thread(target=serve)
    thread.start()
    return thread


shell("openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout stranger.key -out stranger.crt -subj '/CN=Strongroom owner'")
Path("wrong-token").write_text(secrets.token_hex(32))
Path("wrong-passphrase").write_text("not the passphrase")
Path("short").write_text("short")
first, second, third = Server(), Server(), Server(token=None)
own_token = ["--token-file", third.dir / "token"]
assert str(third.dir / "token") in third.log.read_text() and third.get("/ready")[0] == 503

# Bad input changes nothing, here or there.
refused("does not have this token", "init", first, "--dir", "prod", *KIT, "--token-file", "wrong-token")
refused("does not have this token", "init", first, second, third, "--dir", "prod", *INIT)
refused_as("invalid-request", "init", first, first, "--dir", "prod", *INIT)
refused("same server", "init", first, f"alias={first}", "--dir", "prod", *INIT)
refused("another fingerprint", "init", first, "--dir", "prod", *INIT, "--fingerprint", second.fingerprint())
refused(messages.PASSWORD_LENGTH, "init", first, "--dir", "prod", *OWNER, "--user-password-file", "short")
refused("add --user-password-file", "init", first, "--dir", "prod", *OWNER)
received = []
impostor = false_server(f"{os.environ['NETWORK']}.255", received)
refused("does not have this token", "init", f"{os.environ['NETWORK']}.255", "--dir", "prod", *INIT)
impostor.join()
assert received == [b""] and not Path("prod").exists() and first.metric("strongroom_server_claimed") == 0

# Until the owner has set the admin's password, port 2223 completes no handshake.
killed = {"LD_PRELOAD": os.environ["KILL_LIBRARY"], "KILL_AT_TEXT": "client.json written"}
refused("", "init", first, second, third, "--dir", "prod", *INIT, *own_token, env=killed)
assert status("prod")["hsms"][0]["state"] == "INITIALIZED"
try:
    ssl.get_server_certificate((first.address, 2223))
    raise AssertionError("a client could connect before the activation")
except OSError:
    pass
assert "signature is verified" in strongroom("init", first, second, third, "--dir", "prod", *INIT)
assert ssl.get_server_certificate((first.address, 2223)) and not (third.dir / "token").exists()
assert_healthy("prod", [first, second, third])
make_key("prod", "kept")
# A backup's temporary files may vanish meanwhile, which `os.walk` tolerates for directories.
folders = [it for top in ["prod", first.dir, second.dir, third.dir] for it in os.walk(top)]
for file in [*(Path(folder, name) for folder, _, names in folders for name in names), *Path().glob("*.log")]:
    with contextlib.suppress(FileNotFoundError):
        content = file.read_bytes() if file.is_file() else b""
        assert not any(it in content for it in [b"-password", b"correct horse"]), file

# The claim has ended the token, and only the owner's certificates count.
refused("belongs to another owner", "init", first, "--dir", "other", *INIT)
assert "Refused" in call(first, "stranger", "Describe")
assert "Info" in call(first, "prod/viewer", "Describe")
assert call(first, "prod/viewer", "Restart")["code"] == "forbidden"
assert call(first, "prod/operator", {"Erase": {"force": True}})["code"] == "forbidden"
assert call(first, "prod/operator", {"Erase": {"force": False}})["code"] == "prohibited"
assert "no backup" in call(first, "prod/operator", {"FetchBackup": "../../claim.json"})["Refused"]
Path("server.crt").write_text(json.loads((second.dir / "claim.json").read_text())["claim"]["certificate"])
shutil.copy(second.dir / "server.key", "server.key")
assert "Refused" in call(first, "server", "Describe")
shutil.copytree("prod", "viewer", ignore=shutil.ignore_patterns("operator.*", "recovery-kit"))
assert len(status("viewer")["hsms"]) == 3
refused("needs operator.key", "leave", third, "--dir", "viewer")
refused(messages.NEEDS_KIT, "backup", "drill", "--dir", "viewer")
refused("passphrase of the recovery kit is wrong", "renew", "--dir", "prod", "--passphrase-file", "wrong-passphrase")
refused("not for those", "up", "--dir", "prod")

# A thief takes the third server. Its successor has the shared token, so the owner must know its fingerprint.
shutil.copytree("prod", "before")
third.kill()
successor = Server(address=third.address)
refused("strongroom replace", "add", successor, "--dir", "prod", *OWNER)
refused("--fingerprint", "replace", third, "--dir", "prod", *OWNER)
refused("another fingerprint", "replace", third, "--dir", "prod", *OWNER, "--fingerprint", first.fingerprint())
assert status("prod")["generation"] == 1
replace = ["replace", third, "--dir", "prod", *OWNER, "--fingerprint", successor.fingerprint()]
refused("", *replace, env={**killed, "KILL_AT_TEXT": messages.JOINED})
wait_for("an alert can fire", lambda: first.metric("strongroom_hsm_cluster_key_unsigned") == 1)
replaced = strongroom(*replace)
assert messages.CLIENTS_UNCHANGED in replaced and labels("before") == {"kept"}
assert_healthy("prod", [first, second, successor])
assert [hsm["running"] for hsm in status("before")["hsms"]] == [True] * 3, "an older directory follows the members"

# The stolen server answers under its old name, cut off from the others. It still has the cluster's old key.
for server in [first, second, successor]:
    server.kill()
third.start()
wait_for("the stolen HSM runs", lambda: third.metric("strongroom_hsm_up") == 1)
assert "answers there, and not that of" in status("prod")["hsms"][2]["problem"]
for directory in ["prod", "before"]:
    refused("sequence", "doctor", "--dir", directory)
refused_as("no-leader", "status", "--dir", "rebuilt", "--kit", "prod/recovery-kit", *KIT)
third.kill()
for server in [first, second, successor]:
    server.start()
assert_healthy("prod", [first, second, successor])

# The kit alone rebuilds the directory.
strongroom("status", "--dir", "rebuilt", "--kit", "prod/recovery-kit", *KIT)
assert json.loads(Path("rebuilt/client.json").read_text()) == json.loads(Path("prod/client.json").read_text())

# On an existing cluster, each option of `init` is applied or checked.
rebuild = ["init", first, second, "--kit", "prod/recovery-kit", *KIT, "--dir"]
for _ in range(6):
    refused("sets none", *rebuild, "prod", "--admin-password-file", "wrong-passphrase")
refused(messages.CANNOT_BE_CHANGED, *rebuild, "fips", "--mode", "FIPS")
refused_as("unknown-server", *rebuild, "more", Server.free_address())
strongroom(*rebuild, "pinned", "--pin", "--once", "--admin-password-file", "admin-password")
assert json.loads(Path("pinned/client.json").read_text())["cluster_key"]
refused("without --once", *rebuild, "pinned", "--once", "--kms")

# An operator lets a server leave, and it is empty again.
strongroom("leave", successor, "--dir", "rebuilt")
assert successor.metric("strongroom_server_claimed") == 0 and not any((successor.dir / "hsms").iterdir())
assert_healthy("prod", [first, second])

# The majority is lost for good. A program that runs through the recovery makes keys again.
os.environ["STRONGROOM_CONFIG"] = os.path.abspath("prod/client.json")
session = pkcs11_session(MODULE, USER_PIN)
second.lose()
wait_for("it is not ready", lambda: first.get("/ready")[0] == 503)
assert first.get("/live")[0] == 200
assert session.findObjects()
refused("--yes", "recover", "--dir", "prod", *KIT)
for _ in range(2):
    strongroom("recover", "--dir", "prod", *KIT, "--yes")
session.generateKey([(PyKCS11.CKA_TOKEN, True), (PyKCS11.CKA_LABEL, "recovered"), (PyKCS11.CKA_VALUE_LEN, 32)])
session.logout()
del os.environ["STRONGROOM_CONFIG"]
strongroom("add", successor, "--dir", "prod", *OWNER, "--yes")
assert_healthy("prod", [first, successor])
make_key("prod", "after")
assert labels("prod") == {"kept", "recovered", "after"}
finish("guards")
