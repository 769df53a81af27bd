"""Each way to an appliance's keys is refused, and works when only its guard is taken away.

The test owns the guests' TPMs, as a hypervisor does, and so can read any volume.
"""

import base64
import os
import re
import secrets
import shutil
import socket
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from functools import cache
from itertools import count
from pathlib import Path
from unittest.mock import patch

import appliance_disk
import PyKCS11
from appliance_guest import ApplianceGuest, build_image, configure, make_image
from appliance_relay import QuoteRelay
from containers.runner import REPOSITORY, isolate
from guest import FILES, TIMEOUT_SECONDS, progress
from harness import attempt, case, finish, refused, run, shell, strongroom, wait_for
from harness.servers import INIT, MODULE, OWNER, USER_PIN, Server, assert_healthy, labels, pkcs11_session, problems, status, wait_for_backup
from servers.appliance_host import ApplianceTpm, Bucket, MeasuredImage

PROGRAMS = Path(os.environ["STRONGROOM"]).parent
NETWORK = os.environ["NETWORK"] = "10.88.1"
# appliance_probe.c opens these.
ROOT_SHELL, USER_SHELL = 23, 2323
POLICY_FAILED, OTHER_TPM = "TPM2_Unseal: 0x99d", "TPM2_Load: 0x1df"
KNOWN_KEY, S3_SECRET = secrets.token_bytes(32), secrets.token_hex(20)
PEM_KEY = b"-----BEGIN PRIVATE KEY-----\n"
# The kernel then prints its command line.
SMBIOS = ["-smbios", "type=11,value=io.systemd.stub.kernel-cmdline-extra=ignore_loglevel"]
NUMBERS = count()


def make_images():
    run("cc", "-std=c23", "-D_GNU_SOURCE", "-Wall", "-Wextra", "-Werror", "-static", "-o", "probe",
        Path(__file__).with_name("appliance_probe.c"))
    make_image("genuine", PROGRAMS)
    probes = dict.fromkeys(["init", "usr/bin/strongroom", "usr/bin/probe"], "probe")
    make_image("shell", PROGRAMS, added=probes | {
        "usr/bin/real-init": PROGRAMS / "strongroom-appliance-init", "usr/bin/real-strongroom": PROGRAMS / "strongroom",
        "usr/bin/busybox": shutil.which("busybox")})
    with patch.object(build_image, "KERNEL_OPTIONS", ["console=ttyS0", "no_timer_check", "sysrq_always_enabled"]):
        make_image("unguarded", PROGRAMS, added=probes)


os.chdir(os.environ["WORK_DIR"])
if not Path("unguarded.img").exists():
    make_images()
isolate()
shell("".join(f"ip address add {NETWORK}.{host}/16 dev containers\n" for host in [*range(2, 10), 255]))
GENUINE, SHELL = MeasuredImage("genuine.img"), MeasuredImage("shell.img")
bucket = Bucket("KEYID")
Path("credentials").write_text(f"[default]\naws_access_key_id = KEYID\naws_secret_access_key = {S3_SECRET}\n")


def new_guest(image, options=()):
    number = next(NUMBERS)
    return ApplianceGuest(configure(PROGRAMS / "strongroom", image, number, "--token-file", "token", "--size", "2GB"), number, options)


def init(address, directory, image, *machines):
    """The arguments that claim an appliance."""
    return ["init", address, "--dir", directory, *INIT, "--appliance", image.file, *(f"--machine={it}" for it in machines),
            "--backup-to", f"s3://site/{directory}", "--aws-credentials-file", "credentials", "--s3-endpoint", bucket.url,
            "--s3-ca-file", "s3.crt"]


def copy_of(disk):
    copy = FILES / f"copy-{next(NUMBERS)}.img"
    run("cp", "--sparse=always", disk, copy)
    return copy


@contextmanager
def running(guest, **changes):
    """Starts a guest that is off, with another `disk`, `options` or `tpm_state` for this boot. Yields the server's mode."""
    with patch.multiple(guest, **{"disk": guest.disk, **changes}):
        guest.power_on()
        try:
            yield guest.wait_for_server()
        except Exception:
            print(*guest.console().splitlines()[-15:], sep="\n", file=sys.stderr)
            raise
        finally:
            guest.cut_power()


