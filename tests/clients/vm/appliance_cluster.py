"""Three appliances with both gateways, by the manual's page as printed: a power cut, a new resolver, an upgrade, and the loss of the site.

Environment: STRONGROOM, with the appliance's init and the PKCS#11 module beside it; S3, which is moto's command.
The cluster begins on the last release's image, which the Rust in the prefix RELEASED_RUST builds.
"""

import atexit
import base64
import json
import os
import re
import secrets
import shutil
import socket
import struct
import subprocess
import sys
import threading
import time
from contextlib import contextmanager
from pathlib import Path
from urllib.request import ProxyHandler, build_opener

import boto3
import libvirt_host
from appliance_guest import SERVER_PORT, make_image, released_image
from containers.runner import REPOSITORY, isolate, set_names
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, utils
from guest import FILES, TIMEOUT_SECONDS, progress, wait_for_guest
from harness import execute, finish, shell
from harness.commands import BASH
from kmip.pie.client import ProxyKmipClient, enums
from manual import outputs, pages
from owner import PROGRAMS

PAGE = REPOSITORY / "docs/manual/operate/appliances.md"
WORK_DIR = Path(os.environ["WORK_DIR"])
HOST, NEW_RESOLVER = "192.0.2.1", "192.0.2.53"
ADDRESSES = {"s3.example": HOST} | {f"hsm{number}.example": f"{HOST}{number}" for number in range(1, 4)}
NAMES = ["hsm1", "hsm2", "hsm3"]
S3_PORT = 9000
NTP_EPOCH_SECONDS = 2208988800
# So that the guests have something to correct, though less than `status` reports.
SNTP_LAG_SECONDS = 3
KIT = "--passphrase-file passphrase"
ADMIN = "--admin-password-file admin-password"
# These options stand in for the answers to the commands' questions.
ANSWERS = {
    "strongroom init": f"{KIT} {ADMIN} --user-password-file user-password",
    "strongroom appliance set": KIT,
    "strongroom replace": KIT,
    "strongroom restore": f"{KIT} {ADMIN} --yes",
}
FOLLOWED = set()


def type_in(script):
    """All that a script prints. Its variables and functions last, as in the reader's shell."""
    environment = {"PATH": f"{PROGRAMS}:/usr/sbin:/usr/bin:/bin", "HOME": str(FILES), "AWS_EC2_METADATA_DISABLED": "true"}
    script = f"set -a; . ./shell-state\n{script}\n{{ export -p; declare -f; }} > shell-state"
    # A file, because the daemons would keep a pipe open.
    with open("user-password") as typed, open("output", "w") as output:
        ran = execute(*BASH, script, env=environment, inherit_env=False, stdin=typed, stdout=output, stderr=output, timeout=TIMEOUT_SECONDS)
    printed = Path("output").read_text().replace(str(FILES), "/home/you")
    assert ran.returncode == 0, f"{script}\n{printed}"
    return printed


def follow(words):
    """Runs the page's first block with these words, and compares its output."""
    block, shown = next(it for it in pages.blocks_with_outputs(PAGE) if words in it[0])
    FOLLOWED.add(block)
    for command, options in ANSWERS.items():
        block = block.replace(command, f"{command} {options}")
    output = type_in(block)
    if shown:
        outputs.assert_matches(shown, output)
    return output


def serve_udp(port, answer, address=HOST):
    """Returns the set of those that have asked."""
    server, senders = socket.socket(type=socket.SOCK_DGRAM), set()
    server.bind((address, port))

    def serve():
        while True:
            request, sender = server.recvfrom(1500)
            senders.add(sender[0])
            server.sendto(answer(request), sender)

    threading.Thread(target=serve, daemon=True).start()
    return senders


