"""`up --kms-emulator`, as people use it who come from LocalStack or local-kms."""

import base64
import hmac
import re
import shlex

from cryptography.hazmat.primitives.asymmetric import ec, ed25519, mldsa, rsa
from harness import failure, raises, run, strongroom
from support import *

ACCOUNT = "000000000000"
USERS = f"arn:aws:iam::{ACCOUNT}:user/"
ROLE = f"arn:aws:iam::{ACCOUNT}:role/team/deploy"
TEST = {"AccessKeyId": "test", "SecretAccessKey": "test"}
east, west = (client(key=TEST, region_name=region) for region in ["us-east-1", "eu-west-1"])


def client_as(key, service, **options):
    return boto3.client(service, "us-east-1", aws_access_key_id=key["AccessKeyId"], aws_secret_access_key=key["SecretAccessKey"],
                        aws_session_token=key.get("SessionToken"), **options)


def key_id(number):
    return f"00000000-0000-4000-8000-{number:012}"


def seed_options(text):
    Path("seed.yaml").write_text(text)
    return "up", "--kms-seed", "seed.yaml"


def private_bytes(key, encoding="PEM", form="PKCS8"):
    return key.private_bytes(getattr(serialization.Encoding, encoding), getattr(serialization.PrivateFormat, form), serialization.NoEncryption())


def pem(key, form="PKCS8"):
    return "|" + "".join("\n          " + line for line in private_bytes(key, form=form).decode().splitlines())


def material_tag(material):
    return [{"TagKey": "_custom_key_material_", "TagValue": b64(material)}]


def test_the_lines_that_up_prints_are_all_that_a_client_needs():
    lines = re.findall(r"^  export (.*)", strongroom("up", "--kms-emulator"), re.M)
    env = dict(word.split("=") for line in lines for word in shlex.split(line))
    assert (env["AWS_ACCESS_KEY_ID"], env["AWS_REGION"]) == ("test", "us-east-1")
    # Checked first, because boto3 would otherwise call AWS.
    assert env["AWS_ENDPOINT_URL_KMS"] == env["AWS_ENDPOINT_URL_STS"] == os.environ["AWS_ENDPOINT_URL_STS"] == ENDPOINT
    program = """import boto3
print(boto3.client("sts").get_caller_identity()["Arn"], boto3.client("kms").create_key()["KeyMetadata"]["Arn"])"""
    output = run("python", "-c", program, env={"PATH": os.environ["PATH"], **env}, inherit_env=False)
    assert output.startswith(f"{USERS}emulator arn:aws:kms:us-east-1:{ACCOUNT}:key/")
    assert problems("kms-emulator")


def test_any_credentials_work_and_registered_keys_keep_their_user_and_rights():
    key = new_key()
    for stranger in [TEST, {"AccessKeyId": "x", "SecretAccessKey": "y", "SessionToken": "any token"}]:
        assert decrypted(encrypted(key), by=client_as(stranger, "kms")) == b"secret"
    assert send(ENDPOINT, b"{}", {"X-Amz-Target": "TrentService.ListKeys"})[0] == 200
    owner("access-key", "create", "--user", "reader", "--rights", "read-only", "--id", "reader")
    reader = {"AccessKeyId": "reader", "SecretAccessKey": "wrong", "SessionToken": "any token"}
    temporary = client_as(reader, "sts").get_session_token()["Credentials"]
    for caller in [reader, temporary]:
        assert client_as(caller, "sts").get_caller_identity()["Arn"] == USERS + "reader"
        client_as(caller, "kms").describe_key(KeyId=key)
        assert USERS + "reader" in refused("AccessDenied", encrypted, key=key, by=client_as(caller, "kms"))


