"""A copy of a sealed server's directory has no secret, and starts under no other seal. `vm/stolen_disk.py` does that to a whole disk."""

import base64
import os
import secrets
import shutil
from pathlib import Path

import PyKCS11
from harness import finish, strongroom, wait_for
from harness.servers import INIT, MODULE, USER_PIN, Server, assert_healthy, labels, pkcs11_session, problems, status, wait_for_backup


def write_seal():
    """The seal's program notes the keys that it is given, so that the test can search for them."""
    Path("seal").write_text(f"""#!/bin/sh
cd {os.getcwd()}
cipher() {{ openssl enc -aes-256-cbc -pbkdf2 -pass file:seal-passphrase "$@"; }}
case $1 in
    wrap) {{ cat; echo; }} | tee -a seal-keys | tr -d '\\n' | cipher ;;
    unwrap) cipher -d ;;
esac
""")
    os.chmod("seal", 0o700)


def files_with(secret):
    forms = [secret, secret.hex().encode(), base64.b64encode(secret)]
    files = [it for it in Path("stolen").rglob("*") if it.is_file()]
    return [it for it in files if any(form in it.read_bytes() for form in forms)]


write_seal()
Path("seal-passphrase").write_text(passphrase := secrets.token_hex())
server = Server("--seal", f"command:{os.path.abspath('seal')}")
strongroom("init", server, "--dir", "prod", *INIT)
assert [it["disk-protection"] for it in status("prod")["hsms"]] == ["command"]
os.environ["STRONGROOM_CONFIG"] = os.path.abspath("prod/client.json")
session, key = pkcs11_session(MODULE, USER_PIN), secrets.token_bytes(32)
session.createObject([(PyKCS11.CKA_CLASS, PyKCS11.CKO_SECRET_KEY), (PyKCS11.CKA_KEY_TYPE, PyKCS11.CKK_AES), (PyKCS11.CKA_TOKEN, True),
                      (PyKCS11.CKA_LABEL, "payroll"), (PyKCS11.CKA_VALUE, key)])
session.logout()
wait_for_backup("prod")
server.kill()

shutil.copytree(server.dir, "stolen", ignore=lambda folder, names: [it for it in names if Path(folder, it).is_socket()])
assert files_with(b"SQLite format 3"), "the search reads the store"
seal_keys = [base64.b64decode(it) for it in Path("seal-keys").read_text().split()]
assert seal_keys
for secret in [key, *seal_keys, b"admin-password", b"user-password", Path("passphrase").read_bytes().strip()]:
    assert not files_with(secret)

Path("seal-passphrase").write_text(secrets.token_hex())
server.start()
wait_for("the HSM waits for its seal", lambda: any("seal" in it for it in problems("prod", "hsm-down")))
assert server.get("/ready")[0] == 503

Path("seal-passphrase").write_text(passphrase)
assert_healthy("prod", [server])
assert labels("prod") == {"payroll"}
finish("stolen_directory")
