"""TLS as appliances use it, the files that they export, and refused connections. Its argument is a free IP address."""

import os
import re
import shutil
import socket
import ssl
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path

from cryptography import x509
from harness import case, failure, finish, shell, strongroom, wait_for
from ttlv import Client, Refused, add_client, address, attribute, connect_when_listening, one, refusal

HOST = sys.argv[1]
P256 = "ec -pkeyopt ec_paramgen_curve:P-256"


@contextmanager
def gateway(port, *options):
    at = f"{HOST}:{port}"
    with subprocess.Popen(["strongroom", "kmip", "--listen", at, *options]) as process:
        try:
            connect_when_listening("app", at).close()
            yield at
        finally:
            process.terminate()


def shown_chain(at, options=""):
    output = shell(f"openssl s_client -showcerts -connect {at} -cert app/client.crt -key app/client.key {options} < /dev/null")
    return re.findall("-----BEGIN CERT.*?END CERTIFICATE-----\n", output, re.DOTALL)


def make_request(name, key=P256, options=""):
    Path(name).mkdir()
    shell(f"openssl req -new -newkey {key} -noenc -subj /CN={name} -keyout {name}/client.key -out {name}.csr {options}")


def sequence(content):
    """DER, for 256 bytes or more."""
    return b"\x30\x82" + len(content).to_bytes(2) + content


def chain_of_new_gateway(port, *options):
    with gateway(port, *options) as at:
        return shown_chain(at)


def log():
    return Path(os.environ["STRONGROOM_DIR"], "kmip/kmip.log").read_text()


add_client("app")

with case("shown_certificates_survive_a_restart"):
    with gateway(5696) as at:
        chain = shown_chain(at)
    assert chain[1:] == [Path("app/ca.crt").read_text()]
    Path("leaf.crt").write_text(chain[0])
    with gateway(5697, "--name", HOST, "--name", "kmip.example") as at:
        assert shown_chain(at, "-verify_return_error -CAfile app/ca.crt -verify_hostname kmip.example")[1:] == chain[1:]
    with gateway(5696) as first, gateway(5697) as second:
        for at in [first, second]:
            assert shown_chain(at, "-verify_return_error -partial_chain -CAfile leaf.crt") == chain
    leaf, ca = x509.load_pem_x509_certificates("".join(chain).encode())
    assert (leaf.not_valid_before_utc, leaf.not_valid_after_utc) == (ca.not_valid_before_utc, ca.not_valid_after_utc)

with case("gateways_that_start_together_show_one_certificate"):
    with ThreadPoolExecutor() as pool:
        first, second = pool.map(lambda port: chain_of_new_gateway(port, "--name", HOST, "--name", "both.example"), [5696, 5697])
    assert first == second != chain
    assert log().count("making a new certificate") == 1

with case("request_with_sha1_or_without_attributes_is_accepted"):
    make_request("old", "rsa:2048", "-sha1 -outform DER")
    request = Path("old.csr").read_bytes()
    info = request[8:8 + int.from_bytes(request[6:8])]
    assert info.endswith(b"\xa0\x00")
    Path("info").write_bytes(sequence(info[:-2]))
    shell("openssl dgst -sha1 -sign old/client.key -out signature info")
    unsigned = sequence(info[:-2]) + request[8 + len(info):-256]
    Path("bare.csr").write_bytes(sequence(unsigned + Path("signature").read_bytes()))
    Path("changed.csr").write_bytes(sequence(unsigned + request[-256:]))
    shutil.copytree("old", "bare")
    for name in ["old", "bare"]:
        add_client(name, "--csr", f"{name}.csr")
        assert Client(name).locate() == []
    assert "signature is wrong" in failure("kmip", "client", "add", "changed", "--csr", "changed.csr")

with case("x509_v1_works_in_both_tls_versions"):
    # OpenSSL 3.2 and later make version 3 unless they are told otherwise.
    v1 = "req -x509v1 -config /dev/null" if "-x509v1" in shell("openssl req -help 2>&1") else "x509 -req"
    for name, key in [("rsa", "rsa:2048"), ("p256", P256), ("p384", "ec -pkeyopt ec_paramgen_curve:P-384")]:
        make_request(name, key)
        assert "Version: 1 " in shell(f"openssl {v1} -in {name}.csr -key {name}/client.key | tee {name}/client.crt | openssl x509 -text")
        add_client(name, "--certificate", f"{name}/client.crt")
        for version in [ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3]:
            assert Client(name, tls=version).locate() == []

