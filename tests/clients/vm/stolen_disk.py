"""`strongroom server setup` and seal `tpm` under a real systemd, udev and kernel. swtpm is the TPM.

Usage: stolen_disk.py bios|uefi. Environment: PACKAGE, STRONGROOM. The guest is the only server, so no replica hides a loss.
"""

import base64
import json
import mmap
import os
import re
import secrets
import sys
from pathlib import Path

import debian
import messages
from containers.runner import isolate, set_names
from guest import ADDRESS, progress, systemd_root, wait_for_guest
from harness import finish, run
from kmip.core.enums import CryptographicAlgorithm
from kmip.pie.client import ProxyKmipClient
from kmip.pie.objects import SymmetricKey
from owner import assert_is_shown, laptop, printed, printed_block
from servers import sealed_files
from tpm_guest import GuestWithTpm

IS_UEFI = sys.argv[1] == "uefi"
GUEST = "hsm1.example"
PACKAGE = Path(os.environ["PACKAGE"])
KIT = "--passphrase-file passphrase"
KNOWN_KEY = secrets.token_bytes(32)
POWER_CUTS = 10


def boot(kernel, system):
    root = systemd_root(system)
    root.write("/etc/hosts", Path("/etc/hosts").read_text() + "127.0.1.1 guest\n")
    root.copy(PACKAGE, f"/root/{PACKAGE.name}")
    root.copy("token", "/root/token")
    if not IS_UEFI:
        # As on a machine without the distribution's TPM packages.
        (root.path / "usr/lib/udev/rules.d/60-tpm-udev.rules").unlink()
        run("/usr/sbin/chroot", root.path, "/usr/sbin/userdel", "tss")
    return GuestWithTpm(kernel, root, firmware=["-bios", "/usr/share/ovmf/OVMF.fd"] if IS_UEFI else [])


def wait_for_status(words):
    wait_for_guest(words, lambda: words in laptop("strongroom status --json --dir prod || true"))


def kmip():
    guest.wait_for("busybox netstat -ltn | grep :5696")
    return ProxyKmipClient(GUEST, 5696, "app/client.crt", "app/client.key", "app/ca.crt", config_file=os.devnull)


def assert_serves(protection):
    with kmip() as client:
        assert client.get(key_id).value == KNOWN_KEY
    assert json.loads(laptop("strongroom status --json --dir prod || true"))["hsms"][0]["disk-protection"] == protection


def guest_refuses(words, script):
    status, output = guest.attempt(script)
    assert status != 0 and words in output, output


def sealed():
    return base64.b64decode(guest.run("base64 /var/lib/strongroom-server/hsms/*/secrets.sealed"))


def service_state():
    return guest.run("systemctl show --property=MainPID strongroom-server; cat /etc/default/strongroom-server")


def set_up():
    assert (guest.attempt("test -d /sys/firmware/efi")[0] == 0) == IS_UEFI
    guest.run(printed("production", "apt install"))
    output = guest.run(printed("production", "server setup"))
    progress(output)
    assert_is_shown("production", "server setup", output)
    fingerprint = re.search(r"Fingerprint: (\w+)", output)[1]
    laptop(f"""strongroom init {GUEST} --dir prod --token-file token --fingerprint {fingerprint} --kms --kmip {KIT} \\
                   --admin-password-file admin-password --user-password-file user-password
               strongroom kmip client add app --may-fetch --out app --dir prod {KIT}""")
    with kmip() as client:
        return client.register(SymmetricKey(CryptographicAlgorithm.AES, 256, KNOWN_KEY))


def repeat_and_mistype_setup():
    before = service_state()
    assert "with seal tpm" in guest.run(printed("production", "server setup"))
    guest_refuses("with sudo", "su user -c 'strongroom server setup'")
    guest_refuses("--weaken", "strongroom server setup --seal file")
    guest_refuses("cannot write to /usr", "strongroom server setup --backup-to /usr")
    guest_refuses("below /tmp", "strongroom server setup --backup-to /tmp/backups")
    guest_refuses("LoadCredential", "strongroom server reseal --seal passphrase --weaken")
    guest_refuses("is running", "flock /run/strongroom-server-setup strongroom server setup")
    assert service_state() == before
    guest.run("umask 077; cd /srv; strongroom server setup --backup-to 'our backups/100%'")
    assert "/srv/our backups/100%/" in laptop("strongroom backup create --dir prod")
    progress("a repeated or mistaken setup changes nothing")


