"""An emulator's multi-Region keys and AWS managed keys."""

import hmac
from concurrent.futures import ThreadPoolExecutor

import aws_encryption_sdk
from aws_cryptographic_material_providers import mpl
from aws_cryptographic_material_providers.mpl import config, models
from harness import raises, strongroom, wait_for
from support import *

EAST, WEST, SOUTH = "us-east-1", "eu-west-1", "ap-southeast-2"
TEST = {"AccessKeyId": "test", "SecretAccessKey": "test"}
east, west, south = (client(key=TEST, region_name=region) for region in [EAST, WEST, SOUTH])


def primary_with_replica(**members):
    key = east.create_key(MultiRegion=True, **members)["KeyMetadata"]["KeyId"]
    east.replicate_key(KeyId=key, ReplicaRegion=WEST)
    return key


def metadata(by, key):
    return by.describe_key(KeyId=key)["KeyMetadata"]


def regions(by, key):
    found = metadata(by, key)["MultiRegionConfiguration"]
    for it in [found["PrimaryKey"], *found["ReplicaKeys"]]:
        assert it["Arn"] == f"arn:aws:kms:{it['Region']}:000000000000:key/{key}"
    return found["MultiRegionKeyType"], found["PrimaryKey"]["Region"], [it["Region"] for it in found["ReplicaKeys"]]


def test_a_replica_shares_material_and_rotation_and_nothing_else():
    made = east.create_key(MultiRegion=True, Description="first")["KeyMetadata"]
    key, tags = made["KeyId"], [{"TagKey": "a", "TagValue": "b"}]
    assert key.startswith("mrk-") and len(key) == 36 and made["MultiRegion"] and made == metadata(east, key)
    old = encrypted(key, by=east)
    refused("InvalidCiphertext", decrypted, blob=old, by=west)
    replica = east.replicate_key(KeyId=key, ReplicaRegion=WEST, Tags=tags)
    assert replica["ReplicaKeyMetadata"] == metadata(west, key) and replica["ReplicaTags"] == tags
    assert replica["ReplicaPolicy"] == west.get_key_policy(KeyId=key)["Policy"]
    assert (regions(east, key), regions(west, key)) == (("PRIMARY", EAST, [WEST]), ("REPLICA", EAST, [WEST]))
    assert (metadata(west, key)["Description"], east.list_resource_tags(KeyId=key)["Tags"]) == ("", [])
    assert west.get_key_last_usage(KeyId=key)["KeyLastUsage"] == {}
    assert west.decrypt(CiphertextBlob=old)["KeyId"] == made["Arn"].replace(EAST, WEST)
    assert [it.get_key_last_usage(KeyId=key)["KeyLastUsage"]["Operation"] for it in (east, west)] == ["Encrypt", "Decrypt"]

    for operation in [west.rotate_key_on_demand, west.enable_key_rotation]:
        assert EAST in refused("UnsupportedOperation", operation, KeyId=key)
    east.enable_key_rotation(KeyId=key, RotationPeriodInDays=90)
    east.rotate_key_on_demand(KeyId=key)
    assert west.get_key_rotation_status(KeyId=key)["RotationPeriodInDays"] == 90
    assert east.decrypt(CiphertextBlob=encrypted(key, by=west))["KeyMaterialId"] != made["CurrentKeyMaterialId"]
    east.disable_key(KeyId=key)
    refused("Disabled", decrypted, blob=old, by=east)
    refused("Disabled", east.replicate_key, KeyId=key, ReplicaRegion=SOUTH)
    assert decrypted(old, by=west) == b"secret"


def test_only_a_primary_key_replicates_and_hands_its_role_to_a_replica():
    key, single = primary_with_replica(), east.create_key()["KeyMetadata"]["KeyId"]
    for error, by, name, region in [("AlreadyExists", east, key, WEST), ("Validation", east, key, EAST), ("Validation", east, key, "mars"),
                                    ("UnsupportedOperation", west, key, SOUTH), ("UnsupportedOperation", east, single, WEST)]:
        refused(error, by.replicate_key, KeyId=name, ReplicaRegion=region)
    refused("LimitExceeded", east.replicate_key, KeyId=key, ReplicaRegion=SOUTH, Policy=" " * 32769)
    refused("NotFound", east.update_primary_region, KeyId=key, PrimaryRegion=SOUTH)
    refused("UnsupportedOperation", west.update_primary_region, KeyId=key, PrimaryRegion=WEST)
    east.update_primary_region(KeyId=key, PrimaryRegion=WEST)
    locked = {"Statement": {"Effect": "Allow", "Principal": "*", "NotAction": "kms:UpdatePrimaryRegion", "Resource": "*"}}
    west.replicate_key(KeyId=key, ReplicaRegion=SOUTH, Policy=json.dumps(locked))
    refused("AccessDenied", west.update_primary_region, KeyId=key, PrimaryRegion=SOUTH)
    assert regions(east, key) == ("REPLICA", WEST, [EAST, SOUTH])


