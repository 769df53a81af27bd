"""Whatever a front has accepted at a limit comes out again: decrypted, listed, disabled, replaced and rescued."""

import json
import os
import shutil
from pathlib import Path

import boto3
import botocore.config
import botocore.exceptions
import PyKCS11
from harness import case, finish, shell, strongroom
from harness.servers import ADMIN_PIN, INIT, KIT, MODULE, OWNER, USER_PIN, Server, cli, killed_at, pkcs11_session
from kmip.core import enums, objects, primitives
from kmip.pie.client import ProxyKmipClient

MIB = 1 << 20
PROD = ["--dir", "prod", *KIT]
RESCUE = ["backup", "rescue", "all.backup", *PROD, "--yes", "--admin-password-file", "admin-password", "--label"]


def back_up(name="all.backup"):
    Path(name).unlink(missing_ok=True)
    strongroom("backup", "create", "--dir", "prod")
    strongroom("backup", "fetch", "--dir", "prod", "--out", name)


def largest(accepts, high):
    """The largest amount below `high` that is accepted. It is also the last one that was."""
    low = 0
    while high - low > 1:
        middle = (low + high) // 2
        low, high = (middle, high) if accepts(middle) else (low, middle)
    return low


server = Server("--backup-to", "backups")
strongroom("init", server, "--dir", "prod", *INIT, "--kms", "--kmip")
cli("prod", ADMIN_PIN, "cluster", "deletion-policy", "set", "--keep", "none")
access = json.loads(strongroom("kms", "access-key", "create", "--user", "app", "--rights", "full", *PROD))
kms = boto3.client("kms", "sr-central-1", endpoint_url=f"https://{server}:8552", verify="prod/kms-ca.crt", aws_access_key_id=access["AccessKeyId"],
                   aws_secret_access_key=access["SecretAccessKey"], config=botocore.config.Config(proxies={}))
os.environ.update(STRONGROOM_CONFIG=os.path.abspath("prod/client.json"), CLOUDHSM_PIN=USER_PIN)
session = pkcs11_session(MODULE, USER_PIN)

with case("largest_message_is_decrypted"):
    key = session.generateKey([(PyKCS11.CKA_VALUE_LEN, 32), (PyKCS11.CKA_ENCRYPT, True), (PyKCS11.CKA_DECRYPT, True)])
    for mechanism in [PyKCS11.AES_GCM_Mechanism(bytes(12), b"", 128), PyKCS11.Mechanism(PyKCS11.CKM_AES_CBC_PAD, bytes(16))]:
        plain = os.urandom(MIB)
        assert bytes(session.decrypt(key, session.encrypt(key, plain, mechanism), mechanism)) == plain

with case("openssl_lists_all_keys"):
    for _ in range(300):
        session.generateKeyPair([(PyKCS11.CKA_EC_PARAMS, bytes.fromhex("06082a8648ce3d030107"))], [(PyKCS11.CKA_TOKEN, True)],
                                PyKCS11.MechanismECGENERATEKEYPAIR)
    Path("openssl.cnf").write_text("openssl_conf = init\n[init]\nproviders = all\n[all]\ndefault = default_provider\nstrongroom = ours\n"
                                   f"[default_provider]\nactivate = 1\n[ours]\nactivate = 1\nmodule = {MODULE.with_name('libstrongroom_ossl.so')}\n")
    assert "Total found: 300" in shell("openssl storeutl -noout pkcs11:type=private", env={"OPENSSL_CONF": "openssl.cnf"})

