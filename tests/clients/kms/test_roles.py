"""AssumeRoleWithWebIdentity, and what a role's temporary credentials may do."""

import sys
import time
from concurrent.futures import ThreadPoolExecutor

from cryptography.hazmat.primitives.asymmetric import rsa
from harness import failure, run, wait_for
from support import *

ISSUER, AUDIENCE, SUBJECT = "https://issuer.example", "kms.example", "system:serviceaccount:shop:web"
ISSUER_KEY = rsa.generate_private_key(65537, 2048)
SESSIONS = "arn:aws:sts::111122223333:assumed-role/"


def admin(*args):
    password = json.loads((REGION_DIR / "dev-credentials").read_text())["admin"]["password"]
    return json.loads(run("cloudhsm-cli", "user", *args, env={"CLOUDHSM_ROLE": "admin", "CLOUDHSM_PIN": f"admin:{password}"}))["data"]


def bind(role, *options, subject=SUBJECT, user="kms_gateway"):
    return admin("binding", "add", "--username", user, "--issuer", "test", "--subject", subject, "--kms-role", role, *options)["binding"]["id"]


def b64url(data):
    return base64.urlsafe_b64encode(data).decode().rstrip("=")


def jwt(key=ISSUER_KEY, **changes):
    claims = {"iss": ISSUER, "aud": AUDIENCE, "sub": SUBJECT, "exp": int(time.time()) + 3600, **changes}
    signed = ".".join(b64url(json.dumps(part).encode()) for part in [{"alg": "RS256"}, claims])
    return signed + "." + b64url(key.sign(signed.encode(), padding.PKCS1v15(), hashes.SHA256()))


def sts(endpoint=ENDPOINT, key=None):
    names = {"aws_access_key_id": "AccessKeyId", "aws_secret_access_key": "SecretAccessKey", "aws_session_token": "SessionToken"}
    config = Config(retries={"total_max_attempts": 1}, parameter_validation=False)
    return boto3.client("sts", endpoint_url=endpoint, config=config, **{name: key[it] for name, it in names.items() if key})


STS = sts()


def assume(role, by=STS, **members):
    return by.assume_role_with_web_identity(**{"RoleArn": f"{IAM}role/{role}", "RoleSessionName": "pod", "WebIdentityToken": jwt(), **members})


def credentials(role, **members):
    return assume(role, **members)["Credentials"]


def kms_as(key, endpoint=ENDPOINT):
    return client(endpoint, key, aws_session_token=key["SessionToken"])


def error_of(operation, *args, **members):
    try:
        operation(*args, **members)
    except ClientError as error:
        return error.response["Error"]["Code"]


def policy(*statements):
    first = {"Principal": {"AWS": IAM + "user/admin"}, "Action": "kms:*"}
    defaults = {"Effect": "Allow", "Resource": "*", "Action": "kms:Encrypt"}
    return json.dumps({"Version": "2012-10-17", "Statement": [{**defaults, **it} for it in [first, *statements]]})


Path("issuer.pem").write_bytes(ISSUER_KEY.public_key().public_bytes(serialization.Encoding.PEM, serialization.PublicFormat.SubjectPublicKeyInfo))
admin("issuer", "set", "--name", "test", "--issuer", ISSUER, "--audience", AUDIENCE, "--keys", "issuer.pem")
bind("shop")
owner("role", "set", "shop", "--rights", "use")
second = UNTIL_EXIT.enter_context(gateway("--events", "role-events"))


def test_concurrent_first_sessions_work_on_both_gateways():
    clients = [STS, sts(second.url)]
    with ThreadPoolExecutor(12) as pool:
        keys = list(pool.map(lambda by: credentials("shop", by=by), clients * 6))
    assert len({key["SecretAccessKey"] for key in keys}) == 12
    for key in keys[:4]:
        assert decrypted(encrypted(EXAMPLE, by=kms_as(key)), by=kms_as(key, second.url)) == b"secret"


def test_sdk_encrypts_with_only_the_web_identity_variables():
    Path("token").write_text(jwt() + "\n")
    env = {"AWS_ROLE_ARN": IAM + "role/shop", "AWS_WEB_IDENTITY_TOKEN_FILE": "token", "AWS_DEFAULT_REGION": "sr-central-1",
           "AWS_ENDPOINT_URL": "https://" + os.environ["STRONGROOM_KMS_TLS"], "AWS_CA_BUNDLE": os.environ["STRONGROOM_KMS_CA_FILE"],
           "AWS_EC2_METADATA_DISABLED": "true", "HOME": os.getcwd()}
    program = "import boto3; print(boto3.client('kms').encrypt(KeyId='alias/example', Plaintext=b'pod')['CiphertextBlob'].hex())"
    assert decrypted(bytes.fromhex(run(sys.executable, "-c", program, env=env, inherit_env=False))) == b"pod"


