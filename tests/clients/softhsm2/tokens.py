"""Slots, configuration, `softhsm2-util`, and tokens that SoftHSM2 itself wrote."""

import ctypes
import errno
import os
import re
import resource
import sqlite3
import struct
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import PyKCS11 as p11
from common import (
    MODULE, OURS, PIN, RELEASE, SO_PIN, SOFTHSM2, cases_on, check_signs, generate, init_token, key_file, key_ids, labels,
    library, log_in, new_directory, processes, stop_processes, tool,
)
from harness import finish, shell

PINS = f"--pin {PIN} --so-pin {SO_PIN}"
IMPORT = f"--token a --label key --pin {PIN} --import"
# Each with its exit code.
SCRIPT = [
    ("--show-slots", 0), (f"--init-token --free --label a {PINS}", 0), (f"--init-token --slot 0 --label b {PINS}", 1),
    (f"--init-token --token a --label a {PINS}", 0), (f"--init-token --token a --label b --pin {PIN} --so-pin 0000", 1),
    (f"--init-token --label b {PINS}", 1), ("--show-slots", 0), (f"{IMPORT} ../ec.pem --id 01", 0), (f"{IMPORT} ../ec.pem --id 01", 1),
    (f"{IMPORT} ../ec.pem --id 01 --force --no-public-key", 0), (f"{IMPORT} ../rsa.pem --id 02 --file-pin secret", 0),
    (f"{IMPORT} ../ed.pem --id 03", 0), (f"{IMPORT} ../aes --aes --id 04", 0), (f"{IMPORT} ../missing --id 05", 1),
    (f"{IMPORT} ../rsa.pem --id 05 --file-pin wrong", 1), (f"{IMPORT} ../ec.pem --id 05 --pin 0000", 1), ("objects", 0),
    ("--delete-token", 1), ("--delete-token --token a", 0), ("--delete-token --token a", 1), ("--version", 0),
]
transcripts = []


def transcript():
    lines = []
    for arguments, status in SCRIPT:
        if arguments == "objects":
            objects = re.split(r"\n(?=\S)", tool("a", "--list-objects").strip())
            lines += sorted(re.sub(r"\n +(EC_POINT|EC_PARAMS|Unique ID).*", "", it) for it in objects)
            continue
        output = shell(f"$UTIL {arguments} 2>errors", code=status)
        assert bool(Path("errors").read_text()) == bool(status), arguments
        output = re.sub(r"0x[0-9a-f]+ *|\(.*\)|\b[0-9a-f]{16}\b|\d{3,}|version: .*", "X", output)
        lines += [] if status else [arguments, output]
    transcripts.append(lines)


def same_output_as_softhsm2():
    # SoftHSM2's tool reads the file as a line of text, and cuts a key at its first NUL or newline.
    Path("aes").write_text(os.urandom(16).hex())
    key_file("ec.pem")
    key_file("ed.pem", "ED25519")
    key_file("rsa.pem", "RSA -aes256 -pass pass:secret")
    for implementation in [SOFTHSM2, OURS]:
        with new_directory("transcript", implementation):
            transcript()
    for theirs, ours in zip(*transcripts, strict=True):
        assert theirs == ours, f"\n{theirs}\n{ours}"


def bad_arguments_leave_no_token():
    for arguments, cure in [(f"--label a --pin 123 --so-pin {SO_PIN}", "4 to 255"), ("--label a", "--so-pin"),
                            (f"--label {'a' * 33} {PINS}", "holds 32"), (f"--label a {PINS} --module {SOFTHSM2.module}", "works only with"),
                            (f"--label a {PINS} --module {RELEASE}/libstrongroom_pkcs11.so", "works only with")]:
        assert cure in shell(f"$UTIL --init-token --free {arguments}", code=1)
    assert not list(Path("tokens").iterdir())
    shell(f"{RELEASE}/strongroom softhsm2-util --module $MODULE --init-token --free --label a {PINS}")
    assert labels() == ["a", ""]


def one_process_serves_all_tokens():
    with ThreadPoolExecutor(8) as pool:
        list(pool.map(init_token, "abcdefgh"))
        list(pool.map(generate, "abcdefgh"))
    assert sorted(labels()) == ["", *"abcdefgh"] and len(processes()) == 1