with case("large_key_and_largest_object_are_rescued"):
    def versions():
        return cli("prod", USER_PIN, "key", "list", "--filter", "attr.label=tagged", "version=all", "--max-items", "100", "--verbose")["matched_keys"]
    named = ["--filter", "attr.label=tagged"]
    cli("prod", USER_PIN, "key", "generate-symmetric", "aes", "--label", "tagged", "--key-length-bytes", "32")
    cli("prod", USER_PIN, "key", "tag", *named, "--tags", *(f"{number:0128}={'v' * 256}" for number in range(50)))
    for _ in range(60):
        cli("prod", USER_PIN, "key", "rotate", *named)
    value = os.urandom(MIB)
    large = session.createObject([(PyKCS11.CKA_CLASS, PyKCS11.CKO_DATA), (PyKCS11.CKA_TOKEN, True), (PyKCS11.CKA_LABEL, "large"), (PyKCS11.CKA_VALUE, value)])
    before = versions()
    back_up()
    cli("prod", USER_PIN, "key", "delete", *named, "--all-versions")
    session.destroyObject(large)
    assert "rescuing part 3" in strongroom(*RESCUE, "tagged", "--label", "large")
    assert versions() == before and len(before) == 61
    assert bytes(session.getAttributeValue(large, [PyKCS11.CKA_VALUE])[0]) == value

with case("full_kms_key_is_disabled_and_deleted"):
    full = kms.create_key(Tags=[{"TagKey": f"{number:0128}", "TagValue": "v" * 256} for number in range(50)])["KeyMetadata"]["KeyId"]
    policy = kms.get_key_policy(KeyId=full, PolicyName="default")["Policy"]
    kms.put_key_policy(KeyId=full, PolicyName="default", Policy=policy.ljust(32_000))

    def takes_description(length):
        try:
            return kms.update_key_description(KeyId=full, Description="€" * (length // 3) + "d" * (length % 3))
        except botocore.exceptions.ClientError as error:
            assert "64 KiB" in str(error), error
    assert 10_000 < largest(takes_description, 24_000) < 23_999
    for change in [kms.disable_key, kms.enable_key, kms.schedule_key_deletion, kms.cancel_key_deletion, kms.enable_key]:
        change(KeyId=full)

with case("full_kmip_object_is_replaced"):
    strongroom("kmip", "client", "add", "db", "--out", "db", *PROD)
    with ProxyKmipClient(str(server), 5696, "db/client.crt", "db/client.key", "db/ca.crt", config_file=os.devnull) as client:
        def create(length):
            group = objects.Attribute(objects.Attribute.AttributeName("Object Group"), attribute_value=primitives.TextString("g" * length, enums.Tags.OBJECT_GROUP))
            given = [*client._build_key_attributes(enums.CryptographicAlgorithm.AES, 256), group]
            return client.proxy.create(enums.ObjectType.SYMMETRIC_KEY, objects.TemplateAttribute(attributes=given)).uuid
        length = largest(create, 60_000)
        assert 48_000 < length < 49_152, length
        client.rekey(client.rekey(create(length)))
        assert not create(length + 1)

with case("interrupted_rescue_of_a_kms_key_goes_on"):
    def grants():
        pages = kms.get_paginator("list_grants").paginate(KeyId=granted["KeyId"])
        return {grant["GrantId"] for page in pages for grant in page["Grants"]}
    back_up("before.backup")
    granted = kms.create_key()["KeyMetadata"]
    for number in range(500):
        kms.create_grant(KeyId=granted["KeyId"], GranteePrincipal=f"arn:aws:iam::{granted['AWSAccountId']}:user/app", Operations=["Decrypt"],
                         Constraints={"EncryptionContextSubset": {f"k{number}-{part}": "v" * 384 for part in range(8)}})
    all_grants = grants()
    back_up()
    server.lose()
    server.start()
    os.rename("prod", "lost")
    shutil.copy("lost/recovery-kit", "kit")
    strongroom("restore", "before.backup", server, "--dir", "prod", "--kit", "kit", *OWNER, "--yes")
    rescue = [*RESCUE, granted["KeyId"], "--kit", "kit"]
    killed_at("rescuing part 2", *rescue)
    assert 0 < len(grants()) < 500
    assert "only some of its records" in strongroom(*rescue)
    assert grants() == all_grants and len(all_grants) == 500
    kms.revoke_grant(KeyId=granted["KeyId"], GrantId=max(all_grants))
    assert "Nothing was changed" in strongroom(*rescue)
finish("way_back")
