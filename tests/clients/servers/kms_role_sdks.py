"""AWS's SDKs for Python, Go, JavaScript and Java assume a KMS role with the printed settings, and encrypt. Needs root.

With a wrong setting an SDK sends its token to AWS. So all of this runs in a network namespace that has only loopback.
"""

import base64
import json
import os
import re
import shutil
import sys
import textwrap
import time
from pathlib import Path

import boto3
from harness import finish, run, shell, strongroom
from harness.namespaces import enter_namespaces
from harness.servers import ADMIN_PIN, INIT, KIT, STRONGROOM, Server, assert_healthy, cli

ROOT = Path(__file__).resolve().parents[3]
PROGRAMS = ROOT / "tests/clients/kms/sdks"
ROLES_PAGE = (ROOT / "docs/manual/use/kms.md").read_text()
ISSUER, SUBJECT, SERVICE = "https://issuer.example", "system:serviceaccount:apps:signer", "strongroom-kms.hsm.svc"
# Nothing of the caller's own settings.
BASE_ENV = {"PATH": os.environ["PATH"], "HOME": os.getcwd(), "AWS_EC2_METADATA_DISABLED": "true", "NODE_PATH": os.environ["NODE_PATH"],
            "JAVA_HOME": str(Path(shutil.which("java")).resolve().parents[1]), "STRONGROOM": STRONGROOM}
BOTO3 = "import boto3; print(boto3.client('kms').encrypt(KeyId='alias/example', Plaintext=b'python')['CiphertextBlob'].hex())"


def block(words):
    [found] = [it for it in re.findall(r"^ *```sh\n(.*?)^ *```", ROLES_PAGE, re.S | re.M) if words in it]
    return textwrap.dedent(found)


COMMANDS = {
    "python": f'{sys.executable} -c "{BOTO3}"',
    "go": f"{os.environ['GO_PROGRAM']} alias/example",
    "javascript": f"node {PROGRAMS}/encrypt.js alias/example",
    "java": block("keytool"),
}


def clean_shell(script):
    return shell(script, env=BASE_ENV, inherit_env=False, timeout=300)


def write_token():
    def encode(data):
        return base64.urlsafe_b64encode(data).rstrip(b"=")
    clean_shell("openssl genpkey -algorithm RSA -out issuer.key; openssl pkey -in issuer.key -pubout -out issuer.pub")
    claims = {"iss": ISSUER, "aud": "kms", "sub": SUBJECT, "exp": int(time.time()) + 3600}
    signed = b".".join(encode(json.dumps(part).encode()) for part in [{"alg": "RS256"}, claims])
    signature = run("openssl", "dgst", "-sha256", "-sign", "issuer.key", input=signed, text=False)
    Path("identity").write_bytes(signed + b"." + encode(signature))


def add_roles(directory, pin, roles, *kit):
    cli(directory, pin, "user", "issuer", "set", "--name", "k8s", "--issuer", ISSUER, "--audience", "kms", "--keys", "issuer.pub")
    for role in roles:
        cli(directory, pin, "user", "binding", "add", "--username", "kms_gateway", "--issuer", "k8s", "--subject", SUBJECT, "--kms-role", role)
        strongroom("kms", "role", "set", role, "--rights", "use", "--dir", directory, *kit)


def printed_by_env(directory):
    """In a shell that has another access key, which SDKs would prefer."""
    return f"""export AWS_ACCESS_KEY_ID=AKIAOTHER00000000000 AWS_SECRET_ACCESS_KEY=other
               eval "$($STRONGROOM env --dir {directory} --kms-role shop --web-identity-token-file identity)" """


def exports(text, meanings):
    for placeholder, value in meanings.items():
        text = text.replace(placeholder, value)
    return "\n".join(line for line in text.splitlines() if line.startswith("export "))


def assert_all_encrypt(source, settings, kms, alias="alias/example"):
    for sdk, command in COMMANDS.items():
        output = clean_shell(f"{settings}\n{command.replace('alias/example', alias)}")
        assert kms.decrypt(CiphertextBlob=bytes.fromhex(output.split()[-1]))["Plaintext"] == sdk.encode()
        print(f"{source}: {sdk} encrypts", flush=True)


