"""Unchanged programs wait for quorum requests on three servers, through failures, and approvers see what they sign."""

import hashlib
import json
import os
import re
import subprocess
import sys
from pathlib import Path

from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import ec, padding
from cryptography.hazmat.primitives.asymmetric.utils import encode_dss_signature
from cryptography.hazmat.primitives.hashes import SHA256
from harness import attempt, case, finish, shell, strongroom, wait_for
from harness.servers import INIT, KIT, MODULE, OWNER, STRONGROOM, USER_PIN, Server, assert_healthy, labels, make_key, problems, status
from requesting import (HERE, KEYS, ROOT_KEY, SIGN, approve, configure_programs, fails, file_request, login, make_approvers, make_keys, openssl,
                        pkcs11_program, public_key, requests, run_approved, run_cli, started)

METRIC = "strongroom_hsm_quorum_requests_waiting"


def assert_signed(label, code, signature):
    assert code == "CKR_OK"
    public_key(label).verify(encode_dss_signature(int(signature[:64], 16), int(signature[64:], 16)), b"message", ec.ECDSA(SHA256()))


def records_of(number):
    """The commands of a request's successful audit records, each with its approvers."""
    records = map(json.loads, strongroom("audit", "query", "--dir", "prod", env=login("admin")).splitlines())
    return [(it["command"], it.get("approvers")) for it in records if it.get("request") == number and it["result"] == "0x0"]


def wait_for_records(number, *expected):
    wait_for(f"the audit log has {expected[-1]}", lambda: expected[-1] in records_of(number), 30)
    assert (found := records_of(number)) == [("file-request", None), *expected], found


def report():
    strongroom("audit", "export", "--archive", "archive", "--dir", "prod", env=login("admin"))
    return attempt("report", "archive", "--dir", "prod", "--json").stdout


def assert_waiting(count):
    wait_for(f"{count} requests wait", lambda: all(it.metric(METRIC) == count for it in servers), 30)
    assert status("prod")["waiting-quorum-requests"] == count
    text = attempt("status", "--dir", "prod").stdout
    assert re.findall(r"quorum requests that wait: (\d+)", text) == ([str(count)] if count else []), text


def back_up(name):
    strongroom("backup", "create", "--dir", "prod")
    strongroom("backup", "fetch", "--dir", "prod", "--out", name)


servers = [Server("--backup-to", "backups") for _ in range(3)]
strongroom("init", *servers, "--dir", "prod", *INIT, "--kit", "kit")
configure_programs()
make_approvers()

with case("no_warning_without_a_quorum"):
    assert not problems("prod", "quorum-tokens") and "quorum requests are not enforced" in report()
    assert_waiting(0)

make_keys()

with case("call_fails_at_once_without_the_setting"):
    with pkcs11_program("sign", wait=None) as program:
        assert program.output() == ["CKR_KEY_FUNCTION_NOT_PERMITTED"]
        assert "approval_wait" in program.log.read_text() and not requests()

with case("waiting_call_survives_the_loss_of_each_hsm"):
    with pkcs11_program("sign") as program:
        signed = program.request()
        assert_waiting(1)
        assert_signed("free", *program.ask("sign"))
        approve(signed, "alice")
        # The program uses one of these, and the first is the leader.
        leader = next(hsm["server"] for hsm in status("prod")["hsms"] if hsm["role"] == "leader")
        *restarted, last = sorted(servers, key=lambda it: str(it) != leader)
        for server in restarted:
            server.kill()
            assert_signed("free", *program.ask("sign"))
            server.start()
            assert_healthy("prod", servers)
        last.kill()
        try:
            assert_signed("free", *program.ask("sign"))
            approve(signed, "carol")
            assert_signed("root", *program.output())
            assert program.filed() == [signed]
        finally:
            last.start()
    assert_healthy("prod", servers)
    assert_waiting(0)
    wait_for_records(signed, ("approve-request", ["alice"]), ("approve-request", ["carol"]), ("use-key", ["alice", "carol"]))

