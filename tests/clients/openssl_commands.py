"""Each openssl command that takes a private key does with a key in the HSM what it does with a key in a file.

Usage: openssl_commands.py OPENSSL, in an empty directory, with a cluster's variables and OPENSSL_CONF.
"""

import os
import sys
from pathlib import Path

from harness import case, execute, finish, run

OPENSSL = sys.argv[1]
HSM = dict(os.environ)
SOFTWARE = {**HSM, "OPENSSL_CONF": os.devnull}
KINDS = {
    "rsa": ("rsa --modulus-size-bits 2048 --public-exponent 65537", "decrypt=true", "RSA"),
    "p256": ("ec --curve prime256v1", "derive=true", "EC -pkeyopt group:P-256"),
    "p521": ("ec --curve secp521r1", "derive=true", "EC -pkeyopt group:P-521"),
    "ed25519": ("ec --curve ed25519", "", "ED25519"),
}
CA = "ca -batch -config ca.cnf -name authority -keyfile KEY -cert own.crt"
SIGNER = "-signer own.crt -inkey KEY"
# Steps with KEY run with the provider. The others prepare and check without it.
COMMANDS = [
    "req -new -key KEY -subj /CN=a -out a.csr; req -verify -in a.csr",
    "req -x509 -in peer.csr -CA own.crt -CAkey KEY -out a.crt; verify -CAfile own.crt a.crt",
    "x509 -new -key KEY -subj /CN=a -out a.crt; verify -check_ss_sig -CAfile a.crt a.crt",
    "x509 -req -in peer.csr -CA own.crt -CAkey KEY -out a.crt; verify -CAfile own.crt a.crt",
    "x509 -x509toreq -in own.crt -key KEY -out a.csr; req -verify -in a.csr",
    f"{CA} -in peer.csr -out a.crt; verify -CAfile own.crt a.crt",
    f"{CA} -gencrl -out a.crl; crl -in a.crl -key KEY -out b.crl; crl -in b.crl -CAfile own.crt -verify",
    *(f"{tool} -sign -in message {SIGNER} -out signed; {tool} -verify -in signed -CAfile own.crt" for tool in ["cms", "smime"]),
    f"cms -sign -in message -signer peer.crt -inkey peer.key -out signed; cms -resign -in signed {SIGNER} -out b; cms -verify -noverify -in b",
    f"cms -sign -in message -signer peer.crt -inkey peer.key -receipt_request_all -receipt_request_to a@example.org -out signed;"
    f"cms -sign_receipt -in signed {SIGNER} -noverify -out receipt",
    *(f"{tool} -encrypt -aes256 -binary -in message -out sealed own.crt; {tool} -decrypt -in sealed {recipient} -inkey KEY -out plain"
      for tool in ["cms", "smime"] for recipient in ["", "-recip own.crt"]),
    "cms -encrypt -aes-256-gcm -binary -in message -out sealed -recip own.crt -keyopt ecdh_kdf_md:sha256; cms -decrypt -in sealed -inkey KEY -out plain",
    "cms -encrypt -aes256 -binary -in message -out sealed -recip own.crt -keyopt ecdh_cofactor_mode:1; cms -decrypt -in sealed -inkey KEY -out plain",
    "dgst -sign KEY -out signature message; dgst -verify own.pub -signature signature message; dgst -prverify KEY -signature signature message",
    "pkeyutl -sign -rawin -inkey KEY -in message -out signature; pkeyutl -verify -rawin -inkey KEY -in message -sigfile signature",
    "pkeyutl -sign -inkey KEY -in message -out signature; pkeyutl -verify -pubin -inkey own.pub -in message -sigfile signature",
    "pkeyutl -sign -inkey KEY -in message -out signature; pkeyutl -verifyrecover -inkey KEY -in signature -out plain",
    "pkeyutl -encrypt -inkey KEY -in message -out sealed; pkeyutl -decrypt -inkey KEY -in sealed -out plain",
    "pkeyutl -derive -inkey KEY -peerkey peer.pub",
    "rsautl -sign -inkey KEY -in message -out signature; rsautl -verify -inkey KEY -in signature -out plain",
    "rsautl -encrypt -oaep -inkey KEY -in message -out sealed; rsautl -decrypt -oaep -inkey KEY -in sealed -out plain",
    *(f"pkey -in KEY {options}" for options in ["-pubout", "-check -noout", "-pubcheck -noout", "-text_pub -noout"]),
    *(f"rsa -in KEY {options}" for options in ["-pubout", "-RSAPublicKey_out", "-modulus -noout", "-check -noout"]),
    *(f"ec -in KEY {options}" for options in ["-pubout", "-param_out", "-check -noout"]),
    "spkac -key KEY -challenge word -digest sha256 -out a.spkac; spkac -in a.spkac -verify",
    "ocsp -issuer own.crt -serial 1 -signer own.crt -signkey KEY -reqout request",
    "ocsp -issuer own.crt -serial 1 -reqout request; ocsp -index index.txt -CA own.crt -rsigner own.crt -rkey KEY -reqin request -respout reply;"
    "ocsp -respin reply -CAfile own.crt",
    "req -x509 -config ca.cnf -key KEY -subj /CN=time -addext extendedKeyUsage=critical,timeStamping -out time.crt; ts -query -data message -out query;"
    "ts -reply -config ca.cnf -section clock -queryfile query -signer time.crt -inkey KEY -out reply; ts -verify -in reply -data message -CAfile time.crt -untrusted time.crt",
    "cmp -use_mock_srv -cmd cr -srv_cert own.crt -srv_key KEY -srv_trusted own.crt -rsp_cert own.crt -cert own.crt -key KEY -trusted own.crt -certout a.crt",
    "storeutl -noout KEY",
]
EXPORTS = ["pkey -in KEY", "pkcs8 -topk8 -nocrypt -in KEY", "pkcs12 -export -inkey KEY -in own.crt -passout pass:word"]
CONFIGURATION = """[authority]
database = index.txt
rand_serial = yes
new_certs_dir = .
default_md = default
default_days = 30
default_crl_days = 30
unique_subject = no
policy = names
[names]
commonName = supplied
[clock]
serial = serial
signer_digest = sha256
default_policy = 1.2.3
digests = sha256
[req]
distinguished_name = names
"""