def test_replicas_that_are_made_at_once_are_all_listed():
    key, many = east.create_key(MultiRegion=True)["KeyMetadata"]["KeyId"], [f"xx-test-{number}" for number in range(10, 28)]
    with ThreadPoolExecutor(4) as pool:
        list(pool.map(lambda region: east.replicate_key(KeyId=key, ReplicaRegion=region), many))
    assert sorted(regions(east, key)[2]) == many
    assert east.schedule_key_deletion(KeyId=key)["KeyState"] == "PendingReplicaDeletion"


def test_a_replica_of_a_pair_has_the_same_keys():
    key = primary_with_replica(KeySpec="ECC_NIST_P256", KeyUsage="SIGN_VERIFY")
    members = {"KeyId": key, "Message": b"m", "SigningAlgorithm": "ECDSA_SHA_256"}
    assert east.verify(Signature=west.sign(**members)["Signature"], **members)["SignatureValid"]
    assert east.get_public_key(KeyId=key)["PublicKey"] == west.get_public_key(KeyId=key)["PublicKey"]


def test_each_region_imports_the_same_material():
    tags = [{"TagKey": "_custom_id_", "TagValue": VECTORS["multi_region"]["key_id"]}]
    refused("Tag", east.create_key, Tags=tags)
    key, material = primary_with_replica(Origin="EXTERNAL", Tags=tags), bytes.fromhex(VECTORS["material"])
    refused("AlreadyExists", south.create_key, MultiRegion=True, Tags=tags)
    bring(key, material, by=east)
    assert metadata(west, key)["KeyState"] == "PendingImport"
    refused("IncorrectKeyMaterial", bring, key=key, material=bytes(32), by=west)
    refused("UnsupportedOperation", bring, key=key, material=bytes(32), by=east, ImportType="NEW_KEY_MATERIAL")
    bring(key, material, by=west)
    assert decrypted(bytes.fromhex(VECTORS["multi_region"]["ciphertext"]), by=west).hex() == VECTORS["plaintext"]


def test_a_primary_key_can_have_chosen_material():
    members = {"KeySpec": "HMAC_256", "KeyUsage": "GENERATE_VERIFY_MAC", "Tags": [{"TagKey": "_custom_key_material_", "TagValue": b64(bytes(32))}]}
    for by, origin in [(west, "AWS_KMS"), (east, "EXTERNAL")]:
        key = primary_with_replica(Origin=origin, **members)
        assert by.generate_mac(KeyId=key, Message=b"m", MacAlgorithm="HMAC_SHA_256")["Mac"] == hmac.digest(bytes(32), b"m", "sha256")


@own_environment()
def test_the_encryption_sdks_multi_region_keyrings_open_a_message_in_the_replicas_region():
    os.environ.update(AWS_ACCESS_KEY_ID="test", AWS_SECRET_ACCESS_KEY="test", AWS_DEFAULT_REGION=EAST)
    key, sdk = primary_with_replica(), aws_encryption_sdk.EncryptionSDKClient()
    providers = mpl.AwsCryptographicMaterialProviders(config.MaterialProvidersConfig())
    generator = providers.create_aws_kms_mrk_multi_keyring(models.CreateAwsKmsMrkMultiKeyringInput(generator=metadata(east, key)["Arn"]))
    message, _ = sdk.encrypt(source=b"a record", keyring=generator, encryption_context={"patient": "7"})
    east.disable_key(KeyId=key)
    strict = models.CreateAwsKmsMrkKeyringInput(kms_key_id=metadata(west, key)["Arn"], kms_client=west)
    discovery = lambda by, region: providers.create_aws_kms_mrk_discovery_keyring(
        models.CreateAwsKmsMrkDiscoveryKeyringInput(kms_client=by, region=region))
    for keyring in [providers.create_aws_kms_mrk_keyring(strict), discovery(west, WEST)]:
        assert sdk.decrypt(source=message, keyring=keyring)[0] == b"a record"
    with raises(aws_encryption_sdk.exceptions.AWSEncryptionSDKClientError):
        sdk.decrypt(source=message, keyring=discovery(south, SOUTH))


