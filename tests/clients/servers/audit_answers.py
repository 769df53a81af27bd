"""For a known mix of allowed and refused operations, the query, the report and the console give exactly what was done."""

import json
import re
from concurrent.futures import ThreadPoolExecutor
import time
from collections import Counter
from pathlib import Path

import PyKCS11
from botocore import xform_name
from botocore.exceptions import ClientError
from console_client import Console
from harness import attempt, case, finish, raises, strongroom, wait_for
from harness.servers import KIT
from key_uses import AUDITOR, UsedCluster
from kmip.core import enums
from kmip.pie.client import ProxyKmipClient
from kmip.pie.exceptions import KmipOperationFailure

SAMPLES = {"AliasName": "alias/orders", "KeySpec": "AES_256", "KeyPairSpec": "RSA_2048", "PolicyName": "default", "Operations": ["Encrypt"],
           "Tags": [{"TagKey": "a", "TagValue": "b"}], "TagKeys": ["a"], "GrantId": "0" * 64, "ReplicaRegion": "sr-central-2"}
# They name no key, or none that this cluster can have.
WITHOUT_KEY = re.compile("CustomKeyStore|^CreateKey$|^GenerateRandom$|^ListKeys$|^ListRetirableGrants$")


def query(*options):
    output = strongroom("audit", "query", "--dir", "prod", "--strict", *options, env=AUDITOR)
    return [json.loads(line) for line in output.splitlines()]


def operations(*options):
    """Each record's caller and operation, and its error or whether it was done."""
    return [(it["claimed_caller"]["principal"].split("/")[-1], it["claimed_caller"]["operation"], it.get("error", it["result"] == "0x0"))
            for it in query(*options) if "claimed_caller" in it]


def user(name, rights):
    access = json.loads(strongroom("kms", "access-key", "create", "--user", name, "--rights", rights, "--dir", "prod", *KIT))
    return cluster.kms(second, access)


def sample(name, shape):
    if name in SAMPLES:
        return SAMPLES[name]
    if name.endswith("KeyId"):
        return key
    if shape.type_name == "blob":
        return blob if name == "CiphertextBlob" else bytes(32)
    return shape.enum[0] if shape.enum else f"{account}user/x"


cluster = UsedCluster()
Path("auditor-password").write_text("auditor-password\n")
first, second, third = cluster.servers
key, shop = cluster.kms_key, cluster.kms(first)
account = f"arn:aws:iam::{shop.describe_key(KeyId=key)['KeyMetadata']['AWSAccountId']}:"
reader, stranger, clerk = user("reader", "none"), user("stranger", "none"), user("clerk", "use")

with case("changes_and_refusals_of_a_kms_key_are_found_by_each_name"):
    blob = shop.encrypt(KeyId=key, Plaintext=b"x", EncryptionContext={"a": "b"})["CiphertextBlob"]
    grant = {"KeyId": key, "GranteePrincipal": f"{account}user/reader", "Operations": ["Decrypt"]}
    shop.revoke_grant(KeyId=key, GrantId=shop.create_grant(**grant)["GrantId"])
    shop.create_grant(**grant, Constraints={"EncryptionContextSubset": {"a": "b"}})
    reader.decrypt(CiphertextBlob=blob, EncryptionContext={"a": "b"})
    with raises(ClientError, "AccessDenied"):
        reader.encrypt(KeyId="alias/orders", Plaintext=b"x")
    with raises(ClientError, "InvalidCiphertext"):
        shop.decrypt(CiphertextBlob=blob)
    shop.disable_key(KeyId=key)
    with raises(ClientError, "Disabled"):
        clerk.encrypt(KeyId=key, Plaintext=b"x")
    shop.schedule_key_deletion(KeyId=key)
    shop.cancel_key_deletion(KeyId=key)
    shop.enable_key(KeyId=key)
    statement = {"Effect": "Allow", "Principal": {"AWS": f"{account}root"}, "Action": "kms:*", "Resource": "*"}
    denial = {**statement, "Effect": "Deny", "Principal": {"AWS": f"{account}user/clerk"}, "Action": ["kms:Decrypt", "kms:*Pair*", "kms:ReEncrypt*"]}
    shop.put_key_policy(KeyId=key, Policy=json.dumps({"Statement": [statement, denial]}))
    shop.update_key_description(KeyId=key, Description="orders")
    shop.tag_resource(KeyId=key, Tags=SAMPLES["Tags"])
    shop.untag_resource(KeyId=key, TagKeys=["a"])
    shop.enable_key_rotation(KeyId=key)
    shop.disable_key_rotation(KeyId=key)
    shop.rotate_key_on_demand(KeyId=key)
    shop.create_alias(AliasName="alias/old", TargetKeyId=key)
    shop.delete_alias(AliasName="alias/old")
    done = ("CreateKey CreateAlias Encrypt CreateGrant RevokeGrant CreateGrant DisableKey ScheduleKeyDeletion CancelKeyDeletion EnableKey "
            "PutKeyPolicy UpdateKeyDescription TagResource UntagResource EnableKeyRotation DisableKeyRotation RotateKeyOnDemand CreateAlias "
            "DeleteAlias").split()
    refusals = [("reader", "Encrypt", "AccessDeniedException"), ("shop", "Decrypt", False), ("clerk", "Encrypt", "DisabledException")]
    expected = Counter([*(("shop", it, True) for it in done), ("reader", "Decrypt", True), *refusals])
    handle = query("--key", key)[0]["keys"][0]
    for name in ["alias/orders", "alias/old", key]:
        assert Counter(operations("--key", name)) == expected, (name, operations("--key", name))
    assert ("shop", "DisableKey", True) in operations("--key", handle)
    assert Counter(operations("--refused")) == Counter(refusals)
    assert operations("--caller", "clerk") == refusals[2:]
    assert "the logs never have" in attempt("audit", "query", "--dir", "prod", "--refused", env=AUDITOR).stderr

