"""Three packaged servers with TPMs, and Linux's NFS server for their backups. Storage, TPMs and DNS break under them.

Environment: PACKAGE, STRONGROOM.
"""

import base64
import json
import os
import re
import secrets
import signal
import time
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import alerts
import debian
import messages
from containers.runner import isolate, set_names
from guest import Guest, address_of, progress, systemd_root, wait_for_guest
from harness import finish, run
from owner import laptop, printed
from tpm_guest import GuestWithTpm

PACKAGE = Path(os.environ["PACKAGE"])
NAMES = ["hsm1.example", "hsm2.example", "hsm3.example"]
FILE_SERVER = 3
# The unit opens the first path by itself, and `setup` the last.
MOUNTS = ["/var/backups/strongroom", "/var/backups/strongroom", "/mnt/nas"]
OWNER = "--token-file token --passphrase-file passphrase"
USER = "CLOUDHSM_ROLE=crypto-user CLOUDHSM_PIN=crypto_user:$(cat user-password)"


def in_parallel(function, items):
    with ThreadPoolExecutor() as threads:
        return list(threads.map(function, items))


def boot_file_server():
    guest = Guest(kernel, systemd_root(system, "nas"), ["nfsd"], number=FILE_SERVER)
    guest.run("""mkdir /srv/hsm; mount -t nfsd nfsd /proc/fs/nfsd; exportfs -o rw,fsid=0 '*:/srv/hsm'
                 rpc.mountd --no-nfs-version 3; rpc.nfsd --no-nfs-version 3 --grace-time 10 --lease-time 10""")
    return guest


def boot_server(number):
    root, mount = systemd_root(system, NAMES[number]), MOUNTS[number]
    root.write("/etc/hosts", Path("/etc/hosts").read_text() + "127.0.1.1 guest\n")
    root.copy(PACKAGE, f"/root/{PACKAGE.name}")
    root.copy("token", "/root/token")
    # So that the package's user gets another id on each machine.
    for other in range(number):
        run("/usr/sbin/chroot", root.path, "/usr/sbin/adduser", "--system", f"other{other}")
    # Emulated, this takes a minute.
    run("/usr/sbin/chroot", root.path, "dpkg", "--install", f"/root/{PACKAGE.name}")
    unit = mount[1:].replace("/", "-") + ".mount"
    root.write(f"/etc/systemd/system/{unit}", f"[Mount]\nWhat={address_of(FILE_SERVER)}:/\nWhere={mount}\nType=nfs4\nTimeoutSec=600\n")
    root.link(f"/etc/systemd/system/remote-fs.target.wants/{unit}", f"../{unit}")
    root.link("/etc/systemd/system/multi-user.target.wants/remote-fs.target", "/usr/lib/systemd/system/remote-fs.target")
    guest = GuestWithTpm(kernel, root, modules=["nfsv4"], number=number)
    guest.wait_for(f"findmnt {mount}")
    return guest


def setup_command(guest):
    return printed("production", "server setup").replace(MOUNTS[0], MOUNTS[guest.number])


def status():
    return json.loads(laptop("strongroom status --json --dir prod || true"))


def problems(kind):
    return [it["message"] for it in status()["problems"] if it["kind"] == kind]


def noticed(guest, kind, words, alert):
    """Waits until `status` has this problem for the guest, and returns its message."""
    started = time.monotonic()
    message = wait_for_guest(kind, lambda: next((it for it in problems(kind) if f"server {NAMES[guest.number]}" in it and words in it), None))
    progress(f"{kind} after {time.monotonic() - started:.0f} s: {message}")
    alerts.assert_fires(alert, urllib.request.urlopen(f"http://{guest.address}:9226/metrics").read().decode())
    return message


def hsm_process(guest):
    return guest.run("busybox ps -o pid,args | grep 'strongroom [h]sm '").split()[0]


def wait_until_all_serve():
    wait_for_guest("all serve", lambda: [it.get("condition") for it in status()["hsms"]] == ["serving"] * 3)


def make_key(label):
    laptop(f"{USER} strongroom cloudhsm-cli key generate-symmetric aes --label {label} --key-length-bytes 32")


def wait_for_backup():
    wait_for_guest("a backup has all changes", lambda: not problems("backup-failing") and (status()["backups"] or {}).get("has-all-changes"))


def drill():
    """The newest backup on the export restores."""
    wait_for_backup()
    laptop("strongroom backup drill --dir prod --passphrase-file passphrase")