def configuration_is_found_in_the_usual_places():
    init_token("named")
    text = Path(os.environ.pop("SOFTHSM2_CONF")).read_text()
    own = Path(".config/softhsm2/softhsm2.conf")
    own.parent.mkdir(parents=True)
    for encoding in ["utf-8", "utf-8-sig", "utf-16"]:
        own.write_text(text + "slots.removable = true", encoding, newline="\r\n")
        assert labels() == ["named", ""]
    with library() as module:
        assert module.getSlotInfo(module.getSlotList()[0]).flags & p11.CKF_REMOVABLE_DEVICE
    assert "Set SOFTHSM2_CONF" in shell("SOFTHSM2_CONF=missing pkcs11-tool --module $MODULE -L", code=1)
    assert "Create it" in shell("rm -r tokens; pkcs11-tool --module $MODULE -L", code=1)


def the_file_selects_the_personality():
    init_token("test")
    shell(f"cp $MODULE libsofthsm2.so; ln -s {RELEASE}/libstrongroom_pkcs11.so link.so; ln -s {RELEASE}/strongroom .")
    assert ": test" in shell("pkcs11-tool --module ./libsofthsm2.so -L")
    assert ": test" in shell("STRONGROOM_PERSONALITY=softhsm2 pkcs11-tool --module ./link.so -L")
    ignored = shell("XDG_DATA_HOME=/dev/null pkcs11-tool --module ./link.so -L", code=1)
    assert "ignores SOFTHSM2_CONF" in ignored and Path(MODULE).name in ignored, ignored


def softhsm2s_tokens_are_named_and_never_altered():
    shell(f"{SOFTHSM2.util} --init-token --free --label old {PINS}")
    shell(f"{SOFTHSM2.util} --import {key_file('key.pem', 'RSA -pkeyopt rsa_keygen_bits:2432')} --token old --label key --id 01 --pin {PIN}")
    [old] = Path("tokens").iterdir()
    before = {path: path.read_bytes() for path in old.iterdir()}
    assert "strongroom import softhsm2" in shell("pkcs11-tool --module $MODULE -L 2>&1")
    shell("$UTIL --delete-token --token old", code=1)
    create, copy = re.findall(r"`strongroom (.*?)`", shell("$UTIL --show-slots 2>&1").replace("LABEL", "old"))
    shell(f"{RELEASE}/strongroom {create} {PINS}; echo {PIN} > pin; CLOUDHSM_PIN={PIN} {RELEASE}/strongroom {copy} --pin-file pin")
    check_signs("old", "01", "RSA-PKCS", public_key="key.pem")
    assert before == {path: path.read_bytes() for path in old.iterdir()}
    assert shell(f"{SOFTHSM2.util} --show-slots").count("Label:            old") == 1, "SoftHSM2 sees only its own"


def legacy_keys_are_imported_and_survive_a_restart():
    shell("openssl dsaparam -genkey -noout 1024 | openssl pkey -out 01; openssl pkey -in 01 -traditional -out 02")
    for name, algorithm in [("03", "ED448"), ("04", "X448"), ("05", "DH -pkeyopt group:ffdhe2048"),
                            ("06", "RSA -pkeyopt rsa_keygen_bits:520"), ("07", "EC -pkeyopt ec_paramgen_curve:prime192v1")]:
        key_file(name, algorithm)
    shell(f"{SOFTHSM2.util} --init-token --free --label old {PINS}")
    shell(f"{SOFTHSM2.util} --import 01 --token old --label dsa --id 01 --pin {PIN}")
    init_token("new")
    shell(f"echo {PIN} > pin; CLOUDHSM_PIN={PIN} {RELEASE}/strongroom import softhsm2 --tokens tokens --token old "
          "--into-token new --pin-file pin --apply")
    shell(f"for id in 0[2-7]; do $UTIL --import $id --token new --label $id --id $id --pin {PIN}; done")
    stop_processes(9)
    public_key_info = 0x129
    with library() as module:
        session = log_in(module, "new")
        for number in range(1, 8):
            shell(f"openssl pkey -in 0{number} -pubout -outform DER -out public.der")
            halves = session.findObjects([(p11.CKA_ID, [number])])
            found = [bytes(session.getAttributeValue(key, [public_key_info], allAsBinary=True)[0]) for key in halves]
            assert found == [Path("public.der").read_bytes()] * 2, number


def mechanisms_are_listed_in_the_configured_order():
    names = ["CKM_RSA_X_509", "CKM_DSA", "CKM_RSA_PKCS"]
    shell(f"echo slots.mechanisms = {','.join(names)} >> $SOFTHSM2_CONF")
    with library() as module:
        listed = module.getMechanismList(module.getSlotList()[0])
        assert listed == names, listed


