"""States, aliases, tags, imports, policies and grants. It runs after test_cryptography.py."""

import functools
import time

from harness import for_each
from support import *

EMULATOR_ONLY = ["ReplicateKey", "UpdatePrimaryRegion"]
alice = client(key=access_key("alice", "none"))


def policy(*statements):
    admin = {"Principal": {"AWS": IAM + "user/admin"}, "Action": "kms:*"}
    return json.dumps({"Statement": [{"Effect": "Allow", "Resource": "*", **it} for it in [admin, *statements]]}, indent=3)


def listed(operation, member, **members):
    pages = kms.get_paginator(operation).paginate(PaginationConfig={"PageSize": 7}, **members)
    return [item for page in pages for item in page[member]]


def members_for(key):
    """A valid value for each required member of any operation."""
    return dict(
        KeyId=key, TargetKeyId=key, DestinationKeyId=key, Policy=policy(), Plaintext=b"x", Message=b"x", PublicKey=b"x",
        NumberOfBytes=1, Description="", Tags=[], TagKeys=[], Operations=["Decrypt"], GranteePrincipal=IAM + "user/alice",
        RetiringPrincipal=IAM + "user/alice", KeyPairSpec="RSA_2048", WrappingKeySpec="RSA_2048",
        WrappingAlgorithm="RSAES_OAEP_SHA_1", SigningAlgorithm="ECDSA_SHA_256", MacAlgorithm="HMAC_SHA_256",
        KeyAgreementAlgorithm="ECDH", EncapsulationAlgorithm="ML_KEM", SharedSecretCiphertextBlob=b"x",
        ExpirationModel="KEY_MATERIAL_DOES_NOT_EXPIRE")


def operations(by, given):
    """Each operation's name, its model, and a call with those of the given members that it has."""
    for method, name in by.meta.method_to_api_mapping.items():
        model = by.meta.service_model.operation_model(name)
        yield name, model, functools.partial(getattr(by, method), **{it: given[it] for it in model.input_shape.members if it in given})


def test_each_state_allows_what_it_allows_at_aws():
    key = new_key(Description="old")
    blob = encrypted(key)
    kms.enable_key_rotation(KeyId=key, RotationPeriodInDays=90)
    due = kms.get_key_rotation_status(KeyId=key)["NextRotationDate"]
    assert "is not pending deletion" in refused("KMSInvalidState", kms.cancel_key_deletion, KeyId=key)
    kms.disable_key(KeyId=key)
    assert refused("Disabled", decrypted, blob=blob) == f"{key} is disabled."
    refused("Disabled", kms.disable_key_rotation, KeyId=key)
    kms.update_key_description(KeyId=key, Description="new")
    refused("Validation", kms.schedule_key_deletion, KeyId=key, PendingWindowInDays=6)
    assert kms.schedule_key_deletion(KeyId=key)["DeletionDate"] == described(key)["DeletionDate"]
    assert refused("KMSInvalidState", decrypted, blob=blob) == f"{key} is pending deletion."
    for operation in [kms.enable_key, kms.disable_key, kms.schedule_key_deletion, kms.enable_key_rotation]:
        refused("KMSInvalidState", operation, KeyId=key)
    refused("KMSInvalidState", new_alias, key=key)
    kms.cancel_key_deletion(KeyId=key)
    assert [described(key).get(it) for it in ["KeyState", "Description", "DeletionDate"]] == ["Disabled", "new", None]
    kms.enable_key(KeyId=key)
    assert decrypted(blob) == b"secret"
    kms.enable_key_rotation(KeyId=key, RotationPeriodInDays=90)
    assert kms.get_key_rotation_status(KeyId=key)["NextRotationDate"] == due
    kms.disable_key_rotation(KeyId=key)
    assert not kms.get_key_rotation_status(KeyId=key)["KeyRotationEnabled"]


@for_each([(), ("HMAC_256", "GENERATE_VERIFY_MAC"), ("ECC_NIST_P256", "SIGN_VERIFY")])
def test_a_keys_state_is_reported_before_its_kind(*kind):
    """Each operation for which the model has DisabledException, whether or not it fits the key."""
    key = new_key(*kind)
    given = {**members_for(key), "CiphertextBlob": encrypted(EXAMPLE), "SourceKeyId": key}
    for change, error in [(kms.disable_key, "Disabled"), (kms.schedule_key_deletion, "KMSInvalidState")]:
        change(KeyId=key)
        for name, model, call in operations(kms, given):
            if "DisabledException" in [it.name for it in model.error_shapes] and name not in EMULATOR_ONLY:
                refused(error, call)