def test_caller_identity_names_the_session_or_user():
    assumed = assume("shop")
    assert [assumed[it] for it in ["SubjectFromWebIdentityToken", "Provider", "Audience"]] == [SUBJECT, ISSUER, AUDIENCE]
    identity = sts(key=assumed["Credentials"]).get_caller_identity()
    assert assumed["AssumedRoleUser"] == {"AssumedRoleId": identity["UserId"], "Arn": identity["Arn"]}
    assert identity["Arn"] == SESSIONS + "shop/pod"
    assert STS.get_caller_identity()["Arn"] == IAM + "user/admin"
    for member, code in [("SecretAccessKey", "SignatureDoesNotMatch"), ("SessionToken", "InvalidClientTokenId")]:
        assert error_of(sts(key={**assumed["Credentials"], member: "wrong"}).get_caller_identity) == code


def test_bad_token_or_parameter_is_refused():
    unsigned = b64url(b'{"alg":"none"}') + "." + jwt().split(".")[1] + "."
    for token in [jwt(aud="other"), jwt(iss="https://other.example"), jwt(rsa.generate_private_key(65537, 2048)), unsigned, "text"]:
        assert error_of(assume, "shop", WebIdentityToken=token) == "InvalidIdentityToken"
    assert error_of(assume, "shop", WebIdentityToken=jwt(exp=int(time.time()) - 3600)) == "ExpiredTokenException"
    for members in [{"WebIdentityToken": jwt(sub="other")}, {"RoleArn": "arn:aws:iam::444455556666:role/shop"},
                    *({"RoleArn": IAM + it} for it in ["role/other", "role/", "role/path/shop", "user/admin", "root"])]:
        assert error_of(assume, "shop", **members) == "AccessDenied", members
    for members in [{"Policy": "{}"}, {"PolicyArns": [{"arn": IAM + "policy/p"}]}, {"ProviderId": "issuer.example"},
                    {"DurationSeconds": 899}, {"DurationSeconds": 43201}, {"RoleSessionName": "a/b"}, {"WebIdentityToken": "a" * 20000}]:
        assert error_of(assume, "shop", **members) == "ValidationError", members
    assert error_of(assume, "shop", WebIdentityToken="a" * 2**20) == "RequestEntityTooLargeException"
    assume("shop", PolicyArns=[])


def test_role_of_another_account_or_the_plugin_is_refused():
    bind("foreign", user=os.environ["CLOUDHSM_PIN"].split(":")[0])
    assert [error_of(assume, name) for name in ["foreign", "kubernetes"]] == ["AccessDenied"] * 2


def test_tampered_credentials_are_refused():
    key, other = credentials("shop"), credentials("shop")
    renamed = b64url(base64.urlsafe_b64decode(key["SessionToken"] + "==").replace(b"pod", b"dop"))
    for token in [renamed, key["SessionToken"][:-4], other["SessionToken"], None]:
        refused("UnrecognizedClient", kms_as({**key, "SessionToken": token}).list_keys)
    refused("InvalidSignature", kms_as({**key, "SecretAccessKey": other["SecretAccessKey"]}).list_keys)


def test_role_has_no_rights_until_they_are_set():
    bind(role := "app0")
    app = kms_as(credentials(role))
    assert f"User: {SESSIONS}{role}/pod " in refused("AccessDenied", encrypted, key=EXAMPLE, by=app)
    refused("AccessDenied", app.list_keys)
    owner("role", "set", role, "--rights", "use")
    encrypted(EXAMPLE, by=app)
    refused("AccessDenied", app.create_key)
    listed, = [it for it in owner("role", "list") if it["Arn"] == f"{IAM}role/{role}"]
    assert (listed["Rights"], listed["Bindings"][0]["Subject"]) == ("Use", SUBJECT)
    owner("role", "set", role, "--rights", "none")
    refused("AccessDenied", encrypted, key=EXAMPLE, by=app)
    assert "no binding names" in failure("kms", "role", "set", "typo", "--rights", "use")