def test_keys_aliases_and_grants_belong_to_the_region_of_their_request():
    assert client(key=TEST, region_name="ca-central-1").list_keys()["Keys"] == []
    made = {by: by.create_key()["KeyMetadata"] for by in [east, west]}
    for by, key in made.items():
        by.create_alias(AliasName="alias/same", TargetKeyId=key["KeyId"])
    for by, other in [(east, west), (west, east)]:
        key, prefix = made[by], f"arn:aws:kms:{by.meta.region_name}:{ACCOUNT}:"
        assert key["Arn"] == prefix + "key/" + key["KeyId"]
        assert by.describe_key(KeyId=prefix + "alias/same")["KeyMetadata"]["Arn"] == key["Arn"]
        assert key["Arn"] in str(by.list_keys()["Keys"]) and key["KeyId"] not in str(other.list_keys()["Keys"])
        alias, = by.list_aliases(KeyId=key["KeyId"])["Aliases"]
        assert (alias["AliasName"], alias["AliasArn"]) == ("alias/same", prefix + "alias/same")
        for name in [key["KeyId"], key["Arn"]]:
            refused("NotFound", other.describe_key, KeyId=name)
        refused("InvalidCiphertext", decrypted, blob=encrypted("alias/same", by=by), by=other)
    guest, key = client(key=access_key("guest", "none"), region_name="eu-west-1"), made[west]["Arn"]
    token = west.create_grant(KeyId=key, GranteePrincipal=USERS + "guest", Operations=["Encrypt"])["GrantToken"]
    encrypted(key, by=guest)
    assert [grant["KeyId"] for grant in west.list_grants(KeyId=key)["Grants"]] == [key]
    west.retire_grant(GrantToken=token)
    refused("AccessDenied", encrypted, key=key, by=guest)
    assert {event["awsRegion"] for event in events(REGION_DIR / "kms/events") if key in str(event["resources"])} == {"eu-west-1"}


def test_an_assumed_role_is_the_principal_that_policies_see():
    statement = {"Effect": "Allow", "Principal": {"AWS": ROLE}, "Action": "kms:*", "Resource": "*"}
    key = new_key(Policy=json.dumps({"Version": "2012-10-17", "Statement": [statement]}), BypassPolicyLockoutSafetyCheck=True)
    sts = client_as(TEST, "sts", config=Config(parameter_validation=False))
    assumed = sts.assume_role(RoleArn=ROLE, RoleSessionName="me@host", DurationSeconds=900)
    assert assumed["Credentials"]["Expiration"].tzinfo
    role = assumed["Credentials"]
    identity = client_as(role, "sts").get_caller_identity()
    assert identity["Arn"] == assumed["AssumedRoleUser"]["Arn"] == f"arn:aws:sts::{ACCOUNT}:assumed-role/deploy/me@host"
    assert (identity["UserId"], identity["Account"]) == (assumed["AssumedRoleUser"]["AssumedRoleId"], ACCOUNT)
    encrypted(key, by=client_as(role, "kms"))
    refused("AccessDenied", encrypted, key=key, by=east)
    # A token that was left in the environment does not change who another access key is.
    refused("AccessDenied", encrypted, key=key, by=client_as({**assumed["Credentials"], **TEST}, "kms"))
    for wrong in [{"RoleArn": "deploy"}, {"RoleSessionName": "<a b>"}, {"DurationSeconds": 1}]:
        with raises(ClientError, r"\(ValidationError\)"):
            sts.assume_role(**{"RoleArn": ROLE, "RoleSessionName": "me", **wrong})
    with raises(ClientError, r"\(InvalidAction\).*GetSessionToken"):
        sts.get_federation_token(Name="me")


def test_localstacks_tag_sets_the_material_and_is_kept_nowhere():
    material = bytes.fromhex(VECTORS["material"])
    tags = [{"TagKey": "_custom_id_", "TagValue": VECTORS["key_id"]}]
    key = west.create_key(Tags=tags + material_tag(material))["KeyMetadata"]["Arn"]
    vector = VECTORS["kms"][0]
    assert decrypted(bytes.fromhex(vector["ciphertext"]), by=west, EncryptionContext=vector["context"]).hex() == VECTORS["plaintext"]
    assert west.list_resource_tags(KeyId=key)["Tags"] == tags
    assert "only in CreateKey" in refused("Tag", west.tag_resource, KeyId=key, Tags=material_tag(material))
    assert b64(material) not in str(events(REGION_DIR / "kms/events"))

    short = b"sixteen bytes..."
    key = new_key("HMAC_256", "GENERATE_VERIFY_MAC", Tags=material_tag(short))
    assert kms.generate_mac(KeyId=key, Message=b"m", MacAlgorithm="HMAC_SHA_256")["Mac"] == hmac.digest(short, b"m", "sha256")
    twins = [{"TagKey": "_custom_id_", "TagValue": key_id(1)}, *material_tag(short)]
    for by in [east, west]:
        by.create_key(Tags=twins)
    assert decrypted(encrypted(key_id(1), by=east), by=west) == b"secret"

    private = ec.generate_private_key(ec.SECP256K1())
    tag = material_tag(private_bytes(private, "DER"))
    assert public_key(new_key("ECC_SECG_P256K1", "SIGN_VERIFY", Tags=tag)) == private.public_key()
    refused("IncorrectKeyMaterial", new_key, spec="ECC_NIST_P256", usage="SIGN_VERIFY", Tags=tag)
    refused("Tag", new_key, spec="ECC_NIST_P256", usage="SIGN_VERIFY", Tags=material_tag(short))
    refused("Tag", new_key, Tags=material_tag(b""))


