"""Every front treats a key's versions, public keys and certificates as one key."""

import json
import os
import pty
import sys
import time
from pathlib import Path

import boto3
import botocore.config
import PyKCS11
from harness import attempt, case, execute, finish, run, shell, strongroom, wait_for
from harness.servers import ADMIN_PIN, INIT, KIT, MODULE, USER_PIN, Server, cli, pkcs11_session, problems
from kmip.core import enums
from kmip.pie.client import ProxyKmipClient

CKM_ML_KEM_KEY_PAIR_GEN, CKA_PARAMETER_SET, CKP_ML_KEM_768 = 0xf, 0x61d, 2
BOB_PIN = "bob:user-password"
ADMIN = {"CLOUDHSM_ROLE": "admin", "CLOUDHSM_PIN": ADMIN_PIN}
BOB = ["--username", "bob", "--role", "crypto-user"]
SUN = ["-addprovider", "SunPKCS11", "-providerArg", "strongroom.cfg", "-providerName", "SunPKCS11-Strongroom", "-keystore", "NONE",
       "-storetype", "PKCS11", "-storepass:env", "CLOUDHSM_PIN"]
JCE = ["-J-cp", f"-J{MODULE.with_name('strongroom-jce.jar')}", "-addprovider", "CloudHSM", "-storetype", "CloudHSM",
       "-keystore", "certificates.p12", "-storepass", "changeit"]
# No `openssl` command compares the key and the certificate of one load.
LOAD_BOTH = """
import ctypes, sys
def call(name, *arguments):
    function = getattr(ctypes.CDLL("libcrypto.so.3"), name)
    function.restype = ctypes.c_void_p
    return ctypes.c_void_p(function(*arguments))
store = call("OSSL_STORE_open", sys.argv[1].encode(), None, None, None, None)
key, certificate = (call(f"OSSL_STORE_INFO_get0_{kind}", call("OSSL_STORE_load", store)) for kind in ["PKEY", "CERT"])
print(ctypes.CDLL("libcrypto.so.3").X509_check_private_key(certificate, key))
"""


def key(command, selector, *options, env=None, code=0):
    """The data and the warnings of a `key` command."""
    selector = selector if "=" in selector else f"attr.label={selector}"
    ran = attempt("cloudhsm-cli", "key", command, "--filter", *selector.split(), *options, env=env)
    assert ran.returncode == code, ran
    return json.loads(ran.stdout)["data"], ran.stderr


def references(selector, env=None):
    return [it["key-reference"] for it in key("list", selector, "--max-items", "99", env=env)[0]["matched_keys"]]


def generate(line):
    return cli("prod", USER_PIN, "key", *line.split())


def rows(*options):
    return json.loads(strongroom("keys", "--dir", "prod", "--json", *options, env=ADMIN))["keys"]


def uses(name, command):
    output = strongroom("audit", "query", "--dir", "prod", "--key", name, "--command", command, "--strict", env=ADMIN)
    return sum(json.loads(line).get("count", 1) for line in output.splitlines())


def request_verifies(store, alias):
    run("keytool", *store, "-certreq", "-alias", alias, "-file", "request.pem")
    return "verify OK" in execute("openssl", "req", "-in", "request.pem", "-verify", "-noout").stderr


server = Server("--backup-to", "backups")
strongroom("init", server, "--dir", "prod", *INIT, "--kms", "--kmip")
cli("prod", ADMIN_PIN, "user", "create", *BOB, "--password", "user-password")
os.environ.update(STRONGROOM_CONFIG=os.path.abspath("prod/client.json"), CLOUDHSM_ROLE="crypto-user", CLOUDHSM_PIN=USER_PIN)
program = pkcs11_session(MODULE, USER_PIN)

