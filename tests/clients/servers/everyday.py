"""A team's work with `login`, `key`, `sign`, `verify`, `approve`, `app` and `access`, on three servers."""

import json
import os
import re
import stat
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import boto3
from botocore.exceptions import ClientError
from harness import attempt, case, execute, finish, raises, refused, run, shell, strongroom, wait_for
from harness.servers import ADMIN_PIN, INIT, KIT, MODULE, Server, cli, reported

PASSWORD = "a-password\n"
DIR = ["--dir", "prod"]
ENCRYPT = "import boto3, sys; print(boto3.client('kms').encrypt(KeyId=sys.argv[1], Plaintext=b'x')['KeyId'])"


def machine(name):
    """The variables of a person's own machine."""
    directory = Path(f"run-{name}").absolute()
    directory.mkdir(exist_ok=True)
    return {"XDG_RUNTIME_DIR": str(directory)}


def log_in(name, password=PASSWORD):
    strongroom("login", name, *DIR, input=password, env=machine(name))
    return machine(name)


def add_person(name, role):
    shell(f"openssl genpkey -algorithm ed25519 -out {name}.key; openssl pkey -in {name}.key -pubout -out {name}.pub")
    strongroom("access", "add", name, "--role", role, "--public-key", f"{name}.pub", input=PASSWORD * 2, env=admin)
    return log_in(name)


def approve(number, *names):
    for name in names:
        strongroom("approve", number, "--sign-with", f"{name}.key", input="yes\n", env=machine(name))


def request_of(*arguments, **options):
    return reported(*arguments, code=1, **options)["request"]


def as_application(directory, command):
    return execute("bash", "-ec", f". {directory}/env; {command}", env={"PATH": os.environ["PATH"]}, inherit_env=False)


def encrypt(directory, key):
    return as_application(directory, f'{sys.executable} -c "{ENCRYPT}" {key}')


os.environ.update(machine("nobody"), HOME=os.getcwd())
servers = [Server() for _ in range(3)]
strongroom("init", *servers, *DIR, *INIT, "--kms", "--kmip")
admin = log_in("admin", "admin-password\n")
alice, bob, carol = (add_person(name, "crypto-user") for name in ["alice", "bob", "carol"])
Path("small").write_text("Pay Bob 10 euros\n")
Path("large").write_bytes(os.urandom(3 << 20))

with case("a login is a private file without the password"):
    [file] = Path("run-alice").rglob("*.login")
    assert stat.S_IMODE(file.stat().st_mode) == 0o600 and PASSWORD.strip().encode() not in file.read_bytes()
    refused("strongroom login NAME --dir", "key", "list", *DIR)
    assert reported("login", env=alice)["user"] == "alice"
    refused("`strongroom access` adds", "user", "add", "zoe")
    refused('Did you mean "alice"', "login", "alcie", *DIR, input=PASSWORD)
    refused("needs the role crypto-user", "key", "create", "k", "--for", "sign", env=admin)

with case("openssl verifies each algorithm's signature as it is"):
    for algorithm in ["p256", "p384", "p521", "secp256k1", "rsa-2048", "ed25519", "ml-dsa-65"]:
        file = "small" if algorithm == "ed25519" else "large"
        assert "(as alice, on cluster-" in strongroom("key", "create", algorithm, "--for", "sign", "--algorithm", algorithm, env=alice)
        digest = reported("sign", algorithm, file, "--out", "sig", env=alice)["digest"]
        strongroom("key", "public", algorithm, "--out", "pub", env=alice)
        strongroom("verify", algorithm, file, "sig", env=alice)
        refused("is NOT a signature", "verify", algorithm, "token", "sig", env=alice)
        if digest:
            run("openssl", "dgst", f"-{digest}", "-verify", "pub", "-signature", "sig", file)
        elif algorithm == "ed25519" or os.environ.get("NEW_OPENSSL"):
            openssl = os.environ.get("NEW_OPENSSL", "openssl")
            run(openssl, "pkeyutl", "-verify", "-pubin", "-inkey", "pub", "-rawin", "-in", file, "-sigfile", "sig")
    refused("has a private key", "sign", "p256", "small", "--out", "alice.key", env=alice)
    refused("Ed25519 signs the whole file", "sign", "ed25519", "large", env=alice)