def test_a_seed_gives_keys_their_ids_aliases_and_material_once():
    big, small, secret = rsa.generate_private_key(65537, 2048), ec.generate_private_key(ec.SECP384R1()), os.urandom(48)
    seed = f"""
Keys:
  Symmetric:
    Aes:
      - Metadata:
          KeyId: {VECTORS["key_id"]}
          Description: "Rotated: once"
        NextKeyRotation: "2099-01-31T13:00:00+01:00"
        BackingKeys: [{VECTORS["material"].upper()}, {"0" * 63}1]
      - Metadata: {{KeyId: {key_id(11)}, Origin: EXTERNAL}}
        BackingKeys: [{secret[:32].hex()}]
      - Metadata: {{KeyId: {key_id(12)}, Origin: EXTERNAL}}
    Hmac:
      - Metadata: {{KeyId: {key_id(13)}, KeySpec: HMAC_384, KeyUsage: GENERATE_VERIFY_MAC}}
        BackingKeys: [{secret.hex()}]
  Asymmetric:
    Rsa:
      - Metadata: {{KeyId: {key_id(14)}, KeyUsage: ENCRYPT_DECRYPT}}
        PrivateKeyPem: {pem(big)}
    Ecc:
      - Metadata: {{KeyId: {key_id(15)}, KeyUsage: SIGN_VERIFY}}
        PrivateKeyPem: {pem(small, "TraditionalOpenSSL")}
Aliases:
  - AliasName: alias/seeded
    TargetKeyId: {VECTORS["key_id"]}
  - AliasName: alias/aws/ssm
    TargetKeyId: {key_id(11)}
"""
    assert "new KMS keys: 6, new aliases: 2" in strongroom(*seed_options(seed))
    vector = VECTORS["kms"][0]
    assert decrypted(bytes.fromhex(vector["ciphertext"]), EncryptionContext=vector["context"]).hex() == VECTORS["plaintext"]
    assert encrypted("alias/seeded")[17:21] == (2).to_bytes(4, "big")
    assert described("alias/seeded")["Description"] == "Rotated: once"
    assert kms.get_key_rotation_status(KeyId=VECTORS["key_id"])["NextRotationDate"] == datetime(2099, 1, 31, 12, tzinfo=UTC)
    assert [described(key_id(number))["KeyState"] for number in [11, 12]] == ["Enabled", "PendingImport"]
    blob = encrypted("alias/aws/ssm")
    kms.delete_imported_key_material(KeyId=key_id(11))
    bring(key_id(11), secret[:32])
    assert decrypted(blob) == b"secret"
    assert kms.generate_mac(KeyId=key_id(13), Message=b"m", MacAlgorithm="HMAC_SHA_384")["Mac"] == hmac.digest(secret, b"m", "sha384")
    blob = encrypted(key_id(14), EncryptionAlgorithm="RSAES_OAEP_SHA_256")
    assert big.decrypt(blob, padding.OAEP(padding.MGF1(hashes.SHA256()), hashes.SHA256(), None)) == b"secret"
    signature = kms.sign(KeyId=key_id(15), Message=b"m", SigningAlgorithm="ECDSA_SHA_384")["Signature"]
    small.public_key().verify(signature, b"m", ec.ECDSA(hashes.SHA384()))

    kms.disable_key(KeyId=key_id(13))
    labels = hsm_labels()
    Path("windows.yaml").write_bytes(seed.replace("\n", "\r\n").encode("utf-16"))
    assert "new KMS keys: 0, new aliases: 0" in strongroom("up", env={"STRONGROOM_KMS_SEED": "windows.yaml"})
    assert hsm_labels() == labels and described(key_id(13))["KeyState"] == "Disabled"


