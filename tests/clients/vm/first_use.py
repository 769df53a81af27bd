"""What an ordinary user does first, in a guest. Each signature is verified by this machine's OpenSSL."""

import base64
import os
import re
import shutil
from pathlib import Path

import messages
from guest import progress
from harness import run

PROGRAMS = Path(os.environ["STRONGROOM"]).parent
MODULE, SOFTHSM2_MODULE = (f"/usr/lib/strongroom/libstrongroom_{name}.so" for name in ["pkcs11", "softhsm2"])
# A SubjectPublicKeyInfo up to its point.
P256_KEY_PREFIX = "3059301306072a8648ce3d020106082a8648ce3d030107034200"


def add_programs(root):
    root.add_program(PROGRAMS / "strongroom", "/usr/bin/strongroom")
    for name in ["openssl", "pkcs11-tool"]:
        root.add_program(shutil.which(name), f"/usr/bin/{name}")
    for module in [MODULE, SOFTHSM2_MODULE]:
        root.add_program(PROGRAMS / Path(module).name, module)


def assert_is_unprivileged(guest):
    user_id, lockable_kib = guest.run_as_user("id -u; ulimit -l").split()
    assert user_id != "0" and lockable_kib == "8192", (user_id, lockable_kib)


def assert_signs(guest, preparation, pin, module=MODULE):
    """After the script `preparation`, pkcs11-tool makes a key and signs."""
    tool = f"pkcs11-tool --module {module} --login --pin {pin} --id 46"
    output = guest.run_as_user(f"""{preparation}
        printf hello > message
        {tool} --keypairgen --key-type EC:prime256v1 --usage-sign
        {tool} --sign --mechanism ECDSA-SHA256 --signature-format openssl --input-file message --output-file signature
        base64 -w0 signature""")
    # OpenSC 0.23's --read-object fails for some EC keys with "cannot create EVP_PKEY".
    Path("public.der").write_bytes(bytes.fromhex(P256_KEY_PREFIX + re.search(r"EC_POINT: +0441(\w+)", output)[1]))
    Path("signature").write_bytes(base64.b64decode(output.split()[-1]))
    Path("message").write_text("hello")
    run("openssl", "dgst", "-sha256", "-keyform", "DER", "-verify", "public.der", "-signature", "signature", "message")


def up_signs(guest, options=""):
    output = guest.run_as_user(f"strongroom up {options}")
    assert messages.UP_HAS_SIGNED in output, output
    progress("`up` has signed")
    assert_signs(guest, 'eval "$(strongroom env)"', "$CLOUDHSM_PIN")
    status = guest.run_as_user("strongroom status; strongroom down")
    progress("the module has signed with that region")
    return status


def init_signs(guest):
    output = guest.run_as_user("""umask 077; head -c 32 /dev/urandom | base64 > token; echo a-test-password > password
        strongroom server --dir server --listen 127.0.0.1 --token-file token > server.log 2>&1 &
        echo $! > server.pid
        until grep -qs fingerprint server.log; do kill -0 $!; sleep 1; done
        strongroom init 127.0.0.1 --dir prod --token-file token --passphrase-file password \\
            --admin-password-file password --user-password-file password""")
    assert messages.SIGNATURE_VERIFIED in output, output
    progress("`init` has signed")
    assert_signs(guest, "export STRONGROOM_CONFIG=$PWD/prod/client.json", "crypto_user:a-test-password")
    guest.run_as_user("kill $(cat server.pid)")
    progress("the module has signed with its server")


def local_tokens_sign(guest):
    assert_signs(guest, f"""export STRONGROOM_DIR=$PWD/local
        pkcs11-tool --module {MODULE} --init-token --label test --so-pin 87654321
        pkcs11-tool --module {MODULE} --login --login-type so --so-pin 87654321 --init-pin --new-pin 123456""", "123456")
    assert_signs(guest, """mkdir tokens; echo "directories.tokendir = $PWD/tokens" > softhsm2.conf
        export SOFTHSM2_CONF=$PWD/softhsm2.conf
        strongroom softhsm2-util --init-token --free --label test --pin 123456 --so-pin 87654321""", "123456", SOFTHSM2_MODULE)
    progress("both local tokens have signed")