def test_aliases_and_tags_have_limits_and_come_in_pages():
    key, other = new_key(), new_key()
    names = sorted(new_alias(key) for _ in range(50))
    refused("LimitExceeded", new_alias, key=key)
    kms.update_alias(AliasName=names[0], TargetKeyId=other)
    kms.delete_alias(AliasName=names[1])
    assert [it["AliasName"] for it in listed("list_aliases", "Aliases", KeyId=key)] == names[2:]
    assert described(names[0])["Arn"] == other
    assert {key, other} < {it["KeyArn"] for it in listed("list_keys", "Keys")}
    assert kms.list_keys(ResourceOwners=["OTHER_ACCOUNTS_VIA_RAM"])["Keys"] == []
    for error, name in [("AlreadyExists", names[0]), ("InvalidAliasName", "alias/aws/s3"), ("Validation", "key/x")]:
        refused(error, kms.create_alias, AliasName=name, TargetKeyId=other)
    refused("Validation", kms.update_alias, AliasName=names[0], TargetKeyId=new_key("HMAC_256", "GENERATE_VERIFY_MAC"))
    refused("NotFound", kms.delete_alias, AliasName=names[1])
    refused("InvalidArn", kms.disable_key, KeyId=names[0])
    refused("InvalidArn", kms.describe_key, KeyId="arn:aws:kms:key/1")
    refused("NotFound", encrypted, key="arn:aws:kms:key/1")
    refused("InvalidMarker", kms.list_keys, Marker=kms.list_aliases(Limit=1)["NextMarker"])

    tags = [{"TagKey": f"tag {number:02}", "TagValue": "ü"} for number in range(51)]
    kms.tag_resource(KeyId=key, Tags=tags[:50])
    refused("Tag", kms.tag_resource, KeyId=key, Tags=tags[50:])
    refused("Tag", new_key, Tags=tags)
    kms.untag_resource(KeyId=key, TagKeys=["tag 00", "none"])
    for error, name in [("Tag", "aws:x"), ("Tag", "a*"), ("Validation", ""), ("Validation", "x" * 129)]:
        refused(error, kms.tag_resource, KeyId=key, Tags=[{"TagKey": name, "TagValue": ""}])
    refused("Tag", kms.untag_resource, KeyId=key, TagKeys=["aws:x"])
    refused("Validation", kms.untag_resource, KeyId=key, TagKeys=[""])
    assert listed("list_resource_tags", "Tags", KeyId=key) == tags[1:50]
    longest = [{"TagKey": "𠮷" * 127 + end, "TagValue": ""} for end in "ab"]
    kms.tag_resource(KeyId=other, Tags=longest)
    assert kms.list_resource_tags(KeyId=other, Marker=kms.list_resource_tags(KeyId=other, Limit=1)["NextMarker"])["Tags"] == longest[1:]
    # Tags can decide who may use a key, so events show them.
    assert {"keyId": other, "tags": longest} in [event["requestParameters"] for event in events(REGION_DIR / "kms/events")]


def test_imported_material_can_be_deleted_brought_back_and_rotated():
    key, first, second = new_key(Origin="EXTERNAL"), os.urandom(32), os.urandom(32)
    assert refused("KMSInvalidState", encrypted, key=key) == f"{key} is pending import."
    refused("IncorrectKeyMaterial", bring, key=key, material=bytes(16))
    good = {**wrapped(key, first), "ValidTo": time.time() + 86400}
    for error, bad in [("InvalidImportToken", {"KeyId": new_key(Origin="EXTERNAL")}), ("Validation", {"ValidTo": 1}),
                       ("InvalidCiphertext", {"EncryptedKeyMaterial": bytes(256)}), ("UnsupportedOperation", {"KeyId": new_key()})]:
        refused(error, kms.import_key_material, **{**good, **bad})
    first_id = kms.import_key_material(**good)["KeyMaterialId"]
    assert described(key)["ExpirationModel"] == "KEY_MATERIAL_EXPIRES"
    old = encrypted(key)
    refused("IncorrectKeyMaterial", bring, key=key, material=second)
    refused("KMSInvalidState", kms.rotate_key_on_demand, KeyId=key)
    refused("UnsupportedOperation", kms.enable_key_rotation, KeyId=key)
    second_id = bring(key, second, ImportType="NEW_KEY_MATERIAL")["KeyMaterialId"]
    assert described(key)["CurrentKeyMaterialId"] == first_id
    kms.rotate_key_on_demand(KeyId=key)
    assert kms.decrypt(CiphertextBlob=encrypted(key))["KeyMaterialId"] == second_id
    kms.delete_imported_key_material(KeyId=key, KeyMaterialId=first_id)
    materials = listed("list_key_rotations", "Rotations", KeyId=key, IncludeKeyMaterial="ALL_KEY_MATERIAL")
    assert [it["ImportState"] for it in materials] == ["PENDING_IMPORT", "IMPORTED"]
    refused("KMSInvalidState", decrypted, blob=old)
    kms.import_key_material(**good)
    assert decrypted(old) == b"secret"


