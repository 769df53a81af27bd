"""Each kind of key is deleted, and comes back by `undelete`, after a restore, and by `backup rescue`. Keys get a new owner.

What a key has protected before must open afterwards, through the same front and with the same configuration.
"""

import json
import os
import pty
import subprocess
from pathlib import Path

import boto3
import PyKCS11
from approvals import Approvers, ask
from harness import IS_FULL, attempt, case, execute, finish, refused, strongroom, wait_for
from harness.servers import (ADMIN_PIN, INIT, KIT, MODULE, OWNER, STRONGROOM, USER_PIN, Server, cli, labels, make_key, pkcs11_session, reported,
                             wait_for_backup)
from kmip.core import enums
from kmip.pie.client import ProxyKmipClient

BOB_PIN = "bob:user-password"
PLAIN_KEYS = ["pay", "web", "rotated", "seed"]
ALL_LABELS = [*PLAIN_KEYS, "web-public"]
PROD = ["--dir", "prod", "--kit", "kit", *KIT]
ECB = PyKCS11.Mechanism(PyKCS11.CKM_AES_ECB)


def rescue(backup="older.backup"):
    return ["backup", "rescue", backup, *PROD, "--admin-password-file", "admin-password", "--yes"]


def environment(pin):
    return {"CLOUDHSM_ROLE": "admin" if pin.startswith("admin:") else "crypto-user", "CLOUDHSM_PIN": pin}


def run_cli(line, pin=USER_PIN):
    return cli("prod", pin, *line.split())


def fails(words, line, pin=USER_PIN):
    refused(words, "cloudhsm-cli", *line.split(), env=environment(pin))


def shown(label, pin=USER_PIN):
    keys = run_cli(f"key list --verbose --filter attr.label={label} version=all", pin)["matched_keys"]
    return json.loads(json.dumps(keys), object_hook=lambda it: {name: value for name, value in it.items() if name != "transferred"})


def delete(label):
    for key in shown(label):
        run_cli(f"key delete --filter key-reference={key['key-reference']}")


def deleted(pin=USER_PIN):
    return [key["attributes"]["label"] for key in run_cli("key list-deleted --max-items 100", pin)["matched_keys"]]


