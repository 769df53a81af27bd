"""Every key type of the provider on OpenSSL 3.5 or later. The same OpenSSL checks each result without the provider.

Usage: openssl_versions.py PREFIX, in an empty directory, with a cluster's variables and OPENSSL_CONF.
"""

import hashlib
import os
import subprocess
import sys
from pathlib import Path

from harness import case, execute, finish, run

PREFIX = sys.argv[1]
OPENSSL = f"{PREFIX}/bin/openssl"
HSM = {**os.environ, "OPENSSL_CONF": str(Path("provider.cnf").resolve())}
SOFTWARE = {**HSM, "OPENSSL_CONF": os.devnull}
ML_DSA = ["ML-DSA-44", "ML-DSA-65", "ML-DSA-87"]
KINDS = {
    "rsa": "rsa --modulus-size-bits 2048 --public-exponent 65537",
    "ec": "ec --curve prime256v1",
    "ed25519": "ec --curve ed25519",
    **{name: f"ml-dsa --mldsa-algorithm {name}" for name in ML_DSA},
}
USAGES = {"rsa": "decrypt=true", "ec": "derive=true"}
AUTHORITY = """[authority]
database = index.txt
rand_serial = yes
new_certs_dir = .
default_md = default
default_days = 30
default_crl_days = 30
policy = names
[names]
commonName = supplied
"""


def openssl(line, env, fails=False, input=""):
    """Its standard output and standard error. A crash does not count as a failure."""
    ran = execute(OPENSSL, *line.split(), env=env, input=input, errors="replace", timeout=120)
    assert ran.returncode > 0 if fails else ran.returncode == 0, ran
    return ran.stdout + ran.stderr


def hsm(line, fails=False):
    return openssl(line, HSM, fails)


def software(line, fails=False):
    return openssl(line, SOFTWARE, fails)


def read(name):
    return Path(name).read_bytes()


def key_files(name):
    for line in [
        f"generate-asymmetric-pair {KINDS[name]} --public-label {name} --private-label {name}"
        + f" --private-attributes sign=true {USAGES.get(name, '')}",
        f"generate-file --encoding reference-pem --path {name}.key --filter attr.label={name} attr.class=private-key",
        f"generate-file --encoding pem --path {name}.pub --filter attr.label={name} attr.class=public-key",
    ]:
        run("cloudhsm-cli", "key", *line.split(), env=HSM)
    for key in [f"{name}.key", f"pkcs11:object={name};type=private", f"pkcs11:object={name};type=public -pubin"]:
        assert hsm(f"pkey -pubout -in {key}") == software(f"pkey -pubin -in {name}.pub")
    assert "BEGIN PRIVATE" not in hsm(f"pkey -in {name}.key", fails=True)


def signatures(name):
    for key in [f"{name}.key", f"pkcs11:object={name};type=private"]:
        hsm(f"pkeyutl -sign -rawin -inkey {key} -in message -out signature")
        software(f"pkeyutl -verify -rawin -pubin -inkey {name}.pub -in message -sigfile signature")
        hsm(f"dgst -sign {key} -out signature message")
        software(f"dgst -verify {name}.pub -signature signature message")
        hsm(f"dgst -prverify {key} -signature signature message")
        hsm(f"dgst -prverify {key} -signature signature ca.cnf", fails=True)


def certificate_authority(name):
    Path("index.txt").write_text("")
    hsm(f"req -x509 -new -key {name}.key -subj /CN={name} -out {name}.crt")
    hsm(f"req -new -key {name}.key -subj /CN={name} -out own.csr")
    software("req -verify -in own.csr")
    ca = f"ca -batch -config ca.cnf -name authority -keyfile {name}.key -cert {name}.crt"
    hsm(f"{ca} -in leaf.csr -out first.crt")
    hsm(f"x509 -req -in leaf.csr -CA {name}.crt -CAkey {name}.key -out second.crt")
    software(f"verify -check_ss_sig -CAfile {name}.crt first.crt second.crt")
    hsm(f"{ca} -revoke first.crt")
    hsm(f"{ca} -gencrl -out ca.crl")
    verify = f"verify -crl_check -CRLfile ca.crl -CAfile {name}.crt"
    software(f"{verify} second.crt")
    assert "certificate revoked" in software(f"{verify} first.crt", fails=True)


def cms(name):
    hsm(f"cms -sign -md sha512 -nodetach -in message -signer {name}.crt -inkey {name}.key -out signed")
    assert "a message" in software(f"cms -verify -in signed -CAfile {name}.crt")


def cms_without_attributes(name):
    preference = "\n[openssl_init]\nalg_section = algorithms\n[algorithms]\ndefault_properties = ?provider=cloudhsm\n"
    Path("preferred.cnf").write_text(Path("provider.cnf").read_text() + preference)
    sign = "cms -sign -noattr -binary -md sha512 -in message -outform DER -out signed"
    if software("version").startswith("OpenSSL 3."):
        software(f"{sign} -signer leaf.crt -inkey leaf.key", fails=True)
        return
    openssl(f"{sign} -signer {name}.crt -inkey {name}.key", {**HSM, "OPENSSL_CONF": "preferred.cnf"})
    software(f"cms -verify -binary -inform DER -in signed -content message -CAfile {name}.crt")