def survive_reboots():
    guest.reboot()
    assert_serves("tpm")
    for _ in range(POWER_CUTS):
        # After a use of a key with dictionary protection, the TPM counts a power cut as a wrong password.
        guest.attempt("cd /run; tpm2_createprimary -G ecc -c other; tpm2_create -C other -G hmac -u u -r r")
        guest.cut_power()
        guest.power_on()
        assert_serves("tpm")
    guest.run(f"""tpm2_getcap properties-variable | grep 'inLockout: *1'; tpm2_dictionarylockout --clear-lockout
                  tpm2_pcrextend 7:sha256={'1' * 64}; systemctl restart strongroom-server""")
    assert_serves("tpm")
    progress(f"a reboot, {POWER_CUTS} power cuts, the lock-out and a changed PCR need no person")


def known_secrets():
    blob = sealed()
    key = base64.b64decode(guest.run("cd /run; " + sealed_files.unseal_script(blob)))
    root_keys = re.findall(rb"[\x04\x12]\x20(.{32})", sealed_files.decrypt(blob, key), re.S)
    # The second line of a gateway's login key has most of its private number.
    login_keys = set(re.findall(r"_PIN=-----BEGIN PRIVATE KEY-----\s+\S+\s+(\S+)", guest.run("cat /proc/[0-9]*/environ 2> /dev/null || true")))
    assert len(root_keys) >= 7 and len(login_keys) == 2, (len(root_keys), len(login_keys))
    return [KNOWN_KEY, key, *root_keys, *(it.encode() for it in login_keys), Path("user-password").read_bytes()]


def found_on_disk(patterns):
    """Searches the whole image, its free blocks too. Holes were never written."""
    found, end = set(), 0
    with open(guest.files / "vda", "rb") as file, mmap.mmap(file.fileno(), 0, prot=mmap.PROT_READ) as disk:
        while True:
            try:
                start = os.lseek(file.fileno(), end, os.SEEK_DATA)
            except OSError:
                return found
            end = os.lseek(file.fileno(), start, os.SEEK_HOLE)
            extent = disk[start:end]
            found |= {it for it in patterns if it in extent}


def steal_disk():
    before, wanted = sealed(), known_secrets()
    guest.run("sync")
    guest.cut_power()
    forms = [form for it in wanted for form in [it, it.hex().encode(), base64.b64encode(it)[:-4]]]
    assert found_on_disk([*forms, before[:200]]) == {before[:200]}
    guest.tpm_state = "another-tpm"
    guest.power_on()
    wait_for_status(messages.OTHER_TPM)
    guest_refuses("not the TPM", "strongroom server reseal --seal file --weaken")
    guest_refuses("integrity check failed", "cd /run; " + sealed_files.unseal_script(before))
    assert sealed() == before and ":2223" not in guest.run("busybox netstat -ltn")
    guest.cut_power()
    guest.tpm_state = "tpm"
    guest.power_on()
    assert_serves("tpm")
    progress(f"the disk has none of {len(wanted)} secrets, and opens only with its own TPM")


def change_seals():
    before = sealed()
    guest.run(printed("seal", "a new key"))
    assert sealed()[:200] != before[:200]
    guest.run(printed("seal-kinds", "pcrs=7").replace("+11", ""))  # The guest has no unified image.
    guest.run(f"tpm2_pcrextend 7:sha256={'1' * 64}")
    guest_refuses(messages.PCR_CHANGED, "strongroom server setup")
    assert_serves("tpm")
    guest.reboot()
    assert_serves("tpm")
    guest.run(printed("seal-kinds", "--weaken"))
    recipe = printed_block("region-seal", "systemd-creds").replace("strongroom-host", "strongroom-server")
    guest.run(recipe.replace("host+tpm2", "host"))
    assert "systemd's own key on the same disk" in guest.run("strongroom server reseal --seal passphrase --weaken")
    assert_serves("file")
    assert "older copy of its disk" in guest.run(printed("seal", "on each server"))
    guest.run(f"{recipe}\nstrongroom server reseal --seal passphrase --weaken")
    assert_serves("passphrase")
    progress("rotated, bound to a PCR, weakened and strengthened; a credential counts as what protects it")


kernel, system = debian.Kernel("bookworm"), debian.system("bookworm", "udev", "tpm2-tools")
isolate()
os.chdir(os.environ["WORK_DIR"])
set_names({GUEST: ADDRESS})
for name in ["token", "passphrase", "admin-password", "user-password"]:
    Path(name).write_text(secrets.token_hex(12))
guest = boot(kernel, system)
key_id = set_up()
repeat_and_mistype_setup()
survive_reboots()
steal_disk()
change_seals()
finish("stolen_disk")
