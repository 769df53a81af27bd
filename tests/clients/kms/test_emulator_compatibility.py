"""What LocalStack and local-kms take although AWS does not, their order in lists, and AWS's other partitions."""

import json
from pathlib import Path

import boto3
from harness import attempt, for_each, strongroom
from support import ENDPOINT, client, decrypted, described, encrypted, kms, new_alias, new_key, owner, refused, send

ACCOUNT = "000000000000"
ANYONE = {"Effect": "Allow", "Principal": "*", "Action": "kms:*", "Resource": "*"}


def policy(*changes):
    return json.dumps({"Version": "2012-10-17", "Statement": [ANYONE | it for it in changes]})


def listed(by, operation, expression, **members):
    return list(by.get_paginator(operation).paginate(PaginationConfig={"PageSize": 3}, **members).search(expression))


def test_lists_are_in_order_of_creation():
    by = client(region_name="ap-south-1")
    keys = [by.create_key()["KeyMetadata"]["KeyId"] for _ in range(8)]
    by.update_key_description(KeyId=keys[0], Description="changed")
    assert listed(by, "list_keys", "Keys[].KeyId") == keys
    names = ["alias/z", "alias/aws/s3", "alias/v1.0", "alias/b"]
    for name in names:
        by.create_alias(AliasName=name, TargetKeyId=keys[0])
    aliases = listed(by, "list_aliases", "Aliases[].AliasName")
    assert aliases[:4] == names and len(aliases) == len(set(aliases)) == 20
    grants = [by.create_grant(KeyId=keys[0], GranteePrincipal="anyone", Operations=["Sign"])["GrantId"] for _ in range(8)]
    assert listed(by, "list_grants", "Grants[].GrantId", KeyId=keys[0]) == grants


@for_each(["1234ABCD-12AB-34CD-56EF-1234567890AB", "test-key"])
def test_free_form_key_id_works_everywhere(name):
    arn = new_key(Tags=[{"TagKey": "_custom_id_", "TagValue": name}])
    assert arn.endswith(f":key/{name}") and described(arn)["KeyId"] == name
    assert kms.decrypt(CiphertextBlob=encrypted(new_alias(name)))["KeyId"] == arn
    kms.retire_grant(GrantToken=kms.create_grant(KeyId=name, GranteePrincipal=arn, Operations=["Encrypt"])["GrantToken"])
    assert kms.list_grants(KeyId=name)["Grants"] == []
    refused("NotFound", described, key=name + "0")
    assert "64 letters" in refused("Tag", new_key, Tags=[{"TagKey": "_custom_id_", "TagValue": name + "."}])


def test_lax_requests_are_accepted():
    key = new_key(Policy="", CustomerMasterKeySpec="SYMMETRIC_DEFAULT", Tags=[{"TagKey": "teams", "TagValue": "a, b (c)"}])
    assert len(kms.generate_data_key(KeyId=key, GrantTokens=["any"])["Plaintext"]) == 32
    alias, rsa = new_alias(key), kms.create_key(KeySpec="RSA_2048")["KeyMetadata"]["KeyId"]
    assert "kms:*" in kms.get_key_policy(KeyId=alias)["Policy"]
    kms.update_alias(AliasName=alias, TargetKeyId=rsa)
    assert decrypted(encrypted(alias), KeyId=rsa) == b"secret"
    kms.disable_key(KeyId=alias)
    assert kms.get_public_key(KeyId=rsa)["KeySpec"] == "RSA_2048"
    assert send(ENDPOINT, b"", {"X-Amz-Target": "TrentService.CreateKey"})[0] == 200
    refused("Validation", kms.create_grant, KeyId=key, GranteePrincipal="anyone", Operations=["Fly"])


@for_each(["my policy", "{}", policy({"Principal": {"AWS": "123456789012"}})])
def test_unusable_policy_is_stored_and_the_next_one_applies(text):
    key = new_key(Policy=text)
    assert kms.get_key_policy(KeyId=key)["Policy"] == text
    encrypted(key)
    kms.put_key_policy(KeyId=key, Policy=policy({}, {"Effect": "Deny", "Action": ["kms:Encrypt", "kms:Mistyped"]}))
    refused("AccessDenied", encrypted, key=key)
    kms.put_key_policy(KeyId=key, Policy=text)
    encrypted(key)