with case("key_that_waits_for_its_material_is_found"):
    external = shop.create_key(Origin="EXTERNAL")["KeyMetadata"]["KeyId"]
    shop.schedule_key_deletion(KeyId=external)
    assert [it[1] for it in operations("--key", external)] == ["CreateKey", "ScheduleKeyDeletion"]

with case("each_denied_kms_operation_is_logged_with_its_key"):
    model, denied = stranger.meta.service_model, []
    for name in [it for it in model.operation_names if not WITHOUT_KEY.search(it)]:
        shape = model.operation_model(name).input_shape
        members = {*shape.required_members, *({"KeyId", "KeySpec", "GrantId", "CiphertextBlob"} & set(shape.members))}
        with raises(ClientError):
            getattr(stranger, xform_name(name))(**{it: sample(it, shape.members[it]) for it in members})
        denied.append(name)
        # Below the HSM's limit on refusals.
        time.sleep(0.07)
    logged = [it[1] for it in operations("--key", key, "--caller", "stranger", "--refused")]
    assert len(denied) > 40 and logged == denied, set(denied) - set(logged)

with case("changes_and_refusals_of_a_kmip_object_are_found"):
    strongroom("kmip", "client", "add", "nas", "--out", "nas", "--dir", "prod", *KIT)
    with cluster.kmip(third) as db, ProxyKmipClient(str(third), 5696, "nas/client.crt", "nas/client.key", "nas/ca.crt", config_file="/dev/null") as nas:
        own = nas.create(enums.CryptographicAlgorithm.AES, 256, name="volume")
        for action in [lambda: nas.get(own), lambda: db.get(own)]:
            with raises(KmipOperationFailure):
                action()
        nas.activate(own)
        with raises(KmipOperationFailure):
            nas.destroy(own)
        nas.revoke(enums.RevocationReasonCode.CESSATION_OF_OPERATION, own)
        nas.destroy(own)
    found = [(caller, operation, result is True) for caller, operation, result in operations("--key", "volume")]
    assert found == [("nas", "Create", True), ("nas", "Get", False), ("db", "Get", False), ("nas", "Activate", True), ("nas", "Destroy", False),
                     ("nas", "Revoke", True), ("nas", "Destroy", True)], found

with case("refusal_by_an_init_function_is_logged"):
    [forgotten] = cluster.session.findObjects([(PyKCS11.CKA_LABEL, "forgotten")])
    with raises(PyKCS11.PyKCS11Error, "CKR_KEY_TYPE_INCONSISTENT"):
        cluster.session.sign(forgotten, bytes(48), PyKCS11.Mechanism(PyKCS11.CKM_ECDSA))
    assert [(it["function"], it["user_name"], it["result"]) for it in query("--key", "forgotten", "--refused")] == [("sign", "crypto_user", "0x63")]

everything = "Encrypt, Decrypt, GenerateDataKey, GenerateDataKeyWithoutPlaintext, GenerateDataKeyPair, GenerateDataKeyPairWithoutPlaintext, " \
    "ReEncryptFrom, ReEncryptTo"