def test_policies_and_grants_name_the_role_or_its_session():
    bind(role := "app1")
    apps = [kms_as(credentials(role, RoleSessionName=name)) for name in ["pod", "job"]]
    allowed = lambda key: [{None: True, "AccessDeniedException": False}[error_of(encrypted, key, by=app)] for app in apps]
    arn, session, everyone = f"{IAM}role/{role}", f"{SESSIONS}{role}/pod", {"Principal": "*"}
    for principal, expected in [(arn, [True, True]), (session, [True, False]), (IAM + "role/shop", [False, False])]:
        named = {"Principal": {"AWS": principal}}
        assert allowed(new_key(Policy=policy(named))) == expected
        assert allowed(new_key(Policy=policy(everyone, {"Effect": "Deny", **named}))) == [not it for it in expected]
        assert allowed(new_key(Policy=policy(everyone, {"Effect": "Deny", "NotPrincipal": {"AWS": principal}}))) == [principal == arn] * 2
        key = new_key()
        kms.create_grant(KeyId=key, GranteePrincipal=principal, Operations=["Encrypt"])
        assert allowed(key) == expected
    by_condition = lambda value: policy({**everyone, "Condition": {"ArnEquals": {"aws:PrincipalArn": value}}})
    assert allowed(new_key(Policy=by_condition(arn))) == [True, True]
    assert arn in refused("MalformedPolicyDocument", new_key, Policy=by_condition(session))
    for mistyped in [arn.replace("app", "App"), session.replace("app", "App"), SESSIONS + role]:
        assert arn in refused("MalformedPolicyDocument", new_key, Policy=policy({"Principal": {"AWS": mistyped}}))


def test_removed_binding_ends_only_its_sessions():
    binding = bind("shop", subject="job")
    key, kept = credentials("shop", WebIdentityToken=jwt(sub="job")), credentials("shop")
    apps = [kms_as(key), kms_as(key, second.url)]
    assert all(encrypted(EXAMPLE, by=app) for app in apps)
    admin("binding", "remove", "--id", binding)
    assert error_of(assume, "shop", WebIdentityToken=jwt(sub="job")) == "AccessDenied"
    bind("shop", subject="job")
    for app in apps:
        assert wait_for("the session ends", lambda: error_of(encrypted, EXAMPLE, by=app)) == "UnrecognizedClientException"
    encrypted(EXAMPLE, by=kms_as(kept))


def test_revoked_sessions_end_on_every_gateway():
    key = credentials("shop", by=sts(second.url))
    encrypted(EXAMPLE, by=kms_as(key))
    owner("role", "revoke-sessions")
    renewed = credentials("shop", by=sts(second.url))
    for endpoint in [ENDPOINT, second.url]:
        refused("UnrecognizedClient", encrypted, key=EXAMPLE, by=kms_as(key, endpoint))
        encrypted(EXAMPLE, by=kms_as(renewed, endpoint))


@own_environment()
def test_credentials_expire_by_duration_or_maximum_age():
    bind("shop", "--max-age", "1h", subject="brief")
    default, long = credentials("shop"), credentials("shop", DurationSeconds=43200)
    capped = credentials("shop", DurationSeconds=43200, WebIdentityToken=jwt(sub="brief"))
    shift_boto3(1 / 12)
    with gateway(env={"LD_PRELOAD": clock_library(), "CLOCK_SECONDS": "7200"}) as later:
        errors = [error_of(encrypted, EXAMPLE, by=kms_as(key, later.url)) for key in [default, capped, long]]
    assert errors == ["ExpiredTokenException", "ExpiredTokenException", None]


def test_events_name_role_and_subject_without_secrets():
    token = jwt()
    key = credentials("shop", by=sts(second.url), WebIdentityToken=token)
    encrypted(EXAMPLE, by=kms_as(key, second.url))
    assumed, used = [it for it in events("role-events") if key["AccessKeyId"] in str(it)]
    assert (assumed["eventSource"], assumed["eventName"]) == ("sts.amazonaws.com", "AssumeRoleWithWebIdentity")
    assert [assumed["userIdentity"][it] for it in ["type", "userName", "identityProvider"]] == ["WebIdentityUser", SUBJECT, ISSUER]
    identity = used["userIdentity"]
    assert (identity["type"], identity["arn"]) == ("AssumedRole", SESSIONS + "shop/pod")
    assert identity["sessionContext"]["sessionIssuer"]["arn"] == assumed["requestParameters"]["roleArn"] == IAM + "role/shop"
    written = str(events("role-events")) + second.log.read_text()
    assert not any(it in written for it in [*token.split(".")[1:], key["SecretAccessKey"], key["SessionToken"]])


def test_each_day_adds_one_session_key_and_old_ones_are_deleted():
    session_keys = lambda: [label for label in hsm_labels() if label.startswith("kms:session-key/")]
    Path("offset").write_bytes(bytes(8))
    with gateway(env={"LD_PRELOAD": clock_library(), "CLOCK_FILE": os.path.abspath("offset")}) as later, open("offset", "r+b") as offset:
        by, today = sts(later.url), kms_as(credentials("shop"))
        for days in range(10, 15):
            os.pwrite(offset.fileno(), (days * 86400).to_bytes(8, sys.byteorder), 0)
            assume("shop", by=by)
            if days == 10:
                encrypted(EXAMPLE, by=today)
    assert len(session_keys()) == 4