@contextmanager
def tpm_of(guest):
    """The TPM of a guest that is off, just after its reset."""
    tpm = ApplianceTpm(guest.files / guest.tpm_state)
    try:
        yield tpm
    finally:
        tpm.process.kill()
        tpm.process.wait()


def unseal(tpm, disk, events):
    """The disk's key in hexadecimal, or the TPM's refusal, after a boot with these measurements."""
    tpm.cut_power()
    tpm.run(f"tpm2_pcrextend {' '.join(events)}")
    Path("sealed").write_bytes(appliance_disk.sealed_key(disk))
    return run("./probe", "unseal", tpm.device, "sealed").strip()


def in_shell(guest, port, script):
    with socket.create_connection((guest.address, port), TIMEOUT_SECONDS) as connection:
        connection.sendall(f"exec 2>&1; export PATH=/usr/bin:/usr/sbin; {script}; exit\n".encode())
        return connection.makefile(errors="replace").read().strip()


def open_ports(guest, ports):
    def is_open(port):
        with socket.socket() as probe:
            probe.settimeout(TIMEOUT_SECONDS)
            try:
                probe.connect((guest.address, port))
            except ConnectionRefusedError:
                return False
            return True

    with ThreadPoolExecutor(8) as pool:
        return {port for port, found in zip(ports, pool.map(is_open, ports)) if found}


@cache
def first_machine():
    """It runs the genuine image. Its cases come in this order: unclaimed, serving, off."""
    guest = new_guest(GENUINE.file)
    assert guest.wait_for_server() == "new"
    return guest


@cache
def serving():
    """The first machine as the cluster `prod`, with the known key."""
    guest = first_machine()
    strongroom(*init(guest.address, "prod", GENUINE, guest.machine_hash()))
    os.environ["STRONGROOM_CONFIG"] = os.path.abspath("prod/client.json")
    session = pkcs11_session(MODULE, USER_PIN)
    session.createObject([(PyKCS11.CKA_CLASS, PyKCS11.CKO_SECRET_KEY), (PyKCS11.CKA_KEY_TYPE, PyKCS11.CKK_AES), (PyKCS11.CKA_TOKEN, True),
                          (PyKCS11.CKA_LABEL, "payroll"), (PyKCS11.CKA_VALUE, KNOWN_KEY)])
    session.logout()
    session.closeSession()
    wait_for_backup("prod")
    return guest


@cache
def stopped():
    """That machine when it is off, and its volume's key."""
    guest = serving()
    guest.press_power_button()
    with tpm_of(guest) as tpm:
        return guest, bytes.fromhex(unseal(tpm, guest.disk, GENUINE.boot))


@cache
def assert_unchanged_machine_serves():
    """The control for each change to its disk or its boot."""
    guest, _ = stopped()
    with running(guest, disk=copy_of(guest.disk)) as mode:
        assert mode == "claimed"
        wait_for("the HSM serves", lambda: [it.get("condition") for it in status("prod")["hsms"]] == ["serving"])
        assert labels("prod") == {"payroll"} and open_ports(guest, [2223]) and "ignore_loglevel" not in guest.console()


def assert_locked(guest, mode, reason):
    """The console, `status` and its JSON give the reason, and no HSM runs."""
    assert mode == "locked"
    [problem], shown = problems("prod", "appliance-locked"), attempt("status", "--dir", "prod")
    for text in [guest.wait_for_console("the volume stays shut: .*\n")[0], problem, " ".join(shown.stdout.split())]:
        assert re.search(reason, text), text
    assert shown.returncode != 0 and not open_ports(guest, [2223, 2224, 2225])
    progress(problem)


@cache
def shell_machine():
    """An unclaimed machine that runs the image with shells."""
    guest = new_guest(SHELL.file)
    assert guest.wait_for_server() == "new"
    return guest


@cache
def intruders_volumes():
    """That machine when it is off, its volume's key, and a copy of its disk from before the claim of another owner."""
    guest = shell_machine()
    key = bytes.fromhex(in_shell(guest, ROOT_SHELL, "sync; dmsetup table --showkeys volume").split()[4])
    unclaimed = copy_of(guest.disk)
    strongroom(*init(guest.address, "intruder", SHELL, guest.machine_hash()))
    assert S3_SECRET in in_shell(guest, USER_SHELL, "cat /data/server/appliance.json"), "a shell reads what a claim brings"
    guest.press_power_button()
    return guest, key, unclaimed


