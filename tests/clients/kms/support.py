"""What the tests of the KMS gateway share. They run where `strongroom env` was evaluated, in a folder of their own."""

import atexit
import base64
import contextlib
import hashlib
import http.client
import itertools
import json
import os
import signal
import subprocess
import sys
import uuid
from datetime import UTC, datetime, timedelta
from pathlib import Path
from unittest import mock
from urllib.parse import urlsplit

import boto3
import botocore.auth
from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.config import Config
from botocore.credentials import Credentials
from botocore.exceptions import ClientError
from cryptography.hazmat.primitives import hashes, keywrap, serialization
from cryptography.hazmat.primitives.asymmetric import padding
from harness import attempt, raises, run, strongroom, wait_for

HERE = Path(__file__).resolve().parent
VECTORS = json.loads((HERE.parents[2] / "docs/spec/vectors/kms.json").read_text())
REGION_DIR = Path(os.environ["STRONGROOM_DIR"])
ENDPOINT = os.environ["AWS_ENDPOINT_URL_KMS"]
HOST = urlsplit(ENDPOINT).hostname
ARN = "arn:aws:kms:sr-central-1:111122223333:"
IAM = "arn:aws:iam::111122223333:"
EXAMPLE = "alias/example"
COMMON_ERRORS = {"AccessDeniedException", "ValidationException", "UnrecognizedClientException", "InvalidSignatureException",
                 "ExpiredTokenException", "ThrottlingException", "RequestEntityTooLargeException", "UnsupportedOperationException"}
SUCCEEDED = set()
PORTS = itertools.count(8600)
UNTIL_EXIT = contextlib.ExitStack()
atexit.register(UNTIL_EXIT.close)


def fits(shape, value):
    """boto3 passes over a member or a value that the model lacks. Stricter SDKs don't."""
    kinds = {"structure": dict, "map": dict, "list": list, "boolean": bool, "integer": int, "timestamp": (int, float)}
    assert isinstance(value, kinds.get(shape.type_name, str)), shape
    if shape.type_name == "structure":
        for name, member in value.items():
            fits(shape.members[name], member)
    elif shape.type_name == "list":
        for item in value:
            fits(shape.member, item)
    # That one repeats KeySpec, and the model no longer adds values to it.
    elif shape.type_name == "string" and shape.name != "CustomerMasterKeySpec":
        assert not shape.enum or value in shape.enum


def check_against_model(http_response, parsed, model, **_):
    if "Error" in parsed:
        allowed = COMMON_ERRORS | {shape.name for shape in model.error_shapes}
        assert parsed["Error"]["Code"] in allowed or model.name == "CreateKey", (model.name, parsed)
        return
    SUCCEEDED.add(model.name)
    if model.output_shape:
        fits(model.output_shape, json.loads(http_response.content))


def client(endpoint=ENDPOINT, key=None, **options):
    """It never retries, and leaves all checks of input to the gateway."""
    if key:
        options.update(aws_access_key_id=key["AccessKeyId"], aws_secret_access_key=key["SecretAccessKey"])
    config = Config(retries={"total_max_attempts": 1}, parameter_validation=False)
    made = boto3.client("kms", endpoint_url=endpoint, config=config, **options)
    made.meta.events.register("after-call", check_against_model)
    return made


kms = client()


def owner(*words, **options):
    return json.loads(strongroom("kms", *words, **options) or "null")


def cli(*words):
    """cloudhsm-cli as the gateway's crypto user."""
    return json.loads(run("cloudhsm-cli", *words, env={"CLOUDHSM_PIN": os.environ["STRONGROOM_KMS_PIN"]}))["data"]


def hsm_labels():
    return sorted(key["attributes"]["label"] for key in cli("key", "list", "--max-items", 10000)["matched_keys"])


def access_key(user, rights, **options):
    return owner("access-key", "create", "--user", user, "--rights", rights, **options)


def refused(error, operation, **members):
    """Returns the error's message."""
    with raises(ClientError) as caught:
        operation(**members)
    assert caught.exception.response["Error"]["Code"] == error + "Exception", caught.exception
    return caught.exception.response["Error"]["Message"]


def new_key(spec="SYMMETRIC_DEFAULT", usage="ENCRYPT_DECRYPT", **members):
    return kms.create_key(KeySpec=spec, KeyUsage=usage, **members)["KeyMetadata"]["Arn"]


def new_alias(key):
    name = f"alias/{uuid.uuid4()}"
    kms.create_alias(AliasName=name, TargetKeyId=key)
    return name


def described(key):
    return kms.describe_key(KeyId=key)["KeyMetadata"]


def encrypted(key, plaintext=b"secret", by=kms, **members):
    return by.encrypt(KeyId=key, Plaintext=plaintext, **members)["CiphertextBlob"]


def decrypted(blob, by=kms, **members):
    return by.decrypt(CiphertextBlob=blob, **members)["Plaintext"]


def public_key(key):
    return serialization.load_der_public_key(kms.get_public_key(KeyId=key)["PublicKey"])