def failure(command, key):
    """The first step that fails, or None."""
    Path("plain").unlink(missing_ok=True)
    for step in command.split(";"):
        env = HSM if "KEY" in step and key == "hsm.key" else SOFTWARE
        ran = execute(OPENSSL, *step.replace("KEY", key).split(), env=env, input="", errors="replace", timeout=120)
        assert ran.returncode >= 0, ran
        if ran.returncode:
            return f"{step}: {ran.stderr}"
    if "-out plain" in command and Path("plain").read_bytes() != Path("message").read_bytes():
        return "the plaintext differs"
    return None


def results(key):
    assert not failure("pkey -in KEY -pubout -out own.pub; req -x509 -config ca.cnf -key KEY -subj /CN=own -addext basicConstraints=CA:true -out own.crt", key)
    Path("index.txt").write_text("")
    return {command: failure(command, key) for command in COMMANDS + EXPORTS}


Path("message").write_bytes(b"0123456789abcdef" * 2)
Path("ca.cnf").write_text(CONFIGURATION)
used = set()
for name, (kind, usage, algorithm) in KINDS.items():
    with case(name):
        Path("hsm.key").unlink(missing_ok=True)
        for line in [f"generate-asymmetric-pair {kind} --public-label {name} --private-label {name} --private-attributes sign=true {usage}",
                     f"generate-file --encoding reference-pem --path hsm.key --filter attr.label={name} attr.class=private-key"]:
            run("cloudhsm-cli", "key", *line.split(), env=HSM)
        assert not failure(f"genpkey -algorithm {algorithm} -out KEY; genpkey -algorithm {algorithm} -out peer.key; pkey -in peer.key -pubout -out peer.pub;"
                           "req -new -config ca.cnf -key peer.key -subj /CN=peer -out peer.csr; x509 -req -in peer.csr -key peer.key -out peer.crt", "file.key")
        in_file, in_hsm = results("file.key"), results("hsm.key")
        used |= {command for command in in_file if not in_file[command]}
        assert all(in_hsm[command] for command in EXPORTS)
        failed = [in_hsm[command] for command in COMMANDS if in_hsm[command] and not in_file[command]]
        assert not failed, "\n".join(failed)

with case("each_command_works_with_some_key_in_a_file"):
    assert used == {*COMMANDS, *EXPORTS}, {*COMMANDS, *EXPORTS} - used

finish("openssl_commands")