enter_namespaces()
routes = json.loads(shell("ip -json route show table all"))
assert {route["dev"] for route in routes} == {"lo"}, routes
write_token()
os.symlink(os.environ["JARS"], "lib")
shutil.copy(PROGRAMS / "Encrypt.java", ".")

# A region of `up`, whose account and name `env` must find.
strongroom("up", "--dir", "region", "--hsms", "1", "--test-credentials", "--account", "444455556666", "--region", "eu-west-3",
           env={"STRONGROOM_NO_KMS": "0"})
add_roles("region", "admin:test-password", ["shop"])
env = json.loads(strongroom("env", "--json", "--dir", "region"))
assert_all_encrypt("env of up", printed_by_env("region"), boto3.client(
    "kms", env["AWS_REGION"], endpoint_url=env["AWS_ENDPOINT_URL_KMS"], aws_access_key_id=env["AWS_ACCESS_KEY_ID"],
    aws_secret_access_key=env["AWS_SECRET_ACCESS_KEY"]))
strongroom("down", "--dir", "region")

# A server, with the name of the chart's Service.
server = Server()
Path("hosts").write_text(f"127.0.0.1 localhost\n{server} {SERVICE}\n")
run("mount", "--bind", "hosts", "/etc/hosts")
strongroom("init", server, "--dir", "prod", *INIT, "--kms", "--kms-name", SERVICE)
add_roles("prod", ADMIN_PIN, ["shop", "signer"], *KIT)
access = json.loads(strongroom("kms", "access-key", "create", "--user", "admin", "--rights", "full", "--dir", "prod", *KIT))
kms = boto3.client("kms", "sr-central-1", endpoint_url=f"https://{server}:8552", verify="prod/kms-ca.crt",
                   aws_access_key_id=access["AccessKeyId"], aws_secret_access_key=access["SecretAccessKey"])
kms.create_alias(AliasName="alias/example", TargetKeyId=kms.create_key()["KeyMetadata"]["KeyId"])
assert_all_encrypt("env of servers", printed_by_env("prod"), kms)

meanings = {"GATEWAY": f"{server}:8552", "/etc/strongroom": "prod", "/var/run/strongroom/token": "identity"}
assert_all_encrypt("kms.md", exports(block("export AWS_ROLE_ARN"), meanings), kms)
rows = re.findall(r"^\| (`(?:AWS|NODE)_.*?) \| `(.*?)`", (ROOT / "docs/manual/operate/kubernetes.md").read_text(), re.M)
table = "\n".join(f"export {name}={value}" for names, value in rows for name in re.findall(r"\w+", names))
assert_all_encrypt("kubernetes.md", exports(table, meanings), kms)

# Java's new trust store has kept the JDK's CAs.
counts = [clean_shell(f"keytool -list -storepass changeit {store}").count("trustedCertEntry") for store in ["-cacerts", "-keystore truststore"]]
assert counts[0] > 0 and counts[1] == counts[0] + 1, counts

# An application of `app add --kms`, with one name for three servers. Each in turn is dead.
servers = [Server() for _ in range(3)]
with open("hosts", "a") as hosts:
    hosts.writelines(f"{it} kms.example\n" for it in servers)
strongroom("init", *servers, "--dir", "three", *INIT, "--kms", "--kms-name", "kms.example")
added = strongroom("app", "add", "shop", "--kms", "--dir", "three", env={"CLOUDHSM_PIN": ADMIN_PIN})
assert "https://kms.example:8552" in added and "single point" not in added, added
access = json.loads(strongroom("kms", "access-key", "create", "--user", "admin", "--rights", "use", "--dir", "three", *KIT))
kms = boto3.client("kms", "sr-central-1", endpoint_url="https://kms.example:8552", verify="three/kms-ca.crt",
                   aws_access_key_id=access["AccessKeyId"], aws_secret_access_key=access["SecretAccessKey"])
for dead in servers:
    dead.kill()
    assert_all_encrypt(f"app add, without {dead}", ". shop/env", kms, "alias/shop")
    dead.start()
    assert_healthy("three", servers)
finish("kms_role_sdks")