with case("a key does only what it is for, and stays inside"):
    config = {**alice, "STRONGROOM_CONFIG": os.path.abspath("prod/client.json")}
    flags = ["sign", "verify", "encrypt", "decrypt", "wrap", "unwrap", "derive", "extractable"]
    for purpose, uses in dict(tls=["sign"], mac=["sign", "verify"], encrypt=["encrypt", "decrypt"], wrap=["wrap", "unwrap"]).items():
        strongroom("key", "create", purpose, "--for", purpose, env=alice)
        # With the remembered login.
        found = json.loads(strongroom("cloudhsm-cli", "key", "list", "--verbose", "--filter", f"attr.label={purpose}", env=config))
        [key] = [it["attributes"] for it in found["data"]["matched_keys"] if it["attributes"]["class"] != "public-key"]
        assert [it for it in flags if key[it]] == uses and len(key["id"]) == 34, key
    refused("is for key pairs", "key", "create", "k", "--for", "mac", "--key-file", "k.key", env=alice)
    refused("No such file", "key", "create", "k", "--for", "tls", "--key-file", "missing/k.key", env=alice)
    refused("has no key", "key", "show", "k", env=alice)
    refused("one of these algorithms", "key", "create", "k", "--for", "mac", "--algorithm", "p256", env=alice)
    refused("can't change its user's password", "cloudhsm-cli", "user", "change-password", "--username", "alice", "--role", "crypto-user",
            "--password", "another-password", env=config)

with case("a taken name is refused, also to commands at once"):
    with ThreadPoolExecutor() as pool:
        ran = list(pool.map(lambda _: attempt("key", "create", "race", "--for", "sign", env=alice), range(4)))
    assert sorted(it.returncode for it in ran) == [0, 1, 1, 1], ran
    lines = strongroom("key", "list", env=alice).splitlines()
    assert sum(it.startswith("race ") for it in lines) == 1 and max(map(len, lines)) <= 100, lines
    assert "bob has no keys" in strongroom("key", "list", env=bob)
    refused('Did you mean "race"', "key", "show", "rcae", env=alice)

with case("commands take all versions of a key"):
    strongroom("sign", "race", "small", "--out", "first.sig", env=alice)
    strongroom("key", "rotate", "race", env=alice)
    strongroom("key", "share", "race", "bob", env=alice)
    strongroom("sign", "race", "small", env=bob)
    assert all(reported("verify", "race", "small", it, env=bob)["valid"] for it in ["first.sig", "small.sig"])
    shown = strongroom("key", "show", "race", env=alice)
    assert re.search("shared with +bob.*last use .* by bob.*pkcs11:object=race.*version 2.*version 1", shown, re.S), shown
    strongroom("key", "unshare", "race", "bob", env=alice)
    refused("is a key of alice", "sign", "race", "small", env=bob)
    assert "a key of alice" in strongroom("verify", "race", "small", env=bob)
    strongroom("key", "delete", "race", "--yes", env=alice)
    refused("key undelete race", "sign", "race", "small", env=alice)
    assert [it["name"] for it in reported("key", "list", "--deleted", env=alice)["keys"]].count("race") >= 1
    strongroom("key", "undelete", "race", env=alice)
    strongroom("verify", "race", "small", "first.sig", env=alice)
    refused("has no deleted key", "key", "undelete", "p256", env=alice)

with case("an auditor sees all keys and all access"):
    strongroom("access", "add", "vera", "--role", "auditor", input="\ufeff" + PASSWORD, env=admin)
    assert "secp256k1" in strongroom("key", "list", env=log_in("vera"))
    assert "has a key for approvals" in strongroom("access", "list", env=machine("vera"))