def test_an_access_key_has_its_rights_and_ends_at_once():
    key = access_key("app", "use")
    user, reader = client(key=key), client(key=access_key("auditor", "read-only"))
    assert decrypted(encrypted(EXAMPLE, by=user), by=user) == b"secret" and reader.list_keys()["Keys"]
    refused("AccessDenied", user.create_key)
    refused("AccessDenied", encrypted, key=EXAMPLE, by=reader)
    refused("AccessDenied", alice.list_keys)
    assert {"AccessKeyId": key["AccessKeyId"], "UserName": "app", "Rights": "Use"} in owner("access-key", "list")
    owner("access-key", "delete", key["AccessKeyId"])
    kms.list_keys()
    refused("UnrecognizedClient", encrypted, key=EXAMPLE, by=user)


def test_no_operation_lets_a_user_without_rights_through():
    key = new_key()
    alias, blob = new_alias(key), encrypted(key)
    grant = kms.create_grant(KeyId=key, GranteePrincipal=IAM + "user/bob", Operations=["Decrypt", "RetireGrant"])["GrantId"]
    given = {**members_for(key), "AliasName": alias, "CiphertextBlob": blob, "GrantId": grant}
    for name, _, call in operations(alice, given):
        refused("UnsupportedOperation" if "CustomKeyStore" in name or name in EMULATOR_ONLY else "AccessDenied", call)


def test_a_policy_decides_and_an_unknown_condition_denies():
    key, context = new_key(), {"EncryptionContext": {"app": "shop"}}
    assert json.loads(kms.get_key_policy(KeyId=key)["Policy"])["Id"] == "key-default-1"
    assert kms.list_key_policies(KeyId=key)["PolicyNames"] == ["default"]
    hers = {"Principal": {"AWS": IAM + "user/alice"}, "Action": "kms:Encrypt"}
    text = policy({**hers, "Condition": {"StringEquals": {"kms:EncryptionContext:app": "shop"}}})
    kms.put_key_policy(KeyId=key, Policy=text)
    assert kms.get_key_policy(KeyId=key)["Policy"] == text
    refused("AccessDenied", decrypted, blob=encrypted(key, by=alice, **context), by=alice, **context)
    refused("AccessDenied", encrypted, key=key, by=alice, DryRun=True)
    refused("DryRunOperation", encrypted, key=key, by=alice, DryRun=True, **context)
    refused("DryRunOperation", kms.decrypt, KeyId=key, DryRun=True, DryRunModifiers=["IGNORE_CIPHERTEXT"])
    kms.put_key_policy(KeyId=key, Policy=policy({**hers, "Condition": {"StringNotEquals": {"aws:SourceVpc": "vpc-1"}}}))
    refused("AccessDenied", encrypted, key=key, by=alice, **context)

    locked = policy({"Effect": "Deny", "Principal": "*", "Action": "*"})
    for bad in ["{", locked]:
        refused("MalformedPolicyDocument", kms.put_key_policy, KeyId=key, Policy=bad)
        refused("MalformedPolicyDocument", new_key, Policy=bad)
    refused("LimitExceeded", kms.put_key_policy, KeyId=key, Policy=text + " " * 32768)
    kms.create_grant(KeyId=key, GranteePrincipal=IAM + "user/admin", Operations=["Encrypt"])
    kms.put_key_policy(KeyId=key, Policy=locked, BypassPolicyLockoutSafetyCheck=True)
    assert "explicit deny" in refused("AccessDenied", encrypted, key=key)
    owner("reset-policy", key)
    assert kms.describe_key(KeyId=key) and encrypted(key)


