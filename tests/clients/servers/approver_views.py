"""Approvers see every name of a certificate and the file of a signature, and a rerun takes over its request."""

import hashlib
import re
import zipfile
from pathlib import Path

from harness import attempt, case, finish, shell, strongroom
from harness.servers import INIT, MODULE, Server
from requesting import (ROOT_KEY, SIGN, approve, configure_programs, fails, file_request, login, make_approvers, make_keys, openssl,
                        pkcs11_program, requests, run_cli, started)

PROVIDER = {"OPENSSL_CONF": "openssl.cnf"}


def review(number, data=None):
    return run_cli(f"quorum request show {number}" + (f" --data {data}" if data else ""), "alice")


strongroom("init", Server(), "--dir", "prod", *INIT)
configure_programs()
make_approvers(["EC:prime256v1", "EC:edwards25519"], asking=["bob", "carol"])
make_keys()
Path("other").write_text("something else\n")

with case("cards_that_ask_for_the_pin_again_sign"):
    approve(file_request(SIGN), "bob", "carol")
    assert run_cli(SIGN)["signature"]

with case("summary_has_the_login_name"):
    openssl(f"req -x509 -new -key {ROOT_KEY} -subj /CN=Root -addext basicConstraints=critical,CA:true -out root.crt")
    Path("extensions").write_text(
        "subjectAltName = otherName:1.3.6.1.4.1.311.20.2.3;UTF8:administrator@corp.example\nextendedKeyUsage = critical, msSmartcardLogin\n"
        "nameConstraints = excluded;IP:10.0.0.0/255.0.0.0\ncrlDistributionPoints = URI:http://crl.example/a\n")
    shown = openssl(f"x509 -new -subj /CN=intern -force_pubkey rsa.pub -key {ROOT_KEY} -extfile extensions -out intern.crt")
    assert 'for "CN=intern", Windows login (UPN) "administrator@corp.example" with' in shown.splitlines()[-1], shown
    for words in ["IP 10.0.0.0/8", 'URI "http://crl.example/a"', "smart-card login", "critical extensions: purposes", "RSA, 2048 bits"]:
        assert words in shown, (words, shown)

with case("cms_signature_is_bound_to_its_file"):
    Path("notes.txt").write_text("release 2\nships today\n")
    for option, words in [("-binary", "the content of"), ("", "the text of")]:
        command = f"openssl cms -sign {option} -in notes.txt -signer root.crt -inkey {ROOT_KEY} -outform DER -out notes.p7s"
        with started(*command.split(), **PROVIDER) as program:
            number = program.request()
            assert "a CMS signature for content that you can't see" in review(number)["action"]
            fails("other data", f"quorum request show {number} --data other", "alice")
            shown = approve(number, "alice", "bob", data="notes.txt")
            program.output()
        assert f'a CMS signature for {words} "notes.txt"' in shown and "CMS signature time: 20" in shown, shown
        shell(f"openssl cms -verify {option} -inform DER -in notes.p7s -content notes.txt -CAfile root.crt -purpose any")

with case("jar_signature_is_bound_to_its_signature_file"):
    for name in ["app.jar", "copy.jar"]:
        with zipfile.ZipFile(name, "w") as jar:
            jar.writestr("Main.class", "code")
    # The approver's own way to the file: any key gives the same one.
    shell("keytool -genkeypair -keyalg EC -dname CN=any -alias any -keystore any.p12 -storepass any-password;"
          "jarsigner -keystore any.p12 -storepass any-password copy.jar any; jar xf copy.jar META-INF/ANY.SF")
    command = (f"jarsigner -J-cp -J{MODULE.with_name('strongroom-jce.jar')} -addprovider CloudHSM -storetype CloudHSM -keystore NONE "
               "-storepass unused -certchain root.crt -sigalg SHA256withECDSA app.jar root")
    with started(*command.split()) as program:
        shown = approve(program.request(), "alice", "bob", data="META-INF/ANY.SF")
        program.output()
    assert 'a CMS signature for the content of "META-INF/ANY.SF"' in shown, shown
    assert "jar verified" in shell("jarsigner -verify app.jar")

with case("authenticode_signature_is_bound_to_its_digest"):
    Path("app.ps1").write_text("Write-Host 'hello'\r\n")
    Path("other.ps1").write_text("Remove-Item *\r\n")
    command = "osslsigncode sign -h sha256 -n Hello -certs root.crt -key root.key -in app.ps1 -out signed.ps1"
    run_cli("key generate-file --encoding reference-pem --path root.key --filter attr.label=root")
    with started(*command.split(), **PROVIDER) as program:
        number = program.request()
        assert "you can't know which program" in str(review(number)), review(number)
        fails("extract-data", f"quorum request show {number} --data app.ps1", "alice")
        shell("for name in app other; do osslsigncode extract-data -h sha256 -in $name.ps1 -out $name.der; done")
        fails("another program", f"quorum request show {number} --data other.der", "alice")
        shown = approve(number, "alice", "bob", data="app.der")
        program.output()
    digest = re.search(r"Calculated message digest *: (\w+)", shell("osslsigncode verify -CAfile root.crt -in signed.ps1 || true"))[1]
    assert f"SHA-256 {digest}" in shown.splitlines()[-1] and 'program: "Hello"' in shown, (digest, shown)

with case("rerun_takes_over_the_request_of_a_killed_program"):
    with pkcs11_program("sign") as killed:
        number = killed.request()
        killed.process.kill()
        approve(number, "alice")
        with pkcs11_program("sign") as rerun:
            assert rerun.request() == number and len(requests()) == 1
            approve(number, "bob")
            assert rerun.output()[0] == "CKR_OK" and not requests()

with case("live_program_keeps_its_approval"):
    with pkcs11_program("sign") as first:
        number = first.request()
        with pkcs11_program("sign") as second:
            assert second.request() == number
            approve(number, "alice", "bob")
            assert first.output()[0] == "CKR_OK"
            approve(second.request(after=number), "alice", "bob")
            assert second.output()[0] == "CKR_OK"

with case("killed_programs_do_not_lock_their_user_out"):
    numbers = [file_request(SIGN.replace("YWJj", hashlib.sha256(bytes(it)).hexdigest())) for it in range(31)]
    with pkcs11_program("sign") as killed:
        displaced = killed.request()
        killed.process.kill()
        numbers.append(file_request(SIGN))
        assert [it["id"] for it in requests()] == numbers and displaced not in numbers
        fails("32 open requests", SIGN.replace("YWJj", "YWJk"))

with case("minutes_in_place_of_months_get_a_warning"):
    admin, owner = login("admin"), login("owner")
    for command, env in [("cloudhsm-cli cluster deletion-policy set --keep", admin), ("keys --dir prod --unused", admin),
                         ("cloudhsm-cli key set-rotation --filter attr.label=wrapping --every", owner)]:
        assert "3m means 3 minutes. For months, give days" in attempt(*command.split(), "3m", env=env).stderr, command
        assert "means" not in attempt(*command.split(), "90d", env=env).stderr, command

finish("approver_views")