with case("commands_name_the_versions_that_they_leave_out"):
    generate("generate-symmetric aes --label pay --key-length-bytes 32 --attributes encrypt=true wrap=true")
    first, = references("pay")
    key("rotate", "pay")
    data, warning = key("share", "pay", *BOB)
    assert data["versions-left-out"] == [1] and first in warning and "--all-versions" in warning, warning
    assert key("share", "pay", *BOB, "--all-versions") == ({"message": "Key shared successfully"}, "")
    assert len(references("attr.label=pay version=all", {"CLOUDHSM_PIN": BOB_PIN})) == 2
    assert key("unshare", "pay", *BOB) == ({"message": "Key unshared successfully"}, "")
    assert not references("attr.label=pay version=all", {"CLOUDHSM_PIN": BOB_PIN})
    assert key("set-policy", "pay", "--not-after", "2099-01-01")[1] == ""
    assert key("set-policy", "pay", "--max-uses", "99")[0]["versions-left-out"] == [1]
    wrapped = attempt("cloudhsm-cli", "key", "wrap", "aes-no-pad", "--payload-filter", "attr.label=pay", "--wrapping-filter", f"key-reference={first}")
    assert json.loads(wrapped.stdout)["data"]["versions-left-out"] == [1] and first in wrapped.stderr, wrapped
    [newest] = program.findObjects([(PyKCS11.CKA_LABEL, "pay")])
    program.setAttributeValue(newest, [(PyKCS11.CKA_EXTRACTABLE, False)])
    assert [it["extractable"] for it in rows("--label", "pay")] == [False, False]
    data, warning = key("delete", "pay")
    assert data["versions-left-out"] == [1] and first in warning, warning
    key("undelete", "pay")
    key("delete", "pay", "--all-versions")
    assert not references("attr.label=pay version=all")

with case("gateway_key_is_one_key_with_its_name"):
    access = json.loads(strongroom("kms", "access-key", "create", "--user", "shop", "--rights", "full", "--dir", "prod", *KIT))
    kms = boto3.client("kms", "sr-central-1", endpoint_url=f"https://{server}:8552", verify="prod/kms-ca.crt",
                       aws_access_key_id=access["AccessKeyId"], aws_secret_access_key=access["SecretAccessKey"],
                       config=botocore.config.Config(proxies={}))
    for alias in ["alias/busy", "alias/idle"]:
        key_id = kms.create_key()["KeyMetadata"]["KeyId"]
        kms.create_alias(AliasName=alias, TargetKeyId=key_id)
        kms.rotate_key_on_demand(KeyId=key_id)
    made = time.time()
    assert [(it["version"], it["replaced"], it["belongs_to"]["name"]) for it in rows("--label", "busy")] == [(1, True, "alias/busy"), (2, False, "alias/busy")]
    strongroom("kmip", "client", "add", "db", "--may-fetch", "--out", "db", "--dir", "prod", *KIT)
    with ProxyKmipClient(str(server), 5696, "db/client.crt", "db/client.key", "db/ca.crt", config_file=os.devnull) as client:
        client.get(client.create(enums.CryptographicAlgorithm.AES, 256, name="disk one"))
    assert {it["belongs_to"]["name"] for it in rows("--label", "disk")} == {"disk one"} and uses("disk one", "export") == 1

with case("certificate_names_its_key"):
    Path("strongroom.cfg").write_text(f"name = Strongroom\nlibrary = {MODULE}\nslot = 0\n"
                                      "attributes(generate, CKO_PRIVATE_KEY, *) = {\n CKA_SIGN = true\n}\n")
    run("keytool", *SUN, "-genkeypair", "-keyalg", "EC", "-groupname", "secp256r1", "-alias", "signer", "-dname", "CN=signer")
    assert request_verifies(SUN, "signer")
    [signer] = rows("--label", "signer")
    assert (signer["label"], signer["belongs_to"]["name"]) == ("", "signer") and uses("signer", "sign") == 1, signer

with case("rotation_reports_the_certificate_that_it_outdates"):
    data, warning = key("rotate", f"key-reference={signer['key']}")
    [certificate], newest = data["outdated-certificates"], data["key"]["key-reference"]
    assert certificate in warning and newest in problems("prod", "certificate-outdated")[0]
    key("delete", f"key-reference={newest}", "--all-versions")
    assert not program.findObjects([(PyKCS11.CKA_LABEL, "signer")]) and not problems("prod", "certificate-outdated")
    assert {it["key-reference"] for it in key("undelete", "signer")[0]["keys"]} == {signer["key"], certificate, newest}