def test_a_grant_holds_at_once_and_passes_on_no_more_than_it_has():
    key, her, context = new_key(), IAM + "user/alice", {"app": "shop", "row": "7"}
    grant = dict(KeyId=key, GranteePrincipal=her, Operations=["Encrypt", "CreateGrant"], Name="shop",
                 Constraints={"EncryptionContextSubset": {"app": "shop"}})
    use = lambda **members: encrypted(key, by=alice, **members)
    refused("DryRunOperation", kms.create_grant, DryRun=True, **grant)
    refused("AccessDenied", use, EncryptionContext=context)
    made, again = kms.create_grant(**grant), kms.create_grant(**grant)
    assert made["GrantId"] == again["GrantId"] and made["GrantToken"] != again["GrantToken"]
    found, = kms.list_grants(KeyId=key)["Grants"]
    assert {member: found[member] for member in grant} == grant
    use(EncryptionContext=context, GrantTokens=[made["GrantToken"]])
    refused("AccessDenied", use, EncryptionContext={"app": "bank"})
    refused("InvalidGrantToken", use, GrantTokens=["x"])
    for more in [{"Operations": ["Decrypt"]}, {"Constraints": {}}]:
        refused("AccessDenied", alice.create_grant, **{**grant, **more})
    child = alice.create_grant(**{**grant, "RetiringPrincipal": her, "Constraints": {"EncryptionContextEquals": context}})
    assert [it["GrantId"] for it in kms.list_retirable_grants(RetiringPrincipal=her)["Grants"]] == [child["GrantId"]]
    refused("AccessDenied", alice.retire_grant, GrantToken=made["GrantToken"])
    kms.revoke_grant(KeyId=key, GrantId=made["GrantId"])
    use(EncryptionContext=context)
    refused("AccessDenied", use, EncryptionContext={**context, "more": ""})
    alice.retire_grant(GrantToken=child["GrantToken"])
    refused("AccessDenied", use, EncryptionContext=context)
    refused("InvalidGrantId", kms.revoke_grant, KeyId=key, GrantId="x")
    refused("Validation", kms.create_grant, **{**grant, "Operations": ["PutKeyPolicy"]})


def test_a_grant_for_a_service_or_a_source_is_kept_and_allows_a_user_nothing():
    key, her, service = new_key(), IAM + "user/alice", "logs.sr-central-1.amazonaws.com"
    source = {"SourceArn": "arn:aws:logs:sr-central-1:111122223333:log-group:a"}
    grant = dict(KeyId=key, GranteeServicePrincipal=service, RetiringServicePrincipal=service, Operations=["Encrypt"],
                 Constraints={**source, "EncryptionContextSubset": {"a": "b"}})
    kms.create_grant(**grant)
    hers = dict(KeyId=key, GranteePrincipal=her, Operations=["Encrypt", "CreateGrant", "RetireGrant"], Constraints=source)
    token = kms.create_grant(**hers)["GrantToken"]
    for wanted, found in [(grant, kms.list_grants(KeyId=key, GranteeServicePrincipal=service)),
                          (grant, kms.list_retirable_grants(RetiringServicePrincipal=service)),
                          (hers, kms.list_grants(KeyId=key, GranteePrincipal=her))]:
        found, = found["Grants"]
        assert {it: found[it] for it in found.keys() - {"GrantId", "Name", "CreationDate", "IssuingAccount"}} == wanted
    refused("AccessDenied", encrypted, key=key, by=alice)
    refused("AccessDenied", alice.create_grant, **hers)
    alice.retire_grant(GrantToken=token)
    # A source must not hide a child grant's operations from its parent.
    kms.create_grant(KeyId=key, GranteePrincipal=her, Operations=["CreateGrant"])
    refused("AccessDenied", alice.create_grant, **hers)
    kms.create_grant(KeyId=key, GranteePrincipal=service, Operations=["Encrypt"])
    refused("InvalidArn", kms.create_grant, KeyId=key, GranteePrincipal="alice.b.example", Operations=["Encrypt"])
    for bad in [{"GranteePrincipal": her}, {"RetiringPrincipal": her}, {"GranteeServicePrincipal": "logs"}, {"Constraints": {}},
                {"Constraints": {"SourceArn": "arn:aws:s3:::a-bucket-without-account"}}, {"RetiringServicePrincipal": None},
                {"GranteeServicePrincipal": None}, {"Operations": ["Sign"]}]:
        refused("Validation", kms.create_grant, **{name: it for name, it in {**grant, **bad}.items() if it is not None})


