"""Every reader of a file gets the same forms, and must find the same content in each."""

import base64
import ipaddress
import json
import os
import re
import shutil
import signal
import subprocess
import urllib.request
from pathlib import Path

import forms
import region
from botocore.exceptions import ClientError
from harness import attempt, finish, run, strongroom, wait_for
from region import STRONGROOM, openssl

os.chdir(region.DIR)
os.umask(0o077)
ADMIN = {"CLOUDHSM_ROLE": "admin", "CLOUDHSM_PIN": "admin:test-password"}
variables = {}


def output(line, typed=None, **more):
    """All that a command prints."""
    return attempt(*line.split(), env={**variables, **more}, input=typed, stderr=subprocess.STDOUT).stdout


def cli(line, **more):
    answer = json.loads(output(f"cloudhsm-cli {line}", **more))
    assert answer["error_code"] == 0, (line, answer)
    return answer["data"]


def kmu(line):
    return output("key_mgmt_util", f"loginHSM -u CU -s crypto_user -p test-password\n{line}\nexit\n")


def read(name):
    return Path(name).read_text()


def each_form(file, saved, reader, expected):
    """A reader that takes one file for each run."""
    for form, content in saved.items():
        Path(file).write_bytes(content)
        said = reader()
        assert expected in said, (file, form, said)


def one_session(session, line, saved, expected):
    """A command of an interactive tool: all forms share one login."""
    for at, content in enumerate(saved.values()):
        Path(f"form-{at}").write_bytes(content)
    said = session("\n".join(line.format(f"form-{at}") for at in range(len(saved))))
    assert said.count(expected) == len(saved), (line, list(saved), said)


def as_user(lines, login="crypto_user --role crypto-user"):
    return output("cloudhsm-cli interactive", f"login --username {login}\ntest-password\n{lines}\nquit\n")


def as_admin(lines):
    return as_user(lines, "admin --role admin")


def commands():
    openssl("genrsa -traditional -out rsa.key 2048")
    openssl("ecparam -genkey -name prime256v1 -noout -out ec.key")
    openssl("pkey -in ec.key -out pkcs8.key")
    openssl("pkey -in ec.key -aes256 -passout pass:secret -out locked.key")
    openssl("rsa -in rsa.key -pubout -out rsa.pub")
    openssl("rsa -in rsa.key -RSAPublicKey_out -out pkcs1.pub")
    modulus = openssl("rsa -in rsa.key -modulus -noout").decode()
    signature = forms.binary(openssl("dgst -sha256 -sign rsa.key rsa.pub"))
    public = re.search(r"Handle: (\d+)", kmu("importPubKey -l signer -f rsa.pub"))[1]
    aes = re.search(r"Handle: (\d+)", kmu("genSymKey -t 31 -s 32 -l wrapper"))[1]
    payload = re.search(r"Handle: (\d+)", kmu("genSymKey -t 31 -s 32 -l payload"))[1]
    kmu(f"wrapKey -k {payload} -w {aes} -out wrapped")
    cli("key wrap aes-no-pad --payload-filter attr.label=payload --wrapping-filter attr.label=wrapper --path bare")
    bare = forms.binary(Path("bare").read_bytes())
    cli("cluster certificate csr --path own.csr", **ADMIN)
    openssl("x509 -req -in own.csr -CA up/customerCA.crt -CAkey up/customerCA.key -days 999 -out own.crt")
    importing = "key import pem --path {} --label in --key-type-class rsa-public"
    for row in [
        (kmu, "findKey -m {}", forms.text(modulus), "keys present: 1\n"),
        *[(as_user, importing, forms.pem(read(key)), modulus[8:-1].lower()) for key in ("rsa.pub", "pkcs1.pub")],
        (as_user, "crypto verify rsa-pkcs --key-filter attr.label=signer --hash-function sha256 --data-path rsa.pub "
                  "--signature-path {}", signature, "verified successfully"),
        (as_user, "key unwrap aes-no-pad --filter attr.label=wrapper --key-type-class aes --label back "
                  "--data-path {}", bare, '"label": "back"'),
        (as_admin, "cluster certificate install --path {}", forms.pem(read("own.crt")), "certificate installed"),
        (lambda lines: output("cloudhsm_mgmt_util", f"loginHSM CO admin test-password\n{lines}\nquit\n"), "approveToken {}",
         forms.text("Token File Path = wrapped;\nApprover Name = admin;\nApproval File = bare;\n"), "1 approvals"),
        (kmu, "importPubKey -l in -f {}", forms.pem(read("rsa.pub")), "Public Key Handle"),
        *[(kmu, f"importPrivateKey -l in -w {aes} -f {{}}", forms.pem(read(key)), "Private Key Unwrapped")
          for key in ("rsa.key", "ec.key", "pkcs8.key")],
        (kmu, "IsValidKeyHandlefile -f {}", forms.pem(read("ec.key")), "real private key"),
        (kmu, "IsValidKeyHandlefile -f {}", forms.pem(read("locked.key")), "openssl pkey"),
        (kmu, f"verify -f rsa.pub -k {public} -m 1 -s {{}}", signature, "successful"),
        (kmu, f"unWrapKey -w {aes} -l back -f {{}}", forms.binary(Path("wrapped").read_bytes()), "Key Unwrapped"),
        (kmu, f"aesWrapUnwrap -w {aes} -m 0 -out clear -f {{}}", bare, "Cfm3NistAesWrap returned: 0x00"),
    ]:
        one_session(*row)