with case("a program's own login replaces the remembered one for good"):
    provider = {**config, "OPENSSL_CONF": os.path.abspath("probe/openssl.cnf")}
    strongroom("app", "add", "probe", env=admin)
    strongroom("key", "create", "bobs", "--for", "sign", env=bob)
    run("openssl", "dgst", "-sign", "pkcs11:object=p256;type=private", "-out", "sig", "small", env=provider)
    run("openssl", "x509", "-new", "-subj", "/CN=a", "-key", f"pkcs11:object=bobs;type=private?pin-value=bob:{PASSWORD.strip()}",
        "-force_pubkey", "pkcs11:object=p256;type=public", env=provider)
    sessions = "for _ in range(2): s = p.openSession(p.getSlotList()[0]); s.login(''); assert s.findObjects([(0, 3)]); s.closeSession()"
    run(sys.executable, "-c", f"import PyKCS11; p = PyKCS11.PyKCS11Lib(); p.load('{MODULE}')\n{sessions}", env=config)
    output = attempt("cloudhsm-cli", "interactive", input="key list\nlogout\nkey list\n", env=config).stdout
    assert "p256" in output and "p256" not in output.partition("Logout successful")[2], output

with case("a key with approvers files its request"):
    strongroom("key", "create", "root", "--for", "sign", "--approvers", "alice", "bob", "carol", "--need", "2", env=alice)
    request = request_of("sign", "root", "large", env=alice)
    assert request["approvers"] == ["alice", "bob", "carol"] and not Path("large.sig").exists(), request
    assert [it["id"] for it in reported("approve", env=bob)["waiting"]] == [request["id"]]
    assert "requester: alice" in refused("nothing was approved", "approve", request["id"], env=bob)
    approve(request["id"], "bob", "carol")
    assert reported("approve", env=bob)["waiting"] == []
    strongroom("sign", "root", "large", env=alice)
    strongroom("verify", "root", "large", env=alice)

with case("an application's directory serves OpenSSL, PKCS#11 and Java"):
    strongroom("app", "add", "web", env=admin)
    strongroom("key", "create", "site", "--for", "tls", "--dir", "web", "--key-file", "site.key")
    jar = MODULE.with_name("strongroom-jce.jar")
    for command in [
        "openssl req -x509 -new -key site.key -subj /CN=web -out site.crt",
        f'{sys.executable} -c "import os, PyKCS11; p = PyKCS11.PyKCS11Lib(); p.load(os.environ[\'STRONGROOM_PKCS11\']); '
        "s = p.openSession(p.getSlotList()[0]); s.login(''); "
        's.sign(s.findObjects([(PyKCS11.CKA_CLASS, 3)])[0], bytes(32), PyKCS11.Mechanism(PyKCS11.CKM_ECDSA))"',
        f"keytool -J-cp -J{jar} -addprovider CloudHSM -storetype CloudHSM -keystore NONE -storepass changeit -list -alias site",
    ]:
        ran = as_application("web", command)
        assert ran.returncode == 0, ran
    refused("there is a user web already", "app", "add", "web", "--out", "other", env=admin)
    refused("has other files", "app", "add", "second", "--out", "prod", env=admin)

access = json.loads(strongroom("kms", "access-key", "create", "--user", "alice", "--rights", "full", *DIR, *KIT))
kms = boto3.client("kms", "sr-central-1", endpoint_url=f"https://{servers[1]}:8552", verify="prod/kms-ca.crt",
                   aws_access_key_id=access["AccessKeyId"], aws_secret_access_key=access["SecretAccessKey"])

with case("an application gets no KMS key that exists"):
    everyone = {"Statement": [{"Effect": "Allow", "Principal": "*", "Action": "kms:*", "Resource": "*"}]}
    kms.create_alias(AliasName="alias/taken", TargetKeyId=kms.create_key(Policy=json.dumps(everyone))["KeyMetadata"]["KeyId"])
    refused("alias/taken exists", "app", "add", "taken", "--kms", env=admin)
    body = json.dumps({"AccessKeyId": "AKIA" + "A" * 16, "SecretAccessKey": "a" * 40})
    assert "UnrecognizedClient" in run("curl", "-s", "--noproxy", "*", "--cacert", "prod/kms-ca.crt", "-d", body,
                                       "-H", "X-Amz-Target: Strongroom.ActivateApplication", f"https://{servers[0]}:8552")