def interactive(name, role, password):
    session = subprocess.Popen([STRONGROOM, "cloudhsm-cli", "interactive"], text=True, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
    ask(session, f"login --username {name} --role {role} --password {password}")
    return session


def kmip():
    return ProxyKmipClient(servers[0].address, 5696, "db/client.crt", "db/client.key", "db/ca.crt", config_file=os.devnull)


def kmip_value():
    with kmip() as client:
        return client.get(client.locate(attributes=[client.attribute_factory.create_attribute(enums.AttributeType.NAME, "disk")])[0]).value


def destroy_kmip_object():
    with kmip() as client:
        client.destroy(kmip_id)
        assert not client.locate()


def openssl_signs():
    dgst = ["openssl", "dgst", "-sha256"]
    signed = execute(*dgst, "-sign", "web.key", "-out", "signature", "openssl.cnf", env={"OPENSSL_CONF": "openssl.cnf", "CLOUDHSM_PIN": USER_PIN})
    return signed.returncode == 0 and execute(*dgst, "-verify", "web.pub", "-signature", "signature", "openssl.cnf").returncode == 0


def find(label):
    return program.findObjects([(PyKCS11.CKA_LABEL, label)])


def xpub():
    return run_cli("key derive bip32 --filter attr.label=seed --path m/84h/0h/0h --curve secp256k1 --public-label a --private-label b "
                   "--session")["public_key"]["attributes"]["xpub"]


def assert_keys_are_whole():
    assert {label: shown(label) for label in ALL_LABELS} == descriptions
    assert bytes(program.decrypt(pay, pay_ciphertext, ECB)) == b"this is a salary"
    assert bytes(program.decrypt(first_version, old_ciphertext, ECB)) == b"by first version"
    assert openssl_signs() and xpub() == account and kmip_value() == disk_key


def assert_keys_are_gone():
    assert not set(ALL_LABELS) & labels("prod") and not find("pay") and not openssl_signs()
    try:
        program.decrypt(pay, pay_ciphertext, ECB)
    except PyKCS11.PyKCS11Error as error:
        assert error.value in (PyKCS11.CKR_KEY_HANDLE_INVALID, PyKCS11.CKR_OBJECT_HANDLE_INVALID)
    else:
        raise AssertionError("a deleted key decrypts")


def delete_all():
    for label in ALL_LABELS:
        delete(label)
    destroy_kmip_object()
    wait_for("every HSM has deleted them", lambda: len({it.metric("strongroom_hsm_token_objects") for it in servers}) == 1)
    assert_keys_are_gone()


def undelete_all():
    for label in PLAIN_KEYS:
        run_cli(f"key undelete --filter key-reference={descriptions[label][0]['key-reference']}")
    assert json.loads(strongroom("kmip", "undelete", kmip_id, *PROD))["names"] == ["disk"]


def restore(backup):
    global servers, program
    program.logout()
    for server in servers:
        server.lose()
    servers = [Server("--backup-to", "backups", address=it.address) for it in servers]
    os.rename("prod", "lost")
    restored = reported("restore", backup, *servers, "--dir", "prod", "--kit", "kit", *OWNER, "--yes")
    assert restored["restored-from"]["objects"] and restored["restored-from"]["location"].endswith(".backup"), restored
    assert restored["hsms"][0]["zone"] is None, restored
    program = pkcs11_session(MODULE, USER_PIN)


def back_up(name):
    assert reported("backup", "create", "--dir", "prod")["backups"]
    assert reported("backup", "fetch", "--dir", "prod", "--out", name)["bytes"] == Path(name).stat().st_size


servers = [Server("--backup-to", "backups") for _ in range(3 if IS_FULL else 1)]
strongroom("init", *servers, "--dir", "prod", *INIT, "--kit", "kit", "--kms", "--kmip")
os.environ["STRONGROOM_CONFIG"] = os.path.abspath("prod/client.json")
for name in ["bob", "carol"]:
    run_cli(f"user create --username {name} --role crypto-user --password user-password", ADMIN_PIN)
back_up("empty.backup")
for label in ["pay", "rotated"]:
    run_cli(f"key generate-symmetric aes --label {label} --key-length-bytes 32 --attributes encrypt=true decrypt=true extractable=false")
run_cli("key share --filter attr.label=pay --username bob --role crypto-user")
run_cli("key tag --filter attr.label=pay --tags team=hr")
run_cli("key set-policy --filter attr.label=pay --mechanisms CKM_AES_ECB")
run_cli("key generate-asymmetric-pair ec --curve prime256v1 --public-label web-public --private-label web --private-attributes sign=true")
run_cli("key generate-file --encoding reference-pem --path web.key --filter attr.label=web")
run_cli("key generate-file --encoding pem --path web.pub --filter attr.label=web-public")
run_cli("key generate-symmetric generic-secret --label seed --key-length-bytes 32 --attributes derive=true extractable=false")
Path("openssl.cnf").write_text("openssl_conf = init\n[init]\nproviders = all\n[all]\ndefault = default_provider\nstrongroom = ours\n"
                               f"[default_provider]\nactivate = 1\n[ours]\nactivate = 1\nmodule = {MODULE.with_name('libstrongroom_ossl.so')}\n")
program = pkcs11_session(MODULE, USER_PIN)
[pay], [first_version] = find("pay"), find("rotated")
pay_ciphertext, old_ciphertext = program.encrypt(pay, b"this is a salary", ECB), program.encrypt(first_version, b"by first version", ECB)
for _ in range(2):
    run_cli("key rotate --filter attr.label=rotated")
assert reported("kmip", "client", "add", "db", "--may-fetch", "--out", "db", *PROD)["may-fetch"]
with kmip() as kmip_client:
    kmip_id = kmip_client.create(enums.CryptographicAlgorithm.AES, 256, name="disk")
account, disk_key, descriptions = xpub(), kmip_value(), {label: shown(label) for label in ALL_LABELS}

with case("deleted_keys_are_gone_at_once_and_come_back_whole"):
    assert run_cli("cluster deletion-policy show") == {"keep": "7d"}
    delete_all()
    assert sorted(deleted()) == ["pay", "rotated", "rotated", "rotated", "seed", "web", "web-public"] and not deleted(BOB_PIN)
    assert [it["id"] for it in json.loads(strongroom("kmip", "list-deleted", *PROD))] == [kmip_id]
    # The metric is one HSM's own count, which may lag behind the reply to the last deletion.
    wait_for("the first HSM counts them", lambda: servers[0].metric("strongroom_hsm_deleted_keys") == 8)
    make_key("prod", "pay")
    fails("has the same label", "key undelete --filter attr.label=pay")
    run_cli("key set-attribute --filter attr.label=pay --name label --value newer")
    fails("No deleted key matches", "key undelete --filter attr.label=pay", BOB_PIN)
    undelete_all()
    assert_keys_are_whole()
    fails("No deleted key matches", "key undelete --filter attr.label=pay")

with case("terminal_shows_until_when"):
    reader, terminal = pty.openpty()
    strongroom("cloudhsm-cli", "key", "delete", "--filter", "attr.label=newer", stdout=terminal, stderr=terminal, env=environment(USER_PIN))
    [key] = run_cli("key list-deleted")["matched_keys"]
    assert f"key undelete --filter key-reference={key['key-reference']}" in os.read(reader, 4096).decode()
    fails("admin", "key purge --filter attr.label=newer")
    run_cli("key purge --filter attr.label=newer", ADMIN_PIN)
    assert not deleted(ADMIN_PIN)

with case("deleted_user_returns_with_its_shares_and_deleted_keys"):
    run_cli("key generate-symmetric aes --label bobs --key-length-bytes 32", BOB_PIN)
    run_cli("key delete --filter attr.label=bobs", BOB_PIN)
    run_cli("user delete --username bob --role crypto-user", ADMIN_PIN)
    run_cli("user create --username bob --role crypto-user --password user-password", ADMIN_PIN)
    assert not deleted(BOB_PIN) and not shown("pay", BOB_PIN)
    fails("user undelete", "key undelete --filter attr.label=bobs", ADMIN_PIN)
    fails("--new-username", "user undelete --username bob --role crypto-user --password user-password", ADMIN_PIN)
    run_cli("user undelete --username bob --role crypto-user --password user-password --new-username robert", ADMIN_PIN)
    run_cli("key undelete --filter attr.label=bobs", "robert:user-password")
    assert {"pay", "bobs"} <= labels("prod", "robert:user-password")

with case("keys_get_a_new_owner"):
    fails("--keys-to", "user delete --username robert --role crypto-user", ADMIN_PIN)
    run_cli("user delete --username robert --role crypto-user --keys-to bob", ADMIN_PIN)
    assert "bobs" in labels("prod", BOB_PIN)
    run_cli("key share --filter attr.label=pay --username bob --role crypto-user")
    descriptions["pay"] = shown("pay")
    for label in PLAIN_KEYS:
        moved = run_cli(f"key transfer --filter attr.label={label} --username carol")["key-references"]
        expected = descriptions[label] + descriptions.get(f"{label}-public", [])
        assert sorted(moved) == sorted(key["key-reference"] for key in expected) and not shown(label)
        assert label != "pay" or shown(label, BOB_PIN)
        run_cli(f"key transfer --filter attr.label={label} --username crypto_user", ADMIN_PIN)
    assert_keys_are_whole()

with case("kms_key_of_a_lost_site_is_rescued"):
    access = json.loads(strongroom("kms", "access-key", "create", "--user", "app", "--rights", "full", *PROD))
    kms = boto3.client("kms", "sr-central-1", endpoint_url=f"https://{servers[0].address}:8552", verify=os.path.abspath("prod/kms-ca.crt"),
                       aws_access_key_id=access["AccessKeyId"], aws_secret_access_key=access["SecretAccessKey"])
    delete_all()
    back_up("deleted.backup")
    undelete_all()
    kms_key = kms.create_key()["KeyMetadata"]
    kms.create_alias(AliasName="alias/orders", TargetKeyId=kms_key["KeyId"])
    kms.create_grant(KeyId=kms_key["KeyId"], GranteePrincipal=f"arn:aws:iam::{kms_key['AWSAccountId']}:user/app", Operations=["Decrypt"])
    blobs = [kms.encrypt(KeyId="alias/orders", Plaintext=b"order")["CiphertextBlob"]]
    kms.rotate_key_on_demand(KeyId=kms_key["KeyId"])
    blobs.append(kms.encrypt(KeyId="alias/orders", Plaintext=b"order")["CiphertextBlob"])
    rights = kms.list_grants(KeyId=kms_key["KeyId"])["Grants"], kms.get_key_policy(KeyId=kms_key["KeyId"])["Policy"]
    back_up("site.backup")
    restore("deleted.backup")
    assert not kms.list_keys()["Keys"]
    assert "missing in the cluster" in strongroom("backup", "find", "--label", kms_key["Arn"], *PROD)
    said = strongroom(*rescue("site.backup"), "--label", "alias/orders")
    assert "alias/orders comes back" in said and "a grant comes back: Decrypt" in said
    assert [kms.decrypt(KeyId="alias/orders", CiphertextBlob=it)["Plaintext"] for it in blobs] == [b"order"] * 2
    assert (kms.list_grants(KeyId=kms_key["KeyId"])["Grants"], kms.get_key_policy(KeyId=kms_key["KeyId"])["Policy"]) == rights

with case("deleted_keys_come_back_after_a_restore"):
    assert_keys_are_gone()
    undelete_all()
    assert_keys_are_whole()

with case("destroyed_keys_are_found_and_rescued"):
    back_up("older.backup")
    delete("seed")
    refused("key undelete", *rescue(), "--label", "seed")
    run_cli("key undelete --filter attr.label=seed")
    run_cli("cluster deletion-policy set --keep 0", ADMIN_PIN)
    delete_all()
    assert not deleted()
    wait_for_backup("prod")
    found = strongroom("backup", "find", "--label", "pay", *PROD)
    assert "does not have it" in found and '"pay" of crypto_user: missing in the cluster' in found, found
    found = reported("backup", "find", "--label", "typo", "--label", "pay", *PROD, code=1)
    assert "has such a key" in found["error"]["message"] and found["unmatched"] == ["typo"], found
    assert {(key["label"], key["in-cluster"]) for it in found["backups"] for key in it["keys"]} == {("pay", "missing")}, found
    assert reported("backup", "show", "older.backup", *PROD)["opened-by"]["kit"] and reported("backup", "list", *PROD)["backups"]
    assert reported("backup", "compare", "older.backup", *PROD)["changes"]
    assert "comes back: pay" in strongroom("backup", "compare", "older.backup", *PROD)
    wanted = [word for label in [*PLAIN_KEYS, "disk"] for word in ["--label", label]]
    assert "it is shared with bob again" in strongroom(*rescue(), *wanted, "--dry-run")
    refused("has no key typo", *rescue(), *wanted, "--label", "typo")
    assert_keys_are_gone()
    assert reported(*rescue(), *wanted)["rescued"]
    assert_keys_are_whole()
    assert "Nothing was changed" in strongroom(*rescue(), *wanted)

with case("period_ends"):
    run_cli("cluster deletion-policy set --keep 7d", ADMIN_PIN)
    delete("seed")
    run_cli("cluster deletion-policy set --keep 1s", ADMIN_PIN)
    delete("rotated")
    wait_for("the end of the short period", lambda: deleted() == ["seed"], 30)

with case("admin_needs_the_quorums"):
    approvers = Approvers(".")
    run_cli("user create --username second --role admin --password admin-password", ADMIN_PIN)
    for name in ["second", "admin"]:
        approvers.register(admin := interactive(name, "admin", "admin-password"), name)
    for service in ["user", "cluster"]:
        ask(admin, f"quorum token-sign set-quorum-value --service {service} --value 2")
    for service, line in [("user", "key undelete --filter attr.label=seed"), ("user", "key transfer --filter attr.label=seed --username bob"),
                          ("user", "user undelete --username robert --role crypto-user --password user-password"),
                          ("cluster", "cluster deletion-policy set --keep 7d")]:
        assert "Quorum approval is required" in ask(admin, line, error_code=1)
        ask(admin, f"{line} --approval {approvers.token(admin, service, 'admin', 'second')}")
    refused("--request REASON, or --approval FILE", *rescue(), "--label", "rotated")
    waiting = subprocess.Popen([STRONGROOM, *rescue(), "--label", "rotated", "--approval", "rescue.token"], stderr=subprocess.PIPE, text=True)
    assert "Waiting up to" in waiting.stderr.readline() and not shown("rotated")
    approvers.sign(Path("rescue.token"), "admin", "second")
    assert waiting.wait() == 0 and shown("rotated") == descriptions["rotated"]

with case("audit_log_and_report_have_each_step"):
    assert reported("audit", "export", "--archive", "archive", "--dir", "prod", env=environment(ADMIN_PIN))["files"]
    records = [json.loads(line) for line in strongroom("audit", "query", "--dir", "prod", env=environment(ADMIN_PIN)).splitlines()]
    for command, field in [("destroy-object", "kept_until"), ("undelete-keys", "keys"), ("expire-deleted", "destroyed-keys"),
                           ("transfer-keys", "new_owner"), ("rescue-keys", "keys"), ("undelete-user", "approvers")]:
        assert any(it.get("command") == command and it.get(field) for it in records), (command, [it for it in records if it.get("command") == command])
    report = attempt("report", "archive", "--dir", "prod", "--json").stdout
    assert all(word in report for word in ["kept until", "undelete-keys", "expire-deleted", "rescue-keys", "transfer-keys"]), report

finish("deletions")