def signed_tokens():
    """A token belongs to its login, and is good once."""
    with subprocess.Popen([STRONGROOM, "cloudhsm-cli", "interactive"], env={**os.environ, **variables}, text=True,
                          stdin=subprocess.PIPE, stdout=subprocess.PIPE) as session:
        def ask(line):
            print(line, file=session.stdin, flush=True)
            answer = ""
            while (more := session.stdout.readline()) not in ("}\n", ""):
                answer += more
            assert '"error_code": 0' in answer, (line, answer)

        ask("login --username admin --role admin\ntest-password")
        for form in forms.text(""):
            ask("quorum token-sign generate --service registration --token token")
            file = json.loads(read("token"))
            Path("digest").write_bytes(base64.b64decode(file["tokens"][0]["unsigned"]))
            signature = openssl("pkeyutl -sign -pkeyopt digest:sha256 -inkey rsa.key -in digest")
            file["tokens"][0]["signed"] = forms.lines(signature, 64)
            Path("token").write_bytes(forms.document(file)[form])
            ask("user change-quorum token-sign register --public-key rsa.pub --signed-token token")


def second_factors():
    with subprocess.Popen([STRONGROOM, "cloudhsm_mgmt_util"], env={**os.environ, **variables}, text=True,
                          stdin=subprocess.PIPE, stdout=subprocess.PIPE) as session:
        print("loginHSM CO admin test-password", file=session.stdin)
        for at, form in enumerate(forms.text("")):
            print(f"createUser CO officer{at} test-password -2fa factor\ny", file=session.stdin, flush=True)
            assert any("press Enter if it is the same file" in line for line in session.stdout)
            file = {**json.loads(read("factor")), "PublicKey": read("rsa.pub")}
            Path("digest").write_bytes(base64.b64decode(file["Data"][0]["Digest"]))
            signature = openssl("pkeyutl -sign -pkeyopt digest:sha256 -inkey rsa.key -in digest")
            file["Data"][0]["Signature"] = forms.lines(signature, 64)
            Path("factor").write_bytes(forms.document(file)[form])
            print(file=session.stdin, flush=True)
            assert "success" in next(line for line in session.stdout if re.search("createUser (success|failed)", line))
        session.communicate("quit\n")


