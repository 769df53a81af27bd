"""Token directories as CI has them. Needs root."""

import os
import shutil
import subprocess
import sys
from pathlib import Path

import PyKCS11 as p11
from common import (
    NOBODY, OURS, PIN, RELEASE, cases_on, check_signs, configure, copy_programs, generate, init_token, key_ids, library,
    log_in, tool,
)
from harness import finish, shell

CONTAINER = "unshare --pid --net --mount --fork --mount-proc"
IN_GROUP = "setpriv --reuid 65533 --regid 65533 --groups 2000"
WRITER = """
import os, sys
from common import library, log_in, p11
with library() as module:
    session = log_in(module, "test")
    for number in range(40):
        session.createObject([(p11.CKA_CLASS, p11.CKO_DATA), (p11.CKA_TOKEN, True), (p11.CKA_LABEL, f"{sys.argv[1]}{number}")])
"""


def token_with_key():
    init_token("test")
    generate("test")


def use(directory):
    Path("tokens.conf").write_text(f"directories.tokendir = {Path(directory).absolute()}\n")


def checked_out_of_git():
    token_with_key()
    shell("cd tokens; git init -q; git add .; git -c user.name=test -c user.email=test commit -qm tokens; git clone -q . ../clone")
    use("clone")
    tool("test", f"--pin x{PIN} --list-objects", code=1)
    check_signs("test")
    assert shell("git -C clone status --porcelain") == "", "using a token changes no file"


def volume_of_a_group():
    token_with_key()
    shell("chgrp -R 2000 tokens; chmod -R g+rwX tokens; find tokens -type d -exec chmod g+s {} +")
    generate("test", key_id="02", run_as=IN_GROUP)
    assert key_ids("test") == ["01", "02"]
    assert "cannot enter it" in tool("test", "--list-objects", NOBODY, code=1)


def umask_shares_new_tokens():
    configure("shared", "objectstore.umask = 0007")
    shell("chgrp 2000 shared; chmod 2770 shared")
    init_token("test")
    generate("test", run_as=IN_GROUP)
    check_signs("test")


def read_only():
    token_with_key()
    shell("chmod -R a+rX tokens; cp -r tokens writable-file; chmod a+w writable-file/*/*")
    mounted = "unshare --mount sh -c 'mount -o bind,ro tokens tokens && exec \"$@\"' -"
    for directory, run_as in [("tokens", NOBODY), ("tokens", mounted), ("writable-file", NOBODY)]:
        use(directory)
        check_signs("test", run_as=run_as)
        refused = tool("test", "--keygen --key-type AES:32 --id 09", run_as, code=1)
        assert "CKR_TOKEN_WRITE_PROTECTED" in refused and "read-only" in refused, refused
        assert "Secret Key" not in tool("test", "--list-objects", run_as)
        assert "read-only" in shell(f"{run_as} $UTIL --init-token --free --label b --pin 1234 --so-pin 1234", code=1)


def copied_and_given_away_at_once():
    token_with_key()
    shutil.copytree("tokens", "copy")
    shell("chown -R 65534 tokens")
    generate("test", key_id="02", run_as=NOBODY)
    assert key_ids("test") == ["01", "02"]
    shell("cp -r copy/* tokens")
    assert key_ids("test") == ["01"], "a copy that is put back counts at once"
    use("copy")
    check_signs("test")


def two_containers_write_at_once():
    init_token("test")
    environment = os.environ | {"PYTHONPATH": f"{Path(__file__).parent}:{os.environ['PYTHONPATH']}"}
    with library() as module:
        session = log_in(module, "test")
        writers = [subprocess.Popen([*CONTAINER.split(), sys.executable, "-Bc", WRITER, name], env=environment) for name in "ab"]
        assert [writer.wait() for writer in writers] == [0, 0]
        found = [session.getAttributeValue(it, [p11.CKA_LABEL])[0] for it in session.findObjects()]
        assert sorted(found) == sorted(f"{name}{number}" for name in "ab" for number in range(40))


def released_personality_in_two_pid_namespaces():
    shell(f"cp {RELEASE}/libstrongroom_pkcs11.so ../programs")
    hsm = subprocess.Popen(["../programs/strongroom", "hsm", "--local", "--foreground", "--dir", "hsm"], stderr=subprocess.PIPE)
    try:
        assert any(b"serving after" in line for line in hsm.stderr)
        use_it = "env STRONGROOM_DIR=$PWD/hsm pkcs11-tool --module ../programs/libstrongroom_pkcs11.so --list-slots"
        assert "uninitialized" in shell(f"{CONTAINER} {use_it}")
        assert "libstrongroom_softhsm2.so" in shell(f"chmod 777 hsm; {NOBODY} {use_it}", code=1)
    finally:
        hsm.terminate()
        hsm.wait()
    refused = shell(use_it, code=1)
    assert "chmod -R go-rwx" in refused and "libstrongroom_softhsm2.so" in refused, refused


copy_programs()
cases_on(OURS, checked_out_of_git, volume_of_a_group, umask_shares_new_tokens, read_only, copied_and_given_away_at_once,
         two_containers_write_at_once, released_personality_in_two_pid_namespaces)
finish("directories")