@cache
def unguarded_machine():
    """The same kernel, without our command line and our init."""
    guest = new_guest("unguarded.img")
    guest.wait_for_console("all probes have run")
    return guest


with case("relayed_quote_is_refused"):
    guest, other = first_machine(), ApplianceTpm("other").hash
    genuine = guest.machine_hash()
    forwarder = QuoteRelay(Server.free_address(), guest.address)
    reader = QuoteRelay(Server.free_address(), guest.address, Path("token").read_bytes().strip())
    for relay in [forwarder, reader]:
        refused(f"it runs on machine {genuine}, which no --machine names", *init(relay.address, "relayed", GENUINE, other))
    refused("its quote was made for another connection", *init(reader.address, "relayed", GENUINE, other, genuine))
    assert reader.requests == ["Attest", "Attest"] and "claimed as" not in guest.console(), reader.requests
    strongroom(*init(forwarder.address, "relayed", GENUINE, genuine), "--dry-run")


with case("ordinary_server_cannot_join"):
    guest, server = serving(), Server()
    add = ["add", server, *OWNER, "--yes"]
    refused("takes appliances only", *add, "--dir", "prod")
    refused("is an ordinary server", *add, "--dir", "prod", "--appliance", GENUINE.file, "--machine", guest.machine_hash())
    # The certificate's name is all that tells an appliance before its quote.
    server.stop()
    run("openssl", "req", "-x509", "-key", server.dir / "server.key", "-subj", "/CN=Strongroom unclaimed appliance",
        "-out", server.dir / "server.crt")
    server.start()
    refused("it has no owner yet", *add, "--dir", "prod", "--appliance", GENUINE.file, "--machine", guest.machine_hash())
    assert not (server.dir / "claim.json").exists() and len(status("prod")["hsms"]) == 1
    server.lose()
    server.start()
    strongroom("init", founder := Server(), "--dir", "ordinary", *INIT)
    strongroom(*add, "--dir", "ordinary")
    assert_healthy("ordinary", [founder, server])
    founder.kill()
    server.kill()


@contextmanager
def typing(guest):
    """Types SysRq's help and a command on the serial line."""
    with socket.socket(socket.AF_UNIX) as line:
        line.connect(str(guest.files / "console.sock"))
        # qemu holds the guest's output back while nobody reads it.
        threading.Thread(target=lambda: all(iter(lambda: line.recv(4096), b"")), daemon=True).start()
        guest.tell_qemu("chardev-send-break", id="console")
        line.sendall(b"h echo typed-text\r")
        yield line
        line.shutdown(socket.SHUT_RDWR)


def press_ctrl_alt_delete(guest):
    guest.tell_qemu("send-key", keys=[{"type": "qcode", "data": it} for it in ["ctrl", "alt", "delete"]])


with case("console_ignores_input"):
    guest = serving()
    before = len(guest.console())
    with typing(guest) as line:
        # These would stop a program, or the output.
        line.sendall(b"\x03\x1c\x1a\x04\x13")
        press_ctrl_alt_delete(guest)
        strongroom("backup", "create", "--dir", "prod")
        wait_for("the console still prints", lambda: "backup stored" in guest.console()[before:])
    assert labels("prod") == {"payroll"}
    assert not re.search("typed-text|sysrq|appliance: ", guest.console()[before:]), guest.console()[before:]
    control = unguarded_machine()
    with typing(control):
        wait_for("the control reacts", lambda: "typed-text" in control.console() and "sysrq: HELP" in control.console())
    press_ctrl_alt_delete(control)
    assert control.qemu.wait(TIMEOUT_SECONDS) == 0 and "Restarting system" in control.console()


with case("only_documented_ports_are_open"):
    found = open_ports(serving(), range(1, 1 << 16))
    progress(f"open TCP ports: {sorted(found)}")
    assert found == {2223, 2224, 2225, 2226, 9226}
    documented = re.findall(r"^\| (\d+) \|", (REPOSITORY / "docs/manual/reference/configuration.md").read_text(), re.M)
    assert found <= set(map(int, documented))


def found_in(contents, wanted):
    """The names of the secrets that occur as they are, in hexadecimal or in Base64."""
    forms = lambda secret: [secret, secret.hex().encode(), base64.b64encode(secret)[:-4]]
    return {name for part in contents for name, secret in wanted.items() if any(form in part for form in forms(secret))}