with case("request_in_der_keeps_its_alternative_names_and_no_other_extension"):
    extensions = ["subjectAltName=DNS:nas.example,IP:192.0.2.1,email:a@nas.example", "extendedKeyUsage=serverAuth", "basicConstraints=CA:TRUE"]
    make_request("nas", options="-outform DER -addext " + " -addext ".join(extensions))
    add_client("nas", "--csr", "nas.csr")
    text = shell("openssl x509 -in nas/client.crt -noout -text -purpose")
    for expected in ["DNS:nas.example, IP Address:192.0.2.1, email:a@nas.example", "CA:FALSE", "SSL server : No"]:
        assert expected in text, text
    assert Client("nas").locate() == []

with case("certificate_without_a_request_has_the_name_as_a_host_name"):
    add_client("_tape_1..example")
    assert "DNS:tape-1.example\n" in shell("openssl x509 -in _tape_1..example/client.crt -noout -ext subjectAltName") + "\n"
    assert Client("_tape_1..example").locate() == []

with case("certificate_is_found_in_chains_and_bundles"):
    for export in ["cat nas/client.key nas/client.crt nas/ca.crt", "cat nas/ca.crt nas/client.crt", "openssl x509 -in nas/client.crt -outform DER",
                   "openssl crl2pkcs7 -nocrl -certfile nas/ca.crt -certfile nas/client.crt"]:
        strongroom("kmip", "client", "remove", "nas")
        shell(f"{export} > exported")
        add_client("nas", "--group", "nas", "--certificate", "exported")
        assert Client("nas").locate() == []

with case("wrong_file_is_named_with_its_cause"):
    shell("truncate -s 2G huge; cat nas/client.crt app/client.crt > two")
    shell("openssl pkcs12 -export -in nas/client.crt -inkey nas/client.key -passout pass:test -out nas.pfx")
    make_request("long", options="-x509 -set_serial 0x" + "11" * 32)
    for option, file, cause in [("--certificate", "huge", "4 MiB"), ("--csr", "huge", "4 MiB"), ("--certificate", "two", "not one chain"),
                                ("--certificate", "nas.pfx", "PKCS#12"), ("--certificate", "nas.csr", "request"),
                                ("--certificate", "long.csr", "serial number")]:
        message = failure("kmip", "client", "add", "wrong", option, file)
        assert file in message and cause in message, message
    assert not Path("wrong").exists()

with case("refused_clients_are_logged"):
    make_request("stranger", options="-x509")
    shutil.move("stranger.csr", "stranger/client.crt")
    shutil.copy("app/ca.crt", "stranger")
    socket.create_connection(address()).close()
    refusal(Client("stranger").locate)
    refusal(Client("app").call, "ARCHIVE")
    assert "handshake" not in log()
    for options in ["-tls1_2", "-verify_return_error", "-tls1_2 -cipher AES128-SHA"]:
        shell(f"! openssl s_client -connect $STRONGROOM_KMIP {options} < /dev/null")
    causes = ['"stranger".*no client', '"app".*not supported', "kmip client add", "trusts ca.crt", "AEAD"]
    wait_for("each cause is logged", lambda: all(re.search(cause, log()) for cause in causes))

with case("long_message_of_unknown_certificate_is_refused_unread"):
    header_of_1_mib = bytes.fromhex("4200780100100000")
    assert Refused(one(Client("stranger").exchange(header_of_1_mib), "BATCH_ITEM")).reason == "AUTHENTICATION_NOT_SUCCESSFUL"
    Client("app").create(attribute("x-large", bytes(20_000)))

with case("new_ca_replaces_the_stored_certificate"):
    rotate, trusted, key = ["kmip", "rotate-ca", "--out", "app/ca.crt"], Path("app/ca.crt"), Client("app").create()
    assert "leave out --finish" in failure(*rotate, "--finish")
    strongroom(*rotate)
    both = trusted.read_text()
    strongroom(*rotate)
    failure("kmip", "rotate-ca", "--finish", "--out", "app/ca.crt/impossible")
    assert chain_of_new_gateway(5696) == chain
    strongroom(*rotate, "--finish")
    assert both == chain[1] + trusted.read_text()
    with gateway(5696) as at:
        assert key in Client("app", at=at).locate()
        renewed = shown_chain(at)
    assert x509.load_pem_x509_certificate(renewed[0].encode()).public_key() != leaf.public_key()
    assert chain_of_new_gateway(5696) == renewed
finish("appliances")