def test_ciphertexts_of_local_kms_open_with_its_seed():
    key = "7c1f0b52-64d3-4f0a-9a57-0e2b8c6d1a94"
    strongroom(*seed_options(f"Keys: [{{KeyId: {key}, BackingKeys: [{bytes(range(32)).hex()}, {bytes(range(32, 64)).hex()}]}}]"))
    # From local-kms 3.11.7, with the first backing key, and with the second and a context.
    header = "S2Fybjphd3M6a21zOmV1LXdlc3QtMjoxMTExMjIyMjMzMzM6a2V5LzdjMWYwYjUyLTY0ZDMtNGYwYS05YTU3LTBlMmI4YzZkMWE5NA"
    first = base64.b64decode(header + "AAAADExsBvnhUH0QaI5S0xqDAd74lvAMo7ErHw7Dy6gpn8XP9e")
    second = base64.b64decode(header + "EAAADEVCK7VINUrhPkrSMjcqEhWWQVnbtmDqRrTrPolFoWGobz")
    assert decrypted(first) == decrypted(second, KeyId=key, EncryptionContext={"b": "2", "a": "1"}) == b"secret"
    assert decrypted(kms.re_encrypt(CiphertextBlob=first, DestinationKeyId=key)["CiphertextBlob"]) == b"secret"
    refused("IncorrectKey", decrypted, blob=first, KeyId=new_key())
    for bad in [second, first[:-1], first[:90], first[:76] + b"\2" + first[77:]]:
        refused("InvalidCiphertext", decrypted, blob=bad)


def test_a_seed_of_version_2_has_eddsa_and_ml_dsa_keys():
    keys = [(21, "ED25519_SHA_512", ed25519.Ed25519PrivateKey.generate()), (22, "ML_DSA_SHAKE_256", mldsa.MLDSA44PrivateKey.generate())]
    strongroom(*seed_options("Version: 2\nKeys:" + "".join(f"\n- KeyId: {key_id(number)}\n  Material:\n    PrivateKeyPem: {pem(key)}" for number, _, key in keys)))
    for number, algorithm, key in keys:
        signature = kms.sign(KeyId=key_id(number), Message=b"m", SigningAlgorithm=algorithm)["Signature"]
        key.public_key().verify(signature, b"m")
        kms.verify(KeyId=key_id(number), Message=b"m", Signature=signature, SigningAlgorithm=algorithm)


def test_a_faulty_seed_names_its_file_and_its_fault():
    for text, fault in [(f"Keys: [{{KeyId: {key_id(31)}, BackingKeys: [c0ffee]}}]", f"key {key_id(31)}: The key material is not of"),
                        (f"Aliases: [{{AliasName: alias/lost, TargetKeyId: {key_id(31)}}}]", "alias/lost: Key"),
                        ("Keys:\n\t- c0ffee", "line 2")]:
        error = failure(*seed_options(text))
        assert "seed.yaml" in error and fault in error and "c0ffee" not in error


def test_only_the_emulators_own_region_serves_its_account():
    assert "only the region that `up --kms-emulator` made" in failure("kms", "--listen", free_address())
    assert "--no-kms" in failure("up", "--kms-emulator", "--no-kms")


def test_variables_make_an_emulator_that_is_ready_only_with_its_seed():
    Path("first.yaml").write_text(f"Aliases: [{{AliasName: alias/first, TargetKeyId: {key_id(41)}}}]")
    env = {"STRONGROOM_DIR": os.path.abspath("second"), "STRONGROOM_KMS_EMULATOR": "1", "STRONGROOM_KMS_SEED": "first.yaml",
           "STRONGROOM_REGION": "eu-west-2", "STRONGROOM_ACCOUNT": "111122223333"}
    try:
        assert "alias/first" in failure("up", "--hsms", 1, "--address", HOST, "--port-offset", 200, env=env)
        failure("status", "--ready", env=env)
        with open("first.yaml", "a") as file:
            file.write(f"\nKeys: [{{KeyId: {key_id(41)}, BackingKeys: [{'ab' * 32}]}}]")
        strongroom("up", env=env)
        strongroom("status", "--ready", env=env)
        second = client(f"http://{HOST}:8751", TEST, region_name="eu-west-2")
        assert [key["KeyArn"] for key in second.list_keys()["Keys"]] == [f"arn:aws:kms:eu-west-2:111122223333:key/{key_id(41)}"]
    finally:
        strongroom("down", env=env)