def handshake(server, server_env, client, client_env):
    def options(own, peer):
        return f"-tls1_3 -key {own}.key -cert {own}.crt -CAfile {peer}.crt -verify_return_error"

    command = [OPENSSL, "s_server", "-www", "-Verify", "1", "-accept", "127.0.0.1:0", *options(server, client).split()]
    with subprocess.Popen(command, env=server_env, stdout=subprocess.PIPE, text=True) as process:
        try:
            address = next(line.split()[1] for line in process.stdout if line.startswith("ACCEPT"))
            page = openssl(f"s_client -quiet -connect {address} {options(client, server)}", client_env, input="GET / HTTP/1.0\r\n\r\n")
            assert f"Subject: CN={client}" in page, page
        finally:
            process.kill()


def tls_server(name):
    handshake(name, HSM, "leaf", SOFTWARE)


def tls_client(name):
    handshake("leaf", SOFTWARE, name, HSM)


def context_strings(name):
    for size, context in [(1, "c" * 255), (2**20, "firmware"), (2**20 + 1, "firmware")]:
        Path("data").write_bytes(os.urandom(size))
        option = f"context-string:{context}"
        verify = f"pkeyutl -verify -pubin -inkey {name}.pub -in data -sigfile signature"
        for sign in [
            f"pkeyutl -sign -inkey {name}.key -pkeyopt {option} -out signature -in data",
            f"dgst -sign {name}.key -sigopt {option} -out signature data",
        ]:
            hsm(sign)
            software(f"{verify} -pkeyopt {option}")
            software(verify, fails=True)
        hsm(f"dgst -prverify {name}.key -sigopt {option} -signature signature data")


def external_mu(name):
    software(f"pkey -pubin -in {name}.pub -outform DER -out public.der")
    spki_header_bytes = 22
    key_hash = hashlib.shake_256(read("public.der")[spki_header_bytes:]).digest(64)
    Path("mu").write_bytes(hashlib.shake_256(key_hash + b"\0\0" + read("message")).digest(64))
    hsm(f"pkeyutl -sign -inkey {name}.key -pkeyopt mu:1 -in mu -out signature")
    software(f"dgst -verify {name}.pub -signature signature message")


def message_in_parts(name):
    run("./sign_message", name, f"{name}.key", "signature", env=HSM)
    software(f"dgst -verify {name}.pub -signature signature message")


def unsupported_options_are_refused(name):
    for option, cause in [
        ("deterministic:1", "randomises every"),
        ("message-encoding:0", "remove message-encoding"),
        ("mu:1", "expected 64 bytes"),
        ("context-string:" + "c" * 256, "at most 255 bytes"),
    ]:
        output = hsm(f"pkeyutl -sign -inkey {name}.key -in message -pkeyopt {option}", fails=True)
        assert cause in output, output


def reference_is_no_software_key(name):
    assert b"BEGIN PRIVATE KEY" in read(f"{name}.key")
    software(f"pkey -pubout -in {name}.key", fails=True)


def software_keys_are_undisturbed(name):
    for form in ["seed-only", "priv-only", "seed-priv"]:
        hsm(f"genpkey -algorithm {name} -provparam ml-dsa.output_formats={form} -out soft.key")
        for line in ["pkey -text -in soft.key", "dgst -hex -sign soft.key -sigopt deterministic:1 message"]:
            assert hsm(line) == software(line)
    hsm("req -x509 -new -key soft.key -subj /CN=soft -out soft.crt")
    handshake("soft", HSM, "leaf", HSM)
    assert "do not match" in hsm(f"x509 -req -in leaf.csr -CA soft.crt -CAkey {name}.key", fails=True)


def decryption(name):
    for padding in ["pkcs1", "oaep"]:
        option = f"-pkeyopt rsa_padding_mode:{padding}"
        software(f"pkeyutl -encrypt -pubin -inkey {name}.pub {option} -in message -out encrypted")
        assert hsm(f"pkeyutl -decrypt -inkey {name}.key {option} -in encrypted") == "a message"
        software(f"cms -encrypt -in message -out encrypted -recip {name}.crt -keyopt rsa_padding_mode:{padding}")
        assert hsm(f"cms -decrypt -in encrypted -recip {name}.crt -inkey {name}.key") == "a message"


def key_agreement(name):
    software("genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-256 -out peer.key -outpubkey peer.pub")
    hsm(f"pkeyutl -derive -inkey {name}.key -peerkey peer.pub -out ours")
    software(f"pkeyutl -derive -inkey peer.key -peerkey {name}.pub -out theirs")
    assert read("ours") == read("theirs")


def main():
    # As the manual says: the system's configuration is for another version of OpenSSL.
    configuration = Path(os.environ["OPENSSL_CONF"]).read_text()
    Path("provider.cnf").write_text(configuration.replace("/etc/ssl/", f"{PREFIX}/ssl/"))
    Path("message").write_text("a message")
    Path("ca.cnf").write_text(AUTHORITY)
    software("req -new -newkey ML-DSA-65 -noenc -keyout leaf.key -subj /CN=leaf -out leaf.csr")
    software("req -x509 -new -key leaf.key -subj /CN=leaf -out leaf.crt")
    library = [f"-I{PREFIX}/include", f"-L{PREFIX}/lib", f"-Wl,-rpath,{PREFIX}/lib", "-lcrypto"]
    run("cc", Path(__file__).with_name("openssl_sign_message.c"), "-o", "sign_message", *library)
    for names, checks in [
        (KINDS, [key_files, signatures, certificate_authority, cms, tls_server, tls_client]),
        (ML_DSA, [context_strings, external_mu, message_in_parts, unsupported_options_are_refused]),
        (ML_DSA, [reference_is_no_software_key, software_keys_are_undisturbed, cms_without_attributes]),
        (["rsa"], [decryption]),
        (["ec"], [key_agreement]),
    ]:
        for name in names:
            for check in checks:
                with case(f"{check.__name__} {name}"):
                    check(name)
    finish("openssl_versions")


main()