def a_damaged_token_does_not_hide_the_others():
    init_token("damaged")
    [file] = Path("tokens").glob("*/strongroom.db")
    sound = file.read_bytes()
    init_token("sound")
    for content in [b"", sound[:5000], b"version 1\n" * 20]:
        file.write_bytes(content)
        stop_processes(9)
        assert "is damaged" in shell("$UTIL --show-slots 2>&1") and labels() == ["sound", ""]
    file.write_bytes(sound)
    with sqlite3.connect(file) as database:
        database.executescript("UPDATE token SET format = 2")
    assert "upgrade Strongroom" in shell("$UTIL --show-slots 2>&1")


def a_running_program_outlives_the_process_but_not_its_token():
    init_token("test")
    generate("test")
    with library() as module:
        session = log_in(module, "test")
        stop_processes(9)
        session.closeSession()
        session = log_in(module, "test")
        [key] = session.findObjects([(p11.CKA_CLASS, p11.CKO_PRIVATE_KEY)])
        assert len(session.sign(key, bytes(32), p11.Mechanism(p11.CKM_ECDSA))) == 64
        shell("$UTIL --delete-token --token test")
        try:
            session.sign(key, bytes(32), p11.Mechanism(p11.CKM_ECDSA))
            raise AssertionError("a deleted token signs")
        except p11.PyKCS11Error as error:
            assert error.value == p11.CKR_DEVICE_REMOVED, error


def many_tokens_are_listed_without_a_connection_each():
    files = {}
    for label in "abcdefghijkl":
        init_token(label)
        [files[label]] = set(Path("tokens").glob("*/strongroom.db")) - set(files.values())
    generate("a")
    stop_processes(9)
    shown = shell("$UTIL --show-slots")
    # As if an older release had written one token, and a backup had replaced another's database.
    files["b"].with_suffix(".summary").unlink()
    before = files["c"].read_bytes()
    shell(f"$UTIL --init-token --token c --label renamed {PINS}")
    stop_processes(9)
    assert "renamed" in labels()
    files["c"].write_bytes(before)
    stop_processes(9)
    assert shell("$UTIL --show-slots") == shown
    files["d"].write_bytes(files["d"].read_bytes()[:4096].ljust(files["d"].stat().st_size))
    assert "is damaged" in shell("$UTIL --show-slots 2>&1")

    descriptors = len(os.listdir("/proc/self/fd"))
    with library() as module:
        slots = {module.getTokenInfo(slot).label.strip(): slot for slot in module.getSlotList()}
        assert "".join(sorted(slots)) == "abcefghijkl", slots
        assert all("CKM_ECDSA" in module.getMechanismList(slot) for slot in slots.values())
        # The free slot's. For a program that gives up its rights: the connector, and its reserve.
        assert len(os.listdir("/proc/self/fd")) - descriptors == 3
        user, random = os.geteuid(), ctypes.CDLL(str(MODULE)).C_GenerateRandom
        os.seteuid(user or 65534)
        try:
            assert len(log_in(module, "a").findObjects([(p11.CKA_CLASS, p11.CKO_PRIVATE_KEY)])) == 1
            for label in "bcfghijkl":
                log_in(module, label)
            # Each thread needs a connection of its own. Unlike PyKCS11, ctypes lets them call at once.
            sessions = [ctypes.c_ulong(module.openSession(slots["l"]).session.value()) for _ in range(4)]
            with ThreadPoolExecutor(len(sessions)) as threads:
                codes = threads.map(lambda session: random(session, ctypes.create_string_buffer(32), ctypes.c_ulong(32)), sessions * 50)
                assert set(codes) == {p11.CKR_OK}
        finally:
            os.seteuid(user)
        shell("$UTIL --delete-token --token e")
        try:
            module.openSession(slots["e"])
            raise AssertionError("a deleted token has a session")
        except p11.PyKCS11Error as error:
            assert error.value == p11.CKR_DEVICE_REMOVED, error