def configurations():
    def users():
        return output("cloudhsm-cli user list")

    def signed_by_uri():
        uri = "pkcs11:object=by-uri;type=private?pin-source=pin"
        providers = ["-provider-path", Path(STRONGROOM).parent, "-provider", "default", "-provider", "cloudhsm"]
        return run("openssl", "req", *providers, "-new", "-subj", "/CN=x", "-key", uri, env={"STRONGROOM_CONFIG": "up/client.json"})

    cli("key generate-asymmetric-pair ec --curve secp256r1 --public-label by-uri --private-label by-uri "
        "--private-attributes sign=true")
    output("audit export")
    log = next(Path("up/audit").glob("*.audit"))
    ca, config = forms.pem(read("up/customerCA.crt")), json.loads(read("up/client.json"))
    profile = "[default]\naws_access_key_id = {AWS_ACCESS_KEY_ID}\naws_secret_access_key = {AWS_SECRET_ACCESS_KEY}\n"
    by_id = "configure-cli --cluster-id {CLUSTER_ID} --hsm-ca-cert {HSM_CA_FILE} --config by-id.json"
    for row in [
        ("up/client.json", forms.document(config), users, "crypto_user"),
        ("up/client.json", forms.document(config), lambda: output("configure-cli --log-level info"), "Written"),
        ("up/customerCA.crt", ca, users, "crypto_user"),
        ("audit.crt", ca, lambda: output(f"audit verify --ca audit.crt {log}"), ": good: "),
        ("pin", forms.text("crypto_user:test-password\n"), signed_by_uri, "BEGIN CERTIFICATE REQUEST"),
        ("cmu.cfg", forms.document(config["clusters"][0]["cluster"]),
         lambda: output("cloudhsm_mgmt_util cmu.cfg", "listUsers\nquit\n"), "crypto_user"),
        ("profile", forms.text(profile.format(**variables)),
         lambda: output(by_id.format(**variables), AWS_ACCESS_KEY_ID="", AWS_SHARED_CREDENTIALS_FILE="profile"), "Written"),
        *[(file, forms.text(read(file)), lambda: output("env"), variables[name]) for file, name in [
            ("up/dev-credentials", "CLOUDHSM_PIN"), ("up/region.json", "CLUSTER_ID"),
            ("up/control/region.json", "AWS_ACCESS_KEY_ID")]],
        *[(file, forms.pem(read(file)), lambda: output("status"), "ACTIVE")
          for file in ("up/provisioner.key", "up/provisioner.crt")],
    ]:
        each_form(*row)

    def anchor():
        registered = cli("cluster mtls register-trust-anchor --path anchor", **ADMIN)["trust_anchor"]
        cli(f"cluster mtls deregister-trust-anchor --certificate-reference {registered['certificate-reference']}",
            **ADMIN)
        return registered["certificate"]

    each_form("anchor", ca, anchor, ca["plain"].decode())
    openssl("req -new -key ec.key -subj /CN=client -out client.csr")
    openssl("x509 -req -in client.csr -CA up/customerCA.crt -CAkey up/customerCA.key -out client.crt")
    cli("cluster mtls register-trust-anchor --path anchor", **ADMIN)
    output("configure-cli --client-cert-hsm-tls-file client.crt --client-key-hsm-tls-file ec.key")
    cli("cluster mtls set-enforcement --level cluster", **ADMIN)
    for file in ("client.crt", "ec.key"):
        each_form(file, forms.pem(read(file)), users, "crypto_user")