def policy_faults():
    output = attempt("kms", "check-policies").stdout
    return {it["KeyArn"]: " ".join(it["WouldBeRefused"]) for it in json.loads(output)}


@for_each([
    ("us-east-1", "my policy", "not JSON", True),
    ("us-gov-east-1", policy({"Effect": "Deny"}), "locks its author out", True),
    ("eu-west-3", policy({}, {"Effect": "Deny", "Action": "kms:Mistyped"}), "matches no KMS action", False),
])
def test_faulty_policy_is_reported_until_it_is_reset(region, text, cause, is_ignored):
    by, before = client(region_name=region), policy_faults()
    # Sound policies, and records of another kind, give no finding.
    by.describe_key(KeyId="alias/aws/sqs")
    by.create_key(Policy=policy({"Resource": "arn:aws:kms:*"}))
    arn = by.create_key(Policy=text)["KeyMetadata"]["Arn"]
    fault = policy_faults()[arn]
    assert cause in fault and ("applies the default policy" in fault) == is_ignored
    owner("reset-policy", arn)
    assert policy_faults() == before


def test_seed_takes_references_and_members_without_effect():
    Path("references.yaml").write_text(f"""
Keys:
- &first {{Metadata: {{KeyId: seed-z, Enabled: true}}, BackingKeys: [{"ab" * 32}]}}
- {{<<: *first, Metadata: {{KeyId: &id seed-a}}}}
Aliases: [{{AliasName: alias/referred, AliasArn: any, TargetKeyId: *id}}]""")
    strongroom("up", "--kms-seed", "references.yaml")
    assert listed(kms, "list_keys", "Keys[].KeyId")[-2:] == ["seed-z", "seed-a"]
    assert described("alias/referred")["KeyId"] == "seed-a"


def restricted_key(by, partition):
    """Its policy allows Encrypt and Decrypt, and denies GenerateDataKey. Only a grant allows DescribeKey."""
    iam = f"arn:{partition}:iam::{ACCOUNT}:"
    user = iam + "user/emulator"
    key = by.create_key(Policy=policy(
        {"Principal": {"AWS": iam + "root"}, "Action": ["kms:Put*", "kms:*Grant*", "kms:Generate*"]},
        {"Action": "kms:??crypt", "Resource": f"arn:{partition}:kms:*", "Condition": {"ArnEquals": {"aws:PrincipalArn": user}}},
        {"Effect": "Deny", "Principal": {"AWS": user}, "Action": "kms:GenerateDataKey"},
    ))["KeyMetadata"]["KeyId"]
    refused("AccessDenied", by.describe_key, KeyId=key)
    by.create_grant(KeyId=key, GranteePrincipal=user, Operations=["DescribeKey"])
    return f"arn:{partition}:kms:{by.meta.region_name}:{ACCOUNT}:key/{key}", encrypted(key, by=by)


def check_restricted_key(by, partition, arn, ciphertext):
    assert by.describe_key(KeyId=arn)["KeyMetadata"]["Arn"].startswith(f"arn:{partition}:kms:")
    assert decrypted(ciphertext, by=by) == b"secret"
    assert by.decrypt(CiphertextBlob=ciphertext, KeyId=arn)["KeyId"] == arn
    assert "explicit deny" in refused("AccessDenied", by.generate_data_key, KeyId=arn, KeySpec="AES_256")
    assert by.list_grants(KeyId=arn, GranteePrincipal=f"arn:{partition}:iam::{ACCOUNT}:user/emulator")["Grants"]


@for_each([("us-gov-west-1", "aws-us-gov"), ("cn-north-1", "aws-cn")])
def test_arns_follow_the_partition_and_older_ones_still_work(region, partition):
    by = client(region_name=region, aws_access_key_id="any", aws_secret_access_key="any")
    for written in ["aws", partition]:
        check_restricted_key(by, partition, *restricted_key(by, written))
    sts = boto3.client("sts", region, endpoint_url=ENDPOINT)
    assert sts.get_caller_identity()["Arn"].startswith(f"arn:{partition}:iam::")
    assumed = sts.assume_role(RoleArn=f"arn:{partition}:iam::{ACCOUNT}:role/a", RoleSessionName="me")
    assert assumed["AssumedRoleUser"]["Arn"] == f"arn:{partition}:sts::{ACCOUNT}:assumed-role/a/me"