with case("logout_ends_a_wait"):
    with pkcs11_program("sign") as program:
        number = program.request()
        assert (codes := sorted(program.output("logout\n"))) == ["CKR_OK", "CKR_USER_NOT_LOGGED_IN"], codes
    wait_for_records(number, ("cancel-request", None))

with case("denial_rejects_the_call"):
    with pkcs11_program("sign") as program:
        number = program.request()
        run_cli(f"quorum request deny {number}", "bob")
        assert program.output() == ["CKR_FUNCTION_REJECTED"] and "bob has denied" in program.log.read_text()
    wait_for_records(number, ("deny-request", None), ("cancel-request", None))

with case("call_times_out_and_its_request_expires"):
    with pkcs11_program("sign", wait="2s") as program:
        number = program.request()
        assert program.output() == ["CKR_KEY_FUNCTION_NOT_PERMITTED"] and "not approved in time" in program.log.read_text()
        wait_for_records(number, ("expire-request", None))
        assert not requests()

with case("length_query_of_a_wrap_needs_no_second_request"):
    shown, [first, second, wrapped] = run_approved(sys.executable, HERE / "waiting_program.py", MODULE, "wrap")
    assert (first, second, len(bytes.fromhex(wrapped))) == ("CKR_OK", "CKR_OK", 24)
    assert re.search(r'EXPORTS secret key \w+ "payload"', shown), shown

with case("small_buffer_of_a_decryption_needs_no_second_request"):
    ciphertext = public_key("rsa").encrypt(b"a secret", padding.PKCS1v15()).hex()
    shown, output = run_approved(sys.executable, HERE / "waiting_program.py", MODULE, "decrypt", ciphertext)
    assert output == ["CKR_BUFFER_TOO_SMALL", "CKR_OK", b"a secret".hex()] and "decrypts 256 bytes" in shown, (output, shown)

with case("openssl_shows_a_csr_a_certificate_and_a_crl"):
    shown = openssl(f"req -new -key {ROOT_KEY} -subj /CN=Root -out root.csr")
    assert 'signs a CSR for "CN=Root"' in shown and x509.load_pem_x509_csr(Path("root.csr").read_bytes()).is_signature_valid, shown
    shown = openssl(f"req -x509 -new -key {ROOT_KEY} -subj /CN=Root -addext basicConstraints=critical,CA:true -out root.crt")
    assert 'signs a CA certificate for "CN=Root"' in shown, shown
    Path("index.txt").write_text("R\t400101000000Z\t260101000000Z\t1234\tunknown\t/CN=lost\n")
    shown = openssl("ca -gencrl -crldays 7 -out root.crl")
    assert "signs a CRL" in shown and "CRL revoked: serial number 1234" in shown, shown
    assert x509.load_pem_x509_crl(Path("root.crl").read_bytes()).is_signature_valid(public_key("root"))

with case("certtool_shows_a_digest"):
    Path("template").write_text('cn = "gnutls.example"\nexpiration_days = 30\n')
    line = (f"certtool --provider {MODULE} --generate-certificate --load-ca-privkey {ROOT_KEY} --load-ca-certificate root.crt "
            "--load-pubkey free.pub --template template --outfile leaf.crt")
    shown, _ = run_approved(*line.split(), GNUTLS_PIN=USER_PIN)
    shell("openssl verify -CAfile root.crt leaf.crt")
    digest = hashlib.sha256(x509.load_pem_x509_certificate(Path("leaf.crt").read_bytes()).tbs_certificate_bytes).hexdigest()
    assert f"digest: {digest}" in shown and "signs a digest of something that you can't see" in shown, shown