def test_an_aws_managed_key_is_made_on_first_use_and_nobody_manages_it():
    alias = "alias/aws/s3"
    listed = lambda: [it for page in west.get_paginator("list_aliases").paginate(PaginationConfig={"PageSize": 5})
                      for it in page["Aliases"] if it["AliasName"] == alias]
    assert [it.get("TargetKeyId") for it in listed()] == [None]
    with ThreadPoolExecutor(4) as pool:
        arn, = set(pool.map(lambda _: west.encrypt(KeyId=alias, Plaintext=b"x")["KeyId"], range(4)))
    assert [it["TargetKeyId"] for it in listed()] == [arn[-36:]] != [metadata(east, alias)["KeyId"]]
    assert metadata(west, alias)["KeyManager"] == metadata(west, "alias/aws/appflow")["KeyManager"] == "AWS"
    assert west.get_key_rotation_status(KeyId=arn)["RotationPeriodInDays"] == 365
    assert decrypted(west.generate_data_key(KeyId=alias, NumberOfBytes=32)["CiphertextBlob"], by=west)
    for operation in [west.disable_key, west.schedule_key_deletion, west.disable_key_rotation]:
        refused("AccessDenied", operation, KeyId=arn)
    refused("AccessDenied", west.delete_alias, AliasName=alias)
    refused("AccessDenied", west.create_alias, AliasName="alias/aws/mine", TargetKeyId=arn)
    refused("AccessDenied", metadata, by=client(key=access_key("nobody", "none"), region_name=WEST), key="alias/aws/ssm")


@own_environment()
def test_a_primary_key_is_deleted_after_its_last_replica():
    key, lone = primary_with_replica(), east.create_key(MultiRegion=True)["KeyMetadata"]["KeyId"]
    assert east.schedule_key_deletion(KeyId=lone)["DeletionDate"] == metadata(east, lone)["DeletionDate"]
    state = lambda by: [metadata(by, key).get(it) for it in ["KeyState", "PendingDeletionWindowInDays", "DeletionDate"]]
    answer = east.schedule_key_deletion(KeyId=key, PendingWindowInDays=8)
    assert answer["KeyState"] == "PendingReplicaDeletion" and "DeletionDate" not in answer
    assert state(east) == ["PendingReplicaDeletion", 8, None]
    refused("KMSInvalidState", encrypted, key=key, by=east)
    refused("KMSInvalidState", east.replicate_key, KeyId=key, ReplicaRegion=SOUTH)
    assert encrypted(key, by=west)
    east.cancel_key_deletion(KeyId=key)
    assert state(east) == ["Disabled", None, None]
    east.schedule_key_deletion(KeyId=key, PendingWindowInDays=8)
    date = west.schedule_key_deletion(KeyId=key, PendingWindowInDays=7)["DeletionDate"]
    assert (state(east), state(west)) == (["PendingReplicaDeletion", 8, None], ["PendingDeletion", None, date])
    west.cancel_key_deletion(KeyId=key)
    assert state(west) == ["Disabled", None, None]

    # This key's replica stays, so the key must stay too.
    kept, key = key, primary_with_replica()
    date = west.schedule_key_deletion(KeyId=key, PendingWindowInDays=7)["DeletionDate"]
    east.schedule_key_deletion(KeyId=key, PendingWindowInDays=8)
    has = lambda by, key: key in [it["KeyId"] for it in by.list_keys(Limit=1000)["Keys"]]

    def days_later(days):
        strongroom("down")
        os.environ.update(LD_PRELOAD=clock_library(), CLOCK_SECONDS=str(days * 86400))
        shift_boto3(days)
        strongroom("up")
        wait_for("a destruction is held", lambda: problems("destruction-held"))
        strongroom("confirm-clock")

    try:
        days_later(8)
        wait_for("the replica is deleted", lambda: not has(west, key))
        assert state(east) == ["PendingDeletion", None, date + timedelta(days=8)] and regions(east, key) == ("PRIMARY", EAST, [])
        days_later(16)
        wait_for("the primary key is deleted", lambda: not has(east, key) and f"kms:{key}" not in hsm_labels())
        assert metadata(east, kept)["KeyState"] == "PendingReplicaDeletion" and f"kms:{kept}" in hsm_labels()
    finally:
        strongroom("down")
