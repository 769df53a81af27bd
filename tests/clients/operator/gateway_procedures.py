"""The procedures for the gateways of a cluster of servers. Real clients show the effect, on a random server."""

import base64
import json
import time

from botocore.exceptions import ClientError
from harness import run, shell
from kmip.core import enums
from procedures import runs
from server_procedures import OWNER


def is_allowed(request, **parameters):
    try:
        request(**parameters)
    except ClientError as error:
        if error.response["ResponseMetadata"]["HTTPStatusCode"] >= 500:
            raise
        return False
    return True


def identity_token(key_file, claims):
    def encode(data):
        return base64.urlsafe_b64encode(data).rstrip(b"=")

    signed = b".".join(encode(json.dumps(part).encode()) for part in [{"alg": "RS256"}, claims])
    return (signed + b"." + encode(run("openssl", "dgst", "-sha256", "-sign", key_file, input=signed, text=False))).decode()


@runs("kms init", "kms access-key list", "kms access-key delete", "kms check-policies", "kms reset-policy")
def manage_kms_access(cluster, terminal, random):
    def is_listed():
        return access["AccessKeyId"] in [it["AccessKeyId"] for it in terminal.run(f"kms access-key list {OWNER}")]

    access = terminal.run(f"kms access-key create --user {terminal.name} --rights full {OWNER}")
    kms = cluster.gateways.aws_client("kms", random.choice(cluster.members).name, access)
    terminal.expect(is_listed(), True)
    terminal.expect_soon(lambda: is_allowed(kms.list_keys), True)
    stranger = {"Effect": "Allow", "Principal": {"AWS": "arn:aws:iam::111122223333:user/nobody"}, "Action": "kms:*", "Resource": "*"}
    policy = json.dumps({"Version": "2012-10-17", "Statement": [stranger]})
    key = kms.create_key(Policy=policy, BypassPolicyLockoutSafetyCheck=True)["KeyMetadata"]
    terminal.expect(terminal.run(f"kms init {OWNER}")["Account"], key["AWSAccountId"])
    terminal.expect((terminal.run(f"kms check-policies {OWNER}"), is_allowed(kms.describe_key, KeyId=key["Arn"])), ([], False))
    terminal.run(f"kms reset-policy {key['KeyId']} {OWNER}")
    terminal.expect_soon(lambda: is_allowed(kms.describe_key, KeyId=key["Arn"]), True)
    terminal.run(f"kms access-key delete {access['AccessKeyId']} {OWNER}")
    terminal.expect((is_listed(), is_allowed(kms.list_keys)), (False, False))


@runs("kms role set", "kms role list", "kms role revoke-sessions")
def assume_a_kms_role(cluster, terminal, random):
    name, host = terminal.name, random.choice(cluster.members).name
    claims = {"iss": f"https://{name}.test", "aud": "kms", "sub": name, "exp": int(time.time()) + 3600}
    shell(f"openssl genrsa -out {name}.key 2048; openssl pkey -in {name}.key -pubout -out {name}.pub")
    terminal.cli(f"user issuer set --name {name} --issuer {claims['iss']} --audience kms --keys {name}.pub")
    binding = terminal.cli(f"user binding add --username kms_gateway --issuer {name} --subject {name} --kms-role {name}")["binding"]
    terminal.run(f"kms role set {name} --rights read-only {OWNER}")
    [role] = [it for it in terminal.run(f"kms role list {OWNER}") if it["Arn"].endswith(name)]
    terminal.expect(role["Rights"], "ReadOnly")
    assumed = cluster.gateways.aws_client("sts", host, cluster.gateways.access).assume_role_with_web_identity(
        RoleArn=role["Arn"], RoleSessionName=name, WebIdentityToken=identity_token(f"{name}.key", claims))
    kms = cluster.gateways.aws_client("kms", host, assumed["Credentials"])
    terminal.expect((is_allowed(kms.list_keys), is_allowed(kms.create_key)), (True, False))
    terminal.run(f"kms role revoke-sessions {OWNER}")
    terminal.expect_soon(lambda: is_allowed(kms.list_keys), False)
    # After `kit rotate`, `status` would warn of these for good.
    terminal.cli(f"user binding remove --id {binding['id']}")
    terminal.cli(f"user issuer remove --name {name}")


@runs("kms xks create", "kms xks set", "kms xks list", "kms xks delete")
def manage_xks_access(cluster, terminal, random):
    def principals():
        return [it["Principals"] for it in terminal.run(f"kms xks list {OWNER}") if it["AccessKeyId"] == access_key_id]

    terminal.make_key("--attributes encrypt=true decrypt=true extractable=false")
    terminal.cli(f"key transfer --filter attr.label={terminal.name} --username kms_gateway")
    access_key_id = terminal.run(f"kms xks create --key {terminal.name} {OWNER}")["XksProxyAuthenticationCredential"]["AccessKeyId"]
    principal = f"arn:aws:iam::111122223333:user/{terminal.name}"
    terminal.run(f"kms xks set {access_key_id} --key {terminal.name} --principal {principal} {OWNER}")
    terminal.expect(principals(), [[principal]])
    terminal.run(f"kms xks delete {access_key_id} {OWNER}")
    terminal.expect(principals(), [])


@runs("kmip client list", "kmip client remove", "kmip list-deleted", "kmip undelete")
def undelete_a_kmip_object(cluster, terminal, random):
    def is_listed():
        return name in [it["name"] for it in terminal.run(f"kmip client list {OWNER}")]

    name, host = terminal.name, random.choice(cluster.members).name
    terminal.run(f"kmip client add {name} --may-fetch --out {name} {OWNER}")
    terminal.expect(is_listed(), True)
    with cluster.gateways.kmip(host, name) as client:
        key = client.create(enums.CryptographicAlgorithm.AES, 256)
        value = client.get(key).value
        client.destroy(key)
    terminal.expect([it["id"] for it in terminal.run(f"kmip list-deleted {OWNER}") if it["group"] == name], [key])
    terminal.run(f"kmip undelete {key} {OWNER}")
    with cluster.gateways.kmip(host, name) as client:
        terminal.expect(client.get(key).value, value)
    terminal.run(f"kmip client remove {name} {OWNER}")
    terminal.expect(is_listed(), False)


PROCEDURES = [manage_kms_access, assume_a_kms_role, manage_xks_access, undelete_a_kmip_object]