def test_the_last_usage_is_the_last_successful_cryptographic_operation():
    key, other = new_key(), new_key()
    last = lambda key: kms.get_key_last_usage(KeyId=key)["KeyLastUsage"]
    unused = kms.get_key_last_usage(KeyId=key)
    assert (unused["KeyId"], unused["KeyLastUsage"]) == (key[-36:], {})
    assert unused["TrackingStartDate"] == unused["KeyCreationDate"] == described(key)["CreationDate"]
    made = kms.encrypt(KeyId=new_alias(key), Plaintext=b"x")
    refused("InvalidCiphertext", decrypted, blob=made["CiphertextBlob"], EncryptionContext={"a": "b"})
    refused("DryRunOperation", decrypted, blob=made["CiphertextBlob"], DryRun=True)
    kms.disable_key_rotation(KeyId=key)
    assert (last(key)["Operation"], last(key)["KmsRequestId"]) == ("Encrypt", made["ResponseMetadata"]["RequestId"])
    assert last(key)["CloudTrailEventId"] in [it["eventID"] for it in events(REGION_DIR / "kms/events") if it["eventName"] == "Encrypt"]
    kms.re_encrypt(CiphertextBlob=made["CiphertextBlob"], DestinationKeyId=other)
    assert last(key)["KmsRequestId"] == last(other)["KmsRequestId"] and last(key)["Operation"] == "ReEncrypt"
    refused("InvalidArn", last, key=EXAMPLE)


def test_input_at_and_beyond_the_limits_gets_the_models_error():
    largest = {"EncryptionContext": {"k": "v" * 8187}}
    assert decrypted(encrypted(EXAMPLE, bytes(4096), **largest), **largest) == bytes(4096)
    for members in [{"plaintext": b""}, {"plaintext": bytes(4097)}, {"EncryptionContext": {"k": "v" * 8188}},
                    {"EncryptionContext": {str(number): "" for number in range(10000)}}, {"EncryptionAlgorithm": "ROT13"}]:
        refused("Validation", encrypted, key=EXAMPLE, **members)
    refused("Validation", decrypted, blob=bytes(6145))
    refused("RequestEntityTooLarge", encrypted, key=EXAMPLE, plaintext=bytes(10_000_000))
    for members in [{"KeySpec": "SM2"}, {"Origin": "AWS_CLOUDHSM"}, {"CustomKeyStoreId": "cks-1"}]:
        refused("UnsupportedOperation", kms.create_key, **members)
    for members in [{"KeySpec": "RSA_2048"}, {"KeyUsage": "SIGN_VERIFY"}, {"Description": "d" * 8193}]:
        refused("Validation", kms.create_key, **members)
    refused("UnsupportedOperation", kms.generate_random, NumberOfBytes=1, Recipient={"AttestationDocument": b"x"})

    mine = os.environ["AWS_ACCESS_KEY_ID"], os.environ["AWS_SECRET_ACCESS_KEY"]
    reader = json.loads((REGION_DIR / "control/region.json").read_text())["accounts"][0]["access_keys"][1]
    for status, error, operation, body, key in [
        (403, "InvalidSignature", "ListKeys", "{}", (mine[0], "wrong")),
        (403, "UnrecognizedClient", "ListKeys", "{}", (reader["id"], reader["secret"])),
        (403, "MissingAuthenticationToken", "ListKeys", "{}", None),
        (404, "UnknownOperation", "Nothing", "{}", mine),
        (400, "Serialization", "ListKeys", "[" * 100000, mine),
        (400, "Serialization", "Encrypt", '{"Plaintext": "?"}', mine),
    ]:
        answer = send(ENDPOINT + "/", body.encode(), {"X-Amz-Target": f"TrentService.{operation}"}, key)
        assert (answer[0], json.loads(answer[1])["__type"]) == (status, error + "Exception")


def test_what_only_an_emulator_has_is_refused_with_the_reason():
    assert "one cluster" in refused("UnsupportedOperation", kms.create_key, MultiRegion=True)
    assert "one cluster" in refused("UnsupportedOperation", kms.replicate_key, KeyId=new_key(), ReplicaRegion="eu-west-1")
    assert "--kms-emulator" in refused("NotFound", encrypted, key="alias/aws/s3")
    assert not any("/aws/" in it["AliasName"] for it in listed("list_aliases", "Aliases"))


def test_all_48_operations_have_succeeded():
    assert len(SUCCEEDED) == 48