with case("a deleted access key stays deleted"):
    strongroom("kms", "access-key", "delete", reported("app", "add", "gone", "--kms", env=admin)["kms"]["access-key-id"], *DIR, *KIT)
    kms.delete_alias(AliasName="alias/gone")
    refused("can't be activated again", "app", "add", "gone", "--kms", env=admin)

with case("under the user quorum, an application gets one KMS key"):
    for name in ["dana", "erik"]:
        add_person(name, "admin")
    cli("prod", ADMIN_PIN, "quorum", "token-sign", "set-quorum-value", "--service", "user", "--value", "2")
    request = request_of("app", "add", "shop", "--kms", env=admin)
    assert "gets a new KMS key" in strongroom("approve", env=machine("dana"))
    approve(request["id"], "dana", "erik")
    assert "single point of failure" in strongroom("app", "add", "shop", "--kms", env=admin)
    arn = reported("app", "add", "shop", "--kms", env=admin)["kms"]["key-arn"]
    assert encrypt("shop", "alias/shop").stdout.strip() == arn
    assert "for its own key alone" in encrypt("shop", "alias/taken").stderr
    assert "kms_gateway" not in shell("cat shop/*.json shop/env shop/aws-credentials")

with case("removing an application ends its KMS access without the kit"):
    removal = ["access", "remove", "shop", "--yes"]
    approve(request_of(*removal, env=admin)["id"], "dana", "erik")
    refused("more access may remain: cannot read the KMS access keys", *removal, env=admin)
    refused("a removed application", "app", "add", "shop", "--kms", env=admin)
    wait_for("the access key is refused", lambda: "application has been removed" in encrypt("shop", "alias/shop").stderr)

with case("a leaver's access ends in one command, with a server down"):
    strongroom("credential", "add", "alice", "--role", "viewer", "--out", "viewer", *DIR, *KIT)
    strongroom("kmip", "client", "add", "alice", "--out", "kmip", *DIR, *KIT)
    servers[2].kill()
    shown = reported("access", "show", "alice", *KIT, env=admin)
    assert [it["kind"] for it in shown["access"]] == ["user", "credential", "kms-access-key", "kmip-client"], shown
    assert "root (2 of 3)" in shown["approves"]
    refused("--keys-to USER", "access", "remove", "alice", "--yes", *KIT, env=admin)
    refused("admins' quorums can't be reached", "access", "remove", "erik", "--yes", env=admin)
    strongroom("key", "create", "mac", "--for", "mac", env=carol)
    refused('carol has a key "mac" too', "access", "remove", "alice", "--keys-to", "carol", "--yes", env=admin)
    removal = ["access", "remove", "alice", "--keys-to", "bob", "--yes", *KIT]
    approve(request_of(*removal, env=admin)["id"], "dana", "erik")
    # The key with approvers changes hands too.
    request = request_of(*removal, env=admin)
    assert request["approvers"] == ["alice", "bob", "carol"], request
    approve(request["id"], "bob", "carol")
    strongroom(*removal, env=admin)
    refused("the login of alice has ended", "key", "list", env=alice)
    with raises(ClientError, "UnrecognizedClient"):
        kms.list_keys()
    refused("can't be reached without carol", "access", "remove", "carol", "--yes", env=admin)
    refused("no access was found", "access", "show", "alice", *KIT, env=admin)
    strongroom("sign", "p256", "small", env=bob)

with case("a logout ends each copy of the login"):
    run("cp", "-a", "run-bob", "run-copy")
    strongroom("key", "list", env=machine("copy"))
    strongroom("logout", env=bob)
    assert not list(Path("run-bob").rglob("*.login"))
    refused("the login of bob has ended", "key", "list", env=machine("copy"))

finish("everyday")
