"""Records the URLs and identities that botocore chooses. No request leaves the process.

    python record_botocore.py > crates/common/aws/src/credentials/botocore.jsonl
"""

import json
import os
import re
import tempfile
from pathlib import Path
from unittest.mock import Mock
from urllib.parse import parse_qsl

import botocore.session
from botocore.awsrequest import AWSResponse
from botocore.exceptions import BotoCoreError

ROLE = "role_arn=arn:aws:iam::111122223333:role/"
KEY = "aws_secret_access_key=s\naws_access_key_id="
TOKEN = "web_identity_token_file=/dev/null"
BASE = f"source_profile=base\n[profile base]\n{KEY}BASE"
ENV_KEY = {"AWS_ACCESS_KEY_ID": "ENV", "AWS_SECRET_ACCESS_KEY": "s"}
ENV_TOKEN = {"AWS_WEB_IDENTITY_TOKEN_FILE": "/dev/null", "AWS_ROLE_ARN": "arn:aws:iam::111122223333:role/pod"}
VIRTUAL = "s3=\n  addressing_style=virtual"
SERVICES = "services=own\n[services own]\n" + "".join(f"{it} =\n# a: b\n  endpoint_url = https://{it}.example\n" for it in ["kms", "s3", "sts"])
REGIONS = ["eu-central-1", "us-gov-west-1", "cn-north-1", "eusc-de-east-1", "us-iso-east-1", "us-isob-east-1"]

# The variables, the default profile, and the bucket.
URL_CASES = [
    *(({"AWS_DEFAULT_REGION": it, "AWS_USE_FIPS_ENDPOINT": fips}, "", "logs") for it in REGIONS for fips in ["false", "True"]),
    *(({}, "", bucket) for bucket in ["my.logs", "Logs", "my_logs", "ab", "logs-"]),
    ({}, "use_fips_endpoint=true", "logs"),
    ({"AWS_USE_FIPS_ENDPOINT": "false"}, "use_fips_endpoint=true", "logs"),
    ({}, "s3=\n  addressing_style=path", "logs"),
    ({"AWS_ENDPOINT_URL": "https://store.example"}, "", "logs"),
    *(({"AWS_ENDPOINT_URL_S3": url}, VIRTUAL, bucket) for bucket in ["logs", "old.logs"]
      for url in ["https://store.example:9000/s3", "http://store.example"]),
    ({"AWS_ENDPOINT_URL_S3": "http://127.0.0.1:9000"}, VIRTUAL, "logs"),
    ({}, f"endpoint_url=https://store.example\n{SERVICES}", "logs"),
    ({"AWS_ENDPOINT_URL": "https://store.example"}, SERVICES, "logs"),
    ({}, "services=own\n[services own]\nkms=\n  other=1\ns3=\n  endpoint_url=https://s3.example", "logs"),
]
# The variables, and the default profile in `config` and in `credentials`.
IDENTITY_CASES = [
    ({}, f"{KEY}CONFIG", f"{KEY}OWN"),
    ({}, f"{ROLE}a\nsource_profile=default", f"{KEY}OWN"),
    ({}, f"{ROLE}a\nexternal_id=x y&z\nduration_seconds=1800\nrole_session_name=me\n{BASE}", f"{KEY}OWN"),
    ({}, f"ROLE_ARN: arn:aws:iam::111122223333:role/a\n{BASE}", f"{KEY}OWN"),
    ({}, f'{ROLE}a\nsource_profile=b c\n[profile  "b c"]\n{ROLE}b\n{BASE}', ""),
    ({}, f"{ROLE}a\n{BASE}\n{ROLE}b", ""),
    ({}, f"{ROLE}a\n{TOKEN}", f"{KEY}OWN"),
    ({}, f"{ROLE}a\nsource_profile=b\n[profile b]\n{ROLE}b\n{TOKEN}", ""),
    (ENV_KEY, f"{ROLE}a\n{BASE}", ""),
    (ENV_TOKEN, f"{ROLE}a\n{BASE}", ""),
    (ENV_TOKEN, "", f"{KEY}OWN"),
    ({"AWS_DEFAULT_PROFILE": "base"}, BASE, f"{KEY}OWN"),
    ({"AWS_PROFILE": "base"}, f"{ROLE}a\n{BASE}", ""),
    ({}, "credential_process=/bin/false", f"{KEY}OWN"),
    ({}, f"credential_process=/bin/false\n{KEY}CONFIG", ""),
    ({}, TOKEN, f"{KEY}OWN"),
    ({}, f"{KEY}CONFIG", "aws_access_key_id=HALF"),
    ({}, f"{ROLE}a\nsource_profile=missing", f"{KEY}OWN"),
    ({}, f"{ROLE}a\ncredential_source=Environment", f"{KEY}OWN"),
    ({}, f"{ROLE}a\ncredential_source=Environment\n{BASE}", ""),
]


class Intercepted(Exception):
    pass


def session(env, config, credentials, on_send):
    os.environ.clear()
    os.environ.update(AWS_CONFIG_FILE="config", AWS_SHARED_CREDENTIALS_FILE="credentials", AWS_DEFAULT_REGION="us-east-2")
    os.environ.update(env, AWS_EC2_METADATA_DISABLED="true")
    Path("config").write_text(f"[default]\n{config}")
    Path("credentials").write_text(f"[default]\n{credentials}")
    made = botocore.session.Session()
    made.register("before-send", on_send)
    return made


def urls(env, config, bucket):
    def intercept(request, **_):
        raise Intercepted(request.url.rstrip("/"))

    client = session(env, config, f"{KEY}OWN", intercept).create_client
    calls = [lambda: client("s3").get_object(Bucket=bucket, Key="k"), client("sts").get_caller_identity, client("kms").list_keys]
    for call in calls:
        try:
            call()
        except Intercepted as url:
            yield str(url)
        except BotoCoreError:
            yield None


def identity(env, config, credentials):
    """The key that signs in the end, and of each call to STS its signer and parameters."""
    calls = []

    def sts(request, **_):
        signer = re.findall(r"Credential=\w+", str(request.headers.get("Authorization")))
        calls.append(signer + [it.replace("+", "%20") for it in request.body.split("&") if "botocore-session" not in it])
        action = dict(parse_qsl(request.body))["Action"]
        body = (f"<R><{action}Result><Credentials><AccessKeyId>ROLE{len(calls)}</AccessKeyId><SecretAccessKey>s</SecretAccessKey>"
                f"<SessionToken>t</SessionToken><Expiration>2999-01-01T00:00:00Z</Expiration></Credentials></{action}Result></R>")
        return AWSResponse(request.url, 200, {}, Mock(stream=lambda: [body.encode()]))

    try:
        # The token file is empty.
        made = session(env, f"parameter_validation=false\n{config}", credentials, sts)
        return {"key": made.get_credentials().get_frozen_credentials().access_key, "calls": calls}
    except BotoCoreError:
        return {"key": None, "calls": calls}


with tempfile.TemporaryDirectory() as directory:
    os.chdir(directory)
    for env, config, bucket in URL_CASES:
        print(json.dumps({"env": env, "config": config, "bucket": bucket, "urls": list(urls(env, config, bucket))}))
    for env, config, credentials in IDENTITY_CASES:
        print(json.dumps({"env": env, "config": config, "credentials": credentials, **identity(env, config, credentials)}))