def joining_and_recovery():
    """Each form of a host's files lets one HSM in. Then all those are lost, and every form of a signature is needed."""
    signers = list(enumerate(forms.binary(b"")))
    for at, _ in signers:
        openssl(f"ecparam -genkey -name prime256v1 -noout -out {at}.key")
        Path(f"{at}.pub").write_bytes([*forms.pem(openssl(f"pkey -in {at}.key -pubout").decode()).values()][-at])
    cli(f"cluster recovery-keys set --threshold {len(signers)} --public-key {' '.join(f'{at}.pub' for at, _ in signers)}",
        **ADMIN)
    cli("cluster join-policy set --policy owner", **ADMIN)
    shutil.move("up/customerCA.key", "owner.key")
    shutil.copy("up/customerCA.crt", "owner.crt")
    host = region.enrolled_host("owner")
    for count, form in enumerate(forms.text(""), 2):
        for name, content in host.items():
            Path("up", name).write_bytes(forms.text(content)[form])
        assert f"all {count} HSMs" in (said := output(f"up --hsms {count}")), (form, said)
    for hsm in json.loads(output("status --json"))["hsms"][1:]:
        os.kill(hsm["process-id"], signal.SIGKILL)
    wait_for("a statement", lambda: "Nothing has changed yet" in output("recover"))
    for at, form in signers:
        Path(f"{at}.sig").write_bytes(forms.binary(openssl(f"dgst -sha256 -sign {at}.key up/recovery.statement"))[form])
    said = output("recover" + "".join(f" --signature {at}.pub:{at}.sig" for at, _ in signers))
    assert "The cluster continues" in said, said


def control_plane():
    def accounts(token=None):
        control = region.Control()
        try:
            if token:
                scrape = urllib.request.Request(f"http://{region.LISTEN}/metrics", None, {"Authorization": f"Bearer {token}"})
                return str(urllib.request.urlopen(scrape).status)
            return str(region.client().describe_clusters())
        finally:
            control.stop()

    file = region.write_region_file(comment="for a newer version")
    each_form(file, forms.document(json.loads(read(file))), accounts, "'Clusters': []")
    assert "comment: is not known" in read("log")
    each_form("region/control/metrics-token", forms.text("t" * 32 + "\n"), lambda: accounts("t" * 32), "200")
    control, api = region.Control(), region.client()
    try:
        cluster = api.create_cluster(HsmType="hsm2m.medium", SubnetIds=region.SUBNET_IDS)["Cluster"]["ClusterId"]
        region.until_state(api, cluster, "UNINITIALIZED")
        api.create_hsm(ClusterId=cluster, AvailabilityZone=region.ZONES[1])
        region.until_hsms(api, cluster, 1)
        owner = region.owner_signs(region.describe(api, cluster)["Certificates"]["ClusterCsr"])
        # A cluster is initialised once. The key is checked last, so that refusal shows that both were read.
        other = openssl("x509 -req -in own.csr -CA customerCA.crt -CAkey customerCA.key").decode()

        def initialise(form, signed):
            pair = {**owner, "SignedCert": signed}
            api.initialize_cluster(ClusterId=cluster, **{name: forms.pem(pair[name])[form].decode() for name in pair})

        # The API's members are Unicode text.
        for form in forms.pem(other).keys() - {"PowerShell", "DER", "Latin-1 and another block"}:
            try:
                initialise(form, other)
                raise AssertionError(form)
            except ClientError as error:
                assert "not for this cluster's key" in str(error), (form, error)
        initialise("text around", owner["SignedCert"])
        shown = region.until_state(api, cluster, "INITIALIZED")["Certificates"]["ClusterCertificate"]
        assert shown == owner["SignedCert"]
    finally:
        control.kill()


def up():
    address = ipaddress.ip_network(region.SUBNETS[0])[13]
    strongroom("up", "--dir", "up", "--hsms", "1", "--address", str(address), "--test-credentials")
    return json.loads(strongroom("env", "--dir", "up", "--json"))


try:
    variables = up()
    commands()
    signed_tokens()
    second_factors()
    configurations()
    control_plane()
    output("down")
    shutil.rmtree("up")
    variables = up()
    joining_and_recovery()
finally:
    output("down --dir up")
    region.end_all()
finish("files")
