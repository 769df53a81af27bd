"""Tokens and key sets that PyJWT makes: algorithms, skipped keys, and CI subjects that end in a tag."""

import time

import jwt
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa
from harness import execute, for_each, raises, run, strongroom
from support import *

ISSUER, AUDIENCE = "https://git.example", "hsm.example"
RSA_KEY = rsa.generate_private_key(65537, 2048)
KEYS = {**dict.fromkeys(["RS256", "RS384", "RS512", "PS256", "PS384", "PS512"], RSA_KEY),
        "ES256": ec.generate_private_key(ec.SECP256R1()), "ES384": ec.generate_private_key(ec.SECP384R1())}
SKIPPED = {"ES512": ec.generate_private_key(ec.SECP521R1()), "EdDSA": ed25519.Ed25519PrivateKey.generate()}
ADMIN = {"CLOUDHSM_ROLE": "admin", "CLOUDHSM_PIN": "admin:" + json.loads((REGION_DIR / "dev-credentials").read_text())["admin"]["password"]}


def admin(*args):
    return json.loads(run("cloudhsm-cli", "user", *args, env=ADMIN))["data"]


def jwk(algorithm, **members):
    key = {**KEYS, **SKIPPED}[algorithm].public_key()
    return {**jwt.get_algorithm_by_name(algorithm).to_jwk(key, as_dict=True), "alg": algorithm, "kid": algorithm, **members}


def trust(keys):
    Path("keys").write_text(keys if isinstance(keys, str) else json.dumps({"keys": keys}))
    return admin("issuer", "set", "--name", "ci", "--issuer", ISSUER, "--audience", AUDIENCE, "--keys", "keys")["issuer"]


def bind(subject, *options, user="crypto_user"):
    return admin("binding", "add", "--username", user, "--issuer", "ci", "--subject", subject, *options)["binding"]


def token(algorithm="RS256", subject="job", kid=None):
    claims = {"iss": ISSUER, "aud": AUDIENCE, "sub": subject, "exp": int(time.time()) + 3600}
    return jwt.encode(claims, {**KEYS, **SKIPPED}[algorithm], algorithm, {"kid": kid or algorithm})


def logs_in(text):
    Path("token").write_text(text)
    env = {name: value for name, value in os.environ.items() if name != "CLOUDHSM_PIN"}
    env.update(CLOUDHSM_ROLE="crypto-user", STRONGROOM_LOGIN_TOKEN_FILE="token")
    return execute("cloudhsm-cli", "user", "binding", "list", env=env, inherit_env=False).returncode == 0


def test_mixed_key_set_serves_each_algorithm_and_names_the_rest():
    issuer = trust([*map(jwk, [*KEYS, *SKIPPED]), jwk("RS256", kid="wrap", key_ops=["encrypt", "wrapKey"])])
    bind("job")
    assert issuer["keys"] == sorted(f"{it} {it}" for it in KEYS)
    assert issuer["skipped-keys"] == ['key "ES512": its crv is "P-521", not P-256 or P-384', 'key "EdDSA": its kty is "OKP", not RSA or EC',
                                      'key "wrap": its key_ops are ["encrypt","wrapKey"], not a list with verify']
    assert [it for it in [*KEYS, *SKIPPED] if logs_in(token(it))] == list(KEYS)
    assert not logs_in(token("RS256", kid="wrap")) and not logs_in(token("PS256", kid="RS256"))


def test_pem_keys_need_no_algorithm():
    form = serialization.Encoding.PEM, serialization.PublicFormat.SubjectPublicKeyInfo
    assert "skipped-keys" not in trust("".join(KEYS[it].public_key().public_bytes(*form).decode() for it in ["RS256", "ES384"]))
    bind("job")
    assert [it for it in ["RS256", "PS512", "ES384", "ES256"] if not logs_in(token(it))] == ["ES256"]


@for_each(["repo:acme/shop:ref:refs/tags/v", "project_path:acme/shop:ref_type:tag:ref:v"])
def test_one_binding_serves_every_release(start):
    trust([jwk("RS256")])
    pattern, other = start + "*", token(subject=start.replace("shop", "shop2") + "1.0")
    bind(pattern)
    assert logs_in(token(subject=start + "1.0")) and not logs_in(other)

    binding = bind(pattern, "--kms-role", "release", user="kms_gateway")
    owner("role", "set", "release", "--rights", "use")
    sts = boto3.client("sts", endpoint_url=ENDPOINT)
    request = {"RoleArn": IAM + "role/release", "RoleSessionName": "job"}
    with raises(ClientError, "AccessDenied"):
        sts.assume_role_with_web_identity(**request, WebIdentityToken=other)
    assumed = sts.assume_role_with_web_identity(**request, WebIdentityToken=token(subject=start + "2.0"))
    assert assumed["SubjectFromWebIdentityToken"] == start + "2.0"
    encrypted(EXAMPLE, by=client(ENDPOINT, assumed["Credentials"], aws_session_token=assumed["Credentials"]["SessionToken"]))

    assert binding["subject"] == pattern and binding in admin("binding", "list")["bindings"]
    strongroom("audit", "export", "--archive", "archive", env=ADMIN)
    [rows] = [it["rows"] for it in json.loads(strongroom("report", "archive", "--json"))["sections"] if it["id"] == "bindings"]
    assert [it["kms_role"] for it in rows if it["subject"] == pattern] == [None, "release"]
    logs = sorted(Path("archive").glob("*/*.audit"))
    records = [json.loads(it) for it in strongroom("audit", "query", *logs, env=ADMIN).splitlines()]
    uses = [(it["command"], it["subject"]) for it in records if it.get("detail") == "matches " + pattern]
    assert uses == [("open-login", start + "1.0"), ("assume-kms-role", start + "2.0")]