with case("openssl_gets_the_version_of_the_certificate"):
    Path("openssl.cnf").write_text("openssl_conf = init\n[init]\nproviders = all\n[all]\ndefault = default_provider\nstrongroom = ours\n"
                                   f"[default_provider]\nactivate = 1\n[ours]\nactivate = 1\nmodule = {MODULE.with_name('libstrongroom_ossl.so')}\n")
    load, provider = "openssl storeutl -text pkcs11:id=signer", {"OPENSSL_CONF": "openssl.cnf"}
    key("generate-file", f"key-reference={newest}", "--encoding", "pem", "--path", "newest.pem")
    assert shell("openssl pkey -in pkcs11:id=signer -pubout", env=provider) == Path("newest.pem").read_text()
    assert run(sys.executable, "-c", LOAD_BOTH, "pkcs11:id=signer", env=provider) == "1\n"
    key("delete", f"key-reference={signer['key']}")
    assert "the key was rotated" in execute(*load.split(), env=provider).stderr

with case("java_key_store_returns_the_version_of_the_certificate"):
    run("keytool", *JCE, "-genkeypair", "-providerName", "CloudHSM", "-keypass", "changeit", "-alias", "web", "-dname", "CN=web",
        "-keyalg", "EC", "-groupname", "secp256r1")
    first, = references("attr.label=web attr.class=private-key")
    key("rotate", f"key-reference={first}")
    assert request_verifies(JCE, "web")
    key("delete", f"key-reference={first}")
    assert "was rotated" in run("keytool", *JCE, "-certreq", "-alias", "web", "-keypass", "changeit", code=1)

with case("unused_is_said_of_whole_keys"):
    wait_for("the KMS keys are old enough", lambda: time.time() > made + 4)
    kms.encrypt(KeyId="alias/busy", Plaintext=b"x")
    unused = [it["belongs_to"]["name"] for it in rows("--unused", f"{int(time.time() - made)}s", "--allow-gaps")]
    assert unused.count("alias/idle") == 2 and "alias/busy" not in unused, unused

with case("key_that_cannot_rotate_is_refused_or_reported"):
    shell("openssl genrsa -out odd.pem 2056")
    strongroom("import", "files", "odd.pem", "--label", "odd", "--apply")
    assert "RSA-2056" in key("set-rotation", "attr.label=odd attr.class=private-key", "--every", "1s", code=1)[0]
    for label in ["trusted", "healthy"]:
        generate(f"generate-symmetric aes --label {label} --key-length-bytes 32")
    key("set-rotation", "trusted", "--every", "3s")
    wait_for("the newest version is trusted", lambda: key("set-attribute", "trusted", "--name", "trusted", "--value", "true", env=ADMIN)
             and references("attr.label=trusted attr.trusted=true"))
    [problem] = wait_for("status names it", lambda: problems("prod", "rotation-failing"))
    assert references("trusted")[0] in problem and "trusted key" in problem, problem
    key("set-rotation", "healthy", "--every", "1s")
    wait_for("the other key rotates", lambda: references("attr.label=healthy version=2"))
    key("set-rotation", "trusted", "--every", "none")
    assert not problems("prod", "rotation-failing")
    program.generateKeyPair([(PyKCS11.CKA_TOKEN, True), (CKA_PARAMETER_SET, CKP_ML_KEM_768.to_bytes(8, "little"))],
                            [(PyKCS11.CKA_TOKEN, True), (PyKCS11.CKA_LABEL, "kem")], PyKCS11.Mechanism(CKM_ML_KEM_KEY_PAIR_GEN))
    assert "wrong secret" in key("rotate", "kem")[1]

with case("terminal_shows_what_is_left_and_that_it_is_final"):
    cli("prod", ADMIN_PIN, "cluster", "deletion-policy", "set", "--keep", "none")
    public = generate("generate-asymmetric-pair ec --curve prime256v1 --public-label tls-public --private-label tls")["public_key"]
    reader, terminal = pty.openpty()
    strongroom("cloudhsm-cli", "key", "delete", "--filter", "attr.label=tls", stdout=terminal, stderr=terminal)
    shown = os.read(reader, 4096).decode()
    assert f"the public key {public['key-reference']}" in shown and "final" in shown, shown
finish("whole_keys")