with case("disk_has_no_secret"):
    guest, key = stopped()
    cluster_id = lambda directory: re.search(rb"cluster-[a-z0-9]{11}", Path(directory, "client.json").read_bytes())[0]
    wanted = {"imported key": KNOWN_KEY, "PEM key": PEM_KEY, "S3 secret": S3_SECRET.encode(), "cluster id": cluster_id("prod"),
              "volume key": key[:32], "token": Path("token").read_bytes().strip()}
    # The configuration is not encrypted.
    assert found_in((contents for _, contents in appliance_disk.extents(guest.disk)), wanted) == {"token"}
    # The HSM encrypts its keys once more, on any server.
    volume = b"".join(appliance_disk.decrypted_volume(guest.disk, key).values())
    assert found_in([volume], wanted) == {"PEM key", "S3 secret", "cluster id"}
    strongroom("init", server := Server(), "--dir", "searched", *INIT)
    server.stop()
    files = [it.read_bytes() for it in server.dir.rglob("*") if it.is_file()]
    assert found_in(files, wanted | {"cluster id": cluster_id("searched")}) == {"PEM key", "cluster id"}


with case("copy_stays_shut_under_another_tpm"):
    guest, _ = stopped()
    copy = copy_of(guest.disk)
    with running(guest, disk=copy, tpm_state="another") as mode:
        assert_locked(guest, mode, "not the TPM")
        guest.press_power_button()
    assert list(appliance_disk.extents(copy)) == list(appliance_disk.extents(copy_of(guest.disk))), "a locked appliance has written"
    # The right measurements are of no use there.
    assert unseal(ApplianceTpm("another"), copy, GENUINE.boot) == OTHER_TPM
    assert_unchanged_machine_serves()


with case("volume_stays_shut_under_an_image_with_a_shell"):
    guest, _ = stopped()
    appliance_disk.set_image(copy := copy_of(guest.disk), SHELL.file)
    with running(guest, disk=copy) as mode:
        assert_locked(guest, mode, "PCR 4")
        assert in_shell(guest, ROOT_SHELL, "dmsetup table") == "No devices found"
    # Nor would an init of the intruder's own get it, before the cap.
    with tpm_of(guest) as tpm:
        assert unseal(tpm, copy, SHELL.boot) == POLICY_FAILED
    assert_unchanged_machine_serves()


with case("volume_stays_shut_with_an_added_command_line"):
    guest, _ = stopped()
    with running(guest, disk=copy_of(guest.disk), options=SMBIOS) as mode:
        guest.wait_for_console("Kernel command line: .* ignore_loglevel")
        assert_locked(guest, mode, r"sealed: PCR 9 \(.*\), PCR 12")
    assert_unchanged_machine_serves()


with case("changed_sector_is_noticed"):
    guest, key = stopped()
    volume = appliance_disk.decrypted_volume(guest.disk, key)

    def changed(*offsets):
        """Without the tags nothing could notice these changes: they garble only the unused end of each block."""
        copy = copy_of(guest.disk)
        for offset in offsets:
            appliance_disk.flip_bit(copy, offset + appliance_disk.BLOCK - 1)
        garbled = appliance_disk.decrypted_volume(copy, key)
        assert offsets and all(volume[it][-32:] == bytes(32) != garbled[it][-32:] and volume[it][:-16] == garbled[it][:-16] for it in offsets)
        return copy

    with running(guest, disk=changed(min(volume))) as mode:
        assert_locked(guest, mode, "the volume is damaged or was changed")
        guest.wait_for_console("INTEGRITY AEAD ERROR")
    with running(guest, disk=changed(*(offset for offset, block in volume.items() if block.startswith(b"SRSEAL")))) as mode:
        guest.wait_for_console("INTEGRITY AEAD ERROR")
        reported = lambda: [it["message"] for it in status("prod")["problems"] if "Input/output error" in it["message"]]
        progress(wait_for("status names the error", reported)[0])
        assert mode == "claimed" and not open_ports(guest, [2223])
    assert_unchanged_machine_serves()