def answer_dns(request):
    end = request.index(0, 12)
    name, question = re.sub(rb"[\0-\x1f]", b".", request[13:end]).decode(), request[12:end + 5]
    has_record = name in ADDRESSES and question.endswith(b"\0\1\0\1")
    record = b"\xc0\x0c" + struct.pack(">HHIH", 1, 1, 60, 4) + socket.inet_aton(ADDRESSES[name]) if has_record else b""
    return request[:2] + struct.pack(">5H", 0x8180 if name in ADDRESSES else 0x8183, 1, has_record, 0, 0) + question + record


def answer_sntp(request):
    now = struct.pack(">Q", int((time.time() + NTP_EPOCH_SECONDS - SNTP_LAG_SECONDS) * 2**32))
    return b"\x24\x01\x04\xec" + bytes(8) + b"GPS\0" + now + request[40:48] + now + now


def listens(address, port):
    with socket.socket() as probe:
        probe.settimeout(2)
        return probe.connect_ex((address, port)) == 0


def prepare_site():
    """What the page's reader has before the first step. The namespace has no route out."""
    FILES.mkdir()
    os.chdir(FILES)
    shell(f"ip link add br0 address 02:00:00:00:00:02 type bridge; ip address add {HOST}/24 dev br0; ip link set br0 up")
    set_names(ADDRESSES)
    libvirt_host.start()
    serve_udp(53, answer_dns)
    serve_udp(123, answer_sntp)
    # moto would take a part of the host's name for the bucket.
    subprocess.Popen([os.environ["S3"], "-H", HOST, "-p", str(S3_PORT)], env={**os.environ, "S3_IGNORE_SUBDOMAIN_BUCKETNAME": "true"},
                     stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    wait_for_guest("S3 listens", lambda: listens(HOST, S3_PORT))
    boto3.client("s3", "us-east-1", endpoint_url=f"http://{HOST}:{S3_PORT}", aws_access_key_id="any",
                 aws_secret_access_key="any").create_bucket(Bucket="site")
    for name, key_id in [("s3-key", "AKIAFIRSTEXAMPLE0000"), ("new-s3-key", "AKIASECONDEXAMPLE000")]:
        Path(name).write_text(f"export AWS_ACCESS_KEY_ID={key_id}\nexport AWS_SECRET_ACCESS_KEY={secrets.token_hex(20)}\n")
    for name in ["passphrase", "admin-password", "user-password"]:
        Path(name).write_text(secrets.token_hex(12) + "\n")
    Path("shell-state").write_text(f"IMAGE={WORK_DIR}/first.img\n")


def wait_for_servers(numbers, state):
    for number in numbers:
        name = f"hsm{number}"
        started = wait_for_guest(f"{name} boots", lambda it=name: re.search(r"starting the server: (\w+)\s", libvirt_host.console(it)))
        assert started[1] == state, libvirt_host.console(name)
        wait_for_guest(f"hsm{number} listens", lambda it=number: listens(f"hsm{it}.example", SERVER_PORT))


def status(directory):
    return json.loads(type_in(f"strongroom status --json --dir {directory} 2> /dev/null || true"))


def wait_until_all_serve(directory):
    wait_for_guest("all serve", lambda: [it.get("condition") for it in status(directory)["hsms"]] == ["serving"] * 3)
    wait_for_guest("the gateways work", lambda: not any(it["kind"].startswith("gateway") for it in status(directory)["problems"]))


def assert_members(directory, images):
    """`images` has each member's image, by its number."""
    found = status(directory)
    rules, servers = found["appliances"], {it["hsm-id"]: it["server"] for it in found["hsms"]}
    assert rules["appliances-only"] and not rules["was-on-ordinary-server"], rules
    ids = {name: json.loads(type_in(f"strongroom appliance measure --json {WORK_DIR}/{name}.img"))["image"] for name in set(images.values())}
    expected = {f"hsm{number}.example": (ids[name], type_in(f"machine {number}").strip()) for number, name in images.items()}
    assert {servers[it["hsm-id"]]: (it["image"], it["machine"]) for it in rules["verified"]} == expected, found
    assert sorted(rules["approved-images"]) == sorted(ids.values()), rules


def kms(number):
    key = json.loads(Path("access-key.json").read_text())
    return boto3.client("kms", "sr-central-1", endpoint_url=f"https://hsm{number}.example:8552", verify="kms-ca.crt",
                        aws_access_key_id=key["AccessKeyId"], aws_secret_access_key=key["SecretAccessKey"])


def kmip(number):
    return ProxyKmipClient(f"hsm{number}.example", 5696, cert="db/client.crt", key="db/client.key", ca="db/ca.crt", config_file=os.devnull)


def make_gateway_keys():
    """Returns a ciphertext of KMS, and the id and value of a key of KMIP."""
    type_in(f"""strongroom kms access-key create --user app --rights full --dir prod {KIT} > access-key.json
                strongroom kmip client add db --may-fetch --out db --dir prod {KIT}; cp prod/kms-ca.crt .""")
    ciphertext = kms(1).encrypt(KeyId=kms(1).create_key()["KeyMetadata"]["KeyId"], Plaintext=b"kept")["CiphertextBlob"]
    with kmip(1) as client:
        kmip_id = client.create(enums.CryptographicAlgorithm.AES, 256)
        return ciphertext, kmip_id, client.get(kmip_id).value


def assert_keys_work(number, gateway_keys):
    """The page's key signs, and this member's gateways have the first keys."""
    sign = next(it for block in pages.blocks(PAGE) for it in pages.commands(block) if "crypto sign" in it)
    signature = base64.b64decode(type_in(sign))
    signature = utils.encode_dss_signature(int.from_bytes(signature[:32], "big"), int.from_bytes(signature[32:], "big"))
    serialization.load_pem_public_key(Path("first.pem").read_bytes()).verify(signature, Path("message").read_bytes(), ec.ECDSA(hashes.SHA256()))
    ciphertext, kmip_id, value = gateway_keys
    assert kms(number).decrypt(CiphertextBlob=ciphertext)["Plaintext"] == b"kept"
    with kmip(number) as client:
        assert client.get(kmip_id).value == value


def calls():
    return Path("calls").read_text().splitlines()


@contextmanager
def running_program():
    """It signs and makes keys, and has a line in `calls` for each result."""
    environment = {"STRONGROOM_CONFIG": f"{FILES}/prod/client.json", "STRONGROOM_PKCS11": f"{PROGRAMS}/libstrongroom_pkcs11.so"}
    pin = "crypto_user:" + Path("user-password").read_text().strip()
    with open("calls", "w") as output:
        program = subprocess.Popen([sys.executable, REPOSITORY / "tests/clients/servers/application.py", "0", pin], env=environment, stdout=output)
    try:
        wait_for_more_calls()
        yield
    finally:
        program.kill()
        program.wait()


def wait_for_more_calls():
    count = len(calls())
    wait_for_guest("the program signs", lambda: len(calls()) > count + 5)


def assert_has_programs_keys():
    made = {it.split()[1] for it in calls() if it.startswith("made ")}
    listed = json.loads(type_in(f"cloudhsm-cli key list --max-items {len(made) + 1000}"))["data"]["matched_keys"]
    assert made and made <= {it["attributes"]["label"] for it in listed}


def create_cluster():
    follow("EMULATION=")
    follow("virt-install")
    wait_for_servers([1, 2, 3], "new")
    follow("hsm?.console")
    progress("three appliances have booted")
    follow("strongroom init")
    assert_members("prod", {1: "first", 2: "first", 3: "first"})
    follow("crypto sign")
    type_in("cloudhsm-cli key generate-file --encoding pem --path first.pem --filter attr.label=first-public")
    type_in(f"strongroom backup drill --dir prod {KIT}")
    sources = {line.split()[0] for line in follow("strongroom logs").splitlines()}
    assert sources == {"system", "server", "hsm", "kms", "kmip"}, sources
    assert all("moved the clock by" in libvirt_host.console(it) for it in NAMES)
    metrics = build_opener(ProxyHandler({})).open("http://hsm1.example:9226/metrics", timeout=60).read().decode()
    assert 14e9 < float(re.search(r"^strongroom_hsm_audit_log_bytes_max\S* (\S+)", metrics, re.M)[1]) < 16e9, "half of the volume"
    progress("they are verified, take the time, sign, and pass a drill")


def lose_power(gateway_keys):
    with running_program():
        libvirt_host.cut_power(NAMES)
    type_in("for n in 1 2 3; do virsh start hsm$n; done")
    wait_for_servers([1, 2, 3], "claimed")
    wait_until_all_serve("prod")
    assert_has_programs_keys()
    assert_keys_work(2, gateway_keys)
    progress("all three lost their power while a program made keys, and came back with every key")


def move_resolver():
    shell(f"ip address add {NEW_RESOLVER}/24 dev br0")
    senders = serve_udp(53, answer_dns, NEW_RESOLVER)
    follow(f"--resolver {NEW_RESOLVER}")
    follow("virsh -q shutdown")
    wait_for_servers([2], "claimed")
    wait_until_all_serve("prod")
    wait_for_guest("it asks the new resolver", lambda: ADDRESSES["hsm2.example"] in senders)
    progress("a claimed appliance has another resolver after its power button")


def upgrade(gateway_keys):
    follow("appliance set")
    assert sum(it["kind"] == "image-old" for it in status("prod")["problems"]) == 3
    type_in(f"IMAGE={WORK_DIR}/newer.img")
    with running_program():
        follow("old-hsm1.img")
        wait_for_servers([1], "new")
        follow("strongroom replace")
        wait_for_more_calls()
    assert all(it.startswith("made ") for it in calls()), [it for it in calls() if not it.startswith("made ")]
    assert_members("prod", {1: "newer", 2: "first", 3: "first"})
    follow("strongroom status")
    assert_keys_work(1, gateway_keys)
    progress(f"a newer image replaced one member, and none of {len(calls())} rounds of signing and making a key failed")


def lose_site(gateway_keys):
    wait_for_guest("a backup has all changes", lambda: (status("prod")["backups"] or {}).get("has-all-changes"))
    libvirt_host.cut_power(NAMES)
    type_in("mkdir offline; mv prod/recovery-kit offline; mv prod/client.json application.json; STRONGROOM_CONFIG=$PWD/application.json")
    shutil.rmtree("prod")
    for name in NAMES:
        libvirt_host.remove(name)
    follow("do create")
    wait_for_servers([1, 2, 3], "new")
    follow("strongroom restore")
    assert_members("new", {1: "newer", 2: "newer", 3: "newer"})
    assert_has_programs_keys()
    assert_keys_work(3, gateway_keys)
    progress("the bucket and the kit restored every key onto three new machines")


def show_consoles_after_failure():
    if hasattr(sys, "last_value"):
        for console in sorted([*libvirt_host.CONSOLES.glob("*.console"), Path("/var/log/libvirtd.log")]):
            print(f"--- {console}", *console.read_text("latin-1").splitlines()[-30:], sep="\n", file=sys.stderr)


def main():
    if not (WORK_DIR / "newer.img").exists():
        (WORK_DIR / "first.img").symlink_to(released_image("0.5.0", os.environ["RELEASED_RUST"]))
        make_image(WORK_DIR / "newer", PROGRAMS)
    isolate()
    atexit.register(show_consoles_after_failure)
    prepare_site()
    create_cluster()
    gateway_keys = make_gateway_keys()
    lose_power(gateway_keys)
    move_resolver()
    upgrade(gateway_keys)
    lose_site(gateway_keys)
    # `make_image` stands in for the build, which would download the packages at every run.
    assert [it.split()[0] for it in pages.blocks(PAGE) if it not in FOLLOWED] == ["cargo"]
    finish("appliance_cluster")


if __name__ == "__main__":
    main()