callers = {f"{account}user/shop": (everything, "all"), f"{account}user/reader": ("Decrypt (conditional)", ""),
           f"{account}user/clerk": ("Encrypt, GenerateDataKey, GenerateDataKeyWithoutPlaintext", "")}

with case("report_says_who_may_use_a_key_and_who_did"):
    strongroom("audit", "export", "--dir", "prod", "--archive", "archive", env=AUDITOR)
    sections = {it["id"]: it["rows"] for it in json.loads(strongroom("report", "archive", "--dir", "prod", "--json"))["sections"]}
    may = {name: {it["caller"]: (", ".join(it["may_use"]), ", ".join(it["may_change"])) for it in sections["callers"] if it["key_id"] == name}
           for name in [key, cluster.kmip_key]}
    assert may == {key: callers, cluster.kmip_key: {"db": ("all", "all")}}, may
    uses = {(it["caller"].split("/")[-1], it["function"], it["uses"], it["refused"]) for it in sections["uses"] if it["label"] == f"kms:{key}"}
    assert uses == {("shop", "encrypt", 1, 0), ("shop", "decrypt", 0, 1), ("reader", "decrypt", 1, 0)}, uses
    assert [it["operation"] for it in sections["changes"] if key in it["about"]] == [it for it in done if it != "Encrypt"]
    assert sum(it["refused"] for it in sections["refused_requests"] if it["key_ids"] == [key]) == len(denied) + 2

with case("console_says_who_may_use_a_key_and_who_has_logged_in"), Console("--login", "carol", "--password-file", "auditor-password") as console:
    page = console.page_with(f"/keys/{handle}", "Uses by user")
    rows = re.findall(r'<tr><th scope="row">(arn:[^<]*)</th><td>([^<]*)</td><td>([^<]*)</td>', page)
    assert {caller: (uses, changes) for caller, uses, changes in rows} == callers, rows
    page = console.page_with("/audit?key=alias/orders&caller=clerk", "Refused")
    assert re.findall(r"<strong>(\w+)</strong><span>kms_gateway", page) == ["Encrypt"], page
    logins = re.findall(r"<strong>open-login</strong><span>(\w+)", console.page_with("/audit?command=open-login", "open-login</strong>"))
    assert "carol" in logins and "anonymous" not in logins, logins

with case("cbom_names_primitives_curves_and_the_cluster"):
    cbom = json.loads(strongroom("keys", "--dir", "prod", "--cbom", env=AUDITOR))
    components = {it["bom-ref"]: it for it in cbom["components"]}
    material = next(it for it in cbom["components"] if it["name"] == "tls")["cryptoProperties"]["relatedCryptoMaterialProperties"]
    algorithm = components[material["algorithmRef"]]["cryptoProperties"]
    facts = [algorithm["algorithmProperties"][it] for it in ["primitive", "curve", "parameterSetIdentifier", "nistQuantumSecurityLevel"]]
    assert (material["state"], algorithm["oid"], facts) == ("active", "1.3.132.0.34", ["signature", "secp384r1", "384", 0]), algorithm
    assert cbom["metadata"]["component"]["name"].startswith("cluster-") and '"unknown"' not in json.dumps(cbom)

with case("early_refusal_is_logged_and_a_retried_write_is_none"):
    other = shop.create_key()["KeyMetadata"]["KeyId"]
    with raises(ClientError):
        shop.decrypt(KeyId=other, CiphertextBlob=b"x", GrantTokens=["bad"])
    with ThreadPoolExecutor(3) as threads:
        list(threads.map(lambda it: shop.tag_resource(KeyId=other, Tags=[{"TagKey": f"t{it}", "TagValue": ""}]), range(6)))
    assert operations("--key", other, "--refused") == [("shop", "Decrypt", "InvalidGrantTokenException")]

with case("destruction_has_the_names_that_end"):
    [destruction] = [it for it in query("--key", "volume") if it.get("claimed_caller", {}).get("operation") == "Destroy" and "error" not in it]
    assert "volume" in json.dumps(destruction["aliases"]) and own in json.dumps(destruction["labels"]), destruction

with case("flood_of_refusals_is_limited_and_reported"):
    def is_limited():
        for _ in range(60):
            with raises(ClientError):
                stranger.describe_key(KeyId=key)
        ran = attempt("audit", "query", "--dir", "prod", "--caller", "stranger", "--strict", env=AUDITOR)
        return ran.returncode == 1 and "rate limit" in ran.stderr
    wait_for("the limit is reached", is_limited)

finish("audit_answers")
