"""How 15 projects set up SoftHSM2 for their tests, re-enacted. Their own suites are not run.

They run with our module and our softhsm2-util. With the argument `debian` they run on Debian's SoftHSM2, which shows that they
are right, and then with its softhsm2-util and only the module's path changed. Needs root.
"""

import os
import re
import shutil
import sys
from pathlib import Path

import PyKCS11 as p11
from common import (
    NOBODY, OURS, PIN, SO_PIN, SOFTHSM2, WITH_DEBIANS_TOOL, cases_on, check_signs, configure, copy_programs, generate,
    init_token, key_file, key_ids, labels, library, log_in, stop_processes, tool,
)
from harness import finish, raises, shell

CONTAINER = "unshare --pid --net --mount --fork --mount-proc"
ENGINE = f"PKCS11_MODULE_PATH=$MODULE OPENSSL_ENGINES={os.environ['ENGINES']} openssl"


def step_ca():
    init_token("pkcs11-test")
    for key_id, key_type, mechanism in [("71", "EC:prime256v1", "ECDSA"), ("72", "rsa:2048", "RSA-PKCS")]:
        generate("pkcs11-test", key_type, key_id)
        check_signs("pkcs11-test", key_id, mechanism)


def cosign():
    init_token("My Token")
    shell("openssl req -x509 -newkey rsa:2048 -nodes -keyout key.pem -subj /CN=cosign -outform DER -out cert.der")
    shell("openssl pkey -in key.pem -outform DER -out key.der")
    tool("My Token", "--write-object key.der --type privkey --id 35 --label key")
    tool("My Token", "--write-object cert.der --type cert --id 35 --label key")
    tool("My Token", "--read-object --type cert --id 35 -o read.der")
    assert Path("read.der").read_bytes() == Path("cert.der").read_bytes()
    check_signs("My Token", "35", "RSA-PKCS", public_key="key.pem")


def ghostunnel():
    init_token("server", "--slot 0")
    shell(f"$UTIL --id 01 --token server --label server --pin {PIN} --so-pin {SO_PIN} --import {key_file('key.pem', 'RSA')}")
    check_signs("server", "01", "RSA-PKCS", public_key="key.pem")


def autograph():
    """Each step of an image build ends with all its processes killed."""
    init_token("test", "--slot 0")
    for key_id in ["01", "02"]:
        stop_processes(9)
        shell(f"$UTIL --import {key_file(key_id + '.pem')} --token test --label key{key_id} --id {key_id} --pin {PIN}")
    stop_processes(9)
    check_signs("test", "01", public_key="01.pem")
    check_signs("test", "02", public_key="02.pem")


def rauc():
    shell(f"pkcs11-tool --module $MODULE --init-token --label rauc --so-pin {SO_PIN}")
    shell(f"pkcs11-tool --module $MODULE --login --login-type so --so-pin {SO_PIN} --init-pin --new-pin {PIN}")
    shell("openssl req -x509 -newkey rsa:2048 -nodes -keyout key.pem -subj /CN=rauc -out cert.pem")
    shell("openssl pkey -in key.pem -outform DER -out key.der; : > empty; echo bundle > bundle")
    tool("rauc", "--write-object key.der --type privkey --id 01 --label autobuilder")
    tool("rauc", "--sign -m SHA256-RSA-PKCS --id 01 -i empty -o empty.sig")
    shell("openssl dgst -sha256 -prverify key.pem -signature empty.sig empty")
    key = f"'pkcs11:token=rauc;object=autobuilder;pin-value={PIN}'"
    shell(f"{ENGINE} cms -sign -engine pkcs11 -keyform engine -inkey {key} -signer cert.pem -in bundle -out bundle.cms")
    shell("openssl cms -verify -CAfile cert.pem -in bundle.cms")


def teleport():
    """Test processes with a configuration each, and the same label."""
    for process, key_id in [("first", "01"), ("second", "02")]:
        configure(process)
        init_token("teleport")
        generate("teleport", key_id=key_id)
    assert key_ids("teleport") == ["02"]
    os.environ["SOFTHSM2_CONF"] = str(Path("first.conf").absolute())
    assert key_ids("teleport") == ["01"]
    check_signs("teleport")


def openssh():
    for test in ["first", "second"]:
        shell("rm -rf tokens; mkdir tokens")
        slot = init_token("token-slot-0").split()[-1]
        shell(f"$UTIL --slot {slot} --label {test} --id 02 --pin {PIN} --import {key_file(test)}")
        listed = shell("ssh-keygen -D $MODULE").splitlines()
        assert [line.split()[1] for line in listed] == [shell(f"chmod 600 {test}; ssh-keygen -y -f {test}").split()[1]]


def libssh():
    """A token for each key, found through p11-kit's registry, with a list of mechanisms."""
    mechanisms = "CKM_RSA_PKCS,CKM_ECDSA,CKM_SHA256"
    configure("libssh", f"slots.mechanisms = {mechanisms}\nlog.level = DEBUG")
    keys = {"first-rsa": "RSA", "second-rsa": "RSA"} | {f"ecdsa{n}": f"EC -pkeyopt ec_paramgen_curve:P-{n}" for n in [256, 384, 521]}
    for label, algorithm in keys.items():
        init_token(label)
        write = f"--write --load-privkey {key_file(label, algorithm)} --id 01 --label {label}"
        shell(f"p11tool --provider $MODULE {write} --login --set-pin {PIN} pkcs11:token={label}")
    for label, algorithm in keys.items():
        check_signs(label, mechanism="RSA-PKCS" if algorithm == "RSA" else "ECDSA", public_key=label)
    with library() as module:
        offered = module.getMechanismList(module.getSlotList()[0])
        assert set(mechanisms.split(",")) <= set(offered) and "CKM_AES_CBC" not in offered
    shell("mkdir modules; echo module: $MODULE > modules/test.module")
    listed = shell("unshare --mount sh -c 'mount --bind modules /usr/share/p11-kit/modules; p11tool --list-token-urls'")
    assert len(re.findall(r"model=SoftHSM%20v2;manufacturer=SoftHSM%20project;serial=[0-9a-f]{16};", listed)) == 5, listed