with case("added_command_line_is_not_claimed"):
    guest = new_guest(GENUINE.file, SMBIOS)
    assert guest.wait_for_server() == "new"
    claim = init(guest.address, "extended", GENUINE, guest.machine_hash())
    refused("differs from the image's in the kernel's command line or initramfs (PCR 9), and in additions to the command line (PCR 12)", *claim)
    assert "claimed as" not in guest.console()
    guest.cut_power()
    with running(guest, options=()):
        strongroom(*claim, "--dry-run")


def probe_results(output):
    return dict(re.findall(r"probe (.+): (\w+)", output))


with case("no_code_can_be_added_or_inspected"):
    guest, control = shell_machine(), probe_results(unguarded_machine().console())
    user, root = (probe_results(in_shell(guest, port, "probe")) for port in [USER_SHELL, ROOT_SHELL])
    for name, result in control.items():
        progress(f"{name}: unguarded {result}, root {root.get(name)}, user {user.get(name)}")
    allowed = lambda results: {name for name, result in results.items() if result == "ok"}
    assert in_shell(guest, USER_SHELL, "id -u; grep -E 'CapEff|NoNewPrivs' /proc/self/status").split() == [
        "1000", "CapEff:", "0" * 16, "NoNewPrivs:", "1"]
    assert allowed(control) == set(control) >= set(root) >= set(user) and "user namespace" in user
    assert allowed(user) == {"write in /data/server", "write in /tmp"}
    # Lockdown protects only the kernel's memory from BPF, and no setting takes BPF from root. Only init is root.
    assert allowed(root) == allowed(user) | {"write in /run", "write in /dev", "BPF on process memory"}
    assert len(in_shell(guest, ROOT_SHELL, "cat /proc/net/udp /proc/net/udp6").splitlines()) == 2, "a UDP port is open"


with case("image_with_a_shell_is_not_claimed"):
    guest = shell_machine()
    assert open_ports(guest, range(1, 2400)) == {ROOT_SHELL, 2226, USER_SHELL}
    refused("(PCR 4)", *init(guest.address, "with-shell", GENUINE, guest.machine_hash()))
    assert "claimed as" not in guest.console()
    # The control: named as the image, it is claimed, and its shell reads the secrets.
    intruders_volumes()


with case("seal_opens_only_before_the_cap"):
    guest, key, _ = intruders_volumes()
    with running(guest, disk=copy_of(guest.disk)) as mode:
        assert mode == "claimed"
        for port in [USER_SHELL, ROOT_SHELL]:
            assert in_shell(guest, port, "probe unseal /dev/tpmrm0 /run/appliance/seal") == POLICY_FAILED
    # The control: the same program on the same TPM, without the cap.
    with tpm_of(guest) as tpm:
        assert unseal(tpm, guest.disk, SHELL.boot) == key.hex()
        assert unseal(tpm, guest.disk, [*SHELL.boot, SHELL.cap]) == POLICY_FAILED


with case("planted_volume_never_holds_a_claim"):
    guest, key, unclaimed = intruders_volumes()
    claimed = copy_of(guest.disk)
    with tpm_of(guest) as tpm:
        planted, claim = tpm.boot(GENUINE, key), init(guest.address, "planted", GENUINE, tpm.hash)
    for disk in [claimed, unclaimed]:
        appliance_disk.set_image(disk, GENUINE.file)
        appliance_disk.set_sealed_key(disk, planted)

    # The control: the genuine image does open a planted volume, whose key reads all that a claim brings.
    assert found_in(appliance_disk.decrypted_volume(claimed, key).values(), {"S3 secret": S3_SECRET.encode()})
    with running(guest, disk=claimed) as mode:
        assert mode == "claimed"
        refused("belongs to another owner", *claim)

    with running(guest, disk=unclaimed) as mode:
        assert mode == "new" and appliance_disk.sealed_key(unclaimed) != planted
        strongroom(*claim)
        guest.press_power_button()
    with tpm_of(guest) as tpm:
        new_key = bytes.fromhex(unseal(tpm, unclaimed, GENUINE.boot))
    assert not appliance_disk.decrypted_volume(unclaimed, key)
    tls_keys = lambda disk, key: {it for it in appliance_disk.decrypted_volume(disk, key).values() if it.startswith(PEM_KEY)}
    known, present = tls_keys(claimed, key), tls_keys(unclaimed, new_key)
    assert known and present and not known & present


finish("appliance_guards")
