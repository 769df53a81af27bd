"""Programs that wait for quorum requests, and their approvers. Alice's key is a file. Bob's and Carol's are in the real SoftHSM2."""

import itertools
import json
import os
import re
import subprocess
import sys
from contextlib import contextmanager
from pathlib import Path

from cryptography.hazmat.primitives.serialization import load_pem_public_key
from harness import attempt, refused, shell, strongroom, wait_for
from harness.servers import ADMIN_PIN, MODULE, USER_PIN

NUMBERS = itertools.count()
HERE = Path(__file__).resolve().parent
SOFTHSM2 = os.environ["SOFTHSM2_MODULE"]
PINS = {"admin": ADMIN_PIN, "admin2": "admin2:test-password", "owner": USER_PIN,
        **{name: f"{name}:test-password" for name in ["alice", "bob", "carol"]}}
KEYS = {**{name: f"{name}.key" for name in ["admin", "admin2", "alice"]},
        **{name: f"pkcs11:token=card;object={name}?module-path={SOFTHSM2}&pin-source={os.path.abspath('pin')}" for name in ["bob", "carol"]}}
APPROVERS = "--approvers alice bob carol"
ROOT_KEY = "pkcs11:object=root;type=private"
SIGN = "crypto sign ecdsa --key-filter attr.label=root --hash-function sha256 --data YWJj --request test"


def login(name):
    return {"CLOUDHSM_ROLE": "admin" if name.startswith("admin") else "crypto-user", "CLOUDHSM_PIN": PINS[name]}


def run_cli(line, name="owner"):
    return json.loads(strongroom("cloudhsm-cli", *line.split(), env=login(name)))["data"]


def fails(words, line, name="owner"):
    return json.loads(refused(words, "cloudhsm-cli", *line.split(), env=login(name)))["data"]


def requests(name="owner"):
    return run_cli("quorum request list", name)["requests"]


def file_request(line, name="owner"):
    return int(re.match(r"request (\d+)", fails("needs 2 approvals", line, name))[1])


def approve(number, *names, data=None):
    """Returns what the last of these approvers was shown."""
    digest = run_cli(f"quorum request show {number}", names[0])["hash"]
    options = ["--expect", digest, *(["--data", data] if data else [])]
    for name in names:
        ran = attempt("cloudhsm-cli", "quorum", "request", "approve", number, "--sign-with", KEYS[name], *options, env=login(name))
        assert ran.returncode == 0, (name, ran.stdout, ran.stderr)
    return ran.stderr


class Program:
    """A running program of the key's owner."""

    def __init__(self, process, log):
        self.process, self.log = process, log

    def filed(self):
        return [int(it) for it in re.findall(r"request (\d+) needs \d approvals?", self.log.read_text())]

    def request(self, after=0):
        """Waits until the program logs its request's number."""
        wait_for("a request is filed", lambda: max([0, *self.filed()]) > after or self.process.poll() is not None, 30)
        later = [it for it in self.filed() if it > after]
        assert later, (self.process.stdout.read(), self.log.read_text())
        return later[0]

    def ask(self, line):
        print(line, file=self.process.stdin, flush=True)
        return self.process.stdout.readline().split()

    def output(self, last_input=""):
        """The words that it prints until it succeeds."""
        output = self.process.communicate(last_input, timeout=30)[0]
        assert self.process.returncode == 0, (output, self.log.read_text())
        return output.split()


@contextmanager
def started(*command, wait="5m", **variables):
    env = {**os.environ, **login("owner"), **({"STRONGROOM_APPROVAL_WAIT": wait} if wait else {}), **variables}
    log = Path(f"program-{next(NUMBERS)}.log")
    with log.open("w") as errors:
        process = subprocess.Popen(command, env=env, text=True, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=errors)
    try:
        yield Program(process, log)
    finally:
        process.kill()
        process.wait()
        for request in requests():
            run_cli(f"quorum request cancel {request['id']}")


def pkcs11_program(*arguments, **options):
    return started(sys.executable, HERE / "waiting_program.py", MODULE, *arguments, **options)


def run_approved(*command, **variables):
    """Runs a program that needs exactly one request. Returns what the approvers saw, and the program's output."""
    with started(*command, **variables) as program:
        shown = approve(program.request(), "alice", "bob")
        output = program.output()
        assert len(program.filed()) == 1 and not requests(), program.log.read_text()
    return shown, output


def openssl(line):
    return run_approved("openssl", *line.split(), OPENSSL_CONF="openssl.cnf")[0]


def public_key(label):
    return load_pem_public_key(Path(f"{label}.pub").read_bytes())


def make_approvers(key_types=("rsa:2048", "rsa:2048"), asking=("carol",)):
    """The cards of those who are `asking` need the PIN for each signature."""
    Path("tokens").mkdir()
    Path("pin").write_text("123456\n")
    Path("softhsm2.conf").write_text(f"directories.tokendir = {os.path.abspath('tokens')}\n")
    card = f"pkcs11-tool --module {SOFTHSM2}"
    shell(f"{card} --init-token --label card --so-pin 87654321 --init-pin --login --pin 123456")
    generate = f"{card} --token-label card --login --pin 123456 --keypairgen --key-type"
    for number, (name, key_type) in enumerate(zip(["bob", "carol"], key_types, strict=True)):
        option = "--always-auth" * (name in asking)
        assert ("always authenticate" in shell(f"{generate} {key_type} --label {name} --id 0{number} {option} 2>&1")) == bool(option)
    for name, key in KEYS.items():
        if name != "admin":
            run_cli(f"user create --username {name} --role {login(name)['CLOUDHSM_ROLE']} --password test-password", "admin")
        if key.endswith(".key"):
            shell(f"openssl genpkey -algorithm ed25519 -out {key}")
        run_cli(f"user change-quorum token-sign register --sign-with {key}", name)


def make_keys():
    curve, quorum = "ec --curve prime256v1", f"{APPROVERS} --use-private-key-quorum-value 2"
    for label, kind, options in [("free", curve, "sign=true"), ("root", curve, f"sign=true {quorum}"),
                                 ("rsa", "rsa --modulus-size-bits 2048 --public-exponent 65537", f"decrypt=true {quorum}")]:
        run_cli(f"key generate-asymmetric-pair {kind} --public-label {label}-public --private-label {label} --private-attributes {options}")
        run_cli(f"key generate-file --encoding pem --path {label}.pub --filter attr.label={label}-public")
    run_cli(f"key generate-symmetric aes --label payload --key-length-bytes 16 {APPROVERS} --manage-key-quorum-value 2 --use-key-quorum-value 2")
    run_cli("key generate-symmetric aes --label wrapping --key-length-bytes 32 --attributes wrap=true")


def configure_programs():
    os.environ.update(STRONGROOM_CONFIG=os.path.abspath("prod/client.json"), SOFTHSM2_CONF=os.path.abspath("softhsm2.conf"))
    Path("openssl.cnf").write_text(
        "openssl_conf = init\n[init]\nproviders = all\n[all]\ndefault = default_provider\nstrongroom = ours\n"
        f"[default_provider]\nactivate = 1\n[ours]\nactivate = 1\nmodule = {MODULE.with_name('libstrongroom_ossl.so')}\n"
        "[req]\ndistinguished_name = name\n[name]\n"
        f"[ca]\ndefault_ca = root\n[root]\ncertificate = root.crt\nprivate_key = {ROOT_KEY}\ndatabase = index.txt\n"
        "default_md = sha256\n")
