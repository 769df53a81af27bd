"""The arm64 program under qemu: alone, and in one cluster with x86-64's. Both run on their image's glibc 2.28.

$PACKAGES is the folder of `cargo xtask dist --all`. Needs Linux 6.7, where a user namespace has its own binfmt_misc.
"""

import json
import os
import re
import socket
import threading
from pathlib import Path

import messages
from harness import attempt, finish, run, shell, strongroom, wait_for
from harness.namespaces import enter_namespaces
from harness.servers import INIT, USER_PIN, Server, cli, labels, make_key, status

enter_namespaces("--map-root-user")
WORK, PACKAGES = Path.cwd(), Path(os.environ["PACKAGES"])
# An ELF header of 64 bits for machine 183, and the bits of it that count.
MAGIC = r"\x7fELF\x02\x01\x01" + r"\x00" * 9 + r"\x02\x00\xb7\x00"
MASK = r"\xff" * 7 + r"\x00" + r"\xff" * 8 + r"\xfe\xff\xff\xff"


def script(name, text):
    path = WORK / name
    path.write_text(f"#!/bin/sh\n{text}\n")
    path.chmod(0o755)
    return str(path)


def unpack_image(architecture):
    [archive], root = PACKAGES.glob(f"*-image-{architecture}.tar"), WORK / architecture
    [manifest] = json.loads(run("tar", "-xOf", archive, "manifest.json"))
    [layer] = manifest["Layers"]
    shell(f"mkdir {root}; tar -xOf {archive} {layer} > layer.tgz; tar -C {root} --no-same-owner -xzf layer.tgz")
    assert b"release version 2.28" in (root / "lib64/libc.so.6").read_bytes()
    return root


def serve_dns(listener, label, address):
    """Answers each question for the IPv4 address of `label`.test, and gives no record to any other (RFC 1035, 4.1)."""
    known = bytes([len(label)]) + label.encode() + b"\x04test\0\0\1\0\1"
    while True:
        query, client = listener.recvfrom(512)
        question = query[12:query.index(0, 12) + 5]
        records = [b"\xc0\x0c\0\1\0\1\0\0\0\0\0\4" + socket.inet_aton(address)] if question == known else []
        header = query[:2] + b"\x81\x80\0\1\0" + bytes([len(records)]) + bytes(4)
        listener.sendto(header + question + b"".join(records), client)


arm_root, x86_root = unpack_image("arm64"), unpack_image("amd64")
shell(f"""mkdir binfmt; mount -t binfmt_misc binfmt_misc binfmt
          mkdir -p {x86_root}/proc {x86_root}/dev {x86_root}{WORK}
          mount --bind {WORK} {x86_root}{WORK}; mount --rbind /proc {x86_root}/proc; mount --rbind /dev {x86_root}/dev""")
# A script, since the program starts itself again without qemu's variables. Flag P passes the program's name.
qemu = script("qemu", f'file=$1 name=$2; shift 2; exec /usr/bin/qemu-aarch64 -L {arm_root} -0 "$name" "$file" "$@"')
Path("binfmt/register").write_text(f":arm64:M::{MAGIC}:{MASK}:{qemu}:P")
ARM = str(arm_root / "usr/bin/strongroom")
X86 = script("x86", f'exec unshare --root={x86_root} --wd={WORK} /usr/bin/strongroom "$@"')
for variable in [name for name in os.environ if name.lower().endswith("_proxy")]:
    del os.environ[variable]

os.environ["STRONGROOM"] = ARM
answers = strongroom("self-test")
assert re.search(r"tests of \d{2,} mechanisms passed", answers), answers
print(answers, end="")

# Each library finds all of its symbols. The loader only warns of one that it can't load.
[archive], [layer] = PACKAGES.glob("strongroom-[0-9]*-linux-aarch64.tar.gz"), PACKAGES.glob("*-lambda-aarch64.zip")
shell(f"tar -xzf {archive} --strip-components=1 --wildcards '*/libstrongroom_softhsm2.so'; python3 -m zipfile -e {layer} layer")
libraries = [*WORK.glob("lib/strongroom/*.so"), *WORK.glob("layer/lib/*.so")]
assert len(libraries) == 4, libraries
for library in libraries:
    loaded = attempt("version", env={"QEMU_SET_ENV": f"LD_BIND_NOW=1,LD_PRELOAD={library}"})
    assert (loaded.returncode, loaded.stderr) == (0, ""), loaded

# The signature goes through the arm64 module, and this machine's openssl verifies it.
region = strongroom("up", "--hsms", "1", "--dir", "region")
assert messages.UP_HAS_SIGNED in region, region
strongroom("down", "--dir", "region")
print("arm64 made a region and signed")

servers = [Server()]
os.environ["STRONGROOM"] = X86
servers += [Server(), Server()]
arm, first, second = servers
# Each image's C library must find one name in its hosts file, and one in DNS.
dns = socket.socket(type=socket.SOCK_DGRAM)
dns.bind(("127.0.0.1", 53))
threading.Thread(target=serve_dns, args=(dns, "in-dns", second.address), daemon=True).start()
for root in (arm_root, x86_root):
    (root / "etc/hosts").write_text(f"{first} in-hosts.test\n")
    (root / "etc/resolv.conf").write_text("nameserver 127.0.0.1\n")
strongroom("init", arm, "in-hosts.test", "in-dns.test", "--dir", "prod", *INIT)
cli("prod", USER_PIN, "key", "generate-asymmetric-pair", "ec", "--curve", "secp256r1", "--public-label", "public",
    "--private-label", "private", "--private-attributes", "sign=true", "--public-attributes", "verify=true")
os.environ["STRONGROOM"] = ARM
wait_for("arm64 resolves both names", lambda: [it.get("condition") for it in status("prod")["hsms"]] == ["serving"] * 3)
assert labels("prod") == {"public", "private"}

# Without one x86-64 server, each change needs the arm64 one for a majority.
os.environ["STRONGROOM"] = X86
first.stop()
make_key("prod", "by-two-architectures")
first.start()


def same_state():
    hsms = json.loads(attempt("status", "--json", "--digest", "--dir", "prod").stdout)["hsms"]
    digests = [it.get("state-digest") for it in hsms]
    return len(digests) == 3 and all(digests) and len(set(digests)) == 1


wait_for("all three have the same state", same_state)

# The arm64 HSM signs alone, and the x86-64 ones verify without it.
ECDSA = ["ecdsa", "--hash-function", "sha256", "--data", "c2lnbmVk", "--key-filter"]
first.stop()
second.stop()
signature = cli("prod", USER_PIN, "crypto", "sign", *ECDSA, "attr.label=private")["signature"]
first.start()
second.start()
arm.stop()
wait_for("two serve", lambda: [it.get("condition") for it in status("prod")["hsms"]].count("serving") == 2)
verified = cli("prod", USER_PIN, "crypto", "verify", *ECDSA, "attr.label=public", "--signature", signature)
assert "verified successfully" in verified["message"], verified
finish("arm64")