def set_up():
    assert len({it.run("id -u strongroom") for it in servers}) == 3
    failed, output = servers[0].attempt(setup_command(servers[0]))
    assert failed, output
    squash = re.search(r"`(all_squash\S+)`", output)[1].replace("ID", "900")
    file_server.run(f"chown 900:900 /srv/hsm; exportfs -o rw,fsid=0,{squash} '*:/srv/hsm'")
    in_parallel(lambda it: it.run(setup_command(it)), servers)
    laptop(f"strongroom init {' '.join(NAMES)} --dir prod {OWNER} --admin-password-file admin-password --user-password-file user-password")
    make_key("first")
    wait_for_backup()
    laptop("strongroom doctor --dir prod || true")
    assert not problems("backup-failing") and not problems("audit-archive-failing")
    progress("three users with different ids share the export, after the printed cure")


def hang_storage():
    file_server.qemu.send_signal(signal.SIGSTOP)
    make_key("during-the-hang")
    noticed(servers[0], "backup-failing", "has not responded", "BackupFailing")
    assert not status()["backups"]["has-all-changes"]
    assert "the storage has not responded" in laptop("! strongroom backup list --dir prod 2>&1")
    for guest in servers[0], servers[2]:
        before = hsm_process(guest)
        guest.run("systemctl restart strongroom-server")
        wait_until_all_serve()
        assert hsm_process(guest) != before
    make_key("after-the-restarts")
    progress("servers restart and make keys while NFS hangs")
    file_server.qemu.send_signal(signal.SIGCONT)
    drill()
    progress("backups go on")


def break_seal(guest, fault, words):
    before = hsm_process(guest)
    guest.run(fault)
    assert words in laptop("strongroom doctor --dir prod || true")
    message = noticed(guest, "seal-failing", words, "SealFailing")
    assert "seal" in laptop("! strongroom upgrade --dir prod 2>&1")
    assert "as the server's user" in guest.run("! strongroom server reseal --now --seal tpm:pcrs=7")
    guest.run(re.search(r"`(sudo [^`]+)`", message)[1])
    wait_for_guest("the seal opens", lambda: not problems("seal-failing"))
    assert hsm_process(guest) == before


def break_seals():
    break_seal(servers[0], "tpm2_clear", messages.OTHER_TPM)
    servers[0].reboot()
    wait_until_all_serve()
    drill()
    progress("a cleared TPM: sealed anew while it ran, and back after a reboot")
    servers[1].run(printed("seal-kinds", "pcrs=7").replace("+11", ""))  # The guest has no unified image.
    break_seal(servers[1], f"tpm2_pcrextend 7:sha256={'1' * 64}", messages.PCR_CHANGED)
    servers[1].run("systemctl restart strongroom-server")
    wait_until_all_serve()
    drill()
    progress("a changed PCR: sealed anew while it ran, and back after a restart")


def lose_name():
    guest = servers[2]
    guest.run(f"cp /etc/hosts hosts; grep -v {NAMES[0]} hosts > /etc/hosts; systemctl restart strongroom-server")
    noticed(guest, "name-unresolved", NAMES[0], "ServerTaskFailing")
    guest.run("cp hosts /etc/hosts")
    wait_for_guest("it resolves", lambda: not problems("name-unresolved"))
    guest.run("systemctl restart strongroom-server")
    wait_until_all_serve()
    drill()


def reinstall():
    guest = servers[2]
    assert "/var/lib/strongroom-server is kept" in guest.run("dpkg --purge strongroom")
    guest.run(re.search(r"run: (.*)", guest.run(f"dpkg --install {PACKAGE.name}"))[1])
    wait_until_all_serve()
    progress("a purged and reinstalled server is back after the printed command")


def restore():
    make_key("last")
    wait_for_backup()
    for guest in servers[:2]:
        guest.cut_power()
    servers[2].run("systemctl kill --signal=KILL strongroom-server; systemctl stop strongroom-server; rm -r /var/lib/strongroom-server")
    servers[2].run(setup_command(servers[2]))
    Path("backups.tar").write_bytes(base64.b64decode(file_server.run("tar -C /srv -c hsm | base64")))
    laptop(f"tar -xf backups.tar; strongroom restore hsm {NAMES[2]} --dir new --kit prod/recovery-kit {OWNER} --yes; rm -r prod; mv new prod")
    keys = json.loads(laptop(f"{USER} strongroom cloudhsm-cli key list"))["data"]["matched_keys"]
    assert {it["attributes"]["label"] for it in keys} == {"first", "during-the-hang", "after-the-restarts", "last"}
    progress("the export restores every key")


kernel, system = debian.Kernel("bookworm"), debian.system("bookworm", "udev", "tpm2-tools", "nfs-kernel-server")
isolate()
os.chdir(os.environ["WORK_DIR"])
set_names({name: address_of(number) for number, name in enumerate(NAMES)})
for name in ["token", "passphrase", "admin-password", "user-password"]:
    Path(name).write_text(secrets.token_hex(12))
file_server = boot_file_server()
servers = in_parallel(boot_server, range(len(NAMES)))
set_up()
hang_storage()
break_seals()
lose_name()
reinstall()
restore()
finish("shared_storage")