with case("jce_shows_a_certificates_subject"):
    shell("openssl req -x509 -new -key alice.key -subj /CN=java.example -addext basicConstraints=CA:false -config openssl.cnf -out java.crt")
    shown, [signature] = run_approved("java", "-cp", MODULE.with_name("strongroom-jce.jar"), HERE / "SignCertificate.java", "java.crt")
    assert 'signs a certificate for "CN=java.example"' in shown, shown
    message = x509.load_pem_x509_certificate(Path("java.crt").read_bytes()).tbs_certificate_bytes
    public_key("root").verify(bytes.fromhex(signature), message, ec.ECDSA(SHA256()))

with case("approved_command_runs_once_when_started_twice"):
    number = file_request(SIGN)
    approve(number, "bob", "carol")
    both = [subprocess.Popen([STRONGROOM, "cloudhsm-cli", *SIGN.split()], env={**os.environ, **login("owner")}, stdout=subprocess.PIPE)
            for _ in range(2)]
    answers = [json.loads(it.communicate()[0]) for it in both]
    for request in requests():
        run_cli(f"quorum request cancel {request['id']}")
        assert request["missing"] == 2
    assert sorted(it["error_code"] for it in answers) == [0, 1], answers
    wait_for_records(number, ("approve-request", ["bob"]), ("approve-request", ["carol"]), ("use-key", ["bob", "carol"]))

with case("rescue_waits_for_its_request"):
    make_key("prod", "lost")
    back_up("older.backup")
    run_cli("cluster deletion-policy set --keep 0", "admin")
    run_cli("key delete --filter attr.label=lost")
    for service in ["user", "cluster", "quorum"]:
        run_cli(f"quorum token-sign set-quorum-value --service {service} --value 2", "admin")
    rescue = "backup rescue older.backup --dir prod --kit kit --admin-password-file admin-password --yes --label lost"
    with started(STRONGROOM, *rescue.split(), *KIT, "--request", "deleted by mistake", wait=None) as program:
        number = program.request()
        shown = approve(number, "admin2")
        assert "deleted by mistake" in shown and '"lost"' in shown and "lost" not in labels("prod"), shown
        approve(number, "admin")
        program.output()
    assert "lost" in labels("prod")

with case("status_and_report_warn_until_requests_are_enforced"):
    assert problems("prod", "quorum-tokens") and "quorum request enforce" in attempt("status", "--dir", "prod").stdout
    assert "a quorum is set, and tokens are accepted" in report()
    enforce = "quorum request enforce --request test"
    approve(file_request(enforce, "admin"), "admin", "admin2")
    run_cli(enforce, "admin")
    wait_for("the warning ends", lambda: not problems("prod", "quorum-tokens"), 30)
    assert "quorum request enforce" not in attempt("status", "--dir", "prod").stdout
    assert "quorum requests are enforced" in report()

with case("restore_revives_no_request_and_no_signature"):
    number = file_request(SIGN)
    digest = run_cli(f"quorum request show {number} --out old.json")["hash"]
    for name in ["alice", "bob"]:
        run_cli(f"quorum request sign old.json --sign-with {KEYS[name]} --expect {digest}")
    assert run_cli("quorum request submit old.json")["status"] == "approved"
    back_up("approved.backup")
    for server in servers:
        server.lose()
    servers = [Server("--backup-to", "backups", address=it.address) for it in servers]
    os.rename("prod", "lost")
    strongroom("restore", "approved.backup", *servers, "--dir", "prod", "--kit", "kit", *OWNER, "--yes")
    assert run_cli("quorum request list") == {"requests": [], "requests-of-others": 0}
    fails(f"request {number}", "quorum request submit old.json")
    number, old = file_request(SIGN), json.loads(Path("old.json").read_text())
    run_cli(f"quorum request show {number} --out new.json")
    new = json.loads(Path("new.json").read_text())
    for words, edited in [("for another request", {**old, "id": number}), ("signature", {**new, "signatures": old["signatures"]})]:
        Path("edited.json").write_text(json.dumps(edited))
        fails(words, "quorum request submit edited.json")
    assert [it["missing"] for it in requests()] == [2]
    assert run_cli("quorum token-sign list-quorum-values")["requests-enforced"]

finish("quorum_requests")