def wrapped(key, material, algorithm="RSAES_OAEP_SHA_256", by=kms):
    """The members of an ImportKeyMaterial request."""
    given = by.get_parameters_for_import(KeyId=key, WrappingAlgorithm=algorithm, WrappingKeySpec="RSA_2048")
    digest = hashes.SHA1() if algorithm.endswith("_1") else hashes.SHA256()
    rsa = serialization.load_der_public_key(given["PublicKey"])
    oaep = lambda data: rsa.encrypt(data, padding.OAEP(padding.MGF1(digest), digest, None))
    aes = os.urandom(32)
    blob = oaep(material) if "OAEP" in algorithm else oaep(aes) + keywrap.aes_key_wrap_with_padding(aes, material)
    return {"KeyId": key, "ImportToken": given["ImportToken"], "EncryptedKeyMaterial": blob}


def bring(key, material, algorithm="RSAES_OAEP_SHA_256", by=kms, **members):
    return by.import_key_material(**wrapped(key, material, algorithm, by), ExpirationModel="KEY_MATERIAL_DOES_NOT_EXPIRE", **members)


def send(url, body=b"", headers={}, key=None, service="kms", method="POST"):
    """One raw request, signed if there is a key. Returns status and body."""
    request = AWSRequest(method, url, data=body, headers=headers)
    if key:
        SigV4Auth(Credentials(*key), service, "sr-central-1" if service == "kms" else "eu-west-1").add_auth(request)
    with contextlib.closing(http.client.HTTPConnection(urlsplit(url).netloc, timeout=120)) as connection:
        connection.request(method, urlsplit(url).path, body, dict(request.headers))
        answer = connection.getresponse()
        return answer.status, answer.read().decode()


def free_address():
    return f"{HOST}:{next(PORTS)}"


@contextlib.contextmanager
def gateway(*options, env={}):
    """One more gateway; its KMS API is at `url`."""
    address, log = free_address(), Path(f"{uuid.uuid4()}.log")
    with log.open("w") as out:
        command = [os.environ["STRONGROOM"], "kms", "--listen", address, *map(str, options)]
        process = subprocess.Popen(command, env={**os.environ, **env}, stdout=out, stderr=out)
    process.url, process.log = f"http://{address}", log
    try:
        wait_for("the gateway serves", lambda: process.poll() is not None or "serving on" in log.read_text())
        assert process.poll() is None
        yield process
    finally:
        process.kill()
        process.wait()
        print(log.read_text()[-2000:], file=sys.stderr)


def hsms():
    return json.loads(attempt("status", "--json").stdout)["hsms"]


def problems(kind):
    """The messages of this kind in `status`, as one text."""
    found = json.loads(attempt("status", "--json").stdout)["problems"]
    return "\n".join(it["message"] for it in found if it["kind"] == kind)


def clock_library():
    """For LD_PRELOAD."""
    if not os.path.exists("clock.so"):
        run("cc", "-D_GNU_SOURCE", "-shared", "-fPIC", "-o", "clock.so", HERE.parent / "control/clock.c", "-ldl")
    return os.path.abspath("clock.so")


@contextlib.contextmanager
def own_environment():
    """Undoes `shift_boto3` and changes to the environment afterwards. It also works as a decorator."""
    with mock.patch.dict(os.environ), mock.patch("botocore.auth.get_current_datetime", botocore.auth.get_current_datetime):
        yield


def shift_boto3(days):
    botocore.auth.get_current_datetime = lambda: datetime.now(UTC) + timedelta(days=days)


def restored_clone(backup):
    """Restores a backup into a new cluster of one HSM. Returns the environment of its clients."""
    api = boto3.client("cloudhsmv2")
    subnet = json.loads((REGION_DIR / "control/region.json").read_text())["accounts"][0]["vpcs"][0]["subnets"][1]
    clone = api.create_cluster(HsmType="hsm2m.medium", SubnetIds=[subnet["id"]], SourceBackupId=backup)["Cluster"]["ClusterId"]
    cluster = lambda: api.describe_clusters(Filters={"clusterIds": [clone]})["Clusters"][0]
    wait_for("the clone is active", lambda: cluster()["State"] == "ACTIVE")
    api.create_hsm(ClusterId=clone, AvailabilityZone=subnet["zone"])
    hsm, = wait_for("the clone has an HSM", lambda: [it for it in cluster()["Hsms"] if it["State"] == "ACTIVE"])
    env = {"STRONGROOM_CONFIG": os.path.abspath("clone.json")}
    run("configure-cli", "-a", hsm["EniIp"], "--hsm-ca-cert", os.environ["HSM_CA_FILE"], env=env)
    return env


def kill_leader():
    leader, = wait_for("there is a leader", lambda: [hsm for hsm in hsms() if hsm["role"] == "leader"][:1])
    os.kill(leader["process-id"], signal.SIGKILL)


def events(folder):
    return [json.loads(line) for file in sorted(Path(folder).iterdir()) for line in file.read_text().splitlines()]


def b64(data):
    return base64.b64encode(data).decode()


def sha256(data):
    return hashlib.sha256(data).digest()
