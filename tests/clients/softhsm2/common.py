"""Helpers for the tests of personality softhsm2. They run in a scratch directory.

SOFTHSM2_MODULE is Debian's module.
"""

import contextlib
import os
import re
import shlex
import shutil
from dataclasses import dataclass
from pathlib import Path

import PyKCS11 as p11
from harness import case, shell

RELEASE = Path(os.environ["STRONGROOM"]).parent
PIN, SO_PIN = "123456", "87654321"
NOBODY = "setpriv --reuid 65534 --regid 65534 --clear-groups"


@dataclass
class Implementation:
    name: str
    module: str
    util: str


def debians_tool(module):
    """Its default module is missing where the package is only unpacked."""
    return f"{shutil.which('softhsm2-util')} --module {module}"


SOFTHSM2 = Implementation("SoftHSM2", os.environ["SOFTHSM2_MODULE"], debians_tool(os.environ["SOFTHSM2_MODULE"]))
MODULE = str(RELEASE / "libstrongroom_softhsm2.so")
OURS = Implementation("our tool", MODULE, str(RELEASE / "softhsm2/softhsm2-util"))
WITH_DEBIANS_TOOL = Implementation("Debian's tool", MODULE, debians_tool(MODULE))


def configure(name="tokens", more=""):
    """Makes an empty token directory, and points SOFTHSM2_CONF at it."""
    tokens, conf = Path(name).absolute(), Path(f"{name}.conf").absolute()
    tokens.mkdir()
    conf.write_text(f"directories.tokendir = {tokens}\nobjectstore.backend = file\n{more}\n")
    os.environ["SOFTHSM2_CONF"] = str(conf)
    return tokens


def init_token(label, where="--free"):
    return shell(f"$UTIL --init-token {where} --label {shlex.quote(label)} --pin {PIN} --so-pin {SO_PIN}")


def tool(label, arguments, run_as="", code=0):
    return shell(f"{run_as} pkcs11-tool --module $MODULE --token-label {shlex.quote(label)} -l --pin {PIN} {arguments}", code=code)


def generate(label, key_type="EC:prime256v1", key_id="01", run_as=""):
    tool(label, f"--keypairgen --key-type {key_type} --id {key_id} --label key{key_id}", run_as)


def key_file(name, algorithm="EC -pkeyopt ec_paramgen_curve:P-256"):
    shell(f"openssl genpkey -algorithm {algorithm} -out {name}")
    return name


def check_signs(label, key_id="01", mechanism="ECDSA", run_as="", public_key=None):
    """Signs a digest in the token, and has OpenSSL verify it."""
    shell("head -c 32 /dev/urandom > digest; : > signature; : > public.der; chmod 666 digest signature public.der")
    tool(label, f"--sign -m {mechanism} --id {key_id} -i digest -o signature --signature-format openssl", run_as)
    if public_key:
        shell(f"openssl pkey -in {public_key} -pubout -outform DER -out public.der")
    else:
        url = f"pkcs11:token={label};id=%{key_id};type=public"
        shell(f"{run_as} p11tool --provider $MODULE --export {shlex.quote(url)} | openssl pkey -pubin -outform DER -out public.der")
    shell("openssl pkeyutl -verify -pubin -keyform DER -inkey public.der -in digest -sigfile signature")


def labels():
    """The labels of all slots, empty for a free one."""
    return [label.strip() for label in re.findall(r"Label: +(.*)", shell("$UTIL --show-slots"))]


def key_ids(label):
    return sorted(re.findall(r"  ID: +(\w+)", tool(label, "--list-objects --type privkey")))


@contextlib.contextmanager
def library(module=None):
    loaded = p11.PyKCS11Lib()
    loaded.load(module or os.environ["MODULE"])
    try:
        yield loaded
    finally:
        loaded.unload()


def log_in(loaded, label):
    [slot] = [slot for slot in loaded.getSlotList() if loaded.getTokenInfo(slot).label.strip() == label]
    session = loaded.openSession(slot, p11.CKF_RW_SESSION)
    session.login(PIN)
    return session


def processes():
    """The ids of the processes that serve a directory below the current one."""
    found = []
    for path in Path("/proc").glob("[0-9]*/cmdline"):
        with contextlib.suppress(OSError):
            arguments = path.read_bytes().decode(errors="replace").split("\0")
            if "--socket-name" in arguments and Path(arguments[arguments.index("--dir") + 1]).is_relative_to(Path.cwd()):
                found.append(int(path.parent.name))
    return found


def stop_processes(signal=15):
    for process in processes():
        with contextlib.suppress(ProcessLookupError):
            os.kill(process, signal)


@contextlib.contextmanager
def new_directory(name, implementation):
    """Works in a new directory with no tokens, and stops the processes that serve it afterwards."""
    directory = Path(f"{name}-{re.sub('[^a-zA-Z0-9]', '-', implementation.name)}").absolute()
    directory.mkdir(mode=0o755)
    os.environ.update(MODULE=implementation.module, UTIL=implementation.util, HOME=str(directory))
    with contextlib.chdir(directory):
        configure()
        try:
            yield
        finally:
            stop_processes()


def cases_on(implementation, *functions):
    for function in functions:
        with case(f"{function.__name__} with {implementation.name}"), new_directory(function.__name__, implementation):
            function()


def copy_programs():
    """Copies the module and the program to where another user can run them, and selects them."""
    shell(f"mkdir programs; cp {RELEASE}/strongroom {MODULE} programs; ln -s strongroom programs/softhsm2-util")
    for implementation in [OURS, WITH_DEBIANS_TOOL]:
        implementation.module = str(Path("programs/libstrongroom_softhsm2.so").absolute())
    OURS.util = str(Path("programs/softhsm2-util").absolute())
    WITH_DEBIANS_TOOL.util = debians_tool(OURS.module)
    Path().chmod(0o755)