def ocicrypt():
    for test in ["first", "second"]:
        tokens = configure(test)
        init_token("ocicrypt-test")
        shell(f"p11tool --provider $MODULE --generate-privkey rsa --bits 2048 --id 01 --label key --login --set-pin {PIN} pkcs11:token=ocicrypt-test")
        check_signs("ocicrypt-test", mechanism="RSA-PKCS")
        shell("$UTIL --token ocicrypt-test --delete-token")
        assert labels() == [""]
        shutil.rmtree(tokens)


def boulder():
    slots = [re.search(r"to slot (\d+)", init_token(f"signer{number}"))[1] for number in range(8)]
    assert len(set(slots)) == 8
    write = f"pkcs11-tool --module $MODULE --slot {slots[5]} -l --pin {PIN} --keypairgen --key-type EC:secp384r1 --id"
    # SoftHSM2 can lose sight of a token while another process logs in, so the containers take turns.
    with library() as module:
        session = log_in(module, "signer5")
        shell(f"{CONTAINER} {write} 01; {CONTAINER} {write} 02")
        assert len(session.findObjects([(p11.CKA_CLASS, p11.CKO_PRIVATE_KEY)])) == 2
    assert key_ids("signer5") == ["01", "02"]
    check_signs("signer5", "02", run_as=CONTAINER)


def fabric():
    init_token("ForFabric", "--slot 0")
    shell("chmod -R 777 tokens")
    generate("ForFabric", run_as=NOBODY)
    check_signs("ForFabric", run_as=NOBODY)


def parsec():
    init_token("Parsec Tests", "--slot 0")
    serial = re.search(r"Serial number: *([0-9a-zA-Z]+) *\n", shell("$UTIL --show-slots"))[1]
    with library() as module:
        [slot] = [slot for slot in module.getSlotList() if module.getTokenInfo(slot).serialNumber.strip() == serial]
        assert len(serial) == 16 and slot == int(serial[8:], 16) & 0x7FFFFFFF
        module.openSession(slot).login(PIN)


def aws_c_io():
    def only_free_slot(module):
        [slot] = [slot for slot in module.getSlotList() if not module.getTokenInfo(slot).flags & p11.CKF_TOKEN_INITIALIZED]
        return slot

    for _test in range(2):
        shell("rm -rf tokens/*")
        with library() as module:
            for label in ["first", "second"]:
                slot = only_free_slot(module)
                module.initToken(slot, SO_PIN, label.ljust(32))
                session = module.openSession(slot, p11.CKF_RW_SESSION)
                session.login(SO_PIN, p11.CKU_SO)
                session.initPin(PIN)
                session.closeSession()
        with library() as module:
            assert len(module.getSlotList()) == 3 and only_free_slot(module) == 2
            assert log_in(module, "second").findObjects() == []


def bind():
    shell("$UTIL --delete-token --token softhsm2-keys || true")
    init_token("softhsm2-keys")
    for key_id, key_type in enumerate(["rsa:2048", "EC:prime256v1", "EC:secp384r1", "EC:edwards25519"], 10):
        generate("softhsm2-keys", key_type, key_id)
    shell(f"$UTIL --import {key_file('ed448.pem', 'ED448')} --token softhsm2-keys --label ed448 --id 14 --pin {PIN}")
    assert len(key_ids("softhsm2-keys")) == 5


def openconnect():
    """Tokens that SoftHSM2 wrote are checked in."""
    shell("openssl genpkey -genparam -algorithm DSA -pkeyopt dsa_paramgen_bits:1024 -out dsa.parameters")
    shell("openssl genpkey -paramfile dsa.parameters -out dsa.pem")
    files = [key_file("rsa.pem", "RSA -pkeyopt rsa_keygen_bits:2432"), "dsa.pem", key_file("ec.pem")]
    shell(f"{SOFTHSM2.util} --init-token --free --label openconnect --pin {PIN} --so-pin {SO_PIN}")
    for number, name in enumerate(files, 1):
        shell(f"{SOFTHSM2.util} --import {name} --token openconnect --label {name} --id 0{number} --pin {PIN}")
    assert key_ids("openconnect") == ["01", "02", "03"]
    check_signs("openconnect", "01", "RSA-PKCS", public_key="rsa.pem")


def openconnect_is_refused():
    with raises(AssertionError, "that SoftHSM2 wrote"):
        openconnect()


copy_programs()
for implementation in [SOFTHSM2, WITH_DEBIANS_TOOL] if sys.argv[1:] == ["debian"] else [OURS]:
    cases_on(implementation, step_ca, cosign, ghostunnel, autograph, rauc, teleport, openssh, libssh, ocicrypt, boulder, fabric,
             parsec, aws_c_io, bind, openconnect if implementation is SOFTHSM2 else openconnect_is_refused)
finish("setups")