def forbid_sockets(action):
    """A seccomp filter for this thread, and for those that it starts."""
    socket, socketpair = {"x86_64": (41, 53), "aarch64": (198, 199)}[os.uname().machine]
    load_number, jump_if_equal, leave, allow = 0x20, 0x15, 0x06, 0x7FFF0000
    code = [(load_number, 0, 0, 0), (jump_if_equal, 2, 0, socket), (jump_if_equal, 1, 0, socketpair), (leave, 0, 0, allow), (leave, 0, 0, action)]
    instructions = ctypes.create_string_buffer(b"".join(struct.pack("HBBI", *it) for it in code))
    no_new_privileges, set_seccomp, prctl = 38, 22, ctypes.CDLL(None).prctl
    assert prctl(no_new_privileges, 1, 0, 0, 0) == 0
    assert prctl(set_seccomp, 2, struct.pack("HP", len(code), ctypes.addressof(instructions))) == 0


def use_tokens(module, names):
    sessions = {label: log_in(module, label) for label in names}
    template = [(p11.CKA_TOKEN, False), (p11.CKA_PRIVATE, True), (p11.CKA_VALUE_LEN, 32)]
    keys = {label: session.generateKey([*template, (p11.CKA_LABEL, label)]) for label, session in sessions.items()}
    for label in names * 2:
        [found] = sessions[label].findObjects()
        assert found.value() == keys[label].value() and sessions[label].getAttributeValue(found, [p11.CKA_LABEL]) == [label]
    random = ctypes.CDLL(str(MODULE)).C_GenerateRandom
    handles = [ctypes.c_ulong(session.session.value()) for session in sessions.values()]
    with ThreadPoolExecutor(4) as threads:
        codes = threads.map(lambda session: random(session, ctypes.create_string_buffer(32), ctypes.c_ulong(32)), handles * 20)
        assert set(codes) == {p11.CKR_OK}


def many_tokens_work_without_new_descriptors():
    names, limits = "abcdefghij", resource.getrlimit(resource.RLIMIT_NOFILE)
    for label in names:
        init_token(label)
    for limit in (3, 0):
        with library() as module:
            resource.setrlimit(resource.RLIMIT_NOFILE, (limit, limits[1]))
            try:
                # A slow call has to wait, and `poll` takes no more descriptors than the limit.
                session = log_in(module, "a")
                session.generateKeyPair([(p11.CKA_MODULUS_BITS, 4096)], [])
                assert len(session.findObjects()) == 2
                session.closeSession()
                use_tokens(module, names)
            finally:
                resource.setrlimit(resource.RLIMIT_NOFILE, limits)
    refuse, kill = 0x50000 | errno.EPERM, 0x80000000

    def use_one_token():
        with library() as module:
            forbid_sockets(kill)
            assert log_in(module, "j").generateRandom(8)

    with ThreadPoolExecutor(1) as confined:
        confined.submit(use_one_token).result()
    with library() as module, ThreadPoolExecutor(1, initializer=forbid_sockets, initargs=[refuse]) as confined:
        [deleted] = [slot for slot in module.getSlotList() if module.getTokenInfo(slot).label.strip() == "j"]
        shell("$UTIL --delete-token --token j")
        for _ in range(3):
            assert confined.submit(module.openSession, deleted).exception().value == p11.CKR_DEVICE_REMOVED
        # `log_in` asks each slot for its label.
        slots = [slot for slot in module.getSlotList() if slot != deleted]
        module.getSlotList = lambda: slots
        confined.submit(use_tokens, module, names[:-1]).result()


def files_hold_no_key_and_no_destroyed_object():
    secret = os.urandom(32)
    Path("aes").write_bytes(secret)
    init_token("test")
    shell(f"$UTIL --import aes --aes --token test --label my-own-label --id 01 --pin {PIN}")
    [file] = Path("tokens").glob("*/strongroom.db")
    assert secret not in file.read_bytes() and PIN.encode() not in file.read_bytes() and b"my-own-label" in file.read_bytes()
    tool("test", "--delete-object --type secrkey --id 01")
    assert b"my-own-label" not in file.read_bytes() and key_ids("test") == []
    assert file.stat().st_mode & 0o777 == 0o600


cases_on(OURS, same_output_as_softhsm2, bad_arguments_leave_no_token, one_process_serves_all_tokens,
         configuration_is_found_in_the_usual_places, the_file_selects_the_personality, softhsm2s_tokens_are_named_and_never_altered,
         a_damaged_token_does_not_hide_the_others, a_running_program_outlives_the_process_but_not_its_token,
         legacy_keys_are_imported_and_survive_a_restart, mechanisms_are_listed_in_the_configured_order,
         many_tokens_are_listed_without_a_connection_each, many_tokens_work_without_new_descriptors,
         files_hold_no_key_and_no_destroyed_object)
finish("tokens")
