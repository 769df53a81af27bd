"""Keys that 0.5.0 has made, rotated and mixed up are linked after the raise, and in a backup from before it.

Environment, beside that of harness/servers.py: RELEASED_PROGRAM, that release's `strongroom`.
"""

import json
import os
import re
from pathlib import Path

import PyKCS11
from cryptography.hazmat.primitives import serialization
from harness import attempt, finish, shell, strongroom, wait_for
from harness.servers import (ADMIN_PIN, INIT, KIT, MODULE, STRONGROOM, USER_PIN, Server, assert_healthy, cli, pkcs11_session, problems,
                             wait_for_backup)

OLD = os.environ["RELEASED_PROGRAM"]
P256 = bytes.fromhex("06082a8648ce3d030107")
BOB = "--username bob --role crypto-user"


def key(line, pin=USER_PIN):
    return cli("prod", pin, "key", *line.split())


def usable_by_bob():
    return key("list --filter attr.label=pay version=all", "bob:user-password")["total_key_count"]


def names():
    """The name of each object's key, by its label and version."""
    rows = json.loads(strongroom("keys", "--dir", "prod", "--json", env={"CLOUDHSM_ROLE": "admin", "CLOUDHSM_PIN": ADMIN_PIN}))["keys"]
    return {(it["label"], it["class"], it["version"]): it["belongs_to"] and it["belongs_to"]["name"] for it in rows}


def restart(server, program):
    server.stop()
    server.program = program
    server.start()
    assert_healthy("prod", servers)


def import_pair(key_file, label):
    private = serialization.load_pem_private_key(Path(key_file).read_bytes(), None)
    point = private.public_key().public_bytes(serialization.Encoding.X962, serialization.PublicFormat.UncompressedPoint)
    both = [(PyKCS11.CKA_KEY_TYPE, PyKCS11.CKK_EC), (PyKCS11.CKA_EC_PARAMS, P256), (PyKCS11.CKA_TOKEN, True), (PyKCS11.CKA_LABEL, label)]
    value = private.private_numbers().private_value.to_bytes(32, "big")
    session.createObject([*both, (PyKCS11.CKA_CLASS, PyKCS11.CKO_PRIVATE_KEY), (PyKCS11.CKA_VALUE, value)])
    session.createObject([*both, (PyKCS11.CKA_CLASS, PyKCS11.CKO_PUBLIC_KEY), (PyKCS11.CKA_EC_POINT, b"\x04\x41" + point)])


def store_certificate(key_file, label):
    shell(f"openssl req -x509 -key {key_file} -subj /CN={label} -outform DER -out certificate.der")
    session.createObject([(PyKCS11.CKA_CLASS, PyKCS11.CKO_CERTIFICATE), (PyKCS11.CKA_CERTIFICATE_TYPE, PyKCS11.CKC_X_509), (PyKCS11.CKA_TOKEN, True),
                          (PyKCS11.CKA_LABEL, label), (PyKCS11.CKA_SUBJECT, b"0\0"), (PyKCS11.CKA_VALUE, Path("certificate.der").read_bytes())])


servers = [Server("--backup-to", "backups", program=OLD) for _ in range(3)]
strongroom("init", *servers, "--dir", "prod", *INIT, program=OLD)
os.environ.update(STRONGROOM_CONFIG=os.path.abspath("prod/client.json"), CLOUDHSM_ROLE="crypto-user", CLOUDHSM_PIN=USER_PIN)
cli("prod", ADMIN_PIN, "user", "create", *BOB.split(), "--password", "user-password")
session = pkcs11_session(MODULE, USER_PIN)

key("generate-symmetric aes --label pay --key-length-bytes 32 --share-crypto-users bob")
key("rotate --filter attr.label=pay")
key(f"unshare --filter attr.label=pay {BOB}")
assert usable_by_bob() == 1
for name in ["twice", "signer"]:
    shell(f"openssl genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-256 -out {name}.pem; openssl pkey -in {name}.pem -pubout -out {name}.pub")
for label, file in [("mail", "twice.pem"), ("web", "twice.pem"), ("signer", "signer.pem")]:
    import_pair(file, label)
key("import pem --path twice.pub --key-type-class ec-public --label unclear")
store_certificate("signer.pem", "signer-certificate")
# 0.5.0 rotates the first public key that it finds, which is mail's.
key("rotate --filter attr.label=web attr.class=private-key")
wait_for_backup("prod")
strongroom("backup", "fetch", "--dir", "prod", "--out", "old.backup")

# Both versions apply each other's changes, and must reach the same state.
restart(servers[0], STRONGROOM)
restart(servers[1], STRONGROOM)
for number in range(3):
    key(f"generate-asymmetric-pair ec --curve prime256v1 --public-label tls{number}-public --private-label tls{number}")
    key(f"rotate --filter attr.label=tls{number}")
    key(f"set-policy --filter attr.label=tls{number} --not-after 2099-01-01")
restart(servers[2], STRONGROOM)
assert "upgrade --raise" in attempt("cloudhsm-cli", "key", "delete", "--filter", "attr.label=pay", "--all-versions").stdout

strongroom("upgrade", "--raise", "--dir", "prod")
servers[0].kill()
wait_for("the older objects are linked", lambda: problems("prod", "key-ambiguous"))
servers[0].start()
assert_healthy("prod", servers)
found = names()
assert found["unclear", "public", 1] is None and found["mail", "public", 1] == "mail" and found["mail", "public", 2] == "web", found
assert all(found[f"tls{number}-public", "public", version] == f"tls{number}" for number in range(3) for version in (1, 2)), found
[mail] = key("list --filter attr.label=mail attr.class=private-key")["matched_keys"]
assert mail["key-reference"] in problems("prod", "public-key-outdated")[0]
key(f"unshare --filter attr.label=pay {BOB}")
assert usable_by_bob() == 0

key("delete --filter attr.label=signer attr.class=private-key --all-versions")
assert len(key("purge --filter attr.label=signer", ADMIN_PIN)["keys"]) == 3
rescued = strongroom("backup", "rescue", "old.backup", "--dir", "prod", *KIT, "--admin-password-file", "admin-password", "--yes",
                     "--label", "signer-certificate")
assert not re.search("mail|web|unclear", rescued), rescued
assert len(key("transfer --filter attr.label=signer attr.class=private-key --username bob")["key-references"]) == 3
finish("whole_keys_upgrade")
